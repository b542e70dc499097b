package i18n

import (
	_ "embed"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// unaccentRules is the table of PostgreSQL 15's extension, which derives it from Unicode and CLDR: a character, and what replaces it.
//
//go:embed unaccent.rules
var unaccentRules string

var replacements = sync.OnceValue(func() map[rune]string {
	m := map[rune]string{}
	for line := range strings.Lines(unaccentRules) {
		r, size := utf8.DecodeRuneInString(line)
		if words := strings.Fields(line[size:]); len(words) <= 1 { // PostgreSQL skips the others too
			m[r] = strings.Join(words, "")
		}
	}
	return m
})

// unaccent takes the text as its last argument. A first one names the dictionary, of which there is one.
func unaccent(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
	if name := args[0].Str(); len(args) == 2 && name[strings.LastIndexByte(name, '.')+1:] != "unaccent" {
		return row.Null, errs.SQL(codes.UndefinedObject, "text search dictionary %q does not exist", name)
	}
	s := args[len(args)-1].Str()
	if !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return args[len(args)-1], nil
	}
	if ctx.Predates(catalog.LocaleSemantics) {
		return row.NewText(releasedUnaccent(s)), nil
	}
	var out strings.Builder
	for _, r := range s {
		if text, ok := replacements()[r]; ok {
			out.WriteString(text)
		} else {
			out.WriteRune(r)
		}
	}
	return row.NewText(out.String()), nil
}
