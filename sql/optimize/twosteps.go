package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// InTwoSteps divides an Aggregate whose input is spread over several places, such as shards. partial runs in each place, and final computes
// the Aggregate's rows from all partial rows. apart reports whether equal values of an expression are always in one place. partial is nil
// if the partial results of some call cannot be merged.
func InTwoSteps(agg *plan.Aggregate, apart func(expr.Expr) bool) (partial *plan.Aggregate, final func(partials plan.Node) plan.Node) {
	groups := slices.Clone(agg.Groups)
	// grouped makes e a further group of the partial Aggregate, and returns its column there.
	grouped := func(e expr.Expr) expr.Expr {
		if e == nil || !plan.ReadsFrom(0, []expr.Expr{e}) {
			return e
		}
		at := slices.IndexFunc(groups, func(g expr.Expr) bool { return plan.Same(g, e) })
		if at < 0 {
			at, groups = len(groups), append(groups, e)
		}
		return &expr.Column{Index: at, Typ: e.Type()}
	}
	// Counts of distinct values add up over places, but not over finer groups, which can share a value.
	if agg.Sets != nil || slices.ContainsFunc(agg.Calls, func(c plan.AggregateCall) bool { return splitMergeable(c, apart) == nil }) {
		apart = func(expr.Expr) bool { return false }
	}
	first, second := make([]*staged, len(agg.Calls)), make([]*staged, len(agg.Calls))
	for i, c := range agg.Calls {
		if first[i] = splitMergeable(c, apart); first[i] != nil {
			continue
		}
		if !c.Distinct || len(c.OrderBy)+len(c.Direct) > 0 {
			return nil, nil
		}
		c.Args, c.Filter = slices.Clone(c.Args), grouped(c.Filter) // each place sends its distinct arguments as groups
		for j, arg := range c.Args {
			c.Args[j] = grouped(arg)
		}
		second[i] = newStaged(nil, c)
	}
	partial = beginAggregate(agg.Input, groups)
	for i, s := range first {
		if s == nil {
			continue
		}
		second[i] = s.mergeStates(s.addTo(partial), nil, false)
		if slices.ContainsFunc(second[i].calls, func(c plan.AggregateCall) bool { return c.Func == nil }) {
			return nil, nil
		}
	}
	return partial, func(partials plan.Node) plan.Node {
		merge := beginAggregate(partials, plan.Identity(partial)[:len(agg.Groups)])
		merge.Sets = agg.Sets
		return finishAggregate(merge, second, agg.Cols)
	}
}

// splitMergeable splits a call into a partial state and a final step. It returns nil if the states of several places cannot be merged.
func splitMergeable(c plan.AggregateCall, apart func(expr.Expr) bool) *staged {
	name := c.Func.Name
	isCountDistinct := name == "count" && c.Distinct && len(c.Args) == 1 && len(c.OrderBy) == 0
	if isCountDistinct && apart(c.Args[0]) {
		return newStaged(nil, c)
	}
	switch {
	case HasMoments(c):
		return splitMoments(c)
	case len(c.Args) < 2, name == "first", name == "last":
	case name != "approx_percentile" || plan.ReadsFrom(0, c.Args[1:]):
		return nil
	}
	return splitIntoStages(c)
}
