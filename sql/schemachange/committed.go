package schemachange

import (
	"cmp"
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// Each statement of a transaction starts from the definitions that the earlier ones have left. The runner never sees those: it compares the
// committed definition of a relation with the transaction's last one. This file keeps that comparison right across several statements.

// isCommitted reports whether a relation's id existed before the transaction.
func (s *Changer) isCommitted(rel *catalog.Relation) bool {
	_, ok := s.db.o.Catalog.Current().ByID(rel.ID)
	return ok
}

// committedID returns the id under which the stores have a relation, or 0 if the transaction has created it.
func (s *Changer) committedID(rel *catalog.Relation) delta.RelationID {
	if s.isCommitted(rel) {
		return rel.ID
	}
	return rel.Replaces
}

// keepDistinct gives a materialized view another Generation if the transaction has changed its rows, and next would equal the committed
// definition again. The same text may mean something else by now, as when two columns have exchanged their names. next may be nil.
func (s *Changer) keepDistinct(next *catalog.Relation) {
	if next == nil || next.Kind != catalog.MaterializedView {
		return
	}
	committed, isCommitted := s.db.o.Catalog.Current().ByID(next.ID)
	old, exists := s.snapshot().ByID(next.ID)
	if !isCommitted || !exists {
		return
	}
	isUnchanged := next.SameRows(old) && old.SameRows(committed)
	if next.SameRows(committed) && !isUnchanged {
		raiseGeneration(next, old)
	}
}

// passMeaning notes in a new version of a materialized view, which may be nil, since which version it has had its text. A later statement of
// the transaction may respell that text, and the runner compares the result with the committed version.
func (s *Changer) passMeaning(next *catalog.Relation) {
	if next == nil || next.Kind != catalog.MaterializedView || !next.Canonical {
		return
	}
	if old, exists := s.snapshot().ByID(next.ID); exists && old.Query == next.Query {
		next.Respelled = cmp.Or(old.Respelled, old.Version)
	}
}

// CheckHistories runs before the commit of a transaction that has replaced materialized views. A view keeps the results of expired events
// while a tier, which is a view that aggregates by time bucket, reads it. The replacing statement decides by the tiers that exist at its
// time. The runner decides by the tiers before and after the transaction, which may differ, so the replacement is checked again for those.
func (s *Changer) CheckHistories(ctx context.Context) error {
	d, snap, committed := &definer{s: s, ctx: ctx}, s.snapshot(), s.db.o.Catalog.Current()
	for _, id := range s.requeried {
		old, existed := committed.ByID(id)
		if !existed || d.findExpired(old) == nil {
			continue
		}
		for _, rel := range snap.Relations() {
			if s.committedID(rel) != id || rel.ID == id && rel.SameRows(old) {
				continue
			}
			if err := d.checkHistory(committed, old, rel); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkHistory is CheckHistories for a committed view and the transaction's last definition of it.
func (d *definer) checkHistory(committed *catalog.Snapshot, old, rel *catalog.Relation) error {
	snap := d.s.snapshot()
	was, is := d.compileIn(committed, old), d.compileIn(snap, rel)
	if was == nil || is == nil {
		return nil
	}
	before := ivm.Preserves(old, committed, func(v *catalog.Relation) *ivm.Program { return d.compileIn(committed, v) })
	after := ivm.Preserves(rel, snap, d.programs(snap))
	switch {
	case before != nil && after == nil:
		return d.losesHistory(old, before).WithHint("Commit the replacement before the tier over the view is dropped or changed.")
	case before != nil:
		if reason := d.checkContinuation(old, was, is); reason != nil {
			return d.losesHistory(old, before).WithDetail("Its stored rows cannot be kept: %v.", reason)
		}
	case after != nil && was.Class != ivm.Recompute && !is.Windowed() && !rel.Temporal:
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q cannot be replaced in the transaction that creates a tier over it", rel.Name).
			WithDetail("Some of its rows come from rows that have expired from %q.", after.Name).
			WithHint("Commit the tier first to keep those rows, or the replacement first to lose them.")
	}
	return nil
}
