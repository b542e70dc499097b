package question

import (
	"cmp"
	"slices"
)

// output is a resolved term. Without a column, it stands for the number of rows if op is "count", and otherwise for the
// rows themselves.
type output struct {
	field
	op, grain string
	// measure is an aggregate that a subquery computes for each row of the base table.
	measure *measure
	// key is set when a join repeats the rows that are counted. The count is then of the distinct values of this
	// column.
	key *Column
}

func (o output) equal(x output) bool {
	return o.field.equal(x.field) && o.op == x.op && o.grain == x.grain && o.measure == x.measure
}

// filter is a set of rows with its conditions, and the path to its table from the base table.
type filter struct {
	path path
	rows rows
}

type sortKey struct {
	output
	desc bool
}

// statement is a query whose names are resolved. base is the table whose rows are listed or aggregated, and all paths
// begin there.
type statement struct {
	base          *Table
	filters       []filter
	shown, groups []output
	having        []groupTest
	order         []sortKey
	limit         string
	// ties keeps all rows that tie with the first row, as FETCH FIRST ROW WITH TIES does.
	ties, distinct bool
}

// groupTest is a condition on an aggregate of each group.
type groupTest struct {
	output
	test
	not bool
}

// resolver turns a query into a statement.
type resolver struct {
	statement
	*parser
	q     query
	state at
	// fault is the first phrase that could not be resolved, or had several meanings. A reading with a fault is
	// rejected.
	fault string
}

func (r *resolver) fail(phrase string)  { r.fault = cmp.Or(r.fault, phrase) }
func (r *resolver) doubt(trust float64) { r.state = r.state.doubt(trust) }

func (p *parser) resolve(s read[query]) *resolver {
	r := &resolver{parser: p, q: s.v, state: s.at}
	r.q.sets = slices.Clone(r.q.sets)
	r.limit = r.q.limit
	r.distinct = r.q.distinct
	r.sortByMeasure()
	r.rankBeforeAggregate()
	r.chooseBase()
	if r.fault != "" {
		return r
	}
	for _, t := range r.q.groups {
		r.groups = append(r.groups, r.resolveTerm(t, true))
	}
	for _, t := range r.q.shown {
		if o := r.resolveTerm(t, false); !slices.ContainsFunc(r.shown, o.equal) {
			r.shown = append(r.shown, o)
		}
	}
	if r.fault != "" {
		return r
	}
	r.groupByColumns()
	r.guessAggregate()
	r.completeGroups()
	r.rankAndSort()
	r.check()
	r.countOnce()
	return r
}

// sortByMeasure builds a ranking from "the top 5 customers by number of orders", where no aggregate is shown.
func (r *resolver) sortByMeasure() {
	main := &r.q.sets[r.q.main]
	if len(r.q.order) != 1 || r.q.order[0].term == nil || r.q.order[0].term.op == "" || r.q.aggregates() || main.rank != nil || len(r.q.groups) > 0 {
		return
	}
	t := r.q.order[0].term
	m := measure{op: t.op, of: rows{table: t.counted}}
	if t.mention != nil {
		f, ok := r.chooseCheapest(r.resolveFields(r.state, t.mention, main.table, 1), t.mention)
		if !ok {
			return
		}
		m.column, m.of.table = f.v.column, f.v.table(main.table)
	}
	if m.of.table == nil {
		return
	}
	way, trust := r.route(main.table, m.of.table, link{})
	if trust == 0 || len(way) > 0 && way.isToOne() {
		r.fail(m.of.table.bare)
		return
	}
	r.doubt(trust)
	m.path = way
	if main.limit == "" && r.limit == "" {
		main.limit = everything
	}
	main.rank = &rank{measure: &m, desc: r.q.order[0].desc}
	r.q.order = nil
}

// rankBeforeAggregate builds a ranking from the order in "total price of the top 2 products by price", which chooses the rows to aggregate.
func (r *resolver) rankBeforeAggregate() {
	main := &r.q.sets[r.q.main]
	if main.limit == "" || main.rank != nil || !r.q.aggregates() || len(r.q.groups) > 0 || len(r.q.order) != 1 {
		return
	}
	s := r.q.order[0]
	if s.term == nil || s.term.mention == nil || s.term.op != "" || s.byTime || slices.ContainsFunc(r.q.shown, func(t term) bool { return t.op == "" }) {
		return
	}
	if f, ok := r.chooseCheapest(r.resolveFields(r.state, s.term.mention, main.table, guess), s.term.mention); ok && f.v.path.isToOne() && f.v.column.Kind != Text {
		r.state = f.at
		main.rank = &rank{field: f.v, desc: s.desc}
		r.q.order = nil
	}
}

