package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// onConflict checks INSERT ... ON CONFLICT.
func (a *analyzer) onConflict(n *pg.InsertStmt, r *catalog.Relation, outer *scope) (*plan.OnConflict, error) {
	c := n.OnConflictClause
	out := &plan.OnConflict{Nothing: c.Action == pg.OnConflictAction_ONCONFLICT_NOTHING}
	var err error
	if c.Infer != nil {
		if out.Columns, err = a.arbiter(r, c.Infer, outer); err != nil {
			return nil, err
		}
		for _, i := range a.ofView(out.Columns) {
			a.wants.reads(i)
		}
		for _, x := range r.Indexes {
			if x.Deferrable && slices.Equal(x.Columns, out.Columns) {
				return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters")
			}
		}
	} else if !out.Nothing {
		return nil, errs.SQL(codes.Syntax, "ON CONFLICT DO UPDATE requires inference specification or constraint name").
			At(a.pos(c.Location)).WithHint("For example, ON CONFLICT (column_name).")
	}
	if out.Nothing {
		return out, nil
	}
	s := a.writtenScope(r, n.Relation, outer)
	excluded := relationItem(r, "excluded")
	if a.into != nil {
		excluded = a.into.item("excluded")
	}
	excluded = excluded.of(a.wants).shifted(len(r.Columns))
	s.items, s.level.items = append(s.items, excluded), append(s.level.items, excluded)
	if out.Set, err = a.assignments(s, r, c.TargetList); err != nil {
		return nil, err
	}
	if err := refuseRepeatedRow(out.Set); err != nil {
		return nil, err
	}
	a.wants.and(catalog.Update)
	a.wants.updates(a.ofView(assigned(out.Set)))
	if c.WhereClause != nil {
		if out.Where, err = a.condition(s, c.WhereClause, inWhere, "argument of WHERE"); err != nil {
			return nil, err
		}
	}
	if err := a.guard().conflictPolicies(out, r); err != nil {
		return nil, err
	}
	if a.into != nil { // The policies come first, so that no condition of a view sees a row that they hide.
		out.Policies = append(out.Policies, a.into.visibility()...)
	}
	return out, nil
}

// conflictPolicies adds the policies of DO UPDATE. The role must be allowed to see and to update both the existing row and its new version.
func (a *analyzer) conflictPolicies(out *plan.OnConflict, r *catalog.Relation) error {
	on, err := a.secured(r)
	if !on {
		return err
	}
	for _, c := range []string{catalog.PolicyUpdate, catalog.PolicySelect} {
		list, err := a.policies(r, c, false)
		if err != nil {
			return err
		}
		for _, p := range list {
			p.Existing = true
			out.Policies = append(out.Policies, p)
		}
	}
	after, err := a.written(r, catalog.PolicyUpdate, true)
	out.Policies = append(out.Policies, after...)
	return err
}

// arbiter finds the unique key that a conflict target names.
func (a *analyzer) arbiter(r *catalog.Relation, infer *pg.InferClause, outer *scope) ([]int, error) {
	if infer.Conname != "" {
		if r.Keyed() && !r.HasHiddenKey() && r.KeyName == infer.Conname {
			return r.Key, nil
		}
		for _, x := range r.Indexes {
			if x.Constraint && x.Name == infer.Conname {
				return x.Columns, nil
			}
		}
		if a.trace != nil { // A routine's body is being stored, and a dump creates the constraint later.
			return nil, nil
		}
		return nil, errs.SQL(codes.UndefinedObject, "constraint %q for table %q does not exist", infer.Conname, r.Name)
	}
	var columns []int
	known := true // Each expression of the target is one that some index has.
	for _, n := range infer.IndexElems {
		el := n.GetIndexElem()
		if el.Expr != nil {
			place, err := a.indexPlace(r, el.Expr, outer)
			if err != nil {
				return nil, err
			}
			known = known && place != 0
			columns = append(columns, place)
			continue
		}
		i := r.ColumnIndex(el.Name)
		if a.into != nil {
			if c, err := a.into.target(a, &pg.ResTarget{Name: el.Name, Location: infer.Location}, inserting); err == nil {
				i = c.index
			} else {
				i = -1
			}
		}
		if i < 0 {
			return nil, errs.SQL(codes.UndefinedColumn, "column %q does not exist", el.Name).At(a.pos(infer.Location))
		}
		if !slices.Contains(columns, i) {
			columns = append(columns, i)
		}
	}
	var where []expr.Expr
	if infer.WhereClause != nil { // a whole index serves any predicate
		e, err := a.condition(relationScope(r, r.Name, outer), infer.WhereClause, inWhere, "argument of WHERE")
		if err != nil {
			return nil, err
		}
		where = expr.Conjuncts(e)
	}
	if known {
		for _, key := range uniqueKeys(r) {
			if catalog.SameColumns(key, columns) {
				return key, nil
			}
		}
		for _, x := range r.Indexes {
			isPartialKey := x.Unique && x.Where != 0
			if !isPartialKey || !catalog.SameColumns(x.Columns, columns) {
				continue
			}
			if predicate := plan.ProgramOf(r).Exprs[-1-x.Where]; plan.Implies(where, predicate) {
				return x.Columns, nil
			}
		}
	}
	if a.trace != nil { // a routine's body is being stored, and a dump creates the index later
		return columns, nil
	}
	return nil, errs.SQL(codes.InvalidColumnReference, "there is no unique or exclusion constraint matching the ON CONFLICT specification")
}

// indexPlace returns the negative number by which indexes refer to an expression (-1-i for r.Exprs[i]), or 0 if no index has it. Earlier
// releases applied collations only to comparisons, so the expression is bound a second time in that way to find their indexes.
func (a *analyzer) indexPlace(r *catalog.Relation, n *pg.Node, outer *scope) (place int, err error) {
	defer func() { a.comparisonsOnly = false }()
	for _, comparisonsOnly := range []bool{false, true} {
		a.comparisonsOnly = comparisonsOnly
		e, err := a.expression(relationScope(r, r.Name, outer), n, inIndex)
		if err != nil {
			return 0, err
		}
		if place = plan.IndexExprPlace(r, a.settle(e)); place != 0 || !a.collating {
			break
		}
	}
	return place, nil
}

// uniqueKeys lists the columns of a relation's unique keys that its DDL declared.
func uniqueKeys(r *catalog.Relation) [][]int {
	var out [][]int
	if r.Keyed() && !r.HasHiddenKey() {
		out = append(out, r.Key)
	}
	for _, x := range r.Indexes {
		if x.Unique && x.Where == 0 {
			out = append(out, x.Columns)
		}
	}
	return out
}
