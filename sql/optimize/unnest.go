package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// Unnest rewrites the top operator of a decorrelated plan for a circuit. Subqueries in the operator's expressions
// become joins below the operator, which are lateral unless a plain join serves. A lateral join of the first rows in
// an order becomes a ranking or a NearestJoin. Unnest returns n itself if nothing is to be done. The compiler of
// circuits calls it for each operator, from the top down.
func Unnest(n plan.Node) plan.Node {
	if j, ok := n.(*plan.Join); ok && j.Lateral {
		return joinFirstRows(j)
	}
	if a, ok := n.(*plan.Aggregate); ok {
		n = makeInputOrderExplicit(a)
	}
	if !plan.HasSubquery(n) {
		return n
	}
	switch n := n.(type) {
	case *plan.Project, *plan.ProjectSet, *plan.Aggregate:
		return joinSubqueries(n)
	case *plan.Filter:
		nested, plain := split(expr.Conjuncts(n.Cond), expr.HasSubquery)
		first := joinSubqueries(&plan.Filter{Input: addFilter(n.Input, plain), Cond: nested[0]})
		return Unnest(addFilter(&plan.Project{Output: plan.Output{Cols: n.Columns()}, Input: first, Exprs: plan.Identity(n)}, nested[1:]))
	case *plan.Join:
		if nested, plain := split(expr.Conjuncts(n.Cond), expr.HasSubquery); n.Kind == plan.Inner && len(nested) > 0 {
			j := *n
			j.Cond = expr.Conjunction(plain)
			return Unnest(addFilter(&j, nested))
		}
	}
	return n
}

// makeInputOrderExplicit gives aggregates such as array_agg the ORDER BY of their sorted subquery. It is for the views of earlier releases,
// whose plans have not passed through ExplicitOrder.
func makeInputOrderExplicit(a *plan.Aggregate) *plan.Aggregate {
	in := a.Input
	if l, ok := in.(*plan.Limit); ok {
		in = l.Input
	}
	sorted, ok := in.(*plan.Sort)
	if !ok {
		return a
	}
	for i, c := range a.Calls {
		if collects(c.Func) && len(c.OrderBy) == 0 && !c.Distinct {
			ordered := *a
			ordered.Calls = slices.Clone(a.Calls)
			ordered.Calls[i].OrderBy, a = sorted.Keys, &ordered
		}
	}
	return a
}

// joinSubqueries joins the values of an operator's subqueries to its input.
func joinSubqueries(n plan.Node) plan.Node {
	in := n.Inputs()[0]
	out := n.MapExprs(func(e expr.Expr) expr.Expr {
		return expr.RewriteDown(e, func(e expr.Expr) (expr.Expr, bool) {
			s, ok := e.(*expr.Subquery)
			switch {
			case !ok && !guardsSubquery(e):
				return nil, false
			case ok && isMembership(s):
				e, in = joinMembership(in, s)
				return e, true
			case ok && s.Kind == expr.Scalar && s.Typ.OID != row.Record && isLimitedToOne(s.Plan.(plan.Node)):
				in = joinBeside(plan.Left, in, s.Plan.(plan.Node), s.Correlated)
			default: // A lateral join computes the whole expression for each row.
				value := &plan.Values{Output: plan.Output{Cols: []plan.Column{{Name: "value", Type: e.Type()}}}, Rows: [][]expr.Expr{{plan.Raise(e, 1)}}}
				in = joinBeside(plan.Inner, in, markCorrelated(value), true)
			}
			return lastColumn(in), true
		})
	})
	return out.WithInputs([]plan.Node{in})
}

// guardsSubquery reports whether e, such as a CASE, may skip a scalar subquery that fails if it returns several rows. Such a subquery must
// not be joined separately from e, because it could then fail on a row for which e skips it.
func guardsSubquery(e expr.Expr) (found bool) {
	switch e.(type) {
	case *expr.Case, *expr.Coalesce, *expr.And, *expr.Or:
		expr.Walk(e, func(e expr.Expr) bool {
			if s, ok := e.(*expr.Subquery); ok && s.Kind == expr.Scalar {
				found = found || !isLimitedToOne(s.Plan.(plan.Node))
			}
			return !found
		})
	}
	return found
}

