package maintain

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// options holds the runner's options, and what the source and all tasks share.
type options struct {
	tick.Options
	// replayEnd is the log's end at Open, and tablesAt the Position that the heap of tables had then. together is the highest Position of
	// any other store. The relations cannot be queried as of an earlier tick, because one store may already hold rows of later ticks.
	replayEnd, tablesAt, together log.Position
	storeCache                    storeCache
	repaired                      bool // a start without views happened after the newest checkpoint

	scheduler *scheduler
	watch     *watchdog
	mirrors   mirrors
	routes    routes
	merging   merging
	stored    storedStreams
	term      atomic.Pointer[term] // nil unless this node leads a replicated database
	// unsavedRecords counts the records that a restart would read again. wantsCheckpoint is signaled when a definition needs a checkpoint.
	unsavedRecords  atomic.Int64
	wantsCheckpoint chan struct{}
}

// Views maintains the column store and the materialized views. Its methods may be called from any goroutine.
type Views struct {
	o      options
	source *source
	// saved is the newest checkpoint at Open, or nil.
	saved    *manifest
	savedDir string
	start    log.Position
	cuts     []log.Position
	queue    queue
	// opened is when Open began, and recovered is closed once a version at the log's end has all views.
	opened    time.Time
	recovered chan struct{}
	// requests run in the source's goroutine between two ticks, until stopped is closed.
	requests chan func(context.Context)
	stopped  chan struct{}
	// level is set by Stop if all views are at the source's Position.
	level bool
}

var errStopped = errs.New(errs.Unavailable, "the views have stopped")

// Open reads the Positions of the stores and of the newest checkpoint. The caller must then advance the catalog to the
// Position that Start returns, and call Restore.
func Open(with tick.Options) (r *Views, err error) {
	r = &Views{o: options{Options: with, watch: newWatchdog(with.Log), replayEnd: with.Log.End(), tablesAt: with.Tables.Position()},
		queue: newQueue(), opened: time.Now(), recovered: make(chan struct{}), requests: make(chan func(context.Context)), stopped: make(chan struct{})}
	o := &r.o
	o.mirrors.o, o.wantsCheckpoint = o, make(chan struct{}, 1)
	if o.Replicated {
		o.Columnar.Align()
	}
	if err := errors.Join(vfs.MakeDir(o.FS, o.Dir), o.FS.RemoveAll(o.FS.PathJoin(o.Dir, tick.ScratchName)), o.Views.UnstageAll(), o.noteRepair()); err != nil {
		return nil, err
	}
	if r.saved, r.savedDir, err = findNewestManifest(o.FS, o.Dir); err != nil {
		return nil, err
	}
	stores := slices.AppendSeq(append(o.Columnar.Positions(), o.Views.Complete(), o.Views.Position()), maps.Values(o.Views.Ahead()))
	if r.saved != nil {
		r.start = r.saved.position()
		stores = append(stores, r.start)
	}
	if o.Rebuild != tick.FromLog {
		r.start = o.tablesAt
	}
	for _, p := range []log.Position{o.tablesAt, o.Columnar.DurablePosition(), o.Views.Position()} {
		if o.replayEnd.Less(p) {
			return nil, errs.New(errs.Corrupt, "a view is at %v, past the log's end at %v: remove the data directory's views and start again", p, o.replayEnd)
		}
	}
	r.start = slices.MinFunc([]log.Position{r.start, o.tablesAt, o.Columnar.DurablePosition(), cmp.Or(o.Views.Complete(), r.emptyViewsAt())}, log.Position.Compare)
	o.together = slices.MaxFunc(stores, log.Position.Compare)
	r.cuts, err = o.findCuts(append(stores, o.tablesAt))
	return r, err
}

// emptyViewsAt returns the Position from which the log must be replayed when the heap of views is empty.
func (r *Views) emptyViewsAt() log.Position {
	if r.o.Rebuild == tick.FromLog {
		return log.Position{}
	}
	return r.start
}

// Start returns the Position from which the log must be replayed.
func (r *Views) Start() log.Position { return r.start }

// Cuts returns the Positions at which the replay must end a tick, in ascending order.
func (r *Views) Cuts() []log.Position { return r.cuts }

