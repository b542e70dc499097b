package tabular

import (
	"bufio"
	"bytes"
	"io"
	"slices"
	"strings"
)

const (
	// maxRecord bounds a record's bytes, so that a quote without an end does not bring the whole file into memory.
	maxRecord = 64 << 20
	// maxCells bounds a record's values, empty ones included. It is the width of a sheet.
	maxCells = 1 << 14
)

// record is a line of a text, or several if a quoted value has line breaks; or a row of a sheet.
type record struct {
	at, lines int64
	cells     []cell
	ended     bool // by a line break
	// packed is set if an unquoted value follows a separator without a space, and spaced if a space follows one.
	packed, spaced bool
}

func (r *record) clone() *record {
	c := *r
	c.cells = slices.Clone(r.cells)
	return &c
}

// values counts the cells that are not blank.
func (r *record) values() (n int) {
	for _, c := range r.cells {
		if !c.blank() {
			n++
		}
	}
	return n
}

// used is the number of cells without the blank ones at the end.
func (r *record) used() int {
	n := len(r.cells)
	for n > 0 && r.cells[n-1].blank() {
		n--
	}
	return n
}

// text is a cell's without the spaces around it; "" beyond the last.
func (r *record) text(i int) string {
	if i >= len(r.cells) {
		return ""
	}
	return strings.TrimSpace(r.cells[i].text)
}

// dialect is how a text writes its records.
type dialect struct {
	separator string // "": there is one column
	quote     byte   // 0: none
	spaced    bool   // spaces around a value belong to the separator
}

// scanner splits a text into records. Unlike encoding/csv it keeps CRLF within quotes and distinguishes "" from no value, and a stray quote
// never joins lines.
type scanner struct {
	dialect
	in   *bufio.Reader
	line int64
	buf  []byte
	// rest is what remains of the current line, and end is its line break.
	rest, end string
	record    record
}

// nextLine reads up to LF, CRLF or CR.
func (s *scanner) nextLine() error {
	for s.buf, s.end = s.buf[:0], ""; s.end == ""; {
		if _, err := s.in.Peek(1); err == io.EOF && len(s.buf) > 0 {
			break
		} else if err != nil {
			return err
		}
		part, _ := s.in.Peek(min(s.in.Buffered(), 4096))
		if i := bytes.IndexByte(part, '\n'); i >= 0 {
			part, s.end = part[:i], "\n"
		}
		if i := bytes.IndexByte(part, '\r'); i >= 0 {
			part, s.end = part[:i], "\r"
		}
		if s.buf = append(s.buf, part...); len(s.buf) > maxRecord {
			return invalid("", "line %d is longer than %d MiB", s.line+1, maxRecord>>20)
		}
		_, _ = s.in.Discard(len(part) + len(s.end))
	}
	if next, _ := s.in.Peek(1); s.end == "\r" && string(next) == "\n" {
		_, _ = s.in.Discard(1)
		s.end = "\r\n"
	}
	s.line++
	s.rest = string(s.buf)
	return nil
}

// next returns a record, which is valid until the next call, or io.EOF.
func (s *scanner) next() (*record, error) {
	if err := s.nextLine(); err != nil {
		return nil, err
	}
	r := &s.record
	*r = record{at: s.line, cells: r.cells[:0]}
	for more := true; more; {
		if len(r.cells) > 0 && s.rest != "" && s.rest[0] != ' ' && s.rest[0] != s.quote && !strings.HasPrefix(s.rest, s.separator) {
			r.packed = true
		}
		r.spaced = r.spaced || len(r.cells) > 0 && strings.HasPrefix(s.rest, " ")
		c, err := s.value()
		if err != nil {
			return nil, err
		}
		if r.cells = append(r.cells, c); len(r.cells) > maxCells {
			return nil, invalid("", "line %d has more than %d values", r.at, maxCells)
		}
		if more = s.rest != ""; more {
			s.rest = s.rest[len(s.separator):]
		}
	}
	r.lines, r.ended = s.line-r.at+1, s.end != ""
	return r, nil
}

// value reads up to the next separator or the record's end.
func (s *scanner) value() (cell, error) {
	plain := s.rest
	if i := strings.Index(plain, s.separator); i >= 0 && s.separator != "" {
		plain = plain[:i]
	}
	trimmed := strings.TrimLeft(plain, " ")
	if s.quote != 0 && trimmed != "" && trimmed[0] == s.quote && (s.spaced || len(trimmed) == len(plain)) && !s.quotesWord(trimmed) {
		s.rest = s.rest[len(plain)-len(trimmed)+1:]
		return s.quoted()
	}
	if s.rest = s.rest[len(plain):]; s.spaced {
		plain = strings.TrimRight(trimmed, " ")
	}
	return textCell(plain), nil
}

// quotesWord reports whether a value only begins with a quoted word, as in: "Rain" live.
func (s *scanner) quotesWord(v string) bool {
	end := strings.IndexByte(v[1:], s.quote) + 1
	v = strings.TrimRight(v, " ")
	return end > 1 && v[len(v)-1] != s.quote && v[end+1] != s.quote && v[end-1] != '\\' && strings.Count(v, string(s.quote))%2 == 0
}

// quoted reads a value after its opening quote.
func (s *scanner) quoted() (cell, error) {
	const hint = "Quotes within a value are written twice. If quotes are ordinary characters in this file, use quote none."
	began := s.line
	var out []byte
	for {
		i := strings.IndexByte(s.rest, s.quote)
		if i < 0 {
			out = append(append(out, s.rest...), s.end...)
			if err := s.nextLine(); err == io.EOF || len(out) > maxRecord {
				return cell{}, invalid(hint, "a quote in line %d does not end", began)
			} else if err != nil {
				return cell{}, err
			}
			continue
		}
		text, after := s.rest[:i], s.rest[i+1:]
		if after != "" && after[0] == s.quote {
			out, s.rest = append(out, s.rest[:i+1]...), after[1:]
			continue
		}
		if s.rest = after; s.separator != " " {
			s.rest = strings.TrimLeft(after, " ")
		}
		if s.rest != "" && (s.separator == "" || !strings.HasPrefix(s.rest, s.separator)) {
			return cell{}, invalid(hint, "a quote in line %d does not end before a separator: %q follows it", began, excerpt(after))
		}
		if out != nil {
			text = string(append(out, text...))
		}
		return cell{text, written}, nil
	}
}
