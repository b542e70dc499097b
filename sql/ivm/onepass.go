package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// inOnePass rewrites a UNION ALL whose branches all read one keyed stream, so that its rows keep the order of the events. An example is a
// query that converts old events to a new schema, with a branch for each version. A union operator would emit one branch after the other, so
// the stream is instead scanned once, and each event is joined laterally with all branches.
//
// That join passes on the watermark only for unchanged columns of the stream. A union whose branches compute times from the stream's times
// is therefore not rewritten.
func inOnePass(n plan.Node) plan.Node {
	switch n.(type) {
	case *plan.Project, *plan.Filter:
		return n.WithInputs([]plan.Node{inOnePass(n.Inputs()[0])})
	case *plan.SetOperation:
		scan := soleStream(n)
		if scan == nil || scan.Relation.Events == nil {
			return n
		}
		// A column that all branches copy unchanged is taken from the scan, so that it keeps its watermark. The others come from the branches.
		result := make([]expr.Expr, len(n.Columns()))
		for i, c := range n.Columns() {
			result[i] = &expr.Column{Index: len(scan.Cols) + i, Typ: c.Type}
			if copied := copiedColumn(n, i); copied >= 0 {
				result[i] = plan.ColumnAt(scan, copied)
			} else if columnTimeline(n, i) != nil {
				return n
			}
		}
		// In each branch, the scan is replaced by a single row that refers to the outer row (Depth 1), which is the current event.
		event := make([]expr.Expr, len(scan.Cols))
		for i, c := range scan.Cols {
			event[i] = &expr.Column{Depth: 1, Index: i, Typ: c.Type}
		}
		branches := plan.Rewrite(n, func(n plan.Node) plan.Node {
			if _, ok := n.(*plan.Scan); ok {
				return &plan.Values{Output: scan.Output, Rows: [][]expr.Expr{event}}
			}
			return n
		})
		join := &plan.Join{Output: plan.Output{Cols: slices.Concat(scan.Cols, n.Columns())}, Left: scan, Right: branches, Lateral: true}
		return &plan.Project{Output: plan.Output{Cols: n.Columns()}, Input: join, Exprs: result}
	}
	return n
}

// soleStream returns a scan of the one relation from which a plan computes all its rows, each from a single input row. It returns nil if
// there is no such relation.
func soleStream(n plan.Node) *plan.Scan {
	if plan.HasSubquery(n) {
		return nil
	}
	switch n := n.(type) {
	case *plan.Scan:
		if !n.Late && !n.Lookup {
			return n
		}
	case *plan.Project, *plan.ProjectSet, *plan.Filter:
		return soleStream(n.Inputs()[0])
	case *plan.Join:
		if _, ok := n.Right.(*plan.Function); ok && n.Lateral && !plan.HasSubquery(n.Right) {
			return soleStream(n.Left)
		}
	case *plan.SetOperation:
		l, r := soleStream(n.Left), soleStream(n.Right)
		readsOneStream := l != nil && r != nil && l.Relation.ID == r.Relation.ID
		if n.Kind == plan.Union && n.All && readsOneStream {
			return l
		}
	}
	return nil
}

// copiedColumn returns the column of the scanned stream of which column i of n is an unchanged copy in every row, or -1 if there is none. n
// must be a plan for which soleStream returns a scan.
func copiedColumn(n plan.Node, i int) int {
	switch n := n.(type) {
	case *plan.Scan:
		return i
	case *plan.Project, *plan.ProjectSet:
		if c, ok := plan.Exprs(n)[i].(*expr.Column); ok {
			return copiedColumn(n.Inputs()[0], c.Index)
		}
	case *plan.Filter, *plan.Join:
		if in := n.Inputs()[0]; i < len(in.Columns()) {
			return copiedColumn(in, i)
		}
	case *plan.SetOperation:
		if left := copiedColumn(n.Left, i); left == copiedColumn(n.Right, i) {
			return left
		}
	}
	return -1
}
