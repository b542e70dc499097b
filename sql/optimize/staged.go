package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// staged is an aggregate in two stages: calls compute a partial state, and final computes the result from that state. For avg, the calls
// are sum and count, and final divides them. The states of several groups merge into the state of their union. That lets overlapping
// windows share work, and a coarse tier (a downsampling view) read a finer tier.
type staged struct {
	calls []plan.AggregateCall
	// types are the types of the state's parts. A merging call may widen them: a sum of counts is a numeric.
	types []row.Type
	final func(state []expr.Expr) expr.Expr
	// merge, if set, replaces the default of mergeStates, which merges each part of the state separately.
	merge func(state []expr.Expr) *staged
	// method and growing are the fields of catalog.Partial. method is "" if no tier keeps the state.
	method  string
	growing bool
}

// mergedBy names the aggregate that merges the results of another.
var mergedBy = map[string]string{"count": "sum", "sum": "sum", "min": "min", "max": "max", "first": "first", "last": "last",
	"bool_and": "bool_and", "every": "every", "bool_or": "bool_or", "bit_and": "bit_and", "bit_or": "bit_or", "bit_xor": "bit_xor",
	"percentile_agg": "rollup", "exact_percentile_agg": "rollup", "hyperloglog": "rollup", "rollup": "rollup"}

// AggregateOf resolves an aggregate. Its Func is nil when none takes the arguments.
func AggregateOf(name string, filter expr.Expr, args ...expr.Expr) plan.AggregateCall {
	types := make([]row.Type, len(args))
	for i, e := range args {
		types[i] = e.Type()
	}
	f, to, result, err := expr.Resolve(name, types, false)
	if err != nil {
		return plan.AggregateCall{}
	}
	c := plan.AggregateCall{Func: f, Filter: filter, Typ: result}
	for i, e := range args {
		c.Args = append(c.Args, expr.Convert(e, to[i]))
	}
	return c
}

