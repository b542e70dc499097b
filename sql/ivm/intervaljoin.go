package ivm

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles joins of two streams that are bounded in event time, by equal windows or by a condition such as b.ts BETWEEN a.ts AND
// a.ts + interval '1 minute'. joinBounds finds those bounds. In a final view (emit = 'on_window_close'), the watermark then shows when a row has
// met all its partners. The join can forget the row at that point (wrapExpiringJoin), and an outer join can emit it as unmatched (waitingJoin).
//
// A frontier is the watermark of an expression inside the plan. It is strict if only late events fall behind it. A view from before
// catalog.StreamSemantics (a legacy view) has no frontiers, and uses the watermarks of the streams that it scans.

// joinBound describes when one side of a join can forget its old rows. In every matching pair, otherTime <= ownTime + slack, and otherTime has
// a watermark. A row can therefore find no more partners once that watermark has passed its ownTime + slack.
type joinBound struct {
	// ownTime and otherTime are the compared times, each an expression over the columns of its own side.
	ownTime, otherTime expr.Expr
	// key is the index of the join key if the bound comes from the equality ownTime = otherTime. It is -1 if the bound comes from an
	// inequality, and the two times are then plain columns.
	key   int
	slack int64
}

// maxClockChange is the most by which a local day differs from 24 hours.
const maxClockChange = 2 * time.Hour

// joinBounds returns, for the left and the right side of a join, the bound after which a row can find no more partners. It derives them from
// join keys that are times and from comparisons of times. The element is nil for a side that has no such bound.
func (d *deriver) joinBounds(n *plan.Join) (bounds [2]*joinBound) {
	p, inputs, width := partsOf(n), n.Inputs(), len(n.Left.Columns())
	// offer records b for a side if the other side's time has a watermark, and if b is tighter than the bound found so far.
	offer := func(side int, b joinBound) {
		other := inputs[1-side]
		var covered bool
		if d.streamSemantics {
			covered = d.propertiesOf(other).hasStrictFrontier(other, b.otherTime)
		} else {
			covered = hasLegacyWatermark(other, b.otherTime)
		}
		if covered && (bounds[side] == nil || b.slack < bounds[side].slack) {
			bounds[side] = &b
		}
	}
	for i := range p.left {
		if !p.needsNormalizing[i] && isTime(p.left[i].Type()) {
			offer(0, joinBound{key: i, ownTime: p.left[i], otherTime: p.right[i]})
			offer(1, joinBound{key: i, ownTime: p.right[i], otherTime: p.left[i]})
		}
	}
	for _, cond := range expr.Conjuncts(p.cond) {
		low, high, slack := timeComparison(cond)
		comparesSides := low != nil && (low.Index < width) != (high.Index < width)
		if !comparesSides {
			continue
		}
		if high.Index < width {
			offer(0, joinBound{key: -1, ownTime: high, otherTime: shiftColumns(low, -width), slack: slack})
		} else {
			offer(1, joinBound{key: -1, ownTime: shiftColumns(high, -width), otherTime: low, slack: slack})
		}
	}
	return bounds
}

// timeComparison recognizes a condition on two timestamp columns that implies low <= high + slack. low is nil for any other condition.
func timeComparison(cond expr.Expr) (low, high *expr.Column, slack int64) {
	call, ok := cond.(*expr.Call)
	if !ok || commutedOperator[call.Func.Name] == "" {
		return nil, nil, 0
	}
	// The comparison is read as lesser side - greater side <= 0. add processes one term of that difference, whose sign is given by positive.
	// It reports false for a term that is not supported.
	var add func(e expr.Expr, positive bool) bool
	add = func(e expr.Expr, positive bool) bool {
		switch e := e.(type) {
		case *expr.Column:
			// The added column becomes low, and the subtracted one becomes high. There may be only one of each.
			place := &high
			if positive {
				place = &low
			}
			isFirstWithSign := *place == nil
			*place = e
			isTimestamp := e.Typ.OID == row.Timestamp || e.Typ.OID == row.TimestampTZ
			return isFirstWithSign && isTimestamp && e.Depth == 0
		case *expr.Const:
			if e.Typ.OID != row.Interval || e.Value.IsNull() || hasMonths(e.Value) {
				return false
			}
			length, ok := plan.Duration(e.Value)
			// The constant moves to the other side of the comparison, which changes its sign. The slack also allows for local days that are not 24 hours.
			if positive {
				length = -length
			}
			if _, days, _ := e.Value.Interval(); days != 0 {
				length += maxClockChange
			}
			slack += length.Microseconds()
			return ok
		case *expr.Call:
			plus := e.Func.Name == "+"
			isSumOrDifference := len(e.Args) == 2 && (plus || e.Func.Name == "-")
			return isSumOrDifference && add(e.Args[0], positive) && add(e.Args[1], positive == plus)
		}
		return false
	}
	less := call.Func.Name[0] == '<'
	if !add(call.Args[0], less) || !add(call.Args[1], !less) {
		return nil, nil, 0
	}
	if low == nil || high == nil || low.Typ.OID != high.Typ.OID {
		return nil, nil, 0
	}
	return low, high, slack
}

