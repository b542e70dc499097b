package question

import (
	"slices"
	"strings"
)

// questions returns the readings of the whole question.
func (p *parser) questions() (out []read[query]) {
	starts := []read[query]{{at: at{trust: 1}}}
	for _, g := range p.groupings(starts[0], "each") { // for each city, ...
		for _, b := range p.words(g.at, "comma?") {
			starts = append(starts, read[query]{b, g.v})
		}
	}
	var open []read[query]
	for _, s := range starts {
		for _, b := range p.words(s.at, "polite?", "lead?", "lead?") {
			// "Count" is a lead only before "the number of" or "how many".
			if b.i > 0 && p.tokens[b.i-1].word == "count" && p.words(b, "the?", "count") == nil {
				continue
			}
			for _, q := range p.itemLists(read[query]{b, s.v}) {
				open = append(open, p.withSubject(q, len(s.v.sets))...)
			}
		}
		open = append(open, p.asked(s)...)
	}
	for open = cheapest(open); len(open) > 0; {
		var next []read[query]
		for _, q := range open {
			if q.i == len(p.tokens) {
				out = append(out, q)
				continue
			}
			next = append(next, p.clauses(q)...)
		}
		open = cheapest(next)
	}
	return out
}

// asked reads "how old is ..." and "when was ...".
func (p *parser) asked(s read[query]) (out []read[query]) {
	for _, ask := range p.senses(s.at, "ask") {
		for _, n := range after(p, ask.at, p.subjects, "be", "the|all?") {
			columns, ends := n.v.table.hinted(ask.v.hints, Number), []at{n.at}
			if ask.v.hints == "date" {
				c, trust := n.v.table.date()
				if columns, ends = nil, []at{n.doubt(trust)}; c != nil {
					columns = []*Column{c}
				}
				for _, v := range p.senses(ends[0], "verb") {
					if v.v.op == "event" {
						ends = append(ends, v.at)
					}
				}
			}
			for _, c := range columns {
				for _, end := range ends {
					q := s.v
					q.sets, q.main = plus(q.sets, n.v), len(q.sets)
					q.shown = []term{{fixed: c, set: len(q.sets)}}
					out = append(out, read[query]{end, q})
				}
			}
		}
	}
	return out
}

func (p *parser) subjects(a at) []read[rows] { return p.nouns(a, nil) }

// itemLists reads a list of things to show.
func (p *parser) itemLists(s read[query]) (out []read[query]) {
	for open := p.items(s); len(open) > 0; {
		var next []read[query]
		for _, q := range cheapest(open) {
			out = append(out, q)
			for _, b := range p.words(q.at, "and") {
				if p.startsItem(b, q.v) {
					next = append(next, p.items(read[query]{b, q.v})...)
				}
			}
		}
		open = next
	}
	return out
}

// startsItem reports whether what follows an "and" can be shown. After a condition it needs an article, because in "without email and phone"
// it continues the condition.
func (p *parser) startsItem(a at, q query) bool {
	conditional := slices.ContainsFunc(q.sets, func(r rows) bool { return len(r.where) > 0 || r.rank != nil })
	return !conditional || p.words(a, "their|count") != nil || a.i < len(p.tokens) && p.tokens[a.i].word == "the"
}

// items reads one thing to show: columns or aggregates with their owner, a number of rows, or rows.
func (p *parser) items(s read[query]) (out []read[query]) {
	withSet := func(a at, q query, r rows, t term) {
		q.sets = plus(q.sets, r)
		if t.set = len(q.sets); t.op != "" || len(q.shown) == 0 {
			q.main = t.set - 1
		}
		q.shown = plus(q.shown, t)
		out = append(out, read[query]{a, q})
	}
	for _, a := range p.words(s.at, "the|all|their?") {
		for _, n := range after(p, a, p.subjects, "count", "the|all?") {
			if t := n.v.table; n.v.limit == "" && n.v.rank == nil {
				if len(t.columns(func(c *Column) bool {
					return (c.Kind == Number || n.v.distinct) && c.called(keyOf(t.words)) && !t.identifies(c) && !c.mentions("id")
				})) > 0 {
					n.at = n.doubt(guess) // the column of that name may have the number
				}
				withSet(n.at, s.v, n.v, term{op: "count"})
			}
		}
		for _, n := range slices.Concat(p.subjects(a), after(p, a.pay(0.5), p.subjects, "everything", "of", "the|all?")) {
			if len(s.v.shown) > 0 && p.words(s.at, "their") == nil { // "customers and orders" does not say how they belong together
				if n.at = n.doubt(guess); len(n.v.where) > 0 || s.v.aggregates() {
					continue
				}
			}
			withSet(n.pay(0.2), s.v, n.v, term{})
		}
		for _, q := range p.prefixes(read[query]{a, s.v}) {
			for _, ts := range p.terms(q.at) {
				next := q.v
				next.shown = plus(next.shown, ts.v...)
				if next.common != "" && next.limit == "" && ts.v[0].mention != nil && !ts.v[0].mention.plural {
					next.limit = "1"
				}
				out = append(out, read[query]{ts.at, next})
				out = append(out, p.owners(read[query]{ts.at, next})...)
			}
		}
	}
	return out
}

