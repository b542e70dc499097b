package row

import (
	"fmt"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

func init() {
	length := &modifier{lengthModifier, lengthName, applyLength}

	d := characters(Text, native, anyString)
	d.aliases = []string{"string"}
	register(d)

	d = characters(VarChar, native, anyString)
	d.sqlName, d.aliases, d.modifier = "character varying", []string{"char varying", "national character varying", "nchar varying"}, length
	register(d)

	d = characters(BPChar, Analytical|Portable, anyString)
	d.aliases, d.modifier = []string{"character", "char", "nchar", "national character", "national char"}, length
	d.order = &order{sortKey: trimBlanks}
	register(d)

	register(characters(Name, native&^ArrowOrder, func(s string) (Value, error) { return anyString(clip63(s)) }))

	d = characters(Char, ArrowEquality|Portable, parseChar)
	d.sqlName, d.Samples = `"char"`, []string{"", `"`, "a"}
	d.text, d.binary = plainText(parseChar, appendChar), binaryCodec{receiveChar, sendChar}
	d.text.parse = func(f Format, _ Type, s string) (Value, error) {
		if s == `\000` && !f.Released {
			s = ""
		}
		return parseChar(s)
	}
	register(d)

	for _, oid := range []OID{Unknown, PgNodeTree, AclItem, RefCursor} {
		register(characters(oid, 0, anyString))
	}

	d = characters(JSONPath, 0, anyString)
	d.text.parse = func(f Format, _ Type, s string) (Value, error) { return f.parseJSONPath(s) }
	d.binary, d.Samples = versioned(Format{}.parseJSONPath), []string{"$", `$."a"[*]`}
	register(d)

	d = characters(JSON, 0, parseJSON)
	d.JSON, d.Traits, d.Samples = JSONInline, Portable, []string{`"a"`, "[]", `{"b":1, "a": 2}`}
	register(d)

	d = characters(JSONB, 0, parseJSONB)
	d.JSON, d.Traits, d.binary = JSONInline, Portable, versioned(parseJSONB)
	d.text.parse = func(f Format, _ Type, s string) (Value, error) { return parseJSONBWithin(s, f.Growth) }
	d.order = &order{sortKey: func(s string) string { return borrow(appendJSONBKey(nil, s)) }, delimited: true}
	d.Samples = []string{`"a"`, "9", "10.50", "true", "[1, null]", `{"a": 2, "b": 1.50}`}
	register(d)

	register(Descriptor{OID: Bytea, Kind: KindBytes, JSON: JSONString, Traits: native,
		text:   textCodec{func(_ Format, _ Type, s string) (Value, error) { return parseBytea(s) }, appendBytea},
		binary: rawBinary(KindBytes), arrow: arrowAs(arrow.BinaryTypes.Binary), Samples: []string{`\x`, `\x00`, `\x0000`, `\x00ff`, `\x22`, `\xff`}})
}

// characters describes a type whose value is the text that parse returns.
func characters(oid OID, traits Traits, parse func(s string) (Value, error)) Descriptor {
	return Descriptor{OID: oid, Kind: KindText, JSON: JSONString, Traits: traits | TextKey,
		text:   plainText(parse, func(dst []byte, v Value) []byte { return append(dst, v.s...) }),
		binary: binaryCodec{func(_ Type, b []byte) (Value, error) { return parse(string(b)) }, appendRaw},
		arrow:  arrowText, Samples: []string{"", "\t", `"quoted"`, "NULL", `a,b\`, "{x}", "ä€"}}
}

func anyString(s string) (Value, error) {
	if err := checkUTF8(s); err != nil {
		return Null, err
	}
	return NewText(s), nil
}

// clip63 cuts a valid text to the length of a name. It leaves an invalid one for the caller to refuse.
func clip63(s string) string {
	if len(s) > 63 && checkUTF8(s) == nil {
		return Clip(s, 63)
	}
	return s
}

func parseChar(s string) (Value, error) {
	if err := checkUTF8(s); err != nil {
		return Null, err
	}
	isOctalEscape := len(s) == 4 && s[0] == '\\' && isOctal(s[1], '3') && isOctal(s[2], '7') && isOctal(s[3], '7') // \000 to \377
	if isOctalEscape {
		return NewText(string([]byte{(s[1]-'0')<<6 | (s[2]-'0')<<3 | (s[3] - '0')})), nil
	}
	return NewText(s[:min(len(s), 1)]), nil
}

func appendChar(dst []byte, v Value) []byte {
	if len(v.s) == 1 && v.s[0] >= 0x80 {
		return appendOctal(dst, v.s)
	}
	return append(dst, v.s...)
}

func receiveChar(_ Type, b []byte) (Value, error) {
	return NewText(strings.TrimSuffix(string(b), "\x00")), nil
}

func sendChar(dst []byte, _ Type, v Value) []byte {
	if v.s == "" {
		return append(dst, 0)
	}
	return append(dst, v.s...)
}

func parseJSON(s string) (Value, error) {
	if err := checkUTF8(s); err != nil {
		return Null, err
	}
	return NewText(s), CheckJSON(s)
}

func parseJSONB(s string) (Value, error) { return parseJSONBWithin(s, nil) }

func parseJSONBWithin(s string, g *Growth) (Value, error) {
	if err := checkUTF8(s); err != nil {
		return Null, err
	}
	n, err := normalizeJSONB(s, g)
	if err != nil {
		return Null, err
	}
	return NewText(n), nil
}

// versioned makes a binary codec of the byte 1 and the text form.
func versioned(parse func(s string) (Value, error)) binaryCodec {
	return binaryCodec{
		func(t Type, b []byte) (Value, error) {
			if len(b) == 0 || b[0] != 1 {
				return Null, errs.SQL(codes.InvalidBinaryRepresentation, "unsupported %s version number", t)
			}
			return parse(string(b[1:]))
		},
		func(dst []byte, _ Type, v Value) []byte { return append(append(dst, 1), v.s...) },
	}
}

func appendBytea(f Format, dst []byte, _ Type, v Value) []byte {
	if f.Style.EscapedBytes {
		return appendOctal(dst, v.s)
	}
	return appendHex(append(dst, '\\', 'x'), v.s)
}

func lengthName(t Type) string {
	name := "character varying"
	if t.OID == BPChar {
		name = "character"
	}
	if n, ok := t.Length(); ok {
		return fmt.Sprintf("%s(%d)", name, n)
	}
	return name
}
