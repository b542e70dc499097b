package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file rewrites aggregates over time windows. Overlapping windows (hop, cumulate) are cut into panes: spans of time that do not
// overlap, so that each window consists of whole panes.

// windowInput is the input of an Aggregate that reads a time window directly.
type windowInput struct {
	bounds *plan.Project // the projection that adds window_start and window_end
	start  int           // the place of window_start; window_end follows
	where  []expr.Expr
}

// findWindowInput finds the operators below an Aggregate that may form a time window. ok is false if the Aggregate or its filter has a
// subquery or a volatile call, because the rewrites move those expressions.
func findWindowInput(agg *plan.Aggregate) (w windowInput, ok bool) {
	n := agg.Input
	if f, ok := n.(*plan.Filter); ok {
		n, w.where = f.Input, expr.Conjuncts(f.Cond)
	}
	w.bounds, ok = n.(*plan.Project)
	w.start = len(n.Columns()) - 2
	if !ok || !w.bounds.Bounds || agg.Sets != nil {
		return w, false
	}
	return w, !slices.ContainsFunc(append(plan.Exprs(agg), w.where...), func(e expr.Expr) bool { return expr.HasSubquery(e) || plan.Volatile(e) })
}

// readsOnlyBounds reports whether e reads the window's bounds and nothing else.
func (w windowInput) readsOnlyBounds(e expr.Expr) bool {
	return readsOnlyColumns(e, func(i int) bool { return i >= w.start })
}

// aggregateByPanes aggregates each row of hop or cumulate once, in its pane, and merges the panes of each window. A pane is as long as the greatest
// common divisor of slide and size. The result has the columns of agg; nil when an aggregate does not merge.
func aggregateByPanes(agg *plan.Aggregate) plan.Node {
	w, ok := findWindowInput(agg)
	if !ok {
		return nil
	}
	hop, ok := w.bounds.Input.(*plan.ProjectSet)
	// Conditions on window_start and window_end apply late, to the windows. The others apply early, to the rows.
	late, early := split(w.where, w.readsOnlyBounds)
	_, keys := split(agg.Groups, w.readsOnlyBounds)
	if !ok || plan.ReadsFrom(w.start, slices.Concat(early, keys, plan.Exprs(&plan.Aggregate{Calls: agg.Calls}))) {
		return nil
	}
	call, expand := hop.Exprs[w.start].(*expr.Call), plan.Hop
	if call.Func == expr.CumulateEnds {
		expand = plan.Cumulate
	}
	args := call.Args
	slide, size := args[1].(*expr.Const).Value.Int(), args[2].(*expr.Const).Value.Int()
	pane := slide
	for rest := size; rest != 0; { // Euclid's algorithm
		pane, rest = rest, pane%rest
	}
	panes := beginAggregate(addFilter(hop.Input, early), append(keys, plan.BucketStart(pane, args[0])))
	panes.Panes = true
	merges := make([]*staged, len(agg.Calls))
	for i, c := range agg.Calls {
		s := splitIntoStages(c)
		if s == nil {
			return nil
		}
		merges[i] = s.mergeStates(s.addTo(panes), nil, false)
	}
	windows := expand(panes, plan.Identity(panes)[len(keys)], slide, size)
	columns := plan.Identity(windows)
	moved := func(e expr.Expr) expr.Expr {
		if !w.readsOnlyBounds(e) {
			return columns[slices.Index(keys, e)]
		}
		return plan.Substitute(e, func(c *expr.Column) expr.Expr { return columns[len(panes.Cols)+c.Index-w.start] })
	}
	groups := slices.Clone(agg.Groups)
	for _, list := range [][]expr.Expr{groups, late} {
		for i := range list {
			list[i] = moved(list[i])
		}
	}
	return finishAggregate(beginAggregate(addFilter(windows, late), groups), merges, agg.Cols)
}

// aggregateBySessions computes window_end once for each group, if each group is a whole session. Otherwise each new row would
// change the window_end of all rows of its session. The result has the columns of agg, and is nil if the groups are
// not sessions.
func aggregateBySessions(agg *plan.Aggregate) plan.Node {
	w, ok := findWindowInput(agg)
	if !ok {
		return nil
	}
	ends, ok := w.bounds.Input.(*plan.Window)
	if !ok || plan.ReadsFrom(w.start+1, plan.Exprs(&plan.Aggregate{Calls: agg.Calls})) {
		return nil
	}
	last := ends.Calls[0] // The last time of each session: max(time), partitioned by the session's keys and then window_start.
	whole := func(i int) bool { return containsColumn(last.PartitionBy, i) }
	if slices.ContainsFunc(w.where, func(e expr.Expr) bool { return !readsOnlyColumns(e, whole) }) {
		return nil
	}
	out := beginAggregate(addFilter(ends.Input, w.where), last.PartitionBy)
	p := &plan.Project{Output: agg.Output, Input: out}
	named := map[int]bool{} // the expressions of last.PartitionBy that the groups determine
	for _, g := range agg.Groups {
		at := slices.IndexFunc(last.PartitionBy, func(e expr.Expr) bool { return plan.Same(e, g) })
		switch {
		case at >= 0:
			p.Exprs = append(p.Exprs, plan.Identity(out)[at])
		case containsColumn([]expr.Expr{g}, w.start+1): // window_end identifies a session as window_start does.
			at = len(last.PartitionBy) - 1
			newest := addCall(out, plan.AggregateCall{Func: last.Func, Args: last.Args, Typ: last.Typ})
			p.Exprs = append(p.Exprs, plan.Substitute(w.bounds.Exprs[w.start+1], func(*expr.Column) expr.Expr { return newest }))
		default:
			return nil
		}
		named[at] = true
	}
	if len(named) < len(last.PartitionBy) {
		return nil
	}
	for _, c := range agg.Calls {
		p.Exprs = append(p.Exprs, addCall(out, c))
	}
	return p
}
