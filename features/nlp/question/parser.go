package question

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Confidences of a step that is not certain.
const (
	likely = 0.95
	guess  = 0.75
)

// maxWork bounds the phrases that the parser looks at. Long everyday questions need a hundredth of it.
const maxWork = 3_000_000

// candidate is a column that a phrase may mean.
type candidate struct {
	table  *Table
	column *Column
	exact  bool
}

// mention is a phrase that names a column.
type mention struct {
	words      int
	text       string
	candidates []candidate
	// generic is set for "name", "id" and the like, which say nothing about their table.
	generic bool
	plural  bool
}

// noun is a phrase that names a table.
type noun struct {
	words int
	table *Table
	exact bool
}

// phrase is a phrase of the lexicon.
type phrase struct {
	sense
	words int
}

// cell is all that may begin at one word.
type cell struct {
	lexicon []phrase
	tables  []noun
	columns []*mention
	values  []value
}

// parser finds the readings of one question.
type parser struct {
	schema   *Schema
	question string
	now      time.Time
	tokens   []token
	chart    []cell // one more than tokens
	// explained is set for the words that belong to some phrase.
	explained []bool
	named     []*Table
	paths     map[[2]*Table][]path
	// retry looks up values although every word is known.
	retry, searchedValues bool
	// farthest is the first word that no reading has passed.
	farthest, work int
}

// at is the state of a reading: its next word, what it has cost, and its confidence.
type at struct {
	i           int
	cost, trust float64
}

func (a at) skip(words int) at   { a.i += words; return a }
func (a at) pay(cost float64) at { a.cost += cost; return a }

// doubt lowers the confidence. A guess costs as well, so that a reading without one wins.
func (a at) doubt(trust float64) at {
	a.trust, a.cost = min(a.trust, trust), a.cost+(1-trust)*8
	return a
}

// read is a reading of some words.
type read[T any] struct {
	at
	v T
}

// beam is how many readings of the same words are pursued.
const beam = 6

func cheapest[T any](list []read[T]) []read[T] {
	slices.SortStableFunc(list, func(a, b read[T]) int { return cmp.Or(a.i-b.i, cmp.Compare(a.cost, b.cost)) })
	var out []read[T]
	for i, r := range list {
		if i < beam || list[i-beam].i != r.i {
			out = append(out, r)
		}
	}
	return out
}

func newParser(s *Schema, question string, now time.Time) *parser {
	p := &parser{schema: s, question: strings.ReplaceAll(question, "’", "'"), now: now, paths: map[[2]*Table][]path{}}
	p.tokens = tokens(p.question)
	p.chart, p.explained = make([]cell, len(p.tokens)+1), make([]bool, len(p.tokens))
	s.nameAll(p.tokens)
	for i := range p.tokens {
		var words []string
		for _, t := range p.tokens[i:min(i+maxPhrase, len(p.tokens))] {
			if t.quoted {
				break
			}
			words = append(words, t.word)
			p.match(i, words)
		}
		_, n := readTime(p.tokens[i:], now)
		if p.explain(i, n); p.tokens[i].number != "" {
			p.explain(i, 1)
		}
	}
	for i := len(p.tokens) - 1; i >= 0; i-- {
		p.qualify(i)
	}
	return p
}

func (p *parser) explain(i, words int) {
	for k := range words {
		p.explained[i+k] = true
	}
}

// match enters what the words from i on may mean.
func (p *parser) match(i int, words []string) {
	c, n := &p.chart[i], len(words)
	if !slices.ContainsFunc(p.tokens[i:i+n], func(t token) bool { return t.capitals }) {
		for _, s := range senses()[strings.Join(words, " ")] {
			c.lexicon = append(c.lexicon, phrase{s, n})
			p.explain(i, n)
		}
	}
	if among(words[0], "of,the") || among(words[n-1], "of,the") || slices.Contains(words, "-") || slices.Contains(words, "_") {
		return
	}
	parts := stems(strings.FieldsFunc(strings.Join(words, " "), func(r rune) bool { return r == ' ' || r == '_' || r == '-' }))
	keys := []string{keyOf(parts), strings.Join(parts, "")}
	for _, t := range p.schema.Tables {
		if exact, found := says(t.said, keys); found {
			c.tables, p.named = append(c.tables, noun{n, t, exact}), append(p.named, t)
			p.explain(i, n)
		}
	}
	if m := p.mention(keys, i, n); m != nil {
		c.columns = append(c.columns, m)
		p.explain(i, n)
	}
}

func says(names []name, keys []string) (exact, found bool) {
	for _, n := range names {
		if slices.Contains(keys, n.key) {
			exact, found = exact || n.exact, true
		}
	}
	return exact, found
}

