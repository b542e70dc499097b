package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

var variances = []string{"stddev", "stddev_samp", "stddev_pop", "variance", "var_samp", "var_pop"}

// HasMoments reports whether a call is a variance, a standard deviation or the average of intervals. The partial results of these are
// merged across shards, but not across the panes of a time window or between downsampling views.
func HasMoments(c plan.AggregateCall) bool {
	if c.Distinct || len(c.OrderBy) > 0 {
		return false
	}
	return slices.Contains(variances, c.Func.Name) || c.Func.Name == "avg" && c.Typ.OID == row.Interval
}

// splitMoments splits such a call into partial aggregates and a final expression. The state of a variance is the sum, the sum of squares
// and the count, in that order.
func splitMoments(c plan.AggregateCall) *staged {
	numeric, double, v := row.T(row.Numeric), row.T(row.Float8), c.Args[0]
	count := AggregateOf("count", c.Filter, v)
	sum := func(filter, e expr.Expr) plan.AggregateCall { return AggregateOf("sum", filter, e) }
	variance := func(state []expr.Expr) expr.Expr {
		args := []expr.Expr{expr.Convert(state[2], row.T(row.Int8)), state[0], state[1]}
		return expr.Convert(&expr.Call{Func: expr.VarianceOfSums(c.Func.Name), Args: args, Typ: numeric}, c.Typ)
	}
	switch c.Typ.OID {
	case row.Interval:
		return newStaged(func(state []expr.Expr) expr.Expr { return expr.Apply("/", state[0], expr.Convert(state[1], double)) }, sum(c.Filter, v), count)
	case row.Numeric:
		v = expr.Convert(v, numeric)
		return newStaged(variance, sum(c.Filter, v), sum(c.Filter, expr.Apply("*", v, v)), count)
	}
	// A sum of squares in floating point would lose precision through cancellation. So each shard returns its mean and variance, from which
	// the sums are computed in exact arithmetic.
	s := newStaged(nil, AggregateOf("avg", c.Filter, v), AggregateOf("var_pop", c.Filter, v), count)
	s.merge = func(state []expr.Expr) *staged {
		exact := func(e expr.Expr) expr.Expr {
			return &expr.Call{Func: expr.ExactNumeric, Args: []expr.Expr{e}, Typ: numeric}
		}
		n, mean := expr.Convert(state[2], numeric), exact(state[0])
		square := expr.Apply("+", exact(state[1]), expr.Apply("*", mean, mean))
		return newStaged(variance, sum(nil, expr.Apply("*", n, mean)), sum(nil, expr.Apply("*", n, square)), sum(nil, state[2]))
	}
	return s
}
