package question

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
)

// name is a way to say a table or column.
type name struct {
	key   string
	exact bool // otherwise it is a part of a longer name
}

// keyOf is equal for phrases with the same words: "date of birth" and "birth date".
func keyOf(stems []string) string {
	if len(stems) > 1 && stems[0] == "number" { // the number of flights is not a flight number
		stems = plus(stems[1:], "count")
	}
	if len(stems) > 2 {
		stems = slices.DeleteFunc(slices.Clone(stems), func(w string) bool { return w == "of" || w == "the" })
	}
	return strings.Join(slices.Sorted(slices.Values(stems)), " ")
}

var unitPattern = once(`\bin ([a-z]+)s\b`)

// commented reads the names and the unit of a comment. Each part of at most four words between commas is a name.
func commented(comment string) (names [][]string, unit string) {
	comment = strings.ToLower(comment)
	if m := unitPattern().FindStringSubmatch(comment); m != nil {
		unit = m[1]
		comment = strings.Replace(comment, m[0], "", 1)
	}
	for part := range strings.FieldsFuncSeq(comment, func(r rune) bool { return strings.ContainsRune(",;.:()", r) }) {
		if words := strings.Fields(part); len(words) > 0 && len(words) <= 4 {
			names = append(names, stems(words))
		}
	}
	return names, unit
}

// identifierWords are common in names that are written together, such as orderdate.
const identifierWords = `account acct address age amount area average available balance bal birth brand category city clerk code color comment commit
container cost count country created currency customer date day department description dest discount due email end extended flag first full gross group height home
hour id instruct invoice item key last length level line link location market mkt max min mode month name net no num number order paid part payment phone post price
priority product quantity qty rate receipt region retail return sale salary score segment serial ship size source start state status street supplier supply tax time title total type
unit update user value version week weight year zip`

// standard replaces abbreviations and synonyms, in identifiers and in questions alike.
var standard = map[string]string{"num": "number", "nr": "number", "qty": "quantity", "amt": "amount", "addr": "address", "dept": "department",
	"descr": "description", "desc": "description", "fname": "first name", "lname": "last name", "surname": "last name", "forename": "first name",
	"dob": "birth date", "birthday": "birth date", "sex": "gender", "dest": "destination", "src": "source", "emp": "employee", "stu": "student",
	"cust": "customer", "acct": "account", "bal": "balance", "org": "organization", "organisation": "organization", "colour": "color",
	"telephone": "phone", "tel": "phone", "pct": "percentage", "avg": "average", "max": "maximum", "min": "minimum", "identifier": "id", "apt": "apartment"}

func stems(words []string) []string {
	var out []string
	for _, w := range words {
		if w = stem(w); standard[w] != "" {
			w = standard[w]
		}
		out = append(out, strings.Fields(w)...)
	}
	return out
}

// split cuts an identifier into the stems of its words.
func split(identifier string, known map[string]bool) []string {
	var b strings.Builder
	before := rune(0)
	for _, r := range identifier {
		if unicode.IsUpper(r) && unicode.IsLower(before) || unicode.IsDigit(r) && unicode.IsLetter(before) {
			b.WriteByte(' ')
		}
		if before = r; !unicode.IsLetter(r) && !unicode.IsDigit(r) {
			r = ' '
		}
		b.WriteRune(unicode.ToLower(r))
	}
	var words []string
	for w := range strings.FieldsSeq(b.String()) {
		words = append(words, together(w, known)...)
	}
	if n := len(words); n > 1 && words[n-1] == "no" || n > 2 && words[0] == "no" && words[1] == "of" {
		words[slices.Index(words, "no")] = "number"
	}
	return stems(words)
}

// together splits a word that consists of known ones.
func together(word string, known map[string]bool) []string {
	if known[word] || len(word) < 5 {
		return []string{word}
	}
	for i := len(word) - 2; i >= 3; i-- {
		if !known[word[:i]] {
			continue
		}
		if rest := together(word[i:], known); known[rest[0]] || known[singular(rest[0])] {
			return append([]string{word[:i]}, rest...)
		}
	}
	return []string{word}
}

// nameAll derives the names of tables and columns. The question's words help to split identifiers such as lifeexpectancy.
func (s *Schema) nameAll(ts []token) {
	known := map[string]bool{}
	for w := range strings.FieldsSeq(identifierWords) {
		known[w] = true
	}
	for w := range standard {
		known[w] = true
	}
	for _, t := range ts {
		if len(t.word) > 2 {
			known[t.word], known[singular(t.word)] = true, true
		}
	}
	for _, t := range s.Tables {
		known[singular(strings.ToLower(t.bare))] = true
	}
	for _, t := range s.Tables {
		t.name(known)
		prefix := commonPrefix(t)
		for _, c := range t.Columns {
			c.name(split(strings.TrimPrefix(c.bare, prefix), known), t)
		}
	}
}

func (t *Table) name(known map[string]bool) {
	t.words, t.said = split(t.bare, known), nil
	if len(t.words) > 1 && among(t.words[0], "ref,tbl,dim") {
		t.words = t.words[1:]
	}
	names, _ := commented(t.Comment)
	for _, n := range append(names, t.words, []string{strings.Join(t.words, "")}) {
		t.said = append(t.said, name{keyOf(n), true})
	}
	if n := len(t.words); n > 1 && !t.view {
		t.said = append(t.said, name{t.words[n-1], false})
	}
}

