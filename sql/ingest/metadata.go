package ingest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// Metadata lists the columns of a stream that come from a record's key, headers, partition, offset or timestamp. It is immutable. A nil Metadata
// has no columns.
//
// A record of SQL has all columns in its value too, so a replay reads what was committed from there. Only the partition and the offset are
// unknown when SQL writes it: they are NULL in the value, and are filled in whenever the record is read.
type Metadata struct {
	// Columns are in the order of the relation.
	Columns []MetadataColumn
	// keySchema is the relation's, with the columns of the record's key as its Key. keyFormat is the format in which SQL writes that key.
	keySchema *row.Schema
	keyFormat string
	// rawKey is set when one text or bytea column takes the key as it is.
	rawKey bool
}

// MetadataColumn is one column of a Metadata.
type MetadataColumn struct {
	mapping.Source
	Index int
	Name  string
	Type  row.Type
}

// MetadataOf returns the metadata columns of a relation, or nil if it has none. rel may be nil.
func MetadataOf(rel *catalog.Relation) *Metadata {
	if rel == nil || rel.Kind != catalog.Stream {
		return nil
	}
	var columns []MetadataColumn
	var key []int
	for i := range rel.Columns {
		c := &rel.Columns[i]
		if c.Options == nil || c.Dropped {
			continue
		}
		source := mapping.SourceOf(c.Options)
		if source.Part != "" {
			columns = append(columns, MetadataColumn{source, i, c.Name, c.Type})
		}
		if source.Part == mapping.Key {
			key = append(key, i)
		}
	}
	implied := rel.Events != nil && key == nil && rel.Options[mapping.KeyFormat] != "none" // a keyed stream's key is then the record's key
	if e := rel.Events; implied {
		c := &rel.Columns[e.Key]
		columns = append(columns, MetadataColumn{mapping.Source{Part: mapping.Key, Default: true}, e.Key, c.Name, c.Type})
		key = []int{e.Key}
	}
	if columns == nil {
		return nil
	}
	m := &Metadata{Columns: columns, keySchema: rel.RowSchema()}
	m.keySchema.Key = key
	switch format := rel.Options[mapping.KeyFormat]; {
	case format == "json", format == "binary", format == "string" && len(key) == 1:
		m.keyFormat = format
	case implied && rel.Columns[key[0]].Type.OID != row.Bytea: // read like a primary key, so that "a" and {"k": "a"} are the same key
	case len(key) == 1 && isRaw(rel.Columns[key[0]].Type):
		m.keyFormat, m.rawKey = "binary", true
	}
	return m
}

// isRaw reports whether the values of a type are written to keys and headers byte for byte.
func isRaw(t row.Type) bool { return t.OID == row.Text || t.OID == row.VarChar || t.OID == row.Bytea }

// AppendBare appends a value that is not NULL as a whole key, value or header: the bytes of a bytea, and the text of any other type.
func AppendBare(dst []byte, t row.Type, v row.Value) []byte {
	if dst == nil {
		dst = []byte{} // nil would be a null
	}
	if t.OID == row.Bytea {
		return append(dst, v.Str()...)
	}
	return row.AppendText(dst, t, v)
}

// HasKey reports whether a column comes from the record's key.
func (m *Metadata) HasKey() bool { return m != nil && len(m.keySchema.Key) > 0 }

// First returns the first column that comes from a part of the record, or nil.
func (m *Metadata) First(part mapping.Part) *MetadataColumn {
	for i := 0; m != nil && i < len(m.Columns); i++ {
		if m.Columns[i].Part == part {
			return &m.Columns[i]
		}
	}
	return nil
}

// AppendKey appends the record key of a row. It returns nil if the key's columns are all NULL, or there are none.
func (m *Metadata) AppendKey(dst []byte, r row.Row) ([]byte, error) {
	if !m.HasKey() || !slices.ContainsFunc(m.keySchema.Key, func(i int) bool { return !r[i].IsNull() }) {
		return nil, nil
	}
	if dst == nil {
		dst = []byte{}
	}
	return appendKey(dst, m.keySchema, m.keyFormat, r)
}

