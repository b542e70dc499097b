package row

import (
	"strconv"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// A value of type tid is its block's number, shifted left by 16, and its offset.

func init() {
	text := plainText(parseTID, appendTID)
	text.parse = func(f Format, _ Type, s string) (Value, error) {
		// DuckDB sends a ctid in quotes, which PostgreSQL ignores. A record in the log (Former or Released) with such quotes must stay
		// rejected in every replay.
		if !f.Former && !f.Released {
			s = strings.Trim(s, "'")
		}
		return parseTID(s)
	}
	register(Descriptor{OID: TID, Kind: KindInt, JSON: JSONString, text: text, binary: bigEndian(48, false),
		arrow: arrowAs(arrow.PrimitiveTypes.Int64), Samples: []string{"(0,0)", "(0,65535)", "(4294967295,1)"}})
}

func appendTID(dst []byte, v Value) []byte {
	n := v.n
	dst = strconv.AppendInt(append(dst, '('), n>>16, 10)
	return append(strconv.AppendInt(append(dst, ','), n&0xffff, 10), ')')
}

func parseTID(s string) (Value, error) {
	inner, open := strings.CutPrefix(strings.TrimSpace(s), "(")
	inner, closed := strings.CutSuffix(inner, ")")
	first, second, comma := strings.Cut(inner, ",")
	block, err1 := strconv.ParseUint(strings.TrimSpace(first), 10, 32)
	offset, err2 := strconv.ParseUint(strings.TrimSpace(second), 10, 16)
	if !open || !closed || !comma || err1 != nil || err2 != nil {
		return Null, errs.SQL(codes.InvalidTextRepresentation, "invalid input syntax for type tid: \"%s\"", s)
	}
	return NewInt(int64(block)<<16 | int64(offset)), nil
}
