package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/live"
	"github.com/miracledb/miracledb/connectors/postgres"
	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/connectors/walsender"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/httpserver"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/server/node/tunnel"
	"github.com/miracledb/miracledb/sql/pgwire"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/sql/temporary"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// A node runs as a sequence of terms, in each of which it either leads or follows. For each term, openTerm builds the sequencer and the SQL
// database over that term's handle of the log. serveTerm then starts the HTTP listener, waits for recovery (startTerm), and starts the
// other listeners and, on a leader, the background writers (serveClients). When the node's role changes or the node stops, serveTerm waits
// until all of these have ended. Only then does the next term begin.

// These are how long clients get to receive their last responses when a term ends.
const (
	// followerDrainTimeout is short because it delays a promotion, and because a follower has no commits to acknowledge.
	followerDrainTimeout   = 200 * time.Millisecond
	singleNodeDrainTimeout = 2 * time.Second
	// leaderDrainTimeout outlasts the log's wait for the outcome of a write.
	leaderDrainTimeout = 7 * time.Second
)

// resignAfter is how long a leader waits for its clients at a clean shutdown. It then has mode.ResignWithin to save the counters of
// sequences and hand over.
const resignAfter = 200 * time.Millisecond

// These errors tell clients why their term has ended.
var (
	errStopping    = errs.SQL(codes.AdminShutdown, "terminating connection due to administrator command")
	errRoleChanged = errs.SQL(codes.AdminShutdown, "terminating connection because the node's role in the cluster has changed").WithHint("Connect again.")
)

// term holds everything that writes or serves clients. It lasts as long as the node leads in one of the log's terms, or as long as it
// follows, even across changes of the leader. So work that began under one leadership is never submitted under another. A single node has
// one term.
type term struct {
	mode.Term
	hub        *live.Hub
	subscriber *postgres.Subscriber // nil on a follower
	// handler returns the HTTP handler, which the listener and the tunnels share.
	handler func() http.Handler
	// tunnels accept the client connections that followers relay, by protocol. They are set before Ready is closed.
	tunnels map[string]*tunnel.Listener
}

// role returns the log's present role, and a channel that is closed when it changes.
func (n *Node) role() (log.Role, <-chan struct{}) { return n.roles.Role() }

func (n *Node) term() *term { return n.currentTerm.Load() }

// Database returns the database of the present term.
func (n *Node) Database() *session.Database { return n.term().Database }

// Sequencer returns the sequencer of the present term.
func (n *Node) Sequencer() *txn.Sequencer { return n.term().Sequencer }

// isLeadershipLost reports whether a write has failed only because the node's leadership has ended.
func (n *Node) isLeadershipLost(err error) bool {
	return n.traits.FailsOver && (errors.Is(err, log.ErrNotLeader) || errors.Is(err, log.ErrUndecided))
}

// staleConfirmation is the duration above which a confirmation is repeated, because the process may have been paused after the majority had
// answered.
const staleConfirmation = time.Second

// confirmTerm returns the function that a leader calls before every effect outside the log. The log refuses a former leader's writes, but a
// webhook, a backup repository or a replication source cannot. The function waits until a majority has confirmed the term, and fails when
// the term or ctx is over.
func (n *Node) confirmTerm(t *term) func(context.Context) error {
	confirm := func(ctx context.Context) error {
		_, err := n.roles.Confirm(ctx)
		return err
	}
	if n.parts.Replica != nil && n.parts.Replica.ConfirmCommits != nil { // Unlike Confirm, it does not wait for the records of producers.
		confirm = n.parts.Replica.ConfirmCommits
	}
	return func(ctx context.Context) error {
		began := time.Now()
		err := confirm(ctx)
		if err == nil && time.Since(began) > staleConfirmation {
			err = confirm(ctx)
		}
		if role, _ := n.role(); !t.Continues(role) { // a later term also passes confirm
			return log.ErrNotLeader
		}
		return err
	}
}

