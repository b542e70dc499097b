package question

import (
	"cmp"
	"slices"
	"time"
	"unicode/utf8"
)

// MaxQuestion bounds a question in bytes.
const MaxQuestion = 2000

// Certain is the least confidence of an answer for which nothing was guessed.
const Certain = 0.8

// Two readings whose costs differ by less than tie are equally good. Within near, the better one is a guess.
const (
	tie  = 0.05
	near = 0.15
)

// Answer is a query, or the reason why the question has none.
type Answer struct {
	SQL        string // "" when there is none
	Params     []Param
	Confidence float64
	// Unexplained are the words that have no meaning here, or more than one.
	Unexplained []string
	// Changes is the word by which the question asks to change something. Such questions have no answer.
	Changes string
}

// Ask answers a question over a schema; query looks values up. now has the session's time zone.
func Ask(s *Schema, query Query, question string, now time.Time) (Answer, error) {
	if len(question) > MaxQuestion || !utf8.ValidString(question) {
		return Answer{Unexplained: []string{"(the question is too long)"}}, nil
	}
	p := newParser(s, question, now)
	if len(p.tokens) == 0 {
		return Answer{Unexplained: []string{"(what is asked for)"}}, nil
	}
	for i, c := range p.chart {
		if p.senses(at{i: i}, "change") != nil && len(c.tables)+len(c.columns) == 0 && (i == 0 || p.tokens[i].text == p.tokens[i].word || !p.explained[0]) {
			return Answer{Changes: p.tokens[i].text, Unexplained: []string{p.tokens[i].text}}, nil
		}
	}
	a, err := p.answer(query)
	if err == nil && a.SQL == "" && !p.searchedValues { // a known word may be a value as well
		p = newParser(s, question, now)
		p.retry = true
		return p.answer(query)
	}
	return a, err
}

func (p *parser) answer(query Query) (Answer, error) {
	if err := p.lookUp(query); err != nil {
		return Answer{}, err
	}
	p.farthest = 0
	var readings []*resolver
	for _, q := range p.questions() {
		readings = append(readings, p.resolve(q))
	}
	if p.work > maxWork {
		return Answer{Unexplained: []string{"(the question is too complex)"}}, nil
	}
	if len(readings) == 0 {
		return Answer{Unexplained: p.unexplained()}, nil
	}
	slices.SortStableFunc(readings, func(a, b *resolver) int { return cmp.Compare(a.state.cost, b.state.cost) })
	first := readings[0]
	if readings = slices.DeleteFunc(readings, func(r *resolver) bool { return r.fault != "" }); len(readings) == 0 {
		return Answer{Unexplained: []string{first.fault}}, nil
	}
	best := readings[0]
	a := Answer{Confidence: best.state.trust}
	a.SQL, a.Params = best.sql()
	for _, r := range readings[1:] {
		if r.state.cost >= best.state.cost+near {
			break
		}
		if text, params := r.sql(); text == a.SQL && slices.Equal(params, a.Params) {
			continue
		}
		if a.Confidence = min(a.Confidence, guess); r.state.cost < best.state.cost+tie {
			return Answer{Unexplained: p.ambiguous()}, nil
		}
	}
	return a, nil
}

// unexplained returns the words that nothing knows, or else the word at which all readings end.
func (p *parser) unexplained() (words []string) {
	for i, t := range p.tokens {
		verb := slices.ContainsFunc(p.schema.Tables, func(table *Table) bool {
			return len(table.columns(func(c *Column) bool { return hasRoot(c.words, root(t.word)) })) > 0
		})
		if !p.explained[i] && !verb && !slices.Contains(words, t.text) {
			words = append(words, t.text)
		}
	}
	if words == nil {
		words = []string{p.tokens[min(p.farthest, len(p.tokens)-1)].text}
	}
	return words
}

// ambiguous returns the phrases that several columns have as a value, or else as a name.
func (p *parser) ambiguous() []string {
	var values, names []string
	for _, c := range p.chart {
		for _, v := range c.values {
			if len(v.in) > 1 {
				values = append(values, v.text)
			}
		}
		for _, m := range c.columns {
			if len(m.candidates) > 1 {
				names = append(names, m.text)
			}
		}
	}
	if values == nil {
		values = names
	}
	if values == nil {
		return []string{"(the question has several meanings)"}
	}
	return values
}
