package question

import "slices"

// nouns reads a set of rows, after its article: "3 oldest customers from Bonn".
func (p *parser) nouns(a at, parent func(*Table) bool) (out []read[rows]) {
	for i := a.i; i < min(a.i+maxPhrase, len(p.tokens)); i++ {
		for _, n := range p.chart[i].tables {
			b, last := a, i+n.words-1
			if !n.exact {
				b = b.doubt(guess)
			}
			if n.table.view {
				b = b.pay(0.5)
			}
			r := rows{table: n.table, plural: p.tokens[last].plural(), parent: parent != nil && parent(n.table)}
			for _, head := range p.adjectives(read[rows]{b, r}, i) {
				head.at = head.skip(n.words)
				out = append(out, p.modified(head, true)...)
				for _, id := range p.numbers(head.at) { // order 7
					if key := n.table.Key; len(key) == 1 && key[0].Kind == Number && !r.plural {
						c := condition{field: field{column: key[0]}, test: test{op: "=", values: []string{id.v}}}
						out = append(out, p.modified(read[rows]{id.doubt(guess), head.v.with(c)}, true)...)
					}
				}
			}
		}
	}
	return cheapest(out)
}

func (r rows) with(c condition) rows {
	r.where = plus(r.where, c)
	return r
}

// adjectives reads the words before a noun, which is word number head.
func (p *parser) adjectives(s read[rows], head int) (out []read[rows]) {
	if s.i >= head {
		if s.i == head {
			out = append(out, s)
		}
		return out
	}
	more := func(a at, r rows) { out = append(out, p.adjectives(read[rows]{a, r}, head)...) }
	for _, b := range p.words(s.at, "distinct") {
		r := s.v
		r.distinct = true
		more(b, r)
	}
	for _, n := range after(p, s.at, p.limits, "top?") {
		if r := s.v; r.limit == "" {
			r.limit = n.v
			more(n.at, r)
		}
	}
	for _, k := range p.superlatives(s.at, s.v.table) {
		if r := s.v; r.rank == nil {
			r.rank = &k.v
			more(k.at, r)
		}
	}
	none := read[link]{at: s.at}
	list := slices.Concat(p.onValues(none, s.v.table), p.onColumns(none, s.v.table))
	for _, v := range p.verbs(none) {
		list = append(list, p.onNumbers(v, s.v.table)...)
	}
	for _, c := range list {
		if s.v.admits(c.v) && c.v.column != nil && (c.v.column.Kind != Number || c.i == s.i+1) {
			more(c.pay(1), s.v.with(c.v))
		}
	}
	return out
}

// superlatives reads one that implies its column: "cheapest".
func (p *parser) superlatives(a at, t *Table) (out []read[rank]) {
	for _, e := range p.senses(a, "extreme") {
		var found []read[field]
		switch c, trust := t.date(); {
		case e.v.hints == "date":
			if c != nil {
				found = []read[field]{{e.doubt(trust).pay(2), field{column: c}}}
			}
		case e.v.hints == "birth,dob":
			found = p.hinted(e.pay(0.5), t, e.v.hints, Time)
		case e.v.hints != "":
			found = p.hinted(e.at, t, e.v.hints, Number)
		case among(p.tokens[a.i].word, "biggest,largest,smallest"):
			found = p.hinted(e.doubt(guess), t, "size,amount,value,total,price,area", Number)
		}
		for _, f := range found {
			if !among(p.tokens[a.i].word, "old,young") {
				out = append(out, read[rank]{f.at, rank{field: f.v, desc: e.v.op == "desc"}})
			}
		}
	}
	return out
}

// orders reports whether a superlative can be about a column.
func (s sense) orders(c *Column) bool {
	dated := c.Kind == Time || c.year()
	switch s.hints {
	case "":
		return dated || c.Kind == Number
	case "date":
		return dated
	case "birth,dob", "age":
		return c.mentions(s.hints) && dated == (s.hints != "age")
	}
	return c.Kind == Number && !dated
}

// modified reads the conditions that follow a noun. inner makes those after "and" cost more, as they more likely belong to the subject.
func (p *parser) modified(s read[rows], inner bool) []read[rows] {
	out, open := []read[rows]{s}, []read[rows]{s}
	for first := true; len(open) > 0; first = false {
		var next []read[rows]
		for _, o := range open {
			next = append(next, p.modifiers(o, o.at)...)
			if first {
				continue
			}
			for _, b := range p.words(o.at, "also") {
				if inner {
					b = b.pay(0.3)
				}
				// "Not A and B" may deny both, unless B has a link of its own.
				if n := len(o.v.where); n == 0 || len(o.v.where[n-1].any) < 2 && (!o.v.where[n-1].not || p.words(b, "relative|be|verb|not|without") != nil) {
					next = append(next, p.modifiers(o, b)...)
				}
			}
		}
		open = cheapest(next)
		out = append(out, open...)
	}
	return out
}

