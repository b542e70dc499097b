package question

import (
	"slices"
	"strings"
)

// readQuestions returns the readings of the whole question.
func (p *parser) readQuestions() (out []read[query]) {
	starts := []read[query]{{at: at{trust: 1}}}
	for _, g := range p.readGroupings(starts[0], "each") { // for each city, ...
		for _, b := range p.readWords(g.at, "comma?") {
			starts = append(starts, read[query]{b, g.v})
		}
	}
	var open []read[query]
	for _, s := range starts {
		for _, b := range p.readWords(s.at, "polite?", "lead?", "lead?") {
			// "Count" is a mere opening word only before "the number of" or "how many". Elsewhere it must be read as
			// the aggregate.
			if b.i > 0 && p.tokens[b.i-1].word == "count" && p.readWords(b, "the?", "count") == nil {
				continue
			}
			for _, q := range p.readItemLists(read[query]{b, s.v}) {
				open = append(open, p.addSubject(q, len(s.v.sets))...)
			}
		}
		open = append(open, p.readAttributeQuestions(s)...)
	}
	for open = keepCheapest(open); len(open) > 0; {
		var next []read[query]
		for _, q := range open {
			if q.i == len(p.tokens) {
				out = append(out, q)
				continue
			}
			next = append(next, p.readClause(q)...)
		}
		open = keepCheapest(next)
	}
	return out
}

// readAttributeQuestions reads a question whose opening words imply the column: "how old is ...", "when was ...".
func (p *parser) readAttributeQuestions(s read[query]) (out []read[query]) {
	for _, ask := range p.readSenses(s.at, "ask") {
		for _, n := range readAfter(p, ask.at, p.readSubjects, "be", "the|all?") {
			columns, ends := n.v.table.findHinted(ask.v.hints, Number), []at{n.at}
			if ask.v.hints == "date" {
				c, trust := n.v.table.findDate()
				columns, ends = nil, []at{n.doubt(trust)}
				if c != nil {
					columns = []*Column{c}
				}
				for _, v := range p.readSenses(ends[0], "verb") {
					if v.v.op == "event" {
						ends = append(ends, v.at)
					}
				}
			}
			for _, c := range columns {
				for _, end := range ends {
					q := s.v
					q.main = len(q.sets)
					q.sets = plus(q.sets, n.v)
					q.shown = []term{{fixed: c, set: len(q.sets)}}
					out = append(out, read[query]{end, q})
				}
			}
		}
	}
	return out
}

func (p *parser) readSubjects(a at) []read[rows] { return p.readNouns(a, nil) }

// readItemLists reads a list of things to show.
func (p *parser) readItemLists(s read[query]) (out []read[query]) {
	for open := p.readItem(s); len(open) > 0; {
		var next []read[query]
		for _, q := range keepCheapest(open) {
			out = append(out, q)
			for _, b := range p.readWords(q.at, "and") {
				if p.startsItem(b, q.v) {
					next = append(next, p.readItem(read[query]{b, q.v})...)
				}
			}
		}
		open = next
	}
	return out
}

// startsItem reports whether the words after an "and" can begin another item to show. After a condition they must begin
// with "the", "their" or a phrase such as "number of", because in "without email and phone" the "and" continues the
// condition.
func (p *parser) startsItem(a at, q query) bool {
	conditional := slices.ContainsFunc(q.sets, func(r rows) bool { return len(r.where) > 0 || r.rank != nil })
	return !conditional || p.readWords(a, "their|count") != nil || a.i < len(p.tokens) && p.tokens[a.i].word == "the"
}

