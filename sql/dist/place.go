package dist

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file decides where each operator of a plan can run, from the bottom up. An operator over sharded rows stays in the shards if no row
// of its result needs rows of two shards, as for a filter, or a grouping by the shard key. The zero placement means the coordinator.

// Site says where the rows of a relation or a sub-plan are.
type Site uint8

// The sites.
const (
	Coordinator Site = iota // only the node with the statement can compute them
	Anywhere                // every node computes the same rows
	Shards                  // they are the rows that all shards compute, together
)

// placement is a Site with what is known of rows in Shards.
type placement struct {
	site Site
	// keys are columns that equal the shard key, which partitions maps to the partition of each row.
	keys       []int
	partitions catalog.Placement
	// only are the partitions that may have rows; nil: all.
	only []int32
}

// isKey reports whether e is the shard key of the row at a depth.
func (p placement) isKey(e expr.Expr, depth int) bool {
	c, ok := withoutWidening(e).(*expr.Column)
	return ok && c.Depth == depth && slices.Contains(p.keys, c.Index)
}

func (p placement) hasKey(list []expr.Expr) bool {
	return slices.ContainsFunc(list, func(e expr.Expr) bool { return p.isKey(e, 0) })
}

// through returns the placement of rows that are computed from these.
func (p placement) through(outputs []expr.Expr) placement {
	out := p
	out.keys = nil
	for i, e := range outputs {
		if p.isKey(e, 0) {
			out.keys = append(out.keys, i)
		}
	}
	return out
}

// placer finds the placements of sub-plans.
type placer struct {
	site func(*plan.Scan) Site
	// keyed reports whether the rows of one shard key of a relation are in one partition.
	keyed func(*catalog.Relation) bool
	// values evaluates constants. It is nil for a materialized view, which each node binds for itself and whose rows have no order.
	values *expr.Ctx
	// byKey is set once a decision has relied on the shard key.
	byKey bool
	// staging is set while a view is divided into two stages (catalog.Stage). released is set while a view is divided as earlier releases
	// did, which merge partial results at each read (catalog.Spread.Merged).
	staging, released bool
}

// relies returns its argument, a test of the shard key. If the test holds, it records that the placement depends on that key.
func (p *placer) relies(holds bool) bool {
	p.byKey = p.byKey || holds
	return holds
}

// place returns where n can run. If n is a subquery or the right side of a lateral join, outer has the placements of the surrounding rows,
// innermost last.
func (p *placer) place(n plan.Node, outer []placement) placement {
	switch n := n.(type) {
	case *plan.Scan:
		return p.scan(n)
	case *plan.Values, *plan.Function:
		return p.evaluated(n, placement{site: Anywhere}, outer)
	case *plan.Join:
		return p.join(n, outer)
	case *plan.SetOperation:
		return p.setOperation(n, p.place(n.Left, outer), p.place(n.Right, outer))
	case *plan.Filter, *plan.Project, *plan.ProjectSet, *plan.Secured, *plan.Aggregate, *plan.Window, *plan.Distinct, *plan.Sort, *plan.Limit, *plan.GapFill:
		switch in := p.evaluated(n, p.place(n.Inputs()[0], outer), outer); {
		case in.site == Shards:
			return p.inShards(n, in, outer)
		case in.site == Anywhere && (!arbitrary(n) || forShardRow(n, outer)):
			return in
		}
	case *plan.Match: // each shard of a view searches its own partitions, but a ticket cannot carry the operator
		in := p.evaluated(n, p.place(n.Input, outer), outer)
		if p.values != nil {
			break
		}
		if in.site == Anywhere || in.site == Shards && p.relies(in.hasKey(n.PartitionBy)) {
			return in
		}
	}
	return placement{}
}

func (p *placer) scan(n *plan.Scan) placement {
	out, rel := placement{site: p.site(n)}, n.Relation
	if out.site != Shards || !p.keyed(rel) {
		return out
	}
	if column, by := rel.Placement(); column >= 0 {
		out.keys, out.partitions = []int{column}, by
	}
	return out
}

// evaluated returns in, the placement of the input of n, if workers can evaluate the expressions of n. Otherwise it returns the
// coordinator.
func (p *placer) evaluated(n plan.Node, in placement, outer []placement) placement {
	needsCoordinator := func(e expr.Expr) bool { return !p.portable(e, in, outer) }
	if in.site == Coordinator || !p.portableCalls(n) || slices.ContainsFunc(plan.Exprs(n), needsCoordinator) {
		return placement{}
	}
	return in
}

// forShardRow reports whether n runs for each outer row of a shard, so that only one node computes each of its results.
func forShardRow(n plan.Node, outer []placement) bool {
	for i, o := range outer {
		if o.site == Shards && plan.Reaches(n, len(outer)-i) {
			return true
		}
	}
	return false
}

// arbitrary reports whether two nodes may compute different rows from the same input.
func arbitrary(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Limit, *plan.Window:
		return true
	case *plan.Distinct:
		return n.On != nil
	case *plan.Aggregate:
		return slices.ContainsFunc(n.Calls, func(c plan.AggregateCall) bool {
			return strings.HasSuffix(c.Func.Name, "_agg") || c.Func.Name == "any_value"
		})
	}
	return false
}

