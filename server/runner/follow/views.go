package follow

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// options are those of the runner, and what all parts of the follower share.
type options struct {
	tick.Options
	watch    *watchdog
	relief   *relief
	term     atomic.Pointer[term] // nil unless this node leads a replicated database
	repaired bool                 // a start without views has come since the newest checkpoint
}

// Views runs the follower in the goroutine of Follow, and is how other goroutines reach it.
type Views struct {
	o        options
	follower *follower
	// saved is the newest checkpoint at Open, or nil.
	saved    *manifest
	savedDir string
	start    log.Position
	stores   []log.Position // where the stores are at Open, rising
	together log.Position   // see follower.together
	end      log.Position   // the log's end at Open: recovery is over once a version at it is published
	past     past
	ticks    chan *tick.Tick
	taken    chan struct{} // has a value when a tick has left the queue
	overflow int64         // bytes of the ticks that were queued behind a slow step: see Send
	declared bool          // a checkpoint is due for tick.Declared
	// tasks run in the follower's goroutine between ticks, until stopped is closed.
	tasks   chan func(context.Context)
	stopped chan struct{}
}

// Open finds where the stores and the newest checkpoint are. The caller brings the catalog to Start, and then calls Restore.
func Open(with tick.Options) (r *Views, err error) {
	r = &Views{o: options{Options: with, watch: newWatchdog(with.Log)}, end: with.Log.End(), ticks: make(chan *tick.Tick, maxTicks),
		taken: make(chan struct{}, 1), tasks: make(chan func(context.Context)), stopped: make(chan struct{})}
	o := &r.o
	if o.relief = newRelief(r); o.Replicated {
		o.Columnar.Align()
	}
	if err := errors.Join(o.FS.MkdirAll(o.Dir, 0o700), o.FS.RemoveAll(o.FS.PathJoin(o.Dir, tick.ScratchName)), o.Views.UnstageAll(), o.noteRepair()); err != nil {
		return nil, err
	}
	if r.saved, r.savedDir, err = newestManifest(o.FS, o.Dir); err != nil {
		return nil, err
	}
	r.stores = append([]log.Position{o.Views.Position()}, o.Columnar.Positions()...)
	if r.saved != nil {
		r.start = r.saved.position()
		r.stores = append(r.stores, r.start)
	}
	if o.Rebuild != tick.FromLog {
		r.start, r.declared = o.Tables.Position(), true
	}
	for _, p := range []log.Position{o.Tables.Position(), o.Columnar.DurablePosition(), cmp.Or(o.Views.Position(), r.emptyViewsAt())} {
		if r.end.Less(p) {
			return nil, errs.New(errs.Corrupt, "a view is at %v, past the log's end at %v: remove the data directory's views and start again", p, r.end)
		}
		if p.Less(r.start) {
			r.start = p
		}
	}
	r.together, r.stores = slices.MaxFunc(r.stores, log.Position.Compare), append(r.stores, o.Tables.Position())
	slices.SortFunc(r.stores, log.Position.Compare)
	r.stores = slices.Compact(r.stores)
	return r, nil
}

// emptyViewsAt is where a replay begins for the sake of an empty heap of views.
func (r *Views) emptyViewsAt() log.Position {
	if r.o.Rebuild == tick.FromLog {
		return log.Position{}
	}
	return r.start
}

// Start returns the Position from which the log must be replayed.
func (r *Views) Start() log.Position { return r.start }

// Cuts returns the Positions at which the replay must end a tick, rising.
func (r *Views) Cuts() []log.Position {
	together := r.stores[len(r.stores)-1]
	cuts := slices.Concat(r.stores, r.o.Cuts, r.o.restoredCuts(together))
	if together.Less(r.end) {
		cuts = append(cuts, r.end) // a subscriber that got the last append before a crash resumes there
	}
	slices.SortFunc(cuts, log.Position.Compare)
	return cuts
}

// Restore compiles the views of the catalog and loads their checkpoints.
func (r *Views) Restore() error {
	o := &r.o
	r.follower = &follower{o: o, pos: r.start, saved: r.start, together: r.together, replayEnd: r.end, tablesAt: o.Tables.Position(),
		catalog: o.Catalog.Current(),
		history: r.past.floor, changed: map[delta.RelationID]log.Position{}, retries: map[delta.RelationID]retry{}, mirrors: mirrors{o: o}}
	r.follower.merging.start(o.Memory)
	for _, rel := range o.Catalog.Current().Relations() {
		if rel.Kind == catalog.MaterializedView {
			r.follower.views = append(r.follower.views, r.follower.open(new(view), rel))
		}
	}
	if r.saved != nil {
		if err := r.follower.restore(r.saved, r.savedDir); err != nil {
			return err
		}
	}
	if o.Keep != nil {
		o.Keep(r.start)
		r.follower.history = func(p log.Position) log.Position { return o.Keep(r.past.floor(p)) }
	}
	r.follower.arrange()
	r.follower.describe()
	if o.MayFollow() && r.start == r.end {
		return r.follower.publishStored()
	}
	return nil
}

