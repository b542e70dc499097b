package optimize

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// push moves conds, which are over the columns of n, as far down in n as possible, and does the same with the
// conditions inside n. No condition calls a volatile function.
func push(ctx context.Context, n plan.Node, conds []expr.Expr) plan.Node {
	plan.StopIfCanceled(ctx)
	switch n := n.(type) {
	case *plan.Filter:
		return pushFilter(ctx, n, conds)
	case *plan.Project:
		down, up := split(conds, func(c expr.Expr) bool { return canMoveBelow(c, n.Exprs) })
		p := *n
		p.Input = push(ctx, n.Input, substituteColumns(down, n.Exprs))
		return addFilter(&p, up)
	case *plan.ProjectSet:
		down, up := split(conds, func(c expr.Expr) bool { return canMoveBelow(c, n.Exprs) })
		p := *n
		p.Input = push(ctx, n.Input, substituteColumns(down, n.Exprs))
		return addFilter(&p, up)
	case *plan.Sort:
		return &plan.Sort{Input: push(ctx, n.Input, conds), Keys: n.Keys}
	case *plan.Distinct:
		return pushDistinct(ctx, n, conds)
	case *plan.Limit:
		l := *n
		l.Input = push(ctx, n.Input, nil)
		return addFilter(&l, conds)
	case *plan.LockRows:
		return addFilter(&plan.LockRows{Input: push(ctx, n.Input, nil), Leaves: n.Leaves, Again: push(ctx, n.Again, nil)}, conds)
	case *plan.Aggregate:
		return pushAggregate(ctx, n, conds)
	case *plan.GapFill:
		return pushGapFill(ctx, n, conds)
	case *plan.Match:
		return pushMatch(ctx, n, conds)
	case *plan.Window:
		return pushWindow(ctx, n, conds)
	case *plan.SetOperation:
		return pushSets(ctx, n, conds)
	case *plan.With:
		for _, b := range n.Bindings {
			if b.Query != nil {
				b.Query = push(ctx, b.Query, nil)
			}
			if b.Recursive != nil {
				b.Recursive = push(ctx, b.Recursive, nil)
			}
		}
		return &plan.With{Bindings: n.Bindings, Body: push(ctx, n.Body, conds)}
	case *plan.Join:
		return pushJoin(ctx, n, conds)
	}
	return addFilter(n, conds)
}

// addFilter puts conditions above an operator.
func addFilter(n plan.Node, conds []expr.Expr) plan.Node {
	if len(conds) == 0 {
		return n
	}
	if f, ok := n.(*plan.Filter); ok {
		return &plan.Filter{Input: f.Input, Cond: expr.Conjunction(append(expr.Conjuncts(f.Cond), conds...))}
	}
	return &plan.Filter{Input: n, Cond: expr.Conjunction(conds)}
}

// split keeps the order of the conditions on both sides.
func split(conds []expr.Expr, down func(expr.Expr) bool) (yes, no []expr.Expr) {
	for _, c := range conds {
		if down(c) {
			yes = append(yes, c)
		} else {
			no = append(no, c)
		}
	}
	return yes, no
}

func pushFilter(ctx context.Context, n *plan.Filter, conds []expr.Expr) plan.Node {
	own, rest := split(expr.Conjuncts(n.Cond), func(c expr.Expr) bool { return !plan.Volatile(c) })
	own = slices.DeleteFunc(own, isTrue)
	return addFilter(push(ctx, n.Input, append(own, conds...)), rest)
}

func isTrue(e expr.Expr) bool {
	c, ok := e.(*expr.Const)
	return ok && !c.Value.IsNull() && c.Value.Bool()
}

// canMoveBelow reports whether a condition can be computed below a projection.
func canMoveBelow(cond expr.Expr, exprs []expr.Expr) bool {
	plain := !expr.HasSubquery(cond)
	ok := true
	plan.EachColumn(cond, func(c *expr.Column) {
		e := exprs[c.Index]
		if _, column := e.(*expr.Column); column {
			return
		}
		ok = ok && plain && !plan.Volatile(e) && !expr.HasSubquery(e) && !expr.HasSet(e)
	})
	return ok && expr.Substitutable([]expr.Expr{cond}, exprs)
}

