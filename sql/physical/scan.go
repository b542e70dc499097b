package physical

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file chooses the index that a scan reads. A place is a column number, or a negative number for an indexed expression, and a term is
// what one conjunct of the filter says about a place. A Range is the part of an index that the terms select. A pass is one seek and the
// reading that follows it, so an IN list takes a pass for each value. A nil index stands for the primary key.

// isSearchable reports whether a relation has a key or an index to read by. A materialized view may have indexes and no key.
func isSearchable(rel *catalog.Relation) bool {
	isTableOrView := rel.Kind == catalog.Table || rel.Kind == catalog.MaterializedView
	isStoredByKey := isTableOrView && rel.Keyed() && !rel.OnlyAdds()
	return isStoredByKey || len(rel.Indexes) > 0
}

// access is a candidate for a scan's path.
type access struct {
	ranges  []*Range
	overlap bool
	cost    float64
	sorted  int // how many leading keys of the wanted order the rows have
}

// pickCheaper returns the better of two candidates, either of which may be nil. The first one wins a tie.
func (a *access) pickCheaper(b *access) *access {
	if a == nil || b != nil && b.cost < a.cost {
		return b
	}
	return a
}

// planScan plans a scan with the filter above it, which may be nil.
func (p *planner) planScan(s *plan.Scan, filter *plan.Filter, w want) *option {
	if table := s.Relation.AsTable(); table != s.Relation && filter != nil { // a keyed stream has indexes in the heap
		byKey := *s
		byKey.Relation = table
		if o := p.planScan(&byKey, filter, w); o != nil && p.step(o.node.Inputs()[0]).Path.Ranges[0].Bounded() {
			return o
		}
	}
	var conjuncts []expr.Expr
	var queries subqueryCost
	if filter != nil {
		conjuncts = expr.Conjuncts(p.planSubqueries(filter.Cond, &queries))
	}
	var best *access
	if r := findUniqueRange(s.Relation, conjuncts); r != nil && p.isReadable(s.Relation, r.Index) {
		best = &access{ranges: []*Range{r}, cost: getCost + seekCost*number(r.Index != nil), sorted: len(w.order)}
	} else if best = p.chooseAccess(s, conjuncts, w); best == nil {
		return nil
	}
	best.ranges = addGuards(s.Relation, best.ranges, conjuncts, w.order[:best.sorted])
	path := &Path{Of: s, Ranges: best.ranges, Overlap: best.overlap, Few: w.fraction < 0.5, Cost: best.cost}
	path.Columns = listColumnsRead(w.need, best.ranges...)
	if best.overlap {
		path.Columns = nil
	}
	own := *s
	o := &option{node: &own, cost: best.cost + queries.once, sorted: best.sorted}
	p.step(o.node).Path = path
	if filter != nil {
		o.node = &plan.Filter{Input: o.node, Cond: expr.Conjunction(conjuncts)}
		o.cost += queries.each * p.estimateRowsBefore(s, conjuncts, queries) * w.fraction
	}
	return o
}

// estimateRowsBefore estimates the rows for which a filter runs its correlated subqueries.
func (p *planner) estimateRowsBefore(s *plan.Scan, conjuncts []expr.Expr, queries subqueryCost) float64 {
	if queries.each == 0 {
		return 0
	}
	return p.estimateRows(&plan.Filter{Input: s, Cond: expr.Conjunction(slices.DeleteFunc(slices.Clone(conjuncts), expr.HasSubquery))})
}

// listColumnsRead lists the needed columns and the columns that the ranges' conditions read; nil: all.
func listColumnsRead(need []bool, ranges ...*Range) []int {
	need = slices.Clone(need)
	for _, r := range ranges {
		if r.Rest != nil {
			plan.MarkColumns(need, r.Rest)
		}
		if r.Places != nil {
			plan.MarkColumns(need, r.Places.Test)
		}
	}
	if !slices.Contains(need, false) {
		return nil
	}
	columns := []int{}
	for i, needed := range need {
		if needed {
			columns = append(columns, i)
		}
	}
	return columns
}

// listUsableIndexes returns the indexes of a relation that a query may use, after nil for the primary key.
func listUsableIndexes(rel *catalog.Relation, hasDefaults func(expr.SettingSet) bool) []*catalog.Index {
	indexes := []*catalog.Index{nil}
	if isSearchable(rel) {
		for x := range rel.HeapIndexes() {
			if plan.ProgramOf(rel).Serves(x, hasDefaults) {
				indexes = append(indexes, x)
			}
		}
	}
	return indexes
}

// findUniqueRange returns the range of one row that the conjuncts name by a unique key, or nil. It needs no statistics.
func findUniqueRange(rel *catalog.Relation, conjuncts []expr.Expr) *Range {
	if len(conjuncts) == 0 || !isSearchable(rel) {
		return nil
	}
	terms := collectTerms(rel, conjuncts)
	for _, x := range listUsableIndexes(rel, func(expr.SettingSet) bool { return false }) {
		if x != nil && (!x.Unique || x.Where != 0) {
			continue
		}
		r := &Range{Index: x}
		var used []expr.Expr
		for _, place := range r.Key(rel) {
			if t := find(terms, place, equals); t != nil {
				r.Equal, used = append(r.Equal, Match{Value: t.Value}), append(used, t.of)
			}
		}
		if r.isUnique(rel) {
			r.Rest = removeConjuncts(conjuncts, used)
			return r
		}
	}
	return nil
}

