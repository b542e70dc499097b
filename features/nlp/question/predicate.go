package question

import (
	"slices"
	"strings"
)

// link is the words between a noun and a condition on it: "who do not live in".
type link struct {
	words int
	not   bool
	// class is the verb's class in the lexicon; "" if there is no verb, or only the schema knows it.
	class string
	// verb is the root of the verb, unless that only says "have".
	verb string
	// place has the hints of "from" or "to". plain is set for "from", which also fits rows without an origin.
	place string
	plain bool
}

// links reads a link, also the empty one.
func (p *parser) links(a at) (out []read[link]) {
	add := func(b at, l link) {
		l.words = b.i - a.i
		if !slices.Contains(out, read[link]{b, l}) {
			out = append(out, read[link]{b, l})
		}
	}
	var starts []read[link]
	for _, b := range p.words(a, "relative?", "be?", "be?") {
		starts = append(starts, read[link]{b, link{}})
		for _, c := range p.words(b, "not", "be?") {
			starts = append(starts, read[link]{c, link{not: true}})
		}
		for _, c := range p.words(b, "without") {
			add(c, link{not: true, class: "have"})
		}
	}
	for _, s := range starts {
		for _, v := range append(p.verbs(s), s) {
			for _, b := range p.words(v.at, "preposition?") {
				add(b, v.v)
				for _, c := range p.words(b, "no") {
					if l := v.v; !l.not && b.i > a.i {
						l.not = true
						add(c, l)
					}
				}
			}
			for _, place := range p.sensesAfter(v.at, "place", "moving?") {
				l := v.v
				l.place, l.plain = place.v.hints, place.v.op == "from" && place.i == v.i+1
				add(place.at, l)
			}
		}
	}
	return out
}

