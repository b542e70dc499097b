package question

import (
	"slices"
	"strings"
)

// link describes the words between a noun and a condition on that noun, such as "who do not live in".
type link struct {
	words int
	not   bool
	// class is the verb's kind in the lexicon, such as "have" or "reside". It is "" if there is no verb, or if the verb
	// is not in the lexicon.
	class string
	// verb is the root of the verb. It is "" if there is no verb, or if the verb only means "have".
	verb string
	// place holds the column hints of a word such as "from" or "to". plain is set for a bare "from", which also fits a
	// table without a column for an origin.
	place string
	plain bool
}

// readLinks reads a link, which may have no words at all.
func (p *parser) readLinks(a at) (out []read[link]) {
	add := func(b at, l link) {
		l.words = b.i - a.i
		if !slices.Contains(out, read[link]{b, l}) {
			out = append(out, read[link]{b, l})
		}
	}
	var starts []read[link]
	for _, b := range p.readWords(a, "relative?", "be?", "be?") {
		starts = append(starts, read[link]{b, link{}})
		for _, c := range p.readWords(b, "not", "be?") {
			starts = append(starts, read[link]{c, link{not: true}})
		}
		for _, c := range p.readWords(b, "without") {
			add(c, link{not: true, class: "have"})
		}
	}
	for _, s := range starts {
		for _, v := range append(p.readVerbs(s), s) {
			for _, b := range p.readWords(v.at, "preposition?") {
				add(b, v.v)
				for _, c := range p.readWords(b, "no") {
					if l := v.v; !l.not && b.i > a.i {
						l.not = true
						add(c, l)
					}
				}
			}
			for _, place := range p.readSensesAfter(v.at, "place", "moving?") {
				l := v.v
				l.place, l.plain = place.v.hints, place.v.op == "from" && place.i == v.i+1
				add(place.at, l)
			}
		}
	}
	return out
}

// readVerbs reads a verb of the lexicon, or else a word that looks like a verb. Callers accept such a word only if its
// root occurs in the name of a column or table.
func (p *parser) readVerbs(s read[link]) (out []read[link]) {
	for _, v := range p.readSenses(s.at, "verb") {
		l := s.v
		if l.class = v.v.op; l.class != "have" {
			l.verb = root(p.tokens[s.i].word)
		}
		out = append(out, read[link]{v.at, l})
	}
	if len(out) > 0 || s.i == len(p.tokens) {
		return out
	}
	t := p.tokens[s.i]
	inflected := strings.HasSuffix(t.word, "ed") || strings.HasSuffix(t.word, "ing") || irregularRoots[t.word] != ""
	if l := s.v; !t.quoted && (inflected && (len(p.chart[s.i].lexicon) == 0 || t.word == "ordered") || !p.explained[s.i]) {
		l.verb = root(t.word)
		out = append(out, read[link]{s.skip(1), l})
	}
	return out
}

// isBare reports whether the link means no more than "is" or "has".
func (l link) isBare() bool { return l.verb == "" && l.place == "" }

// readPredicates reads one condition on the rows r.
func (p *parser) readPredicates(a at, r rows) (out []read[condition]) {
	for _, l := range p.readLinks(a) {
		list := slices.Concat(p.readValueConditions(l, r.table), p.readTimeConditions(l, r), p.readNumberConditions(l, r.table), p.readRelatedConditions(l, r))
		if l.v.place == "" && (l.v.verb == "" || l.v.class != "") {
			for _, c := range slices.Concat(p.readColumnConditions(l, r.table), p.readMeasureConditions(l.at, r)) {
				if l.v.verb != "" && (c.v.column == nil || !fitsVerb(l.v, c.v.field)) {
					c.at = c.doubt(guess)
				}
				list = append(list, c)
			}
		}
		for _, c := range list {
			if c.v.not && l.v.not { // a double negation
				continue
			}
			// A negated test of many related rows is ambiguous: it may mean some of them or all of them.
			if c.v.column != nil && !c.v.path.isToOne() && (c.v.not || c.v.op == "<>") {
				continue
			}
			c.v.not = c.v.not || l.v.not
			out = append(out, read[condition]{c.pay(1), c.v})
		}
	}
	return keepCheapest(out)
}

const places = "city,country,state,region,nation,location,address,town,hometown,district,county,continent,province,residence,street,building,headquarter"

// fitsVerb reports whether the link's verb adds no meaning to the field, as with "live" and a column city.
func fitsVerb(l link, f field) bool {
	var table []string
	if len(f.path) > 0 {
		table = f.path[len(f.path)-1].to().words
	}
	switch {
	case hasRoot(f.column.words, l.verb), f.path.mentions(l.verb):
		return true
	case l.class == "named":
		return f.column.mentions("name,title,label") && (len(f.path) == 0 || f.path.extends())
	case l.class == "reside":
		return !f.column.mentions("birth,born") && (f.column.mentions(places) || isAmong(keyOf(table), places))
	}
	return false
}

