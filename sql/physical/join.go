package physical

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// planJoin plans a join. Inner joins are reordered by cost. A right or semi join may start from its right side instead, if that is clearly
// cheaper.
func (p *planner) planJoin(j *plan.Join, w want) *option {
	w.top = nil
	if o, chosen := p.reorderJoins(j, w); chosen {
		return o
	}
	best := p.planLeftFirst(j, w)
	mayStartFromRight := !j.Lateral && (j.Kind == plan.Right || j.Kind == plan.Semi)
	if p.env == nil || !mayStartFromRight || !p.canAffordAlternative(j) || !hasIndex(j.Left) {
		return best
	}
	var other plan.Node
	if j.Kind == plan.Right {
		other = swapSides(j, plan.Left, j.Right, len(j.Cols))
	} else if best == nil || isClearlyLess(p.estimateRows(j.Right)*w.fraction*getCost, best.cost) {
		other = p.joinFromDistinctKeys(j)
	}
	if other == nil {
		return best
	}
	if o := p.plan(other, w); o != nil && (best == nil || isClearlyLess(o.cost, best.cost)) {
		return o
	}
	return best
}

// isClearlyLess reports whether a cost justifies leaving the order in which a query was written.
func isClearlyLess(cost, written float64) bool { return cost < 0.8*written-2*seekCost }

// swapSides replaces the right side of j by side, and makes side the left input of the new join. The result has the
// given number of j's leading columns, in j's order.
func swapSides(j *plan.Join, kind plan.JoinKind, side plan.Node, columns int) plan.Node {
	width, sideWidth := len(j.Left.Columns()), len(side.Columns())
	moved := func(c *expr.Column) expr.Expr {
		if c.Index < width {
			c.Index += sideWidth
		} else {
			c.Index -= width
		}
		return c
	}
	var conds []expr.Expr
	for _, c := range j.Conditions() {
		conds = append(conds, plan.Substitute(c, moved))
	}
	out := &plan.Project{Output: j.Output, Input: optimize.Joined(kind, side, j.Left, conds)}
	for i := range columns {
		out.Exprs = append(out.Exprs, moved(plan.ColumnAt(j, i)))
	}
	return out
}

// joinFromDistinctKeys turns a semi join into an inner join that starts from the distinct keys of its right side, or returns nil.
func (p *planner) joinFromDistinctKeys(j *plan.Join) plan.Node {
	hasOnlyKeys := j.Cond == nil && len(j.RightKeys) > 0
	isUnhashable := func(f *expr.Func) bool { return !f.Hashable() }
	if !hasOnlyKeys || optimize.Presorted(j.Left) || slices.ContainsFunc(j.Eq, isUnhashable) {
		return nil
	}
	keys := &plan.Project{Input: j.Right, Exprs: j.RightKeys}
	for _, e := range j.RightKeys {
		keys.Cols = append(keys.Cols, plan.Column{Type: e.Type()})
	}
	byKeys := *j
	byKeys.Right, byKeys.RightKeys = keys, plan.Identity(keys)
	out := swapSides(&byKeys, plan.Inner, &plan.Distinct{Input: keys}, len(j.Cols))
	p.settled[out.Inputs()[0]] = true
	return out
}

// planLeftFirst plans a join that reads its left side once. It finds the partners of each left row in a hash table of the right side, or by
// a lookup, which runs the right side again for that row. Where both may pay, the join is Adaptive: it begins with lookups, and builds the
// hash table once they have cost Patience.
func (p *planner) planLeftFirst(j *plan.Join, w want) *option {
	width, keepsUnmatchedRight := len(j.Left.Columns()), j.Kind == plan.Right || j.Kind == plan.Full
	needs := plan.InputNeeds(j, w.need)
	lw := want{need: needs[0], fraction: w.fraction}
	lw.order, lw.partial = mapOrder(w, func(column int) expr.Expr {
		if column < width {
			return plan.ColumnAt(j, column)
		}
		return nil
	})
	ordered := w.order != nil
	if ordered {
		// Lookups keep the order of the left rows, but run the right side many times and never see its unmatched rows.
		mayKeepOrder := len(lw.order) > 0 && !keepsUnmatchedRight && (j.Lateral || isRepeatable(j.Right))
		if !mayKeepOrder {
			return nil
		}
	}
	left := p.plan(j.Left, lw)
	if left == nil {
		return nil
	}
	// probes are the left rows that are read, and made the joined rows.
	probes, made := max(1, p.estimateRows(j.Left)*w.fraction), p.estimateRows(j)*w.fraction
	if j.Lateral {
		right := p.plan(j.Right, all(needs[1]))
		right.cost = probes * (openCost + right.cost)
		o := p.placeOver(j, made, joinedCost, left, right)
		o.sorted = left.sorted
		return o
	}
	right := p.plan(j.Right, all(needs[1]))
	build := right.cost + p.estimateRows(j.Right)*hashCost
	hash := p.placeOver(j, made, joinedCost, left, right)
	hash.cost += build - right.cost + probes*estimateProbe(len(j.LeftKeys) > 0, p.estimateRows(j.Right))
	hash.sorted = left.sorted
	if keepsUnmatchedRight || !ordered && !p.mayTryLookups(j.Right) {
		return hash
	}
	lookups, each := p.planLookups(j, w.need, left, probes, made)
	if each > build/2 && !ordered {
		return hash
	}
	a := &Adaptive{Lookups: lookups.node.(*plan.Join), Hash: hash.node.(*plan.Join), Ordered: ordered, Patience: 2 * build}
	best := lookups
	if each > build/2 {
		best, a.Patience = hash, 0
	} else if hash.cost < lookups.cost {
		best, a.Patience = hash, build/10 // in case that there are far fewer left rows
	}
	if len(j.LeftKeys) == 0 && best == lookups {
		return lookups // without keys, the other method compares all pairs
	}
	p.step(lookups.node).Rows, p.step(hash.node).Rows = p.estimateRows(j), p.estimateRows(j)
	p.step(best.node).Adaptive = a
	return best
}