// mention returns the columns that one of the keys names, as the n words from i on; nil: there is none.
func (p *parser) mention(keys []string, i, n int) *mention {
	m := &mention{words: n, text: p.text(i, n), plural: p.tokens[i+n-1].plural(),
		generic: among(keys[0], "name,id,title,description,date,time,type,status,code,number,detail,first name,last name,full name")}
	for _, t := range p.schema.Tables {
		for _, c := range t.Columns {
			if exact, found := says(c.said, keys); found {
				m.candidates = append(m.candidates, candidate{t, c, exact})
			}
		}
	}
	if m.candidates == nil {
		return nil
	}
	return m
}

// qualify enters the columns that follow the name of their table: "customer names".
func (p *parser) qualify(i int) {
	for _, n := range p.chart[i].tables {
		for _, m := range p.chart[i+n.words].columns {
			own := slices.DeleteFunc(slices.Clone(m.candidates), func(c candidate) bool { return c.table != n.table })
			k := slices.IndexFunc(p.chart[i].columns, func(o *mention) bool { return o.words == n.words+m.words })
			switch {
			case len(own) == 0:
			case k >= 0:
				o := p.chart[i].columns[k]
				o.candidates = append(slices.DeleteFunc(o.candidates, func(c candidate) bool { return slices.Contains(own, c) }), own...)
			default:
				p.chart[i].columns = append(p.chart[i].columns, &mention{words: n.words + m.words, text: p.text(i, n.words+m.words), candidates: own, plural: m.plural})
			}
		}
	}
}

func (p *parser) text(i, words int) string {
	return p.question[p.tokens[i].from:p.tokens[i+words-1].to]
}

// here returns what may begin at a; nothing once the parser has done all the work that it may.
func (p *parser) here(a at) cell {
	p.farthest = max(p.farthest, a.i)
	if p.work++; p.work > maxWork {
		return cell{}
	}
	return p.chart[a.i]
}

// senses reads one phrase of a class.
func (p *parser) senses(a at, class string) (out []read[sense]) {
	for _, ph := range p.here(a).lexicon {
		if ph.class == class {
			out = append(out, read[sense]{a.skip(ph.words), ph.sense})
		}
	}
	return out
}

// words reads a sequence of classes. A class may have alternatives, as in "the|all", and is optional if it ends with "?".
func (p *parser) words(a at, classes ...string) []at {
	list := []at{a}
	for _, class := range classes {
		class, optional := strings.CutSuffix(class, "?")
		var next []at
		if optional {
			next = slices.Clone(list)
		}
		for _, b := range list {
			for _, ph := range p.here(b).lexicon {
				for one := range strings.SplitSeq(class, "|") {
					if c := b.skip(ph.words); ph.class == one && !slices.Contains(next, c) {
						next = append(next, c)
					}
				}
			}
		}
		list = next
	}
	return list
}

// after reads what follows a sequence of classes.
func after[T any](p *parser, a at, rule func(at) []read[T], classes ...string) (out []read[T]) {
	for _, b := range p.words(a, classes...) {
		out = append(out, rule(b)...)
	}
	return out
}

// sensesAfter reads a phrase of a class that follows a sequence of classes.
func (p *parser) sensesAfter(a at, class string, classes ...string) []read[sense] {
	return after(p, a, func(b at) []read[sense] { return p.senses(b, class) }, classes...)
}

func (p *parser) mentions(a at) (out []read[*mention]) {
	for _, m := range p.here(a).columns {
		out = append(out, read[*mention]{a.skip(m.words), m})
	}
	return out
}

func (p *parser) numbers(a at) []read[string] {
	if p.here(a); a.i == len(p.tokens) || p.tokens[a.i].number == "" {
		return nil
	}
	return []read[string]{{a.skip(1), p.tokens[a.i].number}}
}

// limits reads a number of rows.
func (p *parser) limits(a at) []read[string] {
	if n := p.numbers(a); n != nil && steps(p.tokens[a.i]) > 0 && yearOf(p.tokens[a.i]) == 0 {
		return n
	}
	return nil
}

// fields returns the columns that a mention may mean for the rows of a table: its own, or else those that foreign keys lead to.
// foreign is the confidence of the latter.
func (p *parser) fields(a at, m *mention, t *Table, foreign float64) (out []read[field]) {
	for _, c := range m.candidates {
		way, trust := p.route(t, c.table, link{})
		b := a.doubt(trust).pay(float64(len(way)))
		switch {
		case trust == 0:
			continue
		case len(way) == 0, way.extends():
		case m.generic:
			continue
		case way.toOne():
			b = b.doubt(foreign).pay(1)
		default:
			b = b.doubt(guess).pay(2)
		}
		if !c.exact {
			b = b.doubt(likely).pay(1)
		}
		out = append(out, read[field]{b, field{way, c.column}})
	}
	return out
}

// columns reads the name of a column of t, or of a table that belongs to it.
func (p *parser) columns(a at, t *Table) (out []read[field]) {
	for _, m := range p.mentions(a) {
		out = append(out, p.fields(m.at, m.v, t, likely)...)
	}
	return out
}
