package pgwire

import (
	"bytes"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
)

// csvReader reads COPY's CSV format: quoted values may hold delimiters and line ends.
type csvReader struct {
	*lineReader
}

func (r *csvReader) feed(to *copyBatch, b []byte, end bool) error {
	// gather appends b to r.rest, the unread input. It returns false while it is too early to search that input for complete records again.
	if !r.gather(b, end) {
		return nil
	}
	data := r.rest
	for len(data) > 0 && !r.ended {
		fields, n, complete, err := r.readRecord(data, end)
		if err != nil {
			return err
		}
		if !complete {
			break
		}
		line := data[:n]
		data = data[n:]
		if err := r.checkEncoding(line); err != nil {
			return err
		}
		// A line with only \. marks the end of the data.
		if string(bytes.TrimRight(line, "\r\n")) == `\.` {
			r.ended = true
			break
		}
		if err := r.addLine(to, fields); err != nil {
			return err
		}
	}
	return r.keepIncomplete(data)
}

// field returns field i of a record, and decides whether its text means NULL, considering FORCE_NULL and FORCE_NOT_NULL.
func (r *csvReader) field(i int, text string, quoted bool) field {
	f := &r.cp.Format
	// A field beyond the last column has no options. addLine reports it as an error later, unless the line is a header that is skipped.
	if text != f.Null || i >= len(r.cp.Columns) {
		return field{text: text}
	}
	name := r.cp.Columns[i].Name
	// A quoted field is NULL only with FORCE_NULL. An unquoted field is NULL unless FORCE_NOT_NULL applies.
	if quoted {
		return field{text: text, null: f.ForceNull["*"] || f.ForceNull[name]}
	}
	return field{text: text, null: !f.ForceNotNull["*"] && !f.ForceNotNull[name]}
}

// maxSimpleLine is how many bytes readSimpleRecord searches for a newline. Without a limit, each search would read all remaining data in a file
// whose lines end with only a carriage return.
const maxSimpleLine = 8 << 10

// readSimpleRecord is the fast path of readRecord, and does not copy each field. It handles a record on one line, with quotes only around whole fields and
// no escapes. For any other record, ok is false.
func (r *csvReader) readSimpleRecord(data []byte) (fields []field, n int, ok bool) {
	n = bytes.IndexByte(data[:min(len(data), maxSimpleLine)], '\n')
	if n < 0 {
		return nil, 0, false
	}
	f, line := &r.cp.Format, strings.TrimSuffix(string(data[:n]), "\r")
	// The slow path handles a carriage return within the line, and an escape character that differs from the quote.
	if strings.IndexByte(line, '\r') >= 0 || f.Escape != f.Quote && strings.IndexByte(line, f.Escape) >= 0 {
		return nil, 0, false
	}
	fields, delimiter, quote := r.fields[:0], f.Delimiter, f.Quote
	for {
		end := 0
		if line != "" && line[0] == quote {
			// end is the index after the closing quote. It is less than 2 if the line has no closing quote.
			if end = strings.IndexByte(line[1:], quote) + 2; end < 2 {
				return nil, 0, false
			}
			fields = append(fields, r.field(len(fields), line[1:end-1], true))
		} else {
			for end < len(line) && line[end] != delimiter && line[end] != quote {
				end++
			}
			fields = append(fields, field{text: line[:end]})
			if last := len(fields) - 1; isNullMarker(line[:end], f.Null) {
				fields[last] = r.field(last, line[:end], false)
			}
		}
		if end == len(line) {
			r.fields = fields
			return fields, n + 1, true
		}
		// Anything but a delimiter after the field, such as a doubled quote or a quote within an unquoted field, needs the slow path.
		if line[end] != delimiter {
			return nil, 0, false
		}
		line = line[end+1:]
	}
}

// readRecord reads the CSV record at the start of data. It returns the record's fields, and its length including the line end. The result complete
// is false if more bytes are needed. The parameter end is true if none will come.
func (r *csvReader) readRecord(data []byte, end bool) (fields []field, n int, complete bool, err error) {
	f := &r.cp.Format
	if fields, n, ok := r.readSimpleRecord(data); ok {
		return fields, n, true, nil
	}
	if !end && !bytes.ContainsAny(data, "\r\n") {
		return nil, 0, false, nil
	}
	var text []byte
	quoted, wasQuoted := false, false
	add := func() {
		fields = append(fields, r.field(len(fields), string(text), wasQuoted))
		text, wasQuoted = text[:0], false
	}
	for i := 0; i < len(data); i++ {
		c := data[i]
		if quoted {
			switch {
			case c == f.Escape && i+1 < len(data) && r.isEscapable(data[i+1]):
				i++
				text = append(text, data[i])
			case c == f.Escape && i+1 == len(data) && !end && f.Escape == f.Quote:
				return nil, 0, false, nil // Only the next byte shows whether this quote closes the value or escapes another quote.
			case c == f.Quote:
				quoted = false
			default:
				text = append(text, c)
			}
			continue
		}
		switch c {
		case f.Quote:
			quoted, wasQuoted = true, true
		case f.Delimiter:
			add()
		case '\n':
			add()
			return fields, i + 1, true, nil
		case '\r':
			// Only the next byte shows whether the line ends with \r or with \r\n.
			if i+1 == len(data) && !end {
				return nil, 0, false, nil
			}
			if i+1 < len(data) && data[i+1] == '\n' {
				i++
			}
			add()
			return fields, i + 1, true, nil
		default:
			text = append(text, c)
		}
	}
	if !end {
		return nil, 0, false, nil
	}
	if quoted {
		return nil, 0, false, r.withLineNumber(errs.SQL(codes.BadCopyFileFormat, "unterminated CSV quoted field"))
	}
	add()
	return fields, len(data), true, nil
}

// isEscapable reports whether the escape character has an effect before c.
func (r *csvReader) isEscapable(c byte) bool {
	return c == r.cp.Format.Quote || c == r.cp.Format.Escape
}

// appendCSV appends the value b to dst as a CSV field. It quotes the value if force is set, or if the value could be mistaken for NULL, for the end
// marker or for CSV syntax.
func appendCSV(dst, b []byte, f *sql.CopyFormat, force bool) []byte {
	quote := force || string(b) == f.Null || string(b) == `\.`
	for _, c := range b {
		if c == f.Delimiter || c == f.Quote || c == '\n' || c == '\r' {
			quote = true
			break
		}
	}
	if !quote {
		return append(dst, b...)
	}
	dst = append(dst, f.Quote)
	for _, c := range b {
		if c == f.Quote || c == f.Escape {
			dst = append(dst, f.Escape)
		}
		dst = append(dst, c)
	}
	return append(dst, f.Quote)
}
