package bind

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file binds the time-series aggregates. given has the arguments of a call by the names of their parameters, and c.as resolves another
// function with the FILTER and OVER of that call.

// formula writes a function in terms of others, which every executor already has. It keeps the first error.
type formula struct {
	c   *calling
	err error
}

// call applies an aggregate with the FILTER and OVER of the function.
func (f *formula) call(name string, args ...expr.Expr) (e expr.Expr) {
	if f.err == nil {
		e, f.err = f.c.as(name, args...)
	}
	return e
}

func (f *formula) cast(e expr.Expr, to row.Type) expr.Expr {
	if f.err == nil {
		e, f.err = f.c.a.coerce(e, to, expr.Implicit, f.c.fc.Location, "argument of "+f.c.name)
	}
	return e
}

func (f *formula) operator(left expr.Expr, op string, right expr.Expr) expr.Expr {
	if f.err != nil {
		return nil
	}
	fn, to, result, err := expr.ResolveOperator(op, left.Type(), right.Type())
	if err != nil {
		f.err = f.c.a.at(f.c.fc.Location, err)
		return nil
	}
	return &expr.Call{Func: fn, Args: []expr.Expr{f.cast(left, to[0]), f.cast(right, to[1])}, Typ: result}
}

// movingAverage is avg over the frame ROWS n-1 PRECEDING. With strict, a frame of fewer than n values gives NULL.
func (c *calling) movingAverage(given map[string]expr.Expr) (expr.Expr, error) {
	if c.fc.Over == nil {
		return nil, c.errorf(codes.WrongObjectType, "window function moving_avg requires an OVER clause")
	}
	f := &formula{c: c, err: c.fixed(given, "n", "strict")}
	n := f.cast(given["n"], row.T(row.Int8))
	frame := plan.Frame{Mode: plan.Rows, Start: plan.Bound{Kind: plan.Preceding, Offset: f.operator(n, "-", expr.Bigint(1))}, End: plan.Bound{Kind: plan.CurrentRow}}
	mean, count := f.call("avg", given["value"]), f.call("count", given["value"])
	if f.err != nil {
		return nil, f.err
	}
	if k, ok := expr.Fold(n).(*expr.Const); ok && k.Value.Int() <= 0 {
		return nil, c.errorf(codes.InvalidParameterValue, "the number of rows of moving_avg must be greater than zero")
	}
	// A window without a frame clause has the frame RANGE UNBOUNDED PRECEDING.
	if !sameFrame(mean.(*windowRef).call.Frame, plan.Frame{End: plan.Bound{Kind: plan.CurrentRow}}) {
		return nil, c.errorf(codes.Windowing, "the window of moving_avg cannot have a frame clause")
	}
	mean.(*windowRef).call.Frame, count.(*windowRef).call.Frame = frame, frame
	if given["strict"] == nil {
		return mean, nil
	}
	enough := &expr.Or{Args: []expr.Expr{&expr.Not{Arg: f.cast(given["strict"], row.T(row.Bool))}, f.operator(count, "=", n)}}
	return expr.OnlyIf(enough, mean), f.err
}

// delta is the last value minus the first.
func (c *calling) delta(given map[string]expr.Expr) (expr.Expr, error) {
	// The function itself is resolved only to check the types of the arguments.
	if _, err := c.as(c.name, given["value"], given["ts"]); err != nil {
		return nil, err
	}
	f, v := &formula{c: c}, given["value"]
	ts := expr.OnlyIf(expr.IsNotNull(v), given["ts"])
	e := f.operator(f.call("last", v, ts), "-", f.call("first", v, ts))
	return e, f.err
}

// candlestick is a record of aggregates over the rows that have a time and a price.
func (c *calling) candlestick(given map[string]expr.Expr) (expr.Expr, error) {
	// The function itself is resolved only to check the types of the arguments.
	if _, err := c.as(c.name, given["ts"], given["price"], given["volume"]); err != nil {
		return nil, err
	}
	f := &formula{c: c}
	ts, price := expr.OnlyIf(expr.IsNotNull(given["price"]), given["ts"]), expr.OnlyIf(expr.IsNotNull(given["ts"]), given["price"])
	names := []string{"open", "high", "low", "close", "volume", "vwap"}
	fields := []expr.Expr{f.call("first", price, ts), f.call("max", price), f.call("min", price), f.call("last", price, ts)}
	record := func() (expr.Expr, error) {
		if f.err != nil {
			return nil, f.err
		}
		return expr.NewRecord(names, fields), nil
	}
	if given["volume"] == nil {
		return record()
	}
	float := row.T(row.Float8)
	volume := expr.OnlyIf(expr.IsNotNull(price), c.a.settle(given["volume"]))
	total := f.call("sum", volume)
	turnover := f.call("sum", f.operator(f.cast(price, float), "*", f.cast(volume, float)))
	divisor := &expr.NullIf{Left: f.cast(total, float), Right: f.cast(expr.Bigint(0), float), Eq: expr.Lookup("=", row.Float8, row.Float8)}
	fields = append(fields, total, f.operator(turnover, "/", divisor))
	return record()
}

func (c *calling) timeWeight(given map[string]expr.Expr) (expr.Expr, error) {
	e, err := c.as(c.name, given["method"], given["ts"], given["value"])
	if err != nil {
		return e, err
	}
	if err := c.fixed(given, "method"); err != nil {
		return e, err
	}
	return e, c.checkOption(e, 0) // the method
}

func (c *calling) lttb(given map[string]expr.Expr) (expr.Expr, error) {
	e, err := c.as(c.name, given["ts"], given["value"], given["resolution"])
	if err != nil {
		return e, err
	}
	if err := c.fixed(given, "resolution"); err != nil {
		return e, err
	}
	return e, c.checkOption(e, 2) // the resolution
}

// checkOption tries the constant argument i of an aggregate on a row of NULLs, so that a bad one is refused before there are rows.
func (c *calling) checkOption(e expr.Expr, i int) error {
	ref, ok := e.(*aggregateRef)
	if !ok {
		return nil
	}
	if k, ok := expr.Fold(ref.call.Args[i]).(*expr.Const); ok {
		args := make([]row.Value, len(ref.call.Args))
		args[i] = k.Value
		if err := ref.call.Func.Aggregate().Add(nil, args); err != nil {
			return c.a.at(c.fc.Location, err)
		}
	}
	return nil
}
