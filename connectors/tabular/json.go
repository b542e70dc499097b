package tabular

import (
	"bufio"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"io"
	"regexp"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// objects is a source of JSON objects, either in one array or one after the other.
type objects struct {
	text  *text
	array bool
	names []string
	index map[string]int
	kinds []jsonKinds
	// fences are the lines of a Markdown code block around the JSON.
	fences []LeftOut
}

// beginsJSON matches the start of an object that has a field, or of an array of such objects.
var beginsJSON = regexp.MustCompile(`^(\[\s*)?\{\s*"[^"]*"\s*:`)

// unfenced reads a text and skips up to two lines that are Markdown code fences. That is safe because no line of JSON
// begins with a backquote.
type unfenced struct {
	in      *bufio.Reader
	rest    []byte
	line    int64
	midLine bool
	fences  []LeftOut
}

func (u *unfenced) Read(b []byte) (int, error) {
	for len(u.rest) == 0 {
		part, err := u.in.ReadSlice('\n')
		if len(part) == 0 {
			return 0, err
		}
		u.rest = part
		if !u.midLine {
			u.line++
			if len(u.fences) < 2 && isFence(string(part[:min(len(part), 3)])) {
				u.rest = nil
				u.fences = append(u.fences, LeftOut{u.line, "a code fence", excerpt(strings.TrimSpace(string(part)))})
			}
		}
		u.midLine = err == bufio.ErrBufferFull
	}
	n := copy(b, u.rest)
	u.rest = u.rest[n:]
	return n, nil
}

// jsonKinds are the kinds of values that a field has. A string is a date (or a time), a word for a missing value, or a text.
type jsonKinds struct{ texts, dates, words, others, nested bool }

// noteString records the kind of a string. JSON has no dates, so a string is one wherever a CSV file's value would be. It is never a number or
// a boolean, because JSON could have written it as one.
func (k *jsonKinds) noteString(s string, toldOrder bool) {
	s = strings.TrimSpace(s)
	if isNothing(s) {
		k.words = true
		return
	}
	for _, o := range []order{ymd, dmy, mdy} {
		if _, ok := readMoment(s, o, toldOrder); ok {
			k.dates = true
			return
		}
	}
	k.texts = true
}

// findJSON returns the number of the line in which JSON begins within the start of a text; 0 if it does not. If the file's name does not say
// JSON, a value of a table must not be taken for it: it may have no other cells beside it, and far down it must go on to the end.
func findJSON(start string, namedJSON bool) int {
	const farDown = 20
	for line := 1; ; line++ {
		start = strings.TrimLeft(start, " \t")
		if namedJSON && strings.IndexAny(start, "[{") == 0 {
			return line
		}
		if beginsJSON.MatchString(start) {
			if line < farDown && !hasCellsAfterJSON(start) || isJSONToTheEnd(start) {
				return line
			}
			return 0
		}
		end := strings.IndexAny(start, "\r\n")
		if end < 0 {
			return 0
		}
		if strings.HasPrefix(start[end:], "\r\n") {
			end++
		}
		start = start[end+1:]
	}
}

// nextCell matches a separator and the start of a cell that is not JSON.
var nextCell = regexp.MustCompile(`^[\t,;|] *[^\s{\]]`)

// hasCellsAfterJSON reports whether the JSON value at the start of a text is the first cell of a row.
func hasCellsAfterJSON(s string) bool {
	d := json.NewDecoder(strings.NewReader(s))
	return d.Decode(new(json.RawMessage)) == nil && nextCell.MatchString(s[d.InputOffset():])
}

// isJSONToTheEnd reports whether a text consists of JSON objects or arrays, of which the last may be cut off.
func isJSONToTheEnd(s string) bool {
	d := json.NewDecoder(strings.NewReader(s))
	for {
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return err == io.EOF || err == io.ErrUnexpectedEOF
		}
		if value[0] != '{' && value[0] != '[' {
			return false
		}
	}
}