// findCuts returns Views.Cuts, given the Positions of all stores.
func (o *options) findCuts(stores []log.Position) ([]log.Position, error) {
	// Somebody may have a token of any mark. A view that has yet to pass one must stop there, or record that it has not.
	marks, err := o.Views.MarksAfter(o.Views.Complete())
	last := slices.MaxFunc(stores, log.Position.Compare)
	cuts := slices.Concat(stores, marks, o.Cuts, o.findRestoredCuts(last))
	if last.Less(o.replayEnd) {
		cuts = append(cuts, o.replayEnd) // a subscriber that got the last append before a crash resumes there
	}
	slices.SortFunc(cuts, log.Position.Compare)
	return slices.Compact(cuts), err
}

// Restore compiles the views of the catalog and loads their checkpoints.
func (r *Views) Restore() error {
	o := &r.o
	o.merging.start(o.Memory)
	o.scheduler = newScheduler(o)
	r.source = newSource(o, r.start)
	if err := o.stored.open(o); err != nil {
		return err
	}
	tasks := o.scheduler.addStored(r.source.catalog, r.start)
	for _, k := range tasks {
		rel, _ := k.catalog.ByID(k.id)
		k.v = &view{task: k}
		if err := k.takeStored(k.id); err != nil {
			return err
		}
		k.open(rel)
		k.noteStart()
	}
	if r.saved != nil {
		if err := r.source.restore(r.saved, r.savedDir); err != nil {
			return err
		}
	}
	r.source.registerHolds()
	if err := r.source.retainFrom(r.start); err != nil {
		return err
	}
	for _, k := range tasks {
		if err := k.settleStart(); err != nil {
			return err
		}
	}
	if o.MayFollow() && r.start == o.replayEnd {
		return r.source.publishStored()
	}
	return nil
}

// Stop ends all work after Follow has returned, and discards ticks until EndOfTicks is called.
func (r *Views) Stop() {
	s := r.o.scheduler
	if r.source.failed == nil && !r.source.pos.Less(r.o.replayEnd) {
		// The last checkpoint needs all views at one Position, and saves the next start a replay.
		patient, cancel := context.WithTimeout(context.Background(), stopPatience)
		_ = s.await(patient, s.isLevel)
		cancel()
	}
	r.level = s.stop() && r.source.failed == nil
	r.source.close()
	close(r.stopped)
	for t := range r.queue.ticks {
		t.Release()
	}
}

// Close writes a last checkpoint after Stop, unless a view is behind or was interrupted, or recovery did not finish.
func (r *Views) Close() error {
	defer func() {
		for _, k := range r.source.closed {
			k.v.closeStore()
		}
	}()
	if !r.level || r.source.pos.Less(r.o.replayEnd) {
		return nil
	}
	return r.source.checkpoint()
}

