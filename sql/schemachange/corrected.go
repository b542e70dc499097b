package schemachange

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A release may correct the results of built-in functions. At the first start after such an upgrade, this file rebuilds the indexes and
// materialized views that have stored the old results. A relation's Mapping is the version of the rules under which it was defined.

// raised returns the definition of an earlier release's relation under today's rules. Its indexes over corrected functions get new ids, so the heap fills them again.
func (d *definer) raised(ctx context.Context, rel *catalog.Relation) (*catalog.Relation, error) {
	next := clone(rel)
	next.Mapping, next.Program = d.s.db.chooseMapping(), nil
	if err := d.s.snapshot().Prepare(next); err != nil {
		return nil, err
	}
	hasNewResult := func(e expr.Expr) bool {
		if rel.Mapping < catalog.LocaleSemantics && expr.Corrected(e) {
			return true
		}
		if rel.Mapping < catalog.ExactSemantics && next.Mapping >= catalog.ExactSemantics && expr.CallsHash(e) {
			return true
		}
		return rel.Mapping < catalog.WatermarkSemantics && expr.CorrectedLately(e)
	}
	// A place in an index is a column number, or -1, -2 and so on for the first, second and later expressions of the relation.
	corrected := func(place int) (found bool) {
		if place < 0 {
			expr.Walk(plan.ProgramOf(next).Exprs[-1-place], func(e expr.Expr) bool {
				found = found || hasNewResult(e)
				return !found
			})
		}
		return found
	}
	for i := range next.Indexes {
		x := &next.Indexes[i]
		if !corrected(x.Where) && !slices.ContainsFunc(x.Columns, corrected) {
			continue
		}
		x.ID = d.id()
		if !x.Unique {
			continue
		}
		// A unique entry leads to one row only. Where two rows have become equal, the index must give up uniqueness or lose one.
		if err := d.freeze(rel.ID); err != nil {
			return nil, err
		}
		err := d.s.checkUnique(ctx, next, x)
		if e := (*errs.Error)(nil); errors.As(err, &e) && e.State == codes.UniqueViolation {
			comments := map[string]string{}
			maps.Copy(comments, next.Comments)
			comments["index "+x.Name] = "Not unique since an upgrade corrected a function of this index. " + comments["index "+x.Name]
			next.Comments, x.Unique = comments, false
		} else if err != nil {
			return nil, err
		}
	}
	return next, nil
}

// NeedsCorrection reports whether a relation is a materialized view from before catalog.WatermarkSemantics. Its rows may be wrong in ways that
// no plan shows.
func NeedsCorrection(view *catalog.Relation) bool {
	return view.Kind == catalog.MaterializedView && view.PartOf == 0 && view.Semantics < catalog.WatermarkSemantics
}

// CorrectViews has the materialized views that need a correction computed again under today's rules, in their places. It leaves alone a view
// whose rows are history, and an append-only one, whose followers would lose their places. An alarm names those.
func (s *Changer) CorrectViews(ctx context.Context) error {
	for _, view := range innermostFirst(s.db.o.Catalog.Current().Relations()) {
		all := s.db.o.Catalog.Current()
		view, _ = all.ByID(view.ID)
		isOld := view.Semantics < s.db.chooseMapping() && NeedsCorrection(view)
		expires := func(source *catalog.Relation) bool { return source != view && source.Expires() }
		if !isOld || view.DefinedByPast() || view.AppendOnly || slices.ContainsFunc(all.WithSources(view), expires) {
			continue
		}
		next := nextGeneration(view)
		next.Semantics = s.db.chooseMapping()
		if !fitsOldRows(next, all) {
			continue
		}
		d, err := s.defineAlone(ctx)
		if err == nil && d.recomputable(view) == nil { // a view whose states a tier has merged must not fail the start
			if len(next.Exprs) > 0 { // Their entries may have other values too.
				d.renumberIndexes(next)
			}
			err = d.add(&catalog.Record{ID: next.ID, Relation: next})
		}
		if err == nil {
			err = s.session.Commit(ctx)
		}
		if err != nil {
			return fmt.Errorf("upgrading materialized view %q: %w", view.Name, err)
		}
	}
	return nil
}

// fitsOldRows reports whether the query of a view still gives rows of its stored types and key.
func fitsOldRows(view *catalog.Relation, snap *catalog.Snapshot) bool {
	p, err := InspectView(view, snap)
	if err != nil {
		return false
	}
	return holdsKey(view, p.Key) && slices.EqualFunc(view.Columns, p.Output, func(stored catalog.Column, c plan.Column) bool { return stored.Type.OID == c.Type.OID })
}
