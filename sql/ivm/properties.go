package ivm

import (
	"cmp"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// properties are the facts that hold for the rows of a plan node in a view. The compiler chooses operators by them, and a view's key, event
// times and warnings come from its top node. They do not change once they are derived.
//
// The embedded uniqueness has the node's unique keys. eventTimes has the columns that have a watermark, which is called a frontier inside a
// plan. After an operator that may emit a row at any later time, the frontiers are loose: rows may fall behind them although no event is late.
type properties struct {
	// retractReason names the part of the plan that can retract rows. It is empty if the node only adds rows.
	retractReason string
	// ordered says that the rows come in the order of one stream, however the log is divided into ticks.
	ordered bool
	// rowByRow says that each row is computed from a single row of a stream, and from the table rows that a lookup() joins with it.
	rowByRow bool
	// awaitedWatermark says that this node or one below it holds rows back until a watermark has passed them.
	awaitedWatermark bool
	// delaysAllEvents says that each event affects the rows only once the watermark of its own stream has passed it.
	delaysAllEvents bool
	// bySession is set for window functions whose partitions each lie within one closed session. It has no meaning for other nodes.
	bySession bool
	// growsWith is a stream with which the node's number of rows grows without bound, or nil if there is none.
	growsWith *catalog.Relation
	uniqueness
	eventTimes
}

func (p *properties) appendOnly() bool { return p.retractReason == "" }

// deriver derives the properties of the nodes of one plan, bottom up, and caches them. The compiler asks it which operator a node needs. It
// also collects the warnings about unbounded state (unbounded.go).
//
// propertiesOf is the entry point. It rewrites a node into nodes for which a circuit has operators (lower), and then calls derive. That
// dispatches to the method for the node's type, such as join, which calls propertiesOf for the node's inputs.
type deriver struct {
	// final says that the view has emit = 'on_window_close'. streamSemantics says that the view has at least catalog.StreamSemantics, so that event
	// times pass through its operators.
	final, streamSemantics bool
	// hasTimeZone says that a day may not have 24 hours.
	hasTimeZone bool
	// expiring is the Aggregate whose groups the view's retention removes, so that its state counts as bounded. It may be nil.
	expiring plan.Node

	cache    map[plan.Node]*properties
	lowered  map[plan.Node]plan.Node
	warnings []string
	// watermarkSemantics says that the view was defined under catalog.WatermarkSemantics or later, which has these effects:
	//
	//   - If an expression raises an error on a row that has waited for the watermark, no other row is affected.
	//   - An as-of join waits at most for its tolerance.
	//   - Grouping sets, DISTINCT, ORDER BY and the rows of session windows can wait for the watermark.
	//   - A join uses its equalities of arrays and records as keys.
	watermarkSemantics bool
	// hasOrderedOperators says that running window functions, percentiles, comparisons with a subquery and recursions are incremental. It is set
	// for a view defined under catalog.WatermarkSemantics or later. An older view keeps its plan, because its checkpoint may have rows that have
	// expired from its inputs.
	hasOrderedOperators bool
	// sortEncoding is the encoding of the keys by which operators order their rows. An older view keeps the encoding that its checkpoint has.
	sortEncoding row.SortEncoding
	// alignsLists says that aggregates such as array_agg list the rows of a group in one order. An older view keeps the orders that it has stored.
	alignsLists bool
	// checksTimes makes a row without a finite time a fault of a final deduplication. The query of an older view filters such rows out.
	checksTimes bool
	// onlyWarns is set if the deriver runs only to collect warnings (warningsOf), and no circuit is compiled from its results.
	onlyWarns bool
}

func newDeriver(o Options) *deriver {
	sortEncoding := row.CurrentSort
	mayHaveOldCheckpoint := o.View != 0 && o.Semantics < catalog.WatermarkSemantics
	if mayHaveOldCheckpoint {
		sortEncoding = row.ReleasedSort
	}
	return &deriver{
		sortEncoding:        sortEncoding,
		alignsLists:         !mayHaveOldCheckpoint,
		final:               o.Final,
		streamSemantics:     o.Semantics >= catalog.StreamSemantics,
		hasTimeZone:         o.Settings.Zone != nil,
		watermarkSemantics:  o.Semantics >= catalog.WatermarkSemantics,
		hasOrderedOperators: o.Semantics >= catalog.WatermarkSemantics,
		checksTimes:         o.Semantics >= catalog.ExactSemantics,
		cache:               map[plan.Node]*properties{},
		lowered:             map[plan.Node]plan.Node{},
	}
}

// mayAwaitWatermark reports whether operators may hold rows back until the watermarks of their inputs have passed them.
func (d *deriver) mayAwaitWatermark() bool { return d.final && d.streamSemantics }

// propertiesOf returns the properties of a node.
func (d *deriver) propertiesOf(n plan.Node) *properties {
	if d.cache[n] == nil {
		p := d.derive(d.lower(n))
		if n == d.expiring {
			p.growsWith = nil
		}
		d.cache[n] = &p
	}
	return d.cache[n]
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
			return properties{retractReason: "a function of a subquery"}
		}
		return properties{}
	case *plan.Filter:
		if b := d.rankBound(n); b != nil {
			call := &b.window.Calls[0]
			return d.topK(b.window.Input, call.PartitionBy, call.OrderBy, b)
		}
		return d.filter(n)
	case *plan.Project:
		p := *d.propertiesOf(n.Input)
		p.uniqueness = p.uniqueness.project(n.Exprs, d.streamSemantics)
		p.eventTimes = p.eventTimes.project(n.Input, n.Exprs)
		return p
	case *plan.ProjectSet:
		p := *d.propertiesOf(n.Input)
		p.uniqueness, p.eventTimes = uniqueness{}, p.eventTimes.project(n.Input, n.Exprs)
		return p
	case *plan.Sort:
		return *d.propertiesOf(n.Input)
	case *plan.With:
		return *d.propertiesOf(n.Body)
	case *plan.CTEScan:
		if n.Binding.Query == nil || n.Binding.Recursive != nil {
			return properties{retractReason: "recursion"}
		}
		return *d.propertiesOf(n.Binding.Query)
	case *plan.Join:
		return d.join(n)
	case *optimize.NearestJoin:
		return d.asOfJoin(n)
	case *plan.Aggregate:
		return d.aggregate(n)
	case *plan.Window:
		return d.window(n)
	case *plan.Limit:
		return properties{retractReason: "LIMIT", uniqueness: d.propertiesOf(n.Input).uniqueness}
	case *plan.Distinct:
		return d.distinct(n)
	case *plan.SetOperation:
		return d.setOperation(n)
	case *plan.GapFill:
		return properties{retractReason: "gap filling", growsWith: d.propertiesOf(n.Input).growsWith, uniqueness: uniqueBy(append(slices.Clone(n.Series), n.Bucket))}
	case *plan.Match:
		return d.match(n)
	case *plan.Given, *plan.LockRows, *plan.Secured, *exec.Delegated: // These nodes never become operators of a circuit.
	}
	return properties{retractReason: "a query that is recomputed"}
}

