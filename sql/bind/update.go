package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// update checks UPDATE; outer has the WITH bindings around.
func (a *analyzer) update(n *pg.UpdateStmt, outer *scope) (*plan.Update, error) {
	out := &plan.Update{}
	var err error
	if out.With, outer, err = a.with(n.WithClause, outer); err != nil {
		return nil, err
	}
	if out.Table, err = a.writable(n.Relation, updating); err != nil {
		return nil, err
	}
	defer func() { a.into, a.wants = nil, nil }()
	if a.into != nil {
		if out.Checks, err = a.into.checks(); err != nil {
			return nil, err
		}
	}
	var s *scope
	where := n.WhereClause
	if c := where.GetCurrentOfExpr(); c != nil && len(n.FromClause) == 0 {
		out.CurrentOf, where = a.cursorNamed(c), nil
	}
	read := readsTarget(n)
	a.hides = hiding(catalog.PolicyUpdate, read)
	if out.Source, s, err = a.matching(n, n.Relation, n.FromClause, where, outer); err != nil {
		return nil, err
	}
	if out.Set, err = a.assignments(s, out.Table, n.TargetList); err != nil {
		return nil, err
	}
	a.wants.updates(a.ofView(assigned(out.Set)))
	if out.Policies, err = a.guard().written(out.Table, catalog.PolicyUpdate, read); err != nil {
		return nil, err
	}
	if out.CurrentOf != "" && len(out.Policies) > 0 {
		return nil, notCurrentOf(out.Table)
	}
	out.Returning, out.ReturningCols, err = a.returning(s, n.ReturningList)
	return out, err
}

// readsTarget reports whether an UPDATE may read the rows that it changes, so that the policies for SELECT apply too.
func readsTarget(n *pg.UpdateStmt) bool {
	if namesColumns(n.WhereClause) || namesColumns(n.ReturningList...) || namesColumns(n.TargetList...) {
		return true
	}
	// An assignment to an element or an attribute reads the rest of its column.
	assignsPart := func(t *pg.Node) bool { return len(t.GetResTarget().Indirection) > 0 }
	return len(n.FromClause) > 0 || slices.ContainsFunc(n.TargetList, assignsPart)
}

// delete checks DELETE; outer has the WITH bindings around.
func (a *analyzer) delete(n *pg.DeleteStmt, outer *scope) (*plan.Delete, error) {
	out := &plan.Delete{}
	var err error
	if out.With, outer, err = a.with(n.WithClause, outer); err != nil {
		return nil, err
	}
	if out.Table, err = a.writable(n.Relation, deleting); err != nil {
		return nil, err
	}
	defer func() { a.into, a.wants = nil, nil }()
	var s *scope
	where := n.WhereClause
	if c := where.GetCurrentOfExpr(); c != nil && len(n.UsingClause) == 0 {
		out.CurrentOf, where = a.cursorNamed(c), nil
	}
	a.hides = hiding(catalog.PolicyDelete, namesColumns(n.WhereClause) || namesColumns(n.ReturningList...) || len(n.UsingClause) > 0)
	if out.Source, s, err = a.matching(n, n.Relation, n.UsingClause, where, outer); err != nil {
		return nil, err
	}
	if out.CurrentOf != "" && plan.HasSecured(out.Source) {
		return nil, notCurrentOf(out.Table)
	}
	out.Returning, out.ReturningCols, err = a.returning(s, n.ReturningList)
	return out, err
}

// matching is the source of an UPDATE or DELETE: the target's columns first, then those of FROM or USING.
func (a *analyzer) matching(st proto.Message, target *pg.RangeVar, others []*pg.Node, where *pg.Node, outer *scope) (plan.Node, *scope, error) {
	a.target = a.pastBindings(target, outer)
	first := &pg.Node{Node: &pg.Node_RangeVar{RangeVar: a.target}}
	node, s, err := a.from(append([]*pg.Node{first}, others...), st, outer)
	if err != nil {
		return nil, nil, err
	}
	if where == nil {
		return node, s, nil
	}
	cond, err := a.condition(s, where, inWhere, "argument of WHERE")
	if err != nil {
		return nil, nil, err
	}
	return &plan.Filter{Input: node, Cond: cond}, s, nil
}

