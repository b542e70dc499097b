package i18n

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/jeroenrinzema/psql-wire/codes"
	"golang.org/x/text/cases"
	"golang.org/x/text/collate"
	"golang.org/x/text/language"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

const suffix = "-x-icu" // as PostgreSQL names ICU's collations

// collationNames are those that golang.org/x/text has rules or the root's order for: every locale of ours, and its own.
var collationNames = sync.OnceValue(func() []string {
	names := []string{"und" + suffix}
	for _, tag := range collate.Supported() {
		if s := tag.String(); !strings.Contains(s, "-u-") && s != "und" {
			names = append(names, s+suffix)
		}
	}
	for l := range cldr().Locales {
		names = append(names, l+suffix)
	}
	slices.Sort(names)
	return slices.Compact(names)
})

// collators holds a pool of collators for each collation: one collator serves one goroutine.
var collators sync.Map

type collator struct {
	c   *collate.Collator
	buf collate.Buffer
}

func collatorsOf(name string) (*sync.Pool, error) {
	if p, ok := collators.Load(name); ok {
		return p.(*sync.Pool), nil
	}
	if _, found := slices.BinarySearch(collationNames(), name); !found {
		return nil, errs.SQL(codes.UndefinedObject, "collation %q for encoding \"UTF8\" does not exist", name)
	}
	tag, err := language.Parse(strings.TrimSuffix(name, suffix))
	if err != nil {
		return nil, errs.SQL(codes.UndefinedObject, "collation %q for encoding \"UTF8\" does not exist", name)
	}
	p, _ := collators.LoadOrStore(name, &sync.Pool{New: func() any { return &collator{c: collate.New(tag)} }})
	return p.(*sync.Pool), nil
}

// key gives bytes that compare as the texts do in the collation. Equal keys of different texts are told apart by the texts'
// bytes, as PostgreSQL does in deterministic collations.
func key(s, collation string) ([]byte, error) {
	pool, err := collatorsOf(collation)
	if err != nil {
		return nil, err
	}
	c := pool.Get().(*collator)
	defer pool.Put(c)
	c.buf.Reset()
	k := c.c.KeyFromString(&c.buf, s)
	return append(append(bytes.Clone(k), 0), s...), nil
}

func collationKey(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	k, err := key(args[0].Str(), args[1].Str())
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
	tag := language.Make(strings.TrimSuffix(collation, suffix))
	switch function {
	case "upper":
		return cases.Upper(tag).String(text)
	case "lower":
		return cases.Lower(tag).String(text)
	}
	afterDigit := false // ICU takes a digit as a word's first letter
	return strings.Map(func(r rune) rune {
		if afterDigit {
			r = unicode.ToLower(r)
		}
		afterDigit = unicode.IsDigit(r)
		return r
	}, cases.Title(tag).String(text))
}
