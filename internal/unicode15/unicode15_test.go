package unicode15

import (
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"testing"
	"unicode"

	"golang.org/x/text/cases"
	"golang.org/x/text/language"
	"golang.org/x/text/unicode/norm"
)

// The checksums in this file are those of unicode, strings, norm and cases in Go 1.26, which has Unicode 15.0.

func TestClassesAreThoseOfUnicode15(t *testing.T) {
	const names = "L Lu Ll M Mn N Nd Nl P S Z Zs Cc Cf Co Other_Alphabetic Other_Lowercase Other_Uppercase Unified_Ideograph Latin Greek Cyrillic Hiragana " +
		"Katakana Hangul Han Hebrew Thai Georgian Armenian Bengali Tamil Telugu Kannada Malayalam Gujarati Gurmukhi Sinhala Khmer Lao Myanmar Ethiopic Oriya"
	sum := crc32.NewIEEE()
	for name := range strings.FieldsSeq(names) {
		for _, tables := range []map[string]*unicode.RangeTable{unicode.Categories, unicode.Properties, unicode.Scripts} {
			for r, table, was := rune(0), tables[name], false; table != nil && r <= unicode.MaxRune; r++ {
				if In(r, table) != was {
					was = !was
					fmt.Fprintln(sum, name, r)
				}
			}
		}
	}
	if got := sum.Sum32(); got != 0x7e6e6e45 {
		t.Errorf("the checksum is %#x: a later Unicode has changed a property of an old character, which Is must undo", got)
	}
}

func TestMappingsAreThoseOfUnicode15(t *testing.T) {
	var text strings.Builder
	for r := range rune(0x20000) {
		fmt.Fprintf(&text, "%[1]ca a%[1]cb AΣ%[1]c AΣ%[1]cA %[1]cΣ a\u0301%[1]c\u0323 %[1]c\u0307\n", r)
	}
	keep := func(is func(rune) bool) func(string) string {
		return func(s string) string { return strings.Join(strings.FieldsFunc(s, is), "") }
	}
	normal := func(form norm.Form) func(string) string { return func(s string) string { return Normalize(form, s) } }
	cased := func(c cases.Caser) func(string) string { return func(s string) string { return MapCase(c.String, s) } }
	for _, c := range []struct {
		name    string
		mapping func(string) string
		want    uint32
	}{
		{"Upper", Upper, 0xeaebc84d},
		{"Lower", Lower, 0x490843e2},
		{"IsLetter", keep(IsLetter), 0xe9feda8a},
		{"IsDigit", keep(IsDigit), 0xfa6b2bf3},
		{"NFC", normal(norm.NFC), 0x159c63c6},
		{"NFKD", normal(norm.NFKD), 0xa01219a},
		{"cases.Upper", cased(cases.Upper(language.Greek)), 0xdffcef2a},
		{"cases.Lower", cased(cases.Lower(language.Und)), 0xdf83a3e6},
		{"cases.Title", cased(cases.Title(language.Und)), 0x93409da},
	} {
		sum := crc32.NewIEEE()
		for line := range strings.Lines(text.String()) {
			io.WriteString(sum, c.mapping(line))
		}
		if got := sum.Sum32(); got != c.want {
			t.Errorf("%s has the checksum %#x", c.name, got)
		}
	}
}
