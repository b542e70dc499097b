package bert

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/miracledb/miracledb/internal/unicode15"
)

// Word is a word or a sign of a text.
type Word struct {
	// From and To are its bytes.
	From, To int
	pieces   []int
}

// maxWord is the length in characters above which a word is unknown.
const maxWord = 100

// Words cuts a text at blanks and punctuation, and each word into the longest pieces that the model knows.
func (m *Model) Words(text string) (words []Word) {
	start := 0
	end := func(at, next int) {
		if pieces := m.pieces(text[start:at]); pieces != nil {
			words = append(words, Word{start, at, pieces})
		}
		start = next
	}
	for i, r := range text {
		_, size := utf8.DecodeRuneInString(text[i:])
		switch {
		case unicode.IsSpace(r):
			end(i, i+size)
		case unicode15.Is(unicode.P, r) || r < utf8.RuneSelf && unicode15.Is(unicode.S, r) || unicode15.Is(unicode.Unified_Ideograph, r):
			end(i, i)
			end(i+size, i+size)
		}
	}
	end(len(text), len(text))
	return words
}

func (m *Model) pieces(word string) (ids []int) {
	if m.lower {
		word = unicode15.Normalize(norm.NFD, unicode15.Lower(word))
	}
	word = strings.Map(func(r rune) rune {
		if unicode15.In(r, unicode.Cc, unicode.Cf) || r == utf8.RuneError || m.lower && unicode15.Is(unicode.Mn, r) {
			return -1
		}
		return r
	}, word)
	unknown := []int{m.vocabulary["[UNK]"]}
	if utf8.RuneCountInString(word) > maxWord {
		return unknown
	}
	for prefix := ""; word != ""; prefix = "##" {
		n := len(word)
		for ; n > 0; n-- {
			if id, ok := m.vocabulary[prefix+word[:n]]; ok {
				ids = append(ids, id)
				break
			}
		}
		if n == 0 {
			return unknown
		}
		word = word[n:]
	}
	return ids
}
