package language

import (
	"unicode"

	"github.com/miracledb/miracledb/internal/unicode15"
)

// scripts are those that identify a language, if they have most of a text's letters. Kana with Han is Japanese.
var scripts = []struct {
	table    *unicode.RangeTable
	language string
}{
	{unicode.Hiragana, "ja"}, {unicode.Katakana, "ja"}, {unicode.Hangul, "ko"}, {unicode.Han, "zh"}, {unicode.Greek, "el"},
	{unicode.Hebrew, "he"}, {unicode.Thai, "th"}, {unicode.Georgian, "ka"}, {unicode.Armenian, "hy"}, {unicode.Bengali, "bn"},
	{unicode.Tamil, "ta"}, {unicode.Telugu, "te"}, {unicode.Kannada, "kn"}, {unicode.Malayalam, "ml"}, {unicode.Gujarati, "gu"},
	{unicode.Gurmukhi, "pa"}, {unicode.Sinhala, "si"}, {unicode.Khmer, "km"}, {unicode.Lao, "lo"}, {unicode.Myanmar, "my"},
	{unicode.Ethiopic, "am"}, {unicode.Oriya, "or"},
}

func byScript(text string) string {
	counts := make([]int, len(scripts))
	letters := 0
	for _, r := range text {
		if r < 0x80 {
			if unicode15.IsLetter(r) {
				letters++
			}
			continue
		}
		if !unicode15.IsLetter(r) {
			continue
		}
		letters++
		for i, s := range scripts {
			if unicode15.Is(s.table, r) {
				counts[i]++
				break
			}
		}
	}
	if kana := counts[0] + counts[1]; kana > 0 && kana+counts[3] > letters/2 {
		return "ja"
	}
	for i, n := range counts {
		if n > letters/2 {
			return scripts[i].language
		}
	}
	return ""
}
