package question

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Bounds of the search for values: phrases of a question, and text columns of a schema.
const (
	maxValues  = 80
	maxColumns = 400
)

// stored is a phrase that a text column holds, in all of its spellings.
type stored struct {
	table     *Table
	column    *Column
	spellings []string
}

// value is a phrase that is quoted or stored.
type value struct {
	words int
	text  string
	in    []stored
}

func folded(s string) string { return strings.ToLower(strings.Trim(s, " ")) }

// forms returns a phrase and what may be stored for it: its singular, and the letter of a gender.
func forms(phrase string) []string {
	one := singular(phrase)
	if one == "female" || one == "male" {
		return []string{phrase, one, one[:1]}
	}
	return []string{phrase, one}
}

// phraseAt returns n words as they were written; "" if they cannot be a value. A value has a word that is capitalized, or that
// nothing else explains.
func (p *parser) phraseAt(i, n int) string {
	ts := p.tokens[i : i+n]
	if n == 1 && ts[0].quoted {
		return ts[0].text
	}
	plausible := false
	for k, t := range ts {
		if t.quoted {
			return ""
		}
		first, _ := utf8.DecodeRuneInString(t.text)
		plausible = plausible || !p.explained[i+k] || i+k > 0 && unicode.IsUpper(first) || n == 1 && len(p.chart[i].lexicon) == 0
	}
	if !plausible || ts[0].word == "," || ts[n-1].word == "," {
		return ""
	}
	return p.question[ts[0].from:ts[n-1].to]
}

// lookUp finds the question's phrases among the values of text columns, whatever their case.
func (p *parser) lookUp(query Query) error {
	var phrases []string
	for n := 1; n <= maxPhrase; n++ {
		for i := 0; i+n <= len(p.tokens); i++ {
			for _, text := range forms(folded(p.phraseAt(i, n))) {
				if text != "" && len(phrases) < maxValues && !slices.Contains(phrases, text) {
					phrases = append(phrases, text)
				}
			}
		}
	}
	found := map[string][]stored{}
	// A question without an unknown or capitalized word reads no table.
	wanted := slices.Contains(p.explained, false) || slices.ContainsFunc(p.tokens[1:], func(t token) bool { return t.text != strings.ToLower(t.text) })
	if len(phrases) > 0 && (wanted || p.retry) {
		p.searchedValues = true
		for _, t := range p.searched() {
			if err := t.find(phrases, found, query); err != nil {
				return err
			}
		}
	}
	for i, t := range p.tokens {
		for n := 1; n <= maxPhrase && i+n <= len(p.tokens); n++ {
			text := p.phraseAt(i, n)
			in := found[folded(text)]
			for _, form := range forms(folded(text))[1:] {
				if len(in) == 0 && !t.quoted {
					in = slices.DeleteFunc(slices.Clone(found[form]), func(s stored) bool { return len(form) == 1 && !s.column.mentions("gender") })
				}
			}
			if len(in) > 0 || n == 1 && t.quoted {
				p.chart[i].values = append(p.chart[i].values, value{n, text, in})
				p.explain(i, n)
			}
		}
	}
	return nil
}

// searched returns the tables whose values may be meant: those that the question mentions, then those that foreign keys lead to.
func (p *parser) searched() []*Table {
	var list []*Table
	columns := 0
	add := func(t *Table) {
		if columns < maxColumns && !slices.Contains(list, t) {
			list = append(list, t)
			columns += len(t.columns(func(c *Column) bool { return c.Kind == Text }))
		}
	}
	for _, t := range p.named {
		add(t)
	}
	for _, cell := range p.chart {
		for _, m := range cell.columns {
			for _, c := range m.candidates {
				add(c.table)
			}
		}
	}
	for i := 0; i < len(list); i++ {
		for _, r := range slices.Concat(list[i].Refs, list[i].referrers) {
			add(r.To)
			add(r.From)
		}
	}
	return list
}

// find adds the phrases that the table's text columns hold.
func (t *Table) find(phrases []string, found map[string][]stored, query Query) error {
	params := make([]string, len(phrases))
	for i := range params {
		params[i] = fmt.Sprintf("$%d", i+1)
	}
	var parts []string
	for i, c := range t.Columns {
		if c.Kind == Text {
			text := c.Name + `::text COLLATE "default"`
			parts = append(parts, fmt.Sprintf("SELECT DISTINCT %d, %s FROM %s WHERE lower(btrim(%[2]s)) IN (%[4]s)", i, text, t.Name, strings.Join(params, ", ")))
		}
	}
	if parts == nil {
		return nil
	}
	rows, err := query(strings.Join(parts, " UNION ALL ")+" ORDER BY 1, 2", phrases...)
	for _, r := range rows {
		i, _ := strconv.Atoi(r[0]) // a constant of the query
		list := found[folded(r[1])]
		if len(list) == 0 || list[len(list)-1].column != t.Columns[i] {
			list = append(list, stored{table: t, column: t.Columns[i]})
		}
		list[len(list)-1].spellings = append(list[len(list)-1].spellings, r[1])
		found[folded(r[1])] = list
	}
	return err
}
