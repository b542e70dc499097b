package optimize

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// joinGroup is a tree of inner joins taken apart into its leaves, the inputs that are joined, and its conditions. The group's row has the
// columns of all leaves, in the order of the leaves.
type joinGroup struct {
	leaves  []plan.Node
	offsets []int // where each leaf's columns begin
	width   int
	conds   []expr.Expr // over the group's row
}

func canReorder(j *plan.Join) bool { return j.Kind == plan.Inner && !j.Lateral && !j.Temporal() }

// flatten adds the tree below n, and gives n's columns as expressions over the group's row.
func (g *joinGroup) flatten(n plan.Node) []expr.Expr {
	switch n := n.(type) {
	case *plan.Join:
		if canReorder(n) {
			cols := append(g.flatten(n.Left), g.flatten(n.Right)...)
			g.add(n.Conditions(), cols)
			return cols
		}
	case *plan.Filter:
		if splits(n.Input) && !plan.Volatile(n.Cond) {
			cols := g.flatten(n.Input)
			g.add(expr.Conjuncts(n.Cond), cols)
			return cols
		}
	case *plan.Project:
		if (splits(n.Input) || scansTable(n.Input)) && hasPlainColumns(n.Exprs) {
			return substituteColumns(n.Exprs, g.flatten(n.Input))
		}
	}
	g.leaves, g.offsets = append(g.leaves, n), append(g.offsets, g.width)
	cols := plan.Identity(n)
	for i := range cols {
		cols[i] = plan.Shift(cols[i], g.width)
	}
	g.width += len(cols)
	return cols
}

// splits reports whether flatten takes an operator apart.
func splits(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Join:
		return canReorder(n)
	case *plan.Filter:
		return splits(n.Input)
	case *plan.Project:
		return (splits(n.Input) || scansTable(n.Input)) && hasPlainColumns(n.Exprs)
	}
	return false
}

// scansTable reports whether an operator is a scan with conditions.
func scansTable(n plan.Node) bool {
	if f, ok := n.(*plan.Filter); ok {
		n = f.Input
	}
	_, ok := n.(*plan.Scan)
	return ok
}

func hasPlainColumns(exprs []expr.Expr) bool {
	return !slices.ContainsFunc(exprs, func(e expr.Expr) bool {
		c, ok := e.(*expr.Column)
		return !ok || c.Depth != 0
	})
}

func (g *joinGroup) add(conds, cols []expr.Expr) {
	for _, cond := range substituteColumns(conds, cols) {
		for _, c := range factorOr(cond) {
			if !isTrue(c) {
				g.conds = append(g.conds, c)
			}
		}
	}
}

// findLeaf returns the leaf of a column of the group's row.
func (g *joinGroup) findLeaf(column int) int {
	leaf := len(g.leaves) - 1
	for g.offsets[leaf] > column {
		leaf--
	}
	return leaf
}

func (g *joinGroup) findLeaves(cond expr.Expr) []int {
	var out []int
	plan.EachColumn(cond, func(c *expr.Column) {
		if leaf := g.findLeaf(c.Index); !slices.Contains(out, leaf) {
			out = append(out, leaf)
		}
	})
	return out
}

// pushInner takes a tree of inner joins apart, pushes each leaf's conditions into the leaf, and joins the leaves
// again. It begins with a leaf whose rows are found by key, and continues in the written order as long as an equality
// connects the next leaf.
func pushInner(ctx context.Context, j *plan.Join, conds []expr.Expr) plan.Node {
	g := &joinGroup{}
	cols := g.flatten(j)
	g.add(conds, cols)
	g.derive(ctx)
	g.restrict()
	own := make([][]expr.Expr, len(g.leaves))
	var rest, above []expr.Expr
	for _, c := range g.conds {
		switch leaves := g.findLeaves(c); {
		case plan.Volatile(c):
			above = append(above, c)
		case len(leaves) == 0:
			own[0] = append(own[0], c)
		case len(leaves) == 1:
			own[leaves[0]] = append(own[leaves[0]], plan.Shift(c, -g.offsets[leaves[0]]))
		default:
			rest = append(rest, c)
		}
	}
	for i, leaf := range g.leaves {
		g.leaves[i] = push(ctx, leaf, own[i])
	}
	b := &joinBuilder{g: g, rest: rest, at: make([]int, len(g.leaves))}
	n := b.build(ctx)
	moved := func(e expr.Expr) expr.Expr { return plan.Substitute(e, b.translateColumn) }
	for i, c := range above {
		above[i] = moved(c)
	}
	return b.restoreColumns(addFilter(n, above), j.Output, cols)
}

// restoreColumns projects the joined leaves onto the columns of the original join, which are given as expressions over the
// group's row.
func (b *joinBuilder) restoreColumns(n plan.Node, output plan.Output, cols []expr.Expr) plan.Node {
	p := &plan.Project{Output: output, Input: n}
	for _, c := range cols {
		p.Exprs = append(p.Exprs, plan.Substitute(c, b.translateColumn))
	}
	if isIdentity(p) {
		return n
	}
	return p
}

// joinBuilder joins a group's leaves.
type joinBuilder struct {
	g    *joinGroup
	rest []expr.Expr // conditions that were not placed yet
	done []int       // leaves that are joined
	at   []int       // where their columns begin now
}

