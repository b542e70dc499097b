package maintain

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// The leader announces each backfill at a shared cut, so that the other members also fill the view in the background.
// An announcement only saves time: a member that has missed it, or whose backfill fails, computes the view in the tick
// that contains its definition.

// announce asks the other members to start a backfill of rel. old is the view whose state they may reuse.
func (o *options) announce(ctx context.Context, rel *catalog.Relation, old delta.RelationID) {
	if definition, err := (&catalog.Record{ID: rel.ID, Version: rel.Version, Relation: rel}).Encode(); err == nil {
		_, _ = o.submit(ctx, o.term.Load(), tick.Orders{Backfill: definition, Old: old})
	}
}

// endAnnounced abandons the announced backfills that the tick makes useless: the leader has called the backfill off, a
// new leader has started, or the tick expires input rows that the backfill has already read.
func (mt *maintainer) endAnnounced(t *tick.Tick) error {
	for _, fill := range slices.Clone(mt.backfills) {
		fill.outdated = fill.outdated || expiresInputs(t, fill.view)
		if fill.announced && (fill.outdated || t.Orders.Start || t.Orders.Abandon == fill.rel.ID) {
			if err := mt.abandon(fill); err != nil {
				return err
			}
		}
	}
	return nil
}

// beginAnnounced starts the backfill that a tick announces, if any. The tick's version must already be published,
// because the backfill reads it.
func (mt *maintainer) beginAnnounced(ctx context.Context, t *tick.Tick) {
	if t.Orders.Backfill == nil || mt.o.WithoutViews {
		return
	}
	r, err := catalog.DecodeRecord(t.Orders.Backfill)
	if err != nil || r.Relation == nil {
		return
	}
	if own := mt.backfillOf(r.ID); own != nil && !own.announced {
		return
	}
	snap, err := t.Catalog.With(r)
	if err != nil {
		return
	}
	v := new(view).open(mt.o, r.Relation, snap)
	// Compiling fails if the query reads a plain view that its own transaction creates.
	if v.broken != nil || v.isRecomputed() {
		return
	}
	v.beside, v.ahead = true, true
	if fill, _ := mt.startBackfill(ctx, v, t.Orders.Old); fill != nil {
		fill.announced = true
	}
}

// canAdopt reports whether a backfill has the same rows that computing the definition rel in the current tick would
// produce.
func (mt *maintainer) canAdopt(fill *backfill, rel *catalog.Relation) bool {
	redefined := func(in *catalog.Relation) bool { now, _ := mt.catalog.ByID(in.ID); return now != in }
	return fill.view.computes(rel) && fill.rel.AppendOnly == rel.AppendOnly && fill.rel.KeepsRows == rel.KeepsRows &&
		!fill.outdated && !(fill.announced && slices.ContainsFunc(fill.view.definitions, redefined))
}

// backfillReads reports whether a backfill that this node has started for its own statement reads the relation.
func (mt *maintainer) backfillReads(id delta.RelationID) bool {
	return slices.ContainsFunc(mt.backfills, func(b *backfill) bool { return !b.announced && slices.Contains(b.view.inputs, id) })
}