func isLimitedToOne(n plan.Node) bool {
	if p, ok := n.(*plan.Project); ok {
		return isLimitedToOne(p.Input)
	}
	l, ok := n.(*plan.Limit)
	return ok && findFixedCount(l) == 1
}

// findFixedCount returns the constant number of rows that a limit lets pass, or 0.
func findFixedCount(l *plan.Limit) int64 {
	if c, ok := l.Count.(*expr.Const); ok && !l.WithTies && !c.Value.IsNull() {
		return max(c.Value.Int(), 0)
	}
	return 0
}

// joinBeside joins two plans without a condition.
func joinBeside(kind plan.JoinKind, left, right plan.Node, lateral bool) *plan.Join {
	return &plan.Join{Output: plan.Output{Cols: slices.Concat(left.Columns(), right.Columns())}, Kind: kind, Left: left, Right: right, Lateral: lateral}
}

func lastColumn(n plan.Node) expr.Expr { return plan.ColumnAt(n, len(n.Columns())-1) }

// projectExpressions projects expressions as columns without names.
func projectExpressions(n plan.Node, exprs ...expr.Expr) *plan.Project {
	p := &plan.Project{Input: n, Exprs: exprs}
	for _, e := range exprs {
		p.Cols = append(p.Cols, plan.Column{Type: e.Type()})
	}
	return p
}

func makeTruthValue(b bool) expr.Expr {
	return &expr.Const{Value: row.NewBool(b), Typ: row.T(row.Bool)}
}

// isMembership reports whether a subquery is "value IN (a query that is the same for all rows)".
func isMembership(s *expr.Subquery) bool {
	if s.Kind != expr.AnyOf || s.Correlated || len(s.Left) != 1 {
		return false
	}
	value := s.Left[0]
	return s.Ops[0].Hashable() && !expr.HasSubquery(value) && value.Type().OID != row.Record
}

// joinMembership computes the three-valued result of IN by two joins. The first is with the subquery's distinct
// values. The second is with a single row that says whether the values include a NULL, and that is NULL if the
// subquery is empty.
func joinMembership(left plan.Node, s *expr.Subquery) (expr.Expr, plan.Node) {
	query := s.Plan.(plan.Node)
	values := &plan.CTEScan{Output: plan.Output{Cols: query.Columns()}, Binding: &plan.Binding{Name: "in", Cols: query.Columns(), Query: &plan.Distinct{Input: query}}}
	matched := joinBeside(plan.Left, left, values, false)
	setKeys(matched, []expr.Expr{&expr.Call{Func: s.Ops[0], Args: []expr.Expr{s.Left[0], lastColumn(matched)}, Typ: row.T(row.Bool)}})
	anyNull := plan.AggregateCall{Func: expr.Lookup("bool_or", row.Bool), Args: []expr.Expr{&expr.IsNull{Arg: lastColumn(values)}}, Typ: row.T(row.Bool)}
	j := joinBeside(plan.Inner, matched, &plan.Aggregate{Output: plan.Output{Cols: []plan.Column{{Type: row.T(row.Bool)}}}, Input: values, Calls: []plan.AggregateCall{anyNull}}, false)
	return &expr.Case{Typ: row.T(row.Bool), Else: makeTruthValue(false), Whens: []expr.When{
		{Cond: &expr.IsNull{Arg: lastColumn(matched), Negated: true}, Then: makeTruthValue(true)},
		{Cond: &expr.IsNull{Arg: lastColumn(j)}, Then: makeTruthValue(false)},
		{Cond: &expr.Or{Args: []expr.Expr{lastColumn(j), &expr.IsNull{Arg: s.Left[0]}}}, Then: &expr.Const{Typ: row.T(row.Bool)}},
	}}, j
}