// mayTryLookups reports whether it is possible and worthwhile to plan the right side of a join as a lookup for each left row.
func (p *planner) mayTryLookups(right plan.Node) bool {
	return hasIndex(right) && p.canAffordAlternative(right) && isRepeatable(right)
}

// estimateProbe returns the cost of finding one row's partners among rows in memory.
func estimateProbe(hashed bool, rows float64) float64 {
	if hashed {
		return probeCost
	}
	return rows * (joinedCost + exprCost)
}

// planLookups makes the lateral form of a join, and returns the cost of one lookup too.
func (p *planner) planLookups(j *plan.Join, need []bool, left *option, probes, made float64) (o *option, each float64) {
	width := len(j.Left.Columns())
	var inner, rest []expr.Expr
	for _, c := range j.Conditions() {
		if expr.HasSubquery(c) || plan.Volatile(c) || !plan.ReadsFrom(width, []expr.Expr{c}) {
			rest = append(rest, c)
		} else {
			inner = append(inner, c)
		}
	}
	lateral := &plan.Join{Output: j.Output, Kind: j.Kind, Left: j.Left, Right: j.Right, Cond: expr.Conjunction(rest)}
	w := all(plan.InputNeeds(lateral, need)[1])
	lateral.Lateral, lateral.Right = true, parameterize(j.Right, width, inner)
	if (j.Kind == plan.Semi || j.Kind == plan.Anti) && rest == nil { // The first row of a lookup decides.
		w.fraction = 1 / p.estimateRows(lateral.Right)
	}
	right := p.plan(lateral.Right, w)
	each = openCost + right.cost
	right.cost = probes * each
	o = p.placeOver(lateral, made, joinedCost, left, right)
	o.sorted = left.sorted
	return o, each
}

// parameterize turns an input of a join into the right side of a lateral join, with conds pushed into that side. The
// conditions have no subquery, and read a row in which the input's columns begin at offset.
func parameterize(input plan.Node, offset int, conds []expr.Expr) plan.Node {
	end := offset + len(input.Columns())
	inside := make([]expr.Expr, len(conds))
	for i, cond := range conds {
		inside[i] = expr.Rewrite(cond, func(e expr.Expr) expr.Expr {
			c, ok := e.(*expr.Column)
			if !ok {
				return e
			}
			moved := *c
			if c.Depth == 0 && c.Index >= offset && c.Index < end {
				moved.Index -= offset
			} else {
				moved.Depth++
			}
			return &moved
		})
	}
	return optimize.Narrowed(input, 1, inside)
}

// hasIndex reports whether conditions on a plan's rows might bound a scan in it.
func hasIndex(n plan.Node) (found bool) {
	plan.Walk(n, func(n plan.Node) bool {
		s, ok := n.(*plan.Scan)
		_, limits := n.(*plan.Limit) // no condition can be pushed below a limit
		found = found || ok && isSearchable(s.Relation.AsTable())
		return !found && !limits
	})
	return found
}

// isRepeatable reports whether a plan may run any number of times, or not at all.
func isRepeatable(n plan.Node) bool {
	ok := !plan.Volatile(&expr.Subquery{Plan: n})
	plan.EachNode(n, func(n plan.Node) {
		_, locks := n.(*plan.LockRows)
		_, opaque := n.(Opaque)
		ok = ok && !locks && !opaque && !plan.Modifies(n)
	})
	return ok
}