// verbs reads a verb of the lexicon, or one whose root is in the name of a column or table.
func (p *parser) verbs(s read[link]) (out []read[link]) {
	for _, v := range p.senses(s.at, "verb") {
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

// bare reports whether the link says no more than "is" or "has".
func (l link) bare() bool { return l.verb == "" && l.place == "" }

// predicates reads one condition on the rows r.
func (p *parser) predicates(a at, r rows) (out []read[condition]) {
	for _, l := range p.links(a) {
		list := slices.Concat(p.onValues(l, r.table), p.onTimes(l, r), p.onNumbers(l, r.table), p.onRelated(l, r))
		if l.v.place == "" && (l.v.verb == "" || l.v.class != "") {
			for _, c := range slices.Concat(p.onColumns(l, r.table), p.onMeasures(l.at, r)) {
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
			if c.v.column != nil && !c.v.path.toOne() && (c.v.not || c.v.op == "<>") { // of some of the rows, or of all?
				continue
			}
			c.v.not = c.v.not || l.v.not
			out = append(out, read[condition]{c.pay(1), c.v})
		}
	}
	return cheapest(out)
}

const places = "city,country,state,region,nation,location,address,town,hometown,district,county,continent,province,residence,street,building,headquarter"

// fitsVerb reports whether the link's verb says no more than the column's name.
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
		return !f.column.mentions("birth,born") && (f.column.mentions(places) || among(keyOf(table), places))
	}
	return false
}

// onColumns reads a condition that names its column.
func (p *parser) onColumns(l read[link], t *Table) (out []read[condition]) {
	add := func(a at, f field, test test, not bool) {
		out = append(out, read[condition]{a, condition{field: f, test: test, not: not}})
	}
	columns := func(a at) []read[field] { return p.columns(a, t) }
	for _, f := range after(p, l.at, columns, "the|their?") {
		for _, b := range p.words(f.at, "relative?", "is|be?") {
			for _, c := range p.words(b, "not?", "by?") {
				for _, test := range p.tests(c, f.v.column) {
					add(test.at, f.v, test.v, c.i > b.i && p.words(b, "not") != nil)
				}
			}
		}
		switch c := f.v.column; {
		case c.Kind == Bool:
			add(f.at, f.v, test{op: "=", values: []string{"true"}}, false)
		case l.v.class == "have" && len(f.v.path) == 0 && (l.v.not || p.tokens[l.i].word == "a" || p.tokens[l.i].word == "an"):
			add(f.doubt(likely).pay(1), f.v, test{op: "empty"}, true)
			if l.v.not { // the caller negates only what is not negated
				out[len(out)-1].v = condition{any: []condition{out[len(out)-1].v}}
			}
		}
	}
	for _, op := range p.senses(l.at, "compare") { // above age 30
		for _, f := range after(p, op.at, columns, "the?") {
			for _, n := range after(p, f.at, func(b at) []read[string] { return p.amounts(b, f.v.column) }, "is?") {
				if f.v.column.Kind == Number && op.v.hints == "" {
					add(n.at, f.v, test{op: op.v.op, values: []string{n.v}}, false)
				}
			}
		}
	}
	for _, b := range p.words(l.at, "fragment?") { // has 'x' in its name
		if l.v.class != "have" || b.i == len(p.tokens) || !p.tokens[b.i].quoted {
			continue
		}
		for _, f := range after(p, b.skip(1), columns, "inside") {
			if f.v.column.Kind == Text {
				add(f.at, f.v, test{op: "like", values: []string{"%" + wildcards.Replace(p.tokens[b.i].text) + "%"}}, false)
			}
		}
	}
	for _, c := range t.Columns { // more than 4 cylinders, 4 hours late
		if c.Kind != Number || t.identifies(c) {
			continue
		}
		for _, test := range p.numberTests(l.at, c, false) {
			for _, f := range columns(test.at) {
				if f.v.column == c && len(f.v.path) == 0 {
					add(f.at, f.v, test.v, false)
				}
			}
		}
	}
	return out
}

// onNumbers reads a comparison whose column follows from the verb, the adjective or the unit: "older than 30".
func (p *parser) onNumbers(l read[link], t *Table) (out []read[condition]) {
	add := func(c *Column, tests []read[test], trust float64) {
		for _, test := range tests {
			out = append(out, read[condition]{test.doubt(trust), condition{field: field{column: c}, test: test.v}})
		}
	}
	numeric := t.columns(func(c *Column) bool { return c.Kind == Number })
	if !l.v.bare() {
		for _, c := range numeric {
			if l.v.place == "" && hasRoot(c.words, l.v.verb) && !t.identifies(c) && !c.mentions("id") {
				add(c, p.tests(l.at, c), 1)
				if c.called(l.v.verb) && strings.HasSuffix(p.tokens[l.i-1].word, "ed") { // delayed
					add(c, []read[test]{{l.pay(1), test{op: ">", values: []string{"0"}}}}, likely)
				}
			}
		}
		return out
	}
	for _, op := range p.senses(l.at, "compare") {
		for _, f := range p.hinted(op.at, t, op.v.hints, Number) {
			for _, test := range p.compared(read[sense]{f.at, op.v}, f.v.column) {
				out = append(out, read[condition]{test.at, condition{field: f.v, test: test.v}})
			}
		}
	}
	amounts := t.columns(func(c *Column) bool { return c.Kind == Number && c.called("value,amount,price,total,age") })
	for _, c := range numeric {
		for _, one := range p.numberTests(l.at, c, false) {
			last := p.tokens[one.i-1]
			switch {
			case last.number == "" && (among(last.word, "old,age,older,younger") || c.Unit != "" && p.senses(one.skip(-1), "unit") != nil):
				add(c, []read[test]{one}, 1)
			case one.v.op != "=" && slices.Contains(amounts, c) && yearOf(last) == 0 && len(amounts) == 1:
				out = append(out, read[condition]{one.pay(2).doubt(likely), condition{field: field{column: c}, test: one.v, unnamed: true}})
			}
		}
	}
	return out
}

// hinted returns the columns that hints name, in a table or in the one that it extends.
func (p *parser) hinted(a at, t *Table, hints string, kinds ...Kind) (out []read[field]) {
	if hints == "" {
		return nil
	}
	add := func(way path, t *Table) {
		for _, c := range t.hinted(hints, kinds...) {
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

// onTimes reads a time whose column follows from the verb, or is the table's date.
func (p *parser) onTimes(l read[link], r rows) (out []read[condition]) {
	if l.v.place != "" {
		return nil
	}
	a := l.at
	dated := r.table.columns(func(c *Column) bool {
		return l.v.verb != "" && (c.Kind == Time || c.year()) && hasRoot(c.words, l.v.verb)
	})
	if c, trust := r.table.date(); len(dated) == 0 && c != nil && (l.v.verb == "" || l.v.class == "event") {
		if dated, a = []*Column{c}, a.doubt(trust).pay(0.5); r.parent && l.v.verb == "" {
			a = a.doubt(guess).pay(1) // "orders of customers in 2024" is about the orders
		}
	}
	for _, c := range dated {
		tests := p.timeTests
		if c.year() {
			tests = p.yearTests
		}
		for _, test := range tests(a) {
			out = append(out, read[condition]{test.at, condition{field: field{column: c}, test: test.v, unnamed: l.v.verb == ""}})
		}
	}
	return out
}

// onValues reads a stored text without its column: "from Bonn", "in the Books category".
func (p *parser) onValues(l read[link], t *Table) (out []read[condition]) {
	for _, a := range p.words(l.at, "the?") {
		for _, f := range p.holders(a, t, l.v) {
			for _, test := range p.texts(f.at, f.v.column) {
				c := condition{field: f.v, test: test.v}
				ends := []at{test.pay(0.5)}
				for _, named := range p.columns(test.at, t) {
					if named.v.column == f.v.column {
						ends = append(ends, test.skip(named.i-test.i))
					}
				}
				for _, n := range p.here(test.at).tables {
					if len(f.v.path) > 0 && n.table == f.v.path[len(f.v.path)-1].to() {
						ends = append(ends, test.skip(n.words))
					}
				}
				for _, end := range ends {
					out = append(out, p.withVerb(l, read[condition]{end, c})...)
				}
			}
		}
	}
	return out
}

// holders returns the columns that may hold the value at a.
func (p *parser) holders(a at, t *Table, l link) (out []read[field]) {
	values := p.here(a).values
	if own := t.hinted(l.place, Text); l.place != "" && len(own) > 0 && len(values) > 0 && l.verb == "" {
		for _, c := range own { // also if no row has the value there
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
			case l.place != "" && !placed && (!l.plain || s.column.mentions("destination,target,arrival,to") || len(way) == 0 && len(t.hinted(l.place, Text)) > 0):
				continue
			case l.verb == "", fitsVerb(l, f):
			case l.class == "" || l.class == "named":
				continue
			default:
				b = b.doubt(guess)
			}
			if !way.toOne() {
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

// withVerb returns a condition, and the same with the verb that follows its subject: "does Ada have".
func (p *parser) withVerb(l read[link], c read[condition]) []read[condition] {
	out := []read[condition]{c}
	if l.v.verb != "" || l.v.class != "" && l.v.class != "have" || len(c.v.path) == 0 && c.v.column == nil {
		return out
	}
	for _, v := range after(p, c.at, func(b at) []read[link] { return p.verbs(read[link]{at: b}) }, "be?") {
		if trust := verbTrust(v.v, c.v.path); trust > 0 && p.tokens[v.i-1].word != "with" {
			for _, end := range p.words(v.doubt(trust).pay(0.5), "preposition?") {
				out = append(out, read[condition]{end, c.v})
			}
		}
	}
	return out
}

// verbTrust is the confidence that a verb describes the relationship of a path.
func verbTrust(l link, way path) float64 {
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