func (d *deriver) scan(n *plan.Scan) properties {
	rel := n.Relation
	p := properties{uniqueness: uniqueBy(rel.Key)}
	// The key of a materialized view may have NULLs, whereas a primary key has none.
	if rel.Kind != catalog.MaterializedView {
		p.notNull = rel.Key
	}
	// A topic without a schema (Raw) and a list of rejected records are treated as never retracting a row either.
	if !rel.OnlyAdds() && rel.Kind != catalog.Raw && rel.Kind != catalog.Rejected {
		p.retractReason = string(rel.Kind) + " " + rel.Name
	}
	if rel.OnlyAdds() {
		p.growsWith = rel
		p.ordered = !rel.Interleaved
		p.rowByRow = !n.Late
	}
	if d.streamSemantics && !n.Late {
		p.eventTimes = eventTimesOf(n)
	}
	return p
}

func (d *deriver) filter(n *plan.Filter) properties {
	p := *d.propertiesOf(n.Input)
	if b := rankBoundOf(n); b != nil { // The ranks never change here, so this filter on a rank has not become a top-k. It gives the same key.
		p.uniqueness = p.withRanks(b.window.Calls[0].PartitionBy, b)
	}
	return p
}

// topK derives the properties of a top-k, which keeps the first rows of each group in an order: as many as b allows, or one if b is nil.
func (d *deriver) topK(input plan.Node, groups []expr.Expr, order []plan.SortKey, b *rankBound) properties {
	in := d.propertiesOf(input)
	p := properties{retractReason: "a choice of the first rows in an order", awaitedWatermark: in.awaitedWatermark, uniqueness: in.uniqueness, eventTimes: in.withLooseFrontiers()}
	if d.streamSemantics {
		p.uniqueness = in.withRanks(groups, b)
	}
	// Keeping the latest or greatest row of each key counts as bounded by the number of keys, as GROUP BY does. Keeping the earliest row is
	// taken for a deduplication, whose keys grow with the stream.
	keepsLatest := len(order) > 0 && order[0].Desc
	if len(groups) > 0 && (!keepsLatest || risesWithTime(input, groups)) {
		p.growsWith = in.growsWith
		d.warnOfRows("a choice of the first rows of each key", in.growsWith)
	}
	return p
}

