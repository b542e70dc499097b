package elementary

import "math"

// wide is a double-double number: the sum hi + lo, where lo is below the last digit of hi. It has about twice the precision of a float64.
// The conversions float64(a * b) in this file keep the compiler from fusing a multiplication with an addition, as it does on some machines.
type wide struct{ hi, lo float64 }

var (
	wideLn2    = wide{0.6931471805599453, 2.3190468138462996e-17}
	wideLog10E = wide{0.4342944819032518, 1.098319650216765e-17}
	wideHalfPi = wide{1.5707963267948966, 6.123233995736766e-17}
)

// exactSum returns a + b with its rounding error (Knuth's TwoSum).
func exactSum(a, b float64) wide {
	sum := a + b
	part := sum - a
	return wide{sum, (a - (sum - part)) + (b - part)}
}

func (a wide) plus(b wide) wide {
	sum := exactSum(a.hi, b.hi)
	return exactSum(sum.hi, sum.lo+a.lo+b.lo)
}

func (a wide) minus(b wide) wide { return a.plus(wide{-b.hi, -b.lo}) }

func (a wide) times(b wide) wide {
	product := float64(a.hi * b.hi)
	return exactSum(product, math.FMA(a.hi, b.lo, math.FMA(a.lo, b.hi, math.FMA(a.hi, b.hi, -product))))
}

func (a wide) over(b wide) wide {
	quotient := a.hi / b.hi
	return exactSum(quotient, a.minus(b.times(wide{hi: quotient})).hi/b.hi)
}

// expm1 returns e^a - 1, for |a| below ln 2. It sums the Taylor series of a small fraction of a, and then squares the result back.
func (a wide) expm1() wide {
	const halvings = 8
	r := wide{a.hi / (1 << halvings), a.lo / (1 << halvings)}
	tail := 0.0
	for _, factorial := range [...]float64{40320, 5040, 720, 120, 24, 6} {
		tail = math.FMA(tail, r.hi, 1/factorial)
	}
	sum := r.plus(r.times(r).times(exactSum(0.5, float64(tail*r.hi))))
	for range halvings {
		sum = sum.times(sum).plus(wide{2 * sum.hi, 2 * sum.lo})
	}
	return sum
}

func (a wide) exp() float64 {
	if !(math.Abs(a.hi) < 800) {
		return math.Exp(a.hi)
	}
	twos := math.Round(a.hi * math.Log2E)
	return math.Ldexp(a.minus(wideLn2.times(wide{hi: twos})).expm1().plus(wide{hi: 1}).hi, int(twos))
}

// wideLog improves Go's logarithm of a positive finite number by one step of Newton's method.
func wideLog(x float64) wide {
	m, twos := math.Frexp(x)
	if m < math.Sqrt2/2 {
		m, twos = 2*m, twos-1
	}
	guess := wide{hi: math.Log(m)}
	return exactSum(guess.hi, wide{hi: m - 1}.minus(guess.expm1()).hi/m).plus(wideLn2.times(wide{hi: float64(twos)}))
}

func ordinary(x float64) bool { return x != 0 && math.Abs(x) <= math.MaxFloat64 }

// Exp returns e to the power x.
func Exp(x float64) float64 { return wide{hi: x}.exp() }

func Log(x float64) float64 {
	if !ordinary(x) {
		return math.Log(x)
	}
	return wideLog(x).hi
}

func Log10(x float64) float64 {
	if !ordinary(x) {
		return math.Log(x)
	}
	return wideLog(x).times(wideLog10E).hi
}

// Pow takes a negative base only with a whole exponent.
func Pow(x, y float64) float64 {
	isUsualExponent := math.Abs(y) < 1e300 // NaN fails this test too.
	isSimpleExponent := y == 0 || y == 1 || y == 2 || y == -1 || y == 0.5
	if !ordinary(x) || !isUsualExponent || isSimpleExponent {
		return math.Pow(x, y)
	}
	power := wideLog(math.Abs(x)).times(wide{hi: y}).exp()
	if x < 0 && math.Mod(y, 2) != 0 {
		return -power
	}
	return power
}

// maxAngle bounds the angles that wideSinCos reduces exactly enough.
const maxAngle = 1 << 20

