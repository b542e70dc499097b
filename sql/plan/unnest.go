package plan

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// Unnest rewrites the top operator of a decorrelated plan for a circuit: subqueries in its expressions become joins below it,
// lateral ones unless a plain one serves, and a lateral join of the first rows in an order becomes a ranking or a NearestJoin.
// It gives n itself when nothing is to be done. A circuit calls it for each operator on its way down.
func Unnest(n Node) Node {
	if j, ok := n.(*Join); ok && j.Lateral {
		return joinFirstRows(j)
	}
	if a, ok := n.(*Aggregate); ok {
		n = withInputOrder(a)
	}
	if !HasSubquery(n) {
		return n
	}
	switch n := n.(type) {
	case *Project, *ProjectSet, *Aggregate:
		return subqueriesBelow(n)
	case *Filter:
		nested, plain := split(expr.Conjuncts(n.Cond), hasSubquery)
		first := subqueriesBelow(&Filter{filtered(n.Input, plain), nested[0]})
		return Unnest(filtered(&Project{Output: Output{n.Columns()}, Input: first, Exprs: identity(n)}, nested[1:]))
	case *Join:
		if nested, plain := split(expr.Conjuncts(n.Cond), hasSubquery); n.Kind == Inner && len(nested) > 0 {
			j := *n
			j.Cond = conjunction(plain)
			return Unnest(filtered(&j, nested))
		}
	}
	return n
}

// withInputOrder writes out the order that array_agg and its kin get from a sorted subquery.
func withInputOrder(a *Aggregate) *Aggregate {
	in := a.Input
	if l, ok := in.(*Limit); ok {
		in = l.Input
	}
	sorted, ok := in.(*Sort)
	if !ok {
		return a
	}
	for i, c := range a.Calls {
		if strings.HasSuffix(c.Func.Name, "_agg") && len(c.OrderBy) == 0 && !c.Distinct {
			ordered := *a
			ordered.Calls = slices.Clone(a.Calls)
			ordered.Calls[i].OrderBy, a = sorted.Keys, &ordered
		}
	}
	return a
}

// HasSubquery reports whether an operator's own expressions have a subquery.
func HasSubquery(n Node) bool { return slices.ContainsFunc(Exprs(n), hasSubquery) }

// subqueriesBelow joins the values of an operator's subqueries to its input.
func subqueriesBelow(n Node) Node {
	in := n.Inputs()[0]
	out := MapExprs(n, func(e expr.Expr) expr.Expr {
		return expr.RewriteDown(e, func(e expr.Expr) (expr.Expr, bool) {
			s, ok := e.(*expr.Subquery)
			switch {
			case !ok && !guardsSubquery(e):
				return nil, false
			case ok && isMembership(s):
				e, in = joinMembership(in, s)
				return e, true
			case ok && s.Kind == expr.Scalar && s.Typ.OID != row.Record && limitedToOne(s.Plan.(Node)):
				in = beside(Left, in, s.Plan.(Node), s.Correlated)
			default:
				value := &Values{Output: Output{[]Column{{Name: "value", Type: e.Type()}}}, Rows: [][]expr.Expr{{raise(e, 1)}}}
				in = beside(Inner, in, markCorrelated(value), true)
			}
			return lastColumn(in), true
		})
	})
	return WithInputs(out, []Node{in})
}

// guardsSubquery reports whether e may skip a scalar subquery that can fail with more than one row. Such an e stays whole.
func guardsSubquery(e expr.Expr) (found bool) {
	switch e.(type) {
	case *expr.Case, *expr.Coalesce, *expr.And, *expr.Or:
		expr.Walk(e, func(e expr.Expr) bool {
			s, ok := e.(*expr.Subquery)
			found = found || ok && s.Kind == expr.Scalar && !limitedToOne(s.Plan.(Node))
			return !found
		})
	}
	return found
}

func limitedToOne(n Node) bool {
	if p, ok := n.(*Project); ok {
		return limitedToOne(p.Input)
	}
	l, ok := n.(*Limit)
	return ok && fixedCount(l) == 1
}

// fixedCount is the constant number of rows that a limit lets pass, or 0.
func fixedCount(l *Limit) int64 {
	if c, ok := l.Count.(*expr.Const); ok && !l.WithTies && !c.Value.IsNull() {
		return max(c.Value.Int(), 0)
	}
	return 0
}

// beside joins two plans without a condition.
func beside(kind JoinKind, left, right Node, lateral bool) *Join {
	return &Join{Output: Output{slices.Concat(left.Columns(), right.Columns())}, Kind: kind, Left: left, Right: right, Lateral: lateral}
}

func lastColumn(n Node) expr.Expr { return columnAt(n, len(n.Columns())-1) }

// computing projects expressions as columns without names.
func computing(n Node, exprs ...expr.Expr) *Project {
	p := &Project{Input: n, Exprs: exprs}
	for _, e := range exprs {
		p.Cols = append(p.Cols, Column{Type: e.Type()})
	}
	return p
}

func truthValue(b bool) expr.Expr { return &expr.Const{Value: row.NewBool(b), Typ: boolean} }

// isMembership reports whether a subquery is "value IN (a query that is the same for all rows)".
func isMembership(s *expr.Subquery) bool {
	return s.Kind == expr.AnyOf && !s.Correlated && len(s.Left) == 1 && s.Ops[0].Hashable() && !hasSubquery(s.Left[0]) && s.Left[0].Type().OID != row.Record
}

// joinMembership gives the three-valued result of IN by two joins: with the query's distinct values, and with one row that
// says whether they hold a NULL, and is NULL when there are none.
func joinMembership(left Node, s *expr.Subquery) (expr.Expr, Node) {
	query := s.Plan.(Node)
	values := &CTEScan{Output: Output{query.Columns()}, Binding: &Binding{Name: "in", Cols: query.Columns(), Query: &Distinct{Input: query}}}
	matched := beside(Left, left, values, false)
	matched.keys([]expr.Expr{&expr.Call{Func: s.Ops[0], Args: []expr.Expr{s.Left[0], lastColumn(matched)}, Typ: boolean}})
	anyNull := AggregateCall{Func: expr.Lookup("bool_or", row.Bool), Args: []expr.Expr{&expr.IsNull{Arg: lastColumn(values)}}, Typ: boolean}
	j := beside(Inner, matched, &Aggregate{Output: Output{[]Column{{Type: boolean}}}, Input: values, Calls: []AggregateCall{anyNull}}, false)
	return &expr.Case{Typ: boolean, Else: truthValue(false), Whens: []expr.When{
		{Cond: &expr.IsNull{Arg: lastColumn(matched), Negated: true}, Then: truthValue(true)},
		{Cond: &expr.IsNull{Arg: lastColumn(j)}, Then: truthValue(false)},
		{Cond: &expr.Or{Args: []expr.Expr{lastColumn(j), &expr.IsNull{Arg: s.Left[0]}}}, Then: &expr.Const{Typ: boolean}},
	}}, j
}
