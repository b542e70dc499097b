package ivm

import (
	"regexp"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// A view keeps the contribution of expired input only if it groups by time buckets (keeps.go), and users write a bucket in many ways, such
// as ts::date, to_char(ts, 'YYYY-MM') or floor(extract(epoch FROM ts) / 60). This file recognizes the ways that monotonicArg (timeline.go) does
// not.

// approximateMonotonicArg is like monotonicArg, which returns the argument of which e is a non-decreasing function. It also recognizes time
// buckets that are computed through local times, numbers and text. Such a value may fall a little, as a local time does by an hour. That is
// close enough for a retention, but not for a watermark.
func approximateMonotonicArg(e expr.Expr) (arg expr.Expr, buckets bool) {
	switch e := e.(type) {
	case *expr.Cast:
		from := e.Arg.Type()
		switch {
		// A cast to an integer rounds, and so forms buckets. In the next case, so does a cast of text to a date.
		case isNumber(from) && isNumber(e.To):
			return e.Arg, isInteger(e.To) && !isInteger(from)
		case isTime(from) && e.To.OID == row.Text, from.OID == row.Text && (isTime(e.To) || isNumber(e.To)):
			return e.Arg, e.To.OID == row.Date
		}
	case *expr.Call:
		if x := lessRemainder(e); x != nil {
			return x, true
		}
		if at := slices.IndexFunc(e.Args, varies); at >= 0 && !slices.ContainsFunc(e.Args[at+1:], varies) {
			if rises, buckets := isMonotonicIn(e, at); rises {
				return e.Args[at], buckets
			}
		}
	}
	return nil, false
}

// varies reports whether an expression reads a column or a subquery. A constant that depends on the view's time zone does not vary.
func varies(e expr.Expr) bool {
	return anySubexpr(e, func(x expr.Expr) bool { _, column := x.(*expr.Column); return column || isSubquery(x) })
}

func isInteger(t row.Type) bool { return t.OID == row.Int4 || t.OID == row.Int8 }

// lessRemainder returns x if e has the form x - x % constant, which rounds x to a multiple of the constant. Otherwise it returns nil.
func lessRemainder(e *expr.Call) expr.Expr {
	if e.Func.Name != "-" || len(e.Args) != 2 {
		return nil
	}
	remainder := expr.CallOf(e.Args[1], "%", "mod")
	if remainder != nil && !varies(remainder.Args[1]) && expr.Equal(remainder.Args[0], e.Args[0]) {
		return e.Args[0]
	}
	return nil
}

// isMonotonicIn reports whether the call e is a non-decreasing function of e.Args[at], which must be its only argument that is not constant.
// buckets reports whether the call maps many values of that argument to one result.
func isMonotonicIn(e *expr.Call, at int) (rises, buckets bool) {
	// In a call with two arguments, other is the text of the constant one, such as the field of extract or the divisor.
	from, other := e.Args[at].Type(), constantText(e.Args[len(e.Args)-1-at])
	positive := other != "" && other[0] != '-' && strings.ContainsAny(other, "123456789")
	switch e.Func.Name {
	case "timezone", "to_timestamp", "to_date":
		return isTime(e.Typ), false
	case "time_bucket", "date_bin", "date_trunc":
		return at == 1 && isTime(from), true
	case "date":
		return isTime(from), true
	case "extract", "date_part":
		years := slices.Contains([]string{"year", "years", "isoyear", "decade", "century", "millennium"}, other)
		return other == "epoch" || years && isTime(from), years
	case "to_char":
		return isTime(from) && monotonicFormat.MatchString(other), true
	case "left":
		return at == 0 && positive, true
	case "substr", "substring":
		return at == 0 && len(e.Args) == 3 && constantText(e.Args[1]) == "1", true
	case "floor", "ceil", "ceiling", "trunc", "round":
		return at == 0 && isNumber(from), true
	case "+":
		return true, false
	case "-":
		return at == 0 && len(e.Args) == 2, false
	case "*":
		return positive, false
	case "/", "div":
		return at == 0 && positive, isInteger(e.Typ) || e.Func.Name == "div"
	}
	return false, false
}

// monotonicFormat matches the formats of to_char, in lower case, that name fields from the year down. Each _ stands for any separators.
var monotonicFormat = regexp.MustCompile(strings.ReplaceAll(`^_(yyyy_(mm_(dd_(hh24_(mi_(ss_)?)?)?)?|(q|ww|ddd)_)?|iyyy_(iw_)?)$`, "_", `([^a-z"]|t|"[^"]*")*`))

// labelTimeline traces an expression that identifies a time bucket but does not sort by time, such as to_char(ts, 'Mon YYYY'), to its time
// column. The expression must read exactly one column. It must also have an argument that is a time bucket, or be a to_char that includes the
// year. Otherwise the result is nil.
func labelTimeline(n plan.Node, e expr.Expr) (t *timeline) {
	if len(columnsOf(nil, e)) != 1 {
		return nil
	}
	call, ok := e.(*expr.Call)
	hasYear := ok && call.Func.Name == "to_char" && strings.Contains(constantText(call.Args[1]), "yy")
	for _, part := range expr.Children(e) {
		if t = timelineOf(n, part); t != nil && (t.bucketed || hasYear) {
			// t.lowerBound maps the time column to the value of part. Substituting it for part in e gives the function that maps the column to e.
			column := t.lowerBound
			t.lowerBound = rewrite(e, func(x expr.Expr) expr.Expr {
				if x == part {
					return column
				}
				return nil
			})
			t.bucketed, t.approximate, t.unordered = true, true, true
			return t
		}
	}
	return nil
}
