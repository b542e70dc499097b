package postgres

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
)

// The wait before a failed worker is replaced doubles from minRetry to maxRetry.
const (
	minRetry = 50 * time.Millisecond
	maxRetry = 5 * time.Second
)

// Options are the parts that a Subscriber works with.
type Options struct {
	Database *session.Database
	Catalog  *catalog.Catalog
	// Log has the tables' topics, and keeps the connection strings as properties.
	Log log.Log
	// Dir takes temporary files.
	Dir    string
	Logger *slog.Logger
	// Paused says that Run is not called. Statements that would reach the source are refused.
	Paused bool
	// Confirm precedes each change of a slot on the source, and fails if another node has taken the lead.
	Confirm func(context.Context) error
}

// Subscriber runs all subscriptions. It implements session.Subscriber.
type Subscriber struct {
	o Options
	// started is closed when Run has started the subscriptions of the catalog.
	started    chan struct{}
	goroutines sync.WaitGroup
	mu         struct {
		sync.Mutex
		ctx     context.Context // Run's; nil when it is not running
		running map[delta.RelationID]*running
		// busy has the names that a statement is about, each with a channel that is closed at its end.
		busy map[string]chan struct{}
	}
}

// running is the goroutines of one subscription.
type running struct {
	status status
	// comparing has room for the one Verify that may run.
	comparing chan struct{}
	cancel    context.CancelFunc
	done      chan struct{}
}

// New makes a Subscriber, which does nothing before Run.
func New(o Options) *Subscriber {
	s := &Subscriber{o: o, started: make(chan struct{})}
	s.mu.running, s.mu.busy = map[delta.RelationID]*running{}, map[string]chan struct{}{}
	if o.Paused {
		close(s.started)
	}
	return s
}

// Run replicates until ctx ends. The catalog and the tables must have been recovered.
func (s *Subscriber) Run(ctx context.Context) error {
	s.mu.Lock()
	s.mu.ctx = ctx
	s.mu.Unlock()
	for _, sub := range s.o.Catalog.Current().Subscriptions() {
		s.start(ctx, sub)
	}
	close(s.started)
	<-ctx.Done()
	s.mu.Lock()
	s.mu.ctx = nil
	s.mu.Unlock()
	s.goroutines.Wait()
	return ctx.Err()
}

func secretName(sub *catalog.Subscription) string { return fmt.Sprintf("subscription/%d", sub.ID) }

func (s *Subscriber) connection(sub *catalog.Subscription) string {
	if whole, ok := s.o.Log.Properties().Values[secretName(sub)]; ok {
		return string(whole)
	}
	return sub.Connection
}

// setConnection stores a connection string; nil removes it.
func (s *Subscriber) setConnection(ctx context.Context, sub *catalog.Subscription, whole []byte) error {
	return s.o.Log.ChangeProperties(ctx, func(*log.Properties) (map[string][]byte, error) {
		return map[string][]byte{secretName(sub): whole}, nil
	})
}

func (s *Subscriber) replica(sub *catalog.Subscription) *session.Replica {
	return s.o.Database.Replica(sub.Database, s.o.Catalog.Current().SubscriptionOwner(sub))
}

// start runs a subscription that is not running. Its tables are in its status when start returns.
func (s *Subscriber) start(ctx context.Context, sub *catalog.Subscription) {
	run := &running{done: make(chan struct{}), comparing: make(chan struct{}, 1)}
	run.status.mu.State = stateDisabled
	if sub.Enabled {
		run.status.mu.State = stateConnecting
	}
	r := s.replica(sub)
	p, err := loadProgress(ctx, s.o.Log, r, sub)
	r.Close()
	if err == nil { // the worker reports an error
		run.status.load(p)
	}
	// A subscription that was created with connect = false does not connect until it is told to.
	watched := sub.Slot != "" && (sub.Enabled || err == nil && p.position.end != 0)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.ctx == nil {
		return
	}
	ctx, run.cancel = context.WithCancel(s.mu.ctx)
	s.mu.running[sub.ID] = run
	s.goroutines.Go(func() {
		defer close(run.done)
		logger := s.o.Logger.With("subscription", sub.Name)
		var monitoring sync.WaitGroup
		if watched {
			monitoring.Go(func() {
				(&monitor{status: &run.status, logger: logger, catalog: s.o.Catalog}).run(ctx, sub, s.connection(sub))
			})
		}
		if sub.Enabled {
			s.supervise(ctx, sub, &run.status, logger)
		}
		s.watchDisabled(ctx, sub, &run.status, logger)
		monitoring.Wait()
	})
}

func (s *Subscriber) find(id delta.RelationID) *running {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.running[id]
}

// stop returns when the subscription writes nothing any more.
func (s *Subscriber) stop(id delta.RelationID) {
	if run := s.find(id); run != nil {
		run.cancel()
		<-run.done
	}
}

