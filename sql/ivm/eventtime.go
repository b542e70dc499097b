package ivm

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file tracks which columns of each plan node are event times, so that the compiler knows what a watermark can close. Each such column
// is a non-decreasing function of a base, which is usually the event time of an input: the base of time_bucket('1 hour', ts) is ts. Each
// base has a frontier, which is its watermark at that point of the plan, and the functions here say how an operator changes the frontiers
// of its input. DESIGN.md has a table of these rules.

// frontier is the watermark of a value inside a plan: a row that comes later and has a smaller value is late. It is a function of the
// watermarks of the view's inputs, and never falls.
type frontier struct {
	// relation and column are set if the frontier is simply the watermark of that column of an input.
	relation *catalog.Relation
	column   int
	// If relation is nil, the frontier is computed from other frontiers as lowerBound(min(inputs)) - lag. lowerBound is a non-decreasing
	// expression that reads its argument as column 0. If lowerBound is nil, the minimum is used unchanged.
	inputs     []*frontier
	lowerBound expr.Expr
	lag        int64
}

func leastOf(all ...*frontier) *frontier { return &frontier{inputs: all} }

func (f *frontier) withLag(micros int64) *frontier {
	if micros == 0 {
		return f
	}
	return &frontier{inputs: []*frontier{f}, lag: micros}
}

// eventTimes describes the columns of a plan node that have a watermark. Each such column is a non-decreasing function of an element of
// bases, such as the time of the event that the row comes from.
type eventTimes struct {
	columns map[int]eventTime
	bases   []timeBase
}

// eventTime describes one column that has a watermark. base is the index in eventTimes.bases of the time from which the column is computed.
type eventTime struct {
	base int
	// lowerBound computes the column's value from the base time, which it reads as column 0.
	lowerBound expr.Expr
	// isUnbucketed says that the column has the times of single events, and not those of windows.
	isUnbucketed bool
}

// timeBase is an event time with a watermark of its own, from which columns such as time buckets may be computed.
type timeBase struct {
	frontier *frontier
	// loose says that rows may fall behind this watermark although no event is late, as when a joined table changes. Windows drop such
	// rows. No other operator waits for a loose watermark.
	loose bool
	// gaps relates this time to other event times of the same row, as the condition of an interval join does. This time is at most
	// gaps[i] microseconds earlier than the time eventTimes.bases[i].
	gaps map[int]int64
}

func eventTimesOf(n *plan.Scan) (t eventTimes) {
	// A stream with a watermark has one event-time column. An append-only view lists the columns whose watermarks it passes on.
	columns := n.Relation.EventTimes
	_, watermarked := plan.Watermark(n.Relation)
	if watermarked {
		columns = []int{n.Relation.EventTime()}
	} else if !n.Relation.OnlyAdds() {
		return t
	}
	for _, column := range columns {
		t.add(column, n.Cols[column].Type, timeBase{frontier: &frontier{relation: n.Relation, column: column}}, watermarked)
	}
	return t
}

// add records a column as an event time that has its own watermark, base, and is not computed from another column. raw says that the column
// has the times of single events, and not of windows.
func (t *eventTimes) add(column int, typ row.Type, base timeBase, raw bool) {
	if t.columns == nil {
		t.columns = map[int]eventTime{}
	}
	t.columns[column] = eventTime{base: len(t.bases), lowerBound: &expr.Column{Typ: typ}, isUnbucketed: raw}
	t.bases = append(slices.Clip(t.bases), base)
}

// find reports whether e, an expression over the columns of n, is an event time, and describes it if so. t must be the event times of n.
func (t *eventTimes) find(n plan.Node, e expr.Expr) (eventTime, bool) {
	if len(t.columns) == 0 || !isTime(e.Type()) {
		return eventTime{}, false
	}
	// timelineOf traces e down to a scan. A dummy scan with the columns of n stops it there, so that line.column is a column of n.
	line := timelineOf(&plan.Scan{Output: plan.Output{Cols: n.Columns()}}, e)
	if line == nil || line.approximate {
		return eventTime{}, false
	}
	in, ok := t.columns[line.column]
	if !ok {
		return eventTime{}, false
	}
	least := plan.Substitute(line.lowerBound, func(*expr.Column) expr.Expr { return in.lowerBound })
	return eventTime{base: in.base, lowerBound: least, isUnbucketed: in.isUnbucketed && !line.bucketed}, true
}

// hasStrictFrontier reports whether an expression has a watermark behind which only late events fall.
func (t *eventTimes) hasStrictFrontier(n plan.Node, e expr.Expr) bool {
	time, ok := t.find(n, e)
	return ok && !t.bases[time.base].loose
}

