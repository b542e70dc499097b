package row

import (
	"encoding/hex"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"
)

func init() {
	register(Descriptor{OID: UUID, Kind: KindUUID, JSON: JSONString, Traits: native&^ArrowOrder | TextKey,
		text: plainText(parseUUID, appendUUID), binary: rawBinary(KindUUID), arrow: arrowAs(&arrow.FixedSizeBinaryType{ByteWidth: 16}),
		Samples: []string{"00000000-0000-0000-0000-000000000000", "7b225678-9abc-def0-1234-56789abcdef0", "ffffffff-ffff-ffff-ffff-ffffffffffff"}})
}

// NewUUID makes a uuid.
func NewUUID(b [16]byte) Value { return Value{kind: KindUUID, s: string(b[:])} }

// UUID is the value of a KindUUID.
func (v Value) UUID() (b [16]byte) {
	copy(b[:], v.s)
	return b
}

func parseUUID(s string) (Value, error) {
	var u [16]byte
	t := s
	if len(t) == 36 && t[8] == '-' && t[13] == '-' && t[18] == '-' && t[23] == '-' {
		var compact [32]byte
		copy(compact[:8], t[:8])
		copy(compact[8:], t[9:13])
		copy(compact[12:], t[14:18])
		copy(compact[16:], t[19:23])
		copy(compact[20:], t[24:])
		if _, err := hex.Decode(u[:], compact[:]); err == nil {
			return NewUUID(u), nil
		}
		return Null, syntaxError("uuid", s)
	}
	braces := strings.HasPrefix(t, "{")
	t = strings.TrimPrefix(t, "{")
	i := 0
	for n := range 16 {
		if len(t)-i < 2 {
			return Null, syntaxError("uuid", s)
		}
		hi, ok1 := nibble(t[i])
		lo, ok2 := nibble(t[i+1])
		if !ok1 || !ok2 {
			return Null, syntaxError("uuid", s)
		}
		u[n] = hi<<4 | lo
		i += 2
		if n%2 == 1 && n < 15 && i < len(t) && t[i] == '-' {
			i++
		}
	}
	if braces && !(i < len(t) && t[i] == '}') {
		return Null, syntaxError("uuid", s)
	}
	if braces {
		i++
	}
	if i != len(t) {
		return Null, syntaxError("uuid", s)
	}
	return NewUUID(u), nil
}

func appendUUID(dst []byte, v Value) []byte {
	s := v.s
	for i := range len(s) {
		if i == 4 || i == 6 || i == 8 || i == 10 {
			dst = append(dst, '-')
		}
		dst = append(dst, hexDigits[s[i]>>4], hexDigits[s[i]&15])
	}
	return dst
}
