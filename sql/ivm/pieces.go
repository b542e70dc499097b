package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// A tier removes the groups of expired buckets from its state (tier.go). A late row then begins such a group again, so that a coarser tier
// gets one group in several pieces. That is exact for a sum of sums, but not for count(*) or a maximum of sums. This file tells the two apart.
// Under a coarser tier of the second kind, the finer tier keeps its expired groups.

// KeepExpiredGroups says whether a tier must keep the groups of its expired buckets in its state.
func (p *Program) KeepExpiredGroups(keep bool) {
	if tr := p.timed.tier; tr != nil {
		tr.keepsExpired = keep
	}
}

// combinedBy has, for each aggregate of a finer tier, the aggregate that gives the result for a group from the results for its pieces.
var combinedBy = map[string]string{
	"count": "sum", "sum": "sum", "min": "min", "max": "max", "bool_and": "bool_and", "every": "bool_and", "bool_or": "bool_or", "first": "first", "last": "last",
	"percentile_agg": "rollup", "exact_percentile_agg": "rollup", "hyperloglog": "rollup", "rollup": "rollup",
}

// NeedsWholeGroups reports whether the view's rows could change if a group of finer, the tier with the given id, came in several pieces.
func (p *Program) NeedsWholeGroups(id delta.RelationID, finer *Program) bool {
	if !p.Keeps(id) {
		return false
	}
	of := finer.continuation()
	top, isAggregate := p.continuation().top.(*plan.Aggregate)
	if !isAggregate || of.columns == nil || of.filtered || plan.HasSubquery(top) {
		return true
	}
	columns, conditions, ok := traceToScan(top.Input)
	if !ok {
		return true
	}
	overScan := func(e expr.Expr) expr.Expr {
		return plan.Substitute(e, func(c *expr.Column) expr.Expr { return columns[c.Index] })
	}
	for _, g := range top.Groups {
		conditions = append(conditions, overScan(g))
	}
	return !of.readsOnlyKeys(conditions...) || slices.ContainsFunc(top.Calls, func(call plan.AggregateCall) bool { return !of.isCombinedBy(call, overScan) })
}

// traceToScan returns the columns and the conditions of n as expressions over the one relation that it reads. ok is false if n does more than
// compute and filter the rows of that relation.
func traceToScan(n plan.Node) (columns, conditions []expr.Expr, ok bool) {
	if _, isScan := n.(*plan.Scan); isScan {
		return plan.Identity(n), nil, true
	}
	if len(n.Inputs()) != 1 || plan.HasSubquery(n) {
		return nil, nil, false
	}
	below, conditions, ok := traceToScan(n.Inputs()[0])
	if !ok {
		return nil, nil, false
	}
	var own []expr.Expr
	for _, e := range plan.Exprs(n) {
		own = append(own, plan.Substitute(e, func(c *expr.Column) expr.Expr { return below[c.Index] }))
	}
	switch n.(type) {
	case *plan.Project:
		return own, conditions, true
	case *plan.Filter:
		return below, append(conditions, own...), true
	}
	return nil, nil, false
}

// readsOnlyKeys reports whether expressions over the view's rows have the same value for all pieces of a group.
func (c *continuation) readsOnlyKeys(list ...expr.Expr) bool {
	for _, e := range list {
		for column := range columnsOf(nil, e) {
			if !slices.Contains(c.keys, column) {
				return false
			}
		}
	}
	return true
}

// isCombinedBy reports whether an aggregate call of a coarser tier has the same result for the pieces of the view's groups as for whole
// groups. overScan rewrites the call's expressions over the view's columns.
func (c *continuation) isCombinedBy(call plan.AggregateCall, overScan func(expr.Expr) expr.Expr) bool {
	name := call.Func.Name
	if len(call.Args) == 0 || len(call.OrderBy) > 0 {
		return false
	}
	if call.Filter != nil {
		// A piece without a value adds nothing to the group either.
		test, isNullTest := call.Filter.(*expr.IsNull)
		skipsNulls := isNullTest && test.Negated && slices.ContainsFunc(call.Args, func(e expr.Expr) bool { return expr.Equal(e, test.Arg) })
		if !skipsNulls && !c.readsOnlyKeys(overScan(call.Filter)) {
			return false
		}
	}
	if ignoresRepeats := call.Distinct || name == "min" || name == "max"; ignoresRepeats && len(call.Args) == 1 && c.readsOnlyKeys(overScan(call.Args[0])) {
		return true
	}
	if call.Distinct || combinedBy[c.aggregateBehind(overScan(call.Args[0]))] != name {
		return false
	}
	return len(call.Args) == 1 || c.aggregateBehind(overScan(call.Args[1])) == map[string]string{"first": "min", "last": "max"}[name]
}

// aggregateBehind returns the name of the aggregate whose unrounded value e is, or "". e is an expression over the view's columns.
func (c *continuation) aggregateBehind(e expr.Expr) string {
	e = plan.Substitute(e, func(column *expr.Column) expr.Expr { return c.columns[column.Index] })
	if call := c.plainCall(e); call != nil && !call.Distinct && !c.roundsSum(e) {
		return call.Func.Name
	}
	return ""
}
