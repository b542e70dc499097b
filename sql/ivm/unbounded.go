package ivm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file warns of a view's state that grows for as long as a stream gets rows. State that grows with a table, or with the number of
// keys, counts as bounded, and gets no warning.
//
// The deriver (properties.go) visits the plan bottom up, and passes each function here the stream with which a node's input grows, or nil. The
// warnOf functions only record warnings. The growthOf functions also return the stream with which the node's own output grows.

// warningsOf returns a warning for each part of a plan whose state grows for as long as a stream gets rows. Each warning says what would bound
// the state. expiring is the Aggregate whose groups the view's retention removes, or nil.
func warningsOf(n plan.Node, o Options, expiring plan.Node) []string {
	d := newDeriver(o)
	d.expiring, d.onlyWarns = expiring, true
	d.propertiesOf(n)
	return d.warnings
}

// WithWarningsFor returns a copy of the Program whose field Unbounded has all warnings for a view with the given options. A retention removes the
// warning that time buckets accumulate. The copy also has NotFinal.
func (p *Program) WithWarningsFor(timing catalog.Timing) *Program {
	if p == nil {
		return p
	}
	described := *p
	if timing.Retention != 0 {
		described.Unbounded = p.unboundedRetained
	}
	if p.NotFinal != "" {
		described.Unbounded = append(slices.Clip(described.Unbounded), p.NotFinal)
	}
	return &described
}

// growthOfAggregate decides whether the number of an Aggregate's groups grows without bound. The parameter stream is the stream that makes the
// Aggregate's input grow, or nil. The result is that stream if the groups grow with it, and otherwise nil. growthOfAggregate also records the
// warnings about the Aggregate's state.
func (d *deriver) growthOfAggregate(n *plan.Aggregate, stream *catalog.Relation) *catalog.Relation {
	// The Aggregate whose groups the retention removes (d.expiring) is bounded.
	if stream == nil || d.expiring != nil && n == d.lowered[d.expiring] {
		return nil
	}
	_, line := windowKey(n, func(_ int, t *timeline) bool { return !t.approximate || t.fromSeveralScans })
	switch {
	// Groups that a watermark closes leave the state, and session windows give their own warning.
	case d.closesGroups(n) || sessionsOf(n.Input) != nil:
	case line != nil:
		d.warn("all windows of stream %q are kept: %s", stream.Name, watermarkHint(line))
	case risesWithTime(n.Input, n.Groups) && len(d.closingGroups(n)) > 0:
		d.warn("a group for each time of stream %q is kept: the watermark bounds them in a view WITH (emit = 'on_window_close')", stream.Name)
	// Any other groups count as bounded by the number of their keys.
	default:
		storesValues := func(c plan.AggregateCall) bool { return c.Distinct || (len(c.OrderBy) > 0 && !d.foldsInOrder(n, &c)) }
		if slices.ContainsFunc(n.Calls, storesValues) {
			d.warnOfRows("an aggregate with DISTINCT or ORDER BY", stream)
		}
		return nil
	}
	return stream
}

// growthOfThreshold is like growthOfAggregate for a filter by now(). It returns nil if the filter drops old rows as time passes.
func (d *deriver) growthOfThreshold(t *threshold, stream *catalog.Relation) *catalog.Relation {
	if stream != nil && !t.isMonotonic() {
		d.warn("a temporal filter keeps rows of stream %q for ever, because its limit may decrease: compare with now() minus an interval without months", stream.Name)
	} else if t.operator[0] == '>' {
		return nil
	}
	return stream
}

// risesWithTime reports whether one of some expressions rises with the event time of a stream.
func risesWithTime(n plan.Node, exprs []expr.Expr) bool {
	return slices.ContainsFunc(exprs, func(e expr.Expr) bool {
		t := timelineOf(n, e)
		return t != nil && t.relation.OnlyAdds()
	})
}

// warnOfJoin warns of each side that keeps the rows of a stream.
func (d *deriver) warnOfJoin(n *plan.Join, bounds [2]*joinBound, streams [2]*catalog.Relation) {
	var kept *catalog.Relation
	for side, bound := range bounds {
		switch {
		case streams[side] == nil:
		case bound == nil:
			kept = cmp.Or(kept, streams[side])
		case !d.final:
			d.warn("a join keeps rows of stream %q for ever: the watermark of %q frees them in a view WITH (emit = 'on_window_close')",
				streams[side].Name, cmp.Or(streams[1-side], streams[side]).Name)
		}
	}
	if table := d.findLookupTable(n, streams); table != nil && kept != nil {
		d.warn("a join keeps rows of stream %q for ever, to revise them when %q changes: JOIN lookup(%s) after the stream reads it once, as each event arrives",
			kept.Name, table.Name, table.Name)
		return
	}
	d.warnOfRows("a join", kept)
}

