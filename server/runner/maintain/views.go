package maintain

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// options holds the runner's options, and the objects that all parts of the view maintainer share.
type options struct {
	tick.Options
	watch    *watchdog
	relief   *relief
	term     atomic.Pointer[term] // nil unless this node leads a replicated database
	repaired bool                 // a start without views happened after the newest checkpoint
	gate     gate
	// earlyBytes is the memory of all early steps.
	earlyBytes atomic.Int64
}

// Views runs the view maintainer in the goroutine that calls Follow. Other goroutines reach the view maintainer through
// its methods.
type Views struct {
	o          options
	maintainer *maintainer
	// saved is the newest checkpoint at Open, or nil.
	saved    *manifest
	savedDir string
	start    log.Position
	stores   []log.Position // the Positions of the stores at Open, ascending
	together log.Position   // see maintainer.together
	end      log.Position   // the log's end at Open: recovery is over once a version at it is published
	past     past
	ticks    chan *tick.Tick
	taken    chan struct{}   // signaled when a tick has left the queue
	unmerged chan *tick.Tick // has the tick that absorbQueued has taken from ticks in vain
	queued   atomic.Int64    // the bytes of the ticks in both channels
	shed     atomic.Int64    // how many of them have shed rows
	rereader apply.Rereader
	copying  sync.Mutex // guards rereader and the queued ticks while the gate is open
	// overdrawn counts the ticks that were queued beyond the limit of bytes: see growFor.
	overdrawn int
	// stopping is the time of BeginStop, or nil. leftBehind is set once Send has discarded a tick.
	stopping   atomic.Pointer[time.Time]
	leftBehind bool
	// opened is when Open began, and recovered is closed when a tick has first been published.
	opened    time.Time
	recovered chan struct{}
	declared  bool // a checkpoint is due for tick.Declared
	// tasks run in the view maintainer's goroutine between ticks, until stopped is closed. levelTasks wait until no circuit is ahead, and
	// levelWaiters counts their senders.
	tasks, levelTasks chan func(context.Context)
	levelWaiters      atomic.Int32
	stopped           chan struct{}
}

