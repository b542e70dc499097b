package ivm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// growth finds the state that grows for as long as a stream gets rows. State that grows with a table, or with the number of keys,
// is bounded by those.
type growth struct {
	final bool
	// expiring is an Aggregate whose groups a retention removes.
	expiring *plan.Aggregate
	warnings []string
	// bound has the results for WITH queries, each of which may be read many times.
	bound map[*plan.Binding]*catalog.Relation
}

// unbounded warns of each such part of a plan, and says what bounds it.
func unbounded(n plan.Node, final bool, expiring *plan.Aggregate) []string {
	g := &growth{final: final, expiring: expiring, bound: map[*plan.Binding]*catalog.Relation{}}
	g.endless(n)
	return g.warnings
}

// Under gives the Program as a view with these options describes it: a retention answers the warning about its buckets, and a gap in its
// history adds one.
func (p *Program) Under(timing catalog.Timing) *Program {
	if p == nil {
		return p
	}
	described := *p
	if timing.Retention != 0 {
		described.Unbounded = p.unboundedRetained
	}
	described.Unbounded = slices.Concat(described.Unbounded, p.time.history.warnings())
	return &described
}

// endless gives a stream with which the rows of n grow without bound; nil: none.
func (g *growth) endless(n plan.Node) (stream *catalog.Relation) {
	if b := rankBoundOf(n); b != nil {
		n = &plan.Limit{Input: b.window.Input}
	}
	var streams []*catalog.Relation
	for _, in := range n.Inputs() {
		streams = append(streams, g.endless(in))
	}
	stream = cmp.Or(streams...)
	switch n := n.(type) {
	case *plan.Scan:
		if n.Relation.Kind == catalog.Stream {
			return n.Relation
		}
	case *plan.CTEScan:
		if _, known := g.bound[n.Binding]; !known {
			g.bound[n.Binding] = g.endless(n.Binding.Query)
		}
		return g.bound[n.Binding]
	case *plan.Aggregate:
		return g.aggregate(n, stream)
	case *plan.Join:
		if _, function := n.Right.(*plan.Function); function && n.Lateral {
			break // it keeps nothing
		}
		if t := thresholdOf(n); t == nil {
			g.join(n, streams)
		} else if stream != nil && !t.rises() {
			g.warn("a temporal filter keeps rows of stream %q for ever, because its limit may decrease: compare with now() minus an interval without months", stream.Name)
		} else if t.test[0] == '>' {
			return nil
		}
	case *optimize.NearestJoin:
		g.keepsRows("an as-of join", stream)
	case *plan.Window:
		if call := sessionsOf(n); call == nil {
			g.keepsRows("a window function", stream)
		} else if t := timelineOf(n.Input, call.Args[0]); stream != nil && t != nil && !(g.final && t.watermarked()) {
			g.warn("all sessions of stream %q are kept: %s", stream.Name, byWatermark(t))
		}
	case *plan.Limit, *plan.Distinct:
		return nil
	}
	return stream
}

// join warns of each side that keeps the rows of a stream.
func (g *growth) join(n *plan.Join, streams []*catalog.Relation) {
	if temporal(n) {
		return
	}
	var kept *catalog.Relation
	for side, bound := range joinBounds(n) {
		switch {
		case streams[side] == nil:
		case bound == nil:
			kept = cmp.Or(kept, streams[side])
		case !g.final:
			g.warn("a join keeps rows of stream %q for ever: the watermark of %q frees them in a view WITH (emit = 'on_window_close')", streams[side].Name, bound.line.relation.Name)
		}
	}
	g.keepsRows("a join", kept)
}

func (g *growth) aggregate(n *plan.Aggregate, stream *catalog.Relation) *catalog.Relation {
	_, line := windowKey(n, func(_ int, t *timeline) bool { return !t.loose })
	switch {
	case stream == nil || n == g.expiring:
		return nil
	case line != nil && !(g.final && line.watermarked()):
		g.warn("all windows of stream %q are kept: %s", stream.Name, byWatermark(line))
	case line == nil && sessionsOf(n.Input) == nil:
		if slices.ContainsFunc(n.Calls, func(c plan.AggregateCall) bool { return c.Distinct || len(c.OrderBy) > 0 }) {
			g.keepsRows("an aggregate with DISTINCT or ORDER BY", stream)
		}
		return nil
	}
	return stream
}

func (g *growth) keepsRows(what string, stream *catalog.Relation) {
	if stream != nil {
		g.warn("%s keeps rows of stream %q for ever: filter them by WHERE %s > now() - interval '...', which acts as a watermark on the clock",
			what, stream.Name, cmp.Or(stream.Options["event_time"], "time_column"))
	}
}

func byWatermark(t *timeline) string {
	column := t.relation.Columns[t.column].Name
	if t.watermarked() {
		return fmt.Sprintf("the watermark on %q bounds them in a view WITH (emit = 'on_window_close')", column)
	}
	return fmt.Sprintf("a stream WITH (event_time = '%s', watermark = '...') bounds them in a view WITH (emit = 'on_window_close')", column)
}

func (g *growth) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(g.warnings, text) {
		g.warnings = append(g.warnings, text)
	}
}
