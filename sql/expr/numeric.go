package expr

import (
	"math"
	"math/big"
	"math/bits"

	"github.com/cockroachdb/apd/v3"

	"github.com/miracledb/miracledb/internal/row"
)

// PostgreSQL's limits on the scale of computed numerics (numeric.h).
const (
	minSignificantDigits = 16
	maxDisplayScale      = 1000
	maxResultScale       = 16383
)

// bigOf is v's coefficient and scale; v is finite.
func bigOf(v row.Value) (*big.Int, int32) {
	if c, s, ok := v.Numeric(); ok {
		return big.NewInt(c), s
	}
	var d apd.Decimal
	v.Decimal(&d)
	n := d.Coeff.MathBigInt()
	if d.Negative {
		n.Neg(n)
	}
	return n, -d.Exponent
}

func fromBig(n *big.Int, scale int32) (row.Value, error) {
	if n.IsInt64() && scale >= 0 {
		return row.NewNumeric(n.Int64(), scale), nil
	}
	var d apd.Decimal
	d.Coeff.SetMathBigInt(new(big.Int).Abs(n))
	d.Negative = n.Sign() < 0
	d.Exponent = -scale
	return row.NumericFromDecimal(&d)
}

func tenTo(n int32) *big.Int {
	if half := n / 2; n >= 0 && int(n-half) < len(powersOf10) { // A power that fits in 128 bits, as an average needs, takes one multiplication.
		high, low := bits.Mul64(powersOf10[half], powersOf10[n-half])
		return new(big.Int).SetBits([]big.Word{big.Word(low), big.Word(high)})
	}
	return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil)
}

func finite(v row.Value) bool { return !v.IsNaN() && v.IsInf() == 0 }

// surrogate returns the float that stands for v in an operation with NaN or an infinity. Of a finite v only the sign matters there.
func surrogate(v row.Value) float64 {
	if finite(v) {
		return float64(numericSign(v))
	}
	return v.NumericFloat()
}

// special converts the result of an operation on surrogates to a numeric. PostgreSQL's numeric treats NaN and infinities as floats do.
func special(f float64) row.Value {
	switch {
	case math.IsNaN(f):
		return row.NumericNaN
	case math.IsInf(f, 1):
		return row.NumericInf
	case math.IsInf(f, -1):
		return row.NumericNegInf
	}
	return row.NewNumeric(int64(f), 0)
}

func numericAdd(a, b row.Value) (row.Value, error) {
	if x, xs, ok := a.Numeric(); ok {
		if y, ys, ok := b.Numeric(); ok {
			if xs < ys {
				x, xs, y, ys = y, ys, x, xs
			}
			for ; ok && ys < xs; ys++ {
				y, ok = mul64(y, 10)
			}
			if s := x + y; ok && (x^s)&(y^s) >= 0 {
				return row.NewNumeric(s, xs), nil
			}
		}
	}
	if !finite(a) || !finite(b) {
		return special(surrogate(a) + surrogate(b)), nil
	}
	x, y, scale := aligned(a, b)
	return fromBig(x.Add(x, y), scale)
}

// aligned returns the coefficients of a and b at their greater scale.
func aligned(a, b row.Value) (x, y *big.Int, scale int32) {
	x, xs := bigOf(a)
	y, ys := bigOf(b)
	switch {
	case xs < ys:
		x.Mul(x, tenTo(ys-xs))
	case ys < xs:
		y.Mul(y, tenTo(xs-ys))
	}
	return x, y, max(xs, ys)
}

func numericSub(a, b row.Value) (row.Value, error) {
	n, err := numericNeg(b)
	if err != nil {
		return row.Null, err
	}
	return numericAdd(a, n)
}

func numericNeg(a row.Value) (row.Value, error) {
	if n, s, ok := a.Numeric(); ok && n != math.MinInt64 {
		return row.NewNumeric(-n, s), nil
	}
	if !finite(a) {
		return special(-surrogate(a)), nil
	}
	n, s := bigOf(a)
	return fromBig(n.Neg(n), s)
}

func numericAbs(a row.Value) (row.Value, error) {
	if numericSign(a) < 0 {
		return numericNeg(a)
	}
	return a, nil
}

func numericSign(a row.Value) int { return row.Compare(a, row.NewNumeric(0, 0)) }

func numericMul(a, b row.Value) (row.Value, error) {
	if x, xs, ok := a.Numeric(); ok {
		if y, ys, ok := b.Numeric(); ok && xs+ys <= maxResultScale {
			if p, ok := mul64(x, y); ok {
				return row.NewNumeric(p, xs+ys), nil
			}
		}
	}
	if !finite(a) || !finite(b) {
		return special(surrogate(a) * surrogate(b)), nil
	}
	x, xs := bigOf(a)
	y, ys := bigOf(b)
	x.Mul(x, y)
	if scale := xs + ys; scale > maxResultScale {
		v, err := fromBig(x, scale)
		if err != nil {
			return v, err
		}
		return row.RoundNumeric(v, maxResultScale), nil
	}
	return fromBig(x, xs+ys)
}

// nbase is the weight and value of the first base-10000 digit of a numeric, in which PostgreSQL counts scales; zero has
// weight 0 and digit 0.
func nbase(v row.Value) (weight int, digit int64) {
	if c, scale, ok := v.Numeric(); ok && scale >= 0 {
		return nbaseSmall(magnitude(c), int(scale))
	}
	n, scale := bigOf(v)
	if n.Sign() == 0 {
		return 0, 0
	}
	text := n.Abs(n).String()
	exponent := len(text) - 1 - int(scale) // of the first decimal digit
	weight = floorDiv(exponent, 4)
	width := exponent - 4*weight + 1 // decimal digits in the first group
	for i := range width {
		digit *= 10
		if i < len(text) {
			digit += int64(text[i] - '0')
		}
	}
	return weight, digit
}