// frontierOf returns the watermark (frontier) of an expression over the columns of n; nil if it has none.
func (t *eventTimes) frontierOf(n plan.Node, e expr.Expr) *frontier {
	if time, ok := t.find(n, e); ok {
		return t.frontierAt(time)
	}
	return nil
}

func (t *eventTimes) frontierAt(time eventTime) *frontier {
	if columnOf(time.lowerBound) == 0 { // The column equals its base time, so it has the same watermark.
		return t.bases[time.base].frontier
	}
	return &frontier{inputs: []*frontier{t.bases[time.base].frontier}, lowerBound: time.lowerBound}
}

// project returns the event times of expressions over the columns of n.
func (t *eventTimes) project(n plan.Node, exprs []expr.Expr) eventTimes {
	out := eventTimes{columns: map[int]eventTime{}, bases: t.bases}
	for i, e := range exprs {
		switch time, ok := t.find(n, e); {
		case !ok:
		case expr.HasSet(e): // A set-returning function, as for hop, gives one row several windows, so its result is an event time of its own.
			out.add(i, e.Type(), timeBase{frontier: t.frontierAt(time), loose: t.bases[time.base].loose}, false)
		default:
			out.columns[i] = time
		}
	}
	return out
}

// withLooseFrontiers returns the event times after an operator that may emit a row at any later time. It marks all watermarks as loose,
// which means that rows may fall behind them although no event is late.
func (t *eventTimes) withLooseFrontiers() eventTimes {
	out := eventTimes{columns: t.columns, bases: slices.Clone(t.bases)}
	for i := range out.bases {
		out.bases[i].loose = true
	}
	return out
}

// closedBy returns the event times of groups that are emitted as soon as one of the given columns falls behind its watermark. A closed window
// drops the rows that fall behind, so those watermarks are no longer loose.
func (t *eventTimes) closedBy(columns []int) eventTimes {
	out := eventTimes{columns: map[int]eventTime{}, bases: slices.Clone(t.bases)}
	for _, column := range columns {
		out.columns[column] = t.columns[column]
		out.bases[t.columns[column].base].loose = false
	}
	return out
}

// releasedAt returns the event times after an operator that holds each row until the watermark of e is lag microseconds past the row's value
// of e. e is an expression over the columns of n.
func (t *eventTimes) releasedAt(n plan.Node, e expr.Expr, lag int64) eventTimes {
	awaited, _ := t.find(n, e)
	// bucket is the awaited value without its constant offset. If that value is time_bucket(ts) + interval '1 hour', bucket is time_bucket(ts).
	bucket, _ := withoutShift(awaited.lowerBound)
	out := eventTimes{columns: map[int]eventTime{}, bases: slices.Clone(t.bases)}
	own := &out.bases[awaited.base]
	own.frontier = own.frontier.withLag(lag)
	// A column keeps its watermark if it is computed from bucket alone. If bucket is a plain time column, a column that is known to be at most
	// gap earlier keeps a watermark too, which is that much further behind. The other columns cease to be event times.
	for column, time := range t.columns {
		gap, near := t.bases[time.base].gaps[awaited.base]
		switch {
		case time.base == awaited.base && computedFrom(time.lowerBound, bucket):
			out.columns[column] = time
		case near && columnOf(bucket) == 0:
			out.columns[column], out.bases[time.base].frontier = time, own.frontier.withLag(gap)
		}
	}
	return out
}

// computedFrom reports whether e is a function of its subexpression part alone, which means that e reads no column outside of part.
func computedFrom(e, part expr.Expr) bool {
	rest := rewrite(e, func(x expr.Expr) expr.Expr {
		if expr.Equal(x, part) {
			return &expr.Const{Typ: x.Type()}
		}
		return nil
	})
	return len(columnsOf(nil, rest)) == 0
}

// awaiting returns the event times after an operator that may delay a row, as a join does while the row waits for partners. The parameter other
// is the watermark that ends the delay: a row is emitted at the latest when that watermark passes the row's value of the expression e.
func (t *eventTimes) awaiting(n plan.Node, e expr.Expr, other *frontier) eventTimes {
	out := t.withLooseFrontiers()
	awaited, ok := t.find(n, e)
	ahead, bounded := aheadOfBase(awaited.lowerBound)
	if !ok || !bounded {
		return out
	}
	// The delay has a bound only for the base time of e, and for the times that are at most a known gap before it. Their watermarks are
	// capped by other, less that distance. All other watermarks stay loose.
	for i, base := range t.bases {
		if gap, near := base.gaps[awaited.base]; near || i == awaited.base {
			out.bases[i].frontier = leastOf(base.frontier, other.withLag(ahead+gap))
			out.bases[i].loose = base.loose
		}
	}
	return out
}