// prefixes reads what may come before a column: "different", "top 3", "most common", "daily".
func (p *parser) prefixes(s read[query]) []read[query] {
	out := []read[query]{s}
	for _, b := range p.words(s.at, "distinct") {
		q := s.v
		q.distinct = true
		out = append(out, read[query]{b, q})
	}
	if len(s.v.shown) > 0 {
		return out
	}
	for _, n := range after(p, s.at, p.limits, "top?") {
		q := s.v
		q.limit = n.v
		out = append(out, read[query]{n.at, q})
	}
	for _, o := range out {
		for _, c := range p.senses(o.at, "common") {
			o.v.common = c.v.op
			out = append(out, read[query]{c.at, o.v})
		}
	}
	return out
}

// terms reads a column, "first and last name", or aggregates of a column.
func (p *parser) terms(a at) (out []read[[]term]) {
	for _, m := range p.mentions(a) {
		if slices.ContainsFunc(p.words(a, "aggregate|count"), func(b at) bool { return b.i > m.i }) { // "the total of orders" may be a sum
			m.at = m.doubt(guess)
		}
		out = append(out, read[[]term]{m.at, []term{{mention: m.v}}})
	}
	for _, m := range after(p, a, p.mentions, "kindOf") {
		out = append(out, read[[]term]{m.doubt(guess), []term{{mention: m.v}}})
	}
	if a.i+3 < len(p.tokens) && p.tokens[a.i+1].word == "and" {
		head := p.tokens[a.i+3].word
		first := p.mention([]string{keyOf(stems([]string{p.tokens[a.i].word, head}))}, a.i, 1)
		for _, m := range p.mentions(a.skip(2)) {
			if first != nil && m.v.words == 2 {
				out = append(out, read[[]term]{m.pay(-0.1), []term{{mention: first}, {mention: m.v}}})
			}
		}
	}
	for n, text := range []string{"name", "full name"} {
		if a.i+n < len(p.tokens) && stem(strings.ToLower(p.text(a.i, n+1))) == text {
			if first, last := p.mention([]string{"first name"}, a.i, n+1), p.mention([]string{"last name"}, a.i, n+1); first != nil && last != nil {
				out = append(out, read[[]term]{a.skip(n + 1).pay(0.5), []term{{mention: first}, {mention: last}}})
			}
		}
	}
	for _, m := range after(p, a, p.mentions, "count", "the?", "distinct?", "kindOf?") {
		different := slices.ContainsFunc(p.words(a, "count", "the?", "distinct"), func(b at) bool { return b.i <= m.i })
		out = append(out, read[[]term]{m.pay(1), []term{{mention: m.v, op: "count", distinct: different}}})
	}
	return append(out, p.aggregated(a, nil)...)
}

// aggregated reads "the minimum, average and maximum price". ops are the senses that were read before.
func (p *parser) aggregated(a at, ops []sense) (out []read[[]term]) {
	for _, op := range slices.Concat(p.senses(a, "aggregate"), p.senses(a, "extreme")) {
		if op.v.class == "extreme" && (among(p.tokens[a.i].word, "top,old,young") || op.v.hints == "" && len(p.senses(a, "aggregate")) > 0) {
			continue
		}
		all := plus(ops, op.v)
		for _, b := range p.words(op.at, "and", "the?") {
			out = append(out, p.aggregated(b, all)...)
		}
		for _, m := range after(p, op.at, p.mentions, "the|all?", "amountOf?") {
			terms := aggregatesOf(m.v, all)
			if among(p.tokens[a.i].word, "highest,lowest") && slices.ContainsFunc(m.v.candidates, func(c candidate) bool { return c.column.mentions(ranks) }) {
				m.at = m.doubt(guess)
			}
			out = append(out, read[[]term]{m.pay(0.5), terms})
			for _, other := range after(p, m.at, p.mentions, "and") { // the average height and weight
				if more := aggregatesOf(other.v, all); len(more[0].mention.candidates) > 0 {
					out = append(out, read[[]term]{other.pay(0.6), plus(terms, more...)})
				}
			}
		}
	}
	return out
}