// fillPlace sets the partition and offset columns of a row that SQL has written, which were unknown before the append.
func (m *Metadata) fillPlace(into row.Row, partition int32, offset int64) {
	for i := 0; m != nil && i < len(m.Columns); i++ {
		switch c := &m.Columns[i]; {
		case !into[c.Index].IsNull():
		case c.Part == mapping.Partition:
			into[c.Index] = row.NewInt(int64(partition))
		case c.Part == mapping.Offset:
			into[c.Index] = row.NewInt(offset)
		}
	}
}

// TimestampValue returns a record's timestamp as a value of a timestamp column, or of a bigint, which counts milliseconds.
func TimestampValue(t row.Type, ms int64) row.Value {
	if t.OID == row.Int8 {
		return row.NewInt(ms)
	}
	return row.NewTimestamp(ms * 1000)
}

// Milliseconds is the inverse of TimestampValue. The result is negative for every time before 1970.
func Milliseconds(t row.Type, v row.Value) int64 {
	switch n := v.Int(); {
	case t.OID == row.Int8 || n < 0:
		return n
	default:
		return n / 1000
	}
}

// minTimestamp is the start of the year 1, and maxTimestamp the end of the year 9999, in Unix milliseconds. A producer can send any number,
// and a timestamp cannot hold all of them.
const minTimestamp, maxTimestamp = -62135596800000, 253402300799999

// fillMetadata sets the metadata columns of a produced record's row. A part that the record lacks leaves its column at the default.
func (m *mappingDecoder) fillMetadata(into row.Row, r *record.Record, partition int32) error {
	var key row.Row
	for i := range m.metadata.Columns {
		c := &m.metadata.Columns[i]
		if c.Default && !into[c.Index].IsNull() {
			continue
		}
		v, err := row.Null, error(nil)
		switch c.Part {
		case mapping.Key:
			if key == nil {
				key, err = m.readKeyColumns(r.Key)
			}
			if key != nil && err == nil {
				v = key[slices.Index(m.metadata.keySchema.Key, c.Index)]
			}
		case mapping.Headers:
			v, err = headersValue(slices.DeleteFunc(slices.Clone(r.Headers), isInternal))
		case mapping.OneHeader:
			if b := lastHeader(r.Headers, c.Header); b != nil {
				v, err = m.values.Bytes(c.Index, b)
			}
		case mapping.Partition:
			v = row.NewInt(int64(partition))
		case mapping.Offset:
			v = row.NewInt(r.Offset)
		case mapping.Timestamp:
			if r.Timestamp > maxTimestamp {
				err = fmt.Errorf("column %q: the record's timestamp %d is out of range", c.Name, r.Timestamp)
			} else if r.Timestamp >= 0 { // Kafka has -1 for a record without a timestamp
				v = TimestampValue(c.Type, r.Timestamp)
			}
		}
		if err != nil {
			return err
		}
		if !v.IsNull() {
			into[c.Index] = v
		}
	}
	return nil
}

// readKeyColumns returns the values of the key's columns; nil for a record without a key.
func (m *mappingDecoder) readKeyColumns(key []byte) (row.Row, error) {
	if key == nil {
		return nil, nil
	}
	column := m.metadata.keySchema.Key[0]
	isRawKey := m.metadata.rawKey
	binary := m.schema.Columns[column].Type.OID == row.Bytea
	_, _, framed := schema.Frame(key)
	mayNameSchema := framed && !binary
	if !isRawKey || mayNameSchema {
		values, _, err := m.keyValues(m.keyColumns, key)
		if err == nil {
			return values, nil
		}
		if !isRawKey {
			return nil, fmt.Errorf("the key cannot be read as column %q (see key_format): %w", m.schema.Columns[column].Name, err)
		}
	}
	if !binary {
		key = []byte(record.Readable(key))
	}
	v, err := m.values.Bytes(column, key)
	return row.Row{v}, err
}

func lastHeader(headers []record.Header, name string) []byte {
	for _, h := range slices.Backward(headers) {
		if string(h.Key) == name {
			return h.Value
		}
	}
	return nil
}

// isInternal reports whether a header only tells this package how to read its record.
func isInternal(h record.Header) bool {
	switch string(h.Key) {
	case jsonNullHeader, valuesHeader, textKeyHeader, rewrittenHeader, retriedHeader, producerHeader, replicatedHeader, cascadedHeader:
		return true
	}
	return isEventHeader(h)
}