// readItem reads one item to show: a count of rows, the rows themselves, or columns or aggregates with an optional
// owner ("of the customers").
func (p *parser) readItem(s read[query]) (out []read[query]) {
	withSet := func(a at, q query, r rows, t term) {
		q.sets = plus(q.sets, r)
		t.set = len(q.sets)
		if t.op != "" || len(q.shown) == 0 {
			q.main = t.set - 1
		}
		q.shown = plus(q.shown, t)
		out = append(out, read[query]{a, q})
	}
	for _, a := range p.readWords(s.at, "the|all|their?") {
		for _, n := range readAfter(p, a, p.readSubjects, "count", "the|all?") {
			if t := n.v.table; n.v.limit == "" && n.v.rank == nil {
				if len(t.filterColumns(func(c *Column) bool {
					return (c.Kind == Number || n.v.distinct) && c.isCalled(keyOf(t.words)) && !t.identifies(c) && !c.mentions("id")
				})) > 0 {
					n.at = n.doubt(guess) // the question may mean a column that has the table's name
				}
				withSet(n.at, s.v, n.v, term{op: "count"})
			}
		}
		for _, n := range slices.Concat(p.readSubjects(a), readAfter(p, a.pay(0.5), p.readSubjects, "everything", "of", "the|all?")) {
			// "Customers and orders" does not say how the two are related.
			if len(s.v.shown) > 0 && p.readWords(s.at, "their") == nil {
				n.at = n.doubt(guess)
				if len(n.v.where) > 0 || s.v.aggregates() {
					continue
				}
			}
			withSet(n.pay(0.2), s.v, n.v, term{})
		}
		for _, q := range p.readPrefixes(read[query]{a, s.v}) {
			for _, ts := range p.readTerms(q.at) {
				next := q.v
				next.shown = plus(next.shown, ts.v...)
				if next.common != "" && next.limit == "" && ts.v[0].mention != nil && !ts.v[0].mention.plural {
					next.limit = "1"
				}
				out = append(out, read[query]{ts.at, next})
				out = append(out, p.readOwners(read[query]{ts.at, next})...)
			}
		}
	}
	return out
}

// readPrefixes reads what may come before a column: "different", "top 3", "most common", "daily".
func (p *parser) readPrefixes(s read[query]) []read[query] {
	out := []read[query]{s}
	for _, b := range p.readWords(s.at, "distinct") {
		q := s.v
		q.distinct = true
		out = append(out, read[query]{b, q})
	}
	if len(s.v.shown) > 0 {
		return out
	}
	for _, n := range readAfter(p, s.at, p.readLimits, "top?") {
		q := s.v
		q.limit = n.v
		out = append(out, read[query]{n.at, q})
	}
	for _, o := range out {
		for _, c := range p.readSenses(o.at, "common") {
			o.v.common = c.v.op
			out = append(out, read[query]{c.at, o.v})
		}
	}
	return out
}

// readTerms reads a column, "first and last name", or aggregates of a column.
func (p *parser) readTerms(a at) (out []read[[]term]) {
	for _, m := range p.readMentions(a) {
		// "The total of orders" may be a sum and not the column total.
		if slices.ContainsFunc(p.readWords(a, "aggregate|count"), func(b at) bool { return b.i > m.i }) {
			m.at = m.doubt(guess)
		}
		out = append(out, read[[]term]{m.at, []term{{mention: m.v}}})
	}
	for _, m := range readAfter(p, a, p.readMentions, "kindOf") {
		out = append(out, read[[]term]{m.doubt(guess), []term{{mention: m.v}}})
	}
	if a.i+3 < len(p.tokens) && p.tokens[a.i+1].word == "and" {
		head := p.tokens[a.i+3].word
		first := p.findMention([]string{keyOf(stemAll([]string{p.tokens[a.i].word, head}))}, a.i, 1)
		for _, m := range p.readMentions(a.skip(2)) {
			if first != nil && m.v.words == 2 {
				out = append(out, read[[]term]{m.pay(-0.1), []term{{mention: first}, {mention: m.v}}})
			}
		}
	}
	for n, text := range []string{"name", "full name"} {
		if a.i+n < len(p.tokens) && stem(strings.ToLower(p.text(a.i, n+1))) == text {
			if first, last := p.findMention([]string{"first name"}, a.i, n+1), p.findMention([]string{"last name"}, a.i, n+1); first != nil && last != nil {
				out = append(out, read[[]term]{a.skip(n + 1).pay(0.5), []term{{mention: first}, {mention: last}}})
			}
		}
	}
	for _, m := range readAfter(p, a, p.readMentions, "count", "the?", "distinct?", "kindOf?") {
		different := slices.ContainsFunc(p.readWords(a, "count", "the?", "distinct"), func(b at) bool { return b.i <= m.i })
		out = append(out, read[[]term]{m.pay(1), []term{{mention: m.v, op: "count", distinct: different}}})
	}
	return append(out, p.readAggregates(a, nil)...)
}

