package view

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// At the end of a step, a task reports on its view to two audiences (reportResult). The Outcome (describeOutcome) is for the tasks of the
// views that read this view, which are called its readers. The version.State (describeState) is for queries. addToVersion adds that State
// and the stored rows to the step's version, which is the snapshot of the database that queries read at the step's end Position.
//
// A view is stopped if its own maintenance has ended with an error (view.stopCause). It is broken (Outcome.Broken) if it is stopped or
// inexact, if it reads a broken view, or if a replica has yet to compute it. A session that accepts stale rows may read some broken
// views (Outcome.readable).

// Outcome describes a view to the tasks of the views that read it. It applies from the tick in the field Tick until the view's next
// Outcome, so a reading view that is behind sees this view as it was at the reading view's own tick.
type Outcome struct {
	Tick schedule.Tick
	Rel  *catalog.Relation
	// Program is the view's compiled program, or nil if the view has stopped. The field compiled has the program even then, and is nil only
	// if the query was not compiled. A task may inspect the program's state only if this view waits for that task's step
	// (schedule.Input.Held).
	Program, compiled *ivm.Program
	// Running says that the circuit has its state.
	Running bool
	// Waits says that it has none because it waits for a view that it joins.
	Waits bool
	Hold  Hold
	// gap says why the stored rows are out of date, and is 0 if they are up to date.
	gap heap.Cause
	// hasUnrecordedChanges is set if a replay cannot obtain this view's changes, because the circuit is not running and the stored rows do
	// not show all of them. The views that read this view must then be computed again: see readsUnrecorded.
	hasUnrecordedChanges bool
	// Broken is the reason why the view is not maintained, or nil. readable is set if queries may read its stored rows despite Broken.
	Broken   error
	readable bool
	// fill is set if the step has computed the view from all its input rows, and the views that read it may have to be computed again too.
	fill *fillReport
}

// Latest returns the outcome of the task's last step. Any goroutine may call it.
func (k *Task) Latest() *Outcome { return k.newest.Load() }

// SetLatest publishes o as the result of Latest.
func (k *Task) SetLatest(o *Outcome) { k.newest.Store(o) }

// isStopped reports whether the view itself has stopped. Broken is also set for a view that reads a stopped view.
func (o *Outcome) isStopped() bool { return o.Broken != nil && o.Program == nil }

// ConcernsReaders reports whether the views that read this view may have to be computed again at the end of the step.
func (o *Outcome) ConcernsReaders() bool { return o.fill != nil }

// reportResult sets t.Result for the scheduler, and adds the view to the snapshot that queries read at the step's end. It leaves
// t.Outcome nil if the view's Outcome has not changed.
func (k *Task) reportResult(t *Step) error {
	o, err := k.describeOutcome(t)
	if err != nil {
		return err
	}
	// The new Outcome counts as unchanged if it differs only in its tick, or in an error that has the same text.
	if last := *k.Latest(); last.Tick != 0 {
		last.Tick = o.Tick
		if last.Broken != nil && o.Broken != nil && last.Broken.Error() == o.Broken.Error() {
			o.Broken = last.Broken
		}
		if last == *o {
			o = k.Latest()
		}
	}
	if o != k.Latest() {
		t.Outcome = o
	}
	k.hasUnreportedStop, k.isRecovering = false, !k.o.ReplayEnd.Less(t.To)
	t.Timed = k.IsTimed()
	t.State = k.describeState(o, t.Frame.Moment.Now)
	// Quiet is how long the scheduler may omit the ticks without rows for the view. It stays 0 in a replay, and for a view that merges the
	// shards' results (Staged) or reports its event time to other shards.
	if v := k.v; v.isRunning() && !v.rel.Staged() && !v.exportsEventTime() && !k.isRecovering {
		t.Quiet = v.program.Quiet(t.Frame.Moment.Now)
	}
	if t.Version == nil {
		return nil
	}
	// The view has stopped only because a definition later in the log replaces or drops it. New readers of the view wait for a later snapshot
	// instead of reading this one, so that no subscriber fails.
	if errors.Is(o.Broken, version.ErrSuperseded) {
		t.Version.Withdraw(k.v.rel.ID)
	}
	return k.addToVersion(t)
}

// IsTimed reports whether the view must take a step even in ticks that change none of its inputs. Every view must do so in a replay, and a
// stopped view to report its stop or to be retried. Any other view must if it has yet to be computed, merges the shards' results (Staged), or
// depends on the time.
func (k *Task) IsTimed() bool {
	switch v := k.v; {
	case v == nil || k.Fill != nil:
		return false
	case k.isRecovering:
		return true
	case v.stopCause != nil:
		return k.hasUnreportedStop || v.isRetryScheduled
	case v.phase == waiting: // The step in which the joined view recovers wakes it.
		return false
	case k.loss.isUnsaved, v.rel.PartOf != 0 && k.isInexact(): // The definition that accepts the loss of a part is not its own.
		return true
	}
	return k.v.isEmpty() || k.v.rel.Staged() || k.v.program.Timed()
}

// findBreak returns the reason of the view's own why it does not follow its query, or nil.
func (k *Task) findBreak() error {
	if k.v.stopCause != nil {
		return k.v.stopCause
	}
	return k.findLoss()
}

