package bind

import (
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A user's function can show its arguments, and an error can quote them. Neither may see a row that a view with security_barrier hides.
// A fence is an OFFSET 0 above the view's query, which keeps the statement's conditions from being pushed into it. It costs the view its
// indexes, so a statement is bound without fences first, and again with them if it could reveal a row.

// barriers is what the binder notes about the views with security_barrier that a statement reads.
type barriers struct {
	// read counts those views.
	read int
	// hidesLate says that one of them does more than filter one relation, so that a condition which is pushed into it can run before its own.
	hidesLate bool
	// own are the expressions of the innermost of those views.
	own map[expr.Expr]bool
	// fenced says that the statement's conditions are kept out of the views.
	fenced bool
}

func isBarrier(view *catalog.Relation) bool {
	value, given := view.Options["security_barrier"]
	on, _ := parse.BoolText(value, value != "")
	return given && on
}

// fenced returns the query of a view, behind a fence if it needs one. readBefore is barriers.read from before the query was bound.
func (a *analyzer) fenced(query plan.Node, view *catalog.Relation, readBefore int) plan.Node {
	if !isBarrier(view) || a.defining || a.o.Stored {
		return query
	}
	b := &a.o.Calls.barriers
	if b.fenced {
		return &plan.Limit{Input: query, Offset: expr.Bigint(0)}
	}
	if b.own == nil {
		b.own = map[expr.Expr]bool{}
	}
	if b.read == readBefore { // The query reads no other view with a barrier.
		plan.WalkAll(query, func(e expr.Expr, _ int) { b.own[e] = true })
	}
	b.read++
	plan.EachNode(query, func(n plan.Node) {
		switch n.(type) {
		case *plan.Scan, *plan.Filter, *plan.Project, *plan.Sort:
			b.hidesLate = b.hidesLate || plan.HasSubquery(n)
		default:
			b.hidesLate = true
		}
	})
	return query
}

// needsFences reports whether a statement that was bound without fences could reveal a hidden row.
func (c *Calls) needsFences(s plan.Statement) (needs bool) {
	b := &c.barriers
	if b.read > 0 && len(c.Routines) > 0 {
		return true
	}
	query, selects := s.(*plan.Select)
	if !b.hidesLate || !selects || plan.Modifies(query.Query) {
		return b.hidesLate
	}
	// Columns, constants, logic and plain comparisons are taken to reveal nothing. Any other expression from outside the views may.
	plan.WalkAll(query.Query, func(e expr.Expr, _ int) {
		switch e.(type) {
		case *expr.Column, *expr.Const, *expr.Param, *expr.And, *expr.Or, *expr.Not, *expr.IsNull:
		default:
			needs = needs || !b.own[e] && expr.CallOf(e, "=", "<>", "<", "<=", ">", ">=") == nil
		}
	})
	return needs
}

// needsHiddenColumns notes that the creator of a materialized view must be allowed to read every column below a barrier, because a circuit
// has no fences. view is the materialized view, or a plain view below it.
func (a *analyzer) needsHiddenColumns(view *catalog.Relation, isHidden bool) error {
	if isHidden {
		if err := a.needsInputs(view, a.o.As); err != nil {
			return err
		}
	}
	for _, id := range view.DependsOn {
		below, ok := a.o.Catalog.ByID(id)
		if !ok || below.Kind != catalog.View {
			continue
		}
		if err := a.needsHiddenColumns(below, isHidden || isBarrier(below)); err != nil {
			return err
		}
	}
	return nil
}
