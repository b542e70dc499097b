package row

import (
	"math"
	"strconv"
)

// AppendPlainJSON appends the JSON of the commonest values as jsonrow writes it, and reports false for all other values. It reads the value in
// place, because passing a Value through the general codecs costs more than writing its digits.
func AppendPlainJSON(dst []byte, oid OID, v *Value) (_ []byte, ok bool) {
	switch {
	case v.kind == KindInt && (oid == Int4 || oid == Int8):
		return strconv.AppendInt(dst, v.n, 10), true
	case v.kind == KindText && (oid == Text || oid == VarChar || oid == BPChar):
		return AppendJSONString(dst, v.s), true
	case v.kind == KindNumeric && oid == Numeric && v.s == "":
		return v.AppendNumeric(dst), true
	case v.kind == KindDate && oid == Date:
		return append(appendDate(append(dst, '"'), v.n), '"'), true
	case v.kind == KindFloat && oid == Float8:
		x := math.Float64frombits(uint64(v.n))
		if !(math.Abs(x) < 1e15) {
			break
		}
		if n := int64(x); n != 0 && float64(n) == x {
			return strconv.AppendInt(dst, n, 10), true
		}
		return appendFloat(dst, x, 64, 15), true
	}
	return dst, false
}