// readColumnConditions reads a condition that names its column.
func (p *parser) readColumnConditions(l read[link], t *Table) (out []read[condition]) {
	add := func(a at, f field, test test, not bool) {
		out = append(out, read[condition]{a, condition{field: f, test: test, not: not}})
	}
	columns := func(a at) []read[field] { return p.readColumns(a, t) }
	for _, f := range readAfter(p, l.at, columns, "the|their?") {
		for _, b := range p.readWords(f.at, "relative?", "is|be?") {
			for _, c := range p.readWords(b, "not?", "by?") {
				for _, test := range p.readTests(c, f.v.column) {
					add(test.at, f.v, test.v, c.i > b.i && p.readWords(b, "not") != nil)
				}
			}
		}
		switch c := f.v.column; {
		case c.Kind == Bool:
			add(f.at, f.v, test{op: "=", values: []string{"true"}}, false)
		case l.v.class == "have" && len(f.v.path) == 0 && (l.v.not || p.tokens[l.i].word == "a" || p.tokens[l.i].word == "an"):
			add(f.doubt(likely).pay(1), f.v, test{op: "empty"}, true)
			if l.v.not { // readPredicates rejects a double negation, so hide this negation in a list of one alternative
				out[len(out)-1].v = condition{any: []condition{out[len(out)-1].v}}
			}
		}
	}
	for _, op := range p.readSenses(l.at, "compare") { // above age 30
		for _, f := range readAfter(p, op.at, columns, "the?") {
			for _, n := range readAfter(p, f.at, func(b at) []read[string] { return p.readAmounts(b, f.v.column) }, "is?") {
				if f.v.column.Kind == Number && op.v.hints == "" {
					add(n.at, f.v, test{op: op.v.op, values: []string{n.v}}, false)
				}
			}
		}
	}
	for _, b := range p.readWords(l.at, "fragment?") { // has 'x' in its name
		if l.v.class != "have" || b.i == len(p.tokens) || !p.tokens[b.i].quoted {
			continue
		}
		for _, f := range readAfter(p, b.skip(1), columns, "inside") {
			if f.v.column.Kind == Text {
				add(f.at, f.v, test{op: "like", values: []string{"%" + wildcards.Replace(p.tokens[b.i].text) + "%"}}, false)
			}
		}
	}
	for _, c := range t.Columns { // more than 4 cylinders, 4 hours late
		if c.Kind != Number || t.identifies(c) {
			continue
		}
		for _, test := range p.readNumberTests(l.at, c, false) {
			for _, f := range columns(test.at) {
				if f.v.column == c && len(f.v.path) == 0 {
					add(f.at, f.v, test.v, false)
				}
			}
		}
	}
	return out
}

// readNumberConditions reads a numeric comparison whose column is implied by the verb, the adjective or the unit:
// "older than 30".
func (p *parser) readNumberConditions(l read[link], t *Table) (out []read[condition]) {
	add := func(c *Column, tests []read[test], trust float64) {
		for _, test := range tests {
			out = append(out, read[condition]{test.doubt(trust), condition{field: field{column: c}, test: test.v}})
		}
	}
	numeric := t.filterColumns(func(c *Column) bool { return c.Kind == Number })
	if !l.v.isBare() {
		for _, c := range numeric {
			if l.v.place == "" && hasRoot(c.words, l.v.verb) && !t.identifies(c) && !c.mentions("id") {
				add(c, p.readTests(l.at, c), 1)
				// "Delayed" alone means a delay above 0.
				if c.isCalled(l.v.verb) && strings.HasSuffix(p.tokens[l.i-1].word, "ed") {
					add(c, []read[test]{{l.pay(1), test{op: ">", values: []string{"0"}}}}, likely)
				}
			}
		}
		return out
	}
	for _, op := range p.readSenses(l.at, "compare") {
		for _, f := range p.findHinted(op.at, t, op.v.hints, Number) {
			for _, test := range p.readComparand(read[sense]{f.at, op.v}, f.v.column) {
				out = append(out, read[condition]{test.at, condition{field: f.v, test: test.v}})
			}
		}
	}
	amounts := t.filterColumns(func(c *Column) bool { return c.Kind == Number && c.isCalled("value,amount,price,total,age") })
	for _, c := range numeric {
		for _, one := range p.readNumberTests(l.at, c, false) {
			last := p.tokens[one.i-1]
			switch {
			case last.number == "" && (isAmong(last.word, "old,age,older,younger") || c.Unit != "" && p.readSenses(one.skip(-1), "unit") != nil):
				add(c, []read[test]{one}, 1)
			case one.v.op != "=" && slices.Contains(amounts, c) && yearOf(last) == 0 && len(amounts) == 1:
				out = append(out, read[condition]{one.pay(2).doubt(likely), condition{field: field{column: c}, test: one.v, unnamed: true}})
			}
		}
	}
	return out
}

// findHinted returns the columns that the hints match, in the table t and in any table that t extends (see
// path.extends).
func (p *parser) findHinted(a at, t *Table, hints string, kinds ...Kind) (out []read[field]) {
	if hints == "" {
		return nil
	}
	add := func(way path, t *Table) {
		for _, c := range t.findHinted(hints, kinds...) {
			out = append(out, read[field]{a.pay(float64(len(way))), field{way, c}})
		}
	}
	add(nil, t)
	for _, r := range t.Refs {
		if way := (path{{r, true}}); way.extends() {
			add(way, r.To)
		}
	}
	return out
}

