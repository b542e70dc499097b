package i18n

import (
	"bytes"
	"cmp"
	"compress/gzip"
	_ "embed"
	"encoding/json"
	"sync"
	_ "time/tzdata" // time zones, on machines that have none

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

//go:embed locales.json.gz
var localesData []byte

// locale is how a language is written in a country.
type locale struct {
	Zero string
	// Least is how many digits must precede the first separator of groups.
	Least int
	// Sign is the style of amounts whose currency has a sign next to the number, as in US$; Code is that of the others.
	Number, Percent, Sign, Code style
	// Exceptions are the currencies with a style of their own, and Symbols those with another symbol than the usual one.
	Exceptions map[string]style
	Symbols    map[string]string
	Dates      map[string]datePattern
}

// style is a format of numbers.
type style struct {
	// Patterns are those of positive and negative numbers, with # for the number and ¤ for the currency.
	Patterns       [2]string
	Decimal, Group string
	// Primary is the size of the group next to the decimal separator, and Secondary that of the others.
	Primary, Secondary int
}

type datePattern struct {
	Text         string
	Months, Days []string
}

type currency struct {
	Symbol string
	Digits int
}

// localeData is what generate/locales.js writes.
type localeData struct {
	Version    string
	Currencies map[string]currency
	// Aliases are the former codes of languages.
	Aliases map[string]string
	// Locales has the index of each locale's Rules.
	Locales map[string]int
	Rules   []*locale
}

// cldr is read when the first function is called.
var cldr = sync.OnceValue(func() *localeData {
	d := &localeData{}
	return must(d, json.NewDecoder(must(gzip.NewReader(bytes.NewReader(localesData)))).Decode(d))
})

// localeNamed finds a locale by its name. An unknown region has the rules of its language.
func localeNamed(name string) (*locale, error) {
	d := cldr()
	if i, ok := d.Locales[name]; ok {
		return d.Rules[i], nil
	}
	t := parseTag(name)
	if alias := d.Aliases[t.parts[0]]; alias != "" {
		t.parts = append(parseTag(alias).parts, t.parts[1:]...)
	}
	if digits, calendar := cmp.Or(t.keywords["nu"], "latn"), cmp.Or(t.keywords["ca"], "gregory"); digits != "latn" || calendar != "gregory" {
		return nil, errs.SQL(codes.FeatureNotSupported, "the numbering system or calendar of locale %q is not supported", name).
			WithHint("The options are -u-nu-latn and -u-ca-gregory.")
	}
	for _, name := range t.fallbacks() {
		if i, ok := d.Locales[name+"-u-nu-"+t.keywords["nu"]]; ok {
			return d.Rules[i], nil
		}
		if i, ok := d.Locales[name]; ok {
			return d.Rules[i], nil
		}
	}
	return nil, errs.SQL(codes.InvalidParameterValue, "locale %q is not known", name).WithHint("Give a language and, optionally, a country: de, de-AT.")
}
