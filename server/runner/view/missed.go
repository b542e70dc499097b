package view

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
)

// A view whose stored aggregates cannot be computed again, because some of their input has expired, must still count the events that arrive
// while it has no state, as when it is stopped. It therefore stores the Position up to which its aggregates include their input, and its
// next circuit adds the later events. A member of a cluster does not store this Position, because it copies the view from a member on which
// the view still runs.

// mergesMissedEvents reports whether the view, once it has a state again, adds the events that it has missed to its stored aggregates.
func (v *view) mergesMissedEvents() bool {
	return !v.o.Replicated && !v.rel.AppendOnly && v.program != nil && v.program.MergesMissedEvents()
}

// holdOutput makes a view that preserves history buffer its output in v.pending until the step ends. It is called when a large input is fed
// in several calls. If a later call fails, the stored aggregates then include none of the step's events, instead of an unknown share.
func (v *view) holdOutput() {
	if v.pending == nil && v.keepsHistory && v.mergesMissedEvents() {
		v.pending = v.newDifference()
	}
}

// saveGapStart stores the Position after which the view's stored aggregates lack input. It keeps a Position that is already stored, because
// the gap begins in the first step that the view has not completed.
func (k *Task) saveGapStart(t *Step, b *viewstore.Batch) error {
	if !k.v.mergesMissedEvents() {
		return nil
	}
	if _, found, err := viewstore.ReadGapStart(b, k.v.rel.ID); found || err != nil {
		return err
	}
	after := t.From
	if t.emittedRows > t.expiredRows { // Some groups have the step's events. Skip them all: a gap is reported, but double counting would be silent.
		after = t.To
	}
	return viewstore.WriteGapStart(b, k.v.rel.ID, after)
}

// handOverGapStart copies the Position that saveGapStart has stored for the replaced view old to the task's new view.
func (k *Task) handOverGapStart(old *view, b *viewstore.Batch) error {
	after, found, err := viewstore.ReadGapStart(k.o.Views, old.rel.ID)
	if !found || err != nil {
		return err
	}
	return viewstore.WriteGapStart(b, k.v.rel.ID, after)
}

// findGapStart returns the Position after which the view's stored aggregates lack input. found is false if the view has missed no events, or
// cannot add them.
func (k *Task) findGapStart(t *Step, from *viewstore.Reading) (after log.Position, found bool, err error) {
	v := k.v
	if !v.mergesMissedEvents() || !k.o.Views.PositionOf(v.rel.ID).Less(t.To) { // A replay may find the step in the heap already.
		return after, false, nil
	}
	after, found, err = viewstore.ReadGapStart(from.RowsOf(v.rel.ID), v.rel.ID)
	if found || err != nil {
		return after, found, err
	}
	return t.From, v.fillReason == stateLost, nil
}

// countMissedEvents tells a circuit that continues the stored groups how many events they lack.
func (k *Task) countMissedEvents(ctx context.Context, t *Step, from *viewstore.Reading) error {
	after, found, err := k.findGapStart(t, from)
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
