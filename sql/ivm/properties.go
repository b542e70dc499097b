package ivm

import (
	"cmp"
	"slices"

	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// properties are the facts that hold for the rows of a plan node in a view. The compiler chooses operators by them, and a view's key, event
// times and warnings come from its top node. They do not change once they are derived.
type properties struct {
	// retracts names the part of the plan that can retract rows. It is empty if the node only adds rows.
	retracts string
	// ordered says that the rows come in the order of one stream, however the log is divided into ticks.
	ordered bool
	// rowByRow says that each row comes from one row of a stream, and from what that row looks up.
	rowByRow bool
	// held says that the rows have waited for a watermark.
	held bool
	// delaysAll says that each event affects the rows only once the watermark of its own stream has passed it.
	delaysAll bool
	// bySession is set for window functions whose partitions each lie within one closed session. It has no meaning for other nodes.
	bySession bool
	// endless is a stream with which the node's number of rows grows without bound, or nil if there is none.
	endless *catalog.Relation
	uniqueness
	eventTimes
}

func (p *properties) appendOnly() bool { return p.retracts == "" }

// deriver derives the properties of the nodes of one plan, bottom up, and caches them. The compiler asks it which operator a node needs. It
// also collects the warnings about unbounded state (unbounded.go).
type deriver struct {
	// final says that the view has emit = 'on_window_close'. streams says that the view has at least catalog.StreamSemantics, so that event
	// times pass through its operators.
	final, streams bool
	// zoned says that a day may not have 24 hours.
	zoned bool
	// expiring is an Aggregate whose groups a retention removes.
	expiring plan.Node

	known    map[plan.Node]*properties
	lowered  map[plan.Node]plan.Node
	warnings []string
	// isolates is set from catalog.WatermarkSemantics on. A row that fails after waiting for the watermark then affects no other row, an as-of
	// join waits at most for its tolerance, and grouping sets, DISTINCT, ORDER BY and the rows of sessions can be final.
	isolates bool
	// keepsOrder is also set from catalog.WatermarkSemantics on. Running window functions, percentiles, comparisons with a subquery and
	// recursions are then incremental. An older view keeps its plan, because its checkpoint may have rows that have expired from its inputs.
	keepsOrder bool
	// onlyWarns is set when nothing but the warnings is used.
	onlyWarns bool
}

func newDeriver(o Options) *deriver {
	return &deriver{final: o.Final, streams: o.Semantics >= catalog.StreamSemantics, zoned: o.Zone != nil,
		isolates: o.Semantics >= catalog.WatermarkSemantics, keepsOrder: o.Semantics >= catalog.WatermarkSemantics,
		known: map[plan.Node]*properties{}, lowered: map[plan.Node]plan.Node{}}
}

// waits reports whether operators may hold rows back until the watermarks of their inputs have passed them.
func (d *deriver) waits() bool { return d.final && d.streams }

// of returns the properties of a node.
func (d *deriver) of(n plan.Node) *properties {
	if d.known[n] == nil {
		p := d.derive(d.lower(n))
		if n == d.expiring {
			p.endless = nil
		}
		d.known[n] = &p
	}
	return d.known[n]
}

// derive has a case for every type of plan node. TestEveryNodeDeclaresItsProperties fails for a type without one.
func (d *deriver) derive(n plan.Node) properties {
	switch n := n.(type) {
	case *plan.Scan:
		return d.scan(n)
	case *plan.Values:
		return properties{}
	case *plan.Function:
		if plan.HasSubquery(n) {
			return properties{retracts: "a function of a subquery"}
		}
		return properties{}
	case *plan.Filter:
		if b := d.rankBound(n); b != nil {
			call := &b.window.Calls[0]
			return d.top(b.window.Input, call.PartitionBy, call.OrderBy, b)
		}
		return d.filter(n)
	case *plan.Project:
		p := *d.of(n.Input)
		p.uniqueness, p.eventTimes = p.uniqueness.project(n.Exprs, d.streams), p.eventTimes.project(n.Input, n.Exprs)
		return p
	case *plan.ProjectSet:
		p := *d.of(n.Input)
		p.uniqueness, p.eventTimes = uniqueness{}, p.eventTimes.project(n.Input, n.Exprs)
		return p
	case *plan.Sort:
		return *d.of(n.Input)
	case *plan.With:
		return *d.of(n.Body)
	case *plan.CTEScan:
		if n.Binding.Query == nil || n.Binding.Recursive != nil {
			return properties{retracts: "recursion"}
		}
		return *d.of(n.Binding.Query)
	case *plan.Join:
		return d.join(n)
	case *optimize.NearestJoin:
		return d.nearest(n)
	case *plan.Aggregate:
		return d.aggregate(n)
	case *plan.Window:
		return d.window(n)
	case *plan.Limit:
		return properties{retracts: "LIMIT", uniqueness: d.of(n.Input).uniqueness}
	case *plan.Distinct:
		return d.distinct(n)
	case *plan.SetOperation:
		return d.setOperation(n)
	case *plan.GapFill:
		return properties{retracts: "gap filling", endless: d.of(n.Input).endless, uniqueness: uniqueBy(append(slices.Clone(n.Series), n.Bucket))}
	case *plan.Match:
		return d.match(n)
	case *plan.Given, *plan.LockRows, *plan.Secured, *exec.Delegated: // no circuit has these
	}
	return properties{retracts: "a query that is recomputed"}
}

func (d *deriver) scan(n *plan.Scan) properties {
	rel := n.Relation
	p := properties{uniqueness: uniqueBy(rel.Key)}
	if rel.Kind != catalog.MaterializedView {
		p.notNull = rel.Key
	}
	if !rel.OnlyAdds() && rel.Kind != catalog.Raw && rel.Kind != catalog.Rejected {
		p.retracts = string(rel.Kind) + " " + rel.Name
	}
	if rel.OnlyAdds() {
		p.endless, p.ordered, p.rowByRow = rel, !rel.Interleaved, !n.Late
	}
	if d.streams && !n.Late {
		p.eventTimes = eventTimesOf(n)
	}
	return p
}

func (d *deriver) filter(n *plan.Filter) properties {
	p := *d.of(n.Input)
	if b := rankBoundOf(n); b != nil { // the ranks are final, and the filter drops the rest
		p.uniqueness = p.withRanks(b.window.Calls[0].PartitionBy, b)
	}
	return p
}

// top derives the properties of a top-k, which keeps the first rows of each group in an order: as many as b allows, or one if b is nil.
func (d *deriver) top(input plan.Node, groups []expr.Expr, order []plan.SortKey, b *rankBound) properties {
	in := d.of(input)
	p := properties{retracts: "a choice of the first rows in an order", held: in.held, uniqueness: in.uniqueness, eventTimes: in.loosened()}
	if d.streams {
		p.uniqueness = in.withRanks(groups, b)
	}
	// State for the latest or greatest row of each key is bounded by the number of keys, as for GROUP BY. A choice of the earliest row is a
	// deduplication, whose keys grow with the stream.
	if len(groups) > 0 && (len(order) == 0 || !order[0].Desc || risesWithTime(input, groups)) {
		p.endless = in.endless
		d.warnOfRows("a choice of the first rows of each key", in.endless)
	}
	return p
}

func (d *deriver) distinct(n *plan.Distinct) properties {
	if n.On != nil {
		input, order := sortedInput(n.Input)
		for len(order) > 0 && containsExpr(n.On, order[0].Expr) {
			order = order[1:]
		}
		return d.top(input, n.On, order, nil)
	}
	p := *d.of(n.Input)
	p.keys, p.rowByRow = uniqueBy(indexes(len(n.Columns()))).keys, false
	d.warnOfRows("DISTINCT", p.endless)
	return p
}

func (d *deriver) setOperation(n *plan.SetOperation) properties {
	l, r := d.of(n.Left), d.of(n.Right)
	p := properties{retracts: "a set operation", held: l.held || r.held, endless: cmp.Or(l.endless, r.endless)}
	if n.Kind == plan.Union && n.All {
		p.delaysAll = l.delaysAll && r.delaysAll
		p.retracts, p.rowByRow, p.eventTimes = cmp.Or(l.retracts, r.retracts), l.rowByRow && r.rowByRow, union(n, &l.eventTimes, &r.eventTimes)
		return p
	}
	if !n.All {
		p.uniqueness = uniqueBy(indexes(len(n.Cols)))
	}
	d.warnOfRows("a set operation", p.endless)
	return p
}

func (d *deriver) aggregate(n *plan.Aggregate) properties {
	if d.onlyWarns && !risesWithTime(n.Input, n.Groups) { // groups by time do grow with the stream
		if p := d.aggregateEagerly(n); p != nil {
			n = p.Input.(*plan.Aggregate)
		}
	}
	in := d.of(n.Input)
	p := properties{retracts: "an aggregate whose groups no watermark closes", held: in.held, endless: d.growthOfAggregate(n, in.endless)}
	if n.Sets == nil {
		p.uniqueness = in.uniqueness.project(n.Groups, d.streams)
		p.keys = uniqueBy(indexes(len(n.Groups))).keys
	} else if !d.closes(n) {
		return p
	}
	groups := in.eventTimes.project(n.Input, n.Groups)
	if !d.closes(n) {
		p.eventTimes = groups.loosened()
		return p
	}
	closing := slices.DeleteFunc(d.closingGroups(n), func(group int) bool { return !inAllSets(n, group) })
	p.retracts, p.held, p.eventTimes = "", true, groups.closedBy(closing)
	p.delaysAll = true
	if s := d.groupsSessions(n); s != nil && n.Sets == nil {
		p.keys = uniqueBy(slices.DeleteFunc(indexes(len(n.Groups)), func(group int) bool { return slices.Contains(s.ends, group) })).keys
	}
	if d.streams && d.overWholeSessions(n) {
		p.eventTimes = d.endsOfSessions(n)
	}
	return p
}

func (d *deriver) window(n *plan.Window) properties {
	p := *d.of(n.Input)
	p.rowByRow, p.bySession = false, false
	if sessionsOf(n) != nil {
		p.retracts, p.ordered, p.eventTimes = "sessions that no watermark closes", false, eventTimes{}
		if d.closesSessions(n) {
			p.retracts, p.held, p.delaysAll = "", true, true
		} else if t := timelineOf(n.Input, sessionsOf(n).Args[0]); p.endless != nil && t != nil {
			d.warn("all sessions of stream %q are kept: %s", p.endless.Name, byWatermark(t))
		}
		return p
	}
	w := d.finalWindow(n)
	if w == nil {
		p.retracts, p.ordered, p.eventTimes = cmp.Or(p.retracts, "a window function that is not ordered or partitioned by event time"), false, p.loosened()
		d.warnOfWindow(n, p.endless)
		return p
	}
	if w.sessions != nil {
		p.bySession = true
		if findsEnd(n) {
			p.eventTimes.add(len(n.Input.Columns()), n.Calls[0].Typ, d.endOfSession(n.Input), false)
		}
		return p
	}
	p.delaysAll = true
	p.held, p.ordered = true, w.followingRows == 0 && w.following == 0
	p.eventTimes = p.releasedAt(n.Input, w.time, w.following)
	if w.followingRows > 0 {
		p.eventTimes = eventTimes{} // a row may wait for the next row of its partition for any time
	}
	d.warnOfFinalWindow(n, w, p.endless)
	return p
}

func (d *deriver) join(n *plan.Join) properties {
	if n.Lateral {
		return d.lateral(n)
	}
	l, r, width := d.of(n.Left), d.of(n.Right), len(n.Left.Columns())
	if t := thresholdOf(n); t != nil {
		p := properties{retracts: "a filter by now()", held: l.held, endless: d.growthOfThreshold(t, l.endless), uniqueness: l.uniqueness, eventTimes: l.loosened()}
		if d.streams && t.test[0] == '<' && t.rises() { // it only delays rows
			p.retracts = l.retracts
		}
		return p
	}
	p := properties{retracts: cmp.Or(l.retracts, r.retracts), held: l.held || r.held, endless: cmp.Or(l.endless, r.endless),
		uniqueness: joinedUniqueness(n, &l.uniqueness, &r.uniqueness, width)}
	if temporal(n) || d.looksUp(n) {
		p.retracts, p.ordered, p.eventTimes = "", l.ordered && r.namedBy(n.RightKeys), l.eventTimes
		p.rowByRow, p.delaysAll = l.rowByRow, l.delaysAll
		return p
	}
	// A pair does not wait, and a row without a partner waits for the other side's watermark.
	p.delaysAll = l.delaysAll && r.delaysAll
	bounds := d.joinBounds(n)
	p.eventTimes = joinedTimes(n, l, r, bounds)
	d.warnOfJoin(bounds, [2]*catalog.Relation{l.endless, r.endless})
	switch {
	case n.Kind == plan.Inner || n.Kind == plan.Semi:
	case d.waitsForPartners(n):
		p.held = true
	default:
		p.retracts = cmp.Or(p.retracts, "an outer join or NOT EXISTS without an interval of event times")
	}
	return p
}

// looksUp reports whether a join adds the current values of a changing relation to final rows. Such a join must not revise its rows when that
// relation changes later.
func (d *deriver) looksUp(n *plan.Join) bool {
	return n.Kind != plan.Right && n.Kind != plan.Full && d.fixes(n.Left, n.Right)
}

// fixes reports whether a join of events with table should use the table's values as of the time when each row of events is emitted. That
// is so if events only adds rows and has waited for a watermark, while table may retract rows and has waited for none.
func (d *deriver) fixes(events, table plan.Node) bool {
	return d.waits() && d.of(events).appendOnly() && d.of(events).held && !d.of(table).appendOnly() && !d.of(table).held
}

func (d *deriver) lateral(n *plan.Join) properties {
	p := *d.of(n.Left)
	p.uniqueness = uniqueness{}
	var parts []*properties
	optimize.ReplaceIndependent(n.Right, func(part optimize.Independent) plan.Node {
		parts = append(parts, d.of(part.Query))
		return part.Query
	})
	for _, part := range parts {
		p = properties{retracts: "a correlated subquery", held: p.held, endless: cmp.Or(p.endless, part.endless), eventTimes: p.loosened()}
		d.warnOfRows("a join", p.endless)
	}
	return p
}

func (d *deriver) nearest(n *optimize.NearestJoin) properties {
	l, r := d.of(n.Left), d.of(n.Right)
	p := properties{held: l.held || r.held, endless: cmp.Or(l.endless, r.endless), uniqueness: l.uniqueness}
	if !d.joinsAtEventTime(n) {
		p.retracts, p.eventTimes = cmp.Or(l.retracts, r.retracts, "an as-of join that is not by event times"), l.loosened()
		d.warnOfRows("an as-of join", p.endless)
		return p
	}
	p.held, p.delaysAll = true, true
	// Only a join that looks back keeps its event times. A join that looks ahead may wait any time for the next right row.
	if n.Order[0].Desc {
		p.eventTimes = l.releasedAt(n.Left, n.Time, 0)
		p.eventTimes = p.eventTimes.awaiting(n.Left, n.Time, r.frontierOf(n.Right, n.Order[0].Expr))
	} else if l.endless != nil && d.lookahead(n) == op.Never {
		d.warn("an as-of join keeps each row of stream %q until its partner comes: create the view with a tolerance, such as AND r.ts < l.ts + interval '1 hour'", l.endless.Name)
	}
	return p
}

func containsExpr(list []expr.Expr, e expr.Expr) bool {
	return slices.ContainsFunc(list, func(other expr.Expr) bool { return expr.Equal(other, e) })
}

// sortedInput returns the input of a Sort with its order, or else the node itself.
func sortedInput(n plan.Node) (plan.Node, []plan.SortKey) {
	if s, ok := n.(*plan.Sort); ok {
		return s.Input, s.Keys
	}
	return n, nil
}
