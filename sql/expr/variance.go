package expr

import (
	"math"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// VarianceOfSums returns a function that computes the aggregate of a name, such as stddev_pop, from the count, the sum and the sum of squares
// of its values. SQL cannot call it.
func VarianceOfSums(name string) *Func {
	return &Func{Name: name + "_of_sums", Volat: Immutable, Strict: true, Eval: func(ctx *Ctx, args []row.Value) (row.Value, error) {
		m := numericMoments{n: args[0].Int(), sum: args[1], sum2: args[2], nan: !finite(args[1]) || !finite(args[2]),
			samp: !strings.HasSuffix(name, "pop"), root: strings.HasPrefix(name, "stddev")}
		return m.Result(ctx)
	}}
}

// ExactNumeric converts a double to a numeric with all its digits. The cast keeps only 15.
var ExactNumeric = &Func{Name: "exact_numeric", Volat: Immutable, Strict: true, Eval: func(_ *Ctx, args []row.Value) (row.Value, error) {
	if f := args[0].Float(); !math.IsNaN(f) && !math.IsInf(f, 0) {
		return row.ParseStored(row.T(row.Numeric), strconv.FormatFloat(f, 'e', 24, 64))
	}
	return row.NumericNaN, nil
}}
