package bind

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// subquery checks a query inside an expression.
func (a *analyzer) subquery(s *scope, x *pg.SubLink, in place) (expr.Expr, error) {
	if what := noSubquery[in]; what != "" {
		return nil, a.at(x.Location, errs.SQL(codes.FeatureNotSupported, "cannot use subquery in %s", what))
	}
	n, err := a.subplan(s, x)
	if err != nil {
		return nil, err
	}
	e := &expr.Subquery{Plan: n, Correlated: plan.Outer(n)}
	e.Effects = plan.HasEffects(e)
	if (in == inReturning || in == inSet) && hasAggregate(e) { // over the columns of the written row
		return nil, a.aggregateAllowed(in, "aggregate functions", x.Location)
	}
	switch x.SubLinkType {
	case pg.SubLinkType_EXISTS_SUBLINK:
		e.Kind, e.Typ = expr.Exists, row.T(row.Bool)
		if e.Effects {
			e.Plan = withoutSelectList(n)
			e.Correlated = plan.Outer(e.Plan.(plan.Node))
		}
		return e, nil
	case pg.SubLinkType_EXPR_SUBLINK, pg.SubLinkType_ARRAY_SUBLINK:
		if len(n.Columns()) != 1 {
			return nil, a.at(x.Location, errs.SQL(codes.Syntax, "subquery must return only one column"))
		}
		e.Kind, e.Typ = expr.Scalar, n.Columns()[0].Type
		if x.SubLinkType == pg.SubLinkType_ARRAY_SUBLINK {
			err = a.arrayOf(e, x.Location)
		}
		return a.withCollation(e, n.Columns()[0].Collation), err
	case pg.SubLinkType_ANY_SUBLINK, pg.SubLinkType_ALL_SUBLINK:
		return a.quantifiedSubquery(s, x, e, in)
	}
	return nil, a.at(x.Location, errs.SQL(codes.FeatureNotSupported, "this form of subquery is not supported"))
}

// withoutSelectList replaces the output of a plain query by NULLs, because PostgreSQL does not compute it for EXISTS.
func withoutSelectList(query plan.Node) plan.Node {
	switch n := query.(type) {
	case *plan.Limit:
		if n.Offset == nil && !n.WithTies {
			limited := *n
			limited.Input = withoutSelectList(n.Input)
			return &limited
		}
	case *plan.Project:
		if _, groups := n.Input.(*plan.Aggregate); !groups {
			blank := *n
			blank.Exprs = nil
			for _, e := range n.Exprs {
				blank.Exprs = append(blank.Exprs, &expr.Const{Typ: e.Type()})
			}
			return &blank
		}
	}
	return query
}

func (a *analyzer) subplan(s *scope, x *pg.SubLink) (plan.Node, error) {
	sel := x.Subselect.GetSelectStmt()
	if sel == nil {
		return nil, a.at(x.Location, errs.SQL(codes.Syntax, "a subquery must be a query"))
	}
	return a.query(sel, s, nil)
}

// arrayOf makes a one-column subquery ARRAY(subquery).
func (a *analyzer) arrayOf(e *expr.Subquery, loc int32) error {
	e.Kind = expr.ArrayOf
	if row.IsArray(e.Typ.OID) {
		return nil
	}
	array := e.Typ.Array()
	if array.OID == 0 {
		return a.at(loc, errs.SQL(codes.UndefinedObject, "could not find array type for data type %s", expr.BaseName(e.Typ)))
	}
	e.Typ = array.WithoutMod()
	return nil
}

// quantifiedSubquery is "left op ANY|ALL (subquery)" and IN (subquery).
func (a *analyzer) quantifiedSubquery(s *scope, x *pg.SubLink, e *expr.Subquery, in place) (expr.Expr, error) {
	left, err := a.expression(s, x.Testexpr, in)
	if err != nil {
		return nil, err
	}
	fields, locs := []expr.Expr{left}, []int32{parse.Location(x.Testexpr)}
	if r := x.Testexpr.GetRowExpr(); r != nil {
		fields, locs = left.(*expr.Record).Fields, rowLocations(x.Testexpr, x.Location, len(left.(*expr.Record).Fields))
	}
	columns := e.Plan.(plan.Node).Columns()
	switch {
	case len(columns) < len(fields):
		return nil, a.at(x.Location, errs.SQL(codes.Syntax, "subquery has too few columns"))
	case len(columns) > len(fields):
		return nil, a.at(x.Location, errs.SQL(codes.Syntax, "subquery has too many columns"))
	}
	op := "="
	if len(x.OperName) > 0 {
		op = parse.LastName(x.OperName)
	}
	e.Kind, e.Typ = expr.AnyOf, row.T(row.Bool)
	if x.SubLinkType == pg.SubLinkType_ALL_SUBLINK {
		e.Kind = expr.AllOf
	}
	negate := false
	if len(fields) > 1 {
		switch op {
		case "=":
		case "<>": // x <> ANY (q) is NOT (x = ALL (q)), and x <> ALL (q) is NOT (x = ANY (q)).
			op, negate = "=", true
			e.Kind = map[expr.SubqueryKind]expr.SubqueryKind{expr.AnyOf: expr.AllOf, expr.AllOf: expr.AnyOf}[e.Kind]
		default:
			return a.orderedRows(e, op, fields, x)
		}
	}
	if err := a.compareColumns(e, op, fields, locs, x.Location); err != nil {
		return nil, err
	}
	if negate {
		return &expr.Not{Arg: e}, nil
	}
	return e, nil
}

