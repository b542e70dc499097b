package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// BreakTies completes the order of each as-of join in an optimized plan, so that every executor picks the same of several rows with
// one time. The columns that the subquery selects decide, from left to right and in the direction of the time, with NULL greatest.
// The aggregates first and last have the same rule.
func BreakTies(n plan.Node) plan.Node {
	return plan.Rewrite(n, func(n plan.Node) plan.Node {
		l, ok := n.(*plan.Limit)
		if !ok || l.Count == nil || l.WithTies {
			return n
		}
		if p, ok := l.Input.(*plan.Project); ok {
			if l := breakTies(l.WithInputs(p.Inputs()).(*plan.Limit)); l != nil {
				return p.WithInputs([]plan.Node{l})
			}
		} else if l := breakTies(l); l != nil {
			return l
		}
		return n
	})
}

// breakTies returns nil if l is not the right side of an as-of join, or has no ties to break.
func breakTies(l *plan.Limit) plan.Node {
	sort, ok := l.Input.(*plan.Sort)
	if !ok {
		return nil
	}
	s := splitCorrelatedSort(sort)
	if s == nil || len(s.From) == 0 && !slices.ContainsFunc(s.Rest, s.boundsConverted) {
		return nil
	}
	fixed := append(plan.SortExprs(s.Order), s.Keys...) // Rows that tie are equal in these.
	if namesOneRow(s.Rows, fixed) {
		return nil
	}
	p := &plan.Project{Output: plan.Output{Cols: slices.Clone(sort.Columns())}, Input: sort.Input, Exprs: slices.Clone(s.Outputs)}
	var rows plan.Node = sort.Input
	if own, ok := sort.Input.(*plan.Project); ok {
		p.Input, rows = own.Input, p
	}
	var ties []plan.SortKey
	for _, e := range s.Outputs {
		plan.EachColumn(e, func(c *expr.Column) {
			if !containsColumn(fixed, c.Index) {
				desc := s.Order[0].Desc
				ties = append(ties, plan.SortKey{Expr: makeOrderable(passOn(p, plan.ColumnAt(p.Input, c.Index))), Desc: desc, NullsFirst: desc})
			}
		})
	}
	keys := appendSortKeys(sort.Keys, ties)
	if len(keys) == len(sort.Keys) {
		return nil
	}
	return dropExtraColumns(l.WithInputs([]plan.Node{&plan.Sort{Input: rows, Keys: keys}}), l)
}

// boundsConverted reports whether a condition bounds the first sort key after converting it to another type.
func (s *Seek) boundsConverted(cond expr.Expr) bool {
	call := expr.CallOf(cond, "<", "<=", ">", ">=")
	return call != nil && slices.ContainsFunc(call.Args, func(e expr.Expr) bool {
		cast, ok := e.(*expr.Cast)
		return ok && expr.Equal(cast.Arg, s.Order[0].Expr)
	})
}

// makeOrderable returns e, or its text if its type has no order.
func makeOrderable(e expr.Expr) expr.Expr {
	if expr.Ordered(e.Type()) {
		return e
	}
	return &expr.Cast{Arg: e, To: row.T(row.Text), Context: expr.Explicit}
}

// namesOneRow reports whether the expressions include the primary key of the one table that rows reads.
func namesOneRow(rows plan.Node, exprs []expr.Expr) bool {
	switch n := rows.(type) {
	case *plan.Filter:
		return namesOneRow(n.Input, exprs)
	case *plan.Scan:
		return len(n.Relation.Key) > 0 && !slices.ContainsFunc(n.Relation.Key, func(column int) bool { return !containsColumn(exprs, column) })
	}
	return false
}
