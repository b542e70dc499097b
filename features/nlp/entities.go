package nlp

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/unicode15"
)

// entity is a named entity of a text; from and to are bytes of it.
type entity struct {
	label    string
	from, to int
}

//go:embed names.txt
var namesText string

const (
	months   = `(?:jan(?:uary)?|feb(?:ruary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?|sept?(?:ember)?|oct(?:ober)?|nov(?:ember)?|dec(?:ember)?)\.?`
	weekdays = `(?:mon|tues|wednes|thurs|fri|satur|sun)day`
	amount   = `\d+(?:[., ]\d{3})*(?:[.,]\d{1,2})?\b(?: ?(?:thousand|million|billion|trillion|[kmb]n?))?`
	currency = `(?:usd|eur|gbp|chf|jpy|cny|inr|cad|aud|sek|nok|dkk|pln|dollars?|euros?|pounds?|yen|rupees?|francs?|cents?)`
)

// patterns match the entities that have a fixed form. Text that one has matched is not available to later ones.
var patterns = []struct{ label, expression string }{
	{"URL", `\b(?:https?://|www\.)[^\s<>"]*[^\s<>".,;:!?)\]]`},
	{"EMAIL", `\b[\p{L}\d._%+-]+@[\p{L}\d-]+(?:\.[\p{L}\d-]+)+\b`},
	{"UUID", `\b[\da-f]{8}-[\da-f]{4}-[\da-f]{4}-[\da-f]{4}-[\da-f]{12}\b`},
	{"DATE", `\b(?:\d{4}-\d{1,2}-\d{1,2}|\d{1,2}\.\d{1,2}\.\d{2,4}|\d{1,2}/\d{1,2}/\d{2,4})\b`},
	{"IP", `\b(?:(?:25[0-5]|2[0-4]\d|1?\d?\d)\.){3}(?:25[0-5]|2[0-4]\d|1?\d?\d)\b`},
	{"DATE", `\b(?:` + weekdays + `,? )?(?:\d{1,2}(?:st|nd|rd|th)?(?: of)? ` + months + `(?:,? \d{4})?|` + months + ` \d{1,2}(?:st|nd|rd|th)?\b(?:,? \d{4})?|` + months + `,? \d{4})\b`},
	{"DATE", `\b(?:q[1-4] \d{4}|yesterday|today|tomorrow|(?:last|next|this|past) (?:week|month|quarter|year|weekend|` + weekdays + `|` + months + `)|` +
		`(?:last|next|past) \d+ (?:days|weeks|months|years)|\d+ (?:days|weeks|months|years) ago|` + weekdays + `)\b`},
	{"DATE", `\b(?:in|since|until|by|of|from|during|before|after) ((?:19|20)\d\d)\b`},
	{"TIME", `\b(?:[01]?\d|2[0-3]):[0-5]\d(?::[0-5]\d)?(?: ?[ap]\.?m\b)?|\b(?:1[0-2]|0?[1-9]) ?[ap]m\b|\b(?:noon|midnight)\b`},
	{"MONEY", `(?:[$€£¥₹]|\b(?:usd|eur|gbp|chf|us\$) ?) ?` + amount + `|\b` + amount + ` ?(?:[€£¥₹]|` + currency + `\b)`},
	{"PERCENT", `\b\d+(?:[.,]\d+)? ?(?:%|percent\b|per cent\b)`},
	{"PHONE", `(?:\+\d{1,3}[ .-]?)(?:\(\d{1,4}\)[ .-]?)?\d{2,4}(?:[ .-]?\d{2,4}){1,4}\b|\(\d{3}\) ?\d{3}[ .-]\d{4}\b|\b\d{3}[ .-]\d{3}[ .-]\d{4}\b`},
}

type pattern struct {
	label string
	*regexp.Regexp
}

// names has the words that indicate a kind of entity.
type names struct {
	patterns []pattern
	lists    map[string]map[string]bool
}

var knownNames = sync.OnceValue(func() *names {
	n := &names{lists: map[string]map[string]bool{}}
	for _, p := range patterns {
		n.patterns = append(n.patterns, pattern{p.label, regexp.MustCompile(`(?i)` + p.expression)})
	}
	for line := range strings.Lines(namesText) {
		label, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if label == "" || label == "#" {
			continue
		}
		words := strings.Fields(rest)
		if strings.Contains(rest, "|") {
			words = strings.Split(rest, "|")
		}
		list := map[string]bool{}
		for _, w := range words {
			list[w] = true
		}
		n.lists[label] = list
	}
	return n
})

func (n *names) is(label, word string) bool { return n.lists[label][unicode15.Lower(word)] }

// entitiesOf finds the named entities of a text, in its order.
func entitiesOf(text string) []entity {
	n := knownNames()
	var found []entity
	taken := make([]bool, len(text)+1)
	add := func(label string, from, to int) {
		if from < to && !slices.Contains(taken[from:to], true) {
			for i := from; i < to; i++ {
				taken[i] = true
			}
			found = append(found, entity{label, from, to})
		}
	}
	for _, p := range n.patterns {
		for _, m := range p.FindAllStringSubmatchIndex(text, -1) {
			if len(m) > 2 && m[2] >= 0 {
				m = m[2:]
			}
			if !wordy(p.label, text[m[0]:m[1]]) {
				add(p.label, m[0], m[1])
			}
		}
	}
	for _, run := range capitalRuns(text, taken) {
		n.name(text, run, add)
	}
	slices.SortFunc(found, func(a, b entity) int { return a.from - b.from })
	return found
}

