package jsonrow

import (
	"bytes"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// Members calls fn with the text of each member of a JSON object or array, and with its name in an object. It checks the syntax of
// the whole document, which must be valid UTF-8, but not whether a text column can hold its strings. Errors are a Decoder's, and fn's.
func Members(document []byte, fn func(name string, value []byte) error) error {
	d := Decoder{b: document, depth: 1, lenient: true}
	d.space()
	if d.i >= len(d.b) || d.b[d.i] != '{' && d.b[d.i] != '[' {
		return errs.SQL(codes.InvalidTextRepresentation, "the record is not a JSON object")
	}
	end := byte('}')
	if d.b[d.i] == '[' {
		end = ']'
	}
	d.i++
	d.space()
	if d.i < len(d.b) && d.b[d.i] == end {
		d.i++
		return d.end()
	}
	for {
		var name string
		d.space()
		if end == '}' {
			var err error
			if name, err = d.memberName(); err != nil {
				return err
			}
		}
		from := d.i
		if err := d.skip(); err != nil {
			return err
		}
		if err := fn(name, document[from:d.i]); err != nil {
			return err
		}
		d.space()
		if d.i >= len(d.b) || d.b[d.i] != ',' && d.b[d.i] != end {
			return d.unexpected("',' or '" + string(end) + "'")
		}
		d.i++
		if d.b[d.i-1] == end {
			return d.end()
		}
	}
}

// ReadField reads the value that a record has at an index, as Decode reads a field of the column, and returns the index after it. The value
// may refer to the record, and to bytes that are appended to the arena. The caller checks that the bytes which were read are UTF-8.
func (d *Decoder) ReadField(into *row.Value, column int, record []byte, at int, arena *[]byte) (end int, err error) {
	own := d.arena
	d.b, d.i, d.depth, d.arena = record, at, 1, *arena
	err = d.valueInto(into, &d.fields[column].column)
	*arena, d.arena = d.arena, own
	return d.i, err
}

// SkipField is ReadField for a field without a column. It needs no schema, so the zero Decoder will do.
func (d *Decoder) SkipField(record []byte, at int) (end int, err error) {
	d.b, d.i, d.depth = record, at, 1
	err = d.skip()
	return d.i, err
}

// memberName reads a name and its colon.
func (d *Decoder) memberName() (string, error) {
	if d.i >= len(d.b) || d.b[d.i] != '"' {
		return "", d.unexpected("a field's name")
	}
	from := d.i
	name, err := d.str()
	if err != nil {
		return "", err
	}
	// A lenient decoder does not decode \u escapes, so a name with escapes is read again.
	if quoted := d.b[from:d.i]; len(quoted) != len(name)+2 {
		if exact, err := Unquote(quoted); err == nil {
			name = exact
		}
	}
	d.space()
	if d.i >= len(d.b) || d.b[d.i] != ':' {
		return "", d.unexpected("':'")
	}
	d.i++
	d.space()
	return name, nil
}

// Unquote returns the text of a JSON string that Members has checked. It may refer to quoted. Errors: \u0000 and half a surrogate pair.
func Unquote(quoted []byte) (string, error) {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return view(quoted[1 : len(quoted)-1]), nil
	}
	d := Decoder{b: quoted}
	return d.str()
}