// aggregatesOf returns a term for each aggregate, with the columns that it can be about.
func aggregatesOf(m *mention, ops []sense) (terms []term) {
	for _, s := range ops {
		fitting := *m
		fitting.candidates = slices.DeleteFunc(slices.Clone(m.candidates), func(c candidate) bool {
			return !s.orders(c.column) || (s.op == "sum" || s.op == "avg") && c.column.Kind != Number
		})
		if extreme := map[string]string{"desc": "max", "asc": "min"}[s.op]; extreme != "" {
			s.op = extreme
		}
		terms = append(terms, term{mention: &fitting, op: s.op})
	}
	return terms
}

// owners reads "of the customers", which owns the columns before it that have no owner yet.
func (p *parser) owners(s read[query]) (out []read[query]) {
	for _, n := range after(p, s.at, p.subjects, "of", "the|all?") {
		q := s.v
		if among(p.tokens[s.i+1].word, "each,every") && q.aggregates() {
			continue // a group
		}
		q.sets, q.shown = plus(q.sets, n.v), slices.Clone(q.shown)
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

// withSubject returns a query as it is if it names rows besides its first sets, else once for each table that its columns may imply.
func (p *parser) withSubject(s read[query], first int) (out []read[query]) {
	i := max(0, slices.IndexFunc(s.v.shown, func(t term) bool { return t.op != "" }))
	t := s.v.shown[i]
	if len(s.v.sets) > first {
		out = append(out, s)
		if t.set != 0 || t.op == "" {
			return out
		}
	}
	// "Names of orders" are not those of another table.
	owners := after(p, s.at, p.subjects, "of", "the|all?")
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
		q.sets, q.main = plus(q.sets, rows{table: c.table, implied: true, plural: t.mention.plural}), len(q.sets)
		q.shown = slices.Clone(q.shown)
		if q.shown[i].set = len(q.sets); c.table.view {
			a = a.pay(1)
		}
		if owners != nil && p.tokens[s.i].word == "of" {
			if way, _ := p.route(c.table, owners[0].v.table, link{}); !way.toOne() {
				a = a.doubt(guess)
			}
		}
		if slices.Contains(p.named, c.table) {
			a = a.pay(-0.4)
		}
		if slices.ContainsFunc(c.table.Refs, func(r *Reference) bool { return slices.Contains(r.Columns, c.column) }) {
			a = a.pay(0.2) // the table that it refers to has all values
		}
		out = append(out, read[query]{a, q})
	}
	return out
}

// clauses reads one more part of a question: conditions, groups, an order, or more to show.
func (p *parser) clauses(s read[query]) (out []read[query]) {
	out = slices.Concat(p.groupings(s, "each|by"), p.sortings(s))
	main := s.v.sets[s.v.main]
	if s.i > 0 && (main.implied || len(s.v.groups) > 0 || len(s.v.sets) > 1 || len(s.v.order) > 0 || len(s.v.shown) > 1) {
		for _, r := range p.modified(read[rows]{s.pay(0.7), main}, false)[1:] {
			grouped := len(s.v.groups) > 0 && s.v.aggregates()
			// After a group, a comparison or a rank may as well be about the aggregate.
			if !grouped || r.v.rank == main.rank && p.words(s.at, "relative?", "be|verb?", "compare|between") == nil {
				out = append(out, read[query]{r.at, s.v.withSet(s.v.main, r.v)})
			}
		}
	}
	if main.implied && main.rank == nil {
		for _, n := range after(p, s.at, p.subjects, "of|be", "the|all?") { // average delay per origin for flights to SFO
			if n.v.table == main.table && (len(s.v.groups) > 0 || s.v.aggregates()) {
				n.v.where = plus(main.where, n.v.where...)
				out = append(out, read[query]{n.pay(0.2), s.v.withSet(s.v.main, n.v)})
			}
		}
	}
	if p.tokens[s.i].word == "have" && slices.ContainsFunc(p.tokens[:s.i], func(t token) bool { return among(t.word, "do,does,did") }) && s.i+1 == len(p.tokens) {
		out = append(out, read[query]{s.skip(1).pay(1), s.v})
	}
	for _, b := range p.words(s.at, "idle") {
		out = append(out, read[query]{b.pay(0.2), s.v})
	}
	if t := main.table; len(t.hinted("origin,source", Text)) > 0 && len(t.hinted("destination,target", Text)) > 0 {
		for _, b := range p.words(s.at, "moving") {
			out = append(out, read[query]{b.pay(1), s.v})
		}
	}
	for _, b := range p.words(s.at, "and", "the|their", "tally") {
		q := s.v
		q.shown = plus(q.shown, term{op: "count", set: q.main + 1})
		out = append(out, read[query]{b.pay(1), q})
	}
	if len(s.v.sets) > 1 { // the mountains that they climb
		for _, b := range p.words(s.at, "they", "be?") {
			for _, v := range append(p.verbs(read[link]{at: b}), read[link]{at: b}) {
				way, _ := p.route(s.v.sets[0].table, s.v.sets[1].table, link{})
				if trust := verbTrust(v.v, way); trust > 0 && v.i > s.i+1 {
					for _, end := range p.words(v.doubt(trust), "preposition|from?") {
						out = append(out, read[query]{end, s.v})
					}
				}
			}
		}
	}
	return append(out, p.more(s)...)
}

// more reads further things to show: "and their names", "? Show the name and the id".
func (p *parser) more(s read[query]) (out []read[query]) {
	for _, b := range slices.Concat(p.words(s.at, "stop", "polite?", "lead"), p.words(s.at, "and", "lead?"), p.words(s.at, "with")) {
		if p.tokens[b.i-1].word == "with" && p.words(b, "their") == nil && p.words(b, "the", "count") == nil {
			continue
		}
		q := s.v
		if p.words(b.skip(-1), "and") != nil && !p.startsItem(b, q) {
			continue
		}
		if p.tokens[s.i].word == "." && len(q.shown) == 1 && q.shown[0].mention == nil && q.shown[0].op == "" {
			q.shown = nil // the second sentence says what to show of the rows
		} else if p.tokens[s.i].word == "." && !q.sets[q.main].implied {
			b = b.doubt(guess) // it may be about the column that was asked for
		}
		for _, next := range p.itemLists(read[query]{b.pay(1), q}) {
			if !next.v.aggregates() || s.v.aggregates() {
				next.v.main = s.v.main
			}
			out = append(out, next)
		}
	}
	return out
}

// groupings reads "per month and city", "for each customer" and "does each customer have".
func (p *parser) groupings(s read[query], class string) (out []read[query]) {
	var open []read[query]
	for _, b := range p.words(s.at, "comma?", "be?", class, "the|distinct?") {
		open = append(open, p.group(read[query]{b, s.v})...)
	}
	for _, v := range p.sensesAfter(s.at, "verb", "relative?", "be?") { // work in each
		trust := map[string]float64{"have": 1, "reside": likely}[v.v.op]
		for _, b := range p.words(v.doubt(max(trust, guess)).pay(0.5), "each", "distinct?") {
			open = append(open, p.group(read[query]{b, s.v})...)
		}
	}
	for _, g := range p.senses(s.at, "grain") { // daily
		if q := s.v; strings.HasSuffix(p.tokens[s.i].word, "ly") || p.tokens[s.i].word == "annual" {
			q.groups = plus(q.groups, term{grain: g.v.op})
			out = append(out, read[query]{g.at, q})
		}
	}
	for len(open) > 0 {
		var next []read[query]
		for _, q := range cheapest(open) {
			out = append(out, q)
			for _, v := range p.senses(q.at, "verb") {
				if v.v.op == "have" && p.tokens[q.i].word != "with" {
					out = append(out, read[query]{v.at, q.v})
				} else if v.v.op != "have" {
					out = append(out, read[query]{v.doubt(guess), q.v})
				}
			}
			for _, b := range p.words(q.at, "and") {
				next = append(next, p.group(read[query]{b, q.v})...)
			}
		}
		open = next
	}
	return out
}

func (p *parser) group(s read[query]) (out []read[query]) {
	add := func(a at, q query, t term) {
		q.groups = plus(q.groups, t)
		out = append(out, read[query]{a.pay(0.5), q})
	}
	for _, g := range p.senses(s.at, "grain") {
		add(g.pay(0.6), s.v, term{grain: g.v.op})
	}
	for _, m := range slices.Concat(p.mentions(s.at), after(p, s.pay(1), p.mentions, "kindOf")) {
		if slices.ContainsFunc(m.v.candidates, func(c candidate) bool { return strings.HasPrefix(c.column.Type, "timestamp") }) {
			m.at = m.doubt(guess) // "per date" may mean days
		}
		add(m.pay(0.1), s.v, term{mention: m.v})
	}
	for _, n := range p.nouns(s.at, func(*Table) bool { return true }) {
		if q := s.v; n.v.rank == nil && n.v.limit == "" {
			if q.sets = plus(q.sets, n.v); n.v.plural && len(n.v.where) > 0 {
				n.at = n.doubt(guess).pay(2) // "orders by customers in Bonn" says whose they are
			}
			add(n.at, q, term{set: len(q.sets)})
		}
	}
	return out
}