// inShards places an operator over one input that is in the shards.
func (p *placer) inShards(n plan.Node, in placement, outer []placement) placement {
	local := false
	switch n := n.(type) {
	case *plan.Filter:
		if p.relies(boundToOuter(n.Cond, in, outer)) {
			return placement{site: Anywhere} // the shard of the outer row has all rows that pass
		}
		in.only, local = both(in.only, p.narrow(n.Cond, in)), true
	case *plan.Secured:
		local = true
	case *plan.Project, *plan.ProjectSet:
		return in.through(plan.Exprs(n))
	case *plan.Aggregate:
		if p.staging && n.Panes && !in.hasKey(n.Groups) { // the windows above merge the panes of each shard
			return in.through(n.Groups)
		}
		local, in = p.relies(n.Sets == nil && in.hasKey(n.Groups)), in.through(n.Groups)
	case *plan.Window:
		local = p.relies(!slices.ContainsFunc(n.Calls, func(c plan.WindowCall) bool { return !in.hasKey(c.PartitionBy) }))
	case *plan.Distinct:
		local = p.relies(n.On == nil && len(in.keys) > 0 || in.hasKey(n.On))
	case *plan.GapFill:
		local = p.values == nil && p.relies(slices.ContainsFunc(n.Series, func(i int) bool { return slices.Contains(in.keys, i) }))
	case *plan.Sort:
		local = p.values == nil && !p.staging
	}
	if !local {
		return placement{}
	}
	return in
}

// boundToOuter reports whether a condition equates the shard key with that of an outer row.
func boundToOuter(cond expr.Expr, in placement, outer []placement) bool {
	for _, term := range expr.Conjuncts(cond) {
		eq := expr.CallOf(term, "=")
		for i := 0; eq != nil && i < len(outer); i++ {
			o, depth := outer[i], len(outer)-i
			areKeys := func(own, other expr.Expr) bool { return in.isKey(own, 0) && o.isKey(other, depth) }
			a, b := eq.Args[0], eq.Args[1]
			if o.partitions == in.partitions && (areKeys(a, b) || areKeys(b, a)) {
				return true
			}
		}
	}
	return false
}

func (p *placer) join(n *plan.Join, outer []placement) placement {
	left, around := p.place(n.Left, outer), outer
	if left.site == Coordinator {
		return placement{}
	}
	if n.Lateral {
		around = append(slices.Clip(outer), left)
	}
	right, width := p.place(n.Right, around), len(n.Left.Columns())
	if right.site == Coordinator || p.evaluated(n, placement{site: Anywhere}, outer).site == Coordinator {
		return placement{}
	}
	keepsLeft, keepsRight := n.Kind != plan.Inner && n.Kind != plan.Right, n.Kind == plan.Right || n.Kind == plan.Full
	out := left
	switch {
	case left.site == Anywhere && right.site == Anywhere:
		return left
	case left.site == Anywhere && keepsLeft, right.site == Anywhere && keepsRight: // each shard would return the rows that it finds no partner for
		return placement{}
	case left.site == Anywhere:
		out = right
	case right.site == Anywhere:
	case !p.relies(together(n, left, right)):
		return placement{}
	case n.Kind == plan.Inner:
		out.only = both(left.only, right.only)
	case keepsRight:
		out.only = either(left.only, right.only)
	}
	out.keys = nil
	if !keepsRight {
		out.keys = slices.Clone(left.keys)
	}
	for i := 0; !keepsLeft && i < len(right.keys); i++ {
		out.keys = append(out.keys, width+right.keys[i])
	}
	for i := 0; n.Kind == plan.Inner && i < len(n.LeftKeys); i++ {
		out.keys = withEqual(out.keys, n.Eq[i], n.LeftKeys[i], plan.Shift(n.RightKeys[i], width))
	}
	return out
}

// together reports whether the rows that a join pairs are in one partition.
func together(n *plan.Join, left, right placement) bool {
	for i := range n.LeftKeys {
		if n.Eq[i].Name == "=" && left.isKey(n.LeftKeys[i], 0) && right.isKey(n.RightKeys[i], 0) {
			return left.partitions == right.partitions
		}
	}
	return false
}

// withEqual adds to keys a column that equals one of them.
func withEqual(keys []int, eq *expr.Func, a, b expr.Expr) []int {
	x, isColumn := withoutWidening(a).(*expr.Column)
	y, alsoColumn := withoutWidening(b).(*expr.Column)
	areOwnColumns := isColumn && alsoColumn && x.Depth == 0 && y.Depth == 0
	if !areOwnColumns || eq.Name != "=" || keyClass(x.Typ) != keyClass(y.Typ) {
		return keys
	}
	if slices.Contains(keys, x.Index) || slices.Contains(keys, y.Index) {
		return append(keys, x.Index, y.Index)
	}
	return keys
}

func (p *placer) setOperation(n *plan.SetOperation, left, right placement) placement {
	if left.site != right.site {
		return placement{}
	}
	out := placement{site: left.site, partitions: left.partitions, only: either(left.only, right.only)}
	for _, k := range left.keys {
		if left.partitions == right.partitions && slices.Contains(right.keys, k) {
			out.keys = append(out.keys, k)
		}
	}
	// Every operation but UNION ALL compares rows, so equal rows must be in the same shard.
	isUnionAll := n.Kind == plan.Union && n.All
	if out.site == Shards && !isUnionAll && !p.relies(len(out.keys) > 0) {
		return placement{}
	}
	return out
}
