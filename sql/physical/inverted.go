package physical

import (
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// bestInverted returns the cheapest way to find candidates in a gin index, or nil. All conjuncts are checked on them.
func (p *planner) bestInverted(s *plan.Scan, conjuncts []expr.Expr, w want) (best *access) {
	rel := s.Relation
	for i := range rel.Indexes {
		x := &rel.Indexes[i]
		if !x.Inverted || w.order != nil || !plan.ProgramOf(rel).Serves(x) {
			continue
		}
		r, share := &Range{Index: x, Rest: expr.Conjunction(conjuncts)}, 1.0
		for _, c := range conjuncts {
			if match, ok := plan.InvertedCondition(rel, x, c, fixed); ok {
				r.Contains, share = append(r.Contains, match), searchShare
			}
		}
		if r.Contains != nil && p.includes(rel, x, conjuncts) && p.readable(rel, x) {
			best = best.cheaper(&access{ranges: []*Range{r}, cost: 2*seekCost + p.size(rel)*share*w.fraction*(entryCost+fetchCost)})
		}
	}
	return best
}

// searches reports whether a gin index serves one of the conjuncts.
func searches(s *plan.Scan, conjuncts []expr.Expr) bool {
	for i := range s.Relation.Indexes {
		for _, c := range conjuncts {
			if _, ok := plan.InvertedCondition(s.Relation, &s.Relation.Indexes[i], c, fixed); ok {
				return true
			}
		}
	}
	return false
}
