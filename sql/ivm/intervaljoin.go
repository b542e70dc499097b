package ivm

import (
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// joinBound says that in each pair of a join the other side's time is at most the own side's time plus slack, and that a watermark
// covers the other side's time. The own side can then forget its old rows.
type joinBound struct {
	// key is the pair of keys that are the times. If it is -1, own and other are columns of the two sides.
	key, own, other int
	slack           int64
	line            *timeline
}

// clockChange is the most by which a local day differs from 24 hours.
const clockChange = 2 * time.Hour

// joinBounds finds the bounds of the left and the right side, in equal windows or in comparisons of times; nil for a side without one.
func joinBounds(n *plan.Join) (bounds [2]*joinBound) {
	if n.Lateral {
		return bounds
	}
	p, inputs, width := partsOf(n), n.Inputs(), len(n.Left.Columns())
	offer := func(side int, b joinBound, other expr.Expr) {
		b.line = timelineOf(inputs[1-side], other)
		if b.line != nil && b.line.watermarked() && b.line.wait != waitsUnknown && (bounds[side] == nil || b.slack < bounds[side].slack) {
			bounds[side] = &b
		}
	}
	for i := range p.left {
		if !p.normal[i] && isTime(p.left[i].Type()) {
			offer(0, joinBound{key: i}, p.right[i])
			offer(1, joinBound{key: i}, p.left[i])
		}
	}
	for _, cond := range expr.Conjuncts(p.cond) {
		low, high, slack := timeComparison(cond)
		if low == nil || low.Index < width == (high.Index < width) {
			continue
		}
		if high.Index < width {
			offer(0, joinBound{key: -1, own: high.Index, other: low.Index - width, slack: slack}, shift(low, -width))
		} else {
			offer(1, joinBound{key: -1, own: high.Index - width, other: low.Index, slack: slack}, low)
		}
	}
	return bounds
}

// timeComparison reads a condition that implies low <= high + slack, of two columns of timestamps; low is nil for any other.
func timeComparison(cond expr.Expr) (low, high *expr.Column, slack int64) {
	call, ok := cond.(*expr.Call)
	if !ok || mirrored[call.Func.Name] == "" {
		return nil, nil, 0
	}
	// add takes a term of the difference of the lesser and the greater side.
	var add func(e expr.Expr, positive bool) bool
	add = func(e expr.Expr, positive bool) bool {
		switch e := e.(type) {
		case *expr.Column:
			place := &high
			if positive {
				place = &low
			}
			free := *place == nil
			*place = e
			return free && e.Depth == 0 && (e.Typ.OID == row.Timestamp || e.Typ.OID == row.TimestampTZ)
		case *expr.Const:
			if e.Typ.OID != row.Interval || e.Value.IsNull() || hasMonths(e.Value) {
				return false
			}
			length, ok := plan.Duration(e.Value)
			if positive {
				length = -length
			}
			if _, days, _ := e.Value.Interval(); days != 0 {
				length += clockChange
			}
			slack += length.Microseconds()
			return ok
		case *expr.Call:
			plus := e.Func.Name == "+"
			return len(e.Args) == 2 && (plus || e.Func.Name == "-") && add(e.Args[0], positive) && add(e.Args[1], positive == plus)
		}
		return false
	}
	less := call.Func.Name[0] == '<'
	if !add(call.Args[0], less) || !add(call.Args[1], !less) || low == nil || high == nil || low.Typ.OID != high.Typ.OID {
		return nil, nil, 0
	}
	return low, high, slack
}

// expiring lets the watermarks of a view with final rows free the state of a join. keys are the places of the sides' keys.
func (c *compiler) expiring(n *plan.Join, j *op.Join, sides [2]*stream, keys [2][]int) (processors.Operator, error) {
	closer, bounds := c.time.closer, joinBounds(n)
	if closer == nil || !sides[0].appendOnly || !sides[1].appendOnly || bounds == [2]*joinBound{} {
		return j, nil
	}
	expiring := &op.ExpiringJoin{Join: j}
	for side, b := range bounds {
		if b == nil {
			continue
		}
		x := &op.Expiry{Own: sides[side].at[b.own], Other: sides[1-side].at[b.other], Slack: b.slack, Watermark: &closer.watermark}
		if b.key >= 0 {
			x.Own, x.Other = keys[side][b.key], keys[1-side][b.key]
		}
		watermarkAt := closer.watermarkAt
		if b.line.wait == waitsNot {
			s := closer.add(b.line)
			s.joins, x.Watermark = true, &s.watermark
			closer.holds = append(closer.holds, hold{own: eventsIn(n.Inputs()[side]), other: s, lag: max(b.slack, 0)})
			watermarkAt = func(now int64) int64 { return s.behind(s.reachedAt(now)) }
		}
		var err error
		if x.Open, err = b.line.open(c.time.zone); err != nil {
			return nil, err
		}
		expiring.Expiry[side] = x
		closer.waiting = append(closer.waiting, func(now int64) bool { return expiring.Due(side, watermarkAt(now)) })
	}
	return expiring, nil
}
