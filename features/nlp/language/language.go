// Package language identifies the language of a text: by its script, else by a naive Bayes classifier over the n-grams of its words.
//
// The n-grams are the frequent ones of Lingua's trained models; generate.go writes them. The package knows nothing of SQL.
package language

import (
	"bytes"
	"compress/gzip"
	_ "embed"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"sync"

	"golang.org/x/text/unicode/norm"

	"github.com/miracledb/miracledb/internal/unicode15"
)

// ngrams has a line of language codes, the number of n-grams, the differences of their sorted hashes, the number of languages of each,
// and a byte each for those languages and their weights.
//
//go:embed ngrams.gz
var ngrams []byte

// model has the weights of each n-gram: twice the logarithm of its frequency, above that of an n-gram that the language lacks.
type model struct {
	codes  []string
	hashes []uint32
	starts []uint32 // in pairs, one more than hashes
	pairs  []byte
}

var trained = sync.OnceValue(func() *model {
	z, err := gzip.NewReader(bytes.NewReader(ngrams))
	var data []byte
	if err == nil {
		data, err = io.ReadAll(z)
	}
	if err != nil {
		panic("language: ngrams.gz: " + err.Error())
	}
	line, data, _ := bytes.Cut(data, []byte("\n"))
	next := func() uint32 {
		v, n := binary.Uvarint(data)
		data = data[n:]
		return uint32(v)
	}
	m, hash := &model{codes: strings.Fields(string(line)), hashes: make([]uint32, next())}, uint32(0)
	for i := range m.hashes {
		hash += next()
		m.hashes[i] = hash
	}
	m.starts = make([]uint32, len(m.hashes)+1)
	for i := range m.hashes {
		m.starts[i+1] = m.starts[i] + 2*uint32(data[i])
	}
	m.pairs = bytes.Clone(data[len(m.hashes):])
	return m
})

// sampleBytes is how much of a text is looked at.
const sampleBytes = 2 << 10

func sample(text string) string {
	return unicode15.Normalize(norm.NFC, strings.ToValidUTF8(text[:min(len(text), sampleBytes)], ""))
}

// scores returns the score of each language, and the number of letters.
func (m *model) scores(text string) (scores []int, letters int) {
	scores = make([]int, len(m.codes))
	var gram []byte
	for chunk := range strings.FieldsSeq(text) {
		if strings.Contains(chunk, "://") || strings.Contains(chunk, "@") { // an address has no language
			continue
		}
		for word := range strings.FieldsFuncSeq(chunk, func(r rune) bool { return !unicode15.IsLetter(r) }) {
			r := []rune(" " + unicode15.Lower(word) + " ")
			weight := 2
			if letters > 0 && word != unicode15.Lower(word) { // a name occurs in texts of any language
				weight = 1
			}
			letters += len(r) - 2
			for i := range r {
				for n := 1; n <= 5 && i+n <= len(r) && (n < 5 || len(r) == 5); n++ {
					gram = append(gram[:0], string(r[i:i+n])...)
					if k, found := slices.BinarySearch(m.hashes, crc32.ChecksumIEEE(gram)>>4); found {
						for p := m.pairs[m.starts[k]:m.starts[k+1]]; len(p) > 0; p = p[2:] {
							scores[p[0]] += weight * int(p[1])
						}
					}
				}
			}
		}
	}
	return scores, letters
}

// These are differences of scores.
const (
	// englishPrior prefers the most likely language where a few words decide.
	englishPrior = 20
	// leastPerLetter is below the score of any real word.
	leastPerLetter = 75
	// clearlyForeign is a margin by which another language rarely outscores English on an English text.
	clearlyForeign = 130
)

// nepali are frequent words of a language that Lingua lacks, and that Hindi and Marathi do not have.
var nepali = strings.Fields("छ छन् छैन थियो पनि भएको गरेको हुन्छ लागि मेरो तपाईं गर्न भने यो छु")

// Of returns the ISO 639-1 code of a text's language; "" if nothing speaks for one.
func Of(text string) string {
	text = sample(text)
	if code := byScript(text); code != "" {
		return code
	}
	m := trained()
	scores, letters := m.scores(text)
	scores[slices.Index(m.codes, "en")] += englishPrior
	best := slices.Max(scores)
	switch code := m.codes[slices.Index(scores, best)]; {
	case letters < 2 || best < leastPerLetter*min(letters, 5):
		return ""
	case code == "nb" || code == "nn":
		return "no"
	case (code == "hi" || code == "mr") && slices.ContainsFunc(strings.Fields(text), func(w string) bool { return slices.Contains(nepali, strings.Trim(w, "।?,.")) }):
		return "ne"
	default:
		return code
	}
}

// Foreign reports whether a text is clearly in another language than English. A few words rarely are.
func Foreign(text string) bool {
	if text = sample(text); byScript(text) != "" {
		return true
	}
	m := trained()
	scores, _ := m.scores(text)
	return slices.Max(scores)-scores[slices.Index(m.codes, "en")] > clearlyForeign
}
