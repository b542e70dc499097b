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
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file has Views, the package's entry point, and its lifecycle. Open finds the Position from which the log must be replayed, Restore
// compiles the views, Follow applies the ticks (batches of appends), Stop ends the work, and Close writes a last checkpoint. Behind Views are
// the source, which is the goroutine that receives the ticks, one task for each view, and the scheduler, which runs the tasks' steps.

// options has the settings and the state that the event loop, the scheduler and the views' tasks share.
type options struct {
	view.Env
	scheduler *scheduler
	term      atomic.Pointer[term] // term is nil unless this node is the leader of a cluster.
	// wantsCheckpoint asks the event loop for a checkpoint, as after a new view definition or a long replay.
	wantsCheckpoint chan struct{}
	// unsavedSteps estimates, in nanoseconds, how long a restart would need to repeat the views' steps since the last checkpoint.
	unsavedSteps atomic.Int64
	// replacingCheckpoint is held while a checkpoint becomes durable, and while the newest one is being linked.
	replacingCheckpoint iolock.Mutex
}

// Views maintains the column store and the materialized views. Its methods may be called from any goroutine.
type Views struct {
	o      options
	source *source
	// saved is the newest checkpoint at Open, or nil.
	saved    *checkpoint.Checkpoint
	start    log.Position
	tickEnds []log.Position
	queue    queue
	// opened is when Open began. recovered is closed once all views have reached the Position at which the log ended then.
	opened    time.Time
	recovered chan struct{}
	// requests carries functions that the event loop runs between two ticks. stopped is closed when the loop takes no more requests.
	requests chan func(context.Context)
	stopped  chan struct{}
	// isCaughtUp is set by Stop if all views have processed the last applied tick.
	isCaughtUp bool
}

// restoringTick is the first tick after a start. It has no changes, and each view loads its state in its step to that tick.
const restoringTick = 1

var errStopped = errs.New(errs.Unavailable, "the views have stopped")

// Open reads the Positions of the stores and of the newest checkpoint. The caller must then advance the catalog to the
// Position that Start returns, and call Restore.
func Open(with tick.Options) (r *Views, err error) {
	r = &Views{queue: newQueue(), opened: time.Now(), recovered: make(chan struct{}), requests: make(chan func(context.Context)), stopped: make(chan struct{})}
	o := &r.o
	o.Options, o.ReplayEnd, o.TablesAt = with, with.Log.End(), with.Tables.Position()
	o.wantsCheckpoint = make(chan struct{}, 1)
	if err := errors.Join(vfs.MakeDir(o.FS, o.Dir), o.FS.RemoveAll(o.FS.PathJoin(o.Dir, tick.ScratchName))); err != nil {
		return nil, err
	}
	if r.saved, err = checkpoint.FindNewest(vfs.Patient(o.FS, o.Stopping.Done()), o.Dir); err != nil {
		return nil, err
	}
	// stores lists every Position at which a store, or one relation in it, may be. In the store of the views' rows, Complete is the Position that
	// all views have reached, and Ahead has the Positions of the views that are beyond it. The replay starts at the lowest durable Position, and
	// ends a tick at each listed Position.
	stores := slices.AppendSeq(append(o.Columnar.Positions(), o.Views.Complete(), o.Views.Position()), maps.Values(o.Views.Ahead()))
	if r.saved != nil {
		r.start = r.saved.Position()
		stores = append(stores, r.start)
	}
	// A start that computes the views from the tables instead of the log does not need the records since the checkpoint.
	if o.Rebuild != tick.FromLog {
		r.start = o.TablesAt
	}
	for _, p := range []log.Position{o.TablesAt, o.Columnar.DurablePosition(), o.Views.Position()} {
		if o.ReplayEnd.Less(p) {
			return nil, errs.New(errs.Corrupt, "a view is at %v, past the log's end at %v: remove the data directory's views and start again", p, o.ReplayEnd)
		}
	}
	r.start = slices.MinFunc([]log.Position{r.start, o.TablesAt, o.Columnar.DurablePosition(), cmp.Or(o.Views.Complete(), r.emptyViewsAt())}, log.Position.Compare)
	// Until the replay reaches StoresAlignedAt, some store already has the rows of later ticks, so the relations cannot be queried.
	o.StoresAlignedAt = slices.MaxFunc(stores, log.Position.Compare)
	// Omissions are background writes of tables that were interrupted. The replay must begin early enough to repeat them.
	for _, omitted := range o.Tables.Omissions() {
		stores = append(stores, omitted.From, omitted.To)
		if omitted.From.Less(r.start) {
			r.start = omitted.From
		}
	}
	var stops []log.Position
	if r.start.Less(o.ReplayEnd) {
		if stops, err = o.ReadStops(); err != nil {
			return nil, err
		}
	}
	r.tickEnds, err = o.findTickEnds(append(stores, o.TablesAt), stops)
	return r, err
}

