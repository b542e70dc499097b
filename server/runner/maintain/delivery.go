package maintain

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/columnwriter"
)

// This file hands the changes of tables and streams to the views that read them. The column store's writer produces the changes while it
// applies a tick (the appends between two Positions), and they wait in the changes.Buffer until the task of each view takes them. The
// writer may put off some relations of a tick, as a columnwriter.DeferredChanges. Their changes are delivered in the background.

// delivery passes the changes of one tick to the changes.Buffer, from which the views' tasks read them. It implements
// columnwriter.Readers. number is the tick, and changed collects the relations that it changes.
type delivery struct {
	o       *options
	number  schedule.Tick
	changed []delta.RelationID
}

func (d *delivery) IsRead(id delta.RelationID) bool {
	s := d.o.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.plan.IsRead(id, d.number)
}

func (d *delivery) PassOn(id delta.RelationID, deltas changes.Deltas, appends int) error {
	if !slices.Contains(d.changed, id) {
		d.changed = append(d.changed, id)
	}
	return d.o.Changes.Add(id, changes.Chunk{Tick: d.number, Appends: appends}, deltas)
}

// startDeferred applies, in the background, those changes of the newest tick that the column store's writer has put off. Afterwards it
// lets the views that read the changed relations process the tick.
func (c *source) startDeferred(ctx context.Context, job *columnwriter.DeferredChanges) {
	s := c.o.scheduler
	c.columns.Start(ctx, job, &delivery{o: c.o, number: c.pending.number}, func(err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if err != nil {
			s.fail(err)
			return
		}
		s.mu.plan.Supply(job.Relations())
		s.dispatch()
	})
}
