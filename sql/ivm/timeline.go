package ivm

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// timeline says that a column rises with a time column of a relation. A window or bucket b of that column is over at a time T
// exactly when b < least(T), whatever its width, origin or time zone.
type timeline struct {
	relation *catalog.Relation
	column   int
	// least is the least value that a row with at least a given time has, as an expression of that time, which is column 0.
	least expr.Expr
	// bucketed says that many times have one value. direct says that only filters and projections stand between.
	bucketed, direct bool
}

// rising gives the argument with which e rises or stays, and whether e makes buckets of it; nil when there is none.
func rising(e expr.Expr) (arg expr.Expr, buckets bool) {
	switch e := e.(type) {
	case *expr.Cast:
		if isTime(e.To) && isTime(e.Arg.Type()) {
			return e.Arg, e.To.OID == row.Date
		}
	case *expr.Call:
		at := 0
		switch e.Func.Name {
		case "time_bucket", "date_bin", "date_trunc":
			at, buckets = 1, true
		case "+", "-":
			by, ok := e.Args[len(e.Args)-1].(*expr.Const)
			if !ok || by.Typ.OID == row.Interval && hasMonths(by.Value) { // a month before March 30 23:00 is later than one before March 31
				return nil, false
			}
		default:
			return nil, false
		}
		varies := func(e expr.Expr) bool { _, ok := e.(*expr.Const); return !ok }
		if isTime(e.Typ) && isTime(e.Args[at].Type()) && !slices.ContainsFunc(slices.Delete(slices.Clone(e.Args), at, at+1), varies) {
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

// timelineOf follows an expression over the columns of n down to a relation; nil when it rises with no time.
func timelineOf(n plan.Node, e expr.Expr) *timeline {
	if c, ok := e.(*expr.Column); ok && c.Depth == 0 && isTime(c.Typ) {
		return columnTimeline(n, c.Index)
	}
	if call, ok := e.(*expr.Call); ok && call.Func == expr.HopStarts {
		t := timelineOf(n, call.Args[0])
		if t != nil {
			t.least, t.bucketed = &expr.Call{Func: firstHop, Args: []expr.Expr{t.least, call.Args[1], call.Args[2]}, Typ: call.Typ}, true
		}
		return t
	}
	arg, buckets := rising(e)
	if arg == nil {
		return nil
	}
	t := timelineOf(n, arg)
	if t != nil {
		t.bucketed = t.bucketed || buckets
		t.least = rewrite(e, func(x expr.Expr) expr.Expr {
			if x == arg {
				return t.least
			}
			return nil
		})
	}
	return t
}

var firstHop = &expr.Func{Name: "first_hop", Strict: true, Eval: func(_ *expr.Ctx, args []row.Value) (row.Value, error) {
	return row.NewTimestamp(expr.FirstHop(args[0].Int(), args[1].Int(), args[2].Int())), nil
}}

func columnTimeline(n plan.Node, i int) (t *timeline) {
	switch n := n.(type) {
	case *plan.Scan:
		return &timeline{relation: n.Relation, column: i, least: &expr.Column{Typ: n.Cols[i].Type}, direct: true}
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
		if n.Sets == nil && i < len(n.Groups) {
			t = timelineOf(n.Input, n.Groups[i])
		}
	case *plan.Join, *optimize.NearestJoin, *plan.Distinct, *plan.Window:
		for _, in := range n.Inputs() {
			if i >= 0 && i < len(in.Columns()) && sessionsOf(n) == nil { // a session may hold its rows back beyond their time
				t = columnTimeline(in, i)
			}
			i -= len(in.Columns())
		}
	}
	if t != nil {
		t.direct = false
	}
	return t
}

// watermarked reports whether the time is the event time of a stream with a watermark.
func (t *timeline) watermarked() bool {
	_, ok := plan.Watermark(t.relation)
	return ok && t.column == t.relation.EventTime()
}

// open gives the function from a time, in the unit of the relation's column, to the earliest bucket that is not over then.
func (t *timeline) open(zone *time.Location) (func(int64) int64, error) {
	least, err := expr.Compile(t.least)
	return func(time int64) int64 {
		if time == op.Before {
			return time
		}
		at := row.NewTimestamp(time)
		if t.dated() {
			at = row.NewDate(time)
		}
		v, err := least(&expr.Ctx{Location: zone}, row.Row{at})
		if err != nil || v.IsNull() { // before the range of timestamps
			return op.Before
		}
		return v.Int()
	}, err
}

// windows names how the timeline divides time. window_start and window_end have the same name.
func (t *timeline) windows() string {
	if end, ok := t.least.(*expr.Call); ok && end.Func.Name == "+" {
		return describe(end.Args[0])
	}
	return describe(t.least)
}

func (t *timeline) dated() bool { return t.relation.Columns[t.column].Type.OID == row.Date }

// windowKey finds the first group of an Aggregate that is a window or bucket and that ok accepts.
func windowKey(n *plan.Aggregate, ok func(group int, t *timeline) bool) (int, *timeline) {
	for i, g := range n.Groups {
		if t := timelineOf(n.Input, g); n.Sets == nil && t != nil && t.bucketed && ok(i, t) {
			return i, t
		}
	}
	return -1, nil
}
