package expr

import (
	"math"
	"math/big"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/row"
)

// maxExponent bounds the argument of the exponential function, as in PostgreSQL. It keeps every call here well below a second.
const maxExponent = 6000

var (
	numericZero, numericOne = row.NewNumeric(0, 0), row.NewNumeric(1, 0)

	errZeroPower    = sqlError(codes.InvalidArgumentForPowerFunction, "zero raised to a negative power is undefined")
	errComplexPower = sqlError(codes.InvalidArgumentForPowerFunction, "a negative number raised to a non-integer power yields a complex result")
)

// precisionFor is the bits for so many decimal digits, with room for rounding errors.
func precisionFor(digits int) uint { return uint(max(digits, 0))*10/3 + 128 }

func floatOf(v row.Value, precision uint) *big.Float {
	n, scale := bigOf(v)
	f := new(big.Float).SetPrec(precision).SetInt(n)
	return f.Quo(f, new(big.Float).SetInt(tenTo(scale)))
}

// fromFloat rounds half away from zero.
func fromFloat(f *big.Float, scale int32) (row.Value, error) {
	f.Mul(f, new(big.Float).SetInt(tenTo(scale)))
	n, _ := f.Add(f, big.NewFloat(float64(f.Sign())/2)).Int(nil)
	return fromBig(n, scale)
}

// negligible reports whether a term of a series no longer changes the sum.
func negligible(term, sum *big.Float) bool {
	return term.Sign() == 0 || term.MantExp(nil) < sum.MantExp(nil)-int(sum.Prec())
}

// bigExp sums the series of a small fraction of x, and squares the result back.
func bigExp(x *big.Float) *big.Float {
	halvings := max(x.MantExp(nil)+int(math.Sqrt(float64(x.Prec()))), 0)
	small := new(big.Float).SetMantExp(x, -halvings)
	sum := big.NewFloat(1).SetPrec(x.Prec() + uint(halvings))
	for term, n := new(big.Float).Copy(sum), 1.0; !negligible(term, sum); n++ {
		sum.Add(sum, term.Quo(term.Mul(term, small), big.NewFloat(n)))
	}
	for range halvings {
		sum.Mul(sum, sum)
	}
	return sum
}

// bigLn takes roots until v is near 1, where the series of the inverse hyperbolic tangent converges quickly.
func bigLn(v row.Value, digits int) *big.Float {
	x, one := floatOf(v, precisionFor(digits+max(-lnWeight(v), 0))), big.NewFloat(1)
	z, roots := new(big.Float).Sub(x, one), 0
	for ; z.Sign() != 0 && z.MantExp(nil) > -6; roots++ {
		z.Sub(x.Sqrt(x), one)
	}
	z.Quo(z, x.Add(x, one)).SetPrec(precisionFor(digits))
	sum, square, term := new(big.Float).Copy(z), new(big.Float).Mul(z, z), new(big.Float)
	for n := 3.0; !negligible(z, sum); n += 2 {
		sum.Add(sum, term.Quo(z.Mul(z, square), big.NewFloat(n)))
	}
	return sum.SetMantExp(sum, roots+1)
}

func numericSqrt(a row.Value) (row.Value, error) {
	if a.IsNaN() || a.IsInf() > 0 {
		return a, nil
	}
	if numericSign(a) < 0 {
		return row.Null, sqlError(codes.InvalidArgumentForPowerFunction, "cannot take square root of a negative number")
	}
	weight, _ := nbase(a)
	sweight := weight*4/2 + 1
	if weight < 0 {
		sweight = 1 - (1-weight*4)/2
	}
	return sqrtTo(a, clampScale(minSignificantDigits-int32(sweight), a.Scale()))
}

// sqrtTo is the root of a number that is not negative, rounded half away from zero at scale.
func sqrtTo(a row.Value, scale int32) (row.Value, error) {
	n, s := bigOf(a)
	// One digit more than shown, to round half away from zero.
	shift := 2*(scale+1) - s
	if shift >= 0 {
		n.Mul(n, tenTo(shift))
	} else {
		n.Quo(n, tenTo(-shift))
	}
	n.Sqrt(n)
	v, err := fromBig(n, scale+1)
	if err != nil {
		return row.Null, err
	}
	return row.RoundNumeric(v, scale), nil
}

func numericExp(a row.Value) (row.Value, error) {
	x := a.NumericFloat()
	switch {
	case a.IsNaN() || a.IsInf() > 0:
		return a, nil
	case a.IsInf() < 0:
		return numericZero, nil
	case x >= maxExponent:
		return row.Null, errNumericRange
	case x <= -maxExponent:
		return row.NewNumeric(0, maxDisplayScale), nil
	}
	weight := int32(x * math.Log10E)
	scale := clampScale(minSignificantDigits-weight, a.Scale())
	return fromFloat(bigExp(floatOf(a, precisionFor(int(scale+weight)))), scale)
}

// lnWeight is PostgreSQL's estimate_ln_dweight: the decimal weight of ln(v).
func lnWeight(v row.Value) int {
	if numericSign(v) <= 0 {
		return 0
	}
	f := v.NumericFloat()
	if f >= 0.9 && f <= 1.1 {
		x, _ := numericSub(v, row.NewNumeric(1, 0))
		if numericSign(x) == 0 {
			return 0
		}
		w, d := nbase(x)
		return w*4 + int(math.Log10(float64(d)))
	}
	n, scale := bigOf(v)
	text := n.String()
	lead := text[:min(len(text), 8)]
	digits := 0.0
	for _, c := range lead {
		digits = digits*10 + float64(c-'0')
	}
	ln := math.Log(digits) + float64(len(text)-len(lead)-int(scale))*2.302585092994046
	return int(math.Log10(math.Abs(ln)))
}