// readAggregates reads one or more aggregates of a column: "the minimum, average and maximum price". ops holds the
// aggregates that were already read.
func (p *parser) readAggregates(a at, ops []sense) (out []read[[]term]) {
	for _, op := range slices.Concat(p.readSenses(a, "aggregate"), p.readSenses(a, "extreme")) {
		if op.v.class == "extreme" && (isAmong(p.tokens[a.i].word, "top,old,young") || op.v.hints == "" && len(p.readSenses(a, "aggregate")) > 0) {
			continue
		}
		all := plus(ops, op.v)
		for _, b := range p.readWords(op.at, "and", "the?") {
			out = append(out, p.readAggregates(b, all)...)
		}
		for _, m := range readAfter(p, op.at, p.readMentions, "the|all?", "amountOf?") {
			terms := buildAggregates(m.v, all)
			if isAmong(p.tokens[a.i].word, "highest,lowest") && slices.ContainsFunc(m.v.candidates, func(c candidate) bool { return c.column.mentions(ranks) }) {
				m.at = m.doubt(guess)
			}
			out = append(out, read[[]term]{m.pay(0.5), terms})
			for _, other := range readAfter(p, m.at, p.readMentions, "and") { // the average height and weight
				if more := buildAggregates(other.v, all); len(more[0].mention.candidates) > 0 {
					out = append(out, read[[]term]{other.pay(0.6), plus(terms, more...)})
				}
			}
		}
	}
	return out
}

// buildAggregates returns a term for each aggregate in ops, with only the candidates of the mention to which that
// aggregate can apply.
func buildAggregates(m *mention, ops []sense) (terms []term) {
	for _, s := range ops {
		fitting := *m
		fitting.candidates = slices.DeleteFunc(slices.Clone(m.candidates), func(c candidate) bool {
			return !s.canOrder(c.column) || (s.op == "sum" || s.op == "avg") && c.column.Kind != Number
		})
		if extreme := map[string]string{"desc": "max", "asc": "min"}[s.op]; extreme != "" {
			s.op = extreme
		}
		terms = append(terms, term{mention: &fitting, op: s.op})
	}
	return terms
}

// readOwners reads a phrase such as "of the customers", and assigns its set to the columns before it that belong to no
// set yet.
func (p *parser) readOwners(s read[query]) (out []read[query]) {
	for _, n := range readAfter(p, s.at, p.readSubjects, "of", "the|all?") {
		q := s.v
		if isAmong(p.tokens[s.i+1].word, "each,every") && q.aggregates() {
			continue // "Of each" starts a grouping, which another rule reads
		}
		q.sets = plus(q.sets, n.v)
		q.shown = slices.Clone(q.shown)
		for i := len(q.shown) - 1; i >= 0 && q.shown[i].set == 0; i-- {
			q.shown[i].set = len(q.sets)
			if i == 0 || q.shown[i].op != "" {
				q.main = len(q.sets) - 1
			}
		}
		out = append(out, read[query]{n.at, q})
	}
	return out
}

