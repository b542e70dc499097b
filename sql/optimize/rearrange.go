package optimize

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file has the rewrites of optimized plans that a planner with statistics chooses among.

// Narrowed returns a plan for use in a subquery that is nested some levels deeper, with conditions on the plan's
// columns pushed down as far as possible. No condition calls a volatile function. The given plan is not changed.
func Narrowed(n plan.Node, levels int, conds []expr.Expr) plan.Node {
	if levels == 0 {
		n = plan.Rewrite(n, func(n plan.Node) plan.Node { return n }) // copies the bindings, which push changes in place
	}
	return push(context.Background(), raiseLevel(n, levels), conds)
}

// Joined joins two plans by conditions over the columns of both.
func Joined(kind plan.JoinKind, left, right plan.Node, conds []expr.Expr) *plan.Join {
	j := &plan.Join{Output: plan.Output{Cols: slices.Concat(left.Columns(), right.Columns())}, Kind: kind, Left: left, Right: right}
	setKeys(j, conds)
	return j
}

// JoinGroup is a tree of inner joins taken apart. Its row has the columns of its inputs, one after the other.
type JoinGroup struct {
	group   joinGroup
	output  plan.Output
	columns []expr.Expr
}

// GroupOf flattens a tree of inner joins. It returns nil if the inputs cannot be reordered.
func GroupOf(j *plan.Join) *JoinGroup {
	if !canReorder(j) {
		return nil
	}
	g := &JoinGroup{output: j.Output}
	g.columns = g.group.flatten(j)
	if slices.ContainsFunc(g.group.conds, plan.Volatile) {
		return nil
	}
	g.group.chain()
	return g
}

// maxChained is the number of conditions from which chain adds no more.
const maxChained = 64

// chain adds "a = c" where there are "a = b" and "b = c" over columns of three inputs, so that any two of them can be joined first.
func (g *joinGroup) chain() {
	columns := func(cond expr.Expr) (call *expr.Call, pair [2]*expr.Column) {
		call, ok := cond.(*expr.Call)
		for i := 0; ok && i < 2; i++ {
			if ok = isSymmetric(call.Func); ok {
				pair[i], ok = call.Args[i].(*expr.Column)
			}
			ok = ok && pair[i].Depth == 0
		}
		if !ok {
			return nil, pair
		}
		return call, pair
	}
	for i := 1; i < len(g.conds) && len(g.leaves) > 2; i++ {
		call, x := columns(g.conds[i])
		for k := 0; call != nil && k < i; k++ {
			other, y := columns(g.conds[k])
			// sides counts through the four ways to pick a column of x and a column of y as the shared b.
			for sides := 0; other != nil && other.Func == call.Func && sides < 4 && len(g.conds) < maxChained; sides++ {
				if a, c := x[1-sides/2], y[1-sides%2]; x[sides/2].Index == y[sides%2].Index && g.findLeaf(a.Index) != g.findLeaf(c.Index) {
					g.addOnce(&expr.Call{Func: call.Func, Args: []expr.Expr{a, c}, Typ: call.Typ})
				}
			}
		}
	}
}

// Inputs are the operators that are joined.
func (g *JoinGroup) Inputs() []plan.Node { return g.group.leaves }

// Conditions are over the group's row.
func (g *JoinGroup) Conditions() []expr.Expr { return g.group.conds }

// Column returns the place in the group's row of a column of the join, or -1.
func (g *JoinGroup) Column(i int) int {
	if c, ok := g.columns[i].(*expr.Column); ok && c.Depth == 0 {
		return c.Index
	}
	return -1
}

// InOrder joins the inputs in the given order. The result has the columns of the original join.
func (g *JoinGroup) InOrder(order []int) plan.Node {
	b := &joinBuilder{g: &g.group, rest: g.group.conds, at: make([]int, len(order)), done: []int{order[0]}}
	n := g.group.leaves[order[0]]
	for _, next := range order[1:] {
		n = b.add(n, next)
	}
	return b.restoreColumns(n, g.output, g.columns)
}
