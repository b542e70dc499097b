package plan

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// These functions write the time windows tumble, hop and cumulate with ordinary operators. Each adds the columns window_start and
// window_end to its input. Lengths of time are in microseconds.

// Hop repeats each row for each window that holds its time.
func Hop(n Node, ts expr.Expr, slide, size int64) Node {
	t, width := row.T(ts.Type().OID), len(n.Columns())
	starts := &expr.Call{Func: expr.HopStarts, Args: []expr.Expr{ts, expr.Bigint(slide), expr.Bigint(size)}, Typ: t}
	n = &ProjectSet{Output: WithColumn(n, "window_start", t), Input: n, Exprs: append(Identity(n), starts)}
	start := Identity(n)[width]
	return WithBounds(n, width, start, ShiftedBy(start, size))
}

// Cumulate repeats each row for each window that holds its time. The windows of one bucket of length size share their start, and end after
// each step.
func Cumulate(n Node, ts expr.Expr, step, size int64) Node {
	t, width := row.T(ts.Type().OID), len(n.Columns())
	ends := &expr.Call{Func: expr.CumulateEnds, Args: []expr.Expr{ts, expr.Bigint(step), expr.Bigint(size)}, Typ: t}
	n = &ProjectSet{Output: WithColumn(n, "window_end", t), Input: n, Exprs: append(Identity(n), ends)}
	return WithBounds(n, width, BucketStart(size, ts), Identity(n)[width])
}

// WithBounds returns the first columns of n, window_start and window_end.
func WithBounds(n Node, width int, start, end expr.Expr) Node {
	cols := append(slices.Clone(n.Columns()[:width]), Column{Name: "window_start", Type: start.Type()}, Column{Name: "window_end", Type: end.Type()})
	return &Project{Output: Output{cols}, Input: n, Exprs: append(Identity(n)[:width], start, end), Bounds: true}
}

// BucketStart returns the start of the bucket of a fixed width that contains ts.
func BucketStart(micros int64, ts expr.Expr) expr.Expr {
	return expr.Apply("time_bucket", elapsed(micros), ts)
}

// ShiftedBy returns ts plus an elapsed time.
func ShiftedBy(ts expr.Expr, micros int64) expr.Expr { return expr.Apply("+", ts, elapsed(micros)) }

// elapsed is an interval without days, so that daylight saving does not change its length.
func elapsed(micros int64) expr.Expr {
	return &expr.Const{Value: row.NewInterval(0, 0, micros), Typ: row.T(row.Interval)}
}
