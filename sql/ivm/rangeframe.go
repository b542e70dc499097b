package ivm

import (
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// rangeSpan bounds how far the RANGE frames of a window reach before and after a row's sort key, and so which rows a change can affect. An
// overestimate only costs time, so the bounds are computed in floating point.
type rangeSpan struct {
	key                  row.Type
	desc                 bool
	preceding, following float64
}

// splitRangeFrames separates the window functions that have a RANGE frame with constant offsets from the others. It returns how far those
// frames reach, and the other functions. span is nil if there is no such frame, or if one of the RANGE frames is unbounded or not constant.
func splitRangeFrames(calls []plan.WindowCall) (span *rangeSpan, others []plan.WindowCall) {
	for i := range calls {
		call := &calls[i]
		if call.Frame.Mode != plan.Range || !readsFrame(call) || len(call.OrderBy) != 1 || !isNumberOrTime(call.OrderBy[0].Expr.Type()) {
			others = append(others, *call)
			continue
		}
		if span == nil {
			span = &rangeSpan{key: call.OrderBy[0].Expr.Type(), desc: call.OrderBy[0].Desc}
		}
		if !span.include(call.Frame.Start) || !span.include(call.Frame.End) {
			return nil, calls
		}
	}
	return span, others
}

func isNumberOrTime(t row.Type) bool {
	return isTime(t) || slices.Contains([]row.OID{row.Int2, row.Int4, row.Int8, row.Numeric, row.Float4, row.Float8}, t.OID)
}

// include widens the span so that it covers one bound of a frame. It reports false unless the bound is CURRENT ROW or a finite constant.
func (s *rangeSpan) include(b plan.Bound) bool {
	if b.Offset == nil {
		return b.Kind == plan.CurrentRow
	}
	v, err := constantOf(b.Offset, expr.Settings{})
	if err != nil || v.IsNull() {
		return false
	}
	var offset float64
	if b.Offset.Type().OID == row.Interval {
		offset = s.longest(v)
	} else {
		offset = math.Abs(approximate(v))
	}
	if b.Kind == plan.Preceding {
		s.preceding = max(s.preceding, offset)
	} else {
		s.following = max(s.following, offset)
	}
	return offset < math.Inf(1)
}

// longest returns the greatest distance by which adding the interval can move a sort key. The result is in days if the key is a date, and
// otherwise in microseconds.
func (s *rangeSpan) longest(interval row.Value) float64 {
	const day = float64(24 * time.Hour / time.Microsecond)
	months, days, micros := interval.Interval()
	length := (31*math.Abs(float64(months))+math.Abs(float64(days)))*day + math.Abs(float64(micros))
	switch {
	case s.key.OID == row.Date:
		return math.Ceil(length / day)
	case s.key.OID == row.TimestampTZ && (months != 0 || days != 0):
		return length + day // No time zone has changed its offset by more than a day.
	}
	return length
}

func approximate(v row.Value) float64 {
	switch {
	case v.Kind() == row.KindFloat, v.Kind() == row.KindNumeric:
		return v.AsFloat()
	case v.IsInf() != 0:
		return math.Inf(v.IsInf())
	}
	return float64(v.Int())
}

// near is the op.RegroupSpec.Near of the span: it reports whether two sort keys may be within the span of each other. A sort key is one byte
// for NULL, and otherwise one byte followed by the encoded value (see keyMaker).
func (s *rangeSpan) near(a, b []byte) bool {
	// A NULL is near only to another NULL.
	if len(a) == 1 || len(b) == 1 {
		return len(a) == len(b)
	}
	first, _, errFirst := row.DecodeKey(a[1:], s.key, s.desc)
	second, _, errSecond := row.DecodeKey(b[1:], s.key, s.desc)
	if errFirst != nil || errSecond != nil {
		return true
	}
	// rounding is a relative tolerance for the errors of floating-point arithmetic.
	x, y, span, rounding := approximate(first), approximate(second), s.preceding+s.following, 1e-14
	if s.key.OID == row.Float4 {
		rounding = 1e-6
	}
	return !(math.Abs(x-y) > span+rounding*(span+math.Abs(x)+math.Abs(y))) // The negated form also gives true for NaN and the infinities.
}
