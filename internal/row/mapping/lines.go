package mapping

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"slices"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// lines is what a Mapper needs for values that are a line of text or CSV.
type lines struct {
	// columns take the fields, in this order. A dropped column keeps its field, because producers still send it.
	columns []int
	source  *bytes.Reader
	buffer  *bufio.Reader
	comma   rune
}

func (m *Mapper) newLines(o Options) lines {
	l := lines{comma: ','}
	if delimiter := o.Relation[Delimiter]; delimiter != "" {
		l.comma, _ = utf8.DecodeRuneInString(delimiter)
	}
	for i := range m.columns {
		if !m.metadata[i] && !slices.Contains(o.Generated, i) {
			l.columns = append(l.columns, i)
		}
	}
	return l
}

// Text reads a whole value into the first column that is neither generated nor metadata.
func (m *Mapper) Text(value []byte) (_ Record, err error) {
	m.begin(len(value))
	copy(m.values, m.defaults)
	for _, i := range m.lines.columns {
		if !m.schema.Columns[i].Dropped {
			if !m.isUnwanted(i) {
				m.values[i], err = m.Bytes(i, value)
			}
			break
		}
	}
	return Record{Row: m.values}, err
}

// CSV reads a value that is one record of RFC 4180. As in PostgreSQL's COPY, an empty field is NULL unless it is quoted. Columns after the
// last field take their defaults, so that a column can be added before all producers send it.
func (m *Mapper) CSV(value []byte) (Record, error) {
	m.begin(len(value))
	copy(m.values, m.defaults)
	l := &m.lines
	// Each field costs the reader some tens of bytes, so a value of delimiters alone is refused before it is split.
	if n := l.countFields(value); n > len(l.columns) {
		return Record{}, errs.SQL(codes.BadCopyFileFormat, "the line has %d fields for %d columns", n, len(l.columns))
	}
	reader := l.open(value)
	fields, err := reader.Read()
	if err != nil {
		return Record{}, notCSV(err)
	}
	for n, field := range fields[:min(len(fields), len(l.columns))] {
		switch i := l.columns[n]; {
		case m.schema.Columns[i].Dropped || m.isUnwanted(i):
		case field == "" && !quoted(reader, value, n):
			m.values[i] = row.Null
		default:
			if m.values[i], err = m.fromString(i, field); err != nil {
				return Record{}, err
			}
		}
	}
	if _, err := reader.Read(); err != io.EOF {
		return Record{}, errs.SQL(codes.BadCopyFileFormat, "the record has more than one line of CSV")
	}
	return Record{Row: m.values}, nil
}

func (l *lines) open(value []byte) *csv.Reader {
	if l.source == nil {
		l.source = bytes.NewReader(nil)
		l.buffer = bufio.NewReader(l.source)
	}
	l.source.Reset(value)
	l.buffer.Reset(l.source)
	reader := csv.NewReader(l.buffer)
	reader.Comma, reader.FieldsPerRecord = l.comma, -1
	return reader
}

// countFields counts the delimiters outside quotes, plus one.
func (l *lines) countFields(value []byte) int {
	n, inQuotes := 1, false
	for _, r := range view(value) {
		if r == '"' {
			inQuotes = !inQuotes
		} else if r == l.comma && !inQuotes {
			n++
		}
	}
	return n
}

// quoted reports whether field n of the record that was read last begins with a quote.
func quoted(reader *csv.Reader, value []byte, n int) bool {
	line, column := reader.FieldPos(n)
	for ; line > 1; line-- {
		_, value, _ = bytes.Cut(value, []byte{'\n'})
	}
	return column <= len(value) && value[column-1] == '"'
}

func notCSV(err error) error {
	if parse, ok := errors.AsType[*csv.ParseError](err); ok {
		return errs.SQL(codes.BadCopyFileFormat, "the record is not a line of CSV: %v", parse.Err)
	}
	return errs.SQL(codes.BadCopyFileFormat, "the record is empty")
}
