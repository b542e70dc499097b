package view

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
)

// This file lets a view catch up on the events that arrived while it had no state, as when it was stopped. It concerns views whose stored
// aggregates cannot be computed again, because some of their input has expired. Such a view stores its gap start, which is the Position
// up to which the aggregates include their input, and its next circuit adds the later events. A member of a cluster stores no gap start,
// because it copies the view from a member on which the view still runs.

// mergesMissedEvents reports whether the view can add the events that arrive while it is stopped to its stored aggregates when it
// resumes.
func (v *view) mergesMissedEvents() bool {
	return !v.o.Replicated && !v.rel.AppendOnly && v.program != nil && v.program.MergesMissedEvents()
}

// holdOutput makes the view buffer its output in v.pending until the step ends, if its stored aggregates cannot be computed again. It is
// called when a large input is fed to the circuit in several calls. If a later call fails, the stored aggregates then include none of the
// step's events, instead of an unknown share.
func (v *view) holdOutput() {
	if v.pending == nil && v.keepsHistory && v.mergesMissedEvents() {
		v.pending = v.newDifference()
	}
}

// saveGapStart records, for a view that is not running, the Position after which its stored aggregates lack input. It does not overwrite
// a Position that is already stored, because the gap begins in the first step that the view has not completed.
func (k *Task) saveGapStart(t *Step, b *viewstore.Batch) error {
	if !k.v.mergesMissedEvents() {
		return nil
	}
	if _, found, err := viewstore.ReadGapStart(b, k.v.rel.ID); found || err != nil {
		return err
	}
	after := t.From
	// If the step has emitted output before it failed, some groups already include its events. The gap then starts after the step, so none of
	// them is added later. Missing events are reported as a gap, whereas counting events twice would go unnoticed.
	if t.emittedRows > t.expiredRows {
		after = t.To
	}
	return viewstore.WriteGapStart(b, k.v.rel.ID, after)
}

// handOverGapStart passes on to the task's new view the Position after which the stored aggregates of the replaced view old lack input,
// if saveGapStart has stored such a Position.
func (k *Task) handOverGapStart(old *view, b *viewstore.Batch) error {
	after, found, err := viewstore.ReadGapStart(k.o.Views, old.rel.ID)
	if !found || err != nil {
		return err
	}
	return viewstore.WriteGapStart(b, k.v.rel.ID, after)
}

// findGapStart returns the Position after which the view's stored aggregates lack input. found is false if the view has missed no events,
// or cannot add missed events to its aggregates.
func (k *Task) findGapStart(t *Step, from *viewstore.Reading) (after log.Position, found bool, err error) {
	v := k.v
	// In a replay, the stored aggregates may already include this step, and then lack nothing.
	if !v.mergesMissedEvents() || !k.o.Views.PositionOf(v.rel.ID).Less(t.To) {
		return after, false, nil
	}
	after, found, err = viewstore.ReadGapStart(from.RowsOf(v.rel.ID), v.rel.ID)
	if found || err != nil {
		return after, found, err
	}
	// No Position is stored. A view that has lost its state then lacks the input from the start of this step on, and any other view lacks none.
	return t.From, v.fillReason == stateLost, nil
}

// countMissedEvents counts, for each input, the events that arrived while the view had no state. It gives the counts to the new circuit,
// which adds those events to the stored aggregates.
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
