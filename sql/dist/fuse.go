package dist

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// regrouping are the aggregates that give the same result over the results of subgroups as over the rows.
var regrouping = []string{"sum", "min", "max", "first", "last", "rollup", "bool_and", "every", "bool_or", "bit_and", "bit_or", "bit_xor"}

// fuseMerges rewrites an aggregate over another sharded view, whose own aggregate merges the partial results of the shards. If the result
// is the same, the outer aggregate reads those partial results directly: a sum of sums needs no merge in between. A coarser downsampling
// view then reads the finer view within each shard, and so keeps the buckets that expire from the finer view.
func fuseMerges(n plan.Node) plan.Node {
	coarse, ok := n.(*plan.Aggregate)
	if !ok || plan.HasSubquery(n) {
		return n
	}
	for {
		p, ok := coarse.Input.(*plan.Project)
		if !ok {
			break
		}
		coarse = over(substituted(coarse, p.Exprs))(p.Input).(*plan.Aggregate)
	}
	merge, ok := coarse.Input.(*plan.Aggregate)
	if !ok || merge.Sets != nil {
		return n
	}
	readsMergedCall := func(list ...expr.Expr) bool { return plan.ReadsFrom(len(merge.Groups), list) }
	hasPartialResults := func(s *plan.Scan) bool { return s.Relation.PartOf != 0 || s.Relation.Merged() }
	if readsMergedCall(coarse.Groups...) || !has(merge, hasPartialResults) {
		return n
	}
	groups := func(e expr.Expr) expr.Expr {
		return plan.Substitute(e, func(c *expr.Column) expr.Expr { return merge.Groups[c.Index] })
	}
	fused := &plan.Aggregate{Output: coarse.Output, Input: merge.Input, Sets: coarse.Sets}
	for _, e := range coarse.Groups {
		fused.Groups = append(fused.Groups, groups(e))
	}
	for _, call := range coarse.Calls {
		if call.Args = fusedArguments(call, merge); call.Args == nil || call.Filter != nil && readsMergedCall(call.Filter) {
			return n
		}
		if call.Filter != nil {
			call.Filter = groups(call.Filter)
		}
		fused.Calls = append(fused.Calls, call)
	}
	return fused
}

func substituted(n plan.Node, columns []expr.Expr) plan.Node {
	return n.MapExprs(func(e expr.Expr) expr.Expr {
		return plan.Substitute(e, func(c *expr.Column) expr.Expr { return columns[c.Index] })
	})
}

// fusedArguments returns the arguments of a call over the input of merge; nil if the call needs the merged groups.
func fusedArguments(call plan.AggregateCall, merge *plan.Aggregate) []expr.Expr {
	if !slices.Contains(regrouping, call.Func.Name) || call.Distinct || len(call.OrderBy) > 0 {
		return nil
	}
	inner := mergedCall(call.Args[0], merge)
	if inner == nil || inner.Func.Name != call.Func.Name {
		return nil
	}
	if len(call.Args) == 2 { // first and last must go by the time of the same row
		time := mergedCall(call.Args[1], merge)
		extreme := map[string]string{"first": "min", "last": "max"}[call.Func.Name]
		if time == nil || time.Func.Name != extreme || !plan.Same(time.Args[0], inner.Args[1]) {
			return nil
		}
	}
	return inner.Args
}

// mergedCall returns the call of merge whose result e reads, or nil. It looks through the cast and the COALESCE(…, 0) that finish a merged
// count. The type of e must be that of the call's argument.
func mergedCall(e expr.Expr, merge *plan.Aggregate) *plan.AggregateCall {
	result := e.Type()
	zeroed, counts := e.(*expr.Coalesce)
	if counts && len(zeroed.Args) == 2 && plan.Same(zeroed.Args[1], expr.Bigint(0)) {
		e = zeroed.Args[0]
	}
	if cast, ok := e.(*expr.Cast); ok && cast.To.OID == row.Int8 { // a sum of bigints is a numeric
		e = cast.Arg
	}
	column, ok := e.(*expr.Column)
	if !ok || column.Index < len(merge.Groups) {
		return nil
	}
	call := merge.Calls[column.Index-len(merge.Groups)]
	takesAllRows := !call.Distinct && call.Filter == nil
	keepsType := len(call.Args) > 0 && call.Args[0].Type().OID == result.OID
	if !takesAllRows || !keepsType || counts && call.Func.Name != "sum" {
		return nil
	}
	if counts {
		call.Args = []expr.Expr{&expr.Coalesce{Args: []expr.Expr{call.Args[0], expr.Bigint(0)}, Typ: result}}
	}
	return &call
}