// openTerm replaces the present term, whose work must have ended. It starts nothing.
func (n *Node) openTerm() *term {
	role, _ := n.role()
	t := &term{Term: mode.Term{Log: role.Log.(Log), Number: role.Term, Leads: role.Leads, Ready: make(chan struct{})}}
	t.handler = sync.OnceValue(func() http.Handler { return n.newHandler(t) })
	tables := &temporary.Tables{Store: n.Tables, Temporary: n.temporaries}
	hurry := n.Runner.Hurry
	if n.traits.ExternalLog {
		hurry = nil // the Kafka cluster's clients write to tables without passing the sequencer
	}
	t.Sequencer = txn.New(txn.Options{
		Log:         t.Log,
		Rows:        tables,
		Heap:        n.Tables,
		Catalog:     n.Catalog,
		Codec:       n.codec,
		Space:       n.spill,
		Spill:       n.config.Spill.Transaction,
		Memory:      n.budget.Statements,
		Hurry:       hurry,
		WaitApplied: n.Runner.WaitApplied,
		AwaitTable:  n.Tables.Await,
		AwaitBehind: n.awaitBehind,
		AwaitViews:  n.awaitViews,
		SlowRows:    n.config.Spill.Commit,
		OrderStream: n.orderStream,
		SettleKeys:  n.keySettler(t),
		DiskFull:    n.disk.isExhausted,
	})
	t.Database = session.New(n.sessionOptions(t, tables))
	t.hub = n.newHub(t.Database)
	if t.Leads {
		t.subscriber = postgres.New(postgres.Options{Database: t.Database, Catalog: n.Catalog, Log: t.Log, Paused: n.dir.Paused, Dir: n.dir.Join("subscriptions"), Logger: n.slog,
			Confirm: n.confirmTerm(t)})
		t.Database.SetSubscriber(t.subscriber)
	}
	n.currentTerm.Store(t)
	return t
}

// sessionOptions returns the options of the SQL database of a term, whose sequencer must exist.
func (n *Node) sessionOptions(t *term, tables *temporary.Tables) session.Options {
	o := session.Options{
		Log:            t.Log,
		Catalog:        n.Catalog,
		Tables:         tables,
		Temporary:      n.temporaries,
		Views:          n.Views,
		Versions:       n.Versions,
		Sequencer:      t.Sequencer,
		Engine:         n.Engine,
		MaxTransaction: n.config.MaxTransaction,
		Codec:          n.codec,
		WaitApplied:    n.Runner.WaitApplied,
		Circuits:       n.Runner,
		Filling:        n.Runner.Filling,
		HistoryHolds:   n.historyHolds,
		HistoryStart:   n.Runner.HistoryStart,
		StageIndex: func(rel *catalog.Relation, x *catalog.Index) schemachange.StagedIndex {
			return n.Runner.StageIndex(rel, x)
		},
		Publisher:   n.Publisher,
		Purges:      n.purger,
		BeginWait:   n.beginWait,
		Storage:     n.listStorage,
		Changes:     n.readChanges,
		Disk:        n.disk,
		Recovered:   n.recovered,
		Standby:     !t.Leads,
		Shard:       n.config.Shard,
		Shards:      n.shards,
		Frozen:      n.traits.Frozen || n.sandbox,
		QueryMemory: n.config.Spill.Query,
		LongWork:    n.config.Spill.Migration,
		Memory:      n.budget.Statements,
		Spill:       n.spill,
		Features:    n.dir.Join("features"),
		Audit:       n.auditStatement,
		Slow:        n.logSlow,
		Settings:    n.config.TextModels.addTo(n.config.LLM.settings()),
		MaxSessions: maxSessions(),
		Meter:       n.metrics.sql,
	}
	o.Slots = n.slots.In(t.Log, func(ctx context.Context, name string, partitions int32, config map[string]string) (log.Topic, error) {
		return t.Database.CreateTopic(ctx, name, partitions, config)
	})
	o.Settings["max_replication_slots"] = strconv.Itoa(walsender.MaxSlots)
	o.Settings["max_connections"] = strconv.Itoa(o.MaxSessions)
	if n.tls.pg != nil {
		o.Settings["ssl"] = "on"
	}
	if n.sandbox {
		o.Engine = nil
	}
	if least := n.config.LogMinDuration; least != nil {
		o.Settings["log_min_duration_statement"] = strconv.FormatInt(least.Milliseconds(), 10)
	}
	if n.traits.FailsOver {
		o.Replication = n.replication()
		o.Settings["miracledb.max_age"] = strconv.FormatInt(n.parts.Replica.MaxAge.Milliseconds(), 10)
	}
	return o
}

// serveTerms serves one term after another until ctx ends. fail stops the node.
func (n *Node) serveTerms(ctx context.Context, fail func(error)) {
	n.serveTerm(ctx, n.term(), fail)
	for ctx.Err() == nil {
		n.serveTerm(ctx, n.openTerm(), fail)
	}
}