func (d *deriver) distinct(n *plan.Distinct) properties {
	if n.On != nil {
		input, order := sortedInput(n.Input)
		// The leading sort keys that repeat the DISTINCT ON expressions do not order the rows within a group.
		for len(order) > 0 && containsExpr(n.On, order[0].Expr) {
			order = order[1:]
		}
		return d.topK(input, n.On, order, nil)
	}
	p := *d.propertiesOf(n.Input)
	p.keys = uniqueBy(indexes(len(n.Columns()))).keys
	p.rowByRow = false
	d.warnOfRows("DISTINCT", p.growsWith)
	return p
}

func (d *deriver) setOperation(n *plan.SetOperation) properties {
	l, r := d.propertiesOf(n.Left), d.propertiesOf(n.Right)
	p := properties{retractReason: "a set operation", awaitedWatermark: l.awaitedWatermark || r.awaitedWatermark, growsWith: cmp.Or(l.growsWith, r.growsWith)}
	if n.Kind == plan.Union && n.All {
		p.delaysAllEvents = l.delaysAllEvents && r.delaysAllEvents
		p.retractReason = cmp.Or(l.retractReason, r.retractReason)
		p.rowByRow = l.rowByRow && r.rowByRow
		p.eventTimes = unionEventTimes(n, &l.eventTimes, &r.eventTimes)
		return p
	}
	if !n.All {
		p.uniqueness = uniqueBy(indexes(len(n.Cols)))
	}
	d.warnOfRows("a set operation", p.growsWith)
	return p
}

func (d *deriver) aggregate(n *plan.Aggregate) properties {
	if d.onlyWarns && !risesWithTime(n.Input, n.Groups) { // Groups by time grow with the stream even after eager aggregation.
		if p := d.aggregateEagerly(n); p != nil {
			n = p.Input.(*plan.Aggregate)
		}
	}
	in := d.propertiesOf(n.Input)
	p := properties{retractReason: "an aggregate whose groups no watermark closes", awaitedWatermark: in.awaitedWatermark, growsWith: d.growthOfAggregate(n, in.growsWith)}
	// Without GROUPING SETS the groups are a unique key. With them, there is no key, and no event time unless a watermark closes the groups.
	if n.Sets == nil {
		p.uniqueness = in.uniqueness.project(n.Groups, d.streamSemantics)
		p.keys = uniqueBy(indexes(len(n.Groups))).keys
	} else if !d.closesGroups(n) {
		return p
	}
	groups := in.eventTimes.project(n.Input, n.Groups)
	if !d.closesGroups(n) {
		p.eventTimes = groups.withLooseFrontiers()
		return p
	}
	// The groups are emitted once, when a watermark closes them. Only the closing keys that are in every grouping set remain event times.
	closing := slices.DeleteFunc(d.closingGroups(n), func(group int) bool { return !inAllSets(n, group) })
	p.retractReason, p.awaitedWatermark, p.eventTimes = "", true, groups.closedBy(closing)
	p.delaysAllEvents = true
	// The end of a session follows from its keys and its start, so it is left out of the unique key.
	if s := d.groupsSessions(n); s != nil && n.Sets == nil {
		p.keys = uniqueBy(slices.DeleteFunc(indexes(len(n.Groups)), func(group int) bool { return slices.Contains(s.ends, group) })).keys
	}
	if d.streamSemantics && d.overWholeSessions(n) {
		p.eventTimes = d.endsOfSessions(n)
	}
	return p
}