// resume starts a stopped subscription as the catalog has it now, or forgets it when it is not there.
func (s *Subscriber) resume(ctx context.Context, id delta.RelationID) {
	for _, sub := range s.o.Catalog.Current().Subscriptions() {
		if sub.ID == id {
			s.start(context.WithoutCancel(ctx), sub)
			return
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.running, id)
}

// supervise runs one worker after another.
func (s *Subscriber) supervise(ctx context.Context, sub *catalog.Subscription, st *status, logger *slog.Logger) {
	logged := ""
	backoff := clock.Backoff{First: minRetry, Longest: maxRetry}
	for {
		before := st.read().Durable
		e := explain(s.work(ctx, sub, st, logger))
		if ctx.Err() != nil {
			return
		}
		st.update(func(v *statusValues) { v.verified = false })
		if st.read().Durable != before {
			backoff.Reset()
			logged = ""
		}
		wait := backoff.Next()
		// A lost race with a user's transaction, or a slot that our last connection still holds, is an error only when it lasts.
		race := strings.HasPrefix(string(e.State), "40") || e.State == codes.ObjectInUse
		if race && wait < time.Second {
			st.update(func(v *statusValues) { v.State = stateConnecting })
		} else {
			message := joinAlarms(e.Error(), e.Detail)
			st.update(func(v *statusValues) { v.State, v.Error, v.Hint = stateError, message, e.Hint })
			if message != logged {
				logger.Error("a subscription has failed", "error", message, "hint", e.Hint)
			}
			logged = message
		}
		if sub.DisableOnError && !race && e.Kind != errs.Unavailable && s.disable(ctx, *sub) == nil {
			st.update(func(v *statusValues) { v.State = stateDisabled })
			return
		}
		clock.Sleep(ctx, wait)
	}
}

func (s *Subscriber) work(ctx context.Context, sub *catalog.Subscription, st *status, logger *slog.Logger) error {
	r := s.replica(sub)
	defer r.Close()
	if !r.Superuser() {
		return errs.SQL(codes.InsufficientPrivilege, "the owner of subscription %q is no longer a superuser", sub.Name).
			WithHint("Here: ALTER SUBSCRIPTION %s OWNER TO a superuser.", sql.Quote(sub.Name))
	}
	p, err := loadProgress(ctx, s.o.Log, r, sub)
	if err == nil {
		err = p.releaseCopied(ctx)
	}
	if err == nil { // The source may stay unreachable.
		_, err = p.commitLocalWrites(ctx)
	}
	if err != nil {
		return err
	}
	st.load(p)
	src, err := connect(ctx, sub, s.connection(sub))
	if err != nil {
		return err
	}
	defer hangUp(src)
	w := &worker{progress: p, src: src, status: st, logger: logger, dir: s.o.Dir, confirmTerm: s.o.Confirm, spools: map[uint32]*spool{}}
	return w.run(ctx)
}

func (s *Subscriber) disable(ctx context.Context, sub catalog.Subscription) error {
	r := s.replica(&sub)
	defer r.Close()
	if now, ok := r.Catalog().Subscription(sub.Name); ok {
		sub.Copying = now.Copying
	}
	sub.Enabled = false
	if err := r.PutSubscription(ctx, &sub); err != nil {
		return err
	}
	return r.Commit(ctx)
}

// Status reports what a subscription is doing.
func (s *Subscriber) Status(id delta.RelationID) pgcatalog.SubscriptionStatus {
	run := s.find(id)
	if run == nil {
		return pgcatalog.SubscriptionStatus{State: stateConnecting}
	}
	st, snap, dropped := run.status.read(), s.o.Catalog.Current(), 0
	for i, t := range st.Tables {
		if rel, ok := snap.ByTopic(t.Topic); !ok {
			dropped, st.Tables[i].Alarm = dropped+1, ""
		} else if t.Alarm == beingRecopied {
			st.Tables[i].Alarm = fmt.Sprintf("table %q differs from its source: %s", rel.Name, t.Alarm)
		} else if t.Alarm != "" {
			st.Tables[i].Alarm = fmt.Sprintf("table %q may differ from its source: %s. Here: %s", rel.Name, t.Alarm, resyncCall(rel))
		}
	}
	if dropped > 0 {
		st.Alarm = joinAlarms(st.Alarm, fmt.Sprintf("%d of its tables were dropped here and get no rows. Here: ALTER SUBSCRIPTION ... REFRESH PUBLICATION;", dropped))
	}
	return st
}

// Alarms calls fn for each thing that needs an operator. severity is error or warning. The details name hosts and roles of the source.
func (s *Subscriber) Alarms(details bool, fn func(severity, message, hint string)) {
	for _, sub := range s.o.Catalog.Current().Subscriptions() {
		st := s.Status(sub.ID)
		tell := func(severity, message, hint string) {
			if !details {
				message, hint = "it needs attention", "A superuser finds the reason in miracledb_subscriptions."
			}
			fn(severity, fmt.Sprintf("subscription %q: %s", sub.Name, message), hint)
		}
		if st.Error != "" {
			tell("error", st.Error, st.Hint)
		}
		if st.Alarm != "" {
			tell("warning", st.Alarm, "")
		}
		for _, t := range st.Tables {
			if t.Alarm != "" {
				tell("warning", t.Alarm, "")
			}
		}
	}
}
