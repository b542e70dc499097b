package duck

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// DuckDB evaluates expressions in an order of its own, and also over deleted rows, so it can raise an error that PostgreSQL would not.
// The row executor therefore repeats a query that failed. That is possible only while no row has been passed on, so the translator
// records what can fail, and when.

// beyond returns SQL that raises an error for a value that DuckDB cannot compute. The error becomes *Unsupported, so the row executor runs
// the query.
func (t *translator) beyond(what string) string {
	t.mayDecline = true
	return "error('mdb:range:" + what + "')"
}

// failsLate reports whether the translated plan n may fail, after its first rows, where the row executor would not.
func (t *translator) failsLate(n plan.Node) bool {
	if t.mayDecline {
		return true
	}
	if p, ok := n.(*plan.Project); ok && !slices.ContainsFunc(p.Exprs, mayBeSkipped) {
		return t.inputMayRaise && streams(n) // the row executor too evaluates all of these for each row of the result
	}
	return t.mayRaise && streams(n)
}

// mayBeSkipped reports whether the row executor evaluates a part of e for only some rows.
func mayBeSkipped(e expr.Expr) (found bool) {
	expr.Walk(e, func(e expr.Expr) bool {
		switch e.(type) {
		case *expr.Column, *expr.Const, *expr.Param, *expr.Call, *expr.Cast:
		default:
			found = true
		}
		return !found
	})
	return found
}

// streams reports whether a plan may return a row before all of its expressions have been evaluated.
func streams(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Sort, *plan.Aggregate:
		return false
	case *plan.Limit, *plan.With:
		return streams(n.Inputs()[0])
	case *plan.Project:
		return slices.ContainsFunc(n.Exprs, mayBeSkipped) || streams(n.Input)
	}
	return true
}

// bindingRead is a binding, and whether its reader may stop early.
type bindingRead struct {
	binding *plan.Binding
	partly  bool
}

// seenReads are the reads that a search has already followed.
type seenReads map[bindingRead]bool

// stopsRecursion reports whether a plan may stop reading a recursion before its end, so that the recursion need not have one. DuckDB
// would compute it whole. partly says that the plan's own rows may not all be read.
func (seen seenReads) stopsRecursion(n plan.Node, partly bool) (found bool) {
	switch n := n.(type) {
	case *plan.CTEScan:
		b := n.Binding
		if b.Recursive != nil && partly {
			return true
		}
		if seen[bindingRead{b, partly}] {
			return false
		}
		seen[bindingRead{b, partly}] = true
		return b.Query != nil && seen.stopsRecursion(b.Query, partly)
	case *plan.With:
		found = slices.ContainsFunc(n.Bindings, func(b *plan.Binding) bool { return b.Recursive != nil && seen.stopsRecursion(b.Recursive, false) })
	case *plan.Sort, *plan.Aggregate:
		partly = false
	case *plan.Limit:
		partly = true
	}
	for _, e := range plan.Exprs(n) {
		expr.Walk(e, func(e expr.Expr) bool {
			s, ok := e.(*expr.Subquery)
			found = found || ok && seen.stopsRecursion(s.Plan.(plan.Node), true)
			return !found
		})
	}
	for i, in := range n.Inputs() {
		j, ok := n.(*plan.Join)
		found = found || seen.stopsRecursion(in, partly || ok && i == 1 && (j.Kind == plan.Semi || j.Kind == plan.Anti))
	}
	return found
}
