package vector

import (
	"math"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// This file has the specialized loops, each of which computes one operator for a whole column: comparison, arithmetic, casts, time truncation
// and IN. The methods binary and unary wrap most loops into nodes. Those loops construct no errors. They return the index of the first row
// that fails, and batch.fault gets the error by evaluating that row with the ordinary row-by-row evaluator.

// compileFast returns a node that computes e with a loop specialized for its operator and types, or nil if there is no such loop.
func (p *Program) compileFast(e expr.Expr) (node, error) {
	switch e := e.(type) {
	case *expr.Call:
		// The map borrowing lists text functions whose arguments need no copy. All other loops for calls need a strict function of two
		// arguments.
		if borrowing[e.Func.Name] && e.Func.Strict {
			return p.compileBorrowing(e)
		}
		if e.VariadicArray || !e.Func.Strict || len(e.Args) != 2 {
			return nil, nil
		}
		l, r := e.Args[0].Type(), e.Args[1].Type()
		if step := decimalSteps[e.Func.Name]; step != nil && formOf(l) == numerics && formOf(r) == numerics {
			return p.compileDecimal(e, step)
		}
		if test, ok := comparisons[e.Func.Name]; ok && comparable(l, r) {
			return p.binary(e, compareLoop(formOf(l), test))
		}
		if loop, ok := arithmeticLoop(e, l, r); ok {
			return p.binary(e, loop)
		}
		if micros, ok := shiftOf(e); ok {
			return p.compileShift(e, micros)
		}
		return p.compileTruncation(e)
	case *expr.Cast:
		return p.compileCast(e)
	case *expr.AnyAll:
		return p.compileIn(e)
	}
	return nil, nil
}

// binaryLoop computes an operator with two arguments for a whole column. The function run fills the n rows of out from a and b, except the
// rows for which skip returns true. It returns the index of the first row that fails, or -1. form is the representation of the result.
type binaryLoop struct {
	form form
	run  func(out, a, b *vec, skip func(i int) bool, n int) int
	// safe is set if the loop cannot fail. It then computes every row, even one with a NULL argument, and gets no skip function.
	safe bool
}

// binary returns a node that computes both arguments of e, and then runs the loop over them. A row's result is NULL if either argument is
// NULL.
func (p *Program) binary(e *expr.Call, loop binaryLoop) (node, error) {
	l, err := p.compile(e.Args[0])
	if err != nil {
		return nil, err
	}
	r, err := p.compile(e.Args[1])
	if err != nil {
		return nil, err
	}
	return func(b *batch, active []bool) (*vec, error) {
		x, err := l(b, active)
		if err != nil {
			return nil, err
		}
		y, err := r(b, active)
		if err != nil {
			return nil, err
		}
		out := newVec(loop.form, b.n)
		out.null = bothNulls(x, y, b.n)
		var skip func(i int) bool
		if !loop.safe && (active != nil || out.null != nil) {
			skip = func(i int) bool { return active != nil && !active[i] || out.null != nil && out.null[i] }
		}
		if i := loop.run(out, x, y, skip, b.n); i >= 0 {
			return nil, b.fault(e, p.types, i)
		}
		return out, nil
	}, nil
}

func bothNulls(x, y *vec, n int) []bool {
	if x.null == nil && y.null == nil {
		return nil
	}
	null := make([]bool, n)
	for i := range null {
		null[i] = x.isNull(i) || y.isNull(i)
	}
	return null
}

// comparisons maps each operator to its result when the left side is less than, equal to, and greater than the right side.
var comparisons = map[string][3]bool{"=": {false, true, false}, "<>": {true, false, true}, "<": {true, false, false},
	"<=": {true, true, false}, ">": {false, false, true}, ">=": {false, true, true}}

// comparable reports whether SQL values of the two types can be compared by directly comparing the Go values that their vectors hold.
func comparable(l, r row.Type) bool {
	f := formOf(l)
	if f != formOf(r) || f == values || f == numerics {
		return false
	}
	if f == ints { // Dates and times are also held as int64, but in different units, so their types must be equal.
		areIntegers := width(l.OID) > 0 && width(r.OID) > 0
		return areIntegers || l.OID == r.OID
	}
	return true
}

// compareLoop returns the loop that compares two vectors of the representation f. accept has the operator's result for each outcome: index 0
// for less, 1 for equal and 2 for greater.
func compareLoop(f form, accept [3]bool) binaryLoop {
	l := binaryLoop{form: bools, safe: true}
	switch f {
	case ints:
		l.run = func(out, a, b *vec, _ func(int) bool, n int) int {
			for i := range out.bools[:n] { // The index into accept is computed, so that no branch depends on the values.
				x, y := a.ints[i&a.mask], b.ints[i&b.mask]
				out.bools[i] = accept[bit(x >= y)+bit(x > y)]
			}
			return -1
		}
	case texts:
		l.run = func(out, a, b *vec, _ func(int) bool, n int) int {
			if accept[0] == accept[2] { // The operator is = or <>, which needs only a test for equality.
				for i := range out.bools[:n] {
					out.bools[i] = (a.texts[i&a.mask] == b.texts[i&b.mask]) == accept[1]
				}
				return -1
			}
			compareTexts(out.bools[:n], a.texts, b.texts, a.mask, b.mask, accept)
			return -1
		}
	case floats:
		l.run = func(out, a, b *vec, _ func(int) bool, n int) int {
			for i := range n {
				out.bools[i] = accept[row.CompareFloat(a.floats[i&a.mask], b.floats[i&b.mask])+1]
			}
			return -1
		}
	default:
		l.run = func(out, a, b *vec, _ func(int) bool, n int) int {
			for i := range n {
				x, y := a.bools[i&a.mask], b.bools[i&b.mask]
				out.bools[i] = accept[1+bit(x)-bit(y)]
			}
			return -1
		}
	}
	return l
}

// bit converts b to 0 or 1. The Go compiler generates no branch for it.
func bit(b bool) (n uint8) {
	if b {
		n = 1
	}
	return n
}

func compareTexts(out []bool, a, b []string, am, bm int, accept [3]bool) {
	for i := range out {
		x, y := a[i&am], b[i&bm]
		switch {
		case x < y:
			out[i] = accept[0]
		case x > y:
			out[i] = accept[2]
		default:
			out[i] = accept[1]
		}
	}
}

// arithmeticLoop returns the loop for +, -, *, / and % on integers, and for the first four on floats.
func arithmeticLoop(e *expr.Call, l, r row.Type) (loop binaryLoop, ok bool) {
	if bits := width(e.Func.Ret); bits > 0 && width(l.OID) > 0 && width(r.OID) > 0 {
		f, ok := intOperators[e.Func.Name]
		if e.Func.Name == "mod" {
			f, ok = intOperators["%"], true
		}
		return binaryLoop{form: ints, run: intLoop(f, bits)}, ok
	}
	if formOf(l) == floats && formOf(r) == floats && (e.Func.Ret == row.Float4 || e.Func.Ret == row.Float8) {
		f, ok := floatOperators[e.Func.Name]
		return binaryLoop{form: floats, run: floatLoop(f, e.Func.Ret == row.Float4)}, ok
	}
	return binaryLoop{}, false
}

// width returns the number of bits of an integer type, or 0 for any other type.
func width(t row.OID) uint {
	switch t {
	case row.Int2:
		return 16
	case row.Int4:
		return 32
	case row.Int8:
		return 64
	}
	return 0
}

// intOperators return the result in 64 bits, and false on overflow or division by zero.
var intOperators = map[string]func(x, y int64) (int64, bool){
	// A sum has overflowed if its sign differs from the signs of both operands. A difference has overflowed if the operands have different
	// signs, and its own sign differs from that of x.
	"+": func(x, y int64) (int64, bool) { s := x + y; return s, (x^s)&(y^s) >= 0 },
	"-": func(x, y int64) (int64, bool) { d := x - y; return d, (x^y)&(x^d) >= 0 },
	"*": func(x, y int64) (int64, bool) {
		p := x * y
		return p, x == 0 || p/x == y && !(x == -1 && y == math.MinInt64)
	},
	"/": func(x, y int64) (int64, bool) {
		if y == 0 || y == -1 && x == math.MinInt64 {
			return 0, false
		}
		return x / y, true
	},
	"%": func(x, y int64) (int64, bool) {
		if y == 0 {
			return 0, false
		}
		if y == -1 {
			return 0, true
		}
		return x % y, true
	},
}

// intLoop returns the loop that applies the integer operator f. bits is the width of the result's SQL type. A result fits that type if
// shifting it left by the unused bits, and back again, leaves it unchanged.
func intLoop(f func(x, y int64) (int64, bool), bits uint) func(out, a, b *vec, skip func(int) bool, n int) int {
	return func(out, a, b *vec, skip func(int) bool, n int) int {
		for i := range n {
			if skip != nil && skip(i) {
				continue
			}
			z, ok := f(a.ints[i&a.mask], b.ints[i&b.mask])
			if !ok || z<<(64-bits)>>(64-bits) != z {
				return i
			}
			out.ints[i] = z
		}
		return -1
	}
}

// floatOperators has the arithmetic operators on floats. Each returns its result z, and whether the arguments make an infinite result (inf)
// or a zero result (zero) legitimate. Any other infinite result is an overflow, and any other zero is an underflow, both of which are errors
// in SQL.
var floatOperators = map[string]func(x, y float64) (z float64, inf, zero bool){
	"+": func(x, y float64) (float64, bool, bool) { return x + y, isInf(x, y), true },
	"-": func(x, y float64) (float64, bool, bool) { return x - y, isInf(x, y), true },
	"*": func(x, y float64) (float64, bool, bool) { return x * y, isInf(x, y), x == 0 || y == 0 },
	"/": func(x, y float64) (float64, bool, bool) {
		// Division by zero returns a zero that is not legitimate, so the loop reports the row as failed.
		if y == 0 && !math.IsNaN(x) {
			return 0, false, false
		}
		return x / y, isInf(x, y), x == 0 || math.IsInf(y, 0)
	},
}

func isInf(x, y float64) bool { return math.IsInf(x, 0) || math.IsInf(y, 0) }

func floatLoop(f func(x, y float64) (float64, bool, bool), single bool) func(out, a, b *vec, skip func(int) bool, n int) int {
	return func(out, a, b *vec, skip func(int) bool, n int) int {
		for i := range n {
			if skip != nil && skip(i) {
				continue
			}
			z, inf, zero := f(a.floats[i&a.mask], b.floats[i&b.mask])
			if single {
				z = float64(float32(z))
			}
			if !inf && math.IsInf(z, 0) || !zero && z == 0 {
				return i
			}
			out.floats[i] = z
		}
		return -1
	}
}

// unary returns a node that computes the expression e from its single argument arg, by calling run on the whole column. f is the
// representation of the result. run returns the index of the first row that fails, or -1.
func (p *Program) unary(e, arg expr.Expr, f form, run func(out, a *vec, skip func(i int) bool, n int) int) (node, error) {
	n, err := p.compile(arg)
	if err != nil {
		return nil, err
	}
	return func(b *batch, active []bool) (*vec, error) {
		x, err := n(b, active)
		if err != nil {
			return nil, err
		}
		out := newVec(f, b.n)
		// The empty vector has no NULLs, so this copies the NULLs of x.
		out.null = bothNulls(x, &vec{}, b.n)
		skip := func(i int) bool { return active != nil && !active[i] || out.null != nil && out.null[i] }
		if i := run(out, x, skip, b.n); i >= 0 {
			return nil, b.fault(e, p.types, i)
		}
		return out, nil
	}, nil
}

// compileCast returns a specialized loop for a cast from an integer to an integer, float8 or unconstrained numeric, or from float4 to float8.
// It returns nil for any other cast.
func (p *Program) compileCast(e *expr.Cast) (node, error) {
	from, to := width(e.Arg.Type().OID), width(e.To.OID)
	switch {
	case from > 0 && to > 0:
		return p.unary(e, e.Arg, ints, func(out, a *vec, skip func(int) bool, n int) int {
			for i := range n {
				z := a.ints[i&a.mask]
				// A value fits the target type if shifting it left by the unused bits, and back again, leaves it unchanged.
				if z<<(64-to)>>(64-to) != z && !skip(i) {
					return i
				}
				out.ints[i] = z
			}
			return -1
		})
	case from > 0 && e.To.OID == row.Numeric && e.To.Mod == 0:
		return p.compileIntegerToNumeric(e)
	case from > 0 && e.To.OID == row.Float8:
		return p.unary(e, e.Arg, floats, func(out, a *vec, _ func(int) bool, n int) int {
			for i := range n {
				out.floats[i] = float64(a.ints[i&a.mask])
			}
			return -1
		})
	case e.Arg.Type().OID == row.Float4 && e.To.OID == row.Float8:
		return p.unary(e, e.Arg, floats, func(out, a *vec, _ func(int) bool, n int) int {
			for i := range n {
				out.floats[i] = a.floats[i&a.mask]
			}
			return -1
		})
	}
	return nil, nil
}

// A timestamp within ±safeTime microseconds, shifted by less than ±safeShift microseconds, is always within the range of timestamps. Such a
// sum needs no check for overflow.
const safeTime, safeShift = 2e17, 1e15

// shiftOf recognizes a timestamp plus or minus a constant interval without days or months, and returns the microseconds that the call adds.
// The bounds of time windows are computed by such calls.
func shiftOf(e *expr.Call) (micros int64, ok bool) {
	c, ok := e.Args[1].(*expr.Const)
	sign, typ := map[string]int64{"+": 1, "-": -1}[e.Func.Name], e.Args[0].Type().OID
	isConstantInterval := ok && c.Typ.OID == row.Interval && !c.Value.IsNull()
	isTimestamp := typ == row.Timestamp || typ == row.TimestampTZ
	if sign == 0 || !isTimestamp || !isConstantInterval {
		return 0, false
	}
	months, days, micros := c.Value.Interval()
	return sign * micros, months == 0 && days == 0 && -safeShift < micros && micros < safeShift
}

// compileShift returns a loop that adds micros to a timestamp. Extreme timestamps, such as the infinities, go to the operator's ordinary
// implementation.
func (p *Program) compileShift(e *expr.Call, micros int64) (node, error) {
	call, err := p.bind(e)
	if err != nil {
		return nil, err
	}
	return func(b *batch, active []bool) (*vec, error) {
		args, out, err := call.arguments(b, active)
		for i := 0; i < b.n && err == nil; i++ {
			if t := args[0].ints[i&args[0].mask]; -safeTime < t && t < safeTime {
				out.ints[i] = t + micros
			} else if (active == nil || active[i]) && !out.isNull(i) {
				err = call.row(b, args, out, i)
			}
		}
		return out, err
	}, nil
}

// compileTruncation returns a specialized loop that rounds timestamps down to a multiple of a constant duration. That covers time_bucket, and
// date_trunc of a timestamp without time zone to a day or less. It returns nil for any other call.
func (p *Program) compileTruncation(e *expr.Call) (node, error) {
	c, ok := e.Args[0].(*expr.Const)
	typ := e.Args[1].Type().OID
	ignoresZone := typ == row.Timestamp || typ == row.TimestampTZ && e.Func.Name == "time_bucket"
	if !ok || c.Value.IsNull() || !ignoresZone {
		return nil, nil
	}
	var step, origin int64
	switch e.Func.Name {
	case "date_trunc":
		step = truncations[c.Value.Str()]
	case "time_bucket":
		months, days, micros := c.Value.Interval()
		// A month has no fixed length, and the upper limits keep the sum from overflowing. For such intervals step stays 0, and there is no loop.
		if months == 0 && days >= 0 && days < 1e6 && micros >= 0 && micros < 1e6*microsPerDay {
			step = int64(days)*microsPerDay + micros
		}
		origin = row.DateFromCivil(2000, 1, 3) * microsPerDay // the default origin of time_bucket, a Monday
	}
	if step <= 0 {
		return nil, nil
	}
	return p.unary(e, e.Args[1], ints, func(out, a *vec, skip func(int) bool, n int) int {
		for i := range n {
			t := a.ints[i&a.mask]
			if t == math.MaxInt64 || t == math.MinInt64 { // These values represent the infinite timestamps, which stay unchanged.
				out.ints[i] = t
				continue
			}
			d := (t - origin) % step
			if d < 0 {
				d += step
			}
			if t-d < leastTimestamp && !skip(i) {
				return i
			}
			out.ints[i] = t - d
		}
		return -1
	})
}

const (
	microsPerSecond = int64(1_000_000)
	microsPerDay    = 86400 * microsPerSecond
	leastTimestamp  = -210_866_803_200_000_000 // 4714-11-24 BC, PostgreSQL's first day
)

var truncations = map[string]int64{"second": microsPerSecond, "minute": 60 * microsPerSecond, "hour": 3600 * microsPerSecond, "day": microsPerDay}

// compileIn returns a specialized loop for "x = ANY (constants)", which is how IN is represented, if x is text or is held as an integer. It
// returns nil for any other form.
func (p *Program) compileIn(e *expr.AnyAll) (node, error) {
	list, ok := e.Array.(*expr.Array)
	f := formOf(e.Left.Type())
	isInList := ok && !list.Nested && !e.All && e.Op.Name == "="
	if !isInList || f != ints && f != texts {
		return nil, nil
	}
	numbers, strings := map[int64]bool{}, map[string]bool{}
	for _, x := range list.Elems {
		c, ok := x.(*expr.Const)
		if !ok || c.Value.IsNull() || !comparable(e.Left.Type(), c.Typ) {
			return nil, nil
		}
		// Both sets are filled, but the loop reads only the one that matches the representation f.
		numbers[c.Value.Int()], strings[c.Value.Str()] = true, true
	}
	return p.unary(e, e.Left, bools, func(out, a *vec, _ func(int) bool, n int) int {
		for i := range n {
			if f == ints {
				out.bools[i] = numbers[a.ints[i&a.mask]]
			} else {
				out.bools[i] = strings[a.texts[i&a.mask]]
			}
		}
		return -1
	})
}
