package physical

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Places finds rows by their ctid. A ctid is a hash of the key, so the executor looks its key up in expr.RowPlaces. If the session has not
// computed one of the values recently, the executor reads the whole relation and evaluates Test instead.
type Places struct {
	Match
	Test expr.Expr
}

// findPlaces returns the ctid values that a condition asks for, or nil.
func findPlaces(rel *catalog.Relation, cond expr.Expr) *Places {
	switch e := cond.(type) {
	case *expr.Call:
		for side := 0; e.Func.Name == "=" && side < len(e.Args); side++ {
			if isPlace(rel, e.Args[side]) && isFixed(e.Args[1-side]) {
				return &Places{Match{Value: e.Args[1-side]}, cond}
			}
		}
	case *expr.AnyAll:
		if !e.All && e.Op.Name == "=" && isPlace(rel, e.Left) && isFixed(e.Array) {
			return &Places{Match{Value: e.Array, List: true}, cond}
		}
	case *expr.Subquery:
		isIn := e.Kind == expr.AnyOf && len(e.Left) == 1 && e.Ops[0].Name == "="
		if isIn && !e.Correlated && isPlace(rel, e.Left[0]) {
			return &Places{Match{Value: e, List: true}, cond}
		}
	}
	return nil
}

// isPlace reports whether an expression is the ctid of a relation that has a key.
func isPlace(rel *catalog.Relation, e expr.Expr) bool {
	call, ok := e.(*expr.Call)
	if !ok || call.Func != expr.RowPlace() || !isSearchable(rel) || rel.OnlyAdds() {
		return false
	}
	return slices.EqualFunc(call.Args, rel.Key, func(arg expr.Expr, column int) bool {
		c, ok := arg.(*expr.Column)
		return ok && c.Depth == 0 && c.Index == column
	})
}

// estimatePlaces estimates how many ctid values a condition asks for.
func (p *planner) estimatePlaces(places *Places) float64 {
	if places.List {
		return p.estimateListLength(places.Value)
	}
	return 1
}

// accessByPlaces returns the cheapest way to find rows by a condition on their ctid, or nil.
func (p *planner) accessByPlaces(s *plan.Scan, conjuncts []expr.Expr, w want) (best *access) {
	for _, c := range conjuncts {
		if places := findPlaces(s.Relation, c); places != nil && w.order == nil {
			r := &Range{Places: places, Rest: removeConjuncts(conjuncts, []expr.Expr{c})}
			best = best.pickCheaper(&access{ranges: []*Range{r}, cost: getCost * max(1, p.estimatePlaces(places)*w.fraction)})
		}
	}
	return best
}
