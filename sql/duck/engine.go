package duck

import (
	"context"
	"errors"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"
	"golang.org/x/sync/semaphore"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// Engine runs queries in a DuckDB child process. Open, Run, Close; Query waits for a child that is starting.
type Engine struct {
	options   Options
	queries   chan struct{} // one token for each query that is computing its first rows
	unread    atomic.Int64  // queries whose rows wait for their readers
	completed atomic.Int64
	admission admission
	serial    atomic.Uint64 // makes keys for blobs of one query
	// batches has the bytes that queries of wide rows reserve.
	batches *semaphore.Weighted
	// wanted is closed by the first query.
	wanted chan struct{}
	want   sync.Once

	mu struct {
		sync.Mutex
		process *process      // nil: between two children
		changed chan struct{} // closed when process or closed changes
		closed  bool
		failure error // of the last start; nil once a child runs
		starts  int
	}
}

// Open checks the options. Nothing is started.
func Open(o Options) (*Engine, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o = o.withDefaults()
	e := &Engine{options: o, queries: make(chan struct{}, o.MaxQueries), wanted: make(chan struct{})}
	e.batches = semaphore.NewWeighted(int64(o.MemoryLimit))
	e.admission.seats = make(chan struct{}, max(2, o.MemoryLimit/queryOverhead))
	e.mu.changed = make(chan struct{})
	return e, nil
}

// Run starts the child, and another whenever one dies, until ctx ends. It returns nil then, when the child is gone.
func (e *Engine) Run(ctx context.Context) error {
	defer e.set(nil, true)
	if e.options.Lazy {
		select {
		case <-e.wanted:
		case <-ctx.Done():
		}
	}
	backoff := clock.Backoff{First: 10 * time.Millisecond, Longest: 10 * time.Second}
	for ctx.Err() == nil {
		p, err := startProcess(ctx, e.options)
		if err != nil {
			// A child that cannot start (no memory, no descriptors) is tried again, ever more slowly.
			e.fail(err)
			if backoff.Last() == 0 && ctx.Err() == nil {
				e.options.Report(err)
			}
			if !backoff.Sleep(ctx) {
				return nil
			}
			continue
		}
		backoff.Reset()
		e.set(p, false)
		select {
		case <-p.dead:
			e.set(nil, false)
			e.options.Report(p.err)
		case <-ctx.Done():
			e.set(nil, false)
			e.stop(p)
		}
	}
	return nil
}

// stop closes the control socket, at which the child exits.
func (e *Engine) stop(p *process) {
	_ = p.control.Close() // only this ends it
	kill := time.AfterFunc(e.options.Grace, p.kill)
	defer kill.Stop()
	<-p.dead
}

func (p *process) isDead() bool {
	select {
	case <-p.dead:
		return true
	default:
		return false
	}
}

// set publishes the current child, which is nil between two children, and wakes the queries that wait. closed says that no other will
// start.
func (e *Engine) set(p *process, closed bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.process = p
	e.mu.closed = e.mu.closed || closed
	if p != nil {
		e.mu.starts, e.mu.failure = e.mu.starts+1, nil
	}
	close(e.mu.changed)
	e.mu.changed = make(chan struct{})
}

// fail makes queries go elsewhere until a child starts.
func (e *Engine) fail(err error) {
	e.mu.Lock()
	e.mu.failure = err
	e.mu.Unlock()
	e.set(nil, false)
}

// Close removes the temporary directory; Run has returned.
func (e *Engine) Close() error { return os.RemoveAll(e.options.TempDir) }

// Starts counts the children started so far.
func (e *Engine) Starts() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.starts
}

// Completed counts the queries that the engine has answered to their last row.
func (e *Engine) Completed() int64 { return e.completed.Load() }

// PID is the child's process id, 0 when there is none at the moment.
func (e *Engine) PID() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.process == nil {
		return 0
	}
	return e.mu.process.cmd.Process.Pid
}

// current waits for a child that is not known to be dead. It checks that itself, because Run may not have noticed the death yet.
func (e *Engine) current(ctx context.Context) (*process, error) {
	e.want.Do(func() { close(e.wanted) })
	for {
		e.mu.Lock()
		p, changed, closed, failure := e.mu.process, e.mu.changed, e.mu.closed, e.mu.failure
		e.mu.Unlock()
		switch {
		case closed:
			return nil, errs.New(errs.Unavailable, "the analytical engine is stopped")
		case p != nil && !p.isDead():
			return p, nil
		case failure != nil:
			return nil, &Unsupported{Reason: failure.Error()}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, canceled(ctx)
		}
	}
}