func (c *Column) name(words []string, t *Table) {
	var names [][]string
	names, c.Unit = commented(c.Comment)
	names = append(names, words)
	n := len(words)
	for k := len(t.words); k > 0; k-- { // customer_name in customers
		if n > k && (slices.Equal(words[:k], t.words[len(t.words)-k:]) || slices.Equal(words[:k], t.words[:k])) {
			names = append(names, words[k:])
		}
	}
	switch {
	case n > 1 && among(words[n-1], "at,on"):
		names = append(names, words[:n-1])
	case n > 1 && c.Kind == Bool && among(words[0], "is,has"):
		names = append(names, words[1:])
	case n > 1 && words[0] == "number":
		names = append(names, slices.DeleteFunc(slices.Clone(words[1:]), func(w string) bool { return w == "of" }))
	case n > 1 && c.Unit == "" && c.Kind == Number && among(words[n-1], "second,minute,hour,day,mile"):
		c.Unit = words[n-1]
		names = append(names, words[:n-1])
	}
	c.words, c.said = slices.Concat(names...), []name{{strings.Join(words, ""), true}}
	if c.Kind == Text && slices.Equal(words, t.words) {
		c.said = append(c.said, name{"name", false})
	}
	for _, w := range names {
		c.said = append(c.said, name{keyOf(w), true})
		if n := len(w); n > 0 && (c.Kind == Text || w[n-1] == "phone") && !among(w[n-1], "name,code,id,type,number,address,description") {
			noun := cmp.Or(map[string]string{"phone": "number", "email": "address", "zip": "code"}[w[n-1]], "name")
			c.said = append(c.said, name{keyOf(plus(w, noun)), false})
		}
		for i := 1; i < len(w); i++ {
			if w[i-1] != "of" && w[i-1] != "in" && keyOf(w[i:]) != "number" {
				c.said = append(c.said, name{keyOf(w[i:]), false})
			}
			if w[i] == "of" || i == len(w)-1 && among(w[i], "name,code,number,address,amount,value,count") {
				c.said = append(c.said, name{keyOf(w[:i]), false})
			}
		}
	}
}

// commonPrefix is what all column names of a table begin with, such as "o_".
func commonPrefix(t *Table) string {
	first := t.Columns[0].bare
	i := strings.IndexByte(first, '_')
	if i < 0 || i > 3 || len(t.Columns) < 2 {
		return ""
	}
	for _, c := range t.Columns {
		if !strings.HasPrefix(c.bare, first[:i+1]) || len(c.bare) == i+1 {
			return ""
		}
	}
	return first[:i+1]
}

// called reports whether one of the words in a list is a whole name of the column.
func (c *Column) called(list string) bool {
	return slices.ContainsFunc(c.said, func(n name) bool { return n.exact && among(n.key, list) })
}

// mentions reports whether one of the words in a list occurs in a name of the column.
func (c *Column) mentions(list string) bool {
	return slices.ContainsFunc(c.words, func(w string) bool { return among(w, list) })
}

func hasRoot(words []string, r string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return root(w) == r })
}

// year reports whether a column holds years as numbers.
func (c *Column) year() bool { return c.Kind == Number && c.mentions("year") }

// label is the column that identifies a row for a reader; nil: only its key does.
func (t *Table) label() *Column {
	for _, want := range []string{"name", "title", "label", keyOf(t.words), "code", "email"} {
		if i := slices.IndexFunc(t.Columns, func(c *Column) bool { return c.Kind == Text && c.called(want) }); i >= 0 {
			return t.Columns[i]
		}
	}
	return nil
}

// identifies reports whether a column is the table's key or label.
func (t *Table) identifies(c *Column) bool { return len(t.Key) == 1 && t.Key[0] == c || t.label() == c }

// hinted returns the columns that the first hint with a match names: by a whole name, else by a word of it.
func (t *Table) hinted(hints string, kinds ...Kind) []*Column {
	for _, matches := range []func(*Column, string) bool{(*Column).called, (*Column).mentions} {
		for hint := range strings.SplitSeq(hints, ",") {
			found := t.columns(func(c *Column) bool { return slices.Contains(kinds, c.Kind) && matches(c, hint) })
			if len(found) > 0 {
				return found
			}
		}
	}
	return nil
}

func (t *Table) columns(keep func(*Column) bool) []*Column {
	return slices.DeleteFunc(slices.Clone(t.Columns), func(c *Column) bool { return !keep(c) })
}

// date returns the column that says when a row happened, which is meant where a time names no column, and the confidence of that.
func (t *Table) date() (*Column, float64) {
	dated := t.columns(func(c *Column) bool { return c.Kind == Time || c.year() })
	for _, happened := range []func(*Column) bool{
		func(c *Column) bool { return c.called("date,time,timestamp,ts,at") },
		func(c *Column) bool {
			return c.called("placed,occurred,year") || len(t.words) > 0 && hasRoot(c.words, root(t.words[len(t.words)-1])) && len(c.words) == 1
		},
		func(c *Column) bool { return c.called("created,created date") },
	} {
		if found := slices.DeleteFunc(slices.Clone(dated), func(c *Column) bool { return !happened(c) }); len(found) == 1 {
			return found[0], 1
		}
	}
	if len(dated) == 1 && !dated[0].mentions("birth,born,death,died,expiry,expire,expiration,due,end,updated,modified,deleted,last") {
		return dated[0], guess
	}
	return nil, 0
}
