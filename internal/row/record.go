package row

import (
	"cmp"
	"encoding/binary"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

func init() {
	register(Descriptor{OID: Record, Kind: KindRecord, JSON: JSONArray, arrow: arrowText,
		text: textCodec{Format.parseRecord, Format.appendRecord}, binary: binaryCodec{receiveRecord, sendRecord}})
}

func sendRecord(dst []byte, t Type, v Value) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(v.List())))
	for i, f := range FieldsOf(t, v) {
		dst = appendFieldBinary(binary.BigEndian.AppendUint32(dst, uint32(f.Type.CatalogOID())), f.Type, v.List()[i])
	}
	return dst
}

// fieldType is the type whose text form a field of type t has. The stored form, which the checkpoints of circuits hold, uses the widest
// type of each kind: a timestamptz has no zone there, and a tid is a number.
func (f Format) fieldType(t Type) Type {
	if !f.stored || t.EnumOID() != 0 || t.HoldsRecords() {
		return t
	}
	switch kind := KindOf(t.OID); kind {
	case KindList:
		return f.fieldType(t.Element()).Array()
	case KindExtended:
		return t
	default:
		return T(widest[kind])
	}
}

func (f Format) appendRecord(dst []byte, t Type, v Value) []byte {
	fields := FieldsOf(t, v)
	if f.stored {
		fields = storedFields(fields, v)
	}
	dst = append(dst, '(')
	for i, field := range fields {
		if i > 0 {
			dst = append(dst, ',')
		}
		x := v.List()[i]
		if x.kind == KindNull {
			continue
		}
		from := len(dst)
		dst = f.AppendText(dst, f.fieldType(field.Type), x)
		if needsQuotes(dst[from:], false) {
			dst = appendQuoted(dst[:from], string(dst[from:]), true)
		}
	}
	return append(dst, ')')
}

// parseRecord reads PostgreSQL's text of a composite value (8.16.6).
func (f Format) parseRecord(t Type, s string) (Value, error) {
	fields, known := t.Fields()
	if !known || !f.stored && !t.OfRelation() {
		return Null, errs.SQL(codes.FeatureNotSupported, "input of anonymous composite types is not implemented")
	}
	malformed := func(detail string) (Value, error) {
		return Null, errs.SQL(codes.InvalidTextRepresentation, "malformed record literal: \"%s\"", s).WithDetail("%s", detail)
	}
	rest, ok := strings.CutPrefix(strings.TrimLeft(s, " \t\n\r\v\f"), "(")
	if !ok {
		return malformed("Missing left parenthesis.")
	}
	values := make([]Value, len(fields))
	for i, field := range fields {
		if f.stored && field.Added && strings.HasPrefix(rest, ")") {
			continue
		}
		if i > 0 {
			if rest, ok = strings.CutPrefix(rest, ","); !ok {
				return malformed("Too few columns.")
			}
		}
		text, n := unquoteField(rest)
		if n == len(rest) {
			return malformed("Unexpected end of input.")
		}
		rest = rest[n:]
		if n == 0 {
			continue
		}
		var err error
		if values[i], err = f.ParseText(f.fieldType(field.Type), text); err != nil {
			return Null, err
		}
	}
	if rest, ok = strings.CutPrefix(rest, ")"); !ok {
		return malformed("Too many columns.")
	}
	if strings.TrimSpace(rest) != "" {
		return malformed("Junk after right parenthesis.")
	}
	return NewRecord(values), nil
}

// unquoteField returns the field at the start of s, and the index of the comma or parenthesis behind it; len(s) if there is none.
func unquoteField(s string) (text string, end int) {
	var out []byte
	quoted := false
	for i := 0; i < len(s); i++ {
		c, hasNext := s[i], i+1 < len(s)
		isDoubledQuote := quoted && c == '"' && hasNext && s[i+1] == '"'
		switch {
		case c == '\\' && hasNext, isDoubledQuote:
			i++
			out = append(out, s[i])
		case c == '"':
			quoted = !quoted
		case !quoted && (c == ',' || c == ')'):
			return string(out), i
		default:
			out = append(out, c)
		}
	}
	return "", len(s)
}

// compareRecords compares field by field; NULLs are equal, and greater than other values.
func compareRecords(t Type, a, b Value) int {
	x, y := a.List(), b.List()
	for i, f := range FieldsOf(t, a)[:min(len(x), len(y))] {
		if c := CompareTyped(f.Type, x[i], y[i]); c != 0 {
			return c
		}
	}
	return cmp.Compare(len(x), len(y))
}

func hashRecord(t Type, v Value) uint64 {
	h := uint64(len(v.List())) + 0x2249
	for i, f := range FieldsOf(t, v) {
		h = mix(h ^ HashTyped(f.Type, v.List()[i]))
	}
	return h
}

func appendRecordKey(dst []byte, t Type, v Value) []byte {
	for i, f := range FieldsOf(t, v) {
		dst = appendKey(dst, f.Type, v.List()[i])
	}
	return append(dst, keyEnd)
}
