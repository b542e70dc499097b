package question

import (
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// token is a word, a number, a quoted text or a punctuation mark.
type token struct {
	text     string // as it was written, without quotes
	word     string // in lower case
	stem     string
	number   string // in SQL's form; "" if it is not a number
	from, to int    // byte offsets in the question
	quoted   bool
	// capitals is set for a short upper-case word such as IT or A, which is taken as a name even if the lexicon has it.
	capitals bool
}

// isPlural reports whether the token is a noun in the plural.
func (t token) isPlural() bool { return singularize(t.word) != t.word }

// The last alternative makes a token of every other character, so that none is dropped.
var tokenPattern = compileLazily(`'[^']*'|"[^"]*"|“[^”]*”|‘[^']*'|\d{4}-\d{1,2}-\d{1,2}(?:[T ]\d{1,2}:\d\d(?::\d\d)?)?|[$€£]?-?\d{1,3}(?:,\d{3})+(?:\.\d+)?\b|` +
	`[!<>=]=|<>|[$€£]?-?\.?[\pL\pN][\pL\pN\pM]*(?:[-_.'#@/&:+]+[\pL\pN\pM]+)*(?:'\B)?|\S`)

var numberPattern = compileLazily(`^[$€£]?(-?(?:\d{1,3}(?:,\d{3})+|\d{1,30})(?:\.\d+)?|-?\.\d+)(k)?$`)

// compileLazily returns a function that compiles a pattern on its first call.
func compileLazily(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}

var contractions = map[string]string{"what's": "what is", "who's": "who is", "where's": "where is", "cannot": "can not", "can't": "can not", "won't": "will not"}

// tokenize splits a question into tokens. The end of a sentence becomes the token ".", except at the end of the
// question.
func tokenize(question string) []token {
	var out []token
	shouted := question == strings.ToUpper(question)
	for _, m := range tokenPattern().FindAllStringIndex(question, -1) {
		t := token{text: question[m[0]:m[1]], from: m[0], to: m[1]}
		if r := []rune(t.text); len(r) > 1 && strings.ContainsRune(`'"“‘`, r[0]) {
			t.text, t.quoted = string(r[1:len(r)-1]), true
			t.word = strings.ToLower(t.text)
			out = append(out, t)
			continue
		}
		words := strings.ToLower(t.text)
		switch verb, negated := strings.CutSuffix(words, "n't"); {
		case contractions[words] != "":
			words = contractions[words]
		case words == "once" || words == "twice":
			words = map[string]string{"once": "one times", "twice": "two times"}[words]
		case negated:
			words = verb + " not"
		case words == "(" || words == ")":
			continue
		case words == "?" || words == ";" || words == "!" && strings.Trim(question[t.to:], "!?. ") == "":
			words = "."
		case strings.HasSuffix(words, "'s") || strings.HasSuffix(words, "s'"):
			t.text = strings.TrimSuffix(strings.TrimSuffix(t.text, "'s"), "'")
			t.to, words = t.from+len(t.text), strings.ToLower(t.text)
		}
		first := len(out) == 0 || out[len(out)-1].word == "."
		t.capitals = !shouted && t.text == strings.ToUpper(t.text) && (t.text == "A" && !first || len(t.text) == 2 && t.text != "ID" && t.text != strings.ToLower(t.text))
		if t.text[0] >= '0' && t.text[0] <= '9' {
			out = appendWord(out, t, words) // do not split at spaces, because a timestamp may contain one
			continue
		}
		for w := range strings.FieldsSeq(words) {
			out = appendWord(out, t, w)
		}
	}
	for len(out) > 0 && out[len(out)-1].word == "." && !out[len(out)-1].quoted {
		out = out[:len(out)-1]
	}
	return out
}

// appendWord appends a token for a word. A word such as "million" that comes after a number multiplies that number
// instead.
func appendWord(out []token, t token, word string) []token {
	t.word, t.stem = word, stem(word)
	if m := numberPattern().FindStringSubmatch(word); m != nil {
		t.number = scale(strings.ReplaceAll(m[1], ",", ""), 1, 1)
		if m[2] != "" {
			t.number = scale(t.number, 1000, 1)
		}
	} else if n, ok := numberWords[word]; ok {
		t.number = strconv.Itoa(n)
		if last := len(out) - 1; n >= 100 && last >= 0 && out[last].number != "" {
			out[last].number, out[last].to = scale(out[last].number, int64(n), 1), t.to
			out[last].text += " " + t.text
			return out
		}
	}
	return append(out, t)
}

var numberWords = map[string]int{"zero": 0, "one": 1, "two": 2, "three": 3, "four": 4, "five": 5, "six": 6, "seven": 7, "eight": 8, "nine": 9, "ten": 10,
	"eleven": 11, "twelve": 12, "fifteen": 15, "twenty": 20, "thirty": 30, "forty": 40, "fifty": 50, "hundred": 100, "thousand": 1e3, "million": 1e6, "billion": 1e9}

// scale returns a decimal number multiplied by the fraction times/over.
func scale(number string, times, over int64) string {
	r, ok := new(big.Rat).SetString(number)
	if !ok {
		return number
	}
	digits, exact := r.Mul(r, big.NewRat(times, over)).FloatPrec()
	if !exact {
		digits += 16
	}
	return r.FloatString(digits)
}

var irregular = map[string]string{"people": "person", "children": "child", "men": "man", "women": "woman", "ids": "id", "series": "series", "criteria": "criterion"}

func singularize(w string) string {
	switch {
	case irregular[w] != "":
		return irregular[w]
	case len(w) < 4 || strings.HasSuffix(w, "ss") || strings.HasSuffix(w, "us") || strings.HasSuffix(w, "is") || !strings.HasSuffix(w, "s"):
		return w
	case strings.HasSuffix(w, "ies"):
		return w[:len(w)-3] + "y"
	case strings.HasSuffix(w, "sses"), strings.HasSuffix(w, "ches"), strings.HasSuffix(w, "shes"), strings.HasSuffix(w, "xes"):
		return w[:len(w)-2]
	}
	return w[:len(w)-1]
}

// stem returns a form that is the same for a noun's singular and plural, including movie and movies, and status and
// statuses.
func stem(w string) string {
	w = singularize(w)
	if base, ok := strings.CutSuffix(w, "ie"); ok {
		return base + "y"
	}
	if strings.HasSuffix(w, "use") {
		return w[:len(w)-1]
	}
	return w
}

var irregularRoots = map[string]string{"born": "birth", "written": "writ", "wrote": "writ", "built": "build", "sold": "sale", "paid": "pay", "taught": "teach",
	"won": "win", "made": "mak", "took": "tak", "taken": "tak", "died": "death", "spent": "spend", "sent": "send", "weight": "weigh", "aged": "age"}

// root returns a form that is the same for a verb's inflections and for the nouns derived from it, such as directed and
// director.
func root(w string) string {
	if r := irregularRoots[w]; r != "" {
		return r
	}
	w = singularize(w)
	for _, end := range []string{"ment", "ation", "ion", "ing", "ed", "er", "or", "e"} {
		if base, ok := strings.CutSuffix(w, end); ok && len(base) > 2 {
			if n := len(base); base[n-1] == base[n-2] && base[n-1] != 's' {
				return base[:n-1]
			}
			if end == "ed" && strings.HasSuffix(base, "er") { // "Ordered" must get the same root as "order"
				return root(base)
			}
			return strings.TrimSuffix(base, "at")
		}
	}
	return strings.TrimSuffix(w, "l")
}
