package mapping

import (
	"encoding/hex"
	"math"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// format lets records keep the names that an enum's labels had when they were written.
func (m *Mapper) format() row.Format {
	return row.Format{Location: m.session.Location, Dates: m.session.Dates, Style: m.session.Style, Former: true, Released: m.released, Growth: &m.growth}
}

// convert returns a datum as a value of a column. Strings are read as PostgreSQL reads them. Other values are converted only if that loses
// nothing but digits beyond the type's precision.
func (m *Mapper) convert(c *column, d *datum) (row.Value, error) {
	v, err := m.convertRounding(c, d)
	if err == nil && m.Strict && m.isRounded(c, d, v) {
		return row.Null, ErrRounded
	}
	return v, err
}

func (m *Mapper) convertRounding(c *column, d *datum) (row.Value, error) {
	switch {
	case d.isNull():
		return row.Null, nil
	case c.json:
		return m.toJSON(c, d)
	case d.kind == kindString:
		s, err := unquoted(d)
		if err != nil {
			return row.Null, err
		}
		d = &s
	}
	if c.kind == row.KindInterval && d.meaning() == moment && d.shape.as == row.Time { // MySQL's TIME has up to 838 hours, and a sign
		return epochText(c, d.shape.unit, numberText(d))
	}
	if d.meaning() != plain && d.shape.appliesTo(c) {
		t, err := m.typed(d)
		if err != nil || t.isNull() {
			return row.Null, err
		}
		d = &t
	}
	switch {
	case d.kind == kindScalar:
		return m.fromScalar(c, d)
	case d.kind == kindNumber:
		return m.fromNumber(c, d)
	case d.hasFields() && c.kind == row.KindRecord:
		return m.composite(c, *d)
	case d.kind == kindList && c.elem != nil:
		return m.array(c, *d, 1)
	case d.kind == kindRecord && d.shape == nil && isNumber(c.kind):
		if v, err := m.variableDecimal(*d); err == nil { // Debezium's {"scale", "value"} is recognizable without a schema.
			return m.fromNumber(c, &v)
		}
	}
	return row.Null, mismatch(c, d)
}

func mismatch(c *column, d *datum) error {
	return invalid("%s is not a value of type %s", describe(d), c.typ)
}

func describe(d *datum) string {
	switch d.kind {
	case kindRecord:
		return "an object"
	case kindMap:
		return "a map"
	case kindList:
		return "an array"
	case kindNumber:
		return "a number"
	case kindString:
		return "a string"
	case kindScalar:
		return "a value of type " + row.T(d.oid).String()
	}
	return "null"
}

func isNumber(k row.Kind) bool {
	return k == row.KindInt || k == row.KindFloat || k == row.KindNumeric
}

// isDated is false for intervals and times of day: they have no date.
func isDated(k row.Kind) bool { return k == row.KindDate || k == row.KindTimestamp }

func (m *Mapper) fromScalar(c *column, d *datum) (row.Value, error) {
	v := d.value
	switch from := v.Kind(); {
	case from == row.KindText:
		if !d.isJSON() {
			if err := checkText(v.Str()); err != nil {
				return row.Null, err
			}
		}
		return m.fromText(c, d)
	case from == c.kind:
		return fit(c, v)
	case isNumber(from):
		return m.fromNumber(c, d)
	case c.kind == row.KindText && from == row.KindBytes:
		if err := checkText(v.Str()); err != nil {
			return row.Null, err
		}
		return m.format().ParseText(c.typ, v.Str())
	case c.kind == row.KindText && from == row.KindBool && d.isJSON():
		return m.format().ParseText(c.typ, strconv.FormatBool(v.Bool()))
	case c.kind == row.KindUUID && from == row.KindBytes && len(v.Str()) == 16:
		return row.NewUUID([16]byte([]byte(v.Str()))), nil
	case c.kind == row.KindText, isDated(c.kind) && isDated(from), c.kind == row.KindTimeTZ && from == row.KindTime:
		return m.format().ParseText(c.typ, v.Text(row.T(d.oid)))
	}
	return row.Null, mismatch(c, d)
}

// conventional reports whether a datum has no schema and follows Debezium's conventions for JSON.
func (m *Mapper) conventional(d *datum) bool {
	return m.conventions && d.format == formatJSON && d.shape == nil
}

func (m *Mapper) fromText(c *column, d *datum) (row.Value, error) {
	s := d.value.Str()
	switch {
	case c.kind == row.KindText && c.typ.Mod == 0 && c.typ.OID != row.Name && c.typ.OID != row.Char:
		return d.value, nil
	case c.kind == row.KindBytes && !strings.HasPrefix(s, `\x`): // SQL writes that prefix, which is neither base64 nor hex.
		if c.binary == "base64" || c.binary == "" && m.conventional(d) {
			return fromBase64(s)
		}
		if c.binary == "hex" {
			b, err := hex.DecodeString(s)
			if err != nil {
				return row.Null, invalid("invalid hexadecimal data: %.64q", s)
			}
			return row.NewBytes(b), nil
		}
	case c.base64Decimal && s != "NaN" && s != "Infinity" && s != "-Infinity":
		return base64Decimal(c, s)
	case c.unit != 0 && isDecimalText(s):
		return epochText(c, c.unit, s)
	}
	v, err := m.format().ParseText(c.typ, s)
	if err != nil && c.kind == row.KindNumeric && m.conventional(d) {
		err = invalid("%v; Debezium's base64 decimals need decimal_encoding = 'base64'", err)
	}
	return v, err
}

func isDecimalText(s string) bool {
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(s, "-"), ".")
	return whole != "" && strings.Trim(whole, "0123456789") == "" && strings.Trim(fraction, "0123456789") == ""
}