func removeConjuncts(conjuncts, used []expr.Expr) expr.Expr {
	return expr.Conjunction(slices.DeleteFunc(slices.Clone(conjuncts), func(c expr.Expr) bool { return slices.Contains(used, c) }))
}

// isReadable reports whether the statement's snapshot has the entries of an index. It may lack them, as a query of the past does. The
// executor would then emulate each pass over the index by reading the whole relation, so the planner avoids such an index.
func (p *planner) isReadable(rel *catalog.Relation, x *catalog.Index) bool {
	return x == nil || p.require(question{rel: rel, place: int(x.ID), kind: "indexed"}, 1, func(env Environment) float64 { return number(env.Indexed(rel, x)) }) == 1
}

// hasDefaults reports whether some of the statement's settings have their defaults. The plan then holds only as long as that answer does.
func (p *planner) hasDefaults(settings expr.SettingSet) bool {
	measure := func(env Environment) float64 {
		changed := env.Context().Settings().Differences(expr.Settings{})
		return number(!changed.Has(settings))
	}
	return p.require(question{kind: "defaults", place: int(settings)}, 0, measure) == 1
}

// chooseAccess returns the cheapest way to find the rows that pass the conjuncts, or nil if none gives any of the order that is wanted.
func (p *planner) chooseAccess(s *plan.Scan, conjuncts []expr.Expr, w want) *access {
	best := p.chooseRange(s, conjuncts, w)
	if !isSearchable(s.Relation) {
		return best
	}
	for i, c := range conjuncts {
		if or, ok := c.(*expr.Or); ok {
			best = best.pickCheaper(p.accessByUnion(s, conjuncts[:i], or, conjuncts[i+1:], w))
		}
	}
	return best
}

// chooseRange is chooseAccess for one range.
func (p *planner) chooseRange(s *plan.Scan, conjuncts []expr.Expr, w want) (best *access) {
	plan.StopIfCanceled(p.ctx)
	var terms []term
	if isSearchable(s.Relation) {
		terms = collectTerms(s.Relation, conjuncts)
	}
	for _, x := range listUsableIndexes(s.Relation, p.hasDefaults) {
		// An index can help only if it is partial, if an order is wanted, or if a term bounds its first column.
		boundsIndex := func(t term) bool { return t.place == x.Columns[0] }
		if x != nil && x.Where == 0 && w.order == nil && !slices.ContainsFunc(terms, boundsIndex) {
			continue
		}
		if x == nil || p.includes(s.Relation, x, conjuncts) {
			if a := p.accessByIndex(s, x, conjuncts, terms, w); best.pickCheaper(a) != best && p.isReadable(s.Relation, x) {
				best = a
			}
		}
	}
	return best.pickCheaper(p.chooseInverted(s, conjuncts, w)).pickCheaper(p.accessByPlaces(s, conjuncts, w))
}

// makeRange makes the range that the terms select in an index. It also returns the conjuncts that bound the range, the
// conjuncts that the range covers exactly, and the number of passes over the index.
func (p *planner) makeRange(rel *catalog.Relation, x *catalog.Index, terms []term) (r *Range, bounding, exact []expr.Expr, passes float64) {
	r, passes = &Range{Index: x}, 1
	use := func(t *term) {
		bounding = append(bounding, t.of)
		if !t.Loose {
			exact = append(exact, t.of)
		}
	}
	left := p.estimateSize(rel) // the rows that match the columns so far
	for _, place := range r.Key(rel) {
		t := findMatch(terms, place)
		if t != nil && t.kind == among {
			if length := p.estimateListLength(t.Value); passes == 1 || passes*length < left {
				passes *= length
			} else {
				break // more passes than rows
			}
		}
		if t == nil {
			low, high := p.findTightestBounds(rel, terms, place)
			if low != nil {
				use(low)
				r.Low = &low.Bound
			}
			// A bound without a value excludes only NULLs, so it is of no use on a NOT NULL column.
			if high != nil && (high.Value != nil || !isNotNullColumn(rel, place)) {
				use(high)
				r.High = &high.Bound
			}
			break
		}
		use(t)
		r.Equal, left = append(r.Equal, Match{t.Value, t.kind == among, t.column}), left*p.estimateMatchShare(rel, t)
	}
	return r, bounding, exact, passes
}

// isNotNullColumn reports whether a place is a NOT NULL column. A negative place is an indexed expression.
func isNotNullColumn(rel *catalog.Relation, place int) bool {
	return place >= 0 && rel.Columns[place].NotNull
}

