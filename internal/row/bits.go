package row

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// The bit string types (PostgreSQL 8.10). A value is its binary digits, one byte each.
const (
	Bit    OID = 1560
	VarBit OID = 1562
)

// MaxBits bounds the declared length of a bit string.
const MaxBits = 10 << 20

func init() {
	d := Descriptor{OID: Bit, Kind: KindExtended, JSON: JSONString, Traits: TextKey, arrow: arrowText,
		text: plainText(parseBits, func(dst []byte, v Value) []byte { return append(dst, v.s...) }), binary: binaryCodec{receiveBits, sendBits},
		modifier: &modifier{bitsModifier, bitsName, applyBitLength}, Samples: []string{"0", "1"},
		extended: &extension{Bit, func(s string) bool { return strings.Trim(s, "01") == "" }}}
	register(d)
	d.OID, d.sqlName, d.Samples = VarBit, "bit varying", []string{"", "0", "00", "011111111", "1", "10100101"}
	register(d)
}

// NewBits makes a bit string of the digits 0 and 1.
func NewBits(digits string) Value { return Value{kind: KindExtended, a: int32(Bit), s: digits} }

func parseBits(s string) (Value, error) {
	if s != "" && s[0]|0x20 == 'x' {
		var digits []byte
		for _, c := range s[1:] {
			n, err := strconv.ParseUint(string(c), 16, 4)
			if err != nil {
				return Null, errs.SQL(codes.InvalidTextRepresentation, "\"%c\" is not a valid hexadecimal digit", c)
			}
			digits = fmt.Appendf(digits, "%04b", n)
		}
		return NewBits(string(digits)), nil
	}
	if s != "" && s[0]|0x20 == 'b' {
		s = s[1:]
	}
	if rest := strings.TrimLeft(s, "01"); rest != "" {
		return Null, errs.SQL(codes.InvalidTextRepresentation, "\"%.1s\" is not a valid binary digit", rest)
	}
	return NewBits(s), nil
}

func sendBits(dst []byte, _ Type, v Value) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(v.s)))
	for i := range len(v.s) {
		if i%8 == 0 {
			dst = append(dst, 0)
		}
		dst[len(dst)-1] |= v.s[i] & 1 << (7 - i%8)
	}
	return dst
}

func receiveBits(t Type, b []byte) (Value, error) {
	if len(b) < 4 || (int(binary.BigEndian.Uint32(b))+7)/8 != len(b)-4 {
		return Null, badBinary(t)
	}
	digits := make([]byte, binary.BigEndian.Uint32(b))
	for i := range digits {
		digits[i] = '0' + b[4+i/8]>>(7-i%8)&1
	}
	return NewBits(string(digits)), nil
}

func bitsModifier(oid OID, mods []int32) (Type, error) {
	if len(mods) != 1 || mods[0] < 1 || mods[0] > MaxBits {
		return Type{}, errs.SQL(codes.InvalidParameterValue, "length for type %s must be between 1 and %d", T(oid), MaxBits)
	}
	return T(oid).WithTypMod(mods[0]), nil
}

func bitsName(t Type) string { return fmt.Sprintf("%s(%d)", t.WithoutMod(), t.TypMod()) }

func applyBitLength(t Type, v Value, explicitCast bool) (Value, error) {
	switch n := int(t.TypMod()); {
	case len(v.s) == n, len(v.s) < n && t.OID == VarBit:
		return v, nil
	case explicitCast:
		return NewBits(v.s[:min(n, len(v.s))] + strings.Repeat("0", max(0, n-len(v.s)))), nil
	case t.OID == VarBit:
		return Null, errs.SQL(codes.StringDataRightTruncation, "bit string too long for type %s", t)
	}
	return Null, errs.SQL(codes.StringDataLengthMismatch, "bit string length %d does not match type %s", len(v.s), t)
}