// everything is the limit of a rank that sorts the rows and keeps all of them.
const everything = "all"

// chooseBase finds the table whose rows are aggregated or listed, and the paths to the other sets.
func (r *resolver) chooseBase() {
	main := r.q.sets[r.q.main]
	r.base = main.table
	if m := main.findGroupMeasure(); m != nil {
		r.base = m.of.table
	}
	for i, set := range r.q.sets {
		way, trust := r.route(r.base, set.table, link{})
		if trust == 0 {
			r.fail(set.table.bare)
		}
		// Two sets of one table share a single item in FROM, so they cannot have separate conditions.
		for _, o := range r.q.sets[:i] {
			if o.table == set.table && (!set.implied && !o.implied && r.q.aggregates() && len(set.where)+len(o.where) > 0 || len(set.where) > 0 && len(o.where) > 0) {
				r.fail(set.table.bare)
			}
		}
		if way.repeats() && !way.usesJunction() {
			trust = guess
		}
		r.doubt(trust)
		r.filters = append(r.filters, filter{way, set})
	}
}

// findGroupMeasure returns the aggregate by which the question compares the values of a column, as in "cities with more
// than 2 customers". It returns nil if there is none.
func (r rows) findGroupMeasure() *measure {
	var found *measure
	for _, c := range r.where {
		found = cmp.Or(found, c.measure)
	}
	if r.rank != nil {
		found = cmp.Or(found, r.rank.measure)
	}
	if found != nil && (r.implied || len(found.path) == 0) {
		return found
	}
	return nil
}

// chooseCheapest returns the cheapest field of the list. It records a fault if the list is empty, or if another field
// costs about the same.
func (r *resolver) chooseCheapest(list []read[field], m *mention) (read[field], bool) {
	slices.SortStableFunc(list, func(a, b read[field]) int { return cmp.Compare(a.cost, b.cost) })
	if len(list) == 0 || slices.ContainsFunc(list, func(o read[field]) bool { return o.cost < list[0].cost+tie && !o.v.equal(list[0].v) }) {
		r.fail(m.text)
		return read[field]{}, false
	}
	return list[0], true
}

// resolveTerm resolves a term to an output. If the question does not say which set a column belongs to, every set is
// tried. A plain output column prefers a set that is grouped by; an aggregate or a group key prefers the main set.
func (r *resolver) resolveTerm(t term, group bool) output {
	o := output{op: t.op, grain: t.grain}
	if t.set > 0 {
		o.path = r.filters[t.set-1].path
	}
	if t.grain != "" {
		c, trust := r.base.findDate()
		if c == nil || c.Kind != Time {
			r.fail(t.grain)
		}
		r.doubt(trust)
		t.fixed = c
	}
	o.column = t.fixed
	if t.mention == nil {
		return o
	}
	var list []read[field]
	for i, f := range r.filters {
		a, foreign := r.state, guess
		grouped := slices.ContainsFunc(r.q.groups, func(g term) bool { return g.set == i+1 })
		switch {
		case t.set > 0 && t.set != i+1:
			continue
		case t.set == 0 && grouped != (t.op == "" && !group), t.set == 0 && !grouped && i != r.q.main:
			a = a.pay(0.3)
		}
		if group || t.op == "" && (r.q.aggregates() || f.rows.implied) {
			foreign = likely
		}
		for _, c := range r.resolveFields(a, t.mention, f.rows.table, foreign) {
			if t.op == "" || c.v.path.isToOne() {
				c.v.path = simplifyPath(slices.Concat(f.path, c.v.path))
				list = append(list, c)
			}
		}
	}
	if f, ok := r.chooseCheapest(list, t.mention); ok {
		o.field, r.state = f.v, f.at
		if t.set == 0 && t.mention.generic && len(r.q.groups) == 0 && slices.ContainsFunc(r.q.shown, func(o term) bool { return o.mention != nil && !o.mention.generic }) &&
			len(f.v.path) > 0 {
			r.doubt(guess) // the column may belong to the same table as the column before it
		}
		if t.op == "count" && f.v.column.Kind != Text && !t.distinct { // "how many seats" may ask for a sum
			r.fail(t.mention.text)
		}
	}
	return o
}

// simplifyPath removes each pair of steps that follows a foreign key and immediately returns along it.
func simplifyPath(p path) (out path) {
	for _, s := range p {
		if n := len(out); n > 0 && out[n-1].ref == s.ref && out[n-1].up != s.up {
			out = out[:n-1]
		} else {
			out = append(out, s)
		}
	}
	return out
}

