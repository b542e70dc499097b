package physical

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/statistics"
)

// chooseInverted returns the cheapest way to find candidate rows in a gin index, or nil. All conjuncts are checked on
// the candidates.
func (p *planner) chooseInverted(s *plan.Scan, conjuncts []expr.Expr, w want) (best *access) {
	rel := s.Relation
	for i := range rel.Indexes {
		x := &rel.Indexes[i]
		if !x.Inverted || w.order != nil || !plan.ProgramOf(rel).Serves(x, p.hasDefaults) {
			continue
		}
		r, share := &Range{Index: x, Rest: expr.Conjunction(conjuncts)}, 1.0
		for _, c := range conjuncts {
			if match, ok := plan.InvertedCondition(rel, x, c, isFixed); ok {
				r.Contains, share = append(r.Contains, match), min(share, p.estimateSearchShare(s, c.(*expr.Call)))
			}
		}
		if r.Contains != nil && p.includes(rel, x, conjuncts) && p.isReadable(rel, x) {
			best = best.pickCheaper(&access{ranges: []*Range{r}, cost: 2*seekCost + p.estimateSize(rel)*share*w.fraction*(entryCost+fetchCost)})
		}
	}
	return best
}

// estimateSearchShare estimates the selectivity of an operator that a gin index serves, such as containment. If the searched
// value is common, another plan may be faster than the index. So where a query has alternatives, the condition is
// tried on sample values of the column.
func (p *planner) estimateSearchShare(in plan.Node, call *expr.Call) float64 {
	s, ok := in.(*plan.Scan)
	if !ok || !p.alternatives || !searches(s, []expr.Expr{call}) {
		return rareShare
	}
	side := 0 // the argument that is the indexed column
	if isFixed(call.Args[0]) {
		side = 1
	}
	place, _ := findPlace(s.Relation, call.Args[side])
	value := p.compileKnown(call.Args[1-side])
	if value == nil {
		return rareShare
	}
	holds := call.Func.Bind([]row.Type{call.Args[0].Type(), call.Args[1].Type()}, call.Typ)
	return p.estimateShare(question{rel: s.Relation, place: place, kind: "search", a: call}, rareShare, func(env Environment, c *statistics.Column) (share float64) {
		args, ok := make([]row.Value, 2), false
		args[1-side], ok = value(env)
		for _, example := range c.Examples {
			args[side] = example
			if ok && !args[0].IsNull() && !args[1].IsNull() {
				v, err := holds(env.Context(), args)
				share += number(err == nil && !v.IsNull() && v.Bool()) / float64(len(c.Examples))
			}
		}
		return max(share, rareShare)
	})
}

// searches reports whether a gin index serves one of the conjuncts.
func searches(s *plan.Scan, conjuncts []expr.Expr) bool {
	for i := range s.Relation.Indexes {
		for _, c := range conjuncts {
			if _, ok := plan.InvertedCondition(s.Relation, &s.Relation.Indexes[i], c, isFixed); ok {
				return true
			}
		}
	}
	return false
}