// pastBindings qualifies the target of a write with its schema if a WITH query has the same name, because the target is always a relation.
func (a *analyzer) pastBindings(target *pg.RangeVar, outer *scope) *pg.RangeVar {
	if target.Schemaname != "" {
		return target
	}
	for s := outer; s != nil; s = s.outer {
		if !slices.ContainsFunc(s.ctes, func(b *plan.Binding) bool { return b.Name == target.Relname }) {
			continue
		}
		named := &pg.RangeVar{Schemaname: a.lookup("", target.Relname).Schema, Relname: target.Relname, Inh: target.Inh,
			Relpersistence: target.Relpersistence, Alias: target.Alias, Location: target.Location}
		if named.Alias == nil {
			named.Alias = &pg.Alias{Aliasname: target.Relname}
		}
		return named
	}
	return target
}

// assignments checks a SET list.
func (a *analyzer) assignments(s *scope, r *catalog.Relation, list []*pg.Node) ([]plan.SetColumn, error) {
	var out []plan.SetColumn
	var rows multiSource
	byElements := map[int]bool{}
	a.needsRulesOf(r)
	list, err := a.wholeAssignments(s, list)
	if err != nil {
		return nil, err
	}
	for _, n := range list {
		t := n.GetResTarget()
		if assignsElement(t) {
			if out, err = a.elementAssignment(s, r, t, out, byElements); err != nil {
				return nil, err
			}
			continue
		}
		c, err := a.targetColumn(r, t, updating)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(out, func(o plan.SetColumn) bool { return o.Column == c.index }) {
			return nil, errs.SQL(codes.Syntax, "multiple assignments to same column %q", t.Name)
		}
		var e expr.Expr
		if m := t.Val.GetMultiAssignRef(); m != nil {
			e, err = a.multiAssign(&rows, s, r, c.index, m)
		} else {
			e, err = a.cell(r, c.index, t.Val, s, inSet)
		}
		if err != nil {
			return nil, err
		}
		out = append(out, plan.SetColumn{Column: c.index, Expr: e})
	}
	return out, nil
}

// assignsElement reports whether an entry of a SET list has the form column[i]… = value.
func assignsElement(t *pg.ResTarget) bool {
	other := func(step *pg.Node) bool { return step.GetAIndices() == nil || step.GetAIndices().IsSlice }
	return len(t.Indirection) > 0 && t.Val.GetMultiAssignRef() == nil && !slices.ContainsFunc(t.Indirection, other)
}

// elementAssignment adds such an entry to a SET list. It builds on the earlier entries for elements of its column, which byElements notes.
func (a *analyzer) elementAssignment(s *scope, r *catalog.Relation, t *pg.ResTarget, list []plan.SetColumn, byElements map[int]bool) ([]plan.SetColumn, error) {
	c, err := a.targetColumn(r, &pg.ResTarget{Name: t.Name, Location: t.Location}, updating)
	if err != nil {
		return nil, err
	}
	if t.Val.GetSetToDefault() != nil {
		return nil, a.at(t.Location, errs.SQL(codes.FeatureNotSupported, "cannot set an array element to DEFAULT"))
	}
	at := slices.IndexFunc(list, func(o plan.SetColumn) bool { return o.Column == c.index })
	if at >= 0 && !byElements[c.index] {
		return nil, errs.SQL(codes.Syntax, "multiple assignments to same column %q", t.Name)
	}
	if at < 0 {
		old, err := a.cell(r, c.index, pg.MakeColumnRefNode([]*pg.Node{pg.MakeStrNode(s.items[0].alias), pg.MakeStrNode(t.Name)}, t.Location), s, inSet)
		if err != nil {
			return nil, err
		}
		at, byElements[c.index] = len(list), true
		list = append(list, plan.SetColumn{Column: c.index, Expr: old})
	}
	list[at].Expr, err = a.withElement(s, list[at].Expr, t)
	return list, err
}

