package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// retypeViews gives the views over a table, direct or not, the column types that their queries have after a column of the table got a wider type.
func (d *definer) retypeViews(ctx context.Context, table delta.RelationID) error {
	all := d.s.snapshot().Dependents(table)
	for i := 0; i < len(all); i++ {
		all = append(all, slices.DeleteFunc(d.s.snapshot().Dependents(all[i].ID), func(r *catalog.Relation) bool { return slices.Contains(all, r) })...)
	}
	for _, view := range innermostFirst(all) {
		now, _ := d.s.snapshot().ByID(view.ID) // it may read a successor by now
		if err := d.retypeView(ctx, now); err != nil {
			return errs.SQL(codes.DependentObjectsStillExist, "%s %q cannot take the new type: %v", view.Kind.Word(), view.Name, err)
		}
	}
	return nil
}

func (d *definer) retypeView(ctx context.Context, view *catalog.Relation) error {
	q, err := ViewQuery(view, d.s.snapshot())
	if err != nil {
		return err
	}
	next := clone(view)
	next.Columns = view.Shown()
	for i, c := range q.Columns()[:len(next.Columns)] {
		column := &next.Columns[i]
		if isOtherKind := row.KindOf(c.Type.OID) != row.KindOf(column.Type.OID); isOtherKind {
			if len(view.Exprs)+len(view.Policies) > 0 {
				return errs.New(errs.Invalid, "it has an index on an expression, or a policy")
			}
			column.Collation = ""
		}
		column.Type, column.Partial = c.Type, nil
	}
	if len(next.Columns) < len(view.Columns) || slices.ContainsFunc(view.Columns, func(c catalog.Column) bool { return c.Partial != nil }) {
		q = optimize.StorePartials(next, q)
	}
	if view.Spread != nil && !view.Staged() {
		if q, err = dist.DefineView(next, q, d.s.snapshot()); err != nil {
			return err
		}
	}
	if err := d.retypeParts(ctx, next, d.s.snapshot()); err != nil {
		return err
	}
	if next.Stage == view.Stage && slices.EqualFunc(view.Columns, next.Columns, func(a, b catalog.Column) bool { return a.Type == b.Type }) {
		return nil
	}
	storedAlike := slices.EqualFunc(view.Columns, next.Columns, func(a, b catalog.Column) bool { return a.Type == b.Type || isText(a.Type) && isText(b.Type) })
	if view.Kind == catalog.MaterializedView && !storedAlike {
		if err := deriveProperties(ctx, next, q); err != nil {
			return err
		}
		if err := d.lockTable(view, txn.AccessExclusive); err != nil {
			return err
		}
		if err := d.succeedView(view, next); err != nil {
			return err
		}
	}
	return d.add(&catalog.Record{ID: next.ID, Relation: next})
}

func isText(t row.Type) bool { return t.OID == row.Text || t.OID == row.VarChar }
