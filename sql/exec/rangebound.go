package exec

import (
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// keyShift adds the offset of a RANGE frame to an order key, or subtracts it. The result has the key's type, which may not hold it exactly,
// as for a date minus twelve hours. rounding is then positive if the result is above the exact bound, and negative if it is below.
type keyShift func(ctx *expr.Ctx, key, offset row.Value) (bound row.Value, rounding int, _ error)

// rangeOffsets finds the + and - that move the order key.
func (call *windowCall) rangeOffsets(p *plan.WindowCall) (err error) {
	if len(p.OrderBy) != 1 {
		return errs.SQL(codes.Windowing, "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column")
	}
	key := p.OrderBy[0].Expr.Type()
	if call.less, err = newKeyShift(key, "-", p.Frame.Start.Offset); err != nil {
		return err
	}
	if call.more, err = newKeyShift(key, "+", p.Frame.Start.Offset); err != nil {
		return err
	}
	if call.lessEnd, err = newKeyShift(key, "-", p.Frame.End.Offset); err != nil {
		return err
	}
	call.moreEnd, err = newKeyShift(key, "+", p.Frame.End.Offset)
	return err
}

// newKeyShift returns nil for an end of a frame that has no offset.
func newKeyShift(key row.Type, op string, offset expr.Expr) (keyShift, error) {
	if offset == nil {
		return nil, nil
	}
	f, castTo, exact, err := expr.ResolveOperator(op, key, offset.Type())
	if err != nil {
		return nil, err
	}
	eval := f.Bind(castTo, exact)
	var casts [2]expr.CastFunc
	for i, from := range []row.Type{key, offset.Type()} {
		if casts[i], err = expr.NewCast(from, castTo[i], expr.Implicit); err != nil {
			return nil, err
		}
	}
	narrow, err := expr.NewCast(exact, key, expr.Explicit)
	if err != nil {
		return nil, err
	}
	widen, err := expr.NewCast(key, exact, expr.Explicit)
	if err != nil {
		return nil, err
	}
	return func(ctx *expr.Ctx, from, by row.Value) (_ row.Value, _ int, err error) {
		in := []row.Value{from, by}
		for i, cast := range casts {
			if in[i], err = applyCast(ctx, cast, in[i]); err != nil {
				return row.Null, 0, err
			}
		}
		moved, err := eval(ctx, in)
		if err == nil && (key.OID == row.Time || key.OID == row.TimeTZ) {
			err = pastMidnight(key, op, in[0], in[1], moved)
		}
		if err != nil || narrow == nil {
			return moved, 0, err
		}
		bound, err := narrow(ctx, moved)
		if err != nil || ctx.Predates(catalog.WatermarkSemantics) { // An older view must retract the rows that it has stored.
			return bound, 0, err
		}
		rounded, err := applyCast(ctx, widen, bound)
		if err != nil {
			return row.Null, 0, err
		}
		return bound, row.CompareTyped(exact, rounded, moved), nil
	}, nil
}

// applyCast calls a result of expr.NewCast, which is nil if the value stays the same.
func applyCast(ctx *expr.Ctx, cast expr.CastFunc, v row.Value) (row.Value, error) {
	if cast == nil {
		return v, nil
	}
	return cast(ctx, v)
}

// pastMidnight fails if a time of day has wrapped around when an interval moved it. The frame then reaches the end of the day.
func pastMidnight(t row.Type, op string, from, by, to row.Value) error {
	_, _, micros := by.Interval()
	order := row.CompareTyped(t, to, from)
	movedAsAsked := op == "+" && order >= 0 || op == "-" && order <= 0
	switch {
	case movedAsAsked && micros < 24*time.Hour.Microseconds():
		return nil
	case t.OID == row.TimeTZ: // the day ends at another instant in each zone
		return errs.SQL(codes.FeatureNotSupported, "a RANGE frame over time with time zone cannot reach past midnight")
	}
	return errs.SQL(codes.DatetimeFieldOverflow, "time out of range")
}
