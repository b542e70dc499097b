package parametric

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// SelectsEvents reports whether a plan only filters and projects the events of a keyed stream.
func SelectsEvents(n plan.Node) bool {
	_, order := withEventOrder(n)
	return order != nil
}

// withEventOrder returns such a plan with further columns, and the expressions over it that order the events of each key. For any other
// plan, order is nil.
func withEventOrder(n plan.Node) (_ plan.Node, order []expr.Expr) {
	switch n := n.(type) {
	case *plan.Scan:
		if e := n.Relation.Events; e != nil {
			columns := plan.Identity(n)
			return n, []expr.Expr{columns[e.Position], columns[e.Revision]}
		}
	case *plan.Secured:
		in, order := withEventOrder(n.Input)
		return &plan.Secured{Input: in}, order
	case *plan.Filter:
		filter := *n
		filter.Input, order = withEventOrder(n.Input)
		return &filter, order
	case *plan.Project:
		if in, order := withEventOrder(n.Input); order != nil {
			wider := project(in, slices.Concat(n.Exprs, order)...)
			copy(wider.Cols, n.Cols)
			return wider, plan.Identity(wider)[len(n.Exprs):]
		}
	}
	return n, nil
}
