package vector

import (
	"cmp"
	"math"
	"math/bits"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// This file computes sums, differences, products and comparisons of SQL numerics in 64-bit integers. A row whose values do not fit falls
// back to arbitrary precision.

// decimal represents the SQL numeric coef * 10^-scale. A NaN, an infinity, or a number whose coefficient exceeds 64 bits cannot be
// represented this way. Its scale is then the constant wide, and the number itself is at the same index of vec.values.
type decimal struct {
	coef  int64
	scale int32
}

const wide = -1

var powersOfTen = [...]int64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18}

// maxLoopScale is the largest scale of a product that is computed in 64 bits. It is far below the scale at which numeric multiplication
// rounds, so the fast path never has to round.
const maxLoopScale = 1000

func (v *vec) setNumeric(i int, x row.Value) {
	if coef, scale, ok := x.Numeric(); ok {
		v.decimals[i] = decimal{coef, scale}
		return
	}
	if v.values == nil {
		v.values = make([]row.Value, len(v.decimals))
	}
	v.decimals[i], v.values[i] = decimal{scale: wide}, x
}

// numeric returns entry i of a vector of numerics, which must not be NULL. i is an index into the stored entries, so the caller must already
// have applied v.mask to the row number.
func (v *vec) numeric(i int) row.Value {
	if d := v.decimals[i]; d.scale != wide {
		return row.NewNumeric(d.coef, d.scale)
	}
	return v.values[i]
}

// numericsFromArrow reads a column of numerics, which Arrow holds as decimals or as text.
func numericsFromArrow(a arrow.Array, n int, t row.Type) *vec {
	v := newVec(numerics, n)
	// texts is nil for a column of Arrow decimals. row.FromArrow converts those, as well as NULLs and any text that fails to parse here.
	texts, _ := a.(*array.String)
	for i := range n {
		if texts != nil && !a.IsNull(i) {
			if x, err := row.NumericFromString(texts.Value(i)); err == nil {
				v.setNumeric(i, x)
				continue
			}
		}
		v.set(i, row.FromArrow(a, i, t))
	}
	return v
}

// numericTexts returns the buffers of an Arrow string column that has the numerics as text. The vector must have no NULLs.
func (v *vec) numericTexts() []*memory.Buffer {
	ends, data := make([]int32, len(v.decimals)+1), make([]byte, 0, numericBytes*len(v.decimals))
	for i := range v.decimals {
		data = v.numeric(i).AppendNumeric(data)
		ends[i+1] = int32(len(data))
	}
	return []*memory.Buffer{nil, memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(ends)), memory.NewBufferBytes(data)}
}

// numericBytes is the approximate size of a numeric in an Arrow column.
const numericBytes = 16

// multiply returns a product, and whether it is within ±MaxInt64.
func multiply(x, y int64) (int64, bool) {
	hi, lo := bits.Mul64(uint64(max(x, -x)), uint64(max(y, -y)))
	return x * y, hi == 0 && lo <= math.MaxInt64
}

// aligned rescales two decimals to the greater of their scales, and returns their coefficients. ok is false if a coefficient does not fit
// into 64 bits.
func aligned(a, b decimal) (x, y int64, ok bool) {
	switch d := int(a.scale - b.scale); {
	case d == 0:
		return a.coef, b.coef, true
	case d > 0 && d < len(powersOfTen):
		y, ok = multiply(b.coef, powersOfTen[d])
		return a.coef, y, ok
	case d < 0 && -d < len(powersOfTen):
		x, ok = multiply(a.coef, powersOfTen[-d])
	}
	return x, b.coef, ok
}

// decimalStep computes an operator for one row, from two decimals whose coefficients fit into 64 bits, and stores the result in entry i of
// out. It returns false if 64 bits are not enough for the computation.
type decimalStep func(out *vec, i int, a, b decimal) bool

func decimalSum(operator func(x, y int64) (int64, bool)) decimalStep {
	return func(out *vec, i int, a, b decimal) bool {
		x, y, fit := aligned(a, b)
		z, ok := operator(x, y)
		out.decimals[i] = decimal{z, max(a.scale, b.scale)}
		return fit && ok
	}
}

func decimalProduct(out *vec, i int, a, b decimal) bool {
	z, ok := multiply(a.coef, b.coef)
	out.decimals[i] = decimal{z, a.scale + b.scale}
	return ok && a.scale+b.scale <= maxLoopScale
}

func decimalComparison(accept [3]bool) decimalStep {
	return func(out *vec, i int, a, b decimal) bool {
		x, y, ok := aligned(a, b)
		out.bools[i] = accept[cmp.Compare(x, y)+1]
		return ok
	}
}

// decimalSteps maps each operator on two numerics that has a fast path in 64 bits to that fast path.
var decimalSteps = func() map[string]decimalStep {
	steps := map[string]decimalStep{"+": decimalSum(intOperators["+"]), "-": decimalSum(intOperators["-"]), "*": decimalProduct}
	for name, accept := range comparisons {
		steps[name] = decimalComparison(accept)
	}
	return steps
}()

// compileDecimal returns a node that computes an operator on numerics by calling step for each row. A row whose values do not fit into 64
// bits falls back to the operator's ordinary implementation, which has arbitrary precision.
func (p *Program) compileDecimal(e *expr.Call, step decimalStep) (node, error) {
	call, err := p.bind(e)
	if err != nil {
		return nil, err
	}
	return func(b *batch, active []bool) (*vec, error) {
		args, out, err := call.arguments(b, active)
		if err != nil {
			return nil, err
		}
		l, r := args[0], args[1]
		for i := range b.n {
			if active != nil && !active[i] || out.isNull(i) {
				continue
			}
			if x, y := l.decimals[i&l.mask], r.decimals[i&r.mask]; x.scale == wide || y.scale == wide || !step(out, i, x, y) {
				if err := call.row(b, args, out, i); err != nil {
					return nil, err
				}
			}
		}
		return out, nil
	}, nil
}

// compileIntegerToNumeric compiles the cast of an integer to a numeric without a declared precision, which cannot fail.
func (p *Program) compileIntegerToNumeric(e *expr.Cast) (node, error) {
	// This flag affects only the hash of the plan, and must keep its value so that existing checkpoints match (see Program.Fast).
	p.fast = false
	return p.unary(e, e.Arg, numerics, func(out, a *vec, _ func(int) bool, n int) int {
		for i := range n {
			out.decimals[i].coef = a.ints[i&a.mask]
		}
		return -1
	})
}
