package bind

import (
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

func hasSets(es []expr.Expr) bool {
	for _, e := range es {
		if expr.HasSet(e) {
			return true
		}
	}
	return false
}

// expandSets projects expressions some of which contain set-returning calls.
func (a *analyzer) expandSets(n plan.Node, exprs []expr.Expr, cols []plan.Column) (plan.Node, error) {
	flat := true // Each set-returning call is a whole expression, and has no such call in its arguments.
	for _, e := range exprs {
		if c := expr.SetCallOf(e); c != nil {
			flat = flat && !hasSets(c.Args)
		} else {
			flat = flat && !expr.HasSet(e)
		}
	}
	if flat {
		return &plan.ProjectSet{Output: plan.Output{Cols: cols}, Input: n, Exprs: exprs}, nil
	}
	n, exprs = liftSets(n, exprs)
	return &plan.Project{Output: plan.Output{Cols: cols}, Input: n, Exprs: exprs}, nil
}

// liftSets computes the set-returning calls of expressions beside the input's columns, innermost calls first, and gives the
// expressions over the result.
func liftSets(n plan.Node, exprs []expr.Expr) (plan.Node, []expr.Expr) {
	for hasSets(exprs) {
		p := &plan.ProjectSet{Input: n, Exprs: plan.Identity(n)}
		p.Cols = append(p.Cols, n.Columns()...)
		for i, e := range exprs {
			exprs[i] = expr.RewriteDown(e, func(e expr.Expr) (expr.Expr, bool) {
				c := expr.SetCallOf(e)
				if c == nil || hasSets(c.Args) {
					return nil, false
				}
				p.Exprs = append(p.Exprs, c)
				p.Cols = append(p.Cols, plan.Column{Name: c.Func.Name, Type: c.Typ})
				return plan.ColumnAt(p, len(p.Exprs)-1), true
			})
		}
		n = p
	}
	return n, exprs
}