// groupByColumns handles the questions that compare the values of a column by an aggregate of their rows.
func (r *resolver) groupByColumns() {
	main := &r.filters[r.q.main].rows
	if r.q.common != "" {
		count := output{op: "count"}
		r.shown, r.order = append(r.shown, count), []sortKey{{count, r.q.common == "desc"}}
		return
	}
	first := main.findGroupMeasure()
	if first == nil {
		return
	}
	aggregate := func(m *measure) output {
		if m.of.table != r.base || m != first && len(m.of.where)+len(first.of.where) > 0 || m.path.repeats() {
			r.fail(m.of.table.bare)
		}
		return output{field: field{column: m.column}, op: m.op}
	}
	// The groups are formed from the rows that are aggregated. sparse is set when a join or a filter may leave a group
	// without rows: that group is then missing, instead of having a count of 0.
	sparse := len(first.path) > 0 || len(first.of.where) > 0 || slices.ContainsFunc(main.where, func(c condition) bool { return c.measure == nil })
	var where []condition
	for _, c := range main.where {
		if c.measure == nil {
			where = append(where, c)
			continue
		}
		r.having = append(r.having, groupTest{aggregate(c.measure), c.test, c.not})
		if sparse && (c.not || c.op != ">" && c.op != ">=" && (c.op != "=" || c.values[0] == "0")) {
			r.fail(first.of.table.bare)
		}
	}
	if k := main.rank; k != nil && k.measure != nil {
		o := aggregate(k.measure)
		r.order = []sortKey{{o, k.desc}}
		if !slices.ContainsFunc(r.shown, o.equal) {
			r.shown = append(r.shown, o)
		}
		if sparse && (!k.desc || main.limit == everything) {
			r.doubt(guess)
		}
		r.applyLimit(*main)
		main.rank, main.limit = nil, ""
	}
	main.where = where
	if !slices.ContainsFunc(r.shown, func(o output) bool { return o.column != nil && o.op == "" }) {
		r.fail(main.table.bare)
	}
	r.filters = append(r.filters, filter{rows: first.of})
}

// applyLimit sets the statement's limit from a ranked set. Without a number the limit is 1, and a plural ("which cities
// have the most") includes all rows that tie for first place.
func (r *resolver) applyLimit(set rows) {
	switch r.limit = cmp.Or(r.limit, set.limit); r.limit {
	case everything:
		r.limit = ""
	case "":
		if r.limit, r.ties = "1", set.plural; r.ties {
			r.doubt(likely)
		}
	}
}

func (r *resolver) aggregates() bool {
	return len(r.having) > 0 || slices.ContainsFunc(r.shown, func(o output) bool { return o.op != "" })
}

// guessAggregate chooses an aggregate for a question that has groups but names no aggregate: a count for "customers by
// country", and a sum for "revenue per month".
func (r *resolver) guessAggregate() {
	if len(r.groups) == 0 || r.aggregates() {
		return
	}
	own := func(o output) bool { return slices.Equal(o.path, r.groups[0].path) }
	switch o := &r.shown[0]; {
	case len(r.groups) == 1 && r.groups[0].column == nil && !slices.ContainsFunc(r.shown, func(o output) bool { return !own(o) }):
		r.groups = nil // no grouping is needed, as in "for each customer, the name"
		r.state = r.state.pay(1)
	case len(r.shown) == 1 && o.column == nil:
		o.op = "count"
		r.doubt(guess)
	case len(r.shown) == 1 && o.column.Kind == Number && len(o.path) == 0:
		o.op = "sum"
		r.doubt(guess)
	default:
		r.fail("(which aggregate)")
	}
}

// identifiesRow reports whether an output shows which row at the end of a path is meant: it is that row, its key or its
// label.
func (r *resolver) identifiesRow(o output, way path) bool {
	return o.op == "" && slices.Equal(o.path, way) && (o.column == nil || o.table(r.base).identifies(o.column))
}

