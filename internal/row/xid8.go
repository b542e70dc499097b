package row

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// XID8 is a transaction id of 64 bits without a sign.
const XID8 OID = 5069

func init() {
	register(Descriptor{OID: XID8, Kind: KindExtended, JSON: JSONString, Traits: TextKey, arrow: arrowText,
		text:     plainText(parseXID8, func(dst []byte, v Value) []byte { return strconv.AppendUint(dst, v.XID8(), 10) }),
		binary:   binaryCodec{func(_ Type, b []byte) (Value, error) { return NewXID8(binary.BigEndian.Uint64(b)), nil }, appendRaw},
		extended: &extension{XID8, func(s string) bool { return len(s) == 8 }}, Samples: []string{"0", "9", "10", "18446744073709551615"}})
}

// NewXID8 makes an xid8.
func NewXID8(n uint64) Value {
	return Value{kind: KindExtended, a: int32(XID8), s: string(binary.BigEndian.AppendUint64(nil, n))}
}

// XID8 is the value of an xid8.
func (v Value) XID8() uint64 { return binary.BigEndian.Uint64([]byte(v.s)) }

func parseXID8(s string) (Value, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(s), 10, 64)
	if err != nil {
		return Null, errs.SQL(codes.InvalidTextRepresentation, "invalid input syntax for type xid8: \"%s\"", s)
	}
	return NewXID8(n), nil
}