// emptyViewsAt returns the Position from which the log must be replayed when the store of the views' rows is empty. That is the log's
// beginning, unless the views are computed from the tables.
func (r *Views) emptyViewsAt() log.Position {
	if r.o.Rebuild == tick.FromLog {
		return log.Position{}
	}
	return r.start
}

// Start returns the Position from which the log must be replayed.
func (r *Views) Start() log.Position { return r.start }

// ReplayTickEnds returns the Positions at which the replay must end a tick, in ascending order.
func (r *Views) ReplayTickEnds() []log.Position { return r.tickEnds }

// findTickEnds returns the Positions at which the replay must end a tick, in ascending order. They include the Positions of all stores
// (stores), and the Positions at which views stopped in the original run (stops).
func (o *options) findTickEnds(stores, stops []log.Position) ([]log.Position, error) {
	// A subscriber may have a resume token for any Position that is marked as readable in the views' store. A view that has yet to pass such
	// a Position must therefore end a step there, or record that its rows are unknown there.
	marks, err := o.Views.MarksAfter(o.Views.Complete())
	last := slices.MaxFunc(stores, log.Position.Compare)
	cuts := slices.Concat(stores, stops, marks, o.findRestoredTickEnds(last))
	for _, places := range o.ResumePositions {
		cuts = append(cuts, places...)
	}
	if last.Less(o.ReplayEnd) {
		// A subscriber that received the last append before a crash resumes at the log's end.
		cuts = append(cuts, o.ReplayEnd)
	}
	slices.SortFunc(cuts, log.Position.Compare)
	return slices.Compact(cuts), err
}

// Restore compiles the views of the catalog. Each loads its state from the checkpoint in its first step, so that only the queries of that
// view wait for it.
func (r *Views) Restore() error {
	o := &r.o
	o.scheduler = newScheduler(o)
	r.source = newSource(o, r.start)
	r.source.checkpoints.newest = r.saved
	r.source.loadStreams(r.start)
	o.Neighbours = o.scheduler
	if err := o.Open(); err != nil {
		return err
	}
	tasks := o.scheduler.addStored(r.source.catalog, r.start)
	for _, k := range tasks {
		rel, _ := r.source.catalog.ByID(k.id)
		if err := k.Open(rel, r.source.catalog); err != nil {
			return err
		}
	}
	r.source.registerHolds()
	if err := r.source.retainFrom(r.start); err != nil {
		return err
	}
	for _, k := range tasks {
		if err := k.publishInitialState(); err != nil {
			return err
		}
	}
	o.scheduler.addRestoringFrame(r.saved)
	// The pointer is cleared because the checkpoint references the views' programs, which would otherwise stay in memory after a DROP.
	r.saved = nil
	// A node that may be a replica cannot count on a new tick. If it has nothing to replay, it therefore publishes what its stores have.
	if o.MayFollow() && r.start == o.ReplayEnd {
		return r.source.publishStored()
	}
	return nil
}

// addRestoringFrame adds a tick without changes, in whose step each view loads its state from the given checkpoint, which may be nil.
func (s *scheduler) addRestoringFrame(saved *checkpoint.Checkpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.repeatFrame(nil, nil)
	s.mu.newest.saved, s.restoredAt = saved, s.o.Clock.Now()
}

// AwaitStart waits until all views have reached the end of the log, or until Options.RecoveryPatience has run out. The views then go on
// recovering while the server serves clients.
func (r *Views) AwaitStart(ctx context.Context) error {
	waitCtx := ctx
	if patience := r.o.RecoveryPatience; patience > 0 {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithDeadline(ctx, r.opened.Add(patience))
		defer cancel()
	}
	complete, err := r.o.Versions.Acquire(waitCtx, r.o.Log.End())
	if err != nil && waitCtx.Err() != nil {
		return ctx.Err()
	}
	release(complete)
	return err
}

// Stop ends all work after Follow has returned, and discards ticks until EndOfTicks is called.
func (r *Views) Stop() {
	s := r.o.scheduler
	if r.source.failed == nil && !r.source.pos.Less(r.o.ReplayEnd) {
		// The views get a moment to catch up. The last checkpoint, which spares the next start a replay, needs all of them at one Position.
		waitCtx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		_ = s.await(waitCtx, s.areViewsCaughtUp)
		cancel()
	}
	r.isCaughtUp = s.stop() && r.source.failed == nil
	r.source.close()
	close(r.stopped)
	for t := range r.queue.ticks {
		t.Release()
	}
}