func openJSON(t *text, o *Options) (*objects, error) {
	if err := o.allowOnly("JSON", "encoding"); err != nil {
		return nil, err
	}
	first, _ := json.NewDecoder(&unfenced{in: t.open()}).Token() // scanObjects reports any error
	s := &objects{text: t, index: map[string]int{}, array: first == json.Delim('[')}
	err := s.scanObjects(func(_ int64, name string, value json.RawMessage) error {
		i, ok := s.index[name]
		if !ok {
			if i = len(s.names); i == maxColumns {
				return invalid("", "the objects have more than %d fields", maxColumns)
			}
			s.index[name] = i
			s.names = append(s.names, name)
			s.kinds = append(s.kinds, jsonKinds{})
		}
		k := &s.kinds[i]
		switch value[0] {
		case 'n':
		case '{', '[':
			k.nested = true
		case '"':
			if k.texts {
				break
			}
			var v string
			if err := json.Unmarshal(value, &v); err != nil {
				return err
			}
			k.noteString(v, o.Dates != "")
		default:
			k.others = true
		}
		return nil
	}, func(int64) error { return nil })
	if err == nil && len(s.names) == 0 {
		err = invalid("", "the file has no rows")
	}
	return s, err
}

// scanObjects calls field for each field of each object, and end after each object. n is the object's number, from 1.
func (s *objects) scanObjects(field func(n int64, name string, value json.RawMessage) error, end func(n int64) error) error {
	in := &unfenced{in: s.text.open()}
	defer func() { s.fences = in.fences }()
	d := jsontext.NewDecoder(in, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	if s.array {
		if _, err := d.ReadToken(); err != nil {
			return newJSONError(d, 1, in.line, err)
		}
	}
	for n := int64(1); ; n++ {
		if s.array && d.PeekKind() == ']' {
			if _, err := d.ReadToken(); err != nil {
				return newJSONError(d, n, in.line, err)
			}
			if _, err := d.ReadToken(); err != io.EOF {
				return invalid("", "line %d has text after the array's end", in.line)
			}
			return nil
		}
		t, err := d.ReadToken()
		if err == io.EOF && !s.array {
			return nil
		}
		if err != nil {
			return newJSONError(d, n, in.line, err)
		}
		if t.Kind() != '{' {
			return invalid("A table is made of objects: their fields are its columns.", "value %d is not an object", n)
		}
		for d.PeekKind() != '}' {
			token, err := d.ReadToken()
			if err != nil {
				return newJSONError(d, n, in.line, err)
			}
			name := token.String()
			value, err := d.ReadValue()
			if err != nil {
				return newJSONError(d, n, in.line, err)
			}
			if err := field(n, name, value.Clone()); err != nil {
				return err
			}
		}
		if _, err := d.ReadToken(); err != nil {
			return newJSONError(d, n, in.line, err)
		}
		if err := end(n); err != nil {
			return err
		}
	}
}

// nonFinite matches the words for floats that are not finite. The decoder's buffer may end within one.
var nonFinite = regexp.MustCompile(`^-?(NaN|Inf|(Na?|In?)$)`)

func newJSONError(d *jsontext.Decoder, n, line int64, err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		return invalid("The file may be truncated.", "the file ends within object %d", n)
	}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		unread := d.UnreadBuffer()
		if at := syntax.ByteOffset - d.InputOffset(); at >= 0 && at < int64(len(unread)) && nonFinite.Match(unread[at:]) {
			return invalid("Write null in its place. Python's json module writes these words unless allow_nan is False.",
				"object %d, line %d has NaN or Infinity, which JSON does not allow", n, line)
		}
		err = syntax.Err
	}
	return invalid("", "invalid JSON in object %d, line %d: %v", n, line, err)
}

func (s *objects) columns() ([]string, []row.OID, bool) {
	types := make([]row.OID, len(s.kinds))
	for i, k := range s.kinds {
		switch {
		case k.nested:
			types[i] = row.JSONB
		case k.texts, k.dates && k.others, k.words && !k.dates:
			types[i] = row.Text
		}
	}
	return s.names, types, true
}

func (s *objects) place() string { return "object" }

func (s *objects) describe(t *Table) {
	t.Format = "JSON Lines"
	if s.array {
		t.Format = "JSON"
	}
	t.Lines = Lines{Imported: t.Rows, Refused: int64(len(s.fences)), LeftOut: s.fences}
}

func (s *objects) forEach(ctx context.Context, do func(int64, []cell) error) error {
	cells := make([]cell, len(s.names))
	return s.scanObjects(func(n int64, name string, value json.RawMessage) error {
		c := &cells[s.index[name]]
		if c.is != missing {
			return invalid("", "object %d has the field %q twice", n, name)
		}
		switch value[0] {
		case 'n':
		case '{', '[':
			*c = cell{string(value), document}
		case '"':
			*c = cell{is: jsonString}
			return json.Unmarshal(value, &c.text)
		default:
			*c = cell{string(value), exact}
		}
		return nil
	}, func(n int64) error {
		err := do(n, cells)
		clear(cells)
		if err == nil && n%1024 == 0 && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return err
	})
}