// aheadOfBase returns by how many microseconds a function of an event time, such as the end of its window, can exceed that time.
func aheadOfBase(least expr.Expr) (micros int64, bounded bool) {
	if least == nil || least.Type().OID == row.Date {
		return 0, false
	}
	least, micros = withoutShift(least)
	if columnOf(least) == 0 {
		return micros, true
	}
	arg, bucket := monotonicArg(least)
	if !bucket || arg.Type().OID != least.Type().OID {
		return 0, false
	}
	inner, bounded := aheadOfBase(arg) // A bucket starts no later than the times in it, so it adds nothing to the bound.
	return micros + inner, bounded
}

// unionEventTimes returns the event times of UNION ALL.
func unionEventTimes(n *plan.SetOperation, l, r *eventTimes) (out eventTimes) {
	for _, column := range slices.Sorted(maps.Keys(l.columns)) {
		left, typ := l.columns[column], n.Cols[column].Type
		right, ok := r.columns[column]
		if ok && left.lowerBound.Type().OID == typ.OID && right.lowerBound.Type().OID == typ.OID {
			base := timeBase{frontier: leastOf(l.frontierAt(left), r.frontierAt(right)), loose: l.bases[left.base].loose || r.bases[right.base].loose}
			out.add(column, typ, base, left.isUnbucketed && right.isUnbucketed)
		}
	}
	return out
}

// joinedTimes returns the event times of a join whose sides have the properties l and r. A row of one side can be emitted for as long as the
// other side may bring a partner, so each side's watermarks also depend on the other side's. bounds has an element for each side. It says that
// every partner has otherTime <= ownTime + slack, and is nil if the join's condition sets no such bound.
func joinedTimes(n *plan.Join, l, r *properties, bounds [2]*joinBound) eventTimes {
	inputs, sides := n.Inputs(), [2]*properties{l, r}
	var times [2]eventTimes
	for side, b := range bounds {
		times[side] = sides[side].withLooseFrontiers()
		if b != nil && l.appendOnly() && r.appendOnly() {
			partners := sides[1-side].frontierOf(inputs[1-side], b.otherTime)
			times[side] = sides[side].awaiting(inputs[side], b.ownTime, partners.withLag(b.slack))
		}
	}
	if n.Kind == plan.Semi || n.Kind == plan.Anti {
		return times[0]
	}
	first := [2]int{0, len(times[0].bases)} // This is where each side's bases begin among those of the join.
	out := eventTimes{columns: map[int]eventTime{}}
	// The event times of both sides are concatenated, with their column and base indexes renumbered for the joined row.
	for side, shift := range []int{0, len(n.Left.Columns())} {
		for column, time := range times[side].columns {
			time.base += first[side]
			out.columns[column+shift] = time
		}
		for _, base := range times[side].bases {
			gaps := map[int]int64{}
			for other, gap := range base.gaps {
				gaps[other+first[side]] = gap
			}
			base.gaps = gaps
			out.bases = append(out.bases, base)
		}
	}
	// A join condition that bounds the distance between two base times holds in every joined row, so it is recorded as their gap.
	for side, b := range bounds {
		if b == nil {
			continue
		}
		own, known := sides[side].find(inputs[side], b.ownTime)
		other, _ := sides[1-side].find(inputs[1-side], b.otherTime)
		if known && columnOf(own.lowerBound) == 0 && columnOf(other.lowerBound) == 0 {
			out.addGap(own.base+first[side], other.base+first[1-side], b.slack)
		}
	}
	return out
}

// addGap records that, in every row, the event time t.bases[earlier] precedes t.bases[later] by at most gap microseconds. It also records the
// bounds that follow by transitivity.
func (t *eventTimes) addGap(earlier, later int, gap int64) {
	// beyond has later itself and the times for which it has a gap. The loop adds up the gaps along each path i, earlier, later, other.
	beyond := maps.Clone(t.bases[later].gaps)
	beyond[later] = 0
	for i, base := range t.bases {
		before, near := base.gaps[earlier]
		for other, after := range beyond {
			precedes := near || i == earlier
			old, known := base.gaps[other]
			isTighter := !known || before+gap+after < old
			if precedes && other != i && isTighter {
				base.gaps[other] = before + gap + after
			}
		}
	}
}

// exportedColumns returns the columns whose watermarks a view can pass on to the views that read it. Only late events fall behind those
// watermarks. Columns of type date are included only if dates is true.
func (t *eventTimes) exportedColumns(dates bool) []int {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t.columns)), func(column int) bool {
		time := t.columns[column]
		return t.bases[time.base].loose || !dates && time.lowerBound.Type().OID == row.Date
	})
}