func logDomain(a row.Value) error {
	switch numericSign(a) {
	case 0:
		return sqlError(codes.InvalidArgumentForLogarithm, "cannot take logarithm of zero")
	case -1:
		return sqlError(codes.InvalidArgumentForLogarithm, "cannot take logarithm of a negative number")
	}
	return nil
}

func lnFloat(v row.Value) float64 {
	n, scale := bigOf(v)
	text := n.Abs(n).String()
	lead := text[:min(len(text), 17)]
	f := 0.0
	for _, c := range lead {
		f = f*10 + float64(c-'0')
	}
	return math.Log(f) + float64(len(text)-len(lead)-int(scale))*math.Ln10
}

func numericLn(a row.Value) (row.Value, error) {
	if err := logDomain(a); err != nil || !finite(a) {
		return a, err
	}
	scale := clampScale(int32(minSignificantDigits-lnWeight(a)), a.Scale())
	return fromFloat(bigLn(a, int(scale)), scale)
}

func numericLog10(a row.Value) (row.Value, error) { return numericLog(row.NewNumeric(10, 0), a) }

func numericLog(base, a row.Value) (row.Value, error) {
	if base.IsNaN() || a.IsNaN() {
		return row.NumericNaN, nil
	}
	err := logDomain(base)
	if err == nil {
		err = logDomain(a)
	}
	switch {
	case err != nil:
		return row.Null, err
	case !finite(base) && !finite(a):
		return row.NumericNaN, nil
	case !finite(base):
		return numericZero, nil
	case !finite(a):
		return row.NumericInf, nil
	case row.Compare(base, numericOne) == 0:
		return row.Null, errDivision
	}
	weight := lnWeight(a) - lnWeight(base)
	scale := clampScale(int32(minSignificantDigits-weight), base.Scale(), a.Scale())
	ln := bigLn(a, int(scale)+weight)
	return fromFloat(ln.Quo(ln, bigLn(base, int(scale)+weight)), scale)
}

func numericPower(a, b row.Value) (row.Value, error) {
	// An infinite exponent counts as an even number.
	whole, rest := new(big.Int), new(big.Int)
	if finite(b) {
		n, scale := bigOf(b)
		whole.QuoRem(n, tenTo(scale), rest)
	}
	size, err := numericAbs(a)
	switch {
	case err != nil:
		return row.Null, err
	case numericSign(a) == 0 && numericSign(b) < 0:
		return row.Null, errZeroPower
	case numericSign(a) < 0 && rest.Sign() != 0:
		return row.Null, errComplexPower
	case !finite(a) || !finite(b):
		x, y := a.NumericFloat(), b.NumericFloat()
		if finite(a) { // only its side of 1 matters
			x = surrogate(a) * math.Pow(2, float64(row.Compare(size, numericOne)))
		} else if finite(b) { // only its sign and parity matter
			y = surrogate(b) * float64(2-whole.Bit(0))
		}
		return special(math.Pow(x, y)), nil
	case rest.Sign() == 0 && whole.IsInt64() && whole.Int64() == int64(int32(whole.Int64())):
		return numericPowerInt(a, whole.Int64())
	case numericSign(a) == 0:
		return row.NewNumeric(0, minSignificantDigits), nil
	}
	// PostgreSQL chooses the scale by an estimate of eight digits.
	places := int32(min(max(8-lnWeight(size), 0), maxResultScale))
	estimate, _ := fromFloat(bigLn(size, 0), places)
	if estimate, err = numericMul(estimate, b); err != nil {
		return row.Null, err
	}
	x := row.RoundNumeric(estimate, places).NumericFloat()
	if x >= maxExponent {
		return row.Null, errNumericRange
	} else if x <= -maxExponent {
		return row.NewNumeric(0, maxDisplayScale), nil
	}
	weight := int32(x * math.Log10E)
	scale := clampScale(minSignificantDigits-weight, a.Scale(), b.Scale())
	ln := bigLn(size, int(scale+weight))
	power := bigExp(ln.Mul(ln, floatOf(b, ln.Prec())))
	if numericSign(a) < 0 && whole.Bit(0) == 1 {
		power.Neg(power)
	}
	return fromFloat(power, scale)
}

// numericPowerInt is exact before it rounds, where that takes few digits.
func numericPowerInt(a row.Value, exp int64) (row.Value, error) {
	scale := clampScale(minSignificantDigits, a.Scale())
	if exp == 0 {
		return row.RoundNumeric(numericOne, scale), nil
	}
	digits := math.Inf(-1)
	if numericSign(a) != 0 {
		digits = float64(exp) * lnFloat(a) * math.Log10E
	}
	if digits > 131072 {
		return row.Null, errNumericRange
	} else if digits+1 < -float64(scale) {
		return row.RoundNumeric(numericZero, scale), nil
	}
	times := int64(magnitude(exp))
	if n, s := bigOf(a); max(int64(n.BitLen()), 3*int64(s))*times <= 60_000 {
		top, bottom := n.Exp(n, big.NewInt(times), nil), tenTo(s*int32(times))
		if exp < 0 {
			top, bottom = bottom, top
		}
		return fromBig(bigDivide(top, bottom, scale), scale)
	}
	x := floatOf(a, precisionFor(int(scale)+int(digits)))
	power := big.NewFloat(1).SetPrec(x.Prec())
	if exp < 0 {
		x.Quo(power, x)
	}
	for ; times > 0; times /= 2 {
		if times%2 == 1 {
			power.Mul(power, x)
		}
		x.Mul(x, x)
	}
	return fromFloat(power, scale)
}
