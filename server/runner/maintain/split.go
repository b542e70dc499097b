package maintain

import (
	"context"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
)

// A shard is split by starting each new, smaller shard from a copy of the old shard's stores. This file checks beforehand that the views
// can be divided, and on a new shard it removes what belongs to the other new shards.

// CheckSplit fails with SQLSTATE 0A000 if the stores, as they are at present, could not be divided among smaller shards. uneven is true
// if one new shard would inherit the whole state of some view: see log.Split.
func (r *Views) CheckSplit(ctx context.Context) (uneven bool, err error) {
	err = r.runWhenCaughtUpUnlessStalled(ctx, func() error {
		uneven, err = r.o.CheckSplit(r.source.catalog, r.source.moment.Now)
		return err
	})
	return uneven, err
}

// splitShard removes the rows of the other new shards from a shard that began as a copy of a larger shard. It acts only before that
// shard's first tick t, while the stores are still at the Position of the copied checkpoint and no task has taken a change. The removals
// from each sharded view are committed with that view's first step.
func (c *source) splitShard(ctx context.Context, t *tick.Tick) (err error) {
	o := c.o
	if c.pos != o.Split.At || c.pos.IsZero() {
		return nil
	} else if o.WithoutViews || o.Views.Complete() != c.pos || len(o.Views.Ahead()) > 0 {
		return errs.New(errs.Invalid, "a new shard cannot start without its views")
	}
	if err := o.scheduler.await(ctx, o.scheduler.areViewsCaughtUp); err != nil { // The views load their state.
		return err
	}
	newest, err := o.Tables.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = newest.Close() }()
	tables, err := newest.AsOf(c.pos)
	if err != nil {
		return err
	}
	defer func() { _ = tables.Close() }()
	from := viewstore.Reading{At: c.pos, Catalog: c.catalog, Tables: tables, Undone: true}
	if from.Now, err = o.Log.TimeOf(c.pos); err != nil {
		return err
	}
	// This shard never sees the end of an open Kafka transaction in another shard's partition, so it forgets those transactions.
	c.time.streams.KeepTxns(func(stream *catalog.Relation, partition int32) bool {
		return !c.catalog.Sharded(stream) || o.Shard.Holds(partition)
	})
	division, err := o.BeginDivision(ctx, from, t.To)
	if err != nil {
		return err
	}
	for _, k := range o.scheduler.sortTasks() {
		// A view that is not sharded needs no division.
		if k.Latest().Rel.Spread == nil {
			continue
		}
		if err := division.Divide(ctx, k.Task, k.stepInPlace()); err != nil {
			return err
		}
		if err := k.publishInitialState(); err != nil {
			return err
		}
	}
	return nil
}