// wordy reports whether what looks like a date is a verb or a name: "may 5" is a date, "mar" and "sun" alone are not.
func wordy(label, s string) bool {
	return label == "DATE" && strings.HasPrefix(s, "may ") && !unicode15.IsDigit(rune(s[4]))
}

// word is a word of a run of capitalized ones.
type word struct{ from, to int }

// capitalRuns returns the sequences of capitalized words, with "of", "de", "van"... and initials between them.
func capitalRuns(text string, taken []bool) [][]word {
	var runs [][]word
	var run []word
	links := 0 // words at the run's end that are lower case
	end := func() {
		if run = run[:len(run)-links]; len(run) > 0 {
			runs = append(runs, run)
		}
		run, links = nil, 0
	}
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		if !unicode15.IsLetter(r) || taken[i] {
			// Only a blank, an initial's dot and "&" continue a name.
			after := strings.HasSuffix(text[:i], ".") || r != ' ' && r != '.' && r != '&'
			short := len(run) > 0 && run[len(run)-1].to-run[len(run)-1].from <= 4
			if len(run) > 0 && (after && !(r == ' ' && short) || r == '.' && !short) {
				end()
			}
			i += size
			continue
		}
		j := i
		for j < len(text) {
			r, size := utf8.DecodeRuneInString(text[j:])
			if !unicode15.IsLetter(r) && !unicode15.IsDigit(r) && r != '-' && (r != '\'' && r != '’' || possessive(text[j+size:])) {
				break
			}
			j += size
		}
		w := text[i:j]
		switch {
		case unicode15.Is(unicode.Lu, r):
			run, links = append(run, word{i, j}), 0
		case len(run) > 0 && slices.Contains([]string{"of", "de", "la", "van", "von", "der", "den", "da", "di", "du", "del", "the", "for"}, w):
			run, links = append(run, word{i, j}), links+1
		default:
			end()
		}
		i = j
	}
	end()
	return runs
}

func possessive(rest string) bool {
	return strings.HasPrefix(rest, "s") && (len(rest) == 1 || !unicode15.IsLetter(rune(rest[1])))
}

// name labels a run of capitalized words, or the parts of it that are known.
func (n *names) name(text string, run []word, add func(label string, from, to int)) {
	at := func(i int) string { return text[run[i].from:run[i].to] }
	for i := 0; i < len(run); {
		last := len(run) - 1
		// An organization ends in its kind (Acme Corp) or begins with it (Bank of America).
		suffix := -1
		for j := i + 1; j <= last; j++ {
			if n.is("SUFFIX", at(j)) {
				suffix = j
			}
		}
		if suffix > i && !n.is("TITLE", at(i)) && !n.isPerson(at, i, last) {
			add("ORG", run[i].from, run[suffix].to)
			i = suffix + 1
			continue
		}
		if n.is("HEAD", at(i)) && i+2 <= last && at(i+1) == "of" {
			add("ORG", run[i].from, run[last].to)
			return
		}
		if i < last && n.is("PLACES", at(i)+" "+at(i+1)) {
			add("PLACE", run[i].from, run[i+1].to)
			i += 2
			continue
		}
		switch {
		case n.is("TITLE", at(i)) && i < last:
			j := n.personEnd(at, i+1, last)
			add("PERSON", run[i+1].from, run[j].to)
			i = j + 1
		case n.isPerson(at, i, last):
			j := n.personEnd(at, i, last)
			add("PERSON", run[i].from, run[j].to)
			i = j + 1
		case n.is("ORG", at(i)) && (len(at(i)) > 3 || at(i) == unicode15.Upper(at(i))):
			add("ORG", run[i].from, run[i].to)
			i++
		case n.is("PLACE", at(i)):
			add("PLACE", run[i].from, run[i].to)
			i++
		default:
			i++
		}
	}
}

func (n *names) isPerson(at func(int) string, i, last int) bool {
	if !n.is("GIVEN", at(i)) && !n.is("WORDY", at(i)) {
		return false
	}
	next := i < last && unicode15.Is(unicode.Lu, []rune(at(i + 1))[0]) && !n.is("SUFFIX", at(i+1))
	return next || !n.is("WORDY", at(i)) && !n.is("PLACE", at(i))
}

// personEnd is the last word of a name that begins at i: three words and what links them.
func (n *names) personEnd(at func(int) string, i, last int) int {
	words := 1
	end := i
	for j := i + 1; j <= last && words < 4; j++ {
		if unicode15.Is(unicode.Ll, []rune(at(j))[0]) {
			continue
		}
		if n.is("ORG", at(j)) || n.is("SUFFIX", at(j)) {
			break
		}
		end = j
		words++
	}
	return end
}