// Query runs a translated plan over the snapshots of t.Relations, in their order. The rows stream: width.go bounds
// what is under way in the child. ctx governs the whole query: when it ends, the query is interrupted.
//
// No query waits longer than admitPatience for the reader of another, which may be an idle cursor.
//
// Errors: *Unsupported when DuckDB met a value that it cannot hold, no child can be started, its memory is in use or too small
// for the rows, or too many results are unread (take the row executor);
// errs.Unavailable when the child died and the query could not be run again; SQLSTATE of PostgreSQL otherwise.
func (e *Engine) Query(ctx context.Context, t *Translated, sources []*Source) (*Rows, error) {
	if len(sources) != len(t.Relations) {
		return nil, errs.New(errs.Internal, "%d sources for %d relations", len(sources), len(t.Relations))
	}
	select {
	case e.queries <- struct{}{}:
	case <-ctx.Done():
		return nil, canceled(ctx)
	}
	defer func() { <-e.queries }()
	if e.unread.Load() >= e.mostUnread() {
		return nil, &Unsupported{Reason: "too many of its results are still being read"}
	}
	batch := widestBatch(t, sources)
	release, err := e.reserveBatches(ctx, batch)
	if err != nil {
		return nil, err
	}
	leave, err := e.admit(ctx)
	if err != nil {
		release()
		return nil, err
	}
	defer leave()
	r, err := e.begin(ctx, t, sources, batch)
	if err != nil || r.ended {
		release()
		return r, err
	}
	e.unread.Add(1)
	r.done = func() {
		e.unread.Add(-1)
		release()
	}
	return r, nil
}

// mostUnread is how many results may wait for their readers.
func (e *Engine) mostUnread() int64 {
	// A waiting scan of wide rows keeps about this much in the two processes.
	const resultBytes, least = 32 * limit.MiB, 2
	return min(max(int64(e.options.MemoryLimit/resultBytes), least), int64(e.options.MaxQueries))
}

// begin runs a query up to its first rows, and once more if the child dies.
func (e *Engine) begin(ctx context.Context, t *Translated, sources []*Source, batch limit.Bytes) (*Rows, error) {
	m, err := newMessage(t, sources, e.serial.Add(1))
	if err != nil {
		return nil, err
	}
	e.fitWidth(&m.query, batch)
	r, err := e.try(ctx, t, m)
	if died := (*diedError)(nil); errors.As(err, &died) {
		return e.try(ctx, t, m)
	}
	return r, err
}

func (e *Engine) try(ctx context.Context, t *Translated, m *message) (*Rows, error) {
	p, err := e.current(ctx)
	if err != nil {
		return nil, err
	}
	s, err := p.slot()
	if _, isLocal := errors.AsType[*Unsupported](err); isLocal {
		return nil, err
	}
	if err != nil {
		return nil, died(p)
	}
	r := &Rows{completed: &e.completed, slot: s, fields: t.Fields, grace: e.options.Grace, ctx: ctx}
	s.query++
	r.watch()
	if err := r.begin(m); err != nil {
		r.fail()
		return nil, err
	}
	return r, nil
}

func canceled(ctx context.Context) error {
	e := errs.SQL(codes.QueryCanceled, "canceling statement due to user request")
	e.Kind, e.Err = errs.Canceled, context.Cause(ctx)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		e.Message = "canceling statement due to statement timeout"
	}
	return e
}

// diedError says that the child died under a query of which no row was given.
type diedError struct{ err *errs.Error }

func (d *diedError) Error() string { return d.err.Error() }
func (d *diedError) Unwrap() error { return d.err }

// died waits for the end of a child whose socket broke, so that the next query does not meet it.
func died(p *process) error {
	p.kill()
	<-p.dead
	return &diedError{errs.New(errs.Unavailable, "%w", p.err)}
}

// onceKey returns the key of a blob that only one query uses. The child does not cache a key that begins with #.
func onceKey(serial uint64, n int) string {
	return "#" + strconv.FormatUint(serial, 10) + "." + strconv.Itoa(n)
}
