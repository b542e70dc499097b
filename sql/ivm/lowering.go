package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file rewrites plan nodes into equivalent nodes before they are compiled. Most rewrites are for final views (emit =
// 'on_window_close'), and choose a form whose operator can wait for the watermark and then emit each row once, such as GROUP BY for
// DISTINCT.

// lower rewrites the node n, but not its inputs, into equivalent nodes for which a circuit has operators. The result is cached, so that the
// derivation of properties and the compilation see the same nodes.
func (d *deriver) lower(n plan.Node) plan.Node {
	if d.lowered[n] != nil {
		return d.lowered[n]
	}
	if s, ok := n.(*plan.Secured); ok { // A Secured node is only a barrier for the optimizer, and computes nothing.
		return d.lower(s.Input)
	}
	// Unnest turns the subqueries in the node's expressions into joins below it.
	low := optimize.Unnest(n)
	if d.mayAwaitWatermark() {
		switch x := low.(type) {
		case *plan.Distinct:
			if x.On == nil {
				low = d.asGroups(x)
			} else {
				low = d.asRanking(x)
			}
		case *plan.Window:
			low = d.splitWindows(x)
		case *plan.Join:
			low = d.withFinalRowsLeft(x)
		}
	}
	d.lowered[n] = low
	return low
}

// asGroups writes DISTINCT as GROUP BY, if the watermark closes those groups.
func (d *deriver) asGroups(n *plan.Distinct) plan.Node {
	groups := &plan.Aggregate{Output: plan.Output{Cols: n.Columns()}, Input: n.Input, Groups: plan.Identity(n.Input)}
	if d.watermarkSemantics && d.closesGroups(groups) {
		return groups
	}
	return n
}

// withRowNumber adds row_number() to the rows of a node.
func withRowNumber(input plan.Node, partitionBy []expr.Expr, order []plan.SortKey) *plan.Window {
	call := plan.WindowCall{Func: expr.Lookup("row_number"), PartitionBy: partitionBy, OrderBy: order, Frame: plan.Frame{End: plan.Bound{Kind: plan.CurrentRow}}, Typ: row.T(row.Int8)}
	return &plan.Window{Output: plan.WithColumn(input, "", call.Typ), Input: input, Calls: []plan.WindowCall{call}}
}

// inTimeOrder rewrites a query that ends with ORDER BY an event time, so that the view emits its rows in that order. It replaces the Sort with
// an unused row_number() over the same order, whose operator holds rows until the watermark has passed them. It changes nothing if an
// operator below the Sort already waits for the watermark.
func (d *deriver) inTimeOrder(n plan.Node) plan.Node {
	switch n := n.(type) {
	case *plan.Project, *plan.With:
		return n.WithInputs([]plan.Node{d.inTimeOrder(n.Inputs()[0])})
	case *plan.Sort:
		if w := withRowNumber(n.Input, nil, n.Keys); !d.propertiesOf(n.Input).awaitedWatermark && d.finalWindow(w) != nil {
			return &plan.Project{Output: plan.Output{Cols: n.Columns()}, Input: w, Exprs: plan.Identity(n.Input)}
		}
	}
	return n
}

// asRanking rewrites DISTINCT ON as a filter row_number() = 1, if that function can wait for the watermark and then never retract a row.
func (d *deriver) asRanking(n *plan.Distinct) plan.Node {
	input, order := sortedInput(n.Input)
	order = slices.DeleteFunc(slices.Clone(order), func(k plan.SortKey) bool { return containsExpr(n.On, k.Expr) })
	w := withRowNumber(input, n.On, order)
	if d.finalWindow(w) == nil {
		return n
	}
	first := &plan.Filter{Input: w, Cond: expr.Apply("=", plan.ColumnAt(w, len(input.Columns())), expr.Bigint(1))}
	return &plan.Project{Output: plan.Output{Cols: n.Columns()}, Input: first, Exprs: plan.Identity(input)}
}

// splitWindows rewrites a Window node with several different OVER clauses into a chain of nodes, one for each clause. The clauses that make a
// row wait for later rows come last, because their output has no event time that another clause could wait for.
func (d *deriver) splitWindows(n *plan.Window) plan.Node {
	var windows [][]int // the calls of each window
	for i := range n.Calls {
		at := slices.IndexFunc(windows, func(calls []int) bool { return identifyWindow(&n.Calls[calls[0]]) == identifyWindow(&n.Calls[i]) })
		if at < 0 {
			at, windows = len(windows), append(windows, nil)
		}
		windows[at] = append(windows[at], i)
	}
	// Splitting has no use with a single OVER clause, or if the input has no event-time columns.
	if len(windows) == 1 || len(d.propertiesOf(n.Input).columns) == 0 {
		return n
	}
	width := len(n.Input.Columns())
	over := func(input plan.Node, calls []int) *plan.Window {
		w := &plan.Window{Output: plan.Output{Cols: slices.Clone(input.Columns())}, Input: input}
		for _, i := range calls {
			w.Cols, w.Calls = append(w.Cols, n.Cols[width+i]), append(w.Calls, n.Calls[i])
		}
		return w
	}
	// delay ranks a window by how long it holds rows back. A window that no watermark makes final ranks last.
	delay := func(calls []int) int {
		switch w := d.finalWindow(over(n.Input, calls)); {
		case w == nil:
			return 3
		case w.followingRows > 0:
			return 2
		case w.awaitsWholePartition:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(windows, func(a, b []int) int { return delay(a) - delay(b) })
	top, exprs := n.Input, plan.Identity(n)
	for _, calls := range windows {
		first := len(top.Columns())
		top = over(top, calls)
		for k, i := range calls {
			exprs[width+i] = plan.ColumnAt(top, first+k)
		}
	}
	return &plan.Project{Output: n.Output, Input: top, Exprs: exprs}
}

// withFinalRowsLeft swaps the sides of a join if the left side is a changing relation and the right side has rows that a watermark has made
// final. Such a join becomes an op.Lookup, which needs the changing relation on the right.
func (d *deriver) withFinalRowsLeft(n *plan.Join) plan.Node {
	canSwap := !n.Lateral && (n.Kind == plan.Inner || n.Kind == plan.Right)
	if !canSwap || !d.joinsAsOfEmit(n.Right, n.Left) {
		return n
	}
	p, left, right := partsOf(n), len(n.Left.Columns()), len(n.Right.Columns())
	j := &plan.Join{Output: plan.Output{Cols: slices.Concat(n.Cols[left:], n.Cols[:left])}, Left: n.Right, Right: n.Left, LeftKeys: p.right, RightKeys: p.left}
	if n.Kind == plan.Right {
		j.Kind = plan.Left
	}
	// exchanged has, for each column of n, a reference to its place in the swapped join j.
	exchanged := plan.Identity(j)
	exchanged = slices.Concat(exchanged[right:], exchanged[:right])
	if p.cond != nil {
		j.Cond = plan.Substitute(p.cond, func(c *expr.Column) expr.Expr { return exchanged[c.Index] })
	}
	return &plan.Project{Output: n.Output, Input: j, Exprs: exchanged}
}

// rankBound recognizes a filter such as WHERE row_number() <= k that should become a top-k. It returns nil if the watermark makes the ranks
// final, because a top-k would retract rows.
func (d *deriver) rankBound(n *plan.Filter) *rankBound {
	if b := rankBoundOf(n); b != nil && d.finalWindow(b.window) == nil {
		return b
	}
	return nil
}