// wideSinCos subtracts a whole number of quarter turns from x, sums the Taylor series of the rest, and rotates the result back.
func wideSinCos(x float64) (sin, cos wide) {
	const restOfHalfPi = -1.4973849048591698e-33
	quarters := wide{hi: math.Round(x / wideHalfPi.hi)}
	r := wide{hi: x}.minus(quarters.times(wide{hi: wideHalfPi.hi})).minus(quarters.times(wide{wideHalfPi.lo, restOfHalfPi}))
	square, one := r.times(r), wide{hi: 1}
	sin, cos = one, one
	for n := 20.0; n > 8; n -= 2 { // these terms are too small to need more than a float
		sin.hi, cos.hi = 1-float64(sin.hi*square.hi)/(n*(n+1)), 1-float64(cos.hi*square.hi)/(n*(n-1))
	}
	for n := 8.0; n > 0; n -= 2 {
		sin, cos = one.minus(sin.times(square).over(wide{hi: n * (n + 1)})), one.minus(cos.times(square).over(wide{hi: n * (n - 1)}))
	}
	sin = sin.times(r)
	for range int(quarters.hi) & 3 {
		sin, cos = cos, wide{-sin.hi, -sin.lo}
	}
	return sin, cos
}

// circular returns the function that applies of to an angle's sine and cosine. For tiny and huge angles it calls own, Go's function.
func circular(own func(float64) float64, of func(sin, cos wide) wide) func(float64) float64 {
	return func(x float64) float64 {
		if size := math.Abs(x); !(size > 1e-9 && size < maxAngle) {
			return own(x)
		}
		return of(wideSinCos(x)).hi
	}
}

var (
	Sin = circular(math.Sin, func(sin, _ wide) wide { return sin })
	Cos = circular(math.Cos, func(_, cos wide) wide { return cos })
	Tan = circular(math.Tan, wide.over)
)

// angleOf improves a guess of the angle of the point (x, y).
func angleOf(guess float64, y, x wide) float64 {
	if size := math.Abs(x.hi) + math.Abs(y.hi); !(size > 1e-100 && size < 1e100) || math.Abs(guess) < 1e-100 {
		return guess
	}
	sin, cos := wideSinCos(guess)
	return guess + y.times(cos).minus(x.times(sin)).hi/math.FMA(x.hi, cos.hi, y.hi*sin.hi)
}

func Atan2(y, x float64) float64 { return angleOf(math.Atan2(y, x), wide{hi: y}, wide{hi: x}) }
func Atan(x float64) float64     { return Atan2(x, 1) }

// otherSide is the root of 1 - x².
func otherSide(x float64) wide {
	square := exactSum(1, -x).times(exactSum(1, x))
	root := wide{hi: math.Sqrt(square.hi)}
	if root.hi > 0 {
		root.lo = square.minus(root.times(root)).hi / (2 * root.hi)
	}
	return root
}

func Asin(x float64) float64 { return angleOf(math.Asin(x), wide{hi: x}, otherSide(x)) }
func Acos(x float64) float64 { return angleOf(math.Acos(x), otherSide(x), wide{hi: x}) }

// Hyperbolic keeps sinh and cosh from overflowing where only the exponential function does.
func Hyperbolic(f func(float64) float64) func(float64) float64 {
	return func(x float64) float64 {
		if size := math.Abs(x); size > 22 && size < 800 {
			return math.Copysign(wide{hi: size}.minus(wideLn2).exp(), f(x))
		}
		return f(x)
	}
}

// quadrant folds degrees into [0, 90], and returns the signs of their sine and cosine.
func quadrant(degrees float64) (angle, sinSign, cosSign float64) {
	angle, sinSign, cosSign = math.Mod(degrees, 360), 1, 1
	if angle < 0 {
		angle, sinSign = -angle, -1
	}
	if angle > 180 {
		angle, sinSign = 360-angle, -sinSign
	}
	if angle > 90 {
		angle, cosSign = 180-angle, -1
	}
	return angle, sinSign, cosSign
}

// sineOf and cosineOf take degrees in [0, 90]. They are scaled to be exact at 30 and 60, as PostgreSQL's are.
func sineOf(angle float64) float64 {
	if angle <= 30 || angle != angle {
		return Sin(Radians(angle)) / Sin(Radians(30)) / 2
	}
	return cosineOf(90 - angle)
}

func cosineOf(angle float64) float64 {
	if angle <= 60 {
		return 1 - (1-Cos(Radians(angle)))/(1-Cos(Radians(60)))/2
	}
	return sineOf(90 - angle)
}

func SinDegrees(degrees float64) float64 {
	angle, sign, _ := quadrant(degrees)
	return sign * sineOf(angle)
}

func CosDegrees(degrees float64) float64 {
	angle, _, sign := quadrant(degrees)
	return sign * cosineOf(angle)
}

func TanDegrees(degrees float64) float64 {
	angle, sinSign, cosSign := quadrant(degrees)
	if tan := sinSign * cosSign * (sineOf(angle) / cosineOf(angle) / (sineOf(45) / cosineOf(45))); tan != 0 {
		return tan
	}
	return 0
}

func Radians(f float64) float64 { return f * (math.Pi / 180) }
