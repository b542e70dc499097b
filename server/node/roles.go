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
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/pgwire"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/sql/temporary"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// How long clients get to take their last answers when a term ends.
const (
	// followerParting delays a promotion, and a follower has no commit to answer.
	followerParting = 200 * time.Millisecond
	aloneParting    = 2 * time.Second
	// leaderParting outlasts the log's wait for the outcome of a write.
	leaderParting = 7 * time.Second
)

// At an orderly stop, a leader waits resignAfter for its clients, and has resignWithin to save the counters and hand over.
const (
	resignAfter  = 200 * time.Millisecond
	resignWithin = 5 * time.Second
)

// Why a term ends, as its clients are told.
var (
	errStopping    = errs.SQL(codes.AdminShutdown, "terminating connection due to administrator command")
	errRoleChanged = errs.SQL(codes.AdminShutdown, "terminating connection because the node's role in the cluster has changed").WithHint("Connect again.")
)

// term is everything that writes, or serves clients. It lives as long as the node leads in one of the log's terms, or follows, whoever leads.
// So work that began under one leadership is never submitted under another. A single node has one term.
type term struct {
	log    Log // the term's handle
	number uint64
	leads  bool

	sequencer  *txn.Sequencer
	database   *session.Database
	hub        *live.Hub
	subscriber *postgres.Subscriber // nil on a follower
	ready      chan struct{}        // closed when clients are served
	// handler returns the HTTP handler, which the listener and the tunnels share.
	handler func() http.Handler
	// tunnels take the clients of followers, by protocol. They are set before ready is closed.
	tunnels map[string]*tunnelListener
}

// continues reports whether the term goes on under a role.
func (t *term) continues(r log.Role) bool {
	return r.Leads == t.leads && (!t.leads || r.Term == t.number)
}

// role returns the log's present role, and a channel that is closed when it changes.
func (n *Node) role() (log.Role, <-chan struct{}) { return n.roles.Role() }

func (n *Node) term() *term { return n.present.Load() }

// Database returns the database of the present term.
func (n *Node) Database() *session.Database { return n.term().database }

// Sequencer returns the sequencer of the present term.
func (n *Node) Sequencer() *txn.Sequencer { return n.term().sequencer }

// lostLead reports whether a write has failed only because the node's leadership has ended.
func (n *Node) lostLead(err error) bool {
	return n.traits.failsOver && (errors.Is(err, log.ErrNotLeader) || errors.Is(err, log.ErrUndecided))
}

// staleConfirmation is the duration of a confirmation above which the process may have been paused after the majority had answered.
const staleConfirmation = time.Second

// confirmTerm returns the function that precedes every effect of a leader outside the log. The log refuses a former leader's writes, but a
// webhook, a repository or a source cannot. The function waits until a majority has confirmed the term, and fails when the term or ctx is over.
func (n *Node) confirmTerm(t *term) func(context.Context) error {
	confirm := func(ctx context.Context) error {
		_, err := n.roles.Confirm(ctx)
		return err
	}
	if n.replica != nil && n.replica.confirmCommits != nil { // it does not wait for the records of producers
		confirm = n.replica.confirmCommits
	}
	return func(ctx context.Context) error {
		began := time.Now()
		err := confirm(ctx)
		if err == nil && time.Since(began) > staleConfirmation {
			err = confirm(ctx)
		}
		if role, _ := n.role(); !t.continues(role) { // a successor confirms too
			return log.ErrNotLeader
		}
		return err
	}
}