// Discard deletes the state that the views have evicted to disk. It is called after Stop instead of Close, if no last checkpoint is
// wanted.
func (r *Views) Discard() {
	for _, k := range r.source.closed {
		k.Close()
	}
}

// Close writes a last checkpoint after Stop, unless a view is behind or was interrupted, or recovery did not finish.
func (r *Views) Close() error {
	defer r.Discard()
	if !r.isCaughtUp || r.source.pos.Less(r.o.ReplayEnd) {
		return nil
	}
	if err := r.source.checkpoint(); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// Published returns the Position of the newest snapshot that queries can read, which some views may not have reached yet. It is zero
// until the first snapshot is published.
func (r *Views) Published() log.Position {
	newest, ok := r.o.Versions.Newest()
	if !ok {
		return log.Position{}
	}
	defer release(newest)
	return newest.Value.At
}

// Complete returns the Position of the newest snapshot that all views have reached. It is zero until there is such a snapshot.
func (r *Views) Complete() log.Position {
	complete, err := r.o.Versions.AcquireFor(canceled, views.Need{All: true})
	if err != nil {
		return log.Position{}
	}
	defer release(complete)
	return complete.Value.At
}

// Taken returns the Position up to which the changes of the relation id have been processed by the column store and by every view that
// reads the relation, directly or not.
func (r *Views) Taken(id delta.RelationID) log.Position {
	s := r.o.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	// Steps that are being delayed in order to merge ticks start at once, because a producer may be waiting for this Position to advance.
	s.startLingeringSteps()
	at, seen := s.mu.newest.At, map[*task]bool{}
	var visit func(delta.RelationID)
	visit = func(id delta.RelationID) {
		for place := range s.mu.plan.Readers(id) {
			if k := place.Value; !k.isBackfill() && !seen[k] {
				seen[k] = true
				if place.Awake() && k.from.At.Less(at) {
					at = k.from.At
				}
				visit(k.id)
			}
		}
	}
	visit(id)
	return at
}

// Recovering reports whether the server may serve clients although some views have not finished their replay: see
// tick.Options.RecoveryPatience.
func (r *Views) Recovering() bool {
	return r.o.RecoveryPatience > 0 && log.Recovering(r.recovered) != nil
}

// IsLoading reports whether some view has yet to load its state after the start.
func (r *Views) IsLoading() bool {
	s := r.o.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	for place := range s.mu.plan.Awake() {
		if s.mu.plan.At(place) < restoringTick {
			return true
		}
	}
	return false
}

// canceled is a context that has already ended, for calls that must not wait.
var canceled = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// addStored adds a task for each view that is in the catalog at startup, and returns the tasks in dependency order, inputs first.
func (s *scheduler) addStored(snap *catalog.Snapshot, at log.Position) []*task {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.newest = &frame{Frame: view.Frame{At: at, Catalog: snap}}
	s.mu.newest.Moment.Replicated = s.o.Replicated
	var tasks []*task
	for _, rel := range snap.WithInternal() {
		if rel.Kind == catalog.MaterializedView {
			k := s.newTask()
			k.id, k.from = rel.ID, s.mu.newest
			s.mu.byID[k.id] = k
			tasks = append(tasks, k)
			s.mu.plan.SetTimed(k.scheduled, true)
		}
	}
	s.connect(tasks, snap, restoringTick)
	s.tasks.Store(&tasks)
	s.mu.newest.Ordered = s.findOrdered(snap)
	s.endGroup()
	return s.withProducers(tasks)
}

// publishStored publishes the first snapshot for queries straight from the stores, in a start that has nothing to replay. Each view joins
// that snapshot when it has loaded its state.
func (c *source) publishStored() error {
	o, s := c.o, c.o.scheduler
	m, found, err := o.Views.Marked(c.pos)
	if err != nil {
		return err
	}
	// The Position is a shared cut, at which all members of a cluster have a snapshot, if the store has marked it as one. The end of a log that
	// never grows (Frozen) counts as one too.
	isMarkedShared := found && !m.Local
	c.moment.Shared = isMarkedShared || o.Frozen && c.pos == o.Log.End()
	c.moment.Now, _ = o.Log.TimeOf(c.pos) // This fails for an empty log, whose time then stays zero.
	s.mu.newest.Moment.Now = c.moment.Now
	tables, err := o.Tables.Snapshot()
	if err != nil {
		return err
	}
	v := &version.Version{At: c.pos, Time: c.moment.Now, Catalog: c.catalog, Tables: tables, Replicated: o.Replicated}
	if _, err := s.addVersion(v, false); err != nil {
		return errors.Join(err, tables.Close())
	}
	return c.publish(s.mu.newestVersion, m.Exempt)
}
