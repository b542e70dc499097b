package jsonrow

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
	"unsafe"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/unicode15"
)

// Options change how a Decoder fills a row. The zero Options is the default.
type Options struct {
	// Defaults holds constants for missing fields, one a column; nil: none.
	Defaults []row.Value
	// HasDefault says which of Defaults count: a default may be NULL. It is as long as Defaults.
	HasDefault []bool
	// Format is the zone of timestamptz texts that name none; zero: UTC.
	Format row.Format
	// Other, when set, finds the column of a field that has no column's own name: a negative one ignores the field. The record is a
	// fault when ok is false, or when the column has a value already.
	Other func(name string) (column int, ok bool)
}

// Decoder reads JSON objects as rows of one schema. It is not for concurrent use.
type Decoder struct {
	schema *row.Schema
	format row.Format
	fields []field
	// table finds a field by name: open addressing over its hash, entries are index+1; its size is a power of two.
	table []uint16
	// former finds a column by a name that it had before, which no column has now.
	former map[string]int
	other  func(name string) (column int, ok bool)
	// fill is what a record starts from: the defaults.
	fill row.Row
	// required are the NOT NULL columns.
	required []int
	values   row.Row
	// record numbers the records. A column has a field in the current one if its entry in seen equals record.
	seen   []uint32
	record uint32
	given  int // columns that the last record named
	first  int // the column that it began with
	// lenient accepts escapes that no text can hold in strings that are skipped.
	lenient bool

	b     []byte
	i     int
	depth int
	arena []byte // the strings of the record that had escapes
	// verbatim is set by NewVerbatimDecoder.
	verbatim bool
}

// field is one column as the decoder needs it.
type field struct {
	column
	name    string
	quoted  string // the name in quotes as JSON writes it
	missing bool   // has a default
	next    int    // the column that followed it in the last record
}

// former lets records keep the names that an enum's labels had when they were written.
func former(f row.Format) row.Format { f.Former = true; return f }

// NewDecoder compiles a decoder.
func NewDecoder(s *row.Schema, o Options) *Decoder {
	d := &Decoder{schema: s, format: former(o.Format), other: o.Other, fields: make([]field, len(s.Columns)), fill: make(row.Row, len(s.Columns)),
		values: make(row.Row, len(s.Columns)), seen: make([]uint32, len(s.Columns))}
	size := 4
	for size < 2*len(s.Columns) {
		size *= 2
	}
	d.table = make([]uint16, size)
	for i, c := range s.Columns {
		d.fields[i] = field{column: compile(c.Type), name: c.Name, next: i + 1,
			quoted: string(row.AppendJSONString(nil, c.Name))}
		if c.NotNull {
			d.required = append(d.required, i)
		}
		if i < len(o.Defaults) && i < len(o.HasDefault) && o.HasDefault[i] {
			d.SetDefault(i, o.Defaults[i])
		}
		at := xxh3.HashString(c.Name) & uint64(size-1)
		for d.table[at] != 0 {
			at = (at + 1) & uint64(size-1)
		}
		d.table[at] = uint16(i + 1)
	}
	for i, c := range s.Columns {
		for _, name := range c.Former {
			if d.former == nil {
				d.former = map[string]int{}
			}
			d.former[name] = i
		}
	}
	return d
}

// SetDefault sets what column i takes when its field is missing, from the next record on: now() as a default is the
// record's timestamp.
func (d *Decoder) SetDefault(i int, v row.Value) {
	d.fields[i].missing, d.fill[i] = true, v
}

// Schema is the schema of the rows.
func (d *Decoder) Schema() *row.Schema { return d.schema }

// Append decodes one record and appends it to a builder of the same schema. After a fault the builder is as it was.
func (d *Decoder) Append(record []byte, to *row.Builder) error {
	r, err := d.Decode(record)
	if err != nil {
		return err
	}
	to.AppendRow(r)
	return nil
}

// DecodeRow decodes one record into a row that the caller owns.
func (d *Decoder) DecodeRow(record []byte) (row.Row, error) {
	r, err := d.Decode(record)
	if err != nil {
		return nil, err
	}
	out := make(row.Row, len(r))
	for i, v := range r {
		out[i] = row.Own(v)
	}
	return out, nil
}

// Decode decodes one record without copying: the row and its values are good until the next call, and while record is
// unchanged.
func (d *Decoder) Decode(record []byte) (row.Row, error) {
	d.record++
	if d.record == 0 { // wrapped: old marks would count again
		clear(d.seen)
		d.record = 1
	}
	d.b, d.i, d.depth, d.arena = record, 0, 0, d.arena[:0]
	if !d.verbatim && !utf8.Valid(record) {
		return nil, errs.SQL(codes.CharacterNotInRepertoire, "the record is not valid UTF-8")
	}
	given, err := d.object()
	d.given = given
	if err != nil {
		return nil, err
	}
	if given == 0 && isEnvelope(record) {
		return nil, errs.SQL(codes.InvalidTextRepresentation, "the record tells a change (before, after, op) and is no row").
			WithHint("Let the connector write the new state of the row alone.")
	}
	if given < len(d.fields) {
		values, fill, current := d.values, d.fill, d.record
		for i, seen := range d.seen {
			if seen != current {
				values[i] = fill[i]
			}
		}
	}
	for _, i := range d.required {
		if d.values[i].IsNull() {
			return nil, d.notNull(i)
		}
	}
	return d.values, nil
}

