package exec

import (
	"math/big"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// slideFrom is the size from which a frame's count or average is kept up to date instead of being computed anew for each row.
const slideFrom = 32

// exactBits is a precision at which no sum of float64 values is rounded.
const exactBits = 2200

// slidingMean follows count or avg over a frame that moves forward. Its sum is exact, so a result depends on the frame alone and
// not on the rows that have left it. Live views rely on that when they compute a part of a partition again.
type slidingMean struct {
	p     *partition
	frame span
	// count is the number of values in the frame; special are those of them that are infinite or NaN.
	count, special int64
	floats         big.Float
	numerics       row.Value
	scales         map[int32]int64 // how many numerics have each scale
}

// slidingMeanOf gives nil for a call that cannot slide.
func slidingMeanOf(p *partition) *slidingMean {
	agg := p.call.agg
	if len(p.rows) < slideFrom || len(agg.args) != 1 || agg.filter != nil || !p.call.repeatable ||
		agg.fn.Name != "count" && (agg.fn.Name != "avg" || agg.typ.OID == row.Interval) {
		return nil
	}
	s := &slidingMean{p: p, numerics: row.NumericFromInt(0), scales: map[int32]int64{}}
	s.floats.SetPrec(exactBits)
	return s
}

// moveTo gives the result over a frame; ok is false when the aggregate itself must compute it.
func (s *slidingMean) moveTo(frame []span) (v row.Value, ok bool, err error) {
	if len(frame) != 1 || frame[0].to-frame[0].from < slideFrom || frame[0].from < s.frame.from || frame[0].to < s.frame.to {
		return row.Null, false, nil
	}
	for ; s.frame.to < frame[0].to && err == nil; s.frame.to++ {
		err = s.add(s.frame.to, 1)
	}
	for ; s.frame.from < frame[0].from && err == nil; s.frame.from++ {
		err = s.add(s.frame.from, -1)
	}
	if err != nil || s.special > 0 {
		return row.Null, false, err
	}
	v, err = s.result()
	return v, true, err
}

var (
	numericSums  = map[int64]*expr.Func{1: expr.Lookup("+", row.Numeric, row.Numeric), -1: expr.Lookup("-", row.Numeric, row.Numeric)}
	numericRound = expr.Lookup("round", row.Numeric, row.Int4)
	numericDiv   = expr.Lookup("/", row.Numeric, row.Numeric)
)

// add takes row i into the frame (sign 1) or out of it (-1).
func (s *slidingMean) add(i int, sign int64) error {
	v, err := s.p.call.agg.args[0](s.p.x.ectx, s.p.rows[i].in)
	if err != nil || v.IsNull() {
		return err
	}
	switch s.count += sign; {
	case s.p.call.fn.Name == "count":
	case v.IsNaN() || v.IsInf() != 0:
		s.special += sign
	case v.Kind() == row.KindFloat:
		s.floats.Add(&s.floats, big.NewFloat(float64(sign)*v.Float()))
	default:
		if v.Kind() == row.KindInt {
			v = row.NumericFromInt(v.Int())
		}
		s.scales[v.Scale()] += sign
		s.numerics, err = numericSums[sign].Eval(nil, []row.Value{s.numerics, v})
	}
	return err
}

func (s *slidingMean) result() (row.Value, error) {
	switch {
	case s.p.call.fn.Name == "count":
		return row.NewInt(s.count), nil
	case s.count == 0:
		return row.Null, nil
	case s.p.call.agg.typ.OID == row.Float8:
		mean, _ := new(big.Float).SetPrec(53).Quo(&s.floats, big.NewFloat(float64(s.count))).Float64()
		return row.NewFloat(mean), nil
	}
	var widest int32 // the scale of a sum decides that of its quotient
	for scale, n := range s.scales {
		if n > 0 {
			widest = max(widest, scale)
		}
	}
	sum, err := numericRound.Eval(nil, []row.Value{s.numerics, row.NewInt(int64(widest))})
	if err != nil {
		return row.Null, err
	}
	return numericDiv.Eval(nil, []row.Value{sum, row.NumericFromInt(s.count)})
}