// accessByIndex estimates a scan of one index, or of the relation itself.
func (p *planner) accessByIndex(s *plan.Scan, x *catalog.Index, conjuncts []expr.Expr, terms []term, w want) *access {
	rel := s.Relation
	r, bounding, exact, passes := p.makeRange(rel, x, terms)
	a := &access{ranges: []*Range{r}}
	if w.order != nil {
		if a.sorted = r.sortBy(rel, terms, w.order); a.sorted == 0 {
			return nil
		}
	}
	for _, part := range splitPredicate(rel, x) {
		bounding = append(bounding, part)
		exact = append(exact, slices.DeleteFunc(slices.Clone(conjuncts), func(c expr.Expr) bool { return !expr.Equal(c, part) })...)
	}
	r.Rest = removeConjuncts(conjuncts, exact)
	entries := p.estimateSize(rel) * p.estimateSelectivity(s, bounding)
	whole := len(r.Equal) == len(r.Key(rel)) && len(r.Equal) > 0
	if whole && (x == nil || x.Unique) && !slices.Contains(r.Equal, Match{}) { // The zero Match is IS NULL, which many rows may pass.
		entries = min(entries, passes)
	} else if !r.Bounded() && r.Order == nil {
		entries = max(entries, leastScan)
	}
	each, start := rowCost, seekCost
	switch columns := listColumnsRead(w.need, r); {
	case x == nil && whole:
		start = getCost
	case x != nil && rows.Covers(rel, x, columns):
		each = entryCost
	case x != nil:
		each = fetchCost
	}
	fraction := w.fraction
	if w.order != nil && (w.partial || a.sorted < len(w.order)) { // the run that the last row is in is read to its end
		fraction += 1 / p.estimateGroups(&plan.Filter{Input: s, Cond: expr.Conjunction(conjuncts)}, plan.SortExprs(w.order[:a.sorted]))
	}
	if r.Rest != nil && fraction < 1 {
		fraction *= 1 + 2*(1-p.estimateSelectivity(s, expr.Conjuncts(r.Rest))) // rows that pass may lie together, far from the start
	}
	fraction += p.estimateSkipped(s, r)
	passes += p.estimateJumps(rel, r, entries)
	fraction = min(1, fraction)
	a.cost = start*max(1, passes*fraction) + entries*fraction*(each+estimateFilter(r.Rest))
	return a
}

// estimateSkipped estimates the fraction of an ordered range that is read before the first row passes. That happens when an OR, which
// cannot bound the range, tests the column of the order, as the "a > x OR a = x AND b > y" of keyset pagination does.
func (p *planner) estimateSkipped(s *plan.Scan, r *Range) (part float64) {
	if len(r.Order) <= len(r.Equal) {
		return 0
	}
	for _, c := range expr.Conjuncts(r.Rest) {
		if or, ok := c.(*expr.Or); ok && slices.ContainsFunc(collectTerms(s.Relation, slices.Concat(splitAlternatives(or)...)), func(t term) bool {
			return t.place == r.Key(s.Relation)[len(r.Equal)]
		}) {
			part = max(part, 0.05, 1-p.estimateOtherShare(s, or))
		}
	}
	return part
}

// estimateJumps estimates the further passes that an order with mixed directions takes: two for each value before a change of direction.
func (p *planner) estimateJumps(rel *catalog.Relation, r *Range, entries float64) float64 {
	values := 0.0
	for i := len(r.Equal); i+1 < len(r.Order) && !Uniform(r.Order[i+1:], r.Order[i].Desc); i++ {
		values = min(entries, max(1, values)*p.estimateDistinct(rel, r.Key(rel)[i]))
	}
	return 2 * values
}

// sortBy sets the range's order, and returns how many of the first keys that provides.
func (r *Range) sortBy(rel *catalog.Relation, terms []term, keys []plan.SortKey) int {
	if !isSearchable(rel) {
		return 0
	}
	index := r.Key(rel)
	constant := func(place int) bool { return find(terms, place, equals) != nil }
	isNullTest := func(t term) bool { return t.kind == equals && t.Value == nil }
	unique := len(index) > 0 && r.hasUniqueKey()
	for i, k := range keys {
		place, ok := findPlace(rel, k.Expr)
		// A key needs no sorting if it has one value in the whole range, or if the order has it already.
		if isFixed(k.Expr) || ok && (constant(place) || slices.Contains(index[:len(r.Order)], place)) {
			continue
		}
		order := r.Order
		for len(order) < len(index) && constant(index[len(order)]) {
			order = append(order, Direction{k.Desc, k.Desc})
		}
		at := len(order)
		if !ok || at == len(index) || index[at] != place || !row.KeysInOrder(k.Expr.Type()) {
			return i
		}
		d, notNull := Direction{k.Desc, k.NullsFirst}, isNotNullColumn(rel, place)
		if notNull || at == len(r.Equal) && (r.Low != nil || r.High != nil) {
			d.NullsFirst = d.Desc
		}
		r.Order, unique = append(order, d), unique && (r.Index == nil || notNull)
		if unique && len(r.Order) == len(index) && !slices.ContainsFunc(terms, isNullTest) {
			break // no two rows are equal so far
		}
	}
	return len(keys)
}