// modifiers reads one condition, two with "or" between them, or a rank. It begins at a, which may be after an "and".
func (p *parser) modifiers(s read[rows], a at) (out []read[rows]) {
	if n := len(s.v.where); n > 0 && s.v.where[n-1].nested() && a.i == s.i {
		a = a.pay(0.6) // the nearer noun is preferred
	}
	list := p.predicates(a, s.v)
	if n := len(s.v.where); a.i > s.i && n > 0 && s.v.where[n-1].related != nil && !s.v.where[n-1].not && p.words(a, "the") != nil && p.tokens[a.i].word != "the" {
		list = append(list, p.onRelated(read[link]{a.pay(1), link{words: 1, class: "have"}}, s.v)...) // with an open order and a paid order
	}
	for _, c := range list {
		if n := len(s.v.where); a.i > s.i && n > 0 && c.v.strays(s.v.where[n-1]) {
			continue
		}
		if s.v.admits(c.v) {
			out = append(out, read[rows]{c.at, s.v.with(c.v)})
		}
		if c.v.not || a.i > s.i { // "A and B or C" and "not A or B" have two meanings
			continue
		}
		for _, o := range after(p, c.at, func(b at) []read[condition] { return p.predicates(b, s.v) }, "or") {
			if (c.v.measure == nil && o.v.measure == nil || !s.v.implied) && !o.v.strays(c.v) {
				out = append(out, read[rows]{o.pay(0.5), s.v.with(condition{any: []condition{c.v, o.v}})})
			}
		}
	}
	if s.v.rank == nil {
		for _, k := range p.ranks(a, s.v) {
			r := s.v
			r.rank = &k.v
			out = append(out, read[rows]{k.pay(1), r})
		}
	}
	for _, b := range p.words(a, "idle") {
		if a.i == s.i {
			out = append(out, read[rows]{b.pay(0.1), s.v})
		}
	}
	return out
}

func (c condition) nested() bool { return c.related != nil || c.measure != nil }

// related reads a noun and finds the path to it from r. Only implied rows can be related to those of their own table.
func (p *parser) related(a at, r rows, l link) (out []read[measure]) {
	parent := func(t *Table) bool {
		way, _ := p.route(r.table, t, l)
		return len(way) > 0 && way.toOne()
	}
	for _, n := range p.nouns(a, parent) {
		way, trust := p.route(r.table, n.v.table, l)
		trust = min(trust, verbTrust(l, way))
		placed := l.place == "" || l.plain || len(way) > 0 && way[0].ref.Columns[0].mentions(l.place)
		if trust > 0 && placed && (n.v.limit == "" || n.v.rank != nil) {
			out = append(out, read[measure]{n.doubt(trust).pay(float64(len(way)) / 4), measure{op: "count", of: n.v, path: way}})
		}
	}
	return out
}

// counted reads what can be counted for each row of r: "orders", "different cities".
func (p *parser) counted(a at, r rows, l link) (out []read[measure]) {
	for _, m := range p.related(a, r, l) {
		if m.v.of.rank == nil && (!m.v.path.toOne() || len(m.v.path) == 0) {
			out = append(out, m)
		}
	}
	for _, b := range p.words(a, "times") {
		if r.implied && l.place == "" {
			out = append(out, read[measure]{b.doubt(guess), measure{op: "count", of: rows{table: r.table}}})
		}
	}
	for _, f := range after(p, a, func(b at) []read[field] { return p.columns(b, r.table) }, "distinct?") {
		if f.v.column.Kind == Text && l.bare() && (len(f.v.path) == 0 && r.implied || !f.v.path.toOne()) {
			out = append(out, read[measure]{f.pay(1), measure{"count", f.v.column, rows{table: f.v.table(r.table)}, f.v.path}})
		}
	}
	return out
}

// table is the column's table, if the path begins at from.
func (f field) table(from *Table) *Table {
	if len(f.path) == 0 {
		return from
	}
	return f.path[len(f.path)-1].to()
}

