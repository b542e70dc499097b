package jsonrow

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// textsField is the field that a key gains when its JSON alone could also be the key of another row. Its value is an array with an element
// for each key column: the text form where the JSON is ambiguous, and otherwise null.
const textsField = "miracledb.text"

// exactDigits is the number of decimal digits that JavaScript's numbers always keep.
const exactDigits = 15

// AppendRecordKey is AppendCanonicalKey for a key that may be NULL, as the group of a view may. Such a key is written as an object,
// because every bare word, even null, is the key of some text value.
func AppendRecordKey(dst []byte, s *row.Schema, r row.Row) []byte {
	column, v := s.Columns[s.Key[0]], r[s.Key[0]]
	if len(s.Key) > 1 || v.IsNull() {
		return AppendRecordKeyObject(dst, s, r)
	}
	if looksLikeNullKey(column, v) {
		return appendString(dst, column.Type, v)
	}
	return AppendCanonicalKey(dst, s, r)
}

// looksLikeNullKey reports whether v is a composite value whose JSON object is also the key of a NULL in the column.
func looksLikeNullKey(column row.Column, v row.Value) bool {
	if column.Type.Composite() == 0 || v.Kind() != row.KindRecord {
		return false
	}
	fields := row.FieldsOf(column.Type, v)
	return len(fields) == 1 && fields[0].Name == column.Name && v.List()[0].IsNull()
}

// AppendRecordKeyObject is AppendKeyObject with a further field if a nullable column holds JSON's null, which is written like SQL's NULL.
func AppendRecordKeyObject(dst []byte, s *row.Schema, r row.Row) []byte {
	looksLikeNull := func(k int) bool { return !s.Columns[k].NotNull && isJSONNull(s.Columns[k].Type, r[k]) }
	return DistinguishKey(AppendKeyObject(dst, s, r), s, r, looksLikeNull)
}

// DistinguishClientKey completes a key in the form of AppendJSONStrings, with which dst ends: see isAmbiguousToClients.
func DistinguishClientKey(dst []byte, s *row.Schema, r row.Row) []byte {
	return DistinguishKey(dst, s, r, func(k int) bool { return isAmbiguousToClients(s.Columns[k].Type, r[k]) })
}

// DistinguishKey adds textsField to the object with which dst ends, if it is ambiguous in any column of the key of s.
func DistinguishKey(dst []byte, s *row.Schema, r row.Row, isAmbiguous func(column int) bool) []byte {
	if !slices.ContainsFunc(s.Key, isAmbiguous) {
		return dst
	}
	dst = append(dst[:len(dst)-1], `,"`+textsField+`":[`...)
	for i, k := range s.Key {
		if i > 0 {
			dst = append(dst, ',')
		}
		if isAmbiguous(k) {
			dst = appendString(dst, s.Columns[k].Type, r[k])
		} else {
			dst = append(dst, "null"...)
		}
	}
	return append(dst, "]}"...)
}

func isJSONNull(t row.Type, v row.Value) bool {
	return (t.OID == row.JSON || t.OID == row.JSONB) && !v.IsNull() && strings.TrimSpace(v.Str()) == "null"
}

// isAmbiguousToClients reports whether a client that parses the JSON of a value could get the same result from a different value. That is so
// for JSON's null, for a number that JavaScript rounds, and for an array of JSON values with several dimensions, at any depth of v.
func isAmbiguousToClients(t row.Type, v row.Value) bool {
	switch v.Kind() {
	case row.KindText:
		return isJSONNull(t, v) || (t.OID == row.JSON || t.OID == row.JSONB) && hasLongNumber(v.Str())
	case row.KindRecord:
		for i, f := range row.FieldsOf(t, v) {
			if isAmbiguousToClients(f.Type, v.List()[i]) {
				return true
			}
		}
	case row.KindList:
		return ambiguous(t, v) || slices.ContainsFunc(v.List(), func(x row.Value) bool {
			if x.Kind() == row.KindList {
				return isAmbiguousToClients(t, x)
			}
			return isAmbiguousToClients(t.Element(), x)
		})
	}
	return false
}

// hasLongNumber reports whether a JSON text has a number with more than exactDigits digits.
func hasLongNumber(text string) bool {
	digits, isQuoted := 0, false
	for i := 0; i < len(text) && digits <= exactDigits; i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			isQuoted = !isQuoted
		case !isQuoted && '0' <= c && c <= '9':
			digits++
		case c != '.':
			digits = 0
		}
	}
	return digits > exactDigits
}
