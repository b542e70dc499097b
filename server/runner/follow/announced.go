package follow

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// The leader announces each backfill at a shared cut, so that the other members fill the view beside their running ones too. An
// announcement only saves time: a member that has missed it, or whose backfill fails, computes the view in the tick of its definition.

// announce tells the other members of a backfill.
func (o *options) announce(ctx context.Context, rel *catalog.Relation, old delta.RelationID) {
	if definition, err := (&catalog.Record{ID: rel.ID, Version: rel.Version, Relation: rel}).Encode(); err == nil {
		_, _ = o.submit(ctx, o.term.Load(), tick.Orders{Backfill: definition, Old: old})
	}
}

// endAnnounced ends the backfills that a tick's orders call off, and those whose inputs lose rows in it: the view must not have these.
func (f *follower) endAnnounced(t *tick.Tick) error {
	for _, fill := range slices.Clone(f.backfills) {
		fill.outdated = fill.outdated || expires(t, fill.view)
		if fill.announced && (fill.outdated || t.Orders.Start || t.Orders.Abandon == fill.rel.ID) {
			if err := f.abandon(fill); err != nil {
				return err
			}
		}
	}
	return nil
}

// beginAnnounced starts the backfill that a tick announces. The tick's version is published.
func (f *follower) beginAnnounced(ctx context.Context, t *tick.Tick) {
	if t.Orders.Backfill == nil || f.o.WithoutViews {
		return
	}
	r, err := catalog.DecodeRecord(t.Orders.Backfill)
	if err != nil || r.Relation == nil {
		return
	}
	if own := f.backfillOf(r.ID); own != nil && !own.announced {
		return
	}
	snap, err := t.Catalog.With(r)
	if err != nil {
		return
	}
	v := new(view).open(f.o, r.Relation, snap)
	if v.broken != nil || v.recomputed() { // it may read a plain view of the same transaction
		return
	}
	v.beside, v.ahead = true, true
	if fill, _ := f.backfill(ctx, v, t.Orders.Old); fill != nil {
		fill.announced = true
	}
}

// fits reports whether a backfill has the rows that computing a definition in the current tick would give.
func (f *follower) fits(fill *backfill, rel *catalog.Relation) bool {
	redefined := func(in *catalog.Relation) bool { now, _ := f.catalog.ByID(in.ID); return now != in }
	return fill.view.computes(rel) && !fill.outdated && !(fill.announced && slices.ContainsFunc(fill.view.definitions, redefined))
}

// backfillReads reports whether a view is being filled from a relation.
func (f *follower) backfillReads(id delta.RelationID) bool {
	return slices.ContainsFunc(f.backfills, func(b *backfill) bool { return !b.announced && slices.Contains(b.view.inputs, id) })
}