// completeGroups adds the plain outputs that appear next to aggregates to the group keys, and adds the missing group
// keys to the outputs.
func (r *resolver) completeGroups() {
	if !r.aggregates() {
		return
	}
	named := len(r.groups) > 0 || len(r.having) > 0 || len(r.order) > 0
	var missing []output
	for _, g := range r.groups {
		if !slices.ContainsFunc(r.shown, func(o output) bool {
			return o.op == "" && (o.equal(g) || g.column == nil && r.identifiesRow(o, g.path))
		}) {
			missing = append(missing, g)
		}
	}
	for _, o := range r.shown {
		if o.op != "" || slices.ContainsFunc(r.groups, o.equal) {
			continue
		}
		ofGroup := slices.ContainsFunc(r.groups, func(g output) bool { return g.column == nil && slices.Equal(g.path, o.path) })
		switch {
		case ofGroup:
		case len(o.path) == 0 && o.column == nil, !named && slices.ContainsFunc(r.shown, func(x output) bool { return x.op == "min" || x.op == "max" }),
			!named && o.column != nil && o.column.Kind == Number && !o.column.mentions("id,year,code") &&
				(len(o.path) == 0 || !slices.ContainsFunc(r.shown, func(x output) bool { return r.identifiesRow(x, o.path) })):
			r.fail("(what is aggregated)")
		case len(r.q.groups) > 0, !named && len(o.path) == 0 && (o.column.Kind != Text || r.base.identifies(o.column)):
			r.doubt(guess)
		}
		// Group by the key too, because two customers may have the same name.
		if o.column != nil && len(o.path) > 0 && o.table(r.base).identifies(o.column) {
			r.groups = append(r.groups, output{field: field{path: o.path}})
		}
		r.groups = append(r.groups, o)
	}
	r.shown = append(missing, r.shown...)
}

// rankAndSort turns the rank of the listed rows into the order, and resolves the sort keys.
func (r *resolver) rankAndSort() {
	main := &r.filters[r.q.main].rows
	if k := main.rank; k != nil && !r.aggregates() && len(r.q.order) == 0 && !r.multiplies() {
		o := output{field: k.field, measure: k.measure}
		r.order = []sortKey{{o, k.desc}}
		if k.measure != nil && len(r.shown) == 1 && r.shown[0].column == nil {
			r.shown = append(r.shown, o)
		}
		r.applyLimit(*main)
		main.rank, main.limit = nil, ""
	}
	if len(r.order) > 0 && len(r.q.order) > 0 {
		r.fail("(which order)")
	}
	for _, s := range r.q.order {
		r.order = append(r.order, sortKey{r.resolveSortKey(s), s.desc})
	}
	if main.rank == nil && main.limit != "" {
		// A LIMIT applies after aggregation. It limits the rows of the main set only if each of them is a group of its
		// own, or if the set only stands for the values of a column.
		if r.aggregates() && !main.implied && !slices.ContainsFunc(r.groups, func(g output) bool { return len(g.path) == 0 && (g.column == nil || r.base.identifies(g.column)) }) {
			r.fail(main.limit)
		}
		r.limit, main.limit = main.limit, ""
	}
	if r.limit != "" && (len(r.order) == 0 || r.aggregates() && len(r.groups) == 0) {
		r.fail(r.limit)
	}
}

func (r *resolver) isAlphabetical() bool {
	return slices.ContainsFunc(r.tokens, func(t token) bool { return isAmong(t.word, "alphabetical,alphabetically,alphabetic") })
}

func (r *resolver) resolveSortKey(s sorting) (o output) {
	aggregates := slices.DeleteFunc(slices.Clone(r.shown), func(o output) bool { return o.op == "" })
	switch t := s.term; {
	case t == nil && s.byTime:
		c, trust := r.base.findDate()
		o.column = c
		if c == nil {
			r.fail("(which date)")
		}
		r.doubt(trust)
	case t == nil && len(aggregates) == 1 && !r.isAlphabetical():
		return aggregates[0]
	case t == nil:
		if o = r.shown[0]; o.column == nil {
			if o.column = o.table(r.base).label(); o.column == nil {
				r.fail("(which order)")
			}
		}
		if len(r.shown) > 1 {
			r.doubt(guess)
		}
	case t.mention == nil:
		o.op = "count"
		if t.counted != nil && t.counted != r.base || !r.aggregates() {
			r.fail("(what is counted)")
		}
	default:
		o = r.resolveTerm(*t, false)
		if i := slices.IndexFunc(aggregates, func(a output) bool { return a.field.equal(o.field) }); i >= 0 && o.op == "" {
			o = aggregates[i]
		}
		if o.column != nil && s.byTime && o.column.Kind != Time && !o.column.isYear() || o.op != "" && !r.aggregates() {
			r.fail(t.mention.text)
		}
	}
	return o
}

// countOnce changes each count of the base table's rows to a count of distinct keys, if a join repeats those rows.
func (r *resolver) countOnce() {
	once := func(o *output) {
		if o.op == "count" && o.column == nil && len(r.base.Key) == 1 && r.multiplies() {
			o.key = r.base.Key[0]
		}
	}
	for i := range r.shown {
		once(&r.shown[i])
	}
	for i := range r.having {
		once(&r.having[i].output)
	}
	for i := range r.order {
		once(&r.order[i].output)
	}
}
