package physical

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxSequence is the most alternatives that are checked for an order among them.
const maxSequence = 8

// accessByUnion finds the rows of a conjunction that has an OR by one range for each alternative. It returns nil if any
// alternative has no bounds.
func (p *planner) accessByUnion(s *plan.Scan, before []expr.Expr, or *expr.Or, after []expr.Expr, w want) *access {
	branches := splitAlternatives(or)
	isUnbounded := func(branch []expr.Expr) bool { return collectTerms(s.Relation, branch) == nil && !searches(s, branch) }
	if !s.Relation.Keyed() || plan.Volatile(or) || slices.ContainsFunc(branches, isUnbounded) {
		return nil
	}
	defer p.blindIf(len(branches) > manyBranches)()
	a := &access{overlap: true, sorted: len(w.order)}
	if w.order != nil {
		common := collectTerms(s.Relation, slices.Concat(before, after))
		a.overlap = false
		if len(branches) > maxSequence || !sortAlternatives(s.Relation, common, branches, w.order) {
			return nil
		}
	} else {
		w.need = plan.AllColumns(s)
	}
	for _, branch := range branches {
		part := p.chooseRange(s, slices.Concat(before, branch, after), w)
		if part == nil || !part.ranges[0].Bounded() {
			return nil
		}
		a.ranges, a.cost, a.sorted = append(a.ranges, part.ranges[0]), a.cost+part.cost, min(a.sorted, part.sorted)
	}
	return a
}

// splitAlternatives takes an OR apart into lists of conjuncts. It also takes apart an OR that ends an alternative, as in a comparison of rows.
func splitAlternatives(e expr.Expr) (branches [][]expr.Expr) {
	if or, ok := e.(*expr.Or); ok {
		for _, arg := range or.Args {
			branches = append(branches, splitAlternatives(arg)...)
		}
		return branches
	}
	conjuncts := expr.Conjuncts(e)
	last := len(conjuncts) - 1
	if last <= 0 {
		return [][]expr.Expr{conjuncts}
	}
	for _, branch := range splitAlternatives(conjuncts[last]) {
		branches = append(branches, slices.Concat(conjuncts[:last], branch))
	}
	return branches
}

// sortAlternatives sorts alternatives so that, in the given order, all rows of each alternative precede the rows of the next.
// It reports whether that is possible, as it is for the "a > x OR a = x AND b > y" of a keyset page.
func sortAlternatives(rel *catalog.Relation, common []term, branches [][]expr.Expr, order []plan.SortKey) bool {
	compare := func(a, b []expr.Expr) int {
		return compareBranches(rel, append(collectTerms(rel, a), common...), append(collectTerms(rel, b), common...), order)
	}
	slices.SortFunc(branches, compare)
	for i, a := range branches {
		if slices.ContainsFunc(branches[i+1:], func(b []expr.Expr) bool { return compare(a, b) >= 0 }) {
			return false
		}
	}
	return true
}

// compareBranches is negative if all rows that pass the terms a sort strictly before all rows that pass the terms b,
// positive if they sort after, and 0 if that is not known.
func compareBranches(rel *catalog.Relation, a, b []term, order []plan.SortKey) int {
	for _, k := range order {
		place, ok := findPlace(rel, k.Expr)
		if !ok {
			return 0
		}
		sign := 1
		if k.Desc {
			sign = -1
		}
		x, y := find(a, place, equals), find(b, place, equals)
		if c := compareWithEquality(b, x) - compareWithEquality(a, y); c != 0 {
			return -c * sign
		}
		if x == nil || y == nil || x.Value == nil || y.Value == nil || !expr.Equal(x.Value, y.Value) {
			return 0
		}
	}
	return 0
}

// compareWithEquality is 1 if the terms keep their rows above the value of an equality, -1 if below, and else 0.
func compareWithEquality(terms []term, equality *term) int {
	if equality == nil || equality.Value == nil {
		return 0
	}
	for _, t := range terms {
		isStrictBound := t.place == equality.place && t.Exclusive && t.Value != nil
		if !isStrictBound || !expr.Equal(t.Value, equality.Value) {
			continue
		}
		if t.kind == below {
			return -1
		}
		return 1
	}
	return 0
}