// substituteColumns substitutes exprs for the columns in conds.
func substituteColumns(conds, exprs []expr.Expr) []expr.Expr {
	out := make([]expr.Expr, len(conds))
	for i, c := range conds {
		out[i] = expr.Fold(plan.Substitute(c, func(c *expr.Column) expr.Expr { return exprs[c.Index] }))
	}
	return out
}

// readsOnlyColumns reports whether a condition reads at least one column, and all columns that it reads satisfy ok.
func readsOnlyColumns(cond expr.Expr, ok func(i int) bool) bool {
	all, some := true, false
	plan.EachColumn(cond, func(c *expr.Column) {
		all, some = all && ok(c.Index), true
	})
	return all && some
}

func pushDistinct(ctx context.Context, n *plan.Distinct, conds []expr.Expr) plan.Node {
	down, up := split(conds, func(c expr.Expr) bool {
		return n.On == nil || readsOnlyColumns(c, func(i int) bool { return containsColumn(n.On, i) })
	})
	return addFilter(&plan.Distinct{Input: push(ctx, n.Input, down), On: n.On}, up)
}

func containsColumn(list []expr.Expr, i int) bool {
	return slices.ContainsFunc(list, func(e expr.Expr) bool {
		c, ok := e.(*expr.Column)
		return ok && c.Depth == 0 && c.Index == i
	})
}

// pushAggregate moves a condition below the grouping if it reads only groups that all grouping sets share.
func pushAggregate(ctx context.Context, n *plan.Aggregate, conds []expr.Expr) plan.Node {
	down, up := split(conds, func(c expr.Expr) bool {
		grouped := readsOnlyColumns(c, func(i int) bool {
			return i < len(n.Groups) && !slices.ContainsFunc(n.Sets, func(s []int) bool { return !slices.Contains(s, i) })
		})
		return grouped && canMoveBelow(c, slices.Concat(n.Groups, make([]expr.Expr, len(n.Cols)-len(n.Groups))))
	})
	a := *n
	a.Input = push(ctx, n.Input, substituteColumns(down, n.Groups))
	return addFilter(&a, up)
}

// pushWindow moves conditions below window functions when they keep or drop whole partitions.
func pushWindow(ctx context.Context, n *plan.Window, conds []expr.Expr) plan.Node {
	width := len(n.Input.Columns())
	down, up := split(conds, func(c expr.Expr) bool {
		return readsOnlyColumns(c, func(i int) bool {
			return i < width && !slices.ContainsFunc(n.Calls, func(call plan.WindowCall) bool { return !containsColumn(call.PartitionBy, i) })
		})
	})
	w := *n
	w.Input = push(ctx, n.Input, down)
	return addFilter(&w, up)
}

func pushSets(ctx context.Context, n *plan.SetOperation, conds []expr.Expr) plan.Node {
	down, up := split(conds, func(c expr.Expr) bool { return !expr.HasSubquery(c) })
	s := *n
	s.Left, s.Right = push(ctx, n.Left, down), push(ctx, n.Right, down)
	return addFilter(&s, up)
}

// pushGapFill moves conditions below the filling when they keep or drop whole series.
func pushGapFill(ctx context.Context, n *plan.GapFill, conds []expr.Expr) plan.Node {
	down, up := split(conds, func(c expr.Expr) bool {
		return readsOnlyColumns(c, func(i int) bool { return slices.Contains(n.Series, i) })
	})
	return addFilter(n.WithInputs([]plan.Node{push(ctx, n.Input, down)}), up)
}

// pushMatch moves conditions below MATCH_RECOGNIZE when they keep or drop whole partitions.
func pushMatch(ctx context.Context, n *plan.Match, conds []expr.Expr) plan.Node {
	down, up := split(conds, func(c expr.Expr) bool {
		return readsOnlyColumns(c, func(i int) bool { return containsColumn(n.PartitionBy, i) })
	})
	return addFilter(n.WithInputs([]plan.Node{push(ctx, n.Input, down)}), up)
}