// do runs a request in the source's goroutine, between two ticks. The request receives the context of Follow; ctx only bounds the wait for it
// to start.
func (r *Views) do(ctx context.Context, request func(running context.Context) error) error {
	done := make(chan error, 1)
	select {
	case r.requests <- func(running context.Context) { done <- request(running) }:
		return <-done
	case <-r.stopped:
		return errStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// levelPatience is how long doLevel first keeps the ticks waiting.
const levelPatience = 100 * time.Millisecond

// doLevel is do for a request that needs all views at the source's Position, and idle. Ticks wait meanwhile, so it first lets slow views
// catch up, and tries again with more patience if they have fallen behind since.
func (r *Views) doLevel(ctx context.Context, request func() error) error {
	s := r.o.scheduler
	for patience, ran := levelPatience, false; ; patience *= 2 {
		complete, err := r.o.Versions.Acquire(ctx, r.Published())
		if err != nil {
			return err
		}
		release(complete)
		err = r.do(ctx, func(context.Context) error {
			patient, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			if ran = s.await(patient, s.isLevel) == nil; !ran {
				return nil
			}
			return request()
		})
		if ran || err != nil {
			return err
		}
	}
}

// Published is the Position of the newest version, which may lack views; zero before the first.
func (r *Views) Published() log.Position {
	newest, ok := r.o.Versions.Newest()
	if !ok {
		return log.Position{}
	}
	defer release(newest)
	return newest.Value.At
}

// Complete is the Position of the newest version that has all views; zero before the first.
func (r *Views) Complete() log.Position {
	complete, err := r.o.Versions.AcquireFor(canceled, views.Need{All: true})
	if err != nil {
		return log.Position{}
	}
	defer release(complete)
	return complete.Value.At
}

// Taken returns the Position up to which the column store, and every view that is computed from a relation, have its changes.
func (r *Views) Taken(id delta.RelationID) log.Position {
	s := r.o.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	at, seen := s.mu.newest.at, map[*task]bool{}
	var visit func(delta.RelationID)
	visit = func(id delta.RelationID) {
		for place := range s.mu.plan.Readers(id) {
			if k := place.Value; k.fill == nil && !seen[k] {
				if seen[k] = true; place.Awake() && k.from.at.Less(at) {
					at = k.from.at
				}
				visit(k.id)
			}
		}
	}
	visit(id)
	return at
}

// Recovering reports whether the server may serve although some views have no version yet: see tick.Options.RecoveryPatience.
func (r *Views) Recovering() bool {
	return r.o.RecoveryPatience > 0 && log.Recovering(r.recovered) != nil
}

// canceled is a context that has already ended, for calls that must not wait.
var canceled = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// addStored adds a task for each view of the catalog at the start, and returns them in the order of s.tasks.
func (s *scheduler) addStored(snap *catalog.Snapshot, at log.Position) []*task {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.newest = &frame{at: at, catalog: snap}
	s.mu.newest.moment.Replicated = s.o.Replicated
	var tasks []*task
	for _, rel := range snap.WithInternal() {
		if rel.Kind == catalog.MaterializedView {
			k := s.newTask()
			k.id, k.catalog, k.from = rel.ID, snap, s.mu.newest
			s.mu.byID[k.id], tasks = k, append(tasks, k)
			s.mu.plan.SetTimed(k.place, true)
		}
	}
	s.connect(tasks, snap, 1)
	s.listTasks()
	s.mu.newest.ordered = s.findOrdered(snap)
	s.endGroup()
	return *s.tasks.Load()
}

// noteStart lets the other tasks see the view's program, before the first step.
func (k *task) noteStart() {
	o := &outcome{rel: k.v.rel, compiled: k.v.program, broken: k.v.broken}
	if k.v.broken == nil {
		o.program, k.isRecomputed = k.v.program, k.v.isRecomputed()
	}
	k.outcomes = nil
	k.addOutcome(o, 0)
}

// stepInPlace returns a step of an idle task that goes nowhere. The views that it reads must be idle too.
func (k *task) stepInPlace() *step {
	s := k.s
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.mu.newest
	t := &step{task: k, frame: f, From: f.at, To: f.at, Catalog: f.catalog}
	t.ticks.From, t.ticks.To = f.number, f.number
	for producer := range s.mu.plan.Producers(k.place) {
		t.inputs = append(t.inputs, input{relation: producer.Value.id, outcome: producer.Value.latest(), held: true})
	}
	return t
}

// settleStart describes the view after its checkpoint was loaded. It must follow the views that the view reads.
func (k *task) settleStart() error {
	t := k.stepInPlace()
	k.classify(t.Catalog, t.frame.ordered)
	k.linkFinerTiers(t, k.v)
	o, err := k.describeOutcome(t)
	if err != nil {
		return err
	}
	k.outcomes = nil
	k.addOutcome(o, 0)
	k.s.mu.states[k.id] = k.describeState(o, time.Time{})
	k.noteMemory()
	k.describe()
	if k.batch != nil {
		return nil
	}
	return k.copyStreams(k.o.Stopping, t.To)
}

// publishStored publishes the first version of a start that has nothing to replay.
func (c *source) publishStored() error {
	o, s := c.o, c.o.scheduler
	m, found, err := o.Views.Marked(c.pos)
	if err != nil {
		return err
	}
	c.moment.Shared = found && !m.Local || o.Frozen && c.pos == o.Log.End()
	if l, ok := o.Log.(tick.DatedLog); ok {
		c.moment.Now, _ = l.TimeOf(c.pos) // an empty log has no time
	}
	s.mu.newest.moment.Now = c.moment.Now
	for _, k := range *s.tasks.Load() {
		s.mu.states[k.id] = k.describeState(k.latest(), c.moment.Now)
		k.resumeMirror()
	}
	tables, err := o.Tables.Snapshot()
	if err != nil {
		return err
	}
	v := &version.Version{At: c.pos, Time: c.moment.Now, Catalog: c.catalog, Tables: tables, Replicated: o.Replicated}
	if _, err := s.addVersion(v, false); err != nil {
		return errors.Join(err, tables.Close())
	}
	return c.publish(s.mu.last)
}