func (k *Task) describeOutcome(t *Step) (*Outcome, error) {
	v := k.v
	o := &Outcome{Tick: t.Ticks.To, Rel: v.rel, compiled: v.program, Running: v.isRunning(), gap: k.findGap(t), Broken: k.findBreak(), fill: t.fill}
	o.Waits, o.Hold = v.phase == waiting, k.findHold()
	// To its readers, a view that waits is like the view that it waits for. Its rows are those of a failing view, and not out of date.
	if k.hasWaited() && v.stopCause == nil {
		o.gap = k.findInputGap(t)
	}
	if v.stopCause == nil {
		o.Program = v.program
	}
	// A downsampling view with a retention does not store its expired time buckets, so its stored rows do not show all its changes.
	isExpiringTier := v.rel.Expires() && !v.rel.AppendOnly
	o.hasUnrecordedChanges = !o.Running && (isExpiringTier || t.readsUnrecorded(v))
	uncomputed, err := k.isUncomputed(t.To)
	if uncomputed {
		o.Broken = errNotComputed
	}
	hidden := false // hidden is set if an input view is stopped and its rows must not be read.
	for _, id := range v.inputs {
		if in := t.outcomeOf(id); in != nil && in.Broken != nil {
			hidden = hidden || !in.readable
			if o.Broken == nil {
				o.Broken = errReadsStopped(in.Broken)
			}
		}
	}
	if v.phase == resuming && o.Broken == nil {
		o.Broken = errResuming
	}
	// A session that accepts stale rows may read a view that is not maintained if its rows may exist nowhere else, or if it is merely out of date because of an
	// input whose rows are readable too.
	if o.Broken != nil && o.Broken != errNotComputed && v.stopCause != ErrWithoutViews {
		mayBeOnlyCopy := k.preservesHistory(v) || v.dependsOnPast(k.catalog)
		isOnlyStale := v.stopCause == nil && !hidden
		o.readable = mayBeOnlyCopy || isOnlyStale
	}
	return o, err
}

// exportsEventTime reports whether other shards read how far the view's event time has advanced.
func (v *view) exportsEventTime() bool { return v.rel.SharedTime || v.rel.Final && v.rel.Spread != nil }

// describeState returns the version.State through which queries see the view's condition. It returns the same pointer as last time if
// nothing has changed.
func (k *Task) describeState(o *Outcome, now time.Time) *version.State {
	v, state := k.v, version.State{Changed: k.changedAt, Broken: o.Broken, Readable: o.readable}
	state.IsRunning = v.stopCause == nil && errors.Is(o.Broken, version.ErrInexact) && !errors.Is(o.Broken, ErrStateLost)
	state.HasPast = o.Broken != nil && v.dependsOnPast(k.catalog)
	timed := false
	if v.isRunning() {
		state.Watermarks, state.Exported = v.program.InputWatermarks(), v.program.Exported()
		timed = v.exportsEventTime()
		if timed {
			state.Closing = v.program.SeenTimes(now)
		}
	}
	if v.state == nil || timed || !isSameState(v.state, &state) {
		v.state = new(state)
	}
	return v.state
}

// isSameState compares the fields that describeState sets, except for Closing.
func isSameState(a, b *version.State) bool {
	return a.Changed == b.Changed && a.Broken == b.Broken && a.Readable == b.Readable && a.HasPast == b.HasPast && a.IsRunning == b.IsRunning &&
		slices.Equal(a.Watermarks, b.Watermarks) && maps.Equal(a.Exported, b.Exported)
}

// addToVersion adds the view's State and rows to t.Version, the snapshot that queries read at the end of the step, if that still lacks
// them.
func (k *Task) addToVersion(t *Step) error {
	to, rel := t.Version.Value, k.v.rel
	if _, missing := to.Missing[rel.ID]; !missing {
		return nil
	}
	// The snapshot's own stores may predate a write of the view or, in a replay, be ahead of the step. The view then gets snapshots of its own.
	var own version.Stores
	if t.Wrote || t.HasWritten || !k.o.ReplayEnd.Less(t.To) {
		rows, columns, err := k.rows.Snapshot(t.To, to)
		if err != nil {
			return err
		}
		own = version.StoresOf(rows, columns)
	}
	to.Add(rel.ID, t.State, own)
	// The view's columnar copy (its mirror) follows the stored rows, so queries get it only if those rows are not ahead of the step.
	if !k.o.WithoutViews && !t.To.Less(k.o.Views.PositionOf(rel.ID)) {
		k.rows.Resume()
		k.o.Store.AddMirror(rel.ID, to)
	}
	return nil
}

func errReadsStopped(cause error) error {
	return errs.New(errs.Unavailable, "it reads a view that has stopped: %w", cause)
}

// errNotComputed is the error for reading a view on a replica that has started without the view's state.
var errNotComputed = errs.New(errs.Unavailable, "this node has just started, and computes the view with the next append")

// isUncomputed reports whether the view has no operator state at the given Position, and its stored rows may be out of date. That happens
// only on a node that may be a replica, in the snapshot that the node publishes at startup, before any new append arrives.
func (k *Task) isUncomputed(at delta.Position) (bool, error) {
	if !k.v.isEmpty() || !k.o.MayFollow() || at != k.o.ReplayEnd {
		return false, nil
	}
	// Only a cluster member can rely on its stored rows, and only if its store has marked the Position as readable and has not recorded that
	// this view was out of date there.
	m, found, err := k.o.Views.Marked(at)
	if !k.o.Replicated || !found || err != nil {
		return true, err
	}
	unknown, err := k.o.Views.FindUnknown(k.v.rel.ID, at, m)
	return unknown != nil, err
}
