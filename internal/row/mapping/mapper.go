package mapping

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
)

// Record is what the value of one record means. Its row is valid until the Mapper's next call, and while the value is unchanged.
type Record struct {
	// Row has a value for every column. Of a delete it has the key's columns, as far as the value names them.
	Row    row.Row
	Delete bool
	// Unmatched is set when a schema's field found no column while a column found no field: another version of the schema could pair them.
	Unmatched bool
	// Omitted names a field of Debezium's row that has no column, and that IgnoredFields does not list. It needs Options.Replica.
	Omitted string
}

// Mapper reads the records of one version of one relation. It is not for concurrent use.
//
// Its errors are faults of the record: an *errs.Error with PostgreSQL's SQLSTATE, whose text names the column. It does not check NOT NULL.
type Mapper struct {
	// Lenient reads a field that does not fit its column as NULL.
	Lenient bool
	// Strict fails with ErrUnknownField for a field, of the row or of a composite value, that has a value and fills no wanted column.
	// It fails with ErrRounded for a value of which its column keeps only a part.
	Strict bool
	// Unwanted, unless it is nil, says for each column that its value does not matter, so that no field fails to fit it.
	Unwanted []bool

	schema  *row.Schema
	columns []column
	visible int // columns that are not dropped, a row id or filled from the record's metadata
	// metadata marks the columns that are filled from a record's key, headers or position. unnamed lists those among them that no field of
	// the value may fill.
	metadata []bool
	unnamed  []int
	lines    lines
	rowID    bool
	released bool
	session  row.Format
	envelope string
	replica  bool
	ignored  []string // the option IgnoredFields
	defaults row.Row
	names    map[string]binding
	flat     *jsonrow.Decoder  // the shortcut for flat JSON; nil if an option rules it out
	connect  map[string]*shape // by the text of a schema part

	// Of the record being read.
	values       row.Row
	outer, inner matched
	conventions  bool // values without a schema are written as Debezium writes them
	wrapper      bool // the shortcut has seen a field that may hold the row
	unmatched    bool
	isChange     bool // see TakeIsChange
	hasImage     bool // see TakeUnfilled
	unfilled     []int
	changedAt    int64
	depth        int
	budget       int // of Avro values
	growth       row.Growth
	arena        []byte
	occurrences  []occurrence
}

// The errors of Mapper.Strict.
var (
	ErrUnknownField = errors.New("a field of the record has no column")
	ErrRounded      = errors.New("a field of the record is more precise than its column")
)

// New returns a mapper for rows of s.
func New(s *row.Schema, o Options) *Mapper {
	n := len(s.Columns)
	m := &Mapper{schema: s, rowID: o.RowID, released: o.Released, session: o.Session, envelope: o.Relation[Envelope],
		metadata: make([]bool, n), columns: make([]column, n), defaults: make(row.Row, n), values: make(row.Row, n)}
	copy(m.defaults, o.Defaults)
	m.replica, m.ignored = o.Replica, ListIgnored(o.Relation)
	if m.envelope == "" {
		m.envelope = "auto"
	}
	shortcut := m.envelope == "auto" || m.envelope == "none"
	nullable := &row.Schema{Columns: slices.Clone(s.Columns)}
	for i, c := range s.Columns {
		var own map[string]string
		if i < len(o.Columns) {
			own = o.Columns[i]
		}
		m.columns[i] = newColumn(c.Type, own, o.Relation)
		shortcut = shortcut && !m.columns[i].optioned
		nullable.Columns[i].NotNull = false
		source := SourceOf(own)
		m.metadata[i] = source.Part != ""
		if m.metadata[i] && !source.Default {
			m.unnamed = append(m.unnamed, i)
			nullable.Columns[i] = row.Column{Name: "\xff" + strconv.Itoa(i), Type: c.Type, Dropped: true} // no field has a name that is not UTF-8
		}
		if !c.Dropped && !m.metadata[i] && (!o.RowID || i != s.Key[0]) {
			m.visible++
		}
	}
	m.lines = m.newLines(o)
	if shortcut {
		m.flat = jsonrow.NewDecoder(nullable, jsonrow.Options{Defaults: m.defaults, HasDefault: slices.Repeat([]bool{true}, n), Other: m.flatField, Format: m.format()})
	}
	return m
}

// ListIgnored returns the names in the option IgnoredFields of a relation.
func ListIgnored(options map[string]string) (names []string) {
	for name := range strings.SplitSeq(options[IgnoredFields], ",") {
		names = append(names, strings.TrimSpace(name))
	}
	return names
}

// SetDefault sets what column i takes when it has no field, from the next record on.
func (m *Mapper) SetDefault(i int, v row.Value) {
	m.defaults[i] = v
	if m.flat != nil {
		m.flat.SetDefault(i, v)
	}
}

// flatField names the column of a field for the shortcut, and ends the shortcut at the sign of an envelope.
func (m *Mapper) flatField(name string) (column int, ok bool) {
	b := m.lookup(name)
	if b.rank != rankNone {
		return int(b.column), true
	}
	switch b.mark {
	case markData:
		m.wrapper = true
	case markPayload, markBefore, markAfter, markDeleted:
		return -1, m.envelope == "none"
	}
	return -1, true
}

var byteOrderMark = []byte("\xef\xbb\xbf")

// JSON reads a value that is a JSON object.
func (m *Mapper) JSON(value []byte) (Record, error) {
	if m.flat != nil && !m.Strict {
		m.wrapper, m.growth = false, row.RecordGrowth(len(value))
		r, err := m.flat.Decode(value)
		if given := m.flat.Given(); err == nil && given > 0 && (!m.wrapper || given >= m.visible) {
			return Record{Row: r}, nil
		}
	}
	d, err := jsonObject(value)
	if err != nil {
		return Record{}, err
	}
	m.begin(len(value))
	return m.record(d)
}

