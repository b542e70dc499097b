package view

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A view that is failing or stopped lacks rows. Most of its readers are corrected when those rows arrive. A temporal join, or a view with
// emit = 'on_window_close', never revises a result, so it takes no event meanwhile. It gives up its state before the first step that has one,
// and waits. Once the joined view can be read, it resumes from its stored rows and progress, and joins the events that have waited with its
// inputs as they are then. That happens in a replay too, and at the same shared cut on all members of a cluster.

// errResuming is the error for reading a view between the repair of the view that it has waited for and its own resumption.
var errResuming = errs.New(errs.Unavailable, "it has waited for a view that it joins, and is about to resume")

// awaitJoined begins or ends the view's wait, before the step t runs its circuit. b is nil in a replay of a step whose writes are already
// stored, which has decided that in the original run.
func (k *Task) awaitJoined(t *Step, b *viewstore.Batch) error {
	v := k.v
	if b == nil || v.stopCause != nil || !v.rel.Final && !v.program.HasLookups() {
		return nil
	}
	joined, wasRunning := t.listJoined(v), v.isRunning()
	if wasRunning && (len(joined) == 0 || !k.mayEmit(t)) {
		return nil
	}
	isWhole, err := k.areWhole(t, joined)
	switch {
	case err != nil:
		return err
	case isWhole && v.isEmpty() && k.hasWaited():
		v.phase = resuming
		if !k.o.Replicated || t.Frame.Moment.Shared {
			v.phase, v.sharedFillAt = empty, t.To
		}
	case isWhole && v.phase == waiting:
		v.phase = empty
	case isWhole:
	case !v.canWait():
		k.lose(lostJoinedRows)
	case v.phase != waiting:
		// A view that had lost its state before may have missed more than the events that now wait.
		t.beginsWait = wasRunning || v.sharedFillAt == t.To
		if wasRunning {
			k.open(v.rel)
		}
		if v.stopCause == nil {
			v.phase = waiting
		}
	}
	return nil
}

// canWait reports whether the view could take the events that have waited.
func (v *view) canWait() bool {
	return !v.rel.Staged() && (v.program.Resumable() || v.mergesMissedEvents() && v.program.MergesExactly())
}

// mayEmit reports whether the step t has events for the running view, or may close one of its windows.
func (k *Task) mayEmit(t *Step) bool {
	v, m := k.v, &t.Frame.Moment
	hasChanges := func(in *catalog.Relation) bool { return len(k.o.Changes.Range(in.ID, t.Ticks.From, t.Ticks.To)) > 0 }
	return slices.ContainsFunc(v.program.Events(), hasChanges) || v.rel.Final && (len(m.Announcements) > 0 || v.program.Due(m.Now, t.heldProgram))
}

// listJoined returns the views with which a view joins its events.
func (t *Step) listJoined(v *view) (joined []delta.RelationID) {
	for _, id := range v.inputs {
		if t.outcomeOf(id) != nil && !v.takesEventsOf(id) {
			joined = append(joined, id)
		}
	}
	return joined
}

func (v *view) takesEventsOf(id delta.RelationID) bool {
	return slices.ContainsFunc(v.program.Events(), func(rel *catalog.Relation) bool { return rel.ID == id })
}

// areWhole reports whether some input views can be read at the end of the step t.
func (k *Task) areWhole(t *Step, joined []delta.RelationID) (bool, error) {
	for _, id := range joined {
		if broken := t.outcomeOf(id).Broken; broken != nil && broken != errNotComputed {
			return false, nil
		}
	}
	if len(joined) == 0 || k.o.Views.Stats(version.Failures).Rows == 0 && !k.mayChangeFailure(t) {
		return true, nil
	}
	origin, err := k.findFailingInput(t, joined)
	return origin == 0, err
}

// hasWaited reports whether the view has no state only because it has waited for a view that it joins.
func (k *Task) hasWaited() bool { return k.pause != nil && k.pause.Waits }
