// Package unicode15 classifies and maps characters as Unicode 15.0 does, whichever version the tables of Go have.
//
// Indexes, views and generated columns store the results of functions on text, and a replay or a retraction must compute them again. So
// those functions use this package instead of unicode, strings.ToLower and norm. Unicode keeps the case pairs and normal forms of assigned
// characters stable, so it is almost enough to treat the later characters as unassigned.
package unicode15

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/unicode/rangetable"
)

var assigned = rangetable.Assigned("15.0.0")

// basicPlane has a bit for each assigned character below U+10000.
var basicPlane = func() (bits [1 << 10]uint64) {
	rangetable.Visit(&unicode.RangeTable{R16: assigned.R16}, func(r rune) { bits[r>>6] |= 1 << (r & 63) })
	return bits
}()

// IsAssigned reports whether Unicode 15.0 has the character.
func IsAssigned(r rune) bool {
	if uint32(r) < 1<<16 {
		return basicPlane[r>>6]>>(r&63)&1 != 0
	}
	return unicode.Is(assigned, r)
}

// Is is unicode.Is. It undoes the later changes to the tables that its callers use.
func Is(table *unicode.RangeTable, r rune) bool {
	switch {
	case r == 0x295 && table == unicode.Ll, r == 0x1171e && table == unicode.Mn:
		return true
	case table == unicode.Other_Alphabetic && (0x363 <= r && r <= 0x36f || 0x1dd3 <= r && r <= 0x1de6):
		return false
	}
	return IsAssigned(r) && unicode.Is(table, r)
}

// In is unicode.In.
func In(r rune, tables ...*unicode.RangeTable) bool {
	for _, table := range tables {
		if Is(table, r) {
			return true
		}
	}
	return false
}

// IsLetter is unicode.IsLetter.
func IsLetter(r rune) bool { return unicode.IsLetter(r) && IsAssigned(r) }

// IsDigit is unicode.IsDigit.
func IsDigit(r rune) bool { return unicode.IsDigit(r) && IsAssigned(r) }

// ToUpper is unicode.ToUpper.
func ToUpper(r rune) rune { return paired(r, unicode.ToUpper(r)) }

// ToLower is unicode.ToLower.
func ToLower(r rune) rune { return paired(r, unicode.ToLower(r)) }

func paired(r, other rune) rune {
	if other != r && IsAssigned(r) && IsAssigned(other) {
		return other
	}
	return r
}

// Upper is strings.ToUpper.
func Upper(s string) string {
	if isASCII(s) {
		return strings.ToUpper(s)
	}
	return strings.Map(ToUpper, s)
}

// Lower is strings.ToLower.
func Lower(s string) string {
	if isASCII(s) {
		return strings.ToLower(s)
	}
	return strings.Map(ToLower, s)
}

func isASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// Normalize is form.String.
func Normalize(form norm.Form, s string) string { return mapAssigned(s, form.String) }

// standIn returns a character that takes the part that r took in finding the ends of words. Neither has another case.
func standIn(r rune) (_ rune, ok bool) {
	switch r {
	case 0xb8, 0xb4: // a case-ignorable symbol
		return 0xb4, true
	case 0x295, 0x296: // a cased letter
		return 0x296, true
	case 0x19da, 0x19de: // a symbol
		return 0x19de, true
	case 0x1171e, 0x1171d: // a nonspacing mark
		return 0x1171d, true
	}
	return r, false
}

// MapCase applies a mapping of x/text/cases.
func MapCase(mapping func(string) string, s string) string {
	var replaced []rune
	hide := func(r rune) rune {
		other, ok := standIn(r)
		if ok {
			replaced = append(replaced, r)
		}
		return other
	}
	restore := func(r rune) rune {
		if _, ok := standIn(r); ok {
			r, replaced = replaced[0], replaced[1:]
		} else if !IsAssigned(r) {
			r = unicode.ToLower(r) // a capital that an old letter has gained
		}
		return r
	}
	return mapAssigned(s, func(run string) string { return strings.Map(restore, mapping(strings.Map(hide, run))) })
}

// mapAssigned maps each run of assigned characters, and keeps the others.
func mapAssigned(s string, mapping func(string) string) string {
	var out []byte
	start := 0
	for i, r := range s {
		if !IsAssigned(r) {
			out = utf8.AppendRune(append(out, mapping(s[start:i])...), r)
			start = i + utf8.RuneLen(r)
		}
	}
	if start == 0 {
		return mapping(s)
	}
	return string(out) + mapping(s[start:])
}
