package duck

import (
	"fmt"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

func (t *translator) cast(e *expr.Cast, s *scope) value {
	from, to := e.Arg.Type(), e.To
	if v, ok := t.constant(e.Arg); ok && (v.IsNull() || from.OID == row.Unknown) {
		if v.IsNull() {
			return literal(row.Null, to)
		}
		parsed, err := row.Format{Dates: t.context.Dates}.ParseText(to, v.Str())
		if err != nil {
			fail("a literal that is no %s", to)
		}
		return literal(parsed, to)
	}
	v := t.expr(e.Arg, s)
	if v.opaque {
		if from.OID == to.OID && to.Mod == 0 {
			return v
		}
		fail("a cast from %s to %s", from, to)
	}
	out, ok := t.castValue(v, from, to, e.Context)
	if !ok {
		fail("a cast from %s to %s", from, to)
	}
	out.typ = to
	out.raises = out.raises || v.raises
	return out
}

func (t *translator) castValue(v value, from, to row.Type, context expr.CastContext) (value, bool) {
	fk, tk := row.KindOf(from.OID), row.KindOf(to.OID)
	target, _ := storedType(to)
	plain := value{sql: "CAST(" + v.sql + " AS " + target + ")"}
	switch {
	case to.OID == row.Numeric:
		return t.castNumeric(v, fk, to)
	case tk == row.KindText:
		return castText(v, from, to, context)
	case fk == row.KindInt && tk == row.KindInt:
		plain.raises = intBits[to.OID] < intBits[from.OID]
		return plain, intBits[to.OID] > 0 && (intBits[from.OID] > 0 || to.OID == row.Int8)
	case fk == row.KindInt && tk == row.KindFloat, fk == row.KindFloat && tk == row.KindFloat:
		plain.raises = to.OID == row.Float4
		return plain, !(to.OID == row.Float4 && from.OID == row.Float8)
	case fk == row.KindFloat && tk == row.KindInt:
		// Both round to even. DuckDB checks the range first, so 2147483647.6 would wrap round in 32 bits.
		return value{sql: "CAST(CAST(" + v.sql + " AS BIGINT) AS " + target + ")", raises: true}, intBits[to.OID] > 0
	case fk == row.KindNumeric && tk == row.KindInt:
		plain.raises, t.mayDecline = true, true
		return plain, intBits[to.OID] > 0
	case fk == row.KindNumeric && to.OID == row.Float8:
		// Up to 15 digits the quotient of two exact doubles is the nearest one.
		return plain, v.num.precision <= 15
	case from.OID == to.OID && to.Mod == 0:
		return v, true
	case to.Mod != 0:
		return value{}, false
	}
	arg := []value{v}
	switch {
	case from.OID == row.Date && to.OID == row.Timestamp, from.OID == row.Timestamp && to.OID == row.Date:
		return t.guarded(plain.sql, arg, nil), true
	case (from.OID == row.Date || from.OID == row.Timestamp) && to.OID == row.TimestampTZ:
		return t.toZoned(v, nil), true
	case from.OID == row.TimestampTZ && (to.OID == row.Timestamp || to.OID == row.Date):
		return t.guarded("CAST("+t.local(v)+" AS "+target+")", arg, nil), true
	}
	return value{}, false
}

func (t *translator) castNumeric(v value, from row.Kind, to row.Type) (value, bool) {
	var d decimal
	switch from {
	case row.KindInt:
		d = fixed(19, 0)
	case row.KindNumeric:
		d = v.num
	default:
		return value{}, false // float8 to numeric goes by 15 significant digits
	}
	if p, s, ok := decimalOf(to); ok {
		t.mayDecline = t.mayDecline || p-s <= d.precision-d.scale
		// A value that does not fit is an error in both, but PostgreSQL's says more: the row executor raises it.
		return value{sql: "CAST(" + v.sql + " AS " + decimalType(p, s) + ")", num: decimal{precision: p, scale: s}, raises: true}, true
	}
	if to.Mod != 0 {
		return value{}, false
	}
	if from == row.KindNumeric {
		return value{sql: v.sql, num: v.num}, true
	}
	return value{sql: "CAST(" + v.sql + " AS " + decimalType(d.precision, 0) + ")", num: d}, true
}

// mostLabels bounds the text that an enum's cast becomes.
const mostLabels = 200

// labels gives the label of an enum's number.
func labels(sql string, enum row.Type) (string, bool) {
	e := enum.Enum()
	if e == nil || e.Newest().Version != e.Version || len(e.Labels) == 0 || len(e.Labels) > mostLabels {
		return "", false
	}
	var b strings.Builder
	b.WriteString("CASE " + sql)
	for _, l := range e.Labels {
		fmt.Fprintf(&b, " WHEN %d THEN %s", l.Number, text(l.Name))
	}
	return "(" + b.String() + " END)", true
}

func castText(v value, from, to row.Type, context expr.CastContext) (value, bool) {
	s := v.sql
	switch from.OID {
	case row.Text, row.VarChar, row.Name:
	case row.BPChar:
		if to.OID != row.BPChar {
			s = "rtrim(" + s + ", ' ')"
		}
	case row.Bool, row.Int2, row.Int4, row.Int8, row.UUID:
		s = "CAST(" + s + " AS VARCHAR)"
	case row.Numeric:
		if v.num.display != "" || v.num.scale == maxDigits {
			return value{}, false
		}
		// DuckDB writes no zero before the point unless the type has a digit there.
		s = "CAST(CAST(" + s + " AS " + decimalType(max(v.num.precision, v.num.scale+1), v.num.scale) + ") AS VARCHAR)"
	default:
		var ok bool
		if s, ok = labels(s, from); !ok {
			return value{}, false
		}
	}
	switch to.OID {
	case row.Text:
		return value{sql: s}, true
	case row.VarChar:
		if n, ok := to.Length(); ok {
			if context != expr.Explicit {
				return value{}, false // too long is an error
			}
			s = fmt.Sprintf("left(%s, %d)", s, n)
		}
		return value{sql: s}, true
	case row.BPChar:
		if n, ok := to.Length(); ok && int(n) != v.padded {
			return value{sql: fmt.Sprintf("rpad(%s, %d, ' ')", s, n), padded: int(n)}, context == expr.Explicit
		}
		return value{sql: s, padded: v.padded}, true
	}
	return value{}, false
}
