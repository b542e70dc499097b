package jsonrow

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/unicode15"
)

// composite reads an object as a value of a composite type. As in a row, missing fields are NULL and unknown fields are ignored.
func (d *Decoder) composite(c *column) (row.Value, error) {
	if err := d.enter(); err != nil {
		return row.Null, err
	}
	fields, _ := c.typ.Fields()
	for range fields {
		if err := d.format.Growth.Element(); err != nil {
			return row.Null, err
		}
	}
	values := make([]row.Value, len(fields))
	d.i++
	for first := true; !d.take('}'); first = false {
		if !first && !d.take(',') {
			return row.Null, d.unexpected("',' or '}'")
		}
		d.space()
		if d.i >= len(d.b) || d.b[d.i] != '"' {
			return row.Null, d.unexpected("a field's name")
		}
		name, err := d.str()
		if err != nil {
			return row.Null, err
		}
		if !d.take(':') {
			return row.Null, d.unexpected("':'")
		}
		d.space()
		i := slices.IndexFunc(fields, func(f row.Field) bool { return f.Name == name })
		if i < 0 {
			if i = slices.IndexFunc(fields, func(f row.Field) bool { return f.Name == unicode15.Lower(name) }); i >= 0 && !values[i].IsNull() {
				i = -1
			}
		}
		if i < 0 {
			err = d.skip()
		} else if values[i], err = d.value(&c.fields[i]); err == nil {
			values[i] = row.Own(values[i])
		}
		if err != nil {
			return row.Null, err
		}
	}
	d.depth--
	return row.NewRecord(values), nil
}

// take passes a character if it comes next.
func (d *Decoder) take(c byte) bool {
	d.space()
	if d.i >= len(d.b) || d.b[d.i] != c {
		return false
	}
	d.i++
	return true
}

// appendComposite writes a value of a composite type as an object. A value with JSON's null in a field is written in its text form,
// because that field would be read as SQL's NULL.
func appendComposite(dst []byte, t row.Type, v row.Value, quoteWide bool) []byte {
	from := len(dst)
	dst = append(dst, '{')
	for i, f := range row.FieldsOf(t, v) {
		x := v.List()[i]
		if !quoteWide && isJSONNull(f.Type, x) {
			return appendString(dst[:from], t, v)
		}
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendValue(append(row.AppendJSONString(dst, f.Name), ':'), f.Type, x, quoteWide)
	}
	return append(dst, '}')
}