// headersValue returns headers as a jsonb object; NULL if there are none.
func headersValue(headers []record.Header) (row.Value, error) {
	if len(headers) == 0 {
		return row.Null, nil
	}
	b, err := json.Marshal(record.HeaderObject(headers))
	if err != nil {
		return row.Null, err
	}
	s, err := row.NormalizeJSONB(string(b))
	return row.NewText(s), err
}

// serverHeaders begins the names of the headers that the server writes and obeys.
const serverHeaders = "miracledb."

// AppendHeaders appends the headers that a json or jsonb value of a column describes. Numbers and Booleans become their text. The server's own
// headers are left out, so that no row can forge one. Errors: 22023.
func AppendHeaders(dst []record.Header, column string, v row.Value) ([]record.Header, error) {
	if v.IsNull() {
		return dst, nil
	}
	var object map[string]any
	decoder := json.NewDecoder(strings.NewReader(v.Str()))
	decoder.UseNumber()
	if decoder.Decode(&object) != nil {
		return nil, errs.SQL(codes.InvalidParameterValue, "the headers in column %q are not a JSON object", column)
	}
	for name, value := range object {
		switch value.(type) {
		case json.Number, bool:
			object[name] = fmt.Sprint(value)
		}
		if strings.HasPrefix(name, serverHeaders) {
			delete(object, name)
		}
	}
	headers, err := record.ParseHeaders(object)
	if err != nil {
		return nil, errs.SQL(codes.InvalidParameterValue, "invalid headers in column %q: %v", column, err)
	}
	return append(dst, headers...), nil
}

// maxTimestampAhead is how far in the future the timestamp of SQL's record may be. It is Kafka's default of message.timestamp.after.max.ms. A record
// with a later timestamp would keep retention from removing the records that follow it.
const maxTimestampAhead = time.Hour

// addWithMetadata adds the record of a stream's row, and takes its key, partition, timestamp and headers from the metadata columns. p and key
// apply where there is no such column. A column that only defaults to a part of the record may hold a value that does not fit that part,
// which is not an error.
func (e *Encoder) addWithMetadata(r row.Row, p log.Partition, key, value []byte, headers []record.Header) (index int32, err error) {
	s, timestamp := e.layout, e.now
	if s.metadata.HasKey() {
		if key, err = s.metadata.AppendKey(e.key[:0], r); err != nil {
			return 0, err
		}
		if s.shardKey < 0 {
			p.Index = PartitionBy(s.partitioner, s.metadata.partitioningKey(s.rel, r, key), e.partitionCount)
		}
	}
	var named []record.Header
	for _, c := range s.metadata.Columns {
		switch v := r[c.Index]; {
		case v.IsNull():
		case c.Part == mapping.Headers:
			if more, invalid := AppendHeaders(headers, c.Name, v); invalid == nil {
				headers = more
			} else if !c.Default {
				err = invalid
			}
		case c.Part == mapping.OneHeader && !strings.HasPrefix(c.Header, serverHeaders):
			named = append(named, record.Header{Key: []byte(c.Header), Value: AppendBare(nil, c.Type, v)})
		case c.Part == mapping.Timestamp:
			if ms := Milliseconds(c.Type, v); ms >= 0 && ms <= e.now+maxTimestampAhead.Milliseconds() {
				timestamp = ms
			} else if !c.Default {
				err = errs.SQL(codes.DatetimeFieldOverflow, "column %q is the record's timestamp, which must be between 1970 and an hour from now", c.Name)
			}
		case c.Part == mapping.Partition:
			n := v.Int()
			exists := n >= 0 && n < int64(e.partitionCount)
			mayChoose := s.shardKey < 0 && s.rel.Events == nil // Otherwise the row's key decides the partition.
			if exists && (mayChoose || n == int64(p.Index)) {
				p.Index, e.marksProducer = int32(n), s.isTimedByPartition
			} else if !c.Default {
				err = errs.SQL(codes.InvalidParameterValue, "column %q is the record's partition, and the row cannot be in partition %d of %q", c.Name, n, s.rel.Name)
			}
		}
		if err != nil {
			return 0, err
		}
	}
	// A column of one header wins over a column of all headers.
	headers = slices.DeleteFunc(headers, func(h record.Header) bool { return lastHeader(named, string(h.Key)) != nil })
	return e.addRow(timestamp, p, key, value, append(headers, named...))
}