// nbaseSmall is nbase of n * 10^-scale.
func nbaseSmall(n uint64, scale int) (weight int, digit int64) {
	if n == 0 {
		return 0, 0
	}
	digits := decimalDigits(n)
	exponent := digits - 1 - scale
	weight = floorDiv(exponent, 4)
	width := exponent - 4*weight + 1
	if width <= digits {
		return weight, int64(n / powersOf10[digits-width])
	}
	return weight, int64(n * powersOf10[width-digits])
}

// powersOf10 are those that fit in 64 bits.
var powersOf10 = func() (p [20]uint64) {
	p[0] = 1
	for i := 1; i < len(p); i++ {
		p[i] = p[i-1] * 10
	}
	return p
}()

func decimalDigits(n uint64) int {
	d := bits.Len64(n) * 1233 >> 12 // 1233/4096 approximates log10(2), so d is the count or one less.
	if d < len(powersOf10) && n >= powersOf10[d] {
		d++
	}
	return d
}

func floorDiv(a, b int) int {
	q := a / b
	if a%b != 0 && (a < 0) != (b < 0) {
		q--
	}
	return q
}

// divScale is PostgreSQL's select_div_scale.
func divScale(a, b row.Value) int32 {
	aw, ad := nbase(a)
	bw, bd := nbase(b)
	q := aw - bw
	if ad <= bd {
		q--
	}
	return clampScale(minSignificantDigits-int32(q)*4, a.Scale(), b.Scale())
}

func clampScale(scale int32, atLeast ...int32) int32 {
	for _, s := range atLeast {
		scale = max(scale, s)
	}
	return min(max(scale, 0), maxDisplayScale)
}

func numericDiv(a, b row.Value) (row.Value, error) {
	if a.IsNaN() || b.IsNaN() {
		return row.NumericNaN, nil
	}
	if numericSign(b) == 0 {
		return row.Null, errDivision
	}
	if !finite(a) || !finite(b) {
		return special(surrogate(a) / surrogate(b)), nil
	}
	return divideTo(a, b, divScale(a, b))
}

// divideTo divides, rounding half away from zero at scale.
func divideTo(a, b row.Value, scale int32) (row.Value, error) {
	if v, ok := divideSmall(a, b, scale); ok {
		return v, nil
	}
	x, xs := bigOf(a)
	y, ys := bigOf(b)
	return fromBig(bigDivide(x, y, scale+ys-xs), scale)
}

// bigDivide is x * 10^shift / y, rounded half away from zero.
func bigDivide(x, y *big.Int, shift int32) *big.Int {
	if shift >= 0 {
		x.Mul(x, tenTo(shift))
	} else {
		y.Mul(y, tenTo(-shift))
	}
	neg := (x.Sign() < 0) != (y.Sign() < 0)
	x.Abs(x)
	y.Abs(y)
	q, r := new(big.Int).QuoRem(x, y, new(big.Int))
	if r.Lsh(r, 1).CmpAbs(y) >= 0 {
		q.Add(q, big.NewInt(1))
	}
	if neg {
		q.Neg(q)
	}
	return q
}

// divideSmall is divideTo in 128 bits, where they are enough: an average takes 20 ns and not 1 µs.
func divideSmall(a, b row.Value, scale int32) (row.Value, bool) {
	const wordDigits = 19
	x, xs, ok := a.Numeric()
	y, ys, fine := b.Numeric()
	shift := scale + ys - xs
	if !ok || !fine || shift < 0 || shift > 2*wordDigits || scale < 0 || y == 0 {
		return row.Null, false
	}
	hi, lo := bits.Mul64(magnitude(x), powersOf10[min(shift, wordDigits)])
	if shift > wordDigits {
		if hi > 0 && bits.Len64(hi)+bits.Len64(powersOf10[shift-wordDigits]) > 63 {
			return row.Null, false
		}
		var carry uint64
		carry, lo = bits.Mul64(lo, powersOf10[shift-wordDigits])
		hi = hi*powersOf10[shift-wordDigits] + carry
	}
	d := magnitude(y)
	high := hi / d
	low, rest := bits.Div64(hi%d, lo, d)
	if rest >= d-rest {
		var carry uint64
		low, carry = bits.Add64(low, 1, 0)
		high += carry
	}
	return row.NewWideNumeric((x < 0) != (y < 0), high, low, scale)
}

// numericQuotient is div(): the quotient truncated to an integer.
func numericQuotient(a, b row.Value) (row.Value, error) {
	if a.IsNaN() || b.IsNaN() {
		return row.NumericNaN, nil
	}
	if numericSign(b) == 0 {
		return row.Null, errDivision
	}
	if !finite(a) || !finite(b) {
		return special(math.Trunc(surrogate(a) / surrogate(b))), nil
	}
	x, y, _ := aligned(a, b)
	return fromBig(x.Quo(x, y), 0)
}

func numericMod(a, b row.Value) (row.Value, error) {
	if a.IsNaN() || b.IsNaN() {
		return row.NumericNaN, nil
	}
	if numericSign(b) == 0 {
		return row.Null, errDivision
	}
	if !finite(a) {
		return row.NumericNaN, nil
	}
	if !finite(b) {
		return a, nil
	}
	x, y, scale := aligned(a, b)
	return fromBig(x.Rem(x, y), scale)
}
