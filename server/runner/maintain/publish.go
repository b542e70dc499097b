package maintain

import (
	"errors"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/tick"
)

// This file lets queries read the version, the snapshot of the database, at the end of each tick. After a start, the log is replayed up to
// ReplayEnd, and nothing is published before that. The stores may then already have the writes of later ticks: the tables' store until
// TablesAt, and some other store until StoresAlignedAt.

// publishTick publishes the tick's snapshot to queries. It first makes durable whatever a replay could not repeat.
func (c *source) publishTick(t *tick.Tick, tickVersion versionRef) error {
	o := c.o
	// The snapshots that are already published still have the erased rows, so new queries of the affected views must wait for the next one.
	for _, e := range t.Erasures {
		o.Versions.Withdraw(e.Views...)
	}
	// A replayed tick that defines a view has a version even while a store is ahead of it. Only the view's task may read that version.
	mayPublish := tickVersion != nil && !t.To.Less(o.StoresAlignedAt) && !t.To.Less(o.TablesAt)
	// A new shard needs a checkpoint after its first tick. Without one, a restart would have to copy the shard that it was split from again.
	if isFirstAfterSplit := t.From == o.Split.At && !t.From.IsZero(); isFirstAfterSplit {
		c.checkpoints.isRequired = true
	}
	// The tick has filled a new relation from a topic's earlier records, which retention may remove. Its rows must be durable before they are read.
	if t.Declared {
		if err := c.o.IgnoreShortage(errors.Join(o.Tables.Flush(), o.Columnar.Flush())); err != nil {
			return err
		}
	}
	// The stores of a new shard have rows of the other new shards until they have passed Split.Until, so the checkpoint waits until then.
	if mayPublish && c.checkpoints.isRequired && o.Split.Until.Less(t.To) {
		c.checkpoints.isRequired = false
		if err := c.o.IgnoreShortage(c.checkpoint()); err != nil {
			return err
		}
	}
	if isInReplay := t.To.Less(o.ReplayEnd); isInReplay || !mayPublish {
		return nil
	}
	// A node that writes the log appends an event at startup, and the tick of that event is the first that it publishes. The tick that ends
	// where the tables were at startup precedes that event, so it is not published.
	if t.To == o.TablesAt && !o.MayFollow() {
		return nil
	}
	// The tick ends at the marker of a consistency check, so its snapshot is kept for a comparison with the other members.
	if t.Orders.Check {
		c.checks = append(c.checks, check{tickVersion.Retain(), time.Now().Add(checkRetention)})
		c.endChecks(maxChecks)
	}
	return c.publish(tickVersion, t.Orders.Exempt)
}

func (c *source) publish(tickVersion versionRef, exempt []delta.RelationID) error {
	if c.o.Versions.Empty() && !c.o.WithoutViews {
		c.o.Store.DropOrphanedMirrors(c.catalog)
	}
	// The second argument says whether all members of a cluster have a snapshot at this Position.
	return c.o.Versions.Publish(tickVersion, !c.o.Replicated || c.moment.Shared, exempt...)
}