// translateColumn translates a column of the group's row into the matching column of the leaves that are joined so far.
func (b *joinBuilder) translateColumn(c *expr.Column) expr.Expr {
	leaf := b.g.findLeaf(c.Index)
	c.Index += b.at[leaf] - b.g.offsets[leaf]
	return c
}

func (b *joinBuilder) build(ctx context.Context) plan.Node {
	first := b.chooseFirstLeaf()
	n := b.g.leaves[first]
	b.done = []int{first}
	for len(b.done) < len(b.g.leaves) {
		plan.StopIfCanceled(ctx)
		n = b.add(n, b.chooseNextLeaf())
	}
	return n
}

// add joins another leaf, by the conditions that become computable with that leaf.
func (b *joinBuilder) add(n plan.Node, leaf int) plan.Node {
	b.at[leaf], b.done = len(n.Columns()), append(b.done, leaf)
	ready, rest := split(b.rest, func(c expr.Expr) bool { return !b.waits(c) })
	b.rest = rest
	for i, c := range ready {
		ready[i] = plan.Substitute(c, b.translateColumn)
	}
	return Joined(plan.Inner, n, b.g.leaves[leaf], ready)
}

// chooseFirstLeaf returns the leaf to begin with. It is the leaf whose rows are found most directly, so that the other leaves
// can be looked up from its rows.
func (b *joinBuilder) chooseFirstLeaf() int {
	best := 0
	for i, leaf := range b.g.leaves {
		if classifyAccess(leaf) > classifyAccess(b.g.leaves[best]) {
			best = i
		}
	}
	return best
}

// waits reports whether a condition reads a leaf that is not joined yet.
func (b *joinBuilder) waits(c expr.Expr) bool {
	return slices.ContainsFunc(b.g.findLeaves(c), func(leaf int) bool { return !slices.Contains(b.done, leaf) })
}

// chooseNextLeaf returns the first remaining leaf that an equality connects with the joined leaves, or else the first remaining
// leaf.
func (b *joinBuilder) chooseNextLeaf() int {
	first := -1
	for leaf := range b.g.leaves {
		if slices.Contains(b.done, leaf) {
			continue
		}
		if first < 0 {
			first = leaf
		}
		if slices.ContainsFunc(b.rest, func(c expr.Expr) bool { return b.connects(c, leaf) }) {
			return leaf
		}
	}
	return first
}

// connects reports whether a condition is an equality between a leaf and the leaves that are joined so far.
func (b *joinBuilder) connects(c expr.Expr, leaf int) bool {
	call, ok := c.(*expr.Call)
	if !ok || !call.Func.Hashable() {
		return false
	}
	l, r := b.g.findLeaves(call.Args[0]), b.g.findLeaves(call.Args[1])
	if slices.Contains(l, leaf) {
		l, r = r, l
	}
	return len(r) == 1 && r[0] == leaf && len(l) > 0 && !slices.ContainsFunc(l, func(x int) bool { return !slices.Contains(b.done, x) })
}

// derive adds "b = constant" where there are "a = b" and "a = constant", so that both sides of a join are found by key.
func (g *joinGroup) derive(ctx context.Context) {
	for i := 0; i < len(g.conds); i++ {
		plan.StopIfCanceled(ctx)
		known, ok := g.conds[i].(*expr.Call)
		if !ok || !isSymmetric(known.Func) {
			continue
		}
		column, value := known.Args[0], known.Args[1]
		if isFixedValue(column) {
			column, value = value, column
		}
		if _, ok := column.(*expr.Column); !ok || !isFixedValue(value) {
			continue
		}
		for _, c := range g.conds {
			other, ok := c.(*expr.Call)
			if !ok || other.Func != known.Func {
				continue
			}
			for side := range 2 {
				if !expr.Equal(other.Args[side], column) {
					continue
				}
				if to, ok := other.Args[1-side].(*expr.Column); ok && to.Depth == 0 {
					g.addOnce(&expr.Call{Func: known.Func, Args: []expr.Expr{to, value}, Typ: row.T(row.Bool)})
				}
			}
		}
	}
}

// isSymmetric reports whether f is "=" of one type.
func isSymmetric(f *expr.Func) bool {
	return f.Name == "=" && len(f.Args) == 2 && f.Args[0] == f.Args[1] && f.Hashable()
}

// isFixedValue reports whether an expression reads nothing of the row and is cheap.
func isFixedValue(e expr.Expr) bool {
	switch e := e.(type) {
	case *expr.Const, *expr.Param:
		return true
	case *expr.Column:
		return e.Depth > 0
	case *expr.Cast:
		return isFixedValue(e.Arg)
	}
	return false
}

func (g *joinGroup) addOnce(cond *expr.Call) {
	mirror := &expr.Call{Func: cond.Func, Args: []expr.Expr{cond.Args[1], cond.Args[0]}, Typ: row.T(row.Bool)}
	if !slices.ContainsFunc(g.conds, func(c expr.Expr) bool { return expr.Equal(c, cond) || expr.Equal(c, mirror) }) {
		g.conds = append(g.conds, cond)
	}
}