// publishStored publishes the first version of a start that has nothing to replay.
func (f *follower) publishStored() error {
	m, found, err := f.o.Views.Marked(f.pos)
	if err != nil {
		return err
	}
	f.time.moment.Shared = found && !m.Local || f.o.Frozen && f.pos == f.o.Log.End()
	if l, ok := f.o.Log.(datedLog); ok {
		f.time.moment.Now, _ = l.TimeOf(f.pos) // an empty log has no time
	}
	tables, err := f.o.Tables.Snapshot()
	if err != nil {
		return err
	}
	return f.publish(tables)
}

// datedLog tells when an append was made.
type datedLog interface {
	TimeOf(log.Position) (time.Time, error)
}

// Stop ends the follower's work after Follow has returned, and discards ticks until EndOfTicks.
func (r *Views) Stop() {
	r.follower.close()
	close(r.stopped)
	for t := range r.ticks {
		t.Release()
	}
}

// Close writes a last checkpoint after Stop, unless a tick was interrupted or recovery did not finish.
func (r *Views) Close() error {
	defer func() {
		for _, v := range r.follower.views {
			v.closeStore()
		}
	}()
	if r.follower.torn || r.follower.pos.Less(r.end) {
		return nil
	}
	return r.follower.checkpoint()
}

// longReplay is what a start may repeat; after a longer one a checkpoint is made, so that a process that is killed again and
// again does not take longer each time.
const longReplay = 250 * time.Millisecond

// Follow applies ticks until they or ctx end, or a fault stops it. A checkpoint is due by time or records; while ticks wait it comes between two of them.
func (r *Views) Follow(ctx context.Context) error {
	timer := time.NewTicker(r.o.CheckpointInterval)
	defer timer.Stop()
	beats := time.NewTicker(beatEvery)
	defer beats.Stop()
	cut := time.NewTimer(cutEvery)
	defer cut.Stop()
	began, replaying := r.o.Clock.Now(), r.follower.pos.Less(r.end)
	for {
		due := false
		select {
		case t, ok := <-r.ticks:
			if !ok {
				return nil
			}
			r.noteTaken()
			if err := r.step(ctx, t); err != nil {
				return err
			}
			due = r.follower.records >= r.o.CheckpointRecords
			if replaying && !r.follower.pos.Less(r.end) {
				replaying = false
				due = due || r.o.Clock.Now().Sub(began) > longReplay
			}
		case task := <-r.tasks:
			task(ctx)
		case <-beats.C:
			r.follower.beat(ctx)
			r.follower.endChecks(maxChecks)
		case <-cut.C:
		case <-timer.C:
			r.past.note(r.o.Clock.Now(), r.follower.pos, r.o.Window)
			due = true
		case <-ctx.Done():
			return nil
		}
		if wait := r.follower.cut(ctx); wait > 0 {
			cut.Reset(wait)
		}
		if due && !r.follower.pos.Less(r.end) {
			if err := r.checkpoint(); err != nil {
				return err
			}
		}
	}
}

// checkpoint makes one unless descriptors or space are scarce: what is on disk is right then too, and a start replays more.
func (r *Views) checkpoint() error {
	err := r.follower.checkpoint()
	if vfs.Scarce(err) && r.o.Columnar.Stopped() == nil {
		r.o.ReportDelay(err)
		return nil
	}
	return err
}

func (r *Views) step(ctx context.Context, t *tick.Tick) error {
	defer t.Release()
	done, err := r.follower.inThePast(t)
	if err != nil {
		return err
	}
	defer done()
	if err := r.follower.step(ctx, t); err != nil {
		return err
	}
	if r.declared = r.declared || t.Declared; r.follower.present(t) && (r.declared || r.follower.irreplaceable(t)) {
		r.declared = false
		if err := r.checkpoint(); err != nil {
			return err
		}
	}
	if t.Tables == nil || t.To.Less(r.end) {
		return nil
	}
	tables := t.Tables
	t.Tables = nil // the version owns it now
	if err := r.follower.publish(tables); err != nil {
		return err
	}
	if r.follower.beginAnnounced(ctx, t); !t.Orders.Check {
		return nil
	}
	return r.follower.keepForCheck()
}

// do runs a task in the follower's goroutine, between two ticks. The task gets the context of Run; ctx bounds the wait for its turn.
func (r *Views) do(ctx context.Context, task func(running context.Context) error) error {
	done := make(chan error, 1)
	select {
	case r.tasks <- func(running context.Context) { done <- task(running) }:
		return <-done
	case <-r.stopped:
		return errs.New(errs.Unavailable, "the views have stopped")
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Published is the Position of the newest version; zero before the first.
func (r *Views) Published() log.Position {
	held, err := r.o.Versions.Acquire(canceled, log.Position{})
	if err != nil {
		return log.Position{}
	}
	defer func() { _ = held.Release() }()
	return held.Value.At
}

// canceled is a context that does not wait.
var canceled = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()