func (d *deriver) window(n *plan.Window) properties {
	p := *d.propertiesOf(n.Input)
	p.rowByRow, p.bySession = false, false
	if sessionsOf(n) != nil {
		p.retractReason, p.ordered, p.eventTimes = "sessions that no watermark closes", false, eventTimes{}
		if d.closesSessions(n) {
			p.retractReason, p.awaitedWatermark, p.delaysAllEvents = "", true, true
		} else if t := timelineOf(n.Input, sessionsOf(n).Args[0]); p.growsWith != nil && t != nil {
			d.warn("all sessions of stream %q are kept: %s", p.growsWith.Name, watermarkHint(t))
		}
		return p
	}
	w := d.finalWindow(n)
	if w == nil {
		p.retractReason = cmp.Or(p.retractReason, "a window function that is not ordered or partitioned by event time")
		p.ordered = false
		p.eventTimes = p.withLooseFrontiers()
		d.warnOfWindow(n, p.growsWith)
		return p
	}
	// A closed session arrives whole, so functions over it delay no row. The time of its last event becomes a new event time.
	if w.sessions != nil {
		p.bySession = true
		if computesSessionEnd(n) {
			p.eventTimes.add(len(n.Input.Columns()), n.Calls[0].Typ, d.endOfSession(n.Input), false)
		}
		return p
	}
	// Otherwise each row waits for the watermark of w.time. Its frames may reach further ahead, by a time (following) or by rows (followingRows).
	p.delaysAllEvents = true
	p.awaitedWatermark = true
	p.ordered = w.followingRows == 0 && w.following == 0
	p.eventTimes = p.releasedAt(n.Input, w.time, w.following)
	if w.followingRows > 0 {
		p.eventTimes = eventTimes{} // A row may wait arbitrarily long for the next row of its partition, so no watermark holds.
	}
	d.warnOfFinalWindow(n, w, p.growsWith)
	return p
}

func (d *deriver) join(n *plan.Join) properties {
	if n.Lateral {
		return d.lateral(n)
	}
	l, r, width := d.propertiesOf(n.Left), d.propertiesOf(n.Right), len(n.Left.Columns())
	if t := thresholdOf(n); t != nil {
		p := properties{retractReason: "a filter by now()", awaitedWatermark: l.awaitedWatermark, growsWith: d.growthOfThreshold(t, l.growsWith), uniqueness: l.uniqueness, eventTimes: l.withLooseFrontiers()}
		if d.streamSemantics && t.operator[0] == '<' && t.isMonotonic() { // A filter such as ts < now() only delays rows, and never retracts one.
			p.retractReason = l.retractReason
		}
		return p
	}
	p := properties{retractReason: cmp.Or(l.retractReason, r.retractReason), awaitedWatermark: l.awaitedWatermark || r.awaitedWatermark, growsWith: cmp.Or(l.growsWith, r.growsWith),
		uniqueness: joinedUniqueness(n, &l.uniqueness, &r.uniqueness, width)}
	// A lookup joins each left row once, and later changes of the right side revise nothing. The order is kept if a row has at most one partner.
	if isTemporalJoin(n) || d.isImplicitLookup(n) {
		p.retractReason = ""
		p.ordered = l.ordered && r.isKeyCoveredBy(n.RightKeys)
		p.eventTimes = l.eventTimes
		p.rowByRow, p.delaysAllEvents = l.rowByRow, l.delaysAllEvents
		return p
	}
	// The join itself emits matched rows at once, and an unmatched row waits only for the other side's watermark. So every event waits for its
	// own watermark only if both inputs have already made it wait.
	p.delaysAllEvents = l.delaysAllEvents && r.delaysAllEvents
	bounds := d.joinBounds(n)
	p.eventTimes = joinedTimes(n, l, r, bounds)
	d.warnOfJoin(n, bounds, [2]*catalog.Relation{l.growsWith, r.growsWith})
	switch {
	case n.Kind == plan.Inner || n.Kind == plan.Semi:
	case d.waitsForPartners(n):
		p.awaitedWatermark = true
	default:
		p.retractReason = cmp.Or(p.retractReason, "an outer join or NOT EXISTS without an interval of event times")
	}
	return p
}

