package record

import (
	"bytes"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/errs"
)

// Readable returns a record's bytes as text. Invalid UTF-8, and bytes with a zero, which PostgreSQL's text cannot hold, are returned in
// bytea's hex form.
func Readable(b []byte) string {
	if utf8.Valid(b) && bytes.IndexByte(b, 0) < 0 {
		return string(b)
	}
	return `\x` + hex.EncodeToString(b)
}

// HeaderObject returns headers as a JSON object that maps each name to its value, or to a list of values if the name is repeated. A value is
// in the form of Readable, or nil for a null.
func HeaderObject(hs []Header) map[string]any {
	var out map[string]any
	for _, h := range hs {
		if out == nil {
			out = make(map[string]any, len(hs))
		}
		var value any
		if h.Value != nil {
			value = Readable(h.Value)
		}
		name := string(h.Key)
		before, again := out[name]
		if list, many := before.([]any); many {
			value = append(list, value)
		} else if again {
			value = []any{before, value}
		}
		out[name] = value
	}
	return out
}

// ParseHeaders is the inverse of HeaderObject. It returns the headers sorted by name. Errors: Invalid.
func ParseHeaders(object map[string]any) ([]Header, error) {
	var out []Header
	for _, name := range slices.Sorted(maps.Keys(object)) {
		values, many := object[name].([]any)
		if !many {
			values = []any{object[name]}
		}
		for _, v := range values {
			h := Header{Key: []byte(name)}
			switch v := v.(type) {
			case nil:
			case string:
				h.Value = Unreadable(v)
			default:
				return nil, errs.New(errs.Invalid, "header %q: a value must be a string, null, or a list of those", name)
			}
			out = append(out, h)
		}
	}
	return out, nil
}

// Unreadable is the inverse of Readable.
func Unreadable(text string) []byte {
	if digits, ok := strings.CutPrefix(text, `\x`); ok {
		if b, err := hex.DecodeString(digits); err == nil && Readable(b) == text {
			return b
		}
	}
	return []byte(text)
}
