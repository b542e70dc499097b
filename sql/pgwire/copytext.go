package pgwire

import (
	"bytes"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/sql"
)

// This file reads and writes COPY's text format. textReader splits the input into lines and fields, and copyBatch.parse later converts the fields
// into values. lineReader has the parts that the CSV reader (copycsv.go) shares.

// lineReader is the state that the text and CSV readers share: the incomplete last line (rest), the line number, and the header.
type lineReader struct {
	fields []field // the fields of the last line; the slice is reused
	cp     *sql.Copy
	rest   []byte
	// searched is the length of the incomplete line in the field rest when it was last searched for a line end.
	searched int
	line     int
	header   bool // a header line is still expected
	ended    bool // the end-of-data marker \. has been read
}

func newLineReader(cp *sql.Copy) *lineReader {
	return &lineReader{cp: cp, header: cp.Format.Header}
}

// field is one value of a line before it is parsed.
type field struct {
	text string
	null bool
	// escaped is set if text was built from backslash escapes. It may then be invalid UTF-8 although the line was valid.
	escaped bool
}

func (l *lineReader) withLineNumber(err error) error { return atLine(err, l.line) }

// atLine adds the number of a COPY input line to an error's detail, and keeps its SQLSTATE.
func atLine(err error, line int) error {
	e, ok := err.(*errs.Error)
	if !ok {
		return err
	}
	c := *e
	c.Detail = appendDetail(e.Detail, line)
	return &c
}

func appendDetail(detail string, line int) string {
	place := errs.SQL("", "COPY, line %d", line).Message
	if detail == "" {
		return place
	}
	return detail + " (" + place + ")"
}

// checkEncoding returns an error if a line is not valid UTF-8 or has a zero byte. Even a header line that is otherwise skipped is checked. Another
// encoding, such as UTF-16, marks line ends differently, so rows could be taken for part of the header and lost.
func (l *lineReader) checkEncoding(line []byte) error {
	if utf8.Valid(line) && bytes.IndexByte(line, 0) < 0 {
		return nil
	}
	bad := line
	for len(bad) > 0 && bad[0] != 0 {
		r, n := utf8.DecodeRune(bad)
		if r == utf8.RuneError && n == 1 {
			break
		}
		bad = bad[n:]
	}
	err := errs.SQL(codes.CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\": 0x%02x", bad[:1])
	hasUTF16Mark := bytes.HasPrefix(line, []byte("\xff\xfe")) || bytes.HasPrefix(line, []byte("\xfe\xff"))
	// In the first line, a byte order mark or a zero byte suggests UTF-16.
	if l.line == 0 && (hasUTF16Mark || bad[0] == 0) {
		err = err.WithHint("The data looks like UTF-16: convert it first, as with iconv -f UTF-16 -t UTF-8.")
	}
	return atLine(err, l.line+1) // The line has not been counted yet.
}

// checkHeader consumes the header line. With the option HEADER MATCH, it checks that the line has the names of the columns.
func (l *lineReader) checkHeader(fields []field) error {
	l.header = false
	if !l.cp.Format.HeaderTest {
		return nil
	}
	if len(fields) != len(l.cp.Columns) {
		return l.withLineNumber(errs.SQL(codes.BadCopyFileFormat, "wrong number of fields in header line: got %d, expected %d", len(fields), len(l.cp.Columns)))
	}
	for i, f := range fields {
		if f.text != l.cp.Columns[i].Name {
			return l.withLineNumber(errs.SQL(codes.BadCopyFileFormat, "column name mismatch in header line field %d: got %q, expected %q", i+1, f.text, l.cp.Columns[i].Name))
		}
	}
	return nil
}

// gather appends the bytes of a message to l.rest, and reports whether the caller should search l.rest for complete lines. Each search starts over
// at the beginning of the incomplete line, so the next search is put off until that line has doubled in length. A long line that arrives in small
// messages would otherwise take quadratic time.
func (l *lineReader) gather(b []byte, end bool) bool {
	l.rest = append(l.rest, b...)
	return end || len(l.rest) >= min(2*l.searched, int(limit.PGMessage))
}

