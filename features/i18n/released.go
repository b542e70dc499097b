package i18n

import (
	"bytes"
	"strings"
	"sync"
	"unicode"

	"golang.org/x/text/collate"
	"golang.org/x/text/language"
	"golang.org/x/text/unicode/norm"

	"github.com/miracledb/miracledb/internal/unicode15"
)

// This file has the results of earlier releases. A replay needs them for the checks, generated columns and unique indexes of the
// definitions that those releases stored (expr.Ctx.ReleasedLocales), so that each old record keeps its row or its rejection.

var releasedCollators sync.Map // a collation's name to a pool, because a collator serves one goroutine

func releasedKey(s, collation string) []byte {
	pool, ok := releasedCollators.Load(collation)
	if !ok {
		pool, _ = releasedCollators.LoadOrStore(collation, &sync.Pool{New: func() any { return collate.New(language.Make(localeOf(collation))) }})
	}
	c := pool.(*sync.Pool).Get().(*collate.Collator)
	defer pool.(*sync.Pool).Put(c)
	return append(append(bytes.Clone(c.KeyFromString(&collate.Buffer{}, s)), 0), s...)
}

// releasedLetters replaces the letters that have no mark to take off.
var releasedLetters = strings.NewReplacer("ß", "ss", "ẞ", "SS", "æ", "ae", "Æ", "AE", "œ", "oe", "Œ", "OE", "ø", "o", "Ø", "O", "đ", "d", "Đ", "D", "ł", "l", "Ł", "L",
	"ħ", "h", "Ħ", "H", "ı", "i", "ĸ", "q", "ŋ", "N", "Ŋ", "N", "þ", "th", "Þ", "TH", "ð", "d", "Ð", "D", "ŧ", "t", "Ŧ", "T", "ŀ", "l", "Ŀ", "L", "ŉ", "'n",
	"ĳ", "ij", "Ĳ", "IJ", "ſ", "s", "–", "-", "—", "-", "‘", "'", "’", "'", "“", "\"", "”", "\"", "«", "<<", "»", ">>", "…", "...", "№", "No")

func releasedUnaccent(s string) string {
	var out strings.Builder
	plain := false // whether the letter before can lose its marks
	for _, r := range unicode15.Normalize(norm.NFD, s) {
		if unicode15.Is(unicode.Mn, r) && plain {
			continue
		}
		if !unicode15.Is(unicode.Mn, r) {
			plain = unicode15.In(r, unicode.Latin, unicode.Greek, unicode.Cyrillic)
		}
		out.WriteRune(r)
	}
	return releasedLetters.Replace(unicode15.Normalize(norm.NFC, out.String()))
}