// openTerm replaces the present term, whose work has ended. It starts nothing.
func (n *Node) openTerm() *term {
	role, _ := n.role()
	t := &term{log: role.Log.(Log), number: role.Term, leads: role.Leads, ready: make(chan struct{})}
	t.handler = sync.OnceValue(func() http.Handler { return n.handler(t) })
	tables := &temporary.Tables{Store: n.Tables, Temporary: n.temporaries}
	hurry := n.Runner.Hurry
	if n.traits.externalLog {
		hurry = nil // the cluster's clients write to tables past the sequencer
	}
	t.sequencer = txn.New(txn.Options{Log: t.log, Rows: tables, Heap: n.Tables, Catalog: n.Catalog, Codec: n.codec, Space: n.spill, Spill: n.config.Spill.Transaction,
		Memory: n.budget.statements, Hurry: hurry, WaitApplied: n.Runner.WaitApplied, AwaitTable: n.Tables.Await, OrderStream: n.orderStream, DiskFull: n.disk.isExhausted})
	o := session.Options{Log: t.log, Catalog: n.Catalog, Tables: tables, Temporary: n.temporaries, Views: n.Views,
		Versions: n.Versions, Sequencer: t.sequencer, Engine: n.Engine, MaxTransaction: n.config.MaxTransaction, Codec: n.codec, WaitApplied: n.Runner.WaitApplied, Circuits: n.Runner, Filling: n.Runner.Filling,
		HistoryHolds: n.historyHolds, HistoryStart: n.Runner.HistoryStart,
		StageIndex: func(rel *catalog.Relation, x *catalog.Index) schemachange.StagedIndex {
			return n.Runner.StageIndex(rel, x)
		},
		Publisher: n.publisher, Purges: n.purger, Storage: n.storage, Changes: n.changes, Disk: n.disk, Recovered: n.recovered, Standby: !t.leads, Shard: n.config.Shard, Shards: n.shards, Frozen: n.traits.frozen || n.sandbox,
		QueryMemory: n.config.Spill.Query, Memory: n.budget.statements, Spill: n.spill,
		Features: n.dir.dir("features"), Audit: n.auditStatement, Slow: n.logSlow, Settings: n.config.TextModels.addTo(n.config.LLM.settings()), MaxSessions: maxSessions(), Meter: n.metrics.sql}
	o.Settings["max_connections"] = strconv.Itoa(o.MaxSessions)
	if n.tls.pg != nil {
		o.Settings["ssl"] = "on"
	}
	o.RecoveryPatience = n.recoveryPatience()
	if n.sandbox {
		o.Engine = nil
	}
	if least := n.config.LogMinDuration; least != nil {
		o.Settings["log_min_duration_statement"] = strconv.FormatInt(least.Milliseconds(), 10)
	}
	if n.traits.failsOver {
		o.Replication, o.Settings["miracledb.max_age"] = n.replica, strconv.FormatInt(n.replica.maxAge.Milliseconds(), 10)
	}
	t.database = session.New(o)
	t.hub = n.newHub(t.database)
	if t.leads {
		t.subscriber = postgres.New(postgres.Options{Database: t.database, Catalog: n.Catalog, Secrets: t.log, Paused: n.dir.paused, Dir: n.dir.dir("subscriptions"), Logger: n.slog,
			Confirm: n.confirmTerm(t)})
		t.database.SetSubscriber(t.subscriber)
	}
	n.present.Store(t)
	return t
}

// serveTerms serves one term after another until ctx ends. fail ends the node.
func (n *Node) serveTerms(ctx context.Context, fail func(error)) {
	for t := n.term(); ; t = n.openTerm() {
		n.serveTerm(ctx, t, fail)
		if ctx.Err() != nil {
			return
		}
	}
}

// serveTerm returns when the term or ctx has ended, and with it all the term's connections and goroutines.
func (n *Node) serveTerm(ctx context.Context, t *term, fail func(error)) {
	lasts, end := context.WithCancelCause(context.WithoutCancel(ctx))
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		for role, changed := n.role(); t.continues(role); role, changed = n.role() {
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
		if t.leads {
			clock.Sleep(lasts, n.traits.fenceDelay)
		}
		// The log may refuse a write before it announces the next role.
		if lasts.Err() == nil && !(t.leads && n.lostLead(err)) {
			fail(err)
		}
	}
	parts := newGroup(lasts, failed)
	parts.run("HTTP", func(ctx context.Context) error { // health is answered while recovery goes on
		ln := lend(n.listeners.http)
		defer func() { _ = ln.Close() }()
		return serveHTTP(ctx, n.sniffing(ln), t.handler(), clientLimits(n.parting(t)))
	})
	err := n.startTerm(lasts, t)
	if err == nil {
		err = n.serveClients(t, parts)
	}
	if err != nil {
		failed(err)
	}
	<-parts.ctx.Done() // Canceling it here could overtake the term's cause, which its requests report.
	if ctx.Err() != nil {
		n.closeListeners() // clients go to another node at once
	}
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		parts.stop()
	}()
	if errors.Is(context.Cause(ctx), context.Canceled) {
		n.resign(t, drained)
	}
	<-drained
	n.Runner.Lead(nil)
}

func (n *Node) parting(t *term) time.Duration {
	switch {
	case !n.traits.failsOver:
		return aloneParting
	case t.leads:
		return leaderParting
	}
	return followerParting
}

// startTerm waits for the tables to have the log, and does what a leader owes before its first client.
func (n *Node) startTerm(ctx context.Context, t *term) error {
	if err := n.Runner.WaitApplied(ctx, n.Log.End()); err != nil {
		return err
	}
	if t.leads {
		defer n.beginWait(ctx)()
		steps := []func(context.Context) error{t.database.Start, t.sequencer.Recover, n.bootstrapUser, n.leadViews, n.repeatErasures, n.purger.awaitRestored, n.prepareFeeds,
			n.reportLeftOutErasures}
		for _, step := range steps {
			if err := step(ctx); err != nil {
				return err
			}
		}
	}
	return n.mode.beginTerm(ctx, t)
}