// onRelated reads a condition on other rows: "with orders over 100", "without orders", "with more than 3 orders".
func (p *parser) onRelated(l read[link], r rows) (out []read[condition]) {
	if l.v.words == 0 {
		return nil
	}
	for _, m := range after(p, l.at, func(b at) []read[measure] { return p.related(b, r, l.v) }, "the|some?") {
		if len(m.v.path) == 0 {
			continue
		}
		if m.v.path.toOne() && len(m.v.of.where) == 0 && m.v.of.rank == nil {
			m.at = m.pay(3) // it says next to nothing
		}
		out = append(out, p.withVerb(l, read[condition]{m.at, condition{field: field{path: m.v.path}, related: &m.v.of}})...)
	}
	for _, test := range p.quantities(l.at) {
		for _, m := range p.counted(test.at, r, l.v) {
			out = append(out, read[condition]{m.pay(0.1), condition{measure: &m.v, test: test.v}})
		}
	}
	if l.v.verb != "" && l.v.place == "" && root(p.tokens[l.i-1].word) == l.v.verb { // never ordered
		for _, t := range p.schema.Tables {
			if len(t.words) != 1 || !hasRoot(t.words, l.v.verb) {
				continue
			}
			if way, trust := p.route(r.table, t, l.v); trust > 0 && !way.toOne() {
				out = append(out, read[condition]{l.doubt(guess), condition{field: field{path: way}, related: &rows{table: t}}})
			}
		}
	}
	return out
}

// measures reads an aggregate for each row of r: "total amount", "number of orders".
func (p *parser) measures(a at, r rows) []read[measure] {
	out := after(p, a, func(b at) []read[measure] { return p.counted(b, r, link{}) }, "count")
	for _, op := range p.senses(a, "aggregate") {
		for _, m := range after(p, op.at, p.mentions, "amountOf|the?") {
			for _, c := range m.v.candidates {
				way, trust := p.route(r.table, c.table, link{})
				if trust == 0 || c.column.Kind != Number || len(way) > 0 && way.toOne() || len(way) == 0 && !r.implied {
					continue
				}
				if way.repeats() {
					trust = guess
				}
				b := m.doubt(trust).pay(float64(len(way)) + 0.5)
				if !c.exact {
					b = b.doubt(likely).pay(1)
				}
				out = append(out, read[measure]{b, measure{op.v.op, c.column, rows{table: c.table}, way}})
			}
		}
	}
	return out
}

// onMeasures reads "an average price over 10".
func (p *parser) onMeasures(a at, r rows) (out []read[condition]) {
	for _, m := range after(p, a, func(b at) []read[measure] { return p.measures(b, r) }, "the?") {
		for _, test := range after(p, m.at, p.quantities, "is?") {
			out = append(out, read[condition]{test.at, condition{measure: &m.v, test: test.v}})
		}
	}
	return out
}

// ranks reads "with the highest price", "has the most orders" and "is the oldest".
func (p *parser) ranks(a at, r rows) (out []read[rank]) {
	for _, l := range p.links(a) {
		if l.v.not || l.v.place != "" || l.v.words == 0 {
			continue
		}
		for _, b := range p.words(l.at, "the?") {
			for _, most := range p.senses(b, "most") {
				for _, m := range p.counted(most.at, r, l.v) {
					out = append(out, read[rank]{m.at, rank{measure: &m.v, desc: most.v.op == "desc"}})
				}
			}
			if l.v.verb != "" && l.v.class == "" {
				continue
			}
			if l.v.verb != "" {
				b = b.doubt(guess)
			}
			out = slices.Concat(out, p.superlatives(b.pay(0.5), r.table), p.extremes(b, r))
		}
	}
	return out
}

// ranks name the columns whose highest value may be the lowest number.
const ranks = "rank,ranking,position,place,priority"

// extremes reads a superlative with its column or aggregate.
func (p *parser) extremes(a at, r rows) (out []read[rank]) {
	for _, e := range slices.Concat(p.senses(a, "extreme"), p.senses(a, "most")) {
		desc := e.v.op == "desc"
		for _, f := range after(p, e.at, func(b at) []read[field] { return p.columns(b, r.table) }, "amountOf?") {
			if !e.v.orders(f.v.column) || !f.v.path.toOne() || e.v.class == "most" && r.table.identifies(f.v.column) {
				continue
			}
			// The city with the most points may add up its rows.
			if f.v.column.mentions(ranks) || e.v.class == "most" && r.implied {
				f.at = f.doubt(guess)
			}
			out = append(out, read[rank]{f.at, rank{field: f.v, desc: desc}})
		}
		if e.v.hints == "" {
			for _, m := range p.measures(e.at, r) {
				out = append(out, read[rank]{m.at, rank{measure: &m.v, desc: desc}})
			}
		}
	}
	return out
}
