package view

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/version"
)

// A view keeps running while a view that it reads is failing or stopped, and so lacks rows. Most views are corrected when those rows arrive.
// A temporal join, or a view with emit = 'on_window_close', never revises a result, so the events that it joins with such an input stay
// wrong. This file records that with the view's rows, so that the view's status warns of it until the view is replaced.

// noteIncompleteInput writes the record if the step t has joined events with a view that is failing or stopped. It must follow noteFailing.
func (k *Task) noteIncompleteInput(t *Step, b *viewstore.Batch) error {
	v := k.v
	if !v.rel.Temporal && !v.rel.Final || !v.isRunning() {
		return nil
	}
	var joined []delta.RelationID
	hasResults, isIncomplete := t.emittedRows > 0, false
	for _, id := range v.inputs {
		in := t.outcomeOf(id)
		if !k.hasMutableRows(id) {
			hasResults = hasResults || k.o.Changes.CountRows(id, t.Ticks.From, t.Ticks.To) > 0
		} else if in != nil {
			joined = append(joined, id)
			isIncomplete = isIncomplete || in.Broken != nil
		}
	}
	if !hasResults || len(joined) == 0 {
		return nil
	}
	// The view's own record of a failure is cheap to read, and exists whenever one of its inputs is failing.
	own, err := version.FailingOf(b, v.rel.ID)
	if err == nil && own.Origin != 0 && !isIncomplete {
		var origin delta.RelationID
		origin, err = k.findFailingInput(t, joined)
		isIncomplete = origin != 0
	}
	if err != nil || !isIncomplete {
		return err
	}
	return viewstore.WriteIncompleteInput(b, v.rel.ID, t.Frame.Moment.Now)
}

// appendIncompleteInputWarning appends the warning to the view's others, if noteIncompleteInput has written its record.
func (k *Task) appendIncompleteInputWarning(warnings []string) []string {
	rel := k.v.rel
	if !rel.Temporal && !rel.Final {
		return warnings
	}
	// An error is ignored, because a store that cannot be read raises an alarm of its own.
	at, found, _ := viewstore.ReadIncompleteInput(k.o.Views, rel.ID)
	if !found {
		return warnings
	}
	return append(slices.Clip(warnings), "gap: events were joined with a view that was failing or stopped, last at "+at.UTC().Format(time.RFC3339)+
		"; their results may be missing or wrong")
}
