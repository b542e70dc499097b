package question

import (
	"math/big"
	"slices"
	"strconv"
	"strings"
)

// tests reads what a column is compared with: "over 5", "Bonn or Linz", "before 2024".
func (p *parser) tests(a at, c *Column) (out []read[test]) {
	switch c.Kind {
	case Number:
		out = p.numberTests(a, c, true)
		if c.year() || c.mentions("founded,opened,built,released") {
			out = append(out, p.yearTests(a)...)
		}
	case Time:
		out = p.timeTests(a)
	case Text:
		out = append(p.texts(a, c), p.patterns(a)...)
		for _, op := range p.senses(a, "compare") {
			for _, t := range p.texts(op.at, c) {
				if t.v.op = op.v.op; (t.v.op == "=" || t.v.op == "<>") && p.tokens[a.i].word != "only" && p.tokens[a.i].word != "just" {
					out = append(out, t)
				}
			}
		}
	}
	return out
}

// amounts reads a number, and converts it to the unit of a column. A unit that cannot be converted is not read.
func (p *parser) amounts(a at, c *Column) (out []read[string]) {
	for _, n := range p.numbers(a) {
		out = append(out, n)
		for _, u := range p.senses(n.at, "unit") {
			if text, ok := converted(n.v, u.v.op, c); ok {
				out = append(out, p.durations(read[string]{u.at, text}, u.v.op, c)...)
			}
		}
		if c.called("age") {
			for _, b := range p.words(n.at, "yearsOld") {
				out = append(out, read[string]{b, n.v})
			}
		}
	}
	return out
}

// durations returns an amount in a unit, and its sums with the smaller parts that follow: "1 hour 30 minutes".
func (p *parser) durations(first read[string], unit string, c *Column) []read[string] {
	out := []read[string]{first}
	for _, n := range after(p, first.at, p.numbers, "and?") {
		for _, u := range p.senses(n.at, "unit") {
			part, fits := converted(n.v, u.v.op, c)
			if seconds := unitSeconds[u.v.op]; !fits || seconds == 0 || seconds >= unitSeconds[unit] {
				continue
			}
			a, okA := new(big.Rat).SetString(first.v)
			b, okB := new(big.Rat).SetString(part)
			if okA && okB && a.Sign() >= 0 && b.Sign() >= 0 {
				out = append(out, p.durations(read[string]{u.at, scaled(a.Add(a, b).String(), 1, 1)}, u.v.op, c)...)
			}
		}
	}
	return out
}

func converted(number, unit string, c *Column) (string, bool) {
	if from, to := unitSeconds[unit], unitSeconds[c.Unit]; from > 0 && to > 0 {
		return scaled(number, from, to), true
	}
	return number, unit == c.Unit
}

// numberTests reads a comparison with numbers. named is set if the column has been named, so that "older than" must be about it.
func (p *parser) numberTests(a at, c *Column, named bool) (out []read[test]) {
	for _, op := range p.senses(a, "compare") {
		if op.v.hints != "" && (!named || !c.mentions(op.v.hints) && !strings.HasPrefix(op.v.hints, "distance")) {
			continue
		}
		out = append(out, p.compared(op, c)...)
	}
	for _, low := range after(p, a, p.numbers, "between|from") {
		for _, b := range p.words(low.at, "unit?", "and|until") {
			for _, high := range p.amounts(b, c) {
				// The last unit holds for both, unless the first has its own.
				from, ok := low.v, true
				if units := slices.Concat(p.senses(low.at, "unit"), p.senses(b.skip(1), "unit")); len(units) > 0 && p.text(low.i, 1) != "," {
					from, ok = converted(low.v, units[0].v.op, c)
					ok = ok || high.i == b.i+1 && len(p.senses(low.at, "unit")) == 0
				}
				if ok && (p.tokens[a.i].word == "between") == (p.tokens[b.i-1].word == "and") {
					out = append(out, read[test]{high.at, between(from, high.v)})
				}
			}
		}
	}
	for _, n := range p.amounts(a, c) {
		for _, op := range p.senses(n.at, "orMore") {
			if op.v.hints == "" || c.mentions(op.v.hints) {
				out = append(out, read[test]{op.at, test{op: op.v.op, values: []string{n.v}}})
			}
		}
	}
	return append(out, p.list(a, func(b at) (one []read[[]string]) {
		for _, n := range p.amounts(b, c) {
			one = append(one, read[[]string]{n.at, []string{n.v}})
		}
		return one
	})...)
}

func between(a, b string) test {
	x, _ := strconv.ParseFloat(a, 64) // both are numbers
	if y, _ := strconv.ParseFloat(b, 64); x > y {
		a, b = b, a
	}
	return test{op: "between", values: []string{a, b}}
}

// compared reads what follows a comparison: a number, or "the average".
func (p *parser) compared(op read[sense], c *Column) (out []read[test]) {
	for _, n := range p.amounts(op.at, c) {
		out = append(out, read[test]{n.at, test{op: op.v.op, values: []string{n.v}}})
	}
	for _, mean := range p.sensesAfter(op.at, "aggregate", "the?") {
		if mean.v.op != "avg" {
			continue
		}
		t := test{op: op.v.op, average: true}
		out = append(out, read[test]{mean.at, t})
		for _, m := range p.mentions(mean.at) {
			i := slices.IndexFunc(m.v.candidates, func(o candidate) bool { return o.column == c })
			if i < 0 {
				continue
			}
			out = append(out, read[test]{m.at, t})
			for _, b := range p.words(m.at, "of", "the|all?") {
				for _, n := range p.here(b).tables {
					if end := b.skip(n.words); n.table == m.v.candidates[i].table && (end.i == len(p.tokens) || p.words(end, "stop") != nil) {
						out = append(out, read[test]{end, t})
					}
				}
			}
		}
	}
	return out
}