// leadViews lets the runner append the shared cuts, at which publications read views.
func (n *Node) leadViews(context.Context) error {
	if n.traits.failsOver {
		n.Runner.Lead(n.term().log)
	}
	return nil
}

// repeatErasures erases the keys again that a restore has brought back.
func (n *Node) repeatErasures(ctx context.Context) error {
	t := n.term()
	return n.publisher.BeforeLead(n.publishingTerm(t), func() error { return t.database.ReconcileErasures(ctx) })
}

func (n *Node) publishingTerm(t *term) publish.Term {
	return publish.Term{Log: t.log, Schemas: n.Schemas, Confirm: n.confirmTerm(t)}
}

// prepareFeeds writes what the subscribers of followers and of restored copies need. Without it only those subscribers fail, so a full disk stops no start.
func (n *Node) prepareFeeds(ctx context.Context) error {
	if err := feed.CreateSecret(ctx, n.term().log); err != nil && ctx.Err() == nil {
		n.slog.Warn("subscriptions whose results lack a key may fail", "error", err)
	}
	return nil
}

// serveClients starts the term's listeners and background writers.
func (n *Node) serveClients(t *term, parts *group) error {
	if err := n.serveKafka(t, parts); err != nil {
		return err
	}
	if t.leads {
		parts.run("publications", n.unlessPaused(func(ctx context.Context) error {
			n.beforePublishing(ctx)
			return n.publisher.Lead(ctx, n.publishingTerm(t))
		}))
		parts.run("exchange", func(ctx context.Context) error { return n.runExchange(ctx, t) })
		parts.run("expiry of failures", func(ctx context.Context) error { return n.expireFailures(ctx, t) })
		parts.run("pruning of the catalog", func(ctx context.Context) error { return n.pruneCatalog(ctx, t) })
		parts.run("archive", n.unlessPaused(n.runArchive))
		parts.run("subscriptions", n.unlessPaused(t.subscriber.Run))
	}
	n.servePostgreSQL(t, parts)
	n.mode.runTerm(t, parts)
	close(t.ready)
	if t.leads {
		n.announce()
	}
	if n.traits.failsOver {
		n.slog.Info("serving as "+t.role(), "term", t.number)
	}
	return nil
}

// servePostgreSQL starts a term's PostgreSQL listeners, and a leader's servers for the clients of followers.
func (n *Node) servePostgreSQL(t *term, parts *group) {
	serve := func(listener net.Listener, o pgwire.Options) {
		parts.run("PostgreSQL", func(ctx context.Context) error {
			ln := lend(listener)
			defer func() { _ = ln.Close() }()
			return pgwire.New(o).Serve(ctx, ln)
		})
	}
	o := pgwire.Options{Database: t.database, Gate: n.gate, Report: n.report, MaxConnections: maxSessions() + max(1, maxSessions()/sparePG), Parting: n.parting(t)}
	if n.tls.pg != nil {
		o.TLS = n.tls.pg.Config()
	}
	serve(n.listeners.pg, o)
	if !t.leads {
		o.Relay = n.relaySession
	} else if n.traits.failsOver {
		n.serveTunnels(t, parts, o)
	}
	if n.listeners.pgLeader != nil {
		serve(n.listeners.pgLeader, o)
	}
}

func (t *term) role() string {
	if t.leads {
		return "leader"
	}
	return "follower"
}

// resign ends a leadership in order, so that sequences go on without a gap. What it cannot write costs a gap. A cluster takes no writes
// meanwhile, so it does not wait for slow clients.
func (n *Node) resign(t *term, drained <-chan struct{}) {
	var late <-chan time.Time
	if n.traits.failsOver {
		late = time.After(resignAfter)
	}
	select {
	case <-drained:
	case <-late:
	}
	if role, _ := n.role(); !t.leads || !t.continues(role) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), resignWithin)
	defer cancel()
	n.saveCounters(ctx)
	n.handOver(ctx)
}

// termWriter is the log of the parts that outlive terms: the schema registry and the store of roles. They write only for callers that end with
// their term, so the present handle is the caller's.
type termWriter struct {
	Log
	n *Node
}

func (w termWriter) Submit(ctx context.Context, a log.Append) (*log.Ticket, error) {
	return w.n.term().log.Submit(ctx, a)
}

func (w termWriter) ChangeProperties(ctx context.Context, decide func(*log.Properties) (map[string][]byte, error)) error {
	return w.n.term().log.ChangeProperties(ctx, decide)
}

func (n *Node) logSlow(s session.SlowStatement) {
	attributes := []any{"duration", s.Duration, "user", s.User, "database", s.Database, "application", s.Application, "pid", s.PID, "queryid", s.QueryID, "query", s.Query}
	if s.State != "" {
		attributes = append(attributes, "sqlstate", s.State)
	}
	n.slog.Info("slow statement", attributes...)
}
