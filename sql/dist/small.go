package dist

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// maxSmallRows is the largest LIMIT whose rows go back to the shards.
const maxSmallRows = 1000

// smallResults has the sub-plans with few rows that only the coordinator can compute, such as an average over all shards. An empty Values
// takes the place of each in the plan, and is its key here. The coordinator computes those rows first and sends them with the task, so the
// shards can join or compare a stream with them.
type smallResults map[*plan.Values]plan.Node

// within reports whether a plan reads a small result.
func (s smallResults) within(n plan.Node) bool {
	return len(s) > 0 && has(n, func(v *plan.Values) bool { return s[v] != nil })
}

// isSmall reports whether a sub-plan belongs in smallResults: it has few rows, and only the coordinator can compute it.
func (c splitting) isSmall(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Aggregate:
		if len(n.Groups) > 0 || arbitrary(n) {
			return false
		}
	case *plan.Limit:
		if count, ok := c.bound(n.Count); !ok || n.Count == nil || count > maxSmallRows || n.WithTies {
			return false
		}
	default:
		return false
	}
	isSelfContained := !plan.Outer(n) && !has[*plan.CTEScan](n, nil) && !has[*exec.Delegated](n, nil)
	if !isSelfContained || plan.LockOf(n) != plan.NoLock || slices.ContainsFunc(n.OutputTypes(), localType) {
		return false
	}
	return c.whole(n).site == Coordinator
}

// withoutSmall replaces the highest small results below joins and in subqueries. beside says that n is in such a place.
func (c splitting) withoutSmall(n plan.Node, beside bool) plan.Node {
	if beside && c.isSmall(n) {
		v := &plan.Values{Output: plan.Output{Cols: n.Columns()}}
		c.small[v] = n
		return v
	}
	inputs := slices.Clone(n.Inputs())
	_, joins := n.(*plan.Join)
	for i := range inputs {
		inputs[i] = c.withoutSmall(inputs[i], beside || joins)
	}
	if n = n.WithInputs(inputs); slices.ContainsFunc(plan.Exprs(n), guardsSubquery) {
		return n
	}
	return mapSubqueries(n, func(s *expr.Subquery) plan.Node { return c.withoutSmall(s.Plan.(plan.Node), true) })
}

// guardsSubquery reports whether an expression runs a subquery only in some cases. Computing it ahead could raise an error that those avoid.
func guardsSubquery(e expr.Expr) (guards bool) {
	expr.Walk(e, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *expr.Case:
			guards = guards || expr.HasSubquery(e)
		case *expr.Coalesce:
			guards = guards || slices.ContainsFunc(e.Args[1:], expr.HasSubquery)
		}
		return !guards
	})
	return guards
}

// mapSubqueries replaces the plans of the subqueries in an operator's own expressions.
func mapSubqueries(n plan.Node, f func(*expr.Subquery) plan.Node) plan.Node {
	return n.MapExprs(func(e expr.Expr) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			s, ok := e.(*expr.Subquery)
			if !ok {
				return e
			}
			own := *s
			own.Plan = f(s)
			return &own
		})
	})
}

// Filled returns the part with the rows of the small results that it reads. query runs a sub-plan at the coordinator.
func (p *Part) Filled(query func(plan.Node) ([]row.Row, error)) (_ *Part, err error) {
	if !p.small.within(p.Plan) {
		return p, nil
	}
	filled, known := *p, map[*plan.Values][]row.Row{}
	filled.Plan = plan.Rewrite(p.Plan, func(n plan.Node) plan.Node {
		v, ok := n.(*plan.Values)
		if !ok || p.small[v] == nil || err != nil {
			return n
		}
		if _, ok := known[v]; !ok {
			known[v], err = query(p.small[v])
		}
		values := &plan.Values{Output: v.Output}
		for _, r := range known[v] {
			exprs := make([]expr.Expr, len(v.Cols))
			for i, column := range v.Cols {
				exprs[i] = &expr.Const{Value: r[i], Typ: column.Type}
			}
			values.Rows = append(values.Rows, exprs)
		}
		return values
	})
	return &filled, err
}

// Shown returns the part's plan for EXPLAIN, with the sub-plans of its small results.
func (p *Part) Shown() plan.Node {
	return plan.Rewrite(p.Plan, func(n plan.Node) plan.Node {
		if v, ok := n.(*plan.Values); ok && p.small[v] != nil {
			return &exec.Delegated{Node: p.small[v], Executor: "coordinator"}
		}
		return n
	})
}
