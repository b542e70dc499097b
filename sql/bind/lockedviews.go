package bind

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A locking read of a view or subquery locks only the rows of tables behind the rows that it returns. The subquery therefore passes those
// rows on, after its own columns. A leaf is an entry of FROM, and to open it is to replace it by the leaves of its own FROM in this way.
// The plans are changed in place: they belong to the query that is being bound.

// openLeaves replaces each locked leaf of n that is a subquery by the leaves inside it. The plan that it returns begins with the columns of n.
func openLeaves(n plan.Node, leaves []leaf) (_ plan.Node, opened []leaf) {
	if i := slices.IndexFunc(leaves, func(l leaf) bool { return l.node == n }); i >= 0 {
		return n, openLeaf(leaves[i])
	}
	switch n := n.(type) {
	case *plan.Filter:
		n.Input, opened = openLeaves(n.Input, leaves)
	case *plan.Secured:
		n.Input, opened = openLeaves(n.Input, leaves)
	case *plan.Join:
		return openJoin(n, leaves)
	}
	return n, opened
}

// openLeaf returns the leaves inside a leaf, with their places among its columns.
func openLeaf(l leaf) (opened []leaf) {
	l.from = 0
	if l.Relation != nil || l.Lock == plan.NoLock {
		return []leaf{l}
	}
	switch n := l.node.(type) {
	case *plan.Sort:
		n.Input, opened = openAll(n.Input, l.Leaf)
		return opened
	case *plan.Project:
		n.Input, opened = openAll(n.Input, l.Leaf)
		if !slices.ContainsFunc(opened, leaf.locksTable) {
			break
		}
		for i, inner := range opened {
			end := inner.from + len(inner.node.Columns())
			opened[i].from = len(n.Cols)
			n.Cols = slices.Concat(n.Cols, n.Input.Columns()[inner.from:end])
			n.Exprs = slices.Concat(n.Exprs, plan.Identity(n.Input)[inner.from:end])
		}
		return opened
	case *plan.Limit: // a row that is skipped, or no longer matches, must not count
		n.Input = lockInside(n.Input, l.Leaf)
	case *plan.With:
		n.Body = lockInside(n.Body, l.Leaf)
	case *plan.LockRows:
		for _, inner := range n.Leaves {
			inner.Lock, inner.Wait = max(inner.Lock, l.Lock), max(inner.Wait, l.Wait)
		}
	default:
		lockScans(n, l.Lock, l.Wait)
	}
	return []leaf{l}
}

// openAll gives all leaves of n the lock of the leaf around them, and opens them.
func openAll(n plan.Node, around *plan.Leaf) (plan.Node, []leaf) {
	leaves := leavesOf(n)
	lockLeaves(leaves, around.Lock, around.Wait)
	return openLeaves(n, leaves)
}

// openJoin opens both sides of a join, and moves the columns that the left side has gained to the end.
func openJoin(n *plan.Join, leaves []leaf) (plan.Node, []leaf) {
	leftWidth, rightWidth := len(n.Left.Columns()), len(n.Right.Columns())
	var left, right []leaf
	n.Left, left = openLeaves(n.Left, leaves)
	n.Right, right = openLeaves(n.Right, leaves)
	for i := range left {
		if left[i].from >= leftWidth {
			left[i].from += len(n.Right.Columns())
		}
	}
	for i := range right {
		right[i].from += leftWidth
	}
	gained := n.Left.Columns()[leftWidth:]
	n.Cols = slices.Concat(n.Cols, n.Right.Columns()[rightWidth:])
	if len(gained) == 0 {
		return n, append(left, right...)
	}
	ordered := &plan.Project{Output: plan.Output{Cols: slices.Concat(n.Cols, gained)}, Input: n}
	n.Cols = slices.Insert(n.Cols, leftWidth, gained...)
	// The join's row is now (left, gained, right), and ordered turns it into (left, right, gained).
	all, end := plan.Identity(n), leftWidth+len(gained)
	ordered.Exprs = slices.Concat(all[:leftWidth], all[end:], all[leftWidth:end])
	if n.Cond != nil {
		n.Cond = plan.Substitute(n.Cond, func(c *expr.Column) expr.Expr { return ordered.Exprs[c.Index] })
	}
	return ordered, append(left, right...)
}

// lockInside returns n with the locks of the leaf around it, taken for the rows that n returns.
func lockInside(n plan.Node, around *plan.Leaf) plan.Node {
	shown := &plan.Project{Output: plan.Output{Cols: n.Columns()}, Exprs: plan.Identity(n)}
	n, leaves := openAll(n, around)
	if !slices.ContainsFunc(leaves, leaf.locksTable) {
		return n
	}
	for _, l := range leaves {
		l.At, l.Width = l.from, len(l.node.Columns())
	}
	shown.Input = lockRows(n, leaves, withGivenRows(n, leaves))
	return shown
}

// lockScans locks all rows that a subquery reads, because its own rows cannot be traced to rows of tables.
func lockScans(n plan.Node, strength plan.LockStrength, wait plan.WaitPolicy) {
	plan.Walk(n, func(n plan.Node) bool {
		if s, ok := n.(*plan.Scan); ok && s.Relation.Kind == catalog.Table {
			s.Lock, s.Wait = max(s.Lock, strength), max(s.Wait, wait)
		}
		return true
	})
}
