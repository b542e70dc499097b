package ivm

import (
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A view may have to start again with an empty circuit, for example after CREATE OR REPLACE, although some of its input has expired and its
// rows cannot be computed again. It then continues its stored rows: it keeps them, and applies only later changes to them. This file
// decides whether a query allows that, and whether a new query is compatible with the rows of an old one. history.go and resume.go do the
// continuing.

// shape classifies the rows of a view. It decides how a circuit that has lost its state can keep the stored rows and add later changes.
type shape uint8

const (
	// noShape means that stored rows cannot be told apart from newly computed rows, so they cannot be kept.
	noShape shape = iota
	// groupedRows means that key columns identify the group of each row. A group whose input has partly expired keeps its stored row.
	groupedRows
	// finalRows means that the rows are emitted in the order of their time windows, and never change.
	finalRows
	// eventRows means that each row comes from one event, and never changes.
	eventRows
)

// continuation has what a circuit that has lost its state must know about the view's columns in order to keep the stored rows.
type continuation struct {
	shape shape
	// keys are indexes of the view's columns. With the shape groupedRows these columns identify a group. With finalRows they are the times
	// by which the rows are ordered.
	keys []int
	// bucket is the column among keys that is a time bucket, or -1 if there is none. timeline says from which input column that bucket is
	// computed.
	bucket   int
	timeline *timeline
	// top is the Aggregate or DISTINCT that forms the groups, and columns has the view's columns as expressions over the output of top.
	// columns is nil if the plan has anything but projections and filters above that node.
	columns []expr.Expr
	top     plan.Node
	// isMergeable says that each group has exactly one row in the view, so that later changes can be merged into that row.
	isMergeable bool
	// filtered says that a filter above the grouping, such as HAVING, may leave a group without a row in the view.
	filtered bool
}

// continuation classifies the view's rows, and finds their key columns and their time bucket.
func (p *Program) continuation() *continuation {
	c := &continuation{bucket: -1}
	// A view of class Recompute has no rewritten plan, and keeps noShape.
	if p.node == nil {
		return c
	}
	switch {
	case p.timed.finalWatermarks != nil && !p.MayRetract(p.options.Semantics):
		c.shape, c.keys = finalRows, p.windowColumns()
		return c
	case c.findGroups(p.node):
		c.shape = groupedRows
	// A view from before catalog.StreamSemantics counts as having single events only if it has no unique key.
	case p.AppendOnly && (p.Key == nil || p.options.Semantics >= catalog.StreamSemantics):
		c.shape = eventRows
		return c
	default:
		c.findBuckets(p)
	}
	// The time bucket is the first key that is a bucket and sorts by time, unless the view's retention expires rows by another such key.
	for _, i := range c.keys {
		t := columnTimeline(p.node, i)
		isOrderedBucket := t != nil && t.bucketed && !t.unordered
		isTierColumn := p.timed.tier != nil && i == p.timed.tier.column
		if isOrderedBucket && (c.timeline == nil || isTierColumn) {
			c.bucket, c.timeline = i, t
		}
	}
	return c
}

// windowColumns returns the indexes of the view's columns that are bounds of time windows, such as window_start. If the view has no such
// column, it returns the indexes of all its timestamp and date columns.
func (p *Program) windowColumns() []int {
	var windows, times []int
	for i, col := range p.Output {
		if p.namesWindow(i) {
			windows = append(windows, i)
		} else if isTime(col.Type) {
			times = append(times, i)
		}
	}
	if windows == nil {
		return times
	}
	return windows
}

// namesWindow reports whether a column of the view is a bound of windows that a watermark closes.
func (p *Program) namesWindow(column int) bool {
	t := columnTimeline(p.node, column)
	return t != nil && t.bucketed && t.hasWatermark()
}

// findGroups looks below the projections and filters at the top of a plan for an Aggregate or DISTINCT, and fills in c from that node. It
// reports false if there is no such node, or if the node has GROUP BY keys but no column of the view is computed from those keys alone.
func (c *continuation) findGroups(n plan.Node) bool {
	columns, filtered := plan.Identity(n), false
	for ; !plan.HasSubquery(n); n = n.Inputs()[0] {
		switch n := n.(type) {
		case *plan.Project:
			for i, e := range columns {
				columns[i] = plan.Substitute(e, func(c *expr.Column) expr.Expr { return n.Exprs[c.Index] })
			}
			continue
		case *plan.Filter:
			filtered = true
			continue
		case *plan.Sort, *plan.With:
			continue
		case *plan.Aggregate:
			if n.Sets != nil {
				return false
			}
		case *plan.Distinct:
			if n.On != nil {
				return false
			}
		default:
			return false
		}
		// The grouping keys are the first columns of n. A column of the view is a key if it reads some of them and no aggregate.
		// shown collects the grouping keys that the view has unchanged.
		groups, shown := len(groupsOf(n)), map[int]bool{}
		for i, e := range columns {
			if len(columnsOf(nil, e)) > 0 && !plan.ReadsFrom(groups, []expr.Expr{e}) {
				c.keys = append(c.keys, i)
			}
			if col, ok := e.(*expr.Column); ok && col.Index < groups {
				shown[col.Index] = true
			}
		}
		c.columns, c.top, c.filtered = columns, n, filtered
		c.isMergeable = !filtered && len(shown) == groups
		return len(c.keys) > 0 || groups == 0
	}
	return false
}

// findBuckets is the fallback if findGroups finds no groups. It treats all rows of one time bucket as a group. It does nothing if the plan
// has a node, such as a window function or LIMIT, that can make the rows of one bucket depend on another bucket.
func (c *continuation) findBuckets(p *Program) {
	across := false
	visitNodes(p.node, func(n plan.Node) {
		switch n.(type) {
		case *plan.Window, *plan.Limit, *plan.GapFill, *plan.Match:
			across = true
		}
	})
	for i := range p.Output {
		if !across && p.bucketOf(i) != nil {
			c.shape, c.keys, c.columns = groupedRows, []int{i}, nil
			return
		}
	}
}

// MayRetract reports whether a view with emit = 'on_window_close' has rows that can still change (Program.NotFinal), and that must therefore
// be computed again instead of kept. If rules is older than catalog.WatermarkSemantics, such rows are kept, and the result is false.
func (p *Program) MayRetract(rules catalog.Semantics) bool {
	return p.NotFinal != "" && rules >= catalog.WatermarkSemantics
}

// Continuable reports whether the view can keep its stored rows and apply later changes to them after it has lost its operators' state.
func (p *Program) Continuable() bool { return p.continuation().shape != noShape }

// KeepsOldEvents reports whether the state of a view with emit = 'on_window_close' may depend on events of any age, as a running total does.
func (p *Program) KeepsOldEvents() bool { return p.timed.eventLifetime == op.Never }

// Continues returns nil if the view can take over the stored rows of the view old, which it replaces, and otherwise the reason why it cannot.
// The parameter columns is the number of leading columns that the two views have in common.
func (p *Program) Continues(old *Program, columns int) error {
	is, was := p.continuation(), old.continuation()
	// If the old view has stored how much input it has read, that input can be replayed under the new query. Otherwise the stored rows are
	// the only record of what the old view has emitted.
	canReplay := p.timed.correctable && old.Resumable() && old.options.Semantics >= catalog.StreamSemantics
	switch {
	case was.shape == noShape:
		return fmt.Errorf("its rows are neither groups nor single events, so old and new ones cannot be told apart")
	case was.shape == groupedRows && was.filtered:
		return fmt.Errorf("the groups that its HAVING leaves out have no stored row, and would be lost")
	case was.shape == finalRows && is.shape == finalRows && canReplay:
		// The replay discards the rows that the old view has emitted, so both queries must emit their rows at the same watermarks (waits.go).
		if !p.timed.finalWatermarks.hasWaitsOf(old.timed.finalWatermarks) {
			return fmt.Errorf("the new query has other windows, or its rows wait for other events")
		}
		if !p.timed.delaysAllEvents && len(p.timed.finalWatermarks.waits) > 0 && !slices.Equal(p.eventIDs(), old.eventIDs()) {
			// A join emits matched rows without waiting for the watermark. The replay would take a match with a new stream for a row that the
			// old view has already emitted, and drop it.
			return fmt.Errorf("its rows wait for partners, and the new query reads other streams")
		}
	// The next three cases refuse final rows that cannot be replayed in that way. In the first, an operator holds single rows until the watermark
	// has passed them (hasSequence). In the second, the old view has a lookup() join. In the third, the new view does not show its windows.
	case was.shape == finalRows && (old.timed.hasSequence || p.timed.hasSequence):
		return fmt.Errorf("they do not tell which events were late, or still wait for the watermark or for a partner")
	case was.shape == finalRows && len(old.timed.lookupStreams) > 0:
		return fmt.Errorf("its open windows have no stored row, and their events cannot be looked up again")
	case is.shape == finalRows && len(p.timed.finalWatermarks.awaited) > 0 && !slices.ContainsFunc(is.keys, p.namesWindow):
		return fmt.Errorf("no column names the window of a row, so closed and open rows cannot be told apart")
	case is.shape != was.shape || p.Settings().Differences(old.Settings()) != 0 || !slices.Equal(is.describeKeys(p), was.describeKeys(old)):
		return fmt.Errorf("the new query has other buckets or groups, or another time zone or order of dates")
	}
	for i := range columns {
		if is.columns != nil && was.columns != nil && !slices.Equal(is.functions(i), was.functions(i)) {
			return fmt.Errorf("the new query computes column %q with other aggregate functions", p.Output[i].Name)
		}
	}
	return nil
}

// describeKeys returns a text for each key column that says how it is computed. The texts do not depend on the rest of the query, so those
// of two queries can be compared.
func (c *continuation) describeKeys(p *Program) (texts []string) {
	for _, i := range c.keys {
		text := ""
		if t := columnTimeline(p.node, i); t != nil {
			text = fmt.Sprintf("%s of %s.%s", describe(t.lowerBound), t.relation.Name, t.relation.Columns[t.column].Name)
		} else if c.columns != nil {
			e := plan.Substitute(c.columns[i], func(col *expr.Column) expr.Expr { return groupsOf(c.top)[col.Index] })
			text = describeByName(c.top.Inputs()[0], []expr.Expr{e})
		}
		texts = append(texts, fmt.Sprintf("%d: %s", i, text))
	}
	return texts
}

// call returns the aggregate call that computes a column of c.top, or nil if that column is a grouping key.
func (c *continuation) call(column int) *plan.AggregateCall {
	if a, ok := c.top.(*plan.Aggregate); ok && column >= len(a.Groups) {
		return &a.Calls[column-len(a.Groups)]
	}
	return nil
}

// functions returns the names of the aggregates from which a column of the view is computed.
func (c *continuation) functions(column int) (names []string) {
	for i := range columnsOf(nil, c.columns[column]) {
		if call := c.call(i); call != nil {
			names = append(names, call.Func.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
