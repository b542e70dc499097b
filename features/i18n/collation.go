package i18n

import (
	"bytes"
	"slices"
	"strings"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"
	"golang.org/x/text/cases"
	"golang.org/x/text/language"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/unicode15"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

const suffix = "-x-icu" // as PostgreSQL names ICU's collations

var collationNames = sync.OnceValue(func() (names []string) {
	for name := range orderFiles() {
		if !strings.Contains(name, "@") {
			names = append(names, name+suffix)
		}
	}
	slices.Sort(names)
	return names
})

// maxLocale keeps "LOCALE@ID" within the 63 bytes of an identifier.
const maxLocale = 52

// canonicalLocale checks the locale of CREATE COLLATION.
func canonicalLocale(locale string) (string, error) {
	_, canonical, err := newCollator(locale)
	if len(canonical) > maxLocale {
		return "", errs.SQL(codes.ProgramLimitExceeded, "locale %q has too many options", locale)
	}
	return canonical, err
}

// localeOf returns the locale in a collation's name: de-x-icu, or LOCALE@ID for a user's.
func localeOf(collation string) string {
	locale, _, _ := strings.Cut(strings.TrimSuffix(collation, suffix), "@")
	return locale
}

// collators has the collator of each locale that was used.
var collators sync.Map

func collatorOf(collation string) (*collator, error) {
	locale := localeOf(collation)
	if c, ok := collators.Load(locale); ok && locale != collation {
		return c.(*collator), nil
	}
	c, canonical, err := newCollator(locale)
	if err != nil || canonical != locale || locale == collation {
		return nil, errs.SQL(codes.UndefinedObject, "collation %q for encoding \"UTF8\" does not exist", collation)
	}
	collators.Store(locale, c)
	return c, nil
}

// key returns bytes that compare as texts do in a collation.
func key(s, collation string) ([]byte, error) {
	c, err := collatorOf(collation)
	if err != nil {
		return nil, err
	}
	return c.key(s), nil
}

func collationKey(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	k, err := key(args[0].Str(), args[1].Str())
	if err == nil && ctx.Predates(catalog.LocaleSemantics) {
		k = releasedKey(args[0].Str(), args[1].Str())
	}
	return row.NewBytes(k), err
}

// extreme is min (sign -1) and max (1) of texts in a collation.
type extreme struct {
	sign  int
	key   []byte
	value row.Value
}

func (e *extreme) Add(_ *expr.Ctx, args []row.Value) error {
	k, err := key(args[0].Str(), args[1].Str())
	if err == nil && (e.key == nil || bytes.Compare(k, e.key) == e.sign) {
		e.key, e.value = k, args[0]
	}
	return err
}

func (e *extreme) Result(*expr.Ctx) (row.Value, error) {
	if e.key == nil {
		return row.Null, nil
	}
	return e.value, nil
}

// mapCase is upper, lower or initcap by Unicode's full rules and those of the collation's language.
func mapCase(function, text, collation string) string {
	tag := language.Make(localeOf(collation))
	switch function {
	case "upper":
		return unicode15.MapCase(cases.Upper(tag).String, text)
	case "lower":
		return unicode15.MapCase(cases.Lower(tag).String, text)
	}
	afterDigit := false // ICU takes a digit as a word's first letter
	return strings.Map(func(r rune) rune {
		if afterDigit {
			r = unicode15.ToLower(r)
		}
		afterDigit = unicode15.IsDigit(r)
		return r
	}, unicode15.MapCase(cases.Title(tag).String, text))
}