// addSubject gives a query the set of rows that it is about. first is the number of sets that the query had before its
// items were read. If the items have named a set, the query is returned unchanged. If they have not, or if an aggregate
// still belongs to no set, addSubject returns a reading for each table that the column may belong to.
func (p *parser) addSubject(s read[query], first int) (out []read[query]) {
	i := max(0, slices.IndexFunc(s.v.shown, func(t term) bool { return t.op != "" }))
	t := s.v.shown[i]
	if len(s.v.sets) > first {
		out = append(out, s)
		if t.set != 0 || t.op == "" {
			return out
		}
	}
	// In "names of orders", a generic column must belong to the table that is named, so no other table is implied.
	owners := readAfter(p, s.at, p.readSubjects, "of", "the|all?")
	if t.mention == nil || t.mention.generic && owners != nil {
		return out
	}
	var tables []*Table
	for _, c := range t.mention.candidates {
		if slices.Contains(tables, c.table) || t.mention.generic && len(p.named) > 0 && !slices.Contains(p.named, c.table) {
			continue
		}
		tables = append(tables, c.table)
		q, a := s.v, s.pay(1.5)
		q.main = len(q.sets)
		q.sets = plus(q.sets, rows{table: c.table, implied: true, plural: t.mention.plural})
		q.shown = slices.Clone(q.shown)
		q.shown[i].set = len(q.sets)
		if c.table.view {
			a = a.pay(1)
		}
		if owners != nil && p.tokens[s.i].word == "of" {
			if way, _ := p.route(c.table, owners[0].v.table, link{}); !way.isToOne() {
				a = a.doubt(guess)
			}
		}
		if slices.Contains(p.named, c.table) {
			a = a.pay(-0.4)
		}
		if slices.ContainsFunc(c.table.Refs, func(r *Reference) bool { return slices.Contains(r.Columns, c.column) }) {
			a = a.pay(0.2) // prefer the referenced table, which has all values of this column
		}
		out = append(out, read[query]{a, q})
	}
	return out
}

// readClause reads one more part of a question: conditions, groups, an order, or more to show.
func (p *parser) readClause(s read[query]) (out []read[query]) {
	out = slices.Concat(p.readGroupings(s, "each|by"), p.readSortings(s))
	main := s.v.sets[s.v.main]
	if s.i > 0 && (main.implied || len(s.v.groups) > 0 || len(s.v.sets) > 1 || len(s.v.order) > 0 || len(s.v.shown) > 1) {
		for _, r := range p.readModifiers(read[rows]{s.pay(0.7), main}, false)[1:] {
			grouped := len(s.v.groups) > 0 && s.v.aggregates()
			// After a grouping, a comparison or a rank may be about the aggregate instead of the rows, so it is not
			// accepted as a filter.
			if !grouped || r.v.rank == main.rank && p.readWords(s.at, "relative?", "be|verb?", "compare|between") == nil {
				out = append(out, read[query]{r.at, s.v.withSet(s.v.main, r.v)})
			}
		}
	}
	if main.implied && main.rank == nil {
		for _, n := range readAfter(p, s.at, p.readSubjects, "of|be", "the|all?") { // average delay per origin for flights to SFO
			if n.v.table == main.table && (len(s.v.groups) > 0 || s.v.aggregates()) {
				n.v.where = plus(main.where, n.v.where...)
				out = append(out, read[query]{n.pay(0.2), s.v.withSet(s.v.main, n.v)})
			}
		}
	}
	if p.tokens[s.i].word == "have" && slices.ContainsFunc(p.tokens[:s.i], func(t token) bool { return isAmong(t.word, "do,does,did") }) && s.i+1 == len(p.tokens) {
		out = append(out, read[query]{s.skip(1).pay(1), s.v})
	}
	for _, b := range p.readWords(s.at, "idle") {
		out = append(out, read[query]{b.pay(0.2), s.v})
	}
	if t := main.table; len(t.findHinted("origin,source", Text)) > 0 && len(t.findHinted("destination,target", Text)) > 0 {
		for _, b := range p.readWords(s.at, "moving") {
			out = append(out, read[query]{b.pay(1), s.v})
		}
	}
	for _, b := range p.readWords(s.at, "and", "the|their", "tally") {
		q := s.v
		q.shown = plus(q.shown, term{op: "count", set: q.main + 1})
		out = append(out, read[query]{b.pay(1), q})
	}
	if len(s.v.sets) > 1 { // the mountains that they climb
		for _, b := range p.readWords(s.at, "they", "be?") {
			for _, v := range append(p.readVerbs(read[link]{at: b}), read[link]{at: b}) {
				way, _ := p.route(s.v.sets[0].table, s.v.sets[1].table, link{})
				if trust := rateVerb(v.v, way); trust > 0 && v.i > s.i+1 {
					for _, end := range p.readWords(v.doubt(trust), "preposition|from?") {
						out = append(out, read[query]{end, s.v})
					}
				}
			}
		}
	}
	return append(out, p.readMoreItems(s)...)
}