// readTimeConditions reads a condition on a time. Its column is implied by the verb, or is the column of
// Table.findDate.
func (p *parser) readTimeConditions(l read[link], r rows) (out []read[condition]) {
	if l.v.place != "" {
		return nil
	}
	a := l.at
	dated := r.table.filterColumns(func(c *Column) bool {
		return l.v.verb != "" && (c.Kind == Time || c.isYear()) && hasRoot(c.words, l.v.verb)
	})
	if c, trust := r.table.findDate(); len(dated) == 0 && c != nil && (l.v.verb == "" || l.v.class == "event") {
		dated, a = []*Column{c}, a.doubt(trust).pay(0.5)
		if r.parent && l.v.verb == "" {
			a = a.doubt(guess).pay(1) // "orders of customers in 2024" is about the orders
		}
	}
	for _, c := range dated {
		tests := p.readTimeTests
		if c.isYear() {
			tests = p.readYearTests
		}
		for _, test := range tests(a) {
			out = append(out, read[condition]{test.at, condition{field: field{column: c}, test: test.v, unnamed: l.v.verb == ""}})
		}
	}
	return out
}

// readValueConditions reads a condition that consists of a stored text value and need not name its column: "from Bonn",
// "in the Books category".
func (p *parser) readValueConditions(l read[link], t *Table) (out []read[condition]) {
	for _, a := range p.readWords(l.at, "the?") {
		for _, f := range p.findHolders(a, t, l.v) {
			for _, test := range p.readTexts(f.at, f.v.column) {
				c := condition{field: f.v, test: test.v}
				ends := []at{test.pay(0.5)}
				for _, named := range p.readColumns(test.at, t) {
					if named.v.column == f.v.column {
						ends = append(ends, test.skip(named.i-test.i))
					}
				}
				for _, n := range p.cellAt(test.at).tables {
					if len(f.v.path) > 0 && n.table == f.v.path[len(f.v.path)-1].to() {
						ends = append(ends, test.skip(n.words))
					}
				}
				for _, end := range ends {
					out = append(out, p.readTrailingVerb(l, read[condition]{end, c})...)
				}
			}
		}
	}
	return out
}

// findHolders returns the columns, reachable from table t, that may hold the value which begins at a.
func (p *parser) findHolders(a at, t *Table, l link) (out []read[field]) {
	values := p.cellAt(a).values
	if own := t.findHinted(l.place, Text); l.place != "" && len(own) > 0 && len(values) > 0 && l.verb == "" {
		for _, c := range own { // such a column qualifies even if none of its rows has the value
			out = append(out, read[field]{a, field{column: c}})
		}
	}
	for _, v := range values {
		for _, s := range v.in {
			way, trust := p.route(t, s.table, l)
			f, b := field{way, s.column}, a.doubt(trust).pay(float64(len(way)))
			placed := l.place != "" && (s.column.mentions(l.place) || len(way) > 0 && way[0].ref.Columns[0].mentions(l.place))
			switch {
			case trust == 0, slices.ContainsFunc(out, func(o read[field]) bool { return o.v.equal(f) }):
				continue
			case l.place != "" && !placed && (!l.plain || s.column.mentions("destination,target,arrival,to") || len(way) == 0 && len(t.findHinted(l.place, Text)) > 0):
				continue
			case l.verb == "", fitsVerb(l, f):
			case l.class == "" || l.class == "named":
				continue
			default:
				b = b.doubt(guess)
			}
			if !way.isToOne() {
				b = b.doubt(guess)
			}
			if s.table.label() == s.column && l.place == "" {
				b = b.pay(-0.25)
			}
			out = append(out, read[field]{b, f})
		}
	}
	return out
}

// readTrailingVerb returns the condition c itself, and also c extended over a verb that comes after it, as in "does Ada
// have".
func (p *parser) readTrailingVerb(l read[link], c read[condition]) []read[condition] {
	out := []read[condition]{c}
	if l.v.verb != "" || l.v.class != "" && l.v.class != "have" || len(c.v.path) == 0 && c.v.column == nil {
		return out
	}
	for _, v := range readAfter(p, c.at, func(b at) []read[link] { return p.readVerbs(read[link]{at: b}) }, "be?") {
		if trust := rateVerb(v.v, c.v.path); trust > 0 && p.tokens[v.i-1].word != "with" {
			for _, end := range p.readWords(v.doubt(trust).pay(0.5), "preposition?") {
				out = append(out, read[condition]{end, c.v})
			}
		}
	}
	return out
}

// rateVerb returns the confidence that the link's verb describes the relationship along a path.
func rateVerb(l link, way path) float64 {
	switch {
	case l.verb == "" || way.mentions(l.verb):
		return 1
	case l.class == "" || l.class == "named":
		return 0
	case len(way) == 1 && l.class != "act":
		return likely
	}
	return guess
}