// keepIncomplete keeps the incomplete last line. It fails if that exceeds the limit, so that input without a newline cannot exhaust memory.
func (l *lineReader) keepIncomplete(line []byte) error {
	l.rest = append(l.rest[:0], line...)
	l.searched = len(line)
	if len(l.rest) > int(limit.PGMessage) {
		return l.withLineNumber(errs.SQL(codes.ProgramLimitExceeded, "a COPY line is over %s", limit.PGMessage))
	}
	return nil
}

// addLine checks the number of a line's fields and adds them to the batch, or handles the line as the header.
func (l *lineReader) addLine(to *copyBatch, fields []field) error {
	l.line++
	switch cols := l.cp.Columns; {
	case l.header:
		return l.checkHeader(fields)
	case len(fields) > len(cols):
		return l.withLineNumber(errs.SQL(codes.BadCopyFileFormat, "extra data after last expected column"))
	case len(fields) < len(cols):
		return l.withLineNumber(errs.SQL(codes.BadCopyFileFormat, "missing data for column %q", cols[len(fields)].Name))
	}
	to.fields = append(to.fields, fields...)
	to.lines++
	to.last = l.line
	return nil
}

// textReader reads COPY's text format, which has one row on each line and uses backslash escapes.
type textReader struct {
	*lineReader
	// terminator is the last byte of each line. As in PostgreSQL, the first line decides it. It is 0 until then.
	terminator byte
}

