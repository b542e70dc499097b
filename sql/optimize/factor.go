package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// factorOr moves the conjuncts that all branches of an OR share out of the OR: (a AND b) OR (a AND c) becomes a AND (b
// OR c).
func factorOr(cond expr.Expr) []expr.Expr {
	or, ok := cond.(*expr.Or)
	if !ok || len(or.Args) < 2 {
		return []expr.Expr{cond}
	}
	branches := make([][]expr.Expr, len(or.Args))
	for i, arg := range or.Args {
		branches[i] = expr.Conjuncts(arg)
	}
	in := func(list []expr.Expr, e expr.Expr) bool {
		return slices.ContainsFunc(list, func(x expr.Expr) bool { return expr.Equal(x, e) })
	}
	var common []expr.Expr
	for _, c := range branches[0] {
		shared := !plan.Volatile(c) && !in(common, c)
		for _, b := range branches[1:] {
			shared = shared && in(b, c)
		}
		if shared {
			common = append(common, c)
		}
	}
	if len(common) == 0 {
		return []expr.Expr{cond}
	}
	var rest []expr.Expr
	for _, b := range branches {
		left := slices.DeleteFunc(slices.Clone(b), func(c expr.Expr) bool { return in(common, c) })
		if len(left) == 0 { // a OR (a AND b) is a
			return common
		}
		rest = append(rest, expr.Conjunction(left))
	}
	return append(common, &expr.Or{Args: rest})
}

// restrict derives conditions on single leaves, the inputs of the joins, from an OR over several leaves: (a.x = 1 AND b.y = 2) OR (a.x = 3
// AND b.y = 4) implies a.x = 1 OR a.x = 3. Fewer rows of each leaf then reach the join.
func (g *joinGroup) restrict() {
	for _, cond := range slices.Clone(g.conds) {
		or, ok := cond.(*expr.Or)
		if !ok || expr.HasSubquery(cond) || plan.Volatile(cond) {
			continue
		}
		leaves := g.findLeaves(cond)
		if len(leaves) < 2 {
			continue
		}
		for _, leaf := range leaves {
			if c := g.deriveRestriction(or, leaf); c != nil {
				g.conds = append(g.conds, c)
			}
		}
	}
}

func (g *joinGroup) deriveRestriction(or *expr.Or, leaf int) expr.Expr {
	var branches []expr.Expr
	for _, arg := range or.Args {
		var own []expr.Expr
		for _, c := range expr.Conjuncts(arg) {
			if l := g.findLeaves(c); len(l) == 1 && l[0] == leaf {
				own = append(own, c)
			}
		}
		if len(own) == 0 {
			return nil
		}
		branches = append(branches, expr.Conjunction(own))
	}
	return &expr.Or{Args: branches}
}
