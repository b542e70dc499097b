package duck

import (
	"strings"
	"unicode/utf8"

	"github.com/miracledb/miracledb/sql/expr"
)

// equalChars writes = or <> of char(n) values. A stored column is compared as it is where the other side has its length too, so
// that DuckDB can use its dictionary and its statistics.
func equalChars(op string) func(*translator, []value, []expr.Expr) value {
	return func(t *translator, args []value, _ []expr.Expr) value {
		return value{sql: fill("$1 "+op+" $2", t.equatable(args))}
	}
}

// equatable gives values in a form in which DuckDB's equality among them is PostgreSQL's.
func (t *translator) equatable(vs []value) []value {
	length, alike := 0, true
	for _, v := range vs {
		length = max(length, v.padded)
	}
	for _, v := range vs {
		alike = alike && length > 0 && (v.padded == length || v.chars != nil && v.sql == text(*v.chars))
	}
	out := make([]value, len(vs))
	for i, v := range vs {
		switch {
		case !alike:
			v = t.comparable(v)
		case v.padded == 0:
			s := strings.TrimRight(*v.chars, " ")
			v.sql = text(s + strings.Repeat(" ", max(0, length-utf8.RuneCountInString(s))))
		}
		out[i] = v
	}
	return out
}
