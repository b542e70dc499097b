package mapping

import (
	"encoding/json/jsontext"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/row"
)

// This file finds the values that say more than their column keeps (ErrRounded). It converts a datum again, to a type that drops nothing.
// Only nanoseconds go unnoticed, which no type has and many producers send.

// isRounded reports whether v, the value of a datum in a column, lacks a part of it.
func (m *Mapper) isRounded(c *column, d *datum, v row.Value) bool {
	as := func(t row.Type) (row.Value, bool) {
		finer := *c
		finer.typ, finer.kind = t, row.KindOf(t.OID)
		exact, err := m.convertRounding(&finer, d)
		return exact, err == nil && !exact.IsNull()
	}
	switch {
	case v.IsNull() || c.json:
		return false
	case c.elem != nil || c.kind == row.KindRecord:
		if d.isStructure() { // Each member has been checked.
			return false
		}
		texts, ok := as(withTexts(c.typ))
		return ok && m.hasRoundedMember(c, texts, v)
	case c.typ.OID == row.Name || c.typ.OID == row.Char:
		return len(text(d)) > len(v.Str())
	case c.kind == row.KindFloat:
		exact, ok := as(row.T(row.Numeric))
		return ok && !isSpelledBy(c.typ, v, exact)
	case c.kind == row.KindDate:
		exact, ok := as(row.T(row.Timestamp))
		return ok && exact.IsInf() == 0 && exact.Int()%(24*time.Hour).Microseconds() != 0
	case c.kind == row.KindTime || c.kind == row.KindTimeTZ:
		if _, err := m.format().ParseText(row.T(row.Timestamp), text(d)); err == nil && strings.Contains(text(d), ":") { // It has a date.
			return true
		}
	case c.kind == row.KindInterval && c.unit == 0 && isDecimalText(text(d)): // The modifier says what such a number counts.
		return strings.Contains(text(d), ".")
	}
	if c.typ.Mod == 0 || c.kind == row.KindText {
		return false
	}
	exact, ok := as(c.typ.WithoutMod())
	return ok && row.Compare(exact, v) != 0
}

// withTexts returns an array or a composite type with text in place of each other type within it.
func withTexts(t row.Type) row.Type {
	if fields, _ := t.Fields(); t.HoldsRecords() {
		fields = slices.Clone(fields)
		for i := range fields {
			fields[i].Type = withTexts(fields[i].Type)
		}
		return t.WithAttributes(t.Composite(), fields)
	}
	if t.Element().OID != 0 {
		return row.T(row.Text).Array()
	}
	return row.T(row.Text)
}

// hasRoundedMember is isRounded for a part of an array's or a record's literal. texts is that part as a value of withTexts.
func (m *Mapper) hasRoundedMember(c *column, texts, v row.Value) bool {
	if texts.Kind() == row.KindText {
		d := scalar(row.Text, texts)
		return m.isRounded(c, &d, v) || c.typ.OID == row.JSONB && repeatsKey(texts.Str())
	}
	if texts.IsNull() || v.IsNull() {
		return false
	}
	for i := range min(len(texts.List()), len(v.List())) {
		member, part := c, texts.List()[i]
		if texts.Kind() == row.KindRecord {
			member = &c.fields[i]
		} else if part.Kind() != row.KindList {
			member = c.elem
		}
		if m.hasRoundedMember(member, part, v.List()[i]) {
			return true
		}
	}
	return false
}

// isSpelledBy reports whether a numeric is a float in its shortest form, or with as many digits as the numeric has, as printf writes it.
func isSpelledBy(t row.Type, float, exact row.Value) bool {
	if math.IsNaN(float.Float()) || float.IsInf() != 0 {
		return true
	}
	digits := len(strings.Trim(strings.Replace(string(exact.AppendNumeric(nil)), ".", "", 1), "-0"))
	return slices.ContainsFunc([]string{float.Text(t), strconv.FormatFloat(float.Float(), 'e', max(digits-1, 0), 64)}, func(spelled string) bool {
		n, err := row.NumericFromString(spelled)
		return err == nil && row.Compare(n, exact) == 0
	})
}

// repeatsKey reports whether a valid JSON text has an object with the same key twice, of which jsonb keeps the last.
func repeatsKey(s string) bool { return !jsontext.Value(s).IsValid() }
