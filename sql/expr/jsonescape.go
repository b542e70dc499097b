package expr

import (
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// checkEscapes refuses the escapes that the type json stores but no text can hold: \u0000 and unpaired surrogates. The definitions of
// earlier releases (ctx.released) are not checked.
func checkEscapes(ctx *Ctx, doc string) error {
	if ctx.released() || !strings.Contains(doc, `\u`) {
		return nil
	}
	for i := 0; i < len(doc); i++ {
		if doc[i] != '\\' {
			continue
		}
		i++
		if doc[i] != 'u' {
			continue
		}
		switch r := hex4(doc, i+1); {
		case r == 0:
			return errs.SQL(codes.UntranslatableCharacter, "unsupported Unicode escape sequence").WithDetail(`\u0000 cannot be converted to text.`)
		case !utf16.IsSurrogate(r):
		case !strings.HasPrefix(doc[i+5:], `\u`) || utf16.DecodeRune(r, hex4(doc, i+7)) == '\ufffd':
			return errs.SQL(codes.InvalidTextRepresentation, "invalid input syntax for type json").WithDetail("A Unicode surrogate is not in a pair.")
		default:
			i += len(`XXXX\uXXXX`) // the rest of a valid surrogate pair
		}
	}
	return nil
}

// opensStrings are the functions of json that, in PostgreSQL, decode all strings of their first argument.
var opensStrings = strings.Fields(`-> ->> #> #>> json_object_field json_object_field_text json_array_element json_array_element_text json_extract_path
	json_extract_path_text json_array_elements_text json_each json_each_text json_object_keys json_strip_nulls`)

// withEscapesChecked puts checkEscapes before those functions.
func withEscapesChecked(defs []def) []def {
	for i, d := range defs {
		if name, args, _ := strings.Cut(d.sig, "("); !slices.Contains(opensStrings, name) || strings.HasPrefix(args, "jsonb") {
			continue
		}
		var f Func
		if set, ok := d.eval.(setFunc); ok {
			set.set = escapesFirst(set.set)
			defs[i].eval = set
		} else {
			d.implement(&f)
			defs[i].eval = escapesFirst(f.Eval)
		}
	}
	return defs
}

func escapesFirst[T any](f func(*Ctx, []row.Value) (T, error)) func(*Ctx, []row.Value) (T, error) {
	return func(ctx *Ctx, args []row.Value) (none T, _ error) {
		if err := checkEscapes(ctx, args[0].Str()); err != nil {
			return none, err
		}
		return f(ctx, args)
	}
}