// base64Decimal reads Kafka Connect's decimal without its schema. The column's scale stands for the schema's.
func base64Decimal(c *column, s string) (row.Value, error) {
	_, scale, ok := c.typ.PrecisionScale()
	if !ok {
		return row.Null, invalid("a base64 decimal needs a column with the source's scale, such as numeric(10,2)")
	}
	b, err := fromBase64(s)
	if err != nil {
		return row.Null, err
	}
	v, err := unscaled(b.Str(), int64(scale))
	if err != nil {
		return row.Null, err
	}
	return fit(c, v)
}

// fit checks a value of the column's own kind against its range and modifier.
func fit(c *column, v row.Value) (row.Value, error) {
	switch {
	case c.kind == row.KindInt && (v.Int() < c.min || v.Int() > c.max):
		return row.Null, errs.SQL(codes.NumericValueOutOfRange, "value \"%d\" is out of range for type %s", v.Int(), c.typ)
	case c.typ.OID == row.Float4:
		f := float64(float32(v.Float()))
		if math.IsInf(f, 0) && v.IsInf() == 0 {
			return row.Null, errs.SQL(codes.NumericValueOutOfRange, "\"%g\" is out of range for type %s", v.Float(), c.typ)
		}
		return row.NewFloat(f), nil
	case c.typ.Mod == 0:
		return v, nil
	}
	return row.ApplyTypmod(c.typ, v, false)
}

// numberText is the text of a number, and "" for another datum.
func numberText(d *datum) string {
	switch {
	case d.kind == kindNumber:
		return view(d.raw)
	case d.kind == kindScalar && isNumber(d.value.Kind()):
		return d.value.Text(row.T(d.oid))
	}
	return ""
}

func (m *Mapper) fromNumber(c *column, d *datum) (row.Value, error) {
	if c.kind == row.KindNumeric && d.value.Kind() == row.KindInt {
		return fit(c, row.NumericFromInt(d.value.Int()))
	}
	s := numberText(d)
	if c.kind != row.KindFloat && c.kind != row.KindText {
		if err := m.growth.Number(s); err != nil {
			return row.Null, err
		}
	}
	switch {
	case c.kind == row.KindInt:
		return wholeNumber(c, s)
	case c.kind == row.KindText || isNumber(c.kind):
		return row.ParseText(c.typ, s)
	case c.kind == row.KindBool && m.conventions && (s == "0" || s == "1"): // MySQL's BOOLEAN is a TINYINT
		return row.NewBool(s == "1"), nil
	case c.unit != 0:
		return epochText(c, c.unit, s)
	case c.kind == row.KindDate && m.conventions:
		return epochText(c, days, s)
	case isTemporal(c.kind):
		return row.Null, invalid("the number %.64s is not a value of type %s unless epoch_unit says what it counts", s, c.typ)
	}
	return row.Null, invalid("the number %.64s is not a value of type %s", s, c.typ)
}

// wholeNumber reads 5, 5.0 and 5e0 as 5, and refuses 5.5.
func wholeNumber(c *column, s string) (row.Value, error) {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil && n >= c.min && n <= c.max {
		return row.NewInt(n), nil
	}
	n, err := row.NumericFromString(s)
	if err != nil {
		return row.Null, err
	}
	whole := row.RoundNumeric(n, 0)
	if n.IsNaN() || n.IsInf() != 0 || row.Compare(whole, n) != 0 {
		return row.Null, invalid("invalid input syntax for type %s: \"%.64s\"", c.typ, s)
	}
	return row.ParseText(c.typ, string(whole.AppendNumeric(nil)))
}

// maxDimensions is PostgreSQL's MAXDIM.
const maxDimensions = 6

// array converts a list. A list within it is one more dimension, unless the elements are JSON.
func (m *Mapper) array(c *column, list datum, dimension int) (row.Value, error) {
	if dimension > maxDimensions {
		return row.Null, errs.SQL(codes.ProgramLimitExceeded, "number of array dimensions exceeds the maximum allowed (%d)", maxDimensions)
	}
	var elems []row.Value
	err := m.members(&list, func(_ *field, _ string, d datum) (err error) {
		var v row.Value
		if d.kind == kindList && !c.elem.json {
			v, err = m.array(c, d, dimension+1)
		} else if err = m.growth.Element(); err == nil {
			v, err = m.convert(c.elem, &d)
		}
		if err == nil && len(elems) > 0 && !sameDimensions(elems[0], v) {
			err = ragged(c)
		}
		m.budget--
		if err == nil && m.budget < 0 {
			err = errEmptyValues
		}
		elems = append(elems, v)
		return err
	})
	if err == nil && len(elems) == 0 && dimension > 1 {
		err = ragged(c)
	}
	return row.NewList(elems), err
}

func sameDimensions(a, b row.Value) bool {
	if a.Kind() != row.KindList || b.Kind() != row.KindList {
		return a.Kind() != row.KindList && b.Kind() != row.KindList
	}
	return len(a.List()) == len(b.List()) && (len(a.List()) == 0 || sameDimensions(a.List()[0], b.List()[0]))
}

func ragged(c *column) error {
	return invalid("arrays within a value of type %s must have the same length", c.typ)
}
