package plan

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// staged is an aggregate in two stages: calls compute a partial state, and final makes the result of that state. The states of
// several groups merge into the state of their union. Panes and tiers stand on that.
type staged struct {
	calls []AggregateCall
	// types are those of the state's parts, which a merging call may widen: a sum of counts is a numeric.
	types []row.Type
	final func(state []expr.Expr) expr.Expr
	// method and growing are those of catalog.Partial; method is "" when no tier keeps the state.
	method  string
	growing bool
}

// mergedBy names the aggregate that merges the results of another.
var mergedBy = map[string]string{"count": "sum", "sum": "sum", "min": "min", "max": "max", "first": "first", "last": "last",
	"bool_and": "bool_and", "every": "every", "bool_or": "bool_or", "bit_and": "bit_and", "bit_or": "bit_or", "bit_xor": "bit_xor",
	"percentile_agg": "rollup", "exact_percentile_agg": "rollup", "hyperloglog": "rollup", "rollup": "rollup"}

// aggregateOf resolves an aggregate. Its Func is nil when none takes the arguments.
func aggregateOf(name string, filter expr.Expr, args ...expr.Expr) AggregateCall {
	types := make([]row.Type, len(args))
	for i, e := range args {
		types[i] = e.Type()
	}
	f, to, result, err := expr.Resolve(name, types, false)
	if err != nil {
		return AggregateCall{}
	}
	c := AggregateCall{Func: f, Filter: filter, Typ: result}
	for i, e := range args {
		c.Args = append(c.Args, converted(e, to[i]))
	}
	return c
}

// newStaged is nil when one of the calls has not resolved. Without final the result is that of the first call.
func newStaged(final func([]expr.Expr) expr.Expr, calls ...AggregateCall) *staged {
	s := &staged{calls: calls, final: final}
	if final == nil {
		s.final = func(state []expr.Expr) expr.Expr { return state[0] }
	}
	for _, c := range calls {
		if c.Func == nil {
			return nil
		}
		s.types = append(s.types, c.Typ)
	}
	return s
}

// stagesOf splits an aggregate; nil when its state does not merge.
func stagesOf(c AggregateCall) *staged {
	if c.Func == nil || c.Distinct || len(c.OrderBy) > 0 {
		return nil
	}
	switch name := c.Func.Name; {
	case name == "avg" && c.Typ.OID != row.Interval:
		v := c.Args[0]
		if c.Typ.OID == row.Float8 {
			v = converted(v, c.Typ)
		}
		return newStaged(func(state []expr.Expr) expr.Expr { // the sum of no values is NULL, so nothing is divided by 0
			return applied("/", converted(state[0], c.Typ), converted(state[1], c.Typ))
		}, aggregateOf("sum", c.Filter, v), aggregateOf("count", c.Filter, v))
	case name == "first":
		return newStaged(nil, c, aggregateOf("min", c.Filter, c.Args[1]))
	case name == "last":
		return newStaged(nil, c, aggregateOf("max", c.Filter, c.Args[1]))
	case name == "approx_percentile":
		return percentileStages(c.Args[1], aggregateOf("percentile_agg", c.Filter, c.Args[0]))
	case name == "approx_count_distinct":
		return newStaged(func(state []expr.Expr) expr.Expr { return applied("distinct_count", state[0]) }, aggregateOf("hyperloglog", c.Filter, c.Args[0]))
	case mergedBy[name] != "":
		return newStaged(nil, c)
	}
	return nil
}

func percentileStages(fraction expr.Expr, histogram AggregateCall) *staged {
	return newStaged(func(state []expr.Expr) expr.Expr { return applied("approx_percentile", fraction, state[0]) }, histogram)
}

// merging gives the same aggregate over partial states instead of values.
func (s *staged) merging(state []expr.Expr, filter expr.Expr, growing bool) *staged {
	m := &staged{method: s.method, growing: growing, final: s.final}
	for i, c := range s.calls {
		args := state[i : i+max(len(c.Args), 1)] // first and last take the time that follows them
		merge := aggregateOf(mergedBy[c.Func.Name], filter, args...)
		merge.Growing = growing
		m.calls, m.types = append(m.calls, merge), append(m.types, state[i].Type())
	}
	if s.calls[0].Func.Name == "count" {
		m.final = func(state []expr.Expr) expr.Expr {
			return &expr.Coalesce{Args: []expr.Expr{state[0], bigint(0)}, Typ: row.T(row.Int8)}
		}
	}
	return m
}

// addTo makes an Aggregate compute the state, and gives the state over its columns.
func (s *staged) addTo(agg *Aggregate) []expr.Expr {
	state := make([]expr.Expr, len(s.calls))
	for i, c := range s.calls {
		state[i] = converted(agg.column(c), s.types[i])
	}
	return state
}

// groupedBy begins an Aggregate; column adds its calls.
func groupedBy(in Node, groups []expr.Expr) *Aggregate {
	agg := &Aggregate{Input: in, Groups: groups}
	for _, e := range groups {
		c := Column{Type: e.Type()}
		if x, ok := e.(*expr.Column); ok {
			c.Name = x.Name
		}
		agg.Cols = append(agg.Cols, c)
	}
	return agg
}

// column gives the column of a call in an Aggregate that is being built. Equal calls are computed once.
func (n *Aggregate) column(c AggregateCall) expr.Expr {
	at := slices.IndexFunc(n.Calls, func(have AggregateCall) bool { return sameCall(&have, &c) && have.Growing == c.Growing })
	if at < 0 {
		at = len(n.Calls)
		n.Calls, n.Cols = append(n.Calls, c), append(n.Cols, Column{Name: c.Func.Name, Type: c.Typ})
	}
	return &expr.Column{Index: len(n.Groups) + at, Typ: c.Typ, Name: c.Func.Name}
}

// finished adds the aggregates to agg, and gives its groups, their results and the grouping mask as cols.
func finished(agg *Aggregate, aggregates []*staged, cols []Column) *Project {
	p := &Project{Output: Output{cols}, Input: agg, Exprs: identity(agg), partials: map[int]*partial{}}
	for _, s := range aggregates {
		state := s.addTo(agg)
		if s.method != "" {
			p.partials[len(p.Exprs)] = &partial{s.method, s.growing, state}
		}
		p.Exprs = append(p.Exprs, s.final(state))
	}
	if agg.Sets != nil {
		agg.Cols = append(agg.Cols, cols[len(cols)-1])
		p.Exprs = append(p.Exprs, identity(agg)[len(agg.Cols)-1])
	}
	return p
}

// inStages gives the operators that compute an Aggregate as the query wrote it, with the same columns.
func inStages(agg *Aggregate) (Node, error) {
	if !slices.ContainsFunc(agg.Calls, tiered) {
		return overWindows(agg), nil
	}
	p, err := asTier(agg)
	if err != nil {
		return nil, err
	}
	p.Input = overWindows(p.Input.(*Aggregate))
	return p, nil
}

func overWindows(agg *Aggregate) Node {
	if n := byPanes(agg); n != nil {
		return n
	}
	if n := bySessions(agg); n != nil {
		return n
	}
	return agg
}
