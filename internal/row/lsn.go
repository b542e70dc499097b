package row

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

// LSN is pg_lsn, a place in a log (PostgreSQL 8.20). It is not Portable: subscriptions have always stored it as text.
const LSN OID = 3220

func init() {
	register(Descriptor{OID: LSN, Kind: KindExtended, JSON: JSONString, Traits: TextKey, arrow: arrowText,
		Samples:  []string{"0/0", "0/9", "0/10", "0/FFFFFFFF", "1/0", "16/B374D848", "FFFFFFFF/FFFFFFFF"},
		text:     plainText(parseLSN, func(dst []byte, v Value) []byte { return fmt.Appendf(dst, "%X/%X", v.LSN()>>32, uint32(v.LSN())) }),
		binary:   binaryCodec{func(_ Type, b []byte) (Value, error) { return NewLSN(binary.BigEndian.Uint64(b)), nil }, appendRaw},
		extended: &extension{LSN, func(s string) bool { return len(s) == 8 }}})
}

// NewLSN makes a pg_lsn.
func NewLSN(n uint64) Value {
	return Value{kind: KindExtended, a: int32(LSN), s: string(binary.BigEndian.AppendUint64(nil, n))}
}

// LSN is the value of a pg_lsn.
func (v Value) LSN() uint64 { return binary.BigEndian.Uint64([]byte(v.s)) }

func parseLSN(s string) (Value, error) {
	high, low, _ := strings.Cut(s, "/")
	var n uint64
	for _, digits := range []string{high, low} {
		half, err := strconv.ParseUint(digits, 16, 32)
		if err != nil || len(digits) > 8 {
			return Null, syntaxError("pg_lsn", s)
		}
		n = n<<32 | half
	}
	return NewLSN(n), nil
}