// isEscaped reports whether an odd number of backslashes precedes data[i].
func isEscaped(data []byte, i int) bool {
	return (i-len(bytes.TrimRight(data[:i], `\`)))%2 == 1
}

// indexUnescaped returns the index of the first c that no backslash escapes, or -1.
func indexUnescaped(data []byte, c byte) int {
	for from := 0; ; {
		i := bytes.IndexByte(data[from:], c)
		if i < 0 {
			return -1
		}
		if !isEscaped(data, from+i) {
			return from + i
		}
		from += i + 1
	}
}

// findLineEnd returns the index of the last byte of the next line, or -1 if that line is incomplete.
func (t *textReader) findLineEnd(data []byte) int {
	if t.terminator == 0 {
		cr, lf := indexUnescaped(data, '\r'), indexUnescaped(data, '\n')
		// A carriage return is the terminator only if a byte other than a newline follows it. With \r\n, the terminator is the newline.
		isLoneReturn := cr >= 0 && cr+1 < len(data) && data[cr+1] != '\n'
		switch {
		case isLoneReturn && (lf < 0 || cr < lf):
			t.terminator = '\r'
		case lf >= 0:
			t.terminator = '\n'
		default:
			return -1
		}
	}
	return indexUnescaped(data, t.terminator)
}

func (t *textReader) feed(to *copyBatch, b []byte, end bool) error {
	if !t.gather(b, end) {
		return nil
	}
	data := t.rest
	for !t.ended {
		i := t.findLineEnd(data)
		// An incomplete line waits for more bytes. At the end of the input, it is the last line, without a terminator.
		if i < 0 && (!end || len(data) == 0) {
			break
		}
		line := data
		if i >= 0 {
			line, data = data[:i], data[i+1:]
		} else {
			data = nil
		}
		if err := t.checkEncoding(line); err != nil {
			return err
		}
		if t.terminator == '\r' && indexUnescaped(line, '\n') >= 0 {
			return atLine(errs.SQL(codes.BadCopyFileFormat, "literal newline found in data"), t.line+1)
		}
		// A line that ends with \r\n still has its carriage return here.
		if last := len(line) - 1; last >= 0 && line[last] == '\r' && !isEscaped(line, last) {
			line = line[:last]
		}
		if string(line) == `\.` {
			t.ended = true
			break
		}
		t.split(string(line))
		if err := t.addLine(to, t.fields); err != nil {
			return err
		}
	}
	return t.keepIncomplete(data)
}

// isNullMarker reports whether a field's text equals marker, the text that stands for NULL. It compares the first byte inline, which avoids a
// call for most texts of the marker's length.
func isNullMarker(text, marker string) bool {
	return len(text) == len(marker) && (text == "" || text[0] == marker[0] && text == marker)
}

// split divides a line at its delimiters into t.fields, and decodes the escapes.
func (t *textReader) split(line string) {
	t.fields = t.fields[:0]
	delim := t.cp.Format.Delimiter
	for {
		n, escaped := 0, false
		for ; n < len(line) && line[n] != delim; n++ {
			if line[n] == '\\' {
				// The byte after a backslash is skipped, so that an escaped delimiter does not end the field.
				n, escaped = n+1, true
			}
		}
		// A backslash at the end of the line has moved n beyond it.
		n = min(n, len(line))
		switch text := line[:n]; {
		case isNullMarker(text, t.cp.Format.Null):
			t.fields = append(t.fields, field{null: true})
		case escaped:
			t.fields = append(t.fields, field{text: string(unescape([]byte(text))), escaped: true})
		default:
			t.fields = append(t.fields, field{text: text})
		}
		if n == len(line) {
			return
		}
		line = line[n+1:]
	}
}

// unescape returns a copy of b in which the backslash sequences of COPY's text format are decoded.
func unescape(b []byte) []byte {
	out := make([]byte, 0, len(b))
	for i := 0; i < len(b); i++ {
		if b[i] != '\\' || i+1 == len(b) {
			out = append(out, b[i])
			continue
		}
		i++
		switch c := b[i]; c {
		case 'b':
			out = append(out, '\b')
		case 'f':
			out = append(out, '\f')
		case 'n':
			out = append(out, '\n')
		case 'r':
			out = append(out, '\r')
		case 't':
			out = append(out, '\t')
		case 'v':
			out = append(out, '\v')
		case 'x':
			v, n := parseDigits(b[i+1:], 16, 2)
			if n == 0 {
				out = append(out, 'x')
			} else {
				out = append(out, v)
				i += n
			}
		default:
			if c >= '0' && c <= '7' {
				v, n := parseDigits(b[i:], 8, 3)
				out = append(out, v)
				i += n - 1
			} else {
				out = append(out, c)
			}
		}
	}
	return out
}

// parseDigits parses up to n leading digits of b in the given base. It returns their value and how many digits there were.
func parseDigits(b []byte, base, n int) (v byte, used int) {
	for used < n && used < len(b) {
		// d keeps this value, which exceeds any base, for a byte that is not a digit.
		d := 99
		switch c := b[used]; {
		case c >= '0' && c <= '9':
			d = int(c - '0')
		case c >= 'a' && c <= 'f':
			d = int(c-'a') + 10
		case c >= 'A' && c <= 'F':
			d = int(c-'A') + 10
		}
		if d >= base {
			break
		}
		v = v*byte(base) + byte(d)
		used++
	}
	return v, used
}

// alwaysEscaped is 1 for the bytes that may need an escape in the text format, whatever the delimiter is.
var alwaysEscaped = func() (is [256]byte) {
	for c := range ' ' {
		is[c] = 1
	}
	is['\\'] = 1
	return is
}()

// appendCopyText writes a value with the text format's escapes.
func appendCopyText[T string | []byte](dst []byte, b T, delim byte) []byte {
	// Most values have no escape, so this loop has no branch.
	escaped := byte(0)
	for i := range len(b) {
		escaped |= alwaysEscaped[b[i]]
	}
	if start := len(dst); escaped == 0 {
		if dst = append(dst, b...); delim < ' ' || bytes.IndexByte(dst[start:], delim) < 0 {
			return dst
		}
		dst = dst[:start]
	}
	for _, c := range []byte(b) {
		switch c {
		case '\\':
			dst = append(dst, '\\', '\\')
		case '\b':
			dst = append(dst, '\\', 'b')
		case '\f':
			dst = append(dst, '\\', 'f')
		case '\n':
			dst = append(dst, '\\', 'n')
		case '\r':
			dst = append(dst, '\\', 'r')
		case '\t':
			dst = append(dst, '\\', 't')
		case '\v':
			dst = append(dst, '\\', 'v')
		case delim:
			dst = append(dst, '\\', c)
		default:
			dst = append(dst, c)
		}
	}
	return dst
}