// wrapExpiringJoin wraps the join operator j so that it forgets a row once the watermark shows that no more partners can come. It returns j
// itself unless the view has emit = 'on_window_close' and the join is of two append-only inputs and bounded in time. keys has the indexes of
// each side's key columns.
func (c *compiler) wrapExpiringJoin(n *plan.Join, j *op.Join, sides [2]*nodeOutput, keys [2][]int) (processors.Operator, error) {
	w, bounds := c.timed.finalWatermarks, c.derived.joinBounds(n)
	if w == nil || !sides[0].appendOnly || !sides[1].appendOnly || bounds == [2]*joinBound{} {
		return j, nil
	}
	expiring := &op.ExpiringJoin{Join: j}
	for side, b := range bounds {
		if b == nil {
			continue
		}
		x := &op.Expiry{Slack: b.slack, Open: identityTime} // The watermark set below is already the least time that a later partner can have.
		if b.key >= 0 {
			x.Own, x.Other = keys[side][b.key], keys[1-side][b.key]
		} else {
			x.Own, x.Other = sides[side].columnIndex[columnOf(b.ownTime)], sides[1-side].columnIndex[columnOf(b.otherTime)]
		}
		expiring.Expiry[side] = x
		if !c.derived.streamSemantics {
			if err := w.setLegacyExpiry(n, side, b, expiring); err != nil {
				return nil, err
			}
			continue
		}
		g, err := w.trackFrontier(c.derived.partnerFrontier(n, side, b))
		if err != nil {
			return nil, err
		}
		x.Watermark = &g.Watermark
		c.timed.eventLifetime = addSaturating(c.timed.eventLifetime, max(b.slack, 0))
		w.addDueCheck(g, func(watermark int64) bool { return expiring.Due(side, watermark) })
	}
	return expiring, nil
}

// partnerFrontier returns the watermark of the other side's time, which tells one side of a join when no more partners can come.
func (d *deriver) partnerFrontier(n *plan.Join, side int, b *joinBound) *frontier {
	other := n.Inputs()[1-side]
	return d.propertiesOf(other).frontierOf(other, b.otherTime)
}

// preservedSides lists, for each kind of join, the sides (0 is left, 1 is right) whose rows are emitted even if they have no partner.
var preservedSides = map[plan.JoinKind][]int{plan.Left: {0}, plan.Anti: {0}, plan.Right: {1}, plan.Full: {0, 1}}

// waitsForPartners reports whether an outer or anti join emits a row without a partner only when the watermark shows that none can come.
func (d *deriver) waitsForPartners(n *plan.Join) bool {
	sides := preservedSides[n.Kind]
	if !d.mayAwaitWatermark() || len(sides) == 0 || isTemporalJoin(n) {
		return false
	}
	if !d.propertiesOf(n.Left).appendOnly() || !d.propertiesOf(n.Right).appendOnly() {
		return false
	}
	bounds := d.joinBounds(n)
	return !slices.ContainsFunc(sides, func(side int) bool { return bounds[side] == nil })
}

// waitingJoin compiles a join for which waitsForPartners holds. An ordinary join emits each row without a partner at once, and retracts it
// when a partner comes. Here those rows pass through an op.Sequence, which holds them until no retraction can follow. Pairs do not wait, and
// neither do rows without a time, which can have no partner.
func (c *compiler) waitingJoin(n *plan.Join, need map[int]bool) (*nodeOutput, error) {
	bounds, shifts := c.derived.joinBounds(n), [2]int{0, len(n.Left.Columns())}
	// times and isUnmatched have an element for each side whose unmatched rows the join emits: that side's event time, and the condition that
	// is true for its unmatched rows.
	var times, isUnmatched []expr.Expr
	for _, side := range preservedSides[n.Kind] {
		time := shiftColumns(bounds[side].ownTime, shifts[side])
		test := []expr.Expr{expr.IsNotNull(time)}
		// An anti join emits only unmatched rows. An outer join fills the other side with NULLs in them.
		if n.Kind != plan.Anti {
			test = append(test, &expr.IsNull{Arg: shiftColumns(bounds[side].otherTime, shifts[1-side])})
		}
		times = append(times, time)
		isUnmatched = append(isUnmatched, expr.Conjunction(test))
	}
	joined, err := c.hashJoin(n, columnsOf(need, isUnmatched...))
	if err != nil {
		return nil, err
	}
	immediate := joined
	var delayed []circuit.Wire
	for i, side := range preservedSides[n.Kind] {
		unmatched, err := c.addFilter(joined, joined.remap(isUnmatched[i]))
		if err != nil {
			return nil, err
		}
		// KeepLate emits a row that arrives behind the watermark at once, instead of dropping it.
		wait := machineSpec{label: "wait for a partner", input: n, time: times[i], read: need, output: n.Cols, need: need, run: emitAll}
		wait.neighbours = func() string { return describePartners(n) }
		noMorePartners := c.derived.partnerFrontier(n, side, bounds[side]).withLag(bounds[side].slack)
		final, err := c.addSequence(unmatched, wait, op.SequenceSpec{KeepLate: true}, noMorePartners)
		if err != nil {
			return nil, err
		}
		if immediate, err = c.addFilter(immediate, immediate.remap(&expr.Not{Arg: isUnmatched[i]})); err != nil {
			return nil, err
		}
		delayed = append(delayed, final.wire)
	}
	out, err := c.projectNeeded(immediate, n, need)
	if err != nil {
		return nil, err
	}
	out.wire = c.graph.Add(op.Union{}, "union all", append([]circuit.Wire{out.wire}, delayed...)...)
	return out, nil
}

// projectNeeded keeps the needed columns of a join's rows, in the order and with the types that an op.Sequence emits.
func (c *compiler) projectNeeded(in *nodeOutput, n *plan.Join, need map[int]bool) (*nodeOutput, error) {
	columns := sortedColumns(need)
	exprs, names, indexes := make([]expr.Expr, len(columns)), make([]string, len(columns)), map[int]int{}
	for i, column := range columns {
		exprs[i] = withType(in.column(in.columnIndex[column]), n.Cols[column].Type)
		names[i] = n.Cols[column].Name
		indexes[column] = i
	}
	out, err := c.project(in, exprs, names)
	if err != nil {
		return nil, err
	}
	out.columnIndex = indexes
	return out, nil
}