func jsonObject(value []byte) (datum, error) {
	if !utf8.Valid(value) {
		return datum{}, errs.SQL(codes.CharacterNotInRepertoire, "the record is not valid UTF-8")
	}
	value = bytes.TrimPrefix(value, byteOrderMark)
	if text := bytes.TrimLeft(value, " \t\r\n"); len(text) == 0 || text[0] != '{' {
		return datum{}, invalid("the record is not a JSON object")
	}
	return datum{kind: kindRecord, raw: value}, nil
}

// Writer reads payloads that were written with one Avro schema or Protobuf message.
type Writer struct {
	m      *Mapper
	format format
	top    *shape
	// plan is compiled when a Block first reads a payload.
	plan *plan
}

// Annotate says more about a field of the outermost record than its schema's language can: the name of its column unless that is "", and
// whether its strings are JSON.
func (w *Writer) Annotate(name, column string, isJSON bool) {
	i := slices.IndexFunc(w.top.fields, func(f field) bool { return f.name == name })
	if i < 0 {
		return
	}
	f := &w.top.fields[i]
	f.column = column
	for j := range w.top.fields {
		other := &w.top.fields[j]
		other.isNameTaken = other.isNameTaken || j != i && other.name == column
	}
	for _, s := range append([]*shape{f.shape}, f.shape.branches...) {
		if isJSON && s.oid == row.Text {
			s.logical = logical{meaning: jsonText, as: row.JSONB, standard: true}
		}
	}
}

// Decode reads one payload.
func (w *Writer) Decode(payload []byte) (Record, error) {
	d, err := w.open(payload)
	if err != nil {
		return Record{}, err
	}
	m := w.m
	// If the schema is not a record and the only column is json, that column takes the whole value, even a record in a union.
	if w.top.kind != kindRecord && len(m.columns)-len(m.unnamed) == 1 && m.columns[0].json && !m.metadata[0] {
		return m.single(d)
	}
	return m.record(d)
}

func (w *Writer) open(payload []byte) (datum, error) {
	w.m.begin(len(payload))
	if w.format == formatProtobuf {
		return datum{kind: kindRecord, format: formatProtobuf, raw: payload, shape: w.top}, nil
	}
	return w.m.avroTop(w.top, payload)
}

// begin forgets the last record.
func (m *Mapper) begin(size int) {
	m.conventions, m.unmatched, m.depth, m.budget = m.envelope == "debezium", false, 0, avroBudget(size)
	m.arena, m.occurrences, m.growth = m.arena[:0], m.occurrences[:0], row.RecordGrowth(size)
}

// record maps a record's value.
func (m *Mapper) record(d datum) (Record, error) {
	if !d.hasFields() {
		return m.single(d)
	}
	s := &m.outer
	if err := m.match(&d, s); err != nil {
		return Record{}, err
	}
	if s.filled == 0 && d.meaning() != plain {
		return m.single(d) // such as google.protobuf.Int64Value
	}
	if s.has != 0 && m.envelope != "none" {
		return m.enveloped(&d, s)
	}
	return m.flattened(s, m.envelope == "debezium")
}

// plain makes a row of a record's own fields.
func (m *Mapper) plain(s *matched) (Record, error) {
	// A record in which no field has a column is refused, unless the table has only its primary key, which the record's key can fill.
	isAllKey := !m.rowID && m.visible <= len(m.schema.Key)
	if s.fields > 0 && s.filled == 0 && !isAllKey {
		return Record{}, errs.SQL(codes.UndefinedColumn, "none of the record's fields has a column")
	}
	if m.Strict && s.hasUnknown {
		return Record{}, ErrUnknownField
	}
	for i := range m.columns {
		if s.ranks[i] == rankNone {
			m.values[i] = m.defaults[i]
		} else if err := m.set(i, &s.columns[i]); err != nil {
			return Record{}, err
		}
	}
	return Record{Row: m.values, Unmatched: m.unmatched && s.filled < m.visible}, nil
}

// single maps a value without fields to the only column.
func (m *Mapper) single(d datum) (Record, error) {
	if m.visible != 1 {
		return Record{}, invalid("the record's value is %s, and only a relation with one column takes a value without fields", describe(&d))
	}
	copy(m.values, m.defaults)
	for i, c := range m.schema.Columns {
		if !c.Dropped && !m.metadata[i] && (!m.rowID || i != m.schema.Key[0]) {
			if err := m.set(i, &d); err != nil {
				return Record{}, err
			}
		}
	}
	return Record{Row: m.values}, nil
}

func (m *Mapper) isUnwanted(column int) bool { return m.Unwanted != nil && m.Unwanted[column] }

func (m *Mapper) set(i int, d *datum) (err error) {
	if m.isUnwanted(i) {
		m.values[i] = row.Null
		return nil
	}
	if m.values[i], err = m.convert(&m.columns[i], d); err != nil && m.Lenient {
		m.values[i] = row.Null
	} else if err != nil {
		return m.inColumn(i, err)
	}
	return nil
}

// inColumn names the column in a fault.
func (m *Mapper) inColumn(i int, err error) error {
	e, ok := err.(*errs.Error)
	if !ok {
		return err
	}
	out, name := *e, m.schema.Columns[i].Name
	out.Column, out.Message = name, "column \""+name+"\": "+e.Message
	return &out
}
