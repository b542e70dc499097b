package expr

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// bitFuncs are the functions of bit strings (PostgreSQL 9.6). A value holds its bits as a text of the digits 0 and 1. The [2:] leaves out
// min and max, which PostgreSQL does not have for bit strings.
var bitFuncs = slices.Concat(bytewiseDefs("bit")[2:], bytewiseDefs("varbit")[2:], []def{
	{"&(bit,bit) bit", 0, combineBits("AND", func(a, b byte) byte { return a & b })},
	{"|(bit,bit) bit", 0, combineBits("OR", func(a, b byte) byte { return a | b })},
	{"#(bit,bit) bit", 0, combineBits("XOR", func(a, b byte) byte { return a ^ b })},
	{"~(-,bit) bit", 0, func(v row.Value) (row.Value, error) {
		return row.NewBits(strings.Map(func(c rune) rune { return c ^ 1 }, v.Str())), nil
	}},
	{"<<(bit,int4) bit", 0, func(v, n row.Value) (row.Value, error) { return shiftBits(v.Str(), int(n.Int())), nil }},
	{">>(bit,int4) bit", 0, func(v, n row.Value) (row.Value, error) { return shiftBits(v.Str(), -int(n.Int())), nil }},
	{"||(varbit,varbit) varbit", 0, concatBits},
	{"length(bit) int4", 0, countDigits},
	{"bit_length(bit) int4", 0, countDigits},
	{"get_bit(bit,int4) int4", 0, getDigit},
	{"set_bit(bit,int4,int4) bit", 0, setDigit},
})

// xid8Funcs are the functions of 64-bit transaction ids.
var xid8Funcs = append(bytewiseDefs("xid8"),
	def{"xid(xid8) xid", 0, func(v row.Value) (row.Value, error) { return row.NewInt(int64(uint32(v.XID8()))), nil }},
	def{"pg_current_xact_id() xid8", stable, func(ctx *Ctx, args []row.Value) (row.Value, error) {
		id, err := transactionID(ctx, args)
		return row.NewXID8(uint64(id.Int())), err
	}})

func countDigits(v row.Value) (row.Value, error) { return row.NewInt(int64(len(v.Str()))), nil }

func concatBits(a, b row.Value) (row.Value, error) {
	if len(a.Str())+len(b.Str()) > row.MaxBits {
		return row.Null, errs.SQL(codes.ProgramLimitExceeded, "bit string length exceeds the maximum allowed (%d)", row.MaxBits)
	}
	return row.NewBits(a.Str() + b.Str()), nil
}

func combineBits(name string, combine func(a, b byte) byte) func(a, b row.Value) (row.Value, error) {
	return func(a, b row.Value) (row.Value, error) {
		if len(a.Str()) != len(b.Str()) {
			return row.Null, errs.SQL(codes.StringDataLengthMismatch, "cannot %s bit strings of different sizes", name)
		}
		digits := []byte(a.Str())
		for i := range digits {
			digits[i] = '0' | combine(digits[i], b.Str()[i])
		}
		return row.NewBits(string(digits)), nil
	}
}

func shiftBits(digits string, left int) row.Value {
	n := min(max(left, -left), len(digits))
	if left < 0 {
		return row.NewBits(strings.Repeat("0", n) + digits[:len(digits)-n])
	}
	return row.NewBits(digits[n:] + strings.Repeat("0", n))
}

func getDigit(v, at row.Value) (row.Value, error) {
	if at.Int() < 0 || at.Int() >= int64(len(v.Str())) {
		return row.Null, errs.SQL("2202E", "bit index %d out of valid range (0..%d)", at.Int(), len(v.Str())-1)
	}
	return row.NewInt(int64(v.Str()[at.Int()] & 1)), nil
}

func setDigit(args []row.Value) (row.Value, error) {
	if _, err := getDigit(args[0], args[1]); err != nil {
		return row.Null, err
	}
	if args[2].Int()&^1 != 0 {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "new bit must be 0 or 1")
	}
	digits := []byte(args[0].Str())
	digits[args[1].Int()] = '0' + byte(args[2].Int())
	return row.NewBits(string(digits)), nil
}

// bitCast returns the cast between a bit string and an integer in two's complement, or nil for other types.
func bitCast(from, to row.Type) CastFunc {
	width := map[row.OID]int{row.Int4: 32, row.Int8: 64}
	switch {
	case to.OID == row.Bit && width[from.OID] > 0:
		return pure(func(v row.Value) (row.Value, error) {
			digits := make([]byte, max(to.TypMod(), 1))
			for i := range digits {
				digits[i] = '0' + byte(v.Int()>>(len(digits)-1-i)&1)
			}
			return row.NewBits(string(digits)), nil
		})
	case from.OID == row.Bit && width[to.OID] > 0:
		return pure(func(v row.Value) (row.Value, error) {
			if len(v.Str()) > width[to.OID] {
				return row.Null, errs.SQL(codes.NumericValueOutOfRange, "%s out of range", to)
			}
			n, err := strconv.ParseUint("0"+v.Str(), 2, 64)
			unused := 64 - width[to.OID]
			return row.NewInt(int64(n) << unused >> unused), err
		})
	}
	return nil
}