// readMoreItems reads further items to show: "and their names", or a second sentence such as "Show the name and the
// id".
func (p *parser) readMoreItems(s read[query]) (out []read[query]) {
	for _, b := range slices.Concat(p.readWords(s.at, "stop", "polite?", "lead"), p.readWords(s.at, "and", "lead?"), p.readWords(s.at, "with")) {
		if p.tokens[b.i-1].word == "with" && p.readWords(b, "their") == nil && p.readWords(b, "the", "count") == nil {
			continue
		}
		q := s.v
		if p.readWords(b.skip(-1), "and") != nil && !p.startsItem(b, q) {
			continue
		}
		if p.tokens[s.i].word == "." && len(q.shown) == 1 && q.shown[0].mention == nil && q.shown[0].op == "" {
			q.shown = nil // the second sentence says which columns of the rows to show
		} else if p.tokens[s.i].word == "." && !q.sets[q.main].implied {
			b = b.doubt(guess) // the second sentence may be about the column that the first asked for
		}
		for _, next := range p.readItemLists(read[query]{b.pay(1), q}) {
			if !next.v.aggregates() || s.v.aggregates() {
				next.v.main = s.v.main
			}
			out = append(out, next)
		}
	}
	return out
}

// readGroupings reads "per month and city", "for each customer" and "does each customer have".
func (p *parser) readGroupings(s read[query], class string) (out []read[query]) {
	var open []read[query]
	for _, b := range p.readWords(s.at, "comma?", "be?", class, "the|distinct?") {
		open = append(open, p.readGroup(read[query]{b, s.v})...)
	}
	for _, v := range p.readSensesAfter(s.at, "verb", "relative?", "be?") { // work in each
		trust := map[string]float64{"have": 1, "reside": likely}[v.v.op]
		for _, b := range p.readWords(v.doubt(max(trust, guess)).pay(0.5), "each", "distinct?") {
			open = append(open, p.readGroup(read[query]{b, s.v})...)
		}
	}
	for _, g := range p.readSenses(s.at, "grain") { // daily
		if q := s.v; strings.HasSuffix(p.tokens[s.i].word, "ly") || p.tokens[s.i].word == "annual" {
			q.groups = plus(q.groups, term{grain: g.v.op})
			out = append(out, read[query]{g.at, q})
		}
	}
	for len(open) > 0 {
		var next []read[query]
		for _, q := range keepCheapest(open) {
			out = append(out, q)
			for _, v := range p.readSenses(q.at, "verb") {
				if v.v.op == "have" && p.tokens[q.i].word != "with" {
					out = append(out, read[query]{v.at, q.v})
				} else if v.v.op != "have" {
					out = append(out, read[query]{v.doubt(guess), q.v})
				}
			}
			for _, b := range p.readWords(q.at, "and") {
				next = append(next, p.readGroup(read[query]{b, q.v})...)
			}
		}
		open = next
	}
	return out
}

func (p *parser) readGroup(s read[query]) (out []read[query]) {
	add := func(a at, q query, t term) {
		q.groups = plus(q.groups, t)
		out = append(out, read[query]{a.pay(0.5), q})
	}
	for _, g := range p.readSenses(s.at, "grain") {
		add(g.pay(0.6), s.v, term{grain: g.v.op})
	}
	for _, m := range slices.Concat(p.readMentions(s.at), readAfter(p, s.pay(1), p.readMentions, "kindOf")) {
		if slices.ContainsFunc(m.v.candidates, func(c candidate) bool { return strings.HasPrefix(c.column.Type, "timestamp") }) {
			m.at = m.doubt(guess) // "per date" may mean days
		}
		add(m.pay(0.1), s.v, term{mention: m.v})
	}
	for _, n := range p.readNouns(s.at, func(*Table) bool { return true }) {
		if q := s.v; n.v.rank == nil && n.v.limit == "" {
			q.sets = plus(q.sets, n.v)
			if n.v.plural && len(n.v.where) > 0 {
				n.at = n.doubt(guess).pay(2) // "Orders by customers in Bonn" more likely filters than groups
			}
			add(n.at, q, term{set: len(q.sets)})
		}
	}
	return out
}
