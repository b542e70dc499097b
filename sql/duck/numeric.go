package duck

import (
	"fmt"
	"strconv"
)

// decimal says how DuckDB holds a numeric: as DECIMAL(precision, scale). PostgreSQL's display scale is the same, or, when
// it depends on the row (CASE with branches of different scales, quotients), display is an SQL integer that gives it.
type decimal struct {
	precision, scale int
	display          string
}

// quotientScale is the scale of mdb_quotient's result (functions.c).
const quotientScale = 24

// shown is the display scale as SQL.
func (d decimal) shown() string {
	if d.display != "" {
		return d.display
	}
	return strconv.Itoa(d.scale)
}

// fixed returns the form of a numeric whose display scale is the same in all rows.
func fixed(precision, scale int) decimal {
	if scale > maxDigits {
		fail("a numeric of scale %d", scale)
	}
	return decimal{precision: min(max(precision, scale), maxDigits), scale: scale}
}

// sum is the form of a+b and a-b; fits says that it holds every result.
func (d decimal) sum(o decimal) (_ decimal, fits bool) {
	s := max(d.scale, o.scale)
	r, fits := limited(max(d.precision-d.scale, o.precision-o.scale)+s+1, s, max(d.precision, o.precision) <= narrowDigits)
	if d.display != "" || o.display != "" {
		r.display = fmt.Sprintf("greatest(%s, %s)", d.shown(), o.shown())
	}
	return r, fits
}

// product is the form of a*b; fits says that it holds every result.
func (d decimal) product(o decimal) (_ decimal, fits bool) {
	s := d.scale + o.scale
	r, fits := limited(d.precision+o.precision, s, max(d.precision, o.precision) <= narrowDigits && s < narrowDigits)
	if d.display != "" || o.display != "" {
		r.display = fmt.Sprintf("(%s + %s)", d.shown(), o.shown())
	}
	return r, fits
}

// limited is the form that DuckDB chooses for a result of this size. With narrow operands it stays within 64 bits.
func limited(precision, scale int, narrow bool) (d decimal, fits bool) {
	d = fixed(precision, scale)
	if narrow {
		d.precision = min(d.precision, narrowDigits)
	}
	return d, d.precision >= precision
}

// unified returns a form that holds the values of all the given forms. same is false if their display scales differ, so that the scale of
// the result depends on the row.
func unified(ds []decimal) (d decimal, same bool) {
	d, same = ds[0], ds[0].display == ""
	digits := d.precision - d.scale
	for _, o := range ds[1:] {
		same = same && o.display == "" && o.scale == d.scale
		digits, d.scale = max(digits, o.precision-o.scale), max(d.scale, o.scale)
	}
	d = fixed(digits+d.scale, d.scale)
	return d, same
}

// castDecimal casts v to the form d.
func (t *translator) castDecimal(v value, d decimal) string {
	if v.isNull() {
		return nullOf(decimalType(d.precision, d.scale))
	}
	if v.num.precision == d.precision && v.num.scale == d.scale {
		return v.sql
	}
	t.mayDecline = t.mayDecline || d.precision-d.scale < v.num.precision-v.num.scale
	return fmt.Sprintf("CAST(%s AS %s)", v.sql, decimalType(d.precision, d.scale))
}

// quotientArg writes a numeric as the two arguments that mdb_quotient takes for it: a DECIMAL in 128 bits, and an integer that is 256 times
// the display scale plus the scale of that DECIMAL.
func quotientArg(v value) string {
	wide := fmt.Sprintf("CAST(%s AS %s)", v.sql, decimalType(maxDigits, v.num.scale))
	if v.num.display != "" {
		return fmt.Sprintf("%s, CAST(%s AS INTEGER) * 256 + %d", wide, v.num.display, v.num.scale)
	}
	return fmt.Sprintf("%s, CAST(%d AS INTEGER)", wide, v.num.scale*256+v.num.scale)
}

// quotient is PostgreSQL's numeric division.
func (t *translator) quotient(a, b value) value {
	t.mayDecline = true
	args := quotientArg(a) + ", " + quotientArg(b)
	return value{sql: "mdb_quotient(" + args + ")", typ: numericType, raises: true,
		num: decimal{maxDigits, quotientScale, "mdb_quotient_scale(" + args + ")"}}
}