// withElement returns an array or a jsonb value with the element that an entry of a SET list assigns.
func (a *analyzer) withElement(s *scope, whole expr.Expr, t *pg.ResTarget) (expr.Expr, error) {
	var indices []*pg.A_Indices
	for _, step := range t.Indirection {
		indices = append(indices, step.GetAIndices())
	}
	e, err := a.subscript(s, whole, indices, t.Location, inSet)
	if err != nil {
		return nil, err
	}
	element, ok := e.(*expr.Subscript)
	if !ok {
		return nil, a.at(t.Location, errs.SQL(codes.FeatureNotSupported, "assignment to a part of column %q is not supported", t.Name))
	}
	value, err := a.expression(s, t.Val, inSet)
	if err != nil {
		return nil, err
	}
	if !expr.CanCast(value.Type().OID, element.Typ.OID, expr.Assignment) {
		return nil, a.at(t.Location, errs.SQL(codes.DatatypeMismatch, "subscripted assignment to %q requires type %s but expression is of type %s",
			t.Name, expr.BaseName(element.Typ), expr.BaseName(value.Type())).WithHint("You will need to rewrite or cast the expression."))
	}
	if value, err = a.coerce(value, element.Typ, expr.Assignment, parse.Location(t.Val), ""); err != nil {
		return nil, err
	}
	return expr.Assigned(whole, element.Lower, value), nil
}

// multiSource keeps the checked subquery of (a, b) = (SELECT ...) for the columns after the first.
type multiSource struct {
	query plan.Node
	// record is the row of a volatile query, which all columns share.
	record expr.Expr
}

// multiAssign checks one column of (a, b) = source.
func (a *analyzer) multiAssign(src *multiSource, s *scope, r *catalog.Relation, column int, m *pg.MultiAssignRef) (expr.Expr, error) {
	i := int(m.Colno) - 1
	loc := parse.Location(m.Source)
	mismatch := func(n int) error {
		if n == int(m.Ncolumns) {
			return nil
		}
		return errs.SQL(codes.Syntax, "number of columns does not match number of values").At(a.pos(loc))
	}
	if values := m.Source.GetRowExpr(); values != nil {
		if err := mismatch(len(values.Args)); err != nil {
			return nil, err
		}
		return a.cell(r, column, values.Args[i], s, inSet)
	}
	sub := m.Source.GetSubLink()
	if sub == nil || sub.SubLinkType != pg.SubLinkType_EXPR_SUBLINK {
		return nil, errs.SQL(codes.FeatureNotSupported, "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression").At(a.pos(loc))
	}
	if err := notAssigned(&r.Columns[column], inSet); err != nil {
		return nil, err
	}
	if i == 0 {
		var err error
		if src.query, err = a.query(sub.Subselect.GetSelectStmt(), s, nil); err != nil {
			return nil, err
		}
		src.record = volatileRow(src.query)
	}
	cols := src.query.Columns()
	if err := mismatch(len(cols)); err != nil {
		return nil, err
	}
	c := cols[i]
	if src.record != nil {
		return a.assign(&expr.Field{Arg: src.record, Index: i, Typ: c.Type}, &r.Columns[column], loc)
	}
	// Each column asks the subquery for its own column of the one row.
	one := &plan.Project{Output: plan.Output{Cols: []plan.Column{c}}, Input: src.query, Exprs: []expr.Expr{&expr.Column{Index: i, Typ: c.Type, Name: c.Name}}}
	e := &expr.Subquery{Kind: expr.Scalar, Plan: one, Correlated: plan.Outer(one), Typ: c.Type}
	return a.assign(e, &r.Columns[column], loc)
}