// newStaged returns nil if a call has not resolved. If final is nil, the aggregate's result is the result of the first
// call.
func newStaged(final func([]expr.Expr) expr.Expr, calls ...plan.AggregateCall) *staged {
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

// splitIntoStages splits an aggregate; nil when its state does not merge.
func splitIntoStages(c plan.AggregateCall) *staged {
	if c.Func == nil || c.Distinct || len(c.OrderBy) > 0 {
		return nil
	}
	switch name := c.Func.Name; {
	case name == "avg" && c.Typ.OID != row.Interval:
		v := c.Args[0]
		if c.Typ.OID == row.Float8 {
			v = expr.Convert(v, c.Typ)
		}
		return newStaged(func(state []expr.Expr) expr.Expr { // the sum of no values is NULL, so nothing is divided by 0
			return expr.Apply("/", expr.Convert(state[0], c.Typ), expr.Convert(state[1], c.Typ))
		}, AggregateOf("sum", c.Filter, v), AggregateOf("count", c.Filter, v))
	case name == "first":
		return newStaged(nil, c, AggregateOf("min", c.Filter, c.Args[1]))
	case name == "last":
		return newStaged(nil, c, AggregateOf("max", c.Filter, c.Args[1]))
	case name == "approx_percentile":
		return splitPercentile(c.Args[1], AggregateOf("percentile_agg", c.Filter, c.Args[0]))
	case name == "approx_count_distinct":
		return newStaged(func(state []expr.Expr) expr.Expr { return expr.Apply("distinct_count", state[0]) }, AggregateOf("hyperloglog", c.Filter, c.Args[0]))
	case mergedBy[name] != "":
		return newStaged(nil, c)
	}
	return nil
}

func splitPercentile(fraction expr.Expr, histogram plan.AggregateCall) *staged {
	return newStaged(func(state []expr.Expr) expr.Expr { return expr.Apply("approx_percentile", fraction, state[0]) }, histogram)
}

// mergeStates returns the same aggregate over partial states instead of values. filter, if not nil, selects the states that are merged.
// growing says that a state is only ever replaced by one that includes it.
func (s *staged) mergeStates(state []expr.Expr, filter expr.Expr, growing bool) *staged {
	if s.merge != nil {
		return s.merge(state)
	}
	m := &staged{method: s.method, growing: growing, final: s.final}
	for i, c := range s.calls {
		args := state[i : i+max(len(c.Args), 1)] // first and last also take the next part of the state, which is their time
		merge := AggregateOf(mergedBy[c.Func.Name], filter, args...)
		merge.Growing = growing
		m.calls, m.types = append(m.calls, merge), append(m.types, state[i].Type())
	}
	if s.calls[0].Func.Name == "count" { // The sum of no counts is NULL.
		m.final = func(state []expr.Expr) expr.Expr {
			return &expr.Coalesce{Args: []expr.Expr{state[0], expr.Bigint(0)}, Typ: row.T(row.Int8)}
		}
	}
	return m
}

// addTo makes an Aggregate compute the state, and gives the state over its columns.
func (s *staged) addTo(agg *plan.Aggregate) []expr.Expr {
	state := make([]expr.Expr, len(s.calls))
	for i, c := range s.calls {
		state[i] = expr.Convert(addCall(agg, c), s.types[i])
	}
	return state
}

// beginAggregate begins an Aggregate; addCall adds its calls.
func beginAggregate(in plan.Node, groups []expr.Expr) *plan.Aggregate {
	agg := &plan.Aggregate{Input: in, Groups: groups}
	for _, e := range groups {
		c := plan.Column{Type: e.Type()}
		if x, ok := e.(*expr.Column); ok {
			c.Name = x.Name
		}
		agg.Cols = append(agg.Cols, c)
	}
	return agg
}

// addCall returns the column of a call in an Aggregate that is being built. Equal calls are computed once.
func addCall(n *plan.Aggregate, c plan.AggregateCall) expr.Expr {
	at := slices.IndexFunc(n.Calls, func(have plan.AggregateCall) bool { return plan.SameCall(&have, &c) && have.Growing == c.Growing })
	if at < 0 {
		at = len(n.Calls)
		n.Calls, n.Cols = append(n.Calls, c), append(n.Cols, plan.Column{Name: c.Func.Name, Type: c.Typ})
	}
	return &expr.Column{Index: len(n.Groups) + at, Typ: c.Typ, Name: c.Func.Name}
}

// finishAggregate adds the aggregates to agg, and gives its groups, their results and the grouping mask as cols.
func finishAggregate(agg *plan.Aggregate, aggregates []*staged, cols []plan.Column) *plan.Project {
	p := &plan.Project{Output: plan.Output{Cols: cols}, Input: agg, Exprs: plan.Identity(agg), Partials: map[int]*plan.Partial{}}
	for _, s := range aggregates {
		state := s.addTo(agg)
		if s.method != "" {
			p.Partials[len(p.Exprs)] = &plan.Partial{Method: s.method, Growing: s.growing, State: state}
		}
		p.Exprs = append(p.Exprs, s.final(state))
	}
	if agg.Sets != nil {
		agg.Cols = append(agg.Cols, cols[len(cols)-1])
		p.Exprs = append(p.Exprs, plan.Identity(agg)[len(agg.Cols)-1])
	}
	return p
}

// InStages rewrites an Aggregate into partial states and a final step, where it reads a time window or has calls whose states a tier
// stores. The result has the same columns. Any other Aggregate is returned as it is.
func InStages(agg *plan.Aggregate) (plan.Node, error) {
	if !slices.ContainsFunc(agg.Calls, isTiered) {
		return aggregateOverWindows(agg), nil
	}
	p, err := computeAsTier(agg)
	if err != nil {
		return nil, err
	}
	p.Input = aggregateOverWindows(p.Input.(*plan.Aggregate))
	return p, nil
}

func aggregateOverWindows(agg *plan.Aggregate) plan.Node {
	if n := aggregateByPanes(agg); n != nil {
		return n
	}
	if n := aggregateBySessions(agg); n != nil {
		return n
	}
	return agg
}
