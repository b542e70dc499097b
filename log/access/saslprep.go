package access

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/bidi"
	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/unicode/rangetable"
)

// assigned are the characters that SASLprep knows. It specifies Unicode 3.2, but the oldest table of x/text is 4.1, which has a few more.
var assigned = rangetable.Assigned("4.1.0")

// prohibited are the prohibited characters of RFC 4013, section 2.3, that the Unicode categories in refused do not cover.
var prohibited = rangetable.New(append([]rune{0x0340, 0x0341, 0x06dd, 0x070f, 0x180e, 0x200e, 0x200f, 0x2028, 0x2029, 0xfeff, 0xe0001},
	slices.Concat(runes(0x202a, 0x202e), runes(0x2061, 0x2063), runes(0x206a, 0x206f), runes(0x2ff0, 0x2ffb), runes(0xfdd0, 0xfdef), runes(0xfff9, 0xfffd), runes(0xe0020, 0xe007f))...)...)

func runes(from, to rune) (all []rune) {
	for r := from; r <= to; r++ {
		all = append(all, r)
	}
	return all
}

// Prepare returns a password as PostgreSQL's clients and servers salt it: by SASLprep (RFC 4013), or as it is when SASLprep refuses it.
func Prepare(password string) string {
	if !strings.ContainsFunc(password, func(r rune) bool { return r >= utf8.RuneSelf }) || !utf8.ValidString(password) {
		return password
	}
	mapped := norm.NFKC.String(strings.Map(func(r rune) rune {
		switch {
		case r >= utf8.RuneSelf && unicode.Is(unicode.Zs, r), r == 0x200b:
			return ' '
		case r == 0xad, r == 0x34f, r == 0x1806, r >= 0x180b && r <= 0x180d, r == 0x200c, r == 0x200d, r == 0x2060, r >= 0xfe00 && r <= 0xfe0f, r == 0xfeff:
			return -1 // These characters are "commonly mapped to nothing" (RFC 3454, table B.1).
		}
		return r
	}, password))
	if mapped == "" || strings.ContainsFunc(mapped, refused) || !oneDirection(mapped) {
		return password
	}
	return mapped
}

// refused reports whether SASLprep prohibits r. The mask finds the non-characters U+FFFE and U+FFFF of every plane.
func refused(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Co, unicode.Cs, prohibited) || r&0xfffe == 0xfffe || !unicode.Is(assigned, r)
}

// oneDirection reports whether a text that has characters written from right to left has none the other way, and begins and ends with one
// (RFC 3454, section 6).
func oneDirection(text string) bool {
	class := func(r rune) bidi.Class {
		p, _ := bidi.LookupRune(r)
		return p.Class()
	}
	toLeft := func(r rune) bool { return class(r) == bidi.R || class(r) == bidi.AL }
	if !strings.ContainsFunc(text, toLeft) {
		return true
	}
	first, _ := utf8.DecodeRuneInString(text)
	last, _ := utf8.DecodeLastRuneInString(text)
	return toLeft(first) && toLeft(last) && !strings.ContainsFunc(text, func(r rune) bool { return class(r) == bidi.L })
}
