package schemachange

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A circuit is compiled once, and its state rests on more than the query's text: on which columns are NOT NULL, and on which values a type
// admits. This file has a materialized view computed again when a definition takes such an assumption away.

// followNullability runs after the definition next, which may be nil, was added. before is the catalog without it. If next drops a NOT NULL
// constraint, the views whose plans have relied on the constraint are computed again.
func (d *definer) followNullability(before *catalog.Snapshot, next *catalog.Relation) error {
	if next == nil {
		return nil
	}
	old, altered := before.ByID(next.ID)
	if !altered {
		return nil
	}
	var released []int
	for i, c := range next.Columns[:min(len(next.Columns), len(old.Columns))] {
		if old.Columns[i].NotNull && !c.NotNull && !c.Dropped {
			released = append(released, i)
		}
	}
	if len(released) == 0 {
		return nil
	}
	nullable := clone(old)
	nullable.Columns = slices.Clone(old.Columns)
	for _, i := range released {
		nullable.Columns[i].NotNull = false
	}
	// The plans are compared under this change alone, since a new name or column changes their text too.
	after, err := before.With(&catalog.Record{ID: old.ID, Version: before.Version(old.ID) + 1, Relation: nullable})
	if err != nil {
		return err
	}
	for _, view := range before.Dependents(old.ID) {
		if view.Kind != catalog.MaterializedView || formatPlan(view, before) == formatPlan(view, after) {
			continue
		}
		if err := d.advanceGeneration(view.ID); err != nil {
			return err
		}
	}
	return nil
}

// formatPlan returns the optimized plan of a view, or "" if its query fails.
func formatPlan(view *catalog.Relation, snap *catalog.Snapshot) string {
	q, err := ViewQuery(view, snap)
	if err != nil {
		return ""
	}
	return plan.Format(optimize.Optimize(q), nil)
}

// followAdmission follows a type that admits other values than before. A row that has failed in a cast to it would no longer fail when it is
// retracted, or the reverse, and the view would subtract a result that it never had. Rows that are only added need no retraction.
func (d *definer) followAdmission(next *catalog.UserType) error {
	snap := d.s.snapshot()
	change := bind.TypeChange{Catalog: snap, New: next}
	retracts := func(id delta.RelationID) bool {
		in, ok := snap.ByID(id)
		return ok && in.Kind != catalog.View && !in.OnlyAdds()
	}
	for _, view := range snap.Relations() {
		if view.Kind != catalog.MaterializedView || view.PartOf != 0 || !slices.ContainsFunc(view.DependsOn, retracts) {
			continue
		}
		admits := change.Admits(view) || slices.ContainsFunc(view.DependsOn, func(id delta.RelationID) bool {
			in, ok := snap.ByID(id)
			return ok && in.Kind == catalog.View && change.Admits(in)
		})
		if !admits || view.Temporal { // A temporal join retracts no row of its table.
			continue
		}
		if d.keptAs(view) != "" {
			d.s.warn(codes.Warning, "materialized view %q casts to %s %s and cannot be computed again, so rows on which it has failed stay left out, and count negatively when they are deleted",
				view.Name, next.Class(), next.Name)
			continue
		}
		if err := d.advanceGeneration(view.ID); err != nil {
			return err
		}
	}
	return nil
}

// advanceGeneration has a materialized view computed again with the commit.
func (d *definer) advanceGeneration(id delta.RelationID) error {
	view, ok := d.s.snapshot().ByID(id)
	if !ok {
		return nil
	}
	next := clone(view)
	next.Generation++
	return d.add(&catalog.Record{ID: id, Relation: next})
}
