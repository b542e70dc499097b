package ivm

import (
	"fmt"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles the aggregates and session windows of final views (emit = 'on_window_close'). A group closes when the frontier (the
// watermark inside the plan) of one of its window columns has passed it, and op.Closing then emits the group once. The deriver's methods
// decide which groups can close, and the compiler's methods connect the operators to the view's watermarks.
//
// A session window takes two plan nodes. A Window node assigns each row to its session (sessionsOf), and emits a session's rows together if a
// watermark closes the session (closesSessions). An Aggregate above it then needs no watermark of its own if each of its groups lies within one
// session (groupsSessions). In the simplest such case, each group is exactly one session (overWholeSessions).

// onClose ends the description (label) of an operator that waits for the watermark.
const onClose = ", on window close"

// closesGroups reports whether each group of an Aggregate is emitted once, when a watermark closes it.
func (d *deriver) closesGroups(n *plan.Aggregate) bool {
	if !d.final {
		return false
	}
	// All rows of a session arrive in the step in which it closes, so a group that lies within one session is complete then.
	if d.groupsSessions(n) != nil {
		return d.propertiesOf(n.Input).appendOnly()
	}
	if n.Sets != nil {
		closing := d.closingGroups(n)
		staysOpen := func(set []int) bool {
			return !slices.ContainsFunc(set, func(g int) bool { return slices.Contains(closing, g) })
		}
		// Every grouping set must contain a column that the watermark closes. A view from before catalog.WatermarkSemantics closes no set.
		return d.watermarkSemantics && !slices.ContainsFunc(n.Sets, staysOpen)
	}
	windowed := len(d.closingGroups(n)) > 0
	if !d.streamSemantics {
		// A view from before catalog.StreamSemantics does not track event times through its operators. Its window must therefore be computed
		// from the event-time column of a stream that has a watermark.
		windowed = hasLegacyWindow(n)
	}
	// With n.Panes, the groups are partial results that another Aggregate merges into windows. A late row is emitted at once as an extra
	// partial result, which cannot be retracted, so the input must be append-only.
	if windowed && n.Panes {
		return d.propertiesOf(n.Input).appendOnly()
	}
	return windowed
}

// inAllSets reports whether the group with the given index is in every grouping set of an Aggregate.
func inAllSets(n *plan.Aggregate, group int) bool {
	return !slices.ContainsFunc(n.Sets, func(set []int) bool { return !slices.Contains(set, group) })
}

// groupsSessions returns the session windows by which every grouping set of an Aggregate groups, or nil if there are none.
func (d *deriver) groupsSessions(n *plan.Aggregate) *sessionGroups {
	if d.overWholeSessions(n) {
		return &sessionGroups{sessions: n.Input, start: len(n.Groups) - 1}
	}
	// A GROUP BY expression that some grouping set lacks is replaced by NULL, so that findSessions cannot rely on it.
	groups := slices.Clone(n.Groups)
	for i, g := range groups {
		if !inAllSets(n, i) {
			groups[i] = &expr.Const{Typ: g.Type()}
		}
	}
	return d.findSessions(n.Input, groups)
}

// closingGroups returns the indexes of the GROUP BY expressions whose watermarks close the groups of an Aggregate. These are the expressions
// that are time windows. If there is no window, they are the expressions that are plain event times.
func (d *deriver) closingGroups(n *plan.Aggregate) []int {
	in := d.propertiesOf(n.Input)
	var windows, instants []int
	first := -1 // the event time from which the first window is computed
	for i, g := range n.Groups {
		time, ok := in.find(n.Input, g)
		// A watermark is loose if rows can fall behind it although no event is late, as after a join with a changing table. A loose watermark
		// therefore closes only the first window and other windows of the same event time, and never a plain event time.
		loose := ok && in.bases[time.base].loose
		hasOtherBase := first >= 0 && time.base != first
		switch {
		case !ok, loose && (time.isUnbucketed || hasOtherBase):
		case time.isUnbucketed:
			instants = append(instants, i)
		case first < 0:
			first = time.base
			fallthrough
		default:
			windows = append(windows, i)
		}
	}
	if windows == nil {
		return instants
	}
	return windows
}

// newClosingOperator wraps the aggregate a of one grouping set, so that it emits each group once, when the watermark has closed the group.
func (c *compiler) newClosingOperator(n *plan.Aggregate, set []int, a *op.Aggregate) (*op.Closing, error) {
	w := c.timed.watermarks
	if s := c.derived.groupsSessions(n); s != nil {
		// The input emits a session's rows only when the session has closed, so no group stays open here and no row is dropped as late.
		all := &op.Window{Buckets: op.NewBuckets(a, slices.Index(set, s.start)), Watermark: &w.watermark, Open: func(int64) int64 { return op.Never }}
		return &op.Closing{Windows: []*op.Window{all}, KeepLate: true}, nil
	}
	if !c.derived.streamSemantics {
		return w.legacyClosing(n, a)
	}
	closing := &op.Closing{KeepLate: n.Panes}
	in := c.derived.propertiesOf(n.Input)
	seen := map[string]bool{}
	for _, key := range c.derived.closingGroups(n) {
		time, _ := in.find(n.Input, n.Groups[key])
		bucket, shift := withoutShift(time.lowerBound)
		name := fmt.Sprint(time.base, identify(bucket))
		if !slices.Contains(set, key) || seen[name] { // window_start and window_end are the same window, which needs only one entry.
			continue
		}
		g, err := w.trackFrontier(in.frontierAt(time))
		if err != nil {
			return nil, err
		}
		window := &op.Window{Buckets: op.NewBuckets(a, slices.Index(set, key)), Watermark: &g.Watermark, Open: identityTime}
		closing.Windows = append(closing.Windows, window)
		seen[name] = true
		// The view now waits for the inputs of the frontier g, and takes a step whenever the passing of time alone would close a window.
		w.awaitSources(g, map[*frontierValue]bool{})
		w.addDueCheck(g, window.Due)
		// w.waits lets CREATE OR REPLACE check that a new query closes its windows at the same watermarks (waits.go).
		if bucket.Type().OID == row.Date {
			w.waits = append(w.waits, watermarkWait{kind: byDate, frontier: g})
		} else if !n.Panes {
			w.waits = append(w.waits, watermarkWait{kind: byWindow, frontier: g, shift: shift})
		}
	}
	return closing, nil
}

func identityTime(time int64) int64 { return time }

// sessionsOf returns the call of a Window node that adds the start of its session to each row. It returns nil for other nodes.
func sessionsOf(n plan.Node) *plan.WindowCall {
	if w, ok := n.(*plan.Window); ok && len(w.Calls) == 1 && w.Calls[0].Func == expr.SessionStart {
		return &w.Calls[0]
	}
	return nil
}

// closesSessions reports whether a node makes sessions that a watermark closes.
func (d *deriver) closesSessions(n plan.Node) bool {
	call := sessionsOf(n)
	if !d.final || call == nil {
		return false
	}
	if !d.streamSemantics {
		return legacySessionTime(n) != nil
	}
	_, ok := d.propertiesOf(n.Inputs()[0]).find(n.Inputs()[0], call.Args[0])
	return ok
}

// overWholeSessions reports whether each group of an Aggregate is a session that a watermark closes.
func (d *deriver) overWholeSessions(n *plan.Aggregate) bool {
	if !d.closesSessions(n.Input) || n.Sets != nil {
		return false
	}
	// The session's start is the input's last column. The groups must be exactly the session's keys followed by that column.
	start := plan.ColumnAt(n.Input, len(n.Input.Columns())-1)
	return slices.EqualFunc(n.Groups, append(slices.Clip(sessionsOf(n.Input).PartitionBy), start), expr.Equal)
}

// endsOfSessions returns the output columns of an Aggregate over whole sessions that can serve as event times. They are the calls of max
// over the session's time column, because those give the time of each session's last event.
func (d *deriver) endsOfSessions(n *plan.Aggregate) (times eventTimes) {
	args := sessionsOf(n.Input).Args
	for i, call := range n.Calls {
		if call.Func.Name == "max" && call.Filter == nil && expr.Equal(call.Args[0], args[0]) {
			times.add(len(n.Groups)+i, call.Typ, d.endOfSession(n.Input), false)
		}
	}
	return times
}

// sessions compiles the Window node that assigns rows to session windows. need is the set of output columns that the caller reads. The node has
// the columns of its input, and then the session's start. need may include one further column, for the time of the session's last event.
func (c *compiler) sessions(n *plan.Window, need map[int]bool) (*nodeOutput, error) {
	call, width := sessionsOf(n), len(n.Input.Columns())
	kept, _ := sidesOf(need, width)
	// noteSessionChecks has recorded the expressions that the nodes above compute for each event. They are also evaluated when the event
	// arrives, so that an error shows before the session closes.
	check := earlyCheck{computed: c.sessionChecks[n.Input]}
	delete(c.sessionChecks, n.Input)
	s, err := c.compile(n.Input, columnsOf(kept, slices.Concat(plan.Exprs(n), check.computed)...))
	if err != nil {
		return nil, err
	}
	// The arguments of the call are the event time and the gap. The time is computed together with the keys, as the last of them.
	s, keys, err := c.addGroupKeys(s, append(slices.Clip(call.PartitionBy), call.Args[0]))
	if err != nil {
		return nil, err
	}
	last := len(keys) - 1
	spec := op.SessionsSpec{Keys: keys[:last], Time: keys[last], Columns: s.indexesOf(sortedColumns(kept)), Gap: call.Args[1].(*expr.Const).Value.Int()}
	label := fmt.Sprintf("sessions by %v of $%d gap %v keep %v", spec.Keys, spec.Time, time.Duration(spec.Gap)*time.Microsecond, spec.Columns)
	var sessions *op.Sessions
	if c.derived.closesSessions(n) {
		spec.ShowsLast = need[width+1]
		if spec.ShowsLast {
			label += " with their last time"
		}
		label += onClose
		c.timed.holdsSessions = true
		if spec.Watermark, err = c.sessionWatermark(n, func(watermark int64) bool { return sessions.Due(watermark) }); err != nil {
			return nil, err
		}
		if s, err = c.checkEarly(s, check, spec.Time, spec.Watermark); err != nil {
			return nil, err
		}
	}
	if sessions, err = op.NewSessions(s.schema, spec); err != nil {
		return nil, err
	}
	// The operator emits the kept input columns, then the session's start, and then the time of its last event if that is needed. columnIndex maps
	// the node's columns to these positions. In the node, the start has the index width, and the last time has the index width+1.
	out := &nodeOutput{columnIndex: map[int]int{width: len(kept)}, schema: sessions.Schema()}
	out.appendColumns(s, sortedColumns(kept), 0)
	out.types = append(out.types, call.Typ)
	out.wire = c.graph.Add(sessions, label, s.wire)
	if spec.ShowsLast {
		out.columnIndex[width+1], out.types = len(kept)+1, append(out.types, call.Typ)
	}
	return out, nil
}

// sessionWatermark returns the watermark that closes the session windows of n. It also registers due, which reports whether a given
// watermark would close a session, so that the view can be stepped when only time passes.
func (c *compiler) sessionWatermark(n *plan.Window, due func(int64) bool) (*op.Watermark, error) {
	w := c.timed.watermarks
	if !c.derived.streamSemantics {
		w.addLegacyDueCheck(due)
		return w.awaitTimeline(legacySessionTime(n)), nil
	}
	g, err := w.trackFrontier(c.derived.frontierOfSessions(n))
	if err != nil {
		return nil, err
	}
	w.awaitSources(g, map[*frontierValue]bool{})
	w.addDueCheck(g, due)
	c.timed.neighbours = append(c.timed.neighbours, func() string {
		return neighbourhood{keys: sessionsOf(n).PartitionBy, values: sessionsOf(n).Args[:1]}.describe(n.Input)
	})
	w.waits = append(w.waits, watermarkWait{kind: "sessions by " + describeByName(n.Input, sessionsOf(n).PartitionBy), frontier: g, span: sessionsOf(n).Args[1].(*expr.Const).Value.Int()})
	return &g.Watermark, nil
}
