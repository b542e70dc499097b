package question

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// The confidences of interpretations that are not certain.
const (
	likely = 0.95
	guess  = 0.75
)

// maxWork bounds how often the parser consults the chart, and so its running time. Long everyday questions need a
// hundredth of it.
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
	// generic is set for words such as "name" and "id", which do not indicate a table.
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

// cell is an entry of the chart: all phrases that may begin at one token.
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
	chart    []cell // a cell for each token, and an empty cell for the end
	// explained is set for each token that is part of some known phrase.
	explained []bool
	named     []*Table
	paths     map[[2]*Table][]path
	// retry forces the lookup of values even if every word is known. searchedValues is set once the lookup has run.
	retry, searchedValues bool
	// farthest is the index of the farthest token that any reading has reached. work counts towards maxWork.
	farthest, work int
}

// at is the state of a reading: the index of its next token, its cost so far, and its confidence.
type at struct {
	i           int
	cost, trust float64
}

func (a at) skip(words int) at   { a.i += words; return a }
func (a at) pay(cost float64) at { a.cost += cost; return a }

// doubt lowers the confidence to at most trust. It also adds a cost, so that a reading without guesses wins.
func (a at) doubt(trust float64) at {
	a.trust, a.cost = min(a.trust, trust), a.cost+(1-trust)*8
	return a
}

// read is the result of a grammar rule: the value v that some words mean, and the state after those words.
type read[T any] struct {
	at
	v T
}

// beam is the width of the beam search: how many readings that end at the same token are kept.
const beam = 6

func keepCheapest[T any](list []read[T]) []read[T] {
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
	p.tokens = tokenize(p.question)
	p.chart = make([]cell, len(p.tokens)+1)
	p.explained = make([]bool, len(p.tokens))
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
		p.explain(i, n)
		if p.tokens[i].number != "" {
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

// match adds to the chart every meaning of the phrase words, which begins at token i.
func (p *parser) match(i int, words []string) {
	c, n := &p.chart[i], len(words)
	if !slices.ContainsFunc(p.tokens[i:i+n], func(t token) bool { return t.capitals }) {
		for _, s := range senses()[strings.Join(words, " ")] {
			c.lexicon = append(c.lexicon, phrase{s, n})
			p.explain(i, n)
		}
	}
	if isAmong(words[0], "of,the") || isAmong(words[n-1], "of,the") || slices.Contains(words, "-") || slices.Contains(words, "_") {
		return
	}
	parts := stemAll(strings.FieldsFunc(strings.Join(words, " "), func(r rune) bool { return r == ' ' || r == '_' || r == '-' }))
	keys := []string{keyOf(parts), strings.Join(parts, "")}
	for _, t := range p.schema.Tables {
		if exact, found := matchNames(t.said, keys); found {
			c.tables = append(c.tables, noun{n, t, exact})
			p.named = append(p.named, t)
			p.explain(i, n)
		}
	}
	if m := p.findMention(keys, i, n); m != nil {
		c.columns = append(c.columns, m)
		p.explain(i, n)
	}
}

func matchNames(names []name, keys []string) (exact, found bool) {
	for _, n := range names {
		if slices.Contains(keys, n.key) {
			exact, found = exact || n.exact, true
		}
	}
	return exact, found
}

// findMention returns a mention, for the n tokens from token i, of the columns that have one of the keys as a name. It
// returns nil if there is no such column.
func (p *parser) findMention(keys []string, i, n int) *mention {
	m := &mention{words: n, text: p.text(i, n), plural: p.tokens[i+n-1].isPlural(),
		generic: isAmong(keys[0], "name,id,title,description,date,time,type,status,code,number,detail,first name,last name,full name")}
	for _, t := range p.schema.Tables {
		for _, c := range t.Columns {
			if exact, found := matchNames(c.said, keys); found {
				m.candidates = append(m.candidates, candidate{t, c, exact})
			}
		}
	}
	if m.candidates == nil {
		return nil
	}
	return m
}

// qualify adds to the chart, at token i, the mentions that consist of a table's name and a column of that table:
// "customer names".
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

// cellAt returns the phrases that may begin at a. Once the parser has exceeded maxWork it returns none, which ends all
// readings.
func (p *parser) cellAt(a at) cell {
	p.farthest = max(p.farthest, a.i)
	p.work++
	if p.work > maxWork {
		return cell{}
	}
	return p.chart[a.i]
}

// readSenses reads one phrase of a class of the lexicon.
func (p *parser) readSenses(a at, class string) (out []read[sense]) {
	for _, ph := range p.cellAt(a).lexicon {
		if ph.class == class {
			out = append(out, read[sense]{a.skip(ph.words), ph.sense})
		}
	}
	return out
}

// readWords reads one phrase of each of the lexicon's classes, in order, and returns the possible states afterwards. A
// class may have alternatives, as in "the|all", and is optional if it ends with "?".
func (p *parser) readWords(a at, classes ...string) []at {
	list := []at{a}
	for _, class := range classes {
		class, optional := strings.CutSuffix(class, "?")
		var next []at
		if optional {
			next = slices.Clone(list)
		}
		for _, b := range list {
			for _, ph := range p.cellAt(b).lexicon {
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

// readAfter reads a sequence of classes as readWords does, and then applies a rule.
func readAfter[T any](p *parser, a at, rule func(at) []read[T], classes ...string) (out []read[T]) {
	for _, b := range p.readWords(a, classes...) {
		out = append(out, rule(b)...)
	}
	return out
}

// readSensesAfter reads a sequence of classes as readWords does, and then one phrase of the class class.
func (p *parser) readSensesAfter(a at, class string, classes ...string) []read[sense] {
	return readAfter(p, a, func(b at) []read[sense] { return p.readSenses(b, class) }, classes...)
}

func (p *parser) readMentions(a at) (out []read[*mention]) {
	for _, m := range p.cellAt(a).columns {
		out = append(out, read[*mention]{a.skip(m.words), m})
	}
	return out
}

func (p *parser) readNumbers(a at) []read[string] {
	p.cellAt(a)
	if a.i == len(p.tokens) || p.tokens[a.i].number == "" {
		return nil
	}
	return []read[string]{{a.skip(1), p.tokens[a.i].number}}
}

// readLimits reads a number that can be a limit on rows: a whole number up to 10,000 that does not look like a year.
func (p *parser) readLimits(a at) []read[string] {
	if n := p.readNumbers(a); n != nil && parseCount(p.tokens[a.i]) > 0 && yearOf(p.tokens[a.i]) == 0 {
		return n
	}
	return nil
}

// resolveFields returns the columns that a mention may mean for the rows of table t: its own columns and, at a higher
// cost, the columns that foreign keys lead to. foreign is the confidence for a column of a table that t refers to.
func (p *parser) resolveFields(a at, m *mention, t *Table, foreign float64) (out []read[field]) {
	for _, c := range m.candidates {
		way, trust := p.route(t, c.table, link{})
		b := a.doubt(trust).pay(float64(len(way)))
		switch {
		case trust == 0:
			continue
		case len(way) == 0, way.extends():
		case m.generic:
			continue
		case way.isToOne():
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

// readColumns reads the name of a column of t, or of a table that foreign keys connect with t.
func (p *parser) readColumns(a at, t *Table) (out []read[field]) {
	for _, m := range p.readMentions(a) {
		out = append(out, p.resolveFields(m.at, m.v, t, likely)...)
	}
	return out
}
