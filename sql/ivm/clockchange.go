package ivm

import (
	"sort"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// A local time, and a time plus whole days, rise with their argument except where the clocks change: at the end of daylight saving time,
// the local time falls by an hour. The watermark of such a value must not pass the value to which it falls, or the rows of the repeated
// hour would be late.

// localTime is the function name that marks an AT TIME ZONE call whose result counts as an event time. In a view created by an earlier
// release, the call keeps its usual name, timezone, and its result is not an event time.
const localTime = "at_time_zone"

func isLocalTime(e expr.Expr) bool { return expr.CallOf(e, localTime) != nil }

// withLocalTimes renames the AT TIME ZONE calls of a node to localTime.
func withLocalTimes(n plan.Node) plan.Node {
	return n.MapExprs(func(e expr.Expr) expr.Expr {
		return expr.Rewrite(e, func(x expr.Expr) expr.Expr {
			call := expr.CallOf(x, "timezone")
			if call == nil || len(call.Args) != 2 {
				return x
			}
			local, renamed := *call, *call.Func
			local.Func, renamed.Name = &renamed, localTime
			return &local
		})
	})
}

// shiftedArgument recognizes an expression that moves a timestamp by an amount which depends on the time zone, as ts + interval '1 day' does.
// It returns that timestamp argument, or nil for any other expression.
func shiftedArgument(e expr.Expr) expr.Expr {
	arg, buckets := monotonicArg(e)
	// A time bucket is not a shift, and a date has no time of day for a clock change to move.
	if arg == nil || buckets || arg.Type().OID == row.Date {
		return nil
	}
	// A shift by a fixed length, such as '5 minutes', is the same in every time zone. So is any shift of a timestamp without time zone.
	if rest, _ := withoutShift(e); rest != e || e.Type().OID == row.Timestamp && arg.Type().OID == row.Timestamp {
		return nil
	}
	return arg
}

// acrossClockChanges rewrites a function f of a time t into the minimum of f over t and all later times. Unlike f, the result does not fall
// when daylight saving time ends, so it can serve as a watermark.
func acrossClockChanges(least expr.Expr) (_ expr.Expr, err error) {
	least = expr.Rewrite(least, func(e expr.Expr) expr.Expr {
		arg := shiftedArgument(e)
		if arg == nil || err != nil {
			return e
		}
		// shift is e as a function of its timestamp argument, which it reads as column 0.
		var shift expr.Evaluator
		shift, err = expr.Compile(rewrite(e, func(x expr.Expr) expr.Expr {
			if x == arg {
				return &expr.Column{Typ: arg.Type()}
			}
			return nil
		}))
		return &expr.Call{Func: &expr.Func{Name: "least_from", Strict: true, Eval: leastFrom(shift)}, Args: []expr.Expr{arg}, Typ: e.Type()}
	})
	return least, err
}

// leastFrom returns a function that computes the least value which shift has for its argument or for any later time.
func leastFrom(shift expr.Evaluator) func(*expr.Ctx, []row.Value) (row.Value, error) {
	return func(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
		now, err := shift(ctx, args)
		if err != nil || now.IsNull() {
			return now, err
		}
		// after returns the value of shift for a time that is micros later, or op.Never, which follows all times, if that fails.
		after := func(micros int) int64 {
			if v, err := shift(ctx, row.Row{row.NewTimestamp(addSaturating(args[0].Int(), int64(micros)))}); err == nil {
				return v.Int()
			}
			return op.Never
		}
		// The clocks have been set back if the value rises by less than its argument. The least value follows directly after that change.
		fallen := func(micros int) bool { return after(micros) < addSaturating(now.Int(), int64(micros)) }
		if span := int(maxClockChange.Microseconds()); fallen(span) {
			return row.NewTimestamp(min(now.Int(), after(sort.Search(span, fallen)))), nil
		}
		return now, nil
	}
}
