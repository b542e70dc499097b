package view

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
)

// A view whose stored groups cannot be computed again (history.go) must still count the events that arrive while it has no state. It
// therefore stores the Position after which the groups lack their input, and its next circuit adds the events from there on. A member of a
// cluster stores none, because it copies the view from a member on which it has not stopped.

// mergesMissedEvents reports whether the view stores that Position when it has no state.
func (v *view) mergesMissedEvents() bool {
	return !v.o.Replicated && !v.rel.AppendOnly && v.program != nil && v.program.MergesMissedEvents()
}

// holdOutput is called before the circuit takes a part of a step's input. The output of a view with history then waits for the last part,
// so that a failure leaves the stored groups with none of the step's events.
func (v *view) holdOutput() {
	if v.pending == nil && v.history && v.mergesMissedEvents() {
		v.pending = v.newDifference()
	}
}

// saveLacking stores where the view's groups begin to lack input, in the first step that the view has not completed.
func (k *Task) saveLacking(t *Step, b *viewstore.Batch) error {
	if !k.v.mergesMissedEvents() {
		return nil
	}
	if _, found, err := viewstore.ReadLacking(b, k.v.rel.ID); found || err != nil {
		return err
	}
	after := t.From
	if t.emitted > t.expired { // Some groups have the step's events. A gap is reported, whereas events that count twice would not be.
		after = t.To
	}
	return viewstore.WriteLacking(b, k.v.rel.ID, after)
}

// handOverLacking passes the stored Position on to the task's view from the view that it replaces.
func (k *Task) handOverLacking(old *view, b *viewstore.Batch) error {
	after, found, err := viewstore.ReadLacking(k.o.Views, old.rel.ID)
	if !found || err != nil {
		return err
	}
	return viewstore.WriteLacking(b, k.v.rel.ID, after)
}

// findLacking returns the Position after which the stored groups lack their input. found is false if they lack none that the view may add.
func (k *Task) findLacking(t *Step, from *viewstore.Reading) (after log.Position, found bool, err error) {
	v := k.v
	if !v.mergesMissedEvents() || !k.o.Views.PositionOf(v.rel.ID).Less(t.To) { // A replay may find the step in the heap already.
		return after, false, nil
	}
	after, found, err = viewstore.ReadLacking(from.RowsOf(v.rel.ID), v.rel.ID)
	if found || err != nil {
		return after, found, err
	}
	return t.From, v.origin == stateLost, nil
}

// takeMissed tells a circuit that continues the stored groups how many events they lack.
func (k *Task) takeMissed(ctx context.Context, t *Step, from *viewstore.Reading) error {
	after, found, err := k.findLacking(t, from)
	if !found || err != nil {
		return err
	}
	missed := map[delta.RelationID]int{}
	for _, in := range k.v.program.Events() {
		if missed[in.ID], _, err = from.CountAfter(ctx, in, after); err != nil {
			return err
		}
	}
	k.v.program.TakeMissed(missed)
	return nil
}
