package duck

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// comparison is the rule of a comparison operator.
func comparison(op string) func(*translator, []value, []expr.Expr) value {
	return func(t *translator, args []value, es []expr.Expr) value {
		args = t.compared(op, args, es)
		return value{sql: fill("$1 "+op+" $2", args), raises: raises(args)}
	}
}

// comparedBy is compared for a construct that names its operator instead of calling it, such as IN.
func (t *translator) comparedBy(op *expr.Func, vs ...value) []value {
	if _, known := rules[signature(op)]; !known {
		fail("operator %s", signature(op))
	}
	return t.compared(op.Name, vs, nil)
}

// compared converts values so that DuckDB's operator op gives PostgreSQL's result for them. Every comparison passes through it. es are the
// values' expressions, if they are known.
func (t *translator) compared(op string, vs []value, es []expr.Expr) []value {
	has := func(oid row.OID) bool { return slices.ContainsFunc(vs, func(v value) bool { return v.typ.OID == oid }) }
	if (op == "=" || op == "<>") && has(row.BPChar) {
		if padded := paddedAlike(vs); padded != nil {
			return padded
		}
	}
	out := make([]value, len(vs))
	digits, scale := 0, 0
	for i, v := range vs {
		if (v.typ.OID == row.Date || v.typ.OID == row.Timestamp) && has(row.TimestampTZ) {
			v = t.toZoned(v, exprAt(es, i))
		}
		out[i], digits, scale = t.comparable(v), max(digits, v.num.precision-v.num.scale), max(scale, v.num.scale)
	}
	if digits+scale > maxDigits { // DuckDB would round the values of a subquery to fit one type
		for i, v := range out {
			out[i].sql = t.castDecimal(v, fixed(maxDigits, scale))
		}
	}
	t.mayDecline = t.mayDecline || has(row.Date) && has(row.Timestamp) // a date may be beyond the timestamps
	return out
}

// comparable returns a key whose order and equality in DuckDB are those of v in PostgreSQL. A key is never shown.
func (t *translator) comparable(v value) value {
	if v.opaque {
		fail("comparing %s", v.typ)
	}
	v.num.display = ""
	switch v.typ.OID {
	case row.BPChar:
		return value{sql: "rtrim(" + v.sql + ", ' ')", typ: row.T(row.Text), raises: v.raises}
	case row.Interval: // DuckDB compares field by field, which is wrong for fields of different signs
		return value{sql: "mdb_span(" + v.sql + ")", typ: numericType, raises: v.raises}
	}
	return v
}

// groupable refuses values that DuckDB does not group as they are.
func (t *translator) groupable(v value) value {
	if v.opaque {
		fail("grouping %s", v.typ)
	}
	if v.typ.OID == row.Interval || v.num.display != "" || v.varyingPadding() {
		fail("grouping values that are equal and look different")
	}
	return v
}

// groupKey returns the key by which v is grouped. It differs from v if the group's value must be taken from one of its rows.
func (t *translator) groupKey(v value) value {
	if v.varyingPadding() {
		return t.comparable(v)
	}
	return t.groupable(v)
}

func (v value) varyingPadding() bool { return v.typ.OID == row.BPChar && v.padded == 0 }

// paddedAlike pads char literals to the length of the char(n) values beside them, so that DuckDB can use a column's dictionary and
// statistics. It returns nil unless all values then have one length.
func paddedAlike(vs []value) []value {
	length := 0
	for _, v := range vs {
		length = max(length, v.padded)
	}
	out := slices.Clone(vs)
	for i, v := range vs {
		switch {
		case length > 0 && v.padded == length:
		case length > 0 && v.chars != nil && v.sql == text(*v.chars):
			s := strings.TrimRight(*v.chars, " ")
			out[i].sql = text(s + strings.Repeat(" ", max(0, length-utf8.RuneCountInString(s))))
		default:
			return nil
		}
	}
	return out
}