// findLookupTable returns the table that a join could read by lookup() instead, or nil. streams has the stream with which each side grows.
func (d *deriver) findLookupTable(n *plan.Join, streams [2]*catalog.Relation) *catalog.Relation {
	events, other := n.Left, n.Right
	if n.Kind == plan.Inner && streams[0] == nil {
		events, other = other, events
	}
	if !slices.Contains([]plan.JoinKind{plan.Inner, plan.Left, plan.Semi}, n.Kind) || !d.propertiesOf(events).rowByRow {
		return nil
	}
	for {
		switch input := other.(type) {
		case *plan.Filter:
			other = input.Input
		case *plan.Project:
			other = input.Input
		case *plan.Scan:
			if input.Relation.OnlyAdds() {
				return nil
			}
			return input.Relation
		default:
			return nil
		}
	}
}

// warnOfWindow warns that window functions which do not wait for a watermark keep all rows of stream. It does nothing if stream is nil.
func (d *deriver) warnOfWindow(n *plan.Window, stream *catalog.Relation) {
	// A copy of the deriver tests whether the functions could wait for the watermark if the view had emit = 'on_window_close'.
	final := *d
	final.final = true
	if stream != nil && !d.final && final.finalWindow(n) != nil {
		d.warn("a window function keeps rows of stream %q for ever: the watermark frees them in a view WITH (emit = 'on_window_close')", stream.Name)
		return
	}
	d.warnOfRows("a window function", stream)
}

// warnOfFinalWindow warns of window functions that wait for the watermark, but whose state still grows without bound, as it does for a ranking
// that keeps every key.
func (d *deriver) warnOfFinalWindow(n *plan.Window, w *finalWindow, stream *catalog.Relation) {
	switch {
	case stream == nil || w.awaitsWholePartition || w.partitionWindow != nil:
	case w.unboundedFunc != "":
		d.warn("%s keeps all rows of stream %q: give its frame a start, or partition it by a window", w.unboundedFunc, stream.Name)
	case len(n.Calls[0].PartitionBy) > 0 && slices.ContainsFunc(n.Calls, func(c plan.WindowCall) bool { _, ranks := rankings[c.Func.Name]; return ranks }):
		d.warn("a ranking keeps every key of stream %q for ever: partition it by a window, or use deduplicate() to forget ids after a span", stream.Name)
	case len(n.Calls[0].PartitionBy) > 0 && w.precedingRows+w.followingRows > 0:
		d.warn("lag, lead and a frame of ROWS keep the last rows of every key of stream %q for ever: "+
			"to forget idle keys, partition by a window too, or use a frame of RANGE", stream.Name)
	}
}

func (d *deriver) warnOfRows(what string, stream *catalog.Relation) {
	if stream == nil {
		return
	}
	advice, column := "filter them by", stream.Options["event_time"]
	isTime := func(c catalog.Column) bool {
		return !c.Hidden && (c.Type.OID == row.TimestampTZ || c.Type.OID == row.Timestamp)
	}
	if i := slices.IndexFunc(stream.Columns, isTime); column == "" && i >= 0 {
		column = stream.Columns[i].Name
	} else if column == "" {
		advice, column = "add a column with the time of each event, and filter them by", "time_column"
	}
	d.warn("%s keeps rows of stream %q for ever: %s WHERE %s > now() - interval '...', which acts as a watermark on the clock", what, stream.Name, advice, column)
}

func watermarkHint(t *timeline) string {
	column := t.relation.Columns[t.column].Name
	_, hasWatermark := plan.Watermark(t.relation)
	isStreamTime := hasWatermark && t.column == t.relation.EventTime()
	if isStreamTime || slices.Contains(t.relation.EventTimes, t.column) {
		return fmt.Sprintf("the watermark on %q bounds them in a view WITH (emit = 'on_window_close')", column)
	}
	return fmt.Sprintf("a stream WITH (event_time = '%s', watermark = '...') bounds them in a view WITH (emit = 'on_window_close')", column)
}

func (d *deriver) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(d.warnings, text) {
		d.warnings = append(d.warnings, text)
	}
}
