package bind

import (
	"cmp"
	"math"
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
		if err := a.arbiter(out, r, c.Infer, outer); err != nil {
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

// arbiter finds the unique keys that a conflict target names, and sets out.Columns and out.Predicates.
func (a *analyzer) arbiter(out *plan.OnConflict, r *catalog.Relation, infer *pg.InferClause, outer *scope) (err error) {
	if infer.Conname != "" {
		out.Columns, err = a.constraintColumns(r, infer.Conname)
		return err
	}
	columns, err := a.targetPlaces(r, infer, outer)
	if err != nil {
		return err
	}
	var where []expr.Expr
	if infer.WhereClause != nil {
		e, err := a.condition(relationScope(r, r.Name, outer), infer.WhereClause, inWhere, "argument of WHERE")
		if err != nil {
			return err
		}
		where = expr.Conjuncts(e)
	}
	for _, x := range r.Indexes {
		isPartialKey := x.Unique && x.Where != 0 && catalog.SameColumns(x.Columns, columns)
		if isPartialKey && plan.Implies(where, plan.ProgramOf(r).Exprs[-1-x.Where]) {
			out.Columns = x.Columns
			out.Predicates = append(out.Predicates, x.Where)
		}
	}
	for _, key := range uniqueKeys(r) { // A whole index serves any predicate.
		if catalog.SameColumns(key, columns) {
			out.Columns = key
			return nil
		}
	}
	switch {
	case out.Columns != nil:
	case a.trace != nil: // A routine's body is being stored, and a dump creates the index later.
		out.Columns = slices.DeleteFunc(columns, func(place int) bool { return place == unindexed })
	default:
		return errs.SQL(codes.InvalidColumnReference, "there is no unique or exclusion constraint matching the ON CONFLICT specification")
	}
	return nil
}

// constraintColumns returns the columns of the constraint in ON CONFLICT ON CONSTRAINT.
func (a *analyzer) constraintColumns(r *catalog.Relation, name string) ([]int, error) {
	if r.Keyed() && !r.HasHiddenKey() && r.KeyName == name {
		return r.Key, nil
	}
	for _, x := range r.Indexes {
		if x.Constraint && x.Name == name {
			return x.Columns, nil
		}
	}
	if a.trace != nil { // A routine's body is being stored, and a dump creates the constraint later.
		return nil, nil
	}
	return nil, errs.SQL(codes.UndefinedObject, "constraint %q for table %q does not exist", name, r.Name)
}

// unindexed is the place of an expression that no index has. It matches no key.
const unindexed = math.MinInt32

// targetPlaces returns the columns and expressions of a conflict target, as catalog.Index.Columns has them.
func (a *analyzer) targetPlaces(r *catalog.Relation, infer *pg.InferClause, outer *scope) ([]int, error) {
	var places []int
	for _, n := range infer.IndexElems {
		el := n.GetIndexElem()
		if el.Expr != nil {
			place, err := a.indexPlace(r, el.Expr, outer)
			if err != nil {
				return nil, err
			}
			places = append(places, cmp.Or(place, unindexed))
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
		if !slices.Contains(places, i) {
			places = append(places, i)
		}
	}
	return places, nil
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