// orderedRows is "(a, b) < ANY|ALL (subquery)": the subquery compares each of its rows, and any or all of the results must be true.
func (a *analyzer) orderedRows(e *expr.Subquery, op string, fields []expr.Expr, x *pg.SubLink) (expr.Expr, error) {
	n := e.Plan.(plan.Node)
	left, right := make([]expr.Expr, len(fields)), plan.Identity(n)
	for i, f := range fields {
		if hasAggregate(f) || hasWindow(f) || expr.HasSet(f) || plan.Volatile(f) {
			return nil, a.at(x.Location, errs.SQL(codes.FeatureNotSupported, "row comparison %s of such an expression with a subquery is not supported", op))
		}
		left[i] = plan.Raise(f, 1)
		a.collations[left[i]] = a.collationOf(f)
		a.withCollation(right[i], n.Columns()[i].Collation)
	}
	test, err := a.compareRows(op, left, right, &pg.A_Expr{Lexpr: x.Testexpr, Location: x.Location})
	if err == nil {
		test, err = a.collated(test)
	}
	if err != nil {
		return nil, err
	}
	p := &plan.Project{Output: plan.Output{Cols: []plan.Column{{Name: op, Type: e.Typ}}}, Input: n, Exprs: []expr.Expr{test}}
	e.Plan, e.Correlated = p, plan.Outer(p)
	e.Left, e.Ops = []expr.Expr{&expr.Const{Value: row.NewBool(true), Typ: e.Typ}}, []*expr.Func{expr.Lookup("=", row.Bool, row.Bool)}
	return e, nil
}

// compareColumns fills in Left and Ops; columns of the subquery that need a cast get it in a Project above it.
func (a *analyzer) compareColumns(e *expr.Subquery, op string, fields []expr.Expr, locs []int32, loc int32) error {
	n := e.Plan.(plan.Node)
	project := &plan.Project{Input: n}
	changed := false
	for i, c := range n.Columns() {
		f, castTo, result, err := expr.ResolveOperator(op, fields[i].Type(), c.Type)
		if err != nil {
			return a.at(loc, err)
		}
		if result.OID != row.Bool {
			return a.at(loc, errs.SQL(codes.DatatypeMismatch, "row comparison operator must yield type boolean, not type %s", expr.BaseName(result)))
		}
		left, err := a.coerce(fields[i], castTo[0], expr.Implicit, locs[i], "")
		if err != nil {
			return err
		}
		column := expr.Expr(&expr.Column{Index: i, Typ: c.Type, Name: c.Name})
		right, err := a.coerce(column, castTo[1], expr.Implicit, loc, "")
		if err != nil {
			return err
		}
		if f, left, right, err = a.collatedPair(f, left, right, c); err != nil {
			return a.at(loc, err)
		}
		changed = changed || right != column
		e.Left, e.Ops = append(e.Left, left), append(e.Ops, f)
		project.Exprs = append(project.Exprs, right)
		project.Cols = append(project.Cols, plan.Column{Name: c.Name, Type: right.Type()})
	}
	if changed {
		e.Plan = project
	}
	return nil
}

func isScalarSubquery(n *pg.Node) bool {
	return n.GetSubLink().GetSubLinkType() == pg.SubLinkType_EXPR_SUBLINK
}

// rowSubquery is "(a, b) op (SELECT x, y ...)".
func (a *analyzer) rowSubquery(s *scope, x *pg.A_Expr, in place) (expr.Expr, error) {
	link := x.Rexpr.GetSubLink()
	if what := noSubquery[in]; what != "" {
		return nil, a.at(link.Location, errs.SQL(codes.FeatureNotSupported, "cannot use subquery in %s", what))
	}
	left, err := a.expression(s, x.Lexpr, in)
	if err != nil {
		return nil, err
	}
	n, err := a.subplan(s, link)
	if err != nil {
		return nil, err
	}
	fields, columns := left.(*expr.Record).Fields, n.Columns()
	switch {
	case len(columns) < len(fields):
		return nil, a.at(x.Location, errs.SQL(codes.Syntax, "subquery has too few columns"))
	case len(columns) > len(fields):
		return nil, a.at(x.Location, errs.SQL(codes.Syntax, "subquery has too many columns"))
	}
	sub := &expr.Subquery{Kind: expr.Scalar, Plan: n, Correlated: plan.Outer(n), Typ: recordOf(columns)}
	if len(columns) == 1 {
		sub.Typ = columns[0].Type
		return a.operatorAt(parse.LastName(x.Name), fields[0], a.withCollation(sub, columns[0].Collation), x.Location, parse.Location(x.Lexpr), link.Location)
	}
	right := make([]expr.Expr, len(columns))
	for i, c := range columns {
		right[i] = a.withCollation(&expr.Field{Arg: sub, Index: i, Typ: c.Type}, c.Collation)
	}
	return a.compareRows(parse.LastName(x.Name), fields, right, x)
}
