package expr

import (
	"math"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// This file recognizes the expressions whose results a later release has corrected. sql/schemachange uses that to find the stored
// definitions that an upgrade affects.

// corrected are the functions that earlier releases computed differently for some arguments, besides those of regular expressions.
var corrected = strings.Fields(`substring similar_to_escape initcap parse_ident format encode convert_to convert_from to_char to_date to_timestamp to_number
	timezone make_timestamptz ^ pow power exp ln log log10 sin cos tan cot asin acos atan atan2 sind cosd tand degrees width_bucket pg_size_pretty
	json_strip_nulls json_build_object jsonb_build_object unaccent format_number format_percent format_currency format_date parse_number sentiment detect_language`)

// Corrected reports whether e itself, whatever its operands are, may have had another value in an earlier release.
func Corrected(e Expr) bool {
	switch e := e.(type) {
	case *Call:
		name := e.Func.Name
		if name == "substring" && e.Func.Args[1] != row.Text {
			return false
		}
		return slices.Contains(corrected, name) || name == "collation_key" || strings.HasPrefix(name, "regexp_") || matchesRegexp(e.Func)
	case *Const: // Every call that depends on a collation has the collation's name as an argument.
		return e.Typ.OID == row.Text && !e.Value.IsNull() && HasCollation(e.Value.Str())
	case *AnyAll:
		return matchesRegexp(e.Op)
	case *Cast:
		return isString(e.Arg.Type().OID) && strings.IndexByte("DT", category(e.To.OID)) >= 0 // typcategory: date/time or timespan
	}
	return false
}

// CorrectedLately reports whether catalog.WatermarkSemantics may have changed the value of e itself. That is so only for right() with the
// length math.MinInt32. Corrections that turn a value into an error do not count.
func CorrectedLately(e Expr) bool {
	call, ok := e.(*Call)
	if !ok || call.Func.Name != "right" {
		return false
	}
	n, constant := call.Args[1].(*Const)
	return !constant || !n.Value.IsNull() && n.Value.Int() == math.MinInt32
}

func matchesRegexp(f *Func) bool {
	return len(f.Args) == 2 && slices.Contains([]string{"~", "~*", "!~", "!~*"}, f.Name)
}
