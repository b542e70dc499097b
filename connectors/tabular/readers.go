package tabular

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/row"
)

// reader converts a cell to PostgreSQL's text form; ok is false for NULL. It does not fully validate the value: the
// type's input function does that later.
type reader func(cell) (text string, ok bool, err error)

// family is a group of types whose values are read alike.
type family byte

const (
	unknown family = iota
	texts          // the cell's text is kept unchanged
	numbers
	moments
	documents
	others
)

func familyOf(t row.Type) family {
	switch t.OID {
	case 0:
		return unknown
	case row.Int2, row.Int4, row.Int8, row.Numeric, row.Float4, row.Float8:
		return numbers
	case row.Date, row.Time, row.TimeTZ, row.Timestamp, row.TimestampTZ:
		return moments
	case row.JSON, row.JSONB:
		return documents
	}
	if info, ok := t.Info(); t.OID == row.Bytea || t.OID == row.VarBit || t.OID == row.RefCursor || row.IsEnum(t.OID) || ok && info.Category == 'S' {
		return texts
	}
	return others
}

// newReader returns a reader for values of type t, which reads numbers or dates in the given way. given is set when the
// type was specified and not inferred, and told when the user has chosen the order of dates.
func newReader(t row.Type, way int, given, told bool) reader {
	var read func(s string, is kind) (string, error)
	switch f := familyOf(t); {
	case f == texts:
		return func(v cell) (string, bool, error) { return convertText(v, t.OID) }
	case f == documents:
		return convertDocument
	case f == numbers:
		read = func(s string, is kind) (string, error) { return convertNumber(s, is, t.OID, points[way]) }
	case f == moments:
		read = func(s string, is kind) (string, error) { return convertMoment(s, is, order(way), told) }
	case t.OID == row.Bool:
		read = func(s string, _ kind) (string, error) { return strings.ToLower(s), nil }
	case row.IsArray(t.OID), t.OID == row.Record:
		read = func(s string, _ kind) (string, error) { return NestedText(s, t), nil }
	default:
		read = func(s string, _ kind) (string, error) { return s, nil }
	}
	hasNaN := given && (t.OID == row.Numeric || t.OID == row.Float4 || t.OID == row.Float8)
	return func(v cell) (string, bool, error) {
		s := strings.TrimSpace(v.text)
		if v.is == binary && t.OID == row.UUID && len(v.text) == 16 {
			return hex.EncodeToString([]byte(v.text)), true, nil
		}
		if isNothing(s) && !(hasNaN && strings.EqualFold(s, "nan")) {
			return "", false, nil
		}
		out, err := read(s, v.is)
		return out, err == nil, err
	}
}

func convertText(v cell, oid row.OID) (string, bool, error) {
	switch {
	case v.is == binary && oid == row.Bytea:
		return `\x` + hex.EncodeToString([]byte(v.text)), true, nil
	case v.is == binary && !utf8.ValidString(v.text):
		return "", false, errors.New("the bytes are not text in UTF-8")
	}
	return v.text, true, nil
}

func convertDocument(v cell) (string, bool, error) {
	if v.is == jsonString {
		return string(row.AppendJSONString(nil, v.text)), true, nil
	}
	return v.text, !v.isBlank(), nil
}

func convertNumber(s string, is kind, oid row.OID, point byte) (string, error) {
	if is == exact {
		point = '.'
	}
	out, ok := parseNumber(s, point, true)
	switch {
	case !ok && point == ',' && strings.Contains(s, "."):
		return "", fmt.Errorf("%q is not a number with a decimal comma", excerpt(s))
	case !ok:
		return s, nil // such as Infinity
	case oid == row.Int2 || oid == row.Int4 || oid == row.Int8:
		if whole, fraction, _ := strings.Cut(out, "."); strings.Trim(fraction, "0") == "" { // 5.0, as pandas writes a column with gaps
			return whole, nil
		}
	}
	return out, nil
}

func convertMoment(s string, is kind, o order, told bool) (string, error) {
	if m, ok := readMoment(s, o, told); ok {
		return m.String(), nil
	}
	// Refuse such a date, because PostgreSQL's input function would choose an order itself.
	if is != exact && shortDate.MatchString(s) {
		return "", fmt.Errorf("%q is not a date in a known spelling and order", excerpt(s))
	}
	return s, nil
}

// NestedText converts a JSON array or object to the text form of an array or composite type. It returns any other text unchanged.
func NestedText(s string, t row.Type) string {
	if row.IsArray(t.OID) {
		return convertArray(s, t, 1)
	}
	var members map[string]json.RawMessage
	fields, _ := t.Fields()
	if len(fields) == 0 || !strings.HasPrefix(s, "{") || json.Unmarshal([]byte(s), &members) != nil {
		return s
	}
	out := make([]string, len(fields))
	for i, f := range fields {
		if member, ok := members[f.Name]; ok && string(member) != "null" {
			out[i] = quotePart(member, f.Type)
		}
		delete(members, f.Name)
	}
	if len(members) > 0 { // The type's input refuses the text, where a conversion would lose the unknown fields.
		return s
	}
	return "(" + strings.Join(out, ",") + ")"
}

// convertArray converts one dimension of a JSON array. The arrays within an array of JSON are elements, and not further dimensions.
func convertArray(s string, t row.Type, dimension int) string {
	var elements []json.RawMessage
	if !strings.HasPrefix(s, "[") || json.Unmarshal([]byte(s), &elements) != nil {
		return s
	}
	out := make([]string, len(elements))
	for i, e := range elements {
		switch {
		case string(e) == "null":
			out[i] = "NULL"
		case e[0] == '[' && dimension < 7 && familyOf(t.Element()) != documents: // an array has at most six dimensions
			out[i] = convertArray(string(e), t, dimension+1)
		default:
			out[i] = quotePart(e, t.Element())
		}
	}
	return "{" + strings.Join(out, ",") + "}"
}

var escapePart = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// quotePart returns valid JSON as an element or attribute of type t.
func quotePart(part json.RawMessage, t row.Type) string {
	text := string(part)
	switch {
	case familyOf(t) == documents:
	case part[0] == '"':
		_ = json.Unmarshal(part, &text)
	default:
		text = NestedText(text, t)
	}
	return `"` + escapePart.Replace(text) + `"`
}
