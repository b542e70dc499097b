package physical

import (
	"math"
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxReordered is the most inputs and conditions whose order is chosen by cost.
const maxReordered = 32

// search compares the orders of a group of inner joins. It starts once from each input, and adds the cheapest next
// input until all inputs are joined.
type search struct {
	*planner
	inputs  []plan.Node
	offsets []int  // where the columns of each input begin in the joined row
	edges   []edge // the join conditions
	// whole has the cost of reading each input completely. lookups has the cost of finding one row's partners in an input. Its key is
	// the number of that input, and a bit mask of the edges that are used.
	whole   []float64
	lookups map[[2]uint64]float64
}

// reorderJoins plans a tree of inner joins in its cheapest order. chosen is false if the planner may not choose the
// order.
func (p *planner) reorderJoins(j *plan.Join, w want) (_ *option, chosen bool) {
	if p.env == nil || p.settled[j] || p.work > 20*maxWork {
		return nil, false
	}
	group := optimize.GroupOf(j)
	if group == nil || len(group.Inputs()) > maxReordered || len(group.Conditions()) > 2*maxReordered || readsCatalog(j) {
		return nil, false
	}
	s := &search{planner: p, inputs: group.Inputs(), lookups: map[[2]uint64]float64{}}
	s.edges = p.describeEdges(s.inputs, group.Conditions())
	offset := 0
	for _, in := range s.inputs {
		s.offsets, offset = append(s.offsets, offset), offset+len(in.Columns())
		s.whole = append(s.whole, p.plan(in, all(plan.AllColumns(in))).cost)
	}
	order := s.chooseOrder(group, w)
	if order == nil {
		return nil, true
	}
	n := group.InOrder(order)
	for at := n; !slices.Contains(s.inputs, at); at = at.Inputs()[0] { // Planning the new joins must not reorder them again.
		p.settled[at] = true
	}
	return p.plan(n, w), true
}

// readsCatalog reports whether a plan reads a relation whose size is not known.
func readsCatalog(n plan.Node) (found bool) {
	plan.Walk(n, func(n plan.Node) bool {
		if s, ok := n.(*plan.Scan); ok && (s.Relation.Kind == catalog.System || s.Relation.Kind == catalog.Raw) {
			found = true
		}
		return !found
	})
	return found
}

// chooseOrder returns the cheapest order, or nil if none provides the wanted order of rows.
func (s *search) chooseOrder(group *optimize.JoinGroup, w want) (order []int) {
	least := math.Inf(1)
	for first, in := range s.inputs {
		if first > 0 && optimize.Presorted(s.inputs[0]) {
			break // the rows of a sorted subquery keep their order
		}
		own := want{need: plan.AllColumns(in), fraction: w.fraction}
		own.order, own.partial = mapOrder(w, func(column int) expr.Expr {
			if at := group.Column(column) - s.offsets[first]; at >= 0 && at < len(in.Columns()) {
				return plan.ColumnAt(in, at)
			}
			return nil
		})
		start := s.whole[first]
		if own.order != nil && len(own.order) == 0 {
			continue
		} else if own.order != nil || w.fraction < 1 {
			o := s.plan(in, own)
			if o == nil {
				continue
			}
			start = o.cost
		}
		if from, cost := s.orderFrom(first, w.fraction); order == nil || isClearlyLess(start+cost, least) {
			order, least = from, start+cost
		}
	}
	return order
}

// orderFrom returns the order that starts with an input, and the cost of its joins.
func (s *search) orderFrom(first int, fraction float64) (order []int, total float64) {
	order = []int{first}
	done, rows := uint64(1)<<first, s.estimateRows(s.inputs[first])
	for len(order) < len(s.inputs) {
		next, least, cost, after := -1, 0.0, 0.0, 0.0
		for i := range s.inputs {
			if done&(1<<i) != 0 {
				continue
			}
			c, r, connected := s.add(done, i, rows, fraction)
			rank := c + r*fraction*getCost*float64(len(s.inputs)-len(order)-1) // later joins pay for each row
			if !connected && s.estimateRows(s.inputs[i]) > 1 {                 // A cross product comes last.
				rank = rank*1e3 + 1e6
			}
			if next < 0 || isClearlyLess(rank, least) {
				next, least, cost, after = i, rank, c, r
			}
		}
		order, done, rows, total = append(order, next), done|1<<next, after, total+cost
	}
	return order, total
}

// add estimates the join of one more input to the rows of the inputs in the bit mask done. after is the number of joined rows, and
// connected says that a condition links the input to the others.
func (s *search) add(done uint64, input int, rows, fraction float64) (cost, after float64, connected bool) {
	bit, size := uint64(1)<<input, s.estimateRows(s.inputs[input])
	var edges []edge
	var set uint64
	for i, e := range s.edges {
		if e.inputs&bit != 0 && e.inputs&^(done|bit) == 0 {
			edges, set = append(edges, e), set|1<<i
		}
	}
	share, keys := estimateJoinShare(edges, bit)
	probes := max(1, rows*fraction)
	cost = s.whole[input] + size*hashCost + probes*estimateProbe(keys > 0, size)
	if edges != nil && probes*getCost < cost {
		cost = min(cost, probes*s.estimateLookup(input, set, edges))
	}
	after = min(max(1, rows*size*share), 1e18)
	return cost + after*fraction*joinedCost, after, edges != nil
}

func (s *search) estimateLookup(input int, set uint64, edges []edge) float64 {
	key, in := [2]uint64{uint64(input), set}, s.inputs[input]
	cost, known := s.lookups[key]
	if known {
		return cost
	}
	cost = math.Inf(1)
	if hasIndex(in) && s.canAffordAlternative(in) && isRepeatable(in) {
		var conds []expr.Expr
		for _, e := range edges {
			if !expr.HasSubquery(e.cond) {
				conds = append(conds, e.cond)
			}
		}
		cost = openCost + s.plan(parameterize(in, s.offsets[input], conds), all(plan.AllColumns(in))).cost
	}
	s.lookups[key] = cost
	return cost
}