// Given is the number of columns that the last record named.
func (d *Decoder) Given() int { return d.given }

// isEnvelope reports whether a record, in which no column is named, has the fields that change data capture writes around a row.
func isEnvelope(record []byte) bool {
	var e struct{ Op, After, Before *json.RawMessage }
	if !bytes.Contains(record, []byte(`"op"`)) || json.Unmarshal(record, &e) != nil {
		return false
	}
	return e.Op != nil && (e.After != nil || e.Before != nil)
}

func (d *Decoder) notNull(i int) error {
	e := errs.SQL(codes.NotNullViolation, "null value in column \"%s\" violates not-null constraint", d.fields[i].name)
	e.Column = d.fields[i].name
	return e
}

// object reads the record's object into values and gives the number of columns that it named.
func (d *Decoder) object() (given int, err error) {
	d.space()
	if d.i >= len(d.b) || d.b[d.i] != '{' {
		return 0, errs.SQL(codes.InvalidTextRepresentation, "the record is not a JSON object")
	}
	d.i++
	d.depth = 1
	d.space()
	if d.i < len(d.b) && d.b[d.i] == '}' {
		d.i++
		return 0, d.end()
	}
	// expect points to the prediction of the next column, which is the one that came next in the last record. Each field corrects it.
	expect := &d.first
	for {
		d.space()
		if d.i >= len(d.b) || d.b[d.i] != '"' {
			return 0, d.unexpected("a field's name")
		}
		col := d.field(*expect)
		if col == badName {
			return 0, d.unexpected("a field's name")
		}
		d.space()
		if d.i >= len(d.b) || d.b[d.i] != ':' {
			return 0, d.unexpected("':'")
		}
		d.i++
		d.space()
		if col < 0 {
			if err := d.skip(); err != nil {
				return 0, err
			}
		} else {
			f := &d.fields[col]
			if err := d.valueInto(&d.values[col], &f.column); err != nil {
				return 0, d.inColumn(f, err)
			}
			if d.seen[col] != d.record {
				d.seen[col] = d.record
				given++
			}
			*expect, expect = col, &f.next
		}
		d.space()
		if d.i >= len(d.b) {
			return 0, d.unexpected("',' or '}'")
		}
		switch d.b[d.i] {
		case ',':
			d.i++
			continue
		case '}':
			d.i++
			return given, d.end()
		}
		return 0, d.unexpected("',' or '}'")
	}
}

func (d *Decoder) end() error {
	d.space()
	if d.i < len(d.b) {
		return errs.SQL(codes.InvalidTextRepresentation, "the record has bytes after its JSON object, at byte %d", d.i)
	}
	return nil
}

const (
	noColumn = -1
	badName  = -2
)

// field reads a field's name and gives its column: the expected one at the cost of one comparison.
func (d *Decoder) field(expect int) int {
	if expect < len(d.fields) {
		q := d.fields[expect].quoted
		if len(d.b)-d.i >= len(q) && view(d.b[d.i:d.i+len(q)]) == q {
			d.i += len(q)
			return expect
		}
	}
	name, err := d.str()
	if err != nil {
		return badName
	}
	mask := uint64(len(d.table) - 1)
	for at := xxh3.HashString(name) & mask; d.table[at] != 0; at = (at + 1) & mask {
		if i := int(d.table[at]) - 1; d.fields[i].name == name {
			return i
		}
	}
	if d.other != nil {
		i, ok := d.other(name)
		if !ok || i >= 0 && d.seen[i] == d.record {
			return badName
		}
		return max(i, noColumn)
	}
	if i, ok := d.former[name]; ok {
		return i
	}
	return d.folded(name)
}

// folded finds the column of a field with capitals, as PostgreSQL folds an unquoted name: userId is userid. A field with the column's exact
// name takes precedence, wherever it is in the record.
func (d *Decoder) folded(name string) int {
	low := unicode15.Lower(name)
	if low == name {
		return noColumn
	}
	for i := range d.fields {
		if d.fields[i].name == low && d.seen[i] != d.record {
			return i
		}
	}
	return noColumn
}

// inColumn names the column in a fault.
func (d *Decoder) inColumn(f *field, err error) error {
	e, ok := err.(*errs.Error)
	if !ok {
		return err
	}
	out := *e
	out.Column = f.name
	out.Message = "column \"" + f.name + "\": " + e.Message
	return &out
}

func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
