package parametric

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

const (
	// maxInlined bounds the reads of WITH queries in a plan, because inlining them can double the plan at each level.
	maxInlined = 16
	// maxBranches bounds the alternatives of an OR that are joined one by one. Each keeps its own copy of the rows.
	maxBranches = 4
)

// prepare optimizes a plan for Join. It returns nil if the plan has WITH queries that cannot be inlined.
func prepare(n plan.Node) plan.Node {
	if n = inlineAll(optimize.Optimize(n)); n == nil {
		return nil
	}
	n = optimize.ExplicitOrder(optimize.BreakTies(optimize.Optimize(n)))
	n = plan.Rewrite(plan.Rewrite(n, belowPolicies), splitAlternatives)
	return optimize.Decorrelate(withinPolicies(n))
}

// withinPolicies optimizes the input of each plan.Secured, which the optimizer does not enter.
func withinPolicies(n plan.Node) plan.Node {
	return plan.Rewrite(n, func(n plan.Node) plan.Node {
		if s, ok := n.(*plan.Secured); ok {
			return barrier(s.Input)
		}
		return n
	})
}

// barrier optimizes a plan, and keeps later rewrites from moving conditions or joins into it.
func barrier(n plan.Node) plan.Node { return &plan.Secured{Input: optimize.Decorrelate(n)} }

// inlineAll replaces each read of a WITH query by that query. It returns nil if one is recursive or correlated, or if there are too many
// reads.
func inlineAll(n plan.Node) plan.Node {
	reads, possible := 0, true
	plan.EachNode(n, func(n plan.Node) {
		if s, ok := n.(*plan.CTEScan); ok {
			reads++
			possible = possible && s.Binding.Recursive == nil && !plan.Outer(s.Binding.Query)
		}
	})
	if !possible || reads > maxInlined {
		return nil
	}
	return plan.Rewrite(n, func(n plan.Node) plan.Node {
		switch n := n.(type) {
		case *plan.CTEScan:
			return n.Binding.Query
		case *plan.With:
			return n.Body
		}
		return n
	})
}

// belowPolicies moves the comparisons that cannot fail below the policies of a table, where they can be keys.
func belowPolicies(n plan.Node) plan.Node {
	if f, ok := n.(*plan.Filter); ok {
		if s, ok := f.Input.(*plan.Secured); ok {
			safe, rest := split(expr.Conjuncts(f.Cond), infallible)
			return filter(&plan.Secured{Input: optimize.Optimize(filter(s.Input, safe))}, rest)
		}
	}
	return n
}

// infallible reports whether a condition only compares columns, constants and arguments of plain types.
func infallible(cond expr.Expr) bool {
	call := expr.CallOf(cond, "=", "<>", "<", "<=", ">", ">=")
	return call != nil && !slices.ContainsFunc(call.Args, func(e expr.Expr) bool {
		if oid := e.Type().OID; row.IsArray(oid) || oid == row.Record || row.KindOf(oid) != row.KindOf(call.Args[0].Type().OID) {
			return true
		}
		switch e := e.(type) {
		case *expr.Column:
			return e.Depth > 0
		case *expr.Const, *expr.Param:
			return false
		}
		return true
	})
}

// splitAlternatives writes "a OR b" as the rows of a and then the other rows of b, so that each alternative can have its own key.
// Several permissive policies are such a condition.
func splitAlternatives(n plan.Node) plan.Node {
	f, ok := n.(*plan.Filter)
	if !ok || !unkeyed(f) || plan.Outer(f) {
		return n
	}
	conds := expr.Conjuncts(f.Cond)
	at := slices.IndexFunc(conds, func(e expr.Expr) bool {
		or, ok := e.(*expr.Or)
		return ok && readsArguments(e) && len(or.Args) <= maxBranches
	})
	if at < 0 {
		return n
	}
	nested, plain := split(conds[at].(*expr.Or).Args, expr.HasSubquery)
	others := slices.Delete(slices.Clone(conds), at, at+1)
	var all plan.Node
	for _, alternative := range append(plain, nested...) {
		if branch := filter(f.Input, slices.Concat(expr.Conjuncts(alternative), others)); all == nil {
			all = branch
		} else {
			all = unionAll(all, branch)
		}
		others = append(others, &expr.BoolTest{Arg: alternative, Value: row.NewBool(true), Negated: true})
	}
	return optimize.Optimize(all)
}

// unkeyed reports whether a filter would compare each row of its input with the arguments of every subscriber.
func unkeyed(f *plan.Filter) bool {
	isKey := func(e expr.Expr) bool {
		call := expr.CallOf(e, "=")
		return call != nil && slices.ContainsFunc(call.Args, isParam)
	}
	return readsArguments(f.Cond) && !dependent(f.Input) && !slices.ContainsFunc(expr.Conjuncts(f.Cond), isKey)
}

func isParam(e expr.Expr) bool {
	_, ok := e.(*expr.Param)
	return ok
}

func readsArguments(e expr.Expr) (found bool) {
	plan.WalkExpr(e, 0, func(e expr.Expr, _ int) { found = found || isParam(e) })
	return found
}

// dependent reports whether any part of a plan reads an argument.
func dependent(n plan.Node) (found bool) {
	plan.WalkAll(n, func(e expr.Expr, _ int) { found = found || isParam(e) })
	return found
}

func split(list []expr.Expr, test func(expr.Expr) bool) (yes, no []expr.Expr) {
	return slices.DeleteFunc(slices.Clone(list), func(e expr.Expr) bool { return !test(e) }), slices.DeleteFunc(slices.Clone(list), test)
}

func filter(in plan.Node, conds []expr.Expr) plan.Node {
	if len(conds) == 0 {
		return in
	}
	return &plan.Filter{Input: in, Cond: expr.Conjunction(conds)}
}

func unionAll(left, right plan.Node) plan.Node {
	return &plan.SetOperation{Output: plan.Output{Cols: left.Columns()}, Kind: plan.Union, All: true, Left: left, Right: right}
}