// serveTerm serves one term. It returns when the term or ctx has ended, and all the term's connections and goroutines have ended too.
func (n *Node) serveTerm(ctx context.Context, t *term, fail func(error)) {
	termCtx, end := context.WithCancelCause(context.WithoutCancel(ctx))
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		for role, changed := n.role(); t.Continues(role); role, changed = n.role() {
			if leader := role.Leader; leader.ID != 0 && leader.ID != role.Self {
				n.formerLeader.Store(&leader)
			}
			select {
			case <-changed:
			case <-ctx.Done():
				end(errStopping)
				return
			}
		}
		end(errRoleChanged)
	})
	failed := func(err error) {
		if t.Leads { // The failure may only mean that this leader was replaced, which it learns within FenceDelay.
			clock.Sleep(termCtx, n.traits.FenceDelay)
		}
		// The log may refuse a write before it announces the next role.
		if termCtx.Err() == nil && !(t.Leads && n.isLeadershipLost(err)) {
			fail(err)
		}
	}
	parts := tasks.NewGroup(termCtx, failed)
	parts.Run("HTTP", func(ctx context.Context) error { // first, so that health checks are answered during recovery
		ln := newTermListener(n.listeners.http)
		defer func() { _ = ln.Close() }()
		return httpserver.Serve(ctx, n.acceptTLSToo(ln), t.handler(), clientLimits(n.drainTimeout(t)))
	})
	err := n.startTerm(termCtx, t)
	if err == nil {
		err = n.serveClients(t, parts)
	}
	if err != nil {
		failed(err)
	}
	// Wait instead of canceling, which could overtake the cause that the term's requests report to their clients.
	<-parts.Context().Done()
	if ctx.Err() != nil {
		n.closeListeners() // so that clients fail over to another node at once
	}
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		parts.Stop()
	}()
	if errors.Is(context.Cause(ctx), context.Canceled) {
		n.resign(t, drained)
	}
	<-drained
	n.Runner.Lead(nil)
}

func (n *Node) drainTimeout(t *term) time.Duration {
	switch {
	case !n.traits.FailsOver:
		return singleNodeDrainTimeout
	case t.Leads:
		return leaderDrainTimeout
	}
	return followerDrainTimeout
}