// list reads "A", "A or B" and "A, B or C". With "and" it is a guess, because that may ask for both at once.
func (p *parser) list(a at, one func(at) []read[[]string]) (out []read[test]) {
	open := one(a)
	for _, first := range open {
		out = append(out, read[test]{first.at, test{op: "=", values: first.v}})
	}
	for len(open) > 0 {
		var next []read[[]string]
		for _, so := range open {
			for _, last := range after(p, so.at, one, "or") {
				last.v = plus(so.v, last.v...)
				out, next = append(out, read[test]{last.at, test{op: "=", values: last.v}}), append(next, last)
			}
			for _, b := range p.words(so.at, "and") {
				for _, last := range one(b) {
					if last.v = plus(so.v, last.v...); p.tokens[b.i-1].word == "," {
						next = append(next, last)
					} else {
						out = append(out, read[test]{last.doubt(guess).pay(-1.5), test{op: "=", values: last.v}})
					}
				}
			}
		}
		open = cheapest(next)
	}
	return out
}

// texts reads values of a text column. One that is quoted, or stored elsewhere, may be absent from it.
func (p *parser) texts(a at, c *Column) []read[test] {
	return p.list(a, func(b at) (out []read[[]string]) {
		for _, v := range p.here(b).values {
			if i := slices.IndexFunc(v.in, func(s stored) bool { return s.column == c }); i >= 0 {
				out = append(out, read[[]string]{b.skip(v.words), v.in[i].spellings})
			} else {
				out = append(out, read[[]string]{b.skip(v.words).doubt(guess).pay(4), []string{v.text}})
			}
		}
		return out
	})
}

var wildcards = strings.NewReplacer(`\`, `\\`, "%", `\%`, "_", `\_`)

// patterns reads "contains 'x'" and the like.
func (p *parser) patterns(a at) (out []read[test]) {
	for _, op := range p.senses(a, "like") {
		for _, b := range p.words(op.at, "fragment?") {
			if b.i < len(p.tokens) && (p.tokens[b.i].quoted || b.i > op.i || p.tokens[b.i].text != p.tokens[b.i].word) {
				pattern := strings.Replace(op.v.op, "s", wildcards.Replace(p.tokens[b.i].text), 1)
				out = append(out, read[test]{b.skip(1), test{op: "like", values: []string{pattern}}})
				p.explain(b.i, 1)
			}
		}
	}
	return out
}

func (p *parser) spans(a at) (out []read[span]) {
	for _, b := range p.words(a, "theYear?") {
		if b.i == len(p.tokens) {
			continue
		}
		if s, n := readTime(p.tokens[b.i:], p.now); n > 0 {
			out = append(out, read[span]{b.skip(n), s})
		}
	}
	return out
}

// timeTests reads a time with the word before it.
func (p *parser) timeTests(a at) (out []read[test]) {
	add := func(b at, spans ...span) { out = append(out, read[test]{b, test{op: "during", spans: spans}}) }
	for _, s := range after(p, a, p.spans, "during?") {
		if p.tokens[a.i].word == "from" && p.tokens[s.i-1].number == "" { // it may mean "since"
			s.at = s.doubt(guess)
		}
		add(s.at, s.v)
		for _, o := range after(p, s.at, p.spans, "or", "during?") {
			add(o.at, s.v, o.v)
		}
	}
	for _, op := range slices.Concat(p.senses(a, "timing"), p.senses(a, "compare")) {
		for _, s := range p.spans(op.at) {
			bound, ok := map[string]span{"<": {to: s.v.from}, "<=": {to: s.v.to}, ">": {from: s.v.to}, ">=": {from: s.v.from}, "=": s.v}[op.v.op]
			if ok && op.v.hints == "" && !among(p.tokens[a.i].word, "only,just") {
				add(s.at, bound)
			}
		}
	}
	for _, pair := range [][2]string{{"between", "and"}, {"from", "until"}} {
		for _, first := range after(p, a, p.spans, pair[0]) {
			for _, last := range after(p, first.at, p.spans, pair[1]) {
				if !last.v.from.Before(first.v.from) {
					add(last.at, span{first.v.from, last.v.to})
				}
			}
		}
	}
	return out
}

// yearTests reads times for a column that has years as numbers. They must be whole years.
func (p *parser) yearTests(a at) (out []read[test]) {
	for _, t := range p.timeTests(a) {
		var years []string
		whole := true
		for _, s := range t.v.spans {
			whole = whole && (s.from.IsZero() || s.from.Equal(begin(s.from, "year"))) && (s.to.IsZero() || s.to.Equal(begin(s.to, "year")))
			years = append(years, strconv.Itoa(s.from.Year()))
		}
		switch s := t.v.spans[0]; {
		case !whole:
			continue
		case s.from.IsZero():
			t.v = test{op: "<", values: []string{strconv.Itoa(s.to.Year())}}
		case s.to.IsZero():
			t.v = test{op: ">=", values: years}
		case s.to.Year() > s.from.Year()+1:
			t.v = between(years[0], strconv.Itoa(s.to.Year()-1))
		default:
			t.v = test{op: "=", values: years}
		}
		out = append(out, read[test]{t.pay(0.1), t.v})
	}
	return out
}

// quantities reads a comparison with a number of rows: "at least 3", "2 or more", "5".
func (p *parser) quantities(a at) []read[test] {
	return slices.DeleteFunc(p.numberTests(a, &Column{Kind: Number}, false), func(t read[test]) bool {
		return t.v.average || yearOf(p.tokens[t.i-1]) > 0 && t.v.op == "="
	})
}