// Open reads the Positions of the stores and of the newest checkpoint. The caller must then advance the catalog to the
// Position that Start returns, and call Restore.
func Open(with tick.Options) (r *Views, err error) {
	r = &Views{o: options{Options: with, watch: newWatchdog(with.Log)}, end: with.Log.End(), ticks: make(chan *tick.Tick, maxTicks),
		taken: make(chan struct{}, 1), unmerged: make(chan *tick.Tick, 1), stopped: make(chan struct{}),
		tasks: make(chan func(context.Context)), levelTasks: make(chan func(context.Context))}
	o := &r.o
	o.relief = newRelief(r)
	r.rereader, r.opened, r.recovered = apply.NewRereader(&o.Options), time.Now(), make(chan struct{})
	if o.Replicated {
		o.Columnar.Align()
	}
	if err := errors.Join(vfs.MakeDir(o.FS, o.Dir), o.FS.RemoveAll(o.FS.PathJoin(o.Dir, tick.ScratchName)), o.Views.UnstageAll(), o.noteRepair()); err != nil {
		return nil, err
	}
	if r.saved, r.savedDir, err = findNewestManifest(o.FS, o.Dir); err != nil {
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
	r.together = slices.MaxFunc(r.stores, log.Position.Compare)
	r.stores = append(r.stores, o.Tables.Position())
	slices.SortFunc(r.stores, log.Position.Compare)
	r.stores = slices.Compact(r.stores)
	return r, nil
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
func (r *Views) Cuts() []log.Position {
	together := r.stores[len(r.stores)-1]
	cuts := slices.Concat(r.stores, r.o.Cuts, r.o.findRestoredCuts(together))
	if together.Less(r.end) {
		cuts = append(cuts, r.end) // a subscriber that got the last append before a crash resumes there
	}
	slices.SortFunc(cuts, log.Position.Compare)
	return cuts
}

// Restore compiles the views of the catalog and loads their checkpoints.
func (r *Views) Restore() error {
	o := &r.o
	r.maintainer = &maintainer{o: o, pos: r.start, saved: r.start, together: r.together, replayEnd: r.end, tablesAt: o.Tables.Position(),
		catalog: o.Catalog.Current(),
		history: r.past.floor, changed: map[delta.RelationID]log.Position{}, retries: map[delta.RelationID]retry{}, mirrors: mirrors{o: o}}
	r.maintainer.merging.start(o.Memory)
	if err := r.maintainer.streams.open(o); err != nil {
		return err
	}
	for _, rel := range o.Catalog.Current().WithInternal() {
		if rel.Kind == catalog.MaterializedView {
			r.maintainer.views = append(r.maintainer.views, r.maintainer.open(new(view), rel))
		}
	}
	if r.saved != nil {
		if err := r.maintainer.restore(r.saved, r.savedDir); err != nil {
			return err
		}
	}
	if o.Keep != nil {
		o.Keep(r.start)
		r.maintainer.history = func(p log.Position) log.Position { return o.Keep(r.past.floor(p)) }
	}
	r.maintainer.arrange()
	r.maintainer.describe()
	if err := r.maintainer.copyStreams(o.Stopping); err != nil {
		return err
	}
	if o.MayFollow() && r.start == r.end {
		return r.maintainer.publishStored()
	}
	return nil
}

// publishStored publishes the first version of a start that has nothing to replay.
func (mt *maintainer) publishStored() error {
	m, found, err := mt.o.Views.Marked(mt.pos)
	if err != nil {
		return err
	}
	mt.time.moment.Shared = found && !m.Local || mt.o.Frozen && mt.pos == mt.o.Log.End()
	if l, ok := mt.o.Log.(datedLog); ok {
		mt.time.moment.Now, _ = l.TimeOf(mt.pos) // an empty log has no time
	}
	tables, err := mt.o.Tables.Snapshot()
	if err != nil {
		return err
	}
	return mt.publish(tables)
}

// datedLog is a log that knows the time of each append.
type datedLog interface {
	TimeOf(log.Position) (time.Time, error)
}

// Stop ends the view maintainer's work after Follow has returned, and discards ticks until EndOfTicks is called.
func (r *Views) Stop() {
	r.maintainer.close()
	close(r.stopped)
	if len(r.unmerged) > 0 {
		(<-r.unmerged).Release()
	}
	for t := range r.ticks {
		t.Release()
	}
}

// Close writes a last checkpoint after Stop, unless a tick was interrupted, a circuit is ahead, or recovery did not finish.
func (r *Views) Close() error {
	defer func() {
		for _, v := range r.maintainer.views {
			v.closeStore()
		}
	}()
	if r.maintainer.torn || !r.maintainer.isLevel() || r.maintainer.pos.Less(r.end) {
		return nil
	}
	return r.maintainer.checkpoint()
}

// longReplay is the longest replay that the next start may have to repeat. After a longer replay a checkpoint is
// written, so that a process that is killed again and again does not take longer to start each time.
const longReplay = 250 * time.Millisecond

// Follow runs the view maintainer. It applies ticks until EndOfTicks is called, ctx ends, or an error occurs that
// concerns all views. Between ticks it runs tasks, and writes a checkpoint when enough time has passed or enough
// records were applied.
func (r *Views) Follow(ctx context.Context) error {
	timer := time.NewTicker(r.o.CheckpointInterval)
	defer timer.Stop()
	beats := time.NewTicker(beatEvery)
	defer beats.Stop()
	cut := time.NewTimer(cutEvery)
	defer cut.Stop()
	began, replaying := r.o.Clock.Now(), r.maintainer.pos.Less(r.end)
	for {
		due, levelTasks := false, r.levelTasks
		if !r.maintainer.isLevel() {
			levelTasks = nil
		}
		select {
		case t, ok := <-r.nextTicks():
			if !ok {
				return nil
			}
			if err := r.step(ctx, t); err != nil {
				return err
			}
			if s := r.maintainer.saving; s.awaitsCut() && s.cutAt == r.maintainer.pos {
				if err := r.unlessScarce(r.maintainer.continueCheckpoint()); err != nil {
					return err
				}
			}
			due = r.maintainer.isCheckpointDue()
			if replaying && !r.maintainer.pos.Less(r.end) {
				replaying = false
				due = due || r.o.Clock.Now().Sub(began) > longReplay
			}
		case <-r.maintainer.saving.phaseEnded():
			if err := r.unlessScarce(r.maintainer.continueCheckpoint()); err != nil {
				return err
			}
		case task := <-r.tasks:
			task(ctx)
		case task := <-levelTasks:
			task(ctx)
		case <-beats.C:
			r.maintainer.beat(ctx)
			r.maintainer.endChecks(maxChecks)
		case <-cut.C:
		case <-timer.C:
			r.past.note(r.o.Clock.Now(), r.maintainer.pos, r.o.Window)
			due = true
		case <-ctx.Done():
			return nil
		}
		if wait := r.maintainer.cut(ctx); wait > 0 {
			cut.Reset(wait)
		}
		if due && !r.maintainer.pos.Less(r.end) {
			if err := r.unlessScarce(r.maintainer.beginCheckpoint()); err != nil {
				return err
			}
		}
	}
}

// unlessScarce filters the error of a checkpoint. A lack of file descriptors or disk space is reported but is not an error: the data on
// disk is still consistent, and the next start only has more to replay.
func (r *Views) unlessScarce(err error) error {
	if vfs.Scarce(err) && r.o.Columnar.Stopped() == nil {
		r.o.ReportDelay(err)
		return nil
	}
	return err
}

func (r *Views) step(ctx context.Context, t *tick.Tick) error {
	defer t.Release()
	if err := cmp.Or(r.absorbQueued(ctx, t), t.JoinStreams()); err != nil {
		return err
	}
	publishable := t.Tables != nil && !t.To.Less(r.end)
	done, err := r.maintainer.attachPastTables(t)
	if err != nil {
		return err
	}
	defer done()
	if r.levelWaiters.Load() == 0 && !r.declared && !r.maintainer.overfull {
		r.maintainer.current = t
	}
	defer r.maintainer.endEarly()
	if err := r.maintainer.step(ctx, t); err != nil {
		return err
	}
	r.declared = r.declared || t.Declared
	r.declared = r.declared || t.From == r.o.Split.At && !t.From.IsZero() // without a checkpoint, a restart would have to copy the parent shard again
	if r.maintainer.canReadAt(t) && r.o.Split.Until.Less(t.To) && (r.declared || r.maintainer.needsCheckpoint(t)) {
		r.declared = false
		if err := r.unlessScarce(r.maintainer.checkpoint()); err != nil {
			return err
		}
	}
	if !publishable {
		return nil
	}
	tables := t.Tables
	t.Tables = nil // the version owns it now
	if err := r.maintainer.publish(tables); err != nil {
		return err
	}
	if log.Recovering(r.recovered) != nil {
		close(r.recovered)
	}
	r.maintainer.beginAnnounced(ctx, t)
	if !t.Orders.Check {
		return nil
	}
	return r.maintainer.keepForCheck()
}

// do runs a task in the view maintainer's goroutine, between two ticks, when all circuits are at its Position. The task
// receives the context of Follow; ctx only bounds the wait for the task to start.
func (r *Views) do(ctx context.Context, task func(running context.Context) error) error {
	r.levelWaiters.Add(1)
	defer r.levelWaiters.Add(-1)
	return r.submit(ctx, r.levelTasks, task)
}

// doAnyTime is do for a task that allows circuits to be ahead.
func (r *Views) doAnyTime(ctx context.Context, task func(running context.Context) error) error {
	return r.submit(ctx, r.tasks, task)
}

func (r *Views) submit(ctx context.Context, to chan<- func(context.Context), task func(running context.Context) error) error {
	done := make(chan error, 1)
	select {
	case to <- func(running context.Context) { done <- task(running) }:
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

// canceled is a context that has already ended, for calls that must not wait.
var canceled = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()