// startTerm waits until the tables have applied the whole log. On a leader it then runs the steps that must precede the first client.
func (n *Node) startTerm(ctx context.Context, t *term) error {
	if err := n.Runner.WaitApplied(ctx, n.Log.End()); err != nil {
		return err
	}
	steps := []func(context.Context) error{n.awaitFirstViews}
	if t.Leads {
		defer n.beginWait(ctx)()
		steps = []func(context.Context) error{t.Database.Start, n.awaitFirstViews, t.Sequencer.Recover, n.bootstrapUser, n.leadViews, n.repeatErasures,
			n.purger.AwaitRestored, n.prepareFeeds, n.reportLeftOutErasures, n.recordProtection}
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return n.mode.BeginTerm(ctx, &t.Term)
}

// awaitFirstViews gives the views time to recover before the node serves its first client. A later term waits for no view.
func (n *Node) awaitFirstViews(ctx context.Context) error {
	if log.Recovering(n.recovered) == nil {
		return nil
	}
	return n.Runner.AwaitStart(ctx)
}

// leadViews lets the runner append the shared cuts: the Positions at which all members end a tick, and at which publications read views.
func (n *Node) leadViews(context.Context) error {
	if n.traits.FailsOver {
		n.Runner.Lead(n.term().Log)
	}
	return nil
}

// repeatErasures erases the keys again that a restore has brought back.
func (n *Node) repeatErasures(ctx context.Context) error {
	t := n.term()
	return n.Publisher.BeforeLead(n.publishingTerm(t), func() error { return t.Database.ReconcileErasures(ctx) })
}

func (n *Node) publishingTerm(t *term) publish.Term {
	return publish.Term{Log: t.Log, Schemas: n.Schemas, Confirm: n.confirmTerm(t)}
}

// prepareFeeds creates the secret that subscribers on followers and on restored copies need. Only those subscribers fail without it, so an
// error, such as a full disk, does not stop the start.
func (n *Node) prepareFeeds(ctx context.Context) error {
	if err := feed.CreateSecret(ctx, n.term().Log); err != nil && ctx.Err() == nil {
		n.slog.Warn("subscriptions whose results lack a key may fail", "error", err)
	}
	return nil
}

// serveClients starts the term's listeners and background writers.
func (n *Node) serveClients(t *term, parts *tasks.Group) error {
	if err := n.serveKafka(t, parts); err != nil {
		return err
	}
	if t.Leads {
		parts.Run("publications", n.unlessPaused(func(ctx context.Context) error {
			n.parts.BeforePublishing(ctx)
			return n.Publisher.Lead(ctx, n.publishingTerm(t))
		}))
		parts.Run("exchange", func(ctx context.Context) error { return n.runExchange(ctx, t) })
		parts.Run("expiry of failures", func(ctx context.Context) error { return n.expireFailures(ctx, t) })
		parts.Run("records of cascades", func(ctx context.Context) error { return n.reportCascades(ctx, t) })
		parts.Run("pruning of the catalog", func(ctx context.Context) error { return n.pruneCatalog(ctx, t) })
		parts.Run("archive", n.unlessPaused(n.runArchive))
		parts.Run("subscriptions", n.unlessPaused(t.subscriber.Run))
	}
	n.servePostgreSQL(t, parts)
	n.mode.RunTerm(&t.Term, parts)
	close(t.Ready)
	if t.Leads {
		n.announceReady()
	}
	if n.traits.FailsOver {
		n.slog.Info("serving as "+t.role(), "term", t.Number)
	}
	return nil
}

// servePostgreSQL starts a term's PostgreSQL listeners, and a leader's servers for the clients of followers.
func (n *Node) servePostgreSQL(t *term, parts *tasks.Group) {
	serve := func(listener net.Listener, o pgwire.Options) {
		parts.Run("PostgreSQL", func(ctx context.Context) error {
			ln := newTermListener(listener)
			defer func() { _ = ln.Close() }()
			return pgwire.New(o).Serve(ctx, ln)
		})
	}
	o := pgwire.Options{Database: t.Database, Gate: n.gate, Report: n.logConnectionError, MaxConnections: maxSessions() + max(1, maxSessions()/sessionsPerSpareConnection), ShutdownGrace: n.drainTimeout(t)}
	if n.tls.pg != nil {
		o.TLS = n.tls.pg.Config()
	}
	serve(n.listeners.pg, o)
	if !t.Leads {
		o.Relay = n.relaySession
	} else if n.traits.FailsOver {
		n.serveTunnels(t, parts, o)
	}
	if n.listeners.pgLeader != nil {
		serve(n.listeners.pgLeader, o)
	}
}

func (t *term) role() string {
	if t.Leads {
		return "leader"
	}
	return "follower"
}

// resign ends a leadership cleanly. It saves the counters of sequences, so that they continue without a gap; a counter that cannot be saved
// only causes a gap. A cluster accepts no writes meanwhile, so resign does not wait for slow clients there.
func (n *Node) resign(t *term, drained <-chan struct{}) {
	var late <-chan time.Time
	if n.traits.FailsOver {
		late = time.After(resignAfter)
	}
	select {
	case <-drained:
	case <-late:
	}
	if role, _ := n.role(); !t.Leads || !t.Continues(role) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), mode.ResignWithin)
	defer cancel()
	n.saveCounters(ctx)
	n.parts.HandOver(ctx)
}

// termWriter is the log of the components that outlive terms: the schema registry and the store of roles. It writes through the present
// term's handle. That is the caller's own term, because all callers end with their term.
type termWriter struct {
	Log
	n *Node
}

func (w termWriter) Submit(ctx context.Context, a log.Append) (*log.Ticket, error) {
	return w.n.term().Log.Submit(ctx, a)
}

func (w termWriter) ChangeProperties(ctx context.Context, decide func(*log.Properties) (map[string][]byte, error)) error {
	return w.n.term().Log.ChangeProperties(ctx, decide)
}

func (n *Node) logSlow(s session.SlowStatement) {
	attributes := []any{"duration", s.Duration, "user", s.User, "database", s.Database, "application", s.Application, "pid", s.PID, "queryid", s.QueryID, "query", s.Query}
	if s.State != "" {
		attributes = append(attributes, "sqlstate", s.State)
	}
	n.slog.Info("slow statement", attributes...)
}

// saveCounters is raft.Options.Resigning. It saves the counters of sequences, so that they continue without a gap after a planned handover.
func (n *Node) saveCounters(ctx context.Context) {
	t := n.term()
	if role, _ := n.role(); !t.Leads || !t.Continues(role) || log.Recovering(t.Ready) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, mode.ResignWithin)
	defer cancel()
	if err := t.Database.SaveCounters(ctx); err != nil {
		n.slog.Warn("sequences will skip some values", "error", err)
	}
}
