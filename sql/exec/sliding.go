package exec

import (
	"math/big"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// slideFrom is the size from which a frame's aggregate is kept up to date instead of being computed anew for each row.
const slideFrom = 32

// exactBits is a precision at which no sum of float64 values is rounded.
const exactBits = 2200

// sliding follows an aggregate over a frame that moves forward.
type sliding struct {
	p     *partition
	frame span
	state interface {
		// add takes the value of row i into the frame (sign 1) or out of it (-1). The value is not NULL.
		add(i int, v row.Value, sign int64) error
		// result is not ok when the aggregate itself must compute it.
		result() (v row.Value, ok bool, err error)
	}
}

// slidingOf returns the state that updates an aggregate as its frame moves, or nil if that is impossible or saves nothing. It is impossible
// for a sum of floats, which PostgreSQL rounds after each row.
func slidingOf(p *partition) *sliding {
	agg, frame := p.call.agg, p.call.frame
	frameOnlyGrows := frame.Start.Kind == plan.UnboundedPreceding && frame.Exclude == plan.ExcludeNoOthers
	if p.size < slideFrom || !p.call.repeatable || frameOnlyGrows {
		return nil
	}
	switch name, typ := agg.fn.Name, agg.typ.OID; {
	case name == "min":
		return &sliding{p: p, state: &slidingExtreme{p: p, sign: -1}}
	case name == "max":
		return &sliding{p: p, state: &slidingExtreme{p: p, sign: 1}}
	case name == "count",
		name == "sum" && (typ == row.Int8 || typ == row.Numeric),
		name == "avg" && typ == row.Numeric,
		name == "avg" && typ == row.Float8 && agg.filter == nil:
		s := &slidingSum{agg: agg, numerics: row.NumericFromInt(0), scales: map[int32]int64{}}
		s.floats.SetPrec(exactBits)
		return &sliding{p: p, state: s}
	}
	return nil
}

// moveTo gives the result over a frame; ok is false when the aggregate itself must compute it.
func (s *sliding) moveTo(frame []span) (v row.Value, ok bool, err error) {
	if len(frame) != 1 || frame[0].to-frame[0].from < slideFrom || frame[0].from < s.frame.from || frame[0].to < s.frame.to {
		return row.Null, false, nil
	}
	for ; s.frame.from < min(frame[0].from, s.frame.to) && err == nil; s.frame.from++ {
		err = s.add(s.frame.from, -1)
	}
	s.frame = span{frame[0].from, max(frame[0].from, s.frame.to)} // The new frame may begin after the end of the old one.
	for ; s.frame.to < frame[0].to && err == nil; s.frame.to++ {
		err = s.add(s.frame.to, 1)
	}
	if err != nil {
		return row.Null, false, err
	}
	return s.state.result()
}

func (s *sliding) add(i int, sign int64) error {
	if err := s.p.x.tick(); err != nil {
		return err
	}
	v, err := s.p.aggregated(i)
	if err != nil || v.IsNull() {
		return err
	}
	return s.state.add(i, v, sign)
}

// aggregated is the value that row i gives an aggregate of at most one argument; NULL when the row does not count.
func (p *partition) aggregated(i int) (row.Value, error) {
	r, err := p.rows.at(i)
	if err != nil {
		return row.Null, err
	}
	agg := p.call.agg
	if agg.filter != nil {
		if ok, err := agg.filter(p.x.ectx, r.in); err != nil || !ok {
			return row.Null, err
		}
	}
	if len(agg.args) == 0 {
		return row.NewBool(true), nil
	}
	return agg.args[0](p.x.ectx, r.in)
}

// slidingExtreme is min (sign -1) or max (1). Of equal values the first one wins, as in the aggregate.
type slidingExtreme struct {
	p    *partition
	sign int
	// unbeaten are the rows of the frame that no later row beats. The first one has the result.
	unbeaten []int
}

func (s *slidingExtreme) add(i int, v row.Value, sign int64) error {
	if sign < 0 {
		if len(s.unbeaten) > 0 && s.unbeaten[0] == i {
			s.unbeaten = s.unbeaten[1:]
		}
		return nil
	}
	n := len(s.unbeaten)
	for ; n > 0; n-- {
		earlier, err := s.p.aggregated(s.unbeaten[n-1])
		if err != nil {
			return err
		}
		if row.CompareTyped(s.p.call.agg.types[0], v, earlier)*s.sign <= 0 {
			break
		}
	}
	s.unbeaten = append(s.unbeaten[:n], i)
	return nil
}

func (s *slidingExtreme) result() (v row.Value, ok bool, err error) {
	if len(s.unbeaten) > 0 {
		v, err = s.p.aggregated(s.unbeaten[0])
	}
	return v, true, err
}

// slidingSum is count, sum or avg. Its sum is exact, so a result depends on the frame alone and not on the rows that have left it.
// Live views rely on that when they compute a part of a partition again.
type slidingSum struct {
	agg *aggCall
	// count is the number of values in the frame; special are those of them that are infinite or NaN.
	count, special int64
	integers       int64 // the sum of smallints or integers
	floats         big.Float
	numerics       row.Value
	scales         map[int32]int64 // how many numerics have each scale
}

var (
	numericSums  = map[int64]*expr.Func{1: expr.Lookup("+", row.Numeric, row.Numeric), -1: expr.Lookup("-", row.Numeric, row.Numeric)}
	numericRound = expr.Lookup("round", row.Numeric, row.Int4)
	numericDiv   = expr.Lookup("/", row.Numeric, row.Numeric)
)

func (s *slidingSum) add(_ int, v row.Value, sign int64) (err error) {
	s.count += sign
	switch {
	case s.agg.fn.Name == "count":
	case s.agg.typ.OID == row.Int8:
		s.integers += sign * v.Int()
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

func (s *slidingSum) result() (row.Value, bool, error) {
	switch {
	case s.agg.fn.Name == "count":
		return row.NewInt(s.count), true, nil
	case s.special > 0:
		return row.Null, false, nil
	case s.count == 0:
		return row.Null, true, nil
	case s.agg.typ.OID == row.Int8:
		return row.NewInt(s.integers), true, nil
	case s.agg.typ.OID == row.Float8:
		mean, _ := new(big.Float).SetPrec(53).Quo(&s.floats, big.NewFloat(float64(s.count))).Float64()
		return row.NewFloat(mean), true, nil
	}
	var widest int32 // The sum must have the largest scale in the frame, which also decides the scale of avg.
	for scale, n := range s.scales {
		if n > 0 {
			widest = max(widest, scale)
		}
	}
	sum, err := numericRound.Eval(nil, []row.Value{s.numerics, row.NewInt(int64(widest))})
	if err != nil || s.agg.fn.Name == "sum" {
		return sum, true, err
	}
	mean, err := numericDiv.Eval(nil, []row.Value{sum, row.NumericFromInt(s.count)})
	return mean, true, err
}
