package ivm

import (
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file traces an expression down the plan to the time column from which it is computed. That tells whether a GROUP BY key is a time
// bucket, and when each bucket ends, which both retention and the closing of windows need. Two functions call each other for this: timelineOf
// descends through an expression to a column, and columnTimeline descends from a node's column to the node's input.

// timeline says that a column of a plan node is a rising function of a time column of a relation, as time_bucket('1 hour', ts) is of ts. A
// window or bucket b of that column has ended at a time T exactly when b < lowerBound(T), whatever its width, origin or time zone.
type timeline struct {
	relation *catalog.Relation
	column   int
	// lowerBound is an expression that reads a time as its column 0. It computes the least value that the node's column has in any row of that
	// time or later.
	lowerBound expr.Expr
	// bucketed says that many times map to one value. direct says that only filters and projections lie between the scan and the column.
	bucketed, direct bool
	// grouped says that an Aggregate between the scan and the column groups by this time bucket.
	grouped bool
	// approximate says that the value may fall a little as time advances, or is not of a time type (see approximateMonotonicArg). unordered says
	// that the value identifies a time bucket but does not sort by time, as 'Jan 2025' does. fromSeveralScans says that it comes from a UNION.
	approximate, unordered, fromSeveralScans bool
	scans                                    []*plan.Scan
	delay                                    rowDelay
}

// rowDelay classifies how long after the arrival of an event a plan node may emit the row that is computed from it.
type rowDelay uint8

const (
	noDelay         rowDelay = iota
	delayUntilClose          // The row appears when its time bucket closes, at the latest.
	unknownDelay
)

// monotonicArg returns the argument of which e is a non-decreasing function, or nil if there is none. buckets reports that e maps many times to one
// value.
func monotonicArg(e expr.Expr) (arg expr.Expr, buckets bool) {
	switch e := e.(type) {
	case *expr.Cast:
		if isTime(e.To) && isTime(e.Arg.Type()) {
			return e.Arg, e.To.OID == row.Date
		}
	case *expr.Call:
		at := 0 // This is the index of the argument that is the time. All others must be constants.
		switch e.Func.Name {
		case "time_bucket", "date_bin", "date_trunc":
			at, buckets = 1, true
		case localTime:
			at = 1
		case "+", "-":
			by, ok := e.Args[len(e.Args)-1].(*expr.Const)
			if !ok || by.Typ.OID == row.Interval && hasMonths(by.Value) {
				// Months do not preserve order: March 30 23:00 minus a month is later than March 31 00:00 minus a month.
				return nil, false
			}
		default:
			return nil, false
		}
		computed := func(e expr.Expr) bool { _, ok := e.(*expr.Const); return !ok }
		if isTime(e.Typ) && isTime(e.Args[at].Type()) && !slices.ContainsFunc(slices.Delete(slices.Clone(e.Args), at, at+1), computed) {
			return e.Args[at], buckets
		}
	}
	return nil, false
}

func hasMonths(interval row.Value) bool {
	months, _, _ := interval.Interval()
	return months != 0
}

func isTime(t row.Type) bool {
	return t.OID == row.Timestamp || t.OID == row.TimestampTZ || t.OID == row.Date
}

// timelineOf traces e, an expression over the columns of n, down the plan to a time column of a relation. It returns nil unless e rises with
// such a column or identifies a time bucket of it.
func timelineOf(n plan.Node, e expr.Expr) *timeline {
	if c, ok := e.(*expr.Column); ok && c.Depth == 0 {
		return columnTimeline(n, c.Index)
	}
	// hop() and cumulate() give a time several windows. The lower bound is the earliest of them.
	if call, ok := e.(*expr.Call); ok && call.Func == expr.HopStarts {
		t := timelineOf(n, call.Args[0])
		if t != nil {
			t.lowerBound = &expr.Call{Func: firstHop, Args: []expr.Expr{t.lowerBound, call.Args[1], call.Args[2]}, Typ: call.Typ}
			t.bucketed = true
		}
		return t
	}
	if call, ok := e.(*expr.Call); ok && call.Func == expr.CumulateEnds {
		t := timelineOf(n, call.Args[0])
		if t != nil {
			t.lowerBound = &expr.Call{Func: firstCumulateEnd, Args: []expr.Expr{t.lowerBound, call.Args[1], call.Args[2]}, Typ: call.Typ}
			t.bucketed = true
		}
		return t
	}
	arg, buckets := monotonicArg(e)
	loose := arg == nil
	if loose {
		arg, buckets = approximateMonotonicArg(e)
	}
	if arg == nil {
		return labelTimeline(n, e)
	}
	t := timelineOf(n, arg)
	if t != nil {
		t.bucketed, t.approximate = t.bucketed || buckets, t.approximate || loose
		// The new lower bound is e, with its argument replaced by that argument's own lower bound. An approximate form may have the argument
		// twice, as x - x % 60 does.
		t.lowerBound = rewrite(e, func(x expr.Expr) expr.Expr {
			if x == arg || loose && expr.Equal(x, arg) {
				return t.lowerBound
			}
			return nil
		})
	}
	return t
}

var firstHop = &expr.Func{Name: "first_hop", Strict: true, Eval: func(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	return row.NewTimestamp(expr.FirstHop(args[0].Int(), args[1].Int(), args[2].Int())), nil
}}

// firstCumulateEnd computes the end of the earliest cumulate() window that contains a time, which is the first result of expr.CumulateEnds.
var firstCumulateEnd = &expr.Func{Name: "first_cumulate_end", Strict: true, Eval: func(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	step := args[1].Int()
	return row.NewTimestamp(min(expr.FirstHop(args[0].Int(), step, step), math.MaxInt64-step) + step), nil
}}

// lastBucket rewrites an expression for the earliest window that contains a time into an upper bound for the latest such window. The two
// differ only if windows overlap, as with hop and cumulate.
func lastBucket(least expr.Expr) expr.Expr {
	return rewrite(least, func(x expr.Expr) expr.Expr {
		if c, ok := x.(*expr.Call); ok && c.Func == firstHop {
			return lastBucket(c.Args[0])
		} else if ok && c.Func == firstCumulateEnd { // The last cumulate() window ends after the full size, so the size replaces the step.
			return &expr.Call{Func: c.Func, Args: []expr.Expr{lastBucket(c.Args[0]), c.Args[2], c.Args[2]}, Typ: c.Typ}
		}
		return nil
	})
}

// columnTimeline is timelineOf for column i of a node.
func columnTimeline(n plan.Node, i int) (t *timeline) {
	switch n := n.(type) {
	case *plan.Scan:
		if !isTime(n.Cols[i].Type) {
			return nil
		}
		return &timeline{relation: n.Relation, column: i, lowerBound: &expr.Column{Typ: n.Cols[i].Type}, direct: true, scans: []*plan.Scan{n}}
	case *plan.Filter, *plan.Sort, *plan.With:
		return columnTimeline(n.Inputs()[0], i)
	case *plan.Project:
		return timelineOf(n.Input, n.Exprs[i])
	case *plan.ProjectSet:
		t = timelineOf(n.Input, n.Exprs[i])
	case *plan.CTEScan:
		if n.Binding.Recursive == nil {
			t = columnTimeline(n.Binding.Query, i)
		}
	case *plan.Aggregate:
		t = groupTimeline(n, i)
	case *plan.SetOperation:
		t = unionTimeline(n, i)
	case *plan.Join, *optimize.NearestJoin, *plan.Distinct, *plan.Window:
		t = passedTimeline(n, i)
	}
	if t != nil {
		t.direct = false
	}
	return t
}

func groupTimeline(n *plan.Aggregate, i int) *timeline {
	if n.Sets != nil || i >= len(n.Groups) {
		return nil
	}
	t := timelineOf(n.Input, n.Groups[i])
	if t == nil {
		return nil
	}
	// A group is emitted when its bucket closes, at the latest. A group by a plain time has no such bound.
	t.grouped, t.delay = t.bucketed, max(t.delay, delayUntilClose)
	if !t.bucketed {
		t.delay = unknownDelay
	}
	return t
}

func unionTimeline(n *plan.SetOperation, i int) *timeline {
	t := columnTimeline(n.Left, i)
	if t == nil || n.Kind != plan.Union {
		return nil
	}
	other := columnTimeline(n.Right, i)
	if other == nil {
		return nil
	}
	t.bucketed, t.scans = t.bucketed && other.bucketed, append(t.scans, other.scans...)
	// t describes only the left branch, so it is marked as unfit for closing windows and for a retention.
	t.approximate, t.unordered, t.fromSeveralScans = true, true, true
	return t
}

// passedTimeline is columnTimeline for a node that passes the columns of its inputs through as its first columns, as a join does.
func passedTimeline(n plan.Node, i int) *timeline {
	if sessionsOf(n) != nil { // A session window may emit a row long after the watermark has passed the row's time.
		return nil
	}
	for side, in := range n.Inputs() {
		if i >= len(in.Columns()) {
			i -= len(in.Columns())
			continue
		}
		t := columnTimeline(in, i)
		// Only a join with a lookup() table is certain to emit each left row at once.
		if j, ok := n.(*plan.Join); t != nil && !(ok && side == 0 && j.Temporal()) {
			t.delay = unknownDelay
		}
		return t
	}
	return nil
}

// hasWatermark reports whether t is computed from the event-time column of a stream with a watermark, by a function that never decreases.
func (t *timeline) hasWatermark() bool {
	_, ok := plan.Watermark(t.relation)
	return ok && t.column == t.relation.EventTime() && !t.approximate
}

// inUnit converts Unix microseconds to the unit of the relation's column.
func (t *timeline) inUnit(micros int64) int64 {
	if t.isDate() {
		return int64(math.Floor(float64(micros) / float64((24 * time.Hour).Microseconds())))
	}
	return micros
}

// identifyWindows returns a text that identifies how t divides time into windows. window_start and window_end of one window give the same text.
func (t *timeline) identifyWindows() string {
	if end, ok := t.lowerBound.(*expr.Call); ok && end.Func.Name == "+" {
		return describe(end.Args[0])
	}
	return describe(t.lowerBound)
}

func (t *timeline) isDate() bool { return t.relation.Columns[t.column].Type.OID == row.Date }

// windowKey returns the index and the timeline of the first GROUP BY expression that is a time window or bucket, and that the function ok
// accepts. It returns -1 and nil if there is none.
func windowKey(n *plan.Aggregate, ok func(group int, t *timeline) bool) (int, *timeline) {
	for i, g := range n.Groups {
		if t := timelineOf(n.Input, g); n.Sets == nil && t != nil && t.bucketed && ok(i, t) {
			return i, t
		}
	}
	return -1, nil
}
