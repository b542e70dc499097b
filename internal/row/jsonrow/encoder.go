package jsonrow

import (
	"encoding/hex"
	"strconv"

	"github.com/miracledb/miracledb/internal/row"
)

// Encoder writes rows of one schema as JSON objects. It may be used concurrently.
type Encoder struct {
	schema *row.Schema
	// names holds `{"a":` for the first column, `,"b":` for the others, and "" for dropped ones.
	names []string
	empty bool // no column is written
}

// NewEncoder compiles an encoder.
func NewEncoder(s *row.Schema) *Encoder {
	e := &Encoder{schema: s, empty: true}
	for _, c := range s.Columns {
		if c.Dropped {
			e.names = append(e.names, "")
			continue
		}
		sep := ","
		if e.empty {
			sep, e.empty = "{", false
		}
		e.names = append(e.names, sep+string(row.AppendJSONString(nil, c.Name))+":")
	}
	return e
}

// AppendJSON appends r as a JSON object in column order, as a record's value holds it.
func (e *Encoder) AppendJSON(dst []byte, r row.Row) []byte { return e.append(dst, r, false) }

// AppendJSONStrings is AppendJSON with int8 and numeric as strings: JavaScript's numbers end at 2^53. Arrays are always JSON's.
func (e *Encoder) AppendJSONStrings(dst []byte, r row.Row) []byte { return e.append(dst, r, true) }

func (e *Encoder) append(dst []byte, r row.Row, quoteWide bool) []byte {
	if e.empty {
		return append(dst, "{}"...)
	}
	for i, name := range e.names {
		if name == "" {
			continue
		}
		plain := false
		dst = append(dst, name...)
		if !quoteWide {
			dst, plain = row.AppendPlainJSON(dst, e.schema.Columns[i].Type.OID, &r[i])
		}
		if !plain {
			dst = appendValue(dst, e.schema.Columns[i].Type, r[i], quoteWide)
		}
	}
	return append(dst, '}')
}

// AppendArray appends r as a JSON array in column order, with the values of AppendJSONStrings.
func (e *Encoder) AppendArray(dst []byte, r row.Row) []byte {
	dst = append(dst, '[')
	first := true
	for i, name := range e.names {
		if name == "" {
			continue
		}
		if !first {
			dst = append(dst, ',')
		}
		first = false
		dst = appendValue(dst, e.schema.Columns[i].Type, r[i], true)
	}
	return append(dst, ']')
}

// AppendJSON appends r as a JSON object; an Encoder does the same faster.
func AppendJSON(dst []byte, s *row.Schema, r row.Row) []byte { return NewEncoder(s).AppendJSON(dst, r) }

// AppendJSONStrings is AppendJSON with int8 and numeric as strings.
func AppendJSONStrings(dst []byte, s *row.Schema, r row.Row) []byte {
	return NewEncoder(s).AppendJSONStrings(dst, r)
}

// AppendValue appends one value of type t as JSON.
func AppendValue(dst []byte, t row.Type, v row.Value) []byte { return appendValue(dst, t, v, false) }

// appendValue appends one value as JSON. quoteWide selects the form of AppendJSONStrings, which is for clients and need not read back
// exactly: int8 and numeric are strings, and json values have no line breaks.
func appendValue(dst []byte, t row.Type, v row.Value, quoteWide bool) []byte {
	if v.IsNull() {
		return append(dst, "null"...)
	}
	d, t := row.DescribeValue(t, v)
	switch d.JSON {
	case row.JSONBool:
		return strconv.AppendBool(dst, v.Bool())
	case row.JSONNumber, row.JSONWideNumber:
		if quoteWide && d.JSON == row.JSONWideNumber {
			return quoteText(dst, t, v)
		}
		if v.Kind() != row.KindInt && (v.IsNaN() || v.IsInf() != 0) { // JSON has no number for NaN or an infinity.
			return quoteText(dst, t, v)
		}
		return row.AppendText(dst, t, v)
	case row.JSONInline:
		at := len(dst)
		dst = append(dst, v.Str()...)
		if quoteWide { // Some protocols have a line for each object. Valid JSON has line breaks only between tokens.
			for i, c := range dst[at:] {
				if c == '\n' || c == '\r' {
					dst[at+i] = ' '
				}
			}
		}
		return dst
	case row.JSONTimestamp:
		return appendTimestamp(dst, t, v)
	case row.JSONArray:
		if t.OID == row.Record && t.Composite() != 0 {
			return appendComposite(dst, t, v, quoteWide)
		}
		if quoteWide || !ambiguous(t, v) {
			return appendList(dst, t, v, quoteWide)
		}
	}
	return appendString(dst, t, v)
}

// appendString appends the text form as a JSON string.
func appendString(dst []byte, t row.Type, v row.Value) []byte {
	if v.Kind() == row.KindText && t.OID != row.Char {
		return row.AppendJSONString(dst, v.Str())
	}
	if t.OID == row.Bytea { // Only its prefix needs an escape, so the digits are written once.
		dst = append(dst, `"\\x`...)
		return append(hex.AppendEncode(dst, []byte(v.Str())), '"')
	}
	from := len(dst)
	dst = quoteText(dst, t, v)
	text := dst[from+1 : len(dst)-1]
	for _, c := range text {
		if c < ' ' || c == '"' || c == '\\' {
			return row.AppendJSONString(dst[:from], string(text))
		}
	}
	return dst
}

// quoteText quotes a text that needs no escapes.
func quoteText(dst []byte, t row.Type, v row.Value) []byte {
	return append(row.AppendText(append(dst, '"'), t, v), '"')
}

// appendTimestamp writes ISO 8601 as PostgreSQL's to_json does: a T, and +00:00 for timestamptz.
func appendTimestamp(dst []byte, t row.Type, v row.Value) []byte {
	from := len(dst)
	dst = quoteText(dst, t, v)
	if v.IsInf() != 0 {
		return dst
	}
	for i := from; i < len(dst); i++ {
		if dst[i] == ' ' {
			dst[i] = 'T'
			break
		}
	}
	if t.OID != row.TimestampTZ {
		return dst
	}
	// The zone is +00 at the end or before " BC".
	at := len(dst) - 1
	if dst[at-1] == 'C' {
		at -= len(" BC")
	}
	dst = append(dst, ":00"...)
	copy(dst[at+3:], dst[at:])
	copy(dst[at:], ":00")
	return dst
}

func appendList(dst []byte, t row.Type, v row.Value, quoteWide bool) []byte {
	e := t.Element()
	var fields []row.Field
	if v.Kind() == row.KindRecord {
		fields = row.FieldsOf(t, v)
	}
	dst = append(dst, '[')
	for i, x := range v.List() {
		if i > 0 {
			dst = append(dst, ',')
		}
		if fields != nil {
			dst = appendValue(dst, fields[i].Type, x, quoteWide)
			continue
		}
		if x.Kind() == row.KindList {
			dst = appendList(dst, t, x, quoteWide)
			continue
		}
		et := e
		if et.OID == 0 {
			et = x.Type()
		}
		dst = appendValue(dst, et, x, quoteWide)
	}
	return append(dst, ']')
}