// isImplicitLookup reports whether a join acts as if its right side were in lookup(). That is so if the left side has rows that a watermark has
// made final, and the right side is a changing relation. Such a join must not revise its rows when that relation changes later.
func (d *deriver) isImplicitLookup(n *plan.Join) bool {
	return n.Kind != plan.Right && n.Kind != plan.Full && d.joinsAsOfEmit(n.Left, n.Right)
}

// joinsAsOfEmit takes the two sides of a join. It reports whether each row of the first side should be joined only with the rows that the second
// side has when that row is emitted. That is so if the first side is append-only and has waited for a watermark, while the second side may
// retract rows and has waited for none.
func (d *deriver) joinsAsOfEmit(events, table plan.Node) bool {
	if !d.mayAwaitWatermark() {
		return false
	}
	if p := d.propertiesOf(events); !p.appendOnly() || !p.awaitedWatermark {
		return false
	}
	p := d.propertiesOf(table)
	return !p.appendOnly() && !p.awaitedWatermark
}

func (d *deriver) lateral(n *plan.Join) properties {
	p := *d.propertiesOf(n.Left)
	p.uniqueness = uniqueness{}
	// parts has the subqueries of the right side that read relations. If there is none, each left row is only expanded, and keeps its properties.
	var parts []*properties
	optimize.ReplaceIndependent(n.Right, func(part optimize.Independent) plan.Node {
		parts = append(parts, d.propertiesOf(part.Query))
		return part.Query
	})
	for _, part := range parts {
		p = properties{retractReason: "a correlated subquery", awaitedWatermark: p.awaitedWatermark, growsWith: cmp.Or(p.growsWith, part.growsWith), eventTimes: p.withLooseFrontiers()}
		d.warnOfRows("a join", p.growsWith)
	}
	return p
}

func (d *deriver) asOfJoin(n *optimize.NearestJoin) properties {
	l, r := d.propertiesOf(n.Left), d.propertiesOf(n.Right)
	p := properties{awaitedWatermark: l.awaitedWatermark || r.awaitedWatermark, growsWith: cmp.Or(l.growsWith, r.growsWith), uniqueness: l.uniqueness}
	if !d.joinsAtEventTime(n) {
		p.retractReason = cmp.Or(l.retractReason, r.retractReason, "an as-of join that is not by event times")
		p.eventTimes = l.withLooseFrontiers()
		d.warnOfRows("an as-of join", p.growsWith)
		return p
	}
	p.awaitedWatermark, p.delaysAllEvents = true, true
	// The output has watermarks only if the join matches earlier right rows. If it matches later ones, a left row may wait arbitrarily long.
	if n.Order[0].Desc {
		p.eventTimes = l.releasedAt(n.Left, n.Time, 0)
		p.eventTimes = p.eventTimes.awaiting(n.Left, n.Time, r.frontierOf(n.Right, n.Order[0].Expr))
	} else if l.growsWith != nil && d.lookahead(n) == op.Never {
		d.warn("an as-of join keeps each row of stream %q until its partner comes: create the view with a tolerance, such as AND r.ts < l.ts + interval '1 hour'", l.growsWith.Name)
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
