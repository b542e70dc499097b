package optimize

import (
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A partial state is what an aggregate column is computed from, such as the sum and count of a mean. A downsampling view stores such states
// in hidden columns, so that a coarser view can merge them instead of averaging averages. This file passes the states up through a plan.

// findPartial returns the partial state that an operator itself keeps for a column, as expressions over a Scan's columns
// or over a Project's input.
func findPartial(n plan.Node, column int) *plan.Partial {
	switch n := n.(type) {
	case *plan.Project:
		return n.Partials[column]
	case *plan.Scan:
		if stored := n.Relation.Columns[column].Partial; stored != nil {
			p := &plan.Partial{Method: stored.Method, Growing: stored.Growing}
			for _, i := range stored.Columns {
				p.State = append(p.State, plan.Identity(n)[i])
			}
			return p
		}
	}
	return nil
}

// tracePartial follows a column down to the operator for which find returns a partial state, and passes the state's
// expressions up. It returns n, extended by the columns that the state needs, and the state over those columns. The
// Node is nil if an operator on the way cannot pass more columns on. The state is nil if find returns none.
func tracePartial(n plan.Node, column int, find func(plan.Node, int) *plan.Partial) (plan.Node, *plan.Partial) {
	var p *plan.Partial
	switch n := n.(type) {
	case *plan.Scan:
		return n, find(n, column)
	case *plan.Project:
		return traceProject(n, column, find)
	case *plan.Join:
		return traceJoin(n, column, find)
	case *plan.Filter, *plan.Limit, *plan.Secured, *plan.Sort, *plan.With:
		var in plan.Node
		if in, p = tracePartial(n.Inputs()[0], column, find); in != nil && p != nil {
			_, sorts := n.(*plan.Sort)
			return n.WithInputs([]plan.Node{in}), &plan.Partial{Method: p.Method, Growing: p.Growing && sorts, State: p.State}
		}
	case *plan.CTEScan:
		if n.Binding.Recursive == nil {
			_, p = tracePartial(n.Binding.Query, column, find)
		}
	case *plan.Distinct, *plan.SetOperation, *plan.Window:
		if in := n.Inputs()[0]; column < len(in.Columns()) {
			_, p = tracePartial(in, column, find)
		}
	}
	return nil, p
}

func traceProject(n *plan.Project, column int, find func(plan.Node, int) *plan.Partial) (plan.Node, *plan.Partial) {
	wide := *n
	p := find(n, column)
	if c, ok := n.Exprs[column].(*expr.Column); p == nil && ok && c.Depth == 0 {
		wide.Input, p = tracePartial(n.Input, c.Index, find)
	}
	if p == nil || wide.Input == nil {
		return nil, p
	}
	up := &plan.Partial{Method: p.Method, Growing: p.Growing}
	for _, e := range p.State {
		at := slices.IndexFunc(wide.Exprs, func(have expr.Expr) bool { return plan.Same(have, e) })
		if at < 0 {
			at, wide.Bounds = len(wide.Exprs), false
			wide.Output = plan.WithColumn(&wide, fmt.Sprintf("partial state %d", at), e.Type())
			wide.Exprs = append(slices.Clip(wide.Exprs), e)
		}
		up.State = append(up.State, plan.Identity(&wide)[at])
	}
	return &wide, up
}

// traceJoin is tracePartial for a join. It passes on only the columns that a side of the join has already.
func traceJoin(n *plan.Join, column int, find func(plan.Node, int) *plan.Partial) (plan.Node, *plan.Partial) {
	side, first := n.Left, 0
	if width := len(side.Columns()); column >= width {
		side, first = n.Right, width
	}
	in, p := tracePartial(side, column-first, find)
	if in == nil || p == nil || len(in.Columns()) > len(side.Columns()) {
		return nil, p
	}
	up := &plan.Partial{Method: p.Method}
	for _, e := range p.State {
		up.State = append(up.State, plan.Identity(n)[first+e.(*expr.Column).Index])
	}
	return n, up
}

// WithPartials returns the query of a materialized view as the view stores it: the visible columns, followed by their
// partial states.
func WithPartials(query plan.Node) plan.Node {
	n, _ := appendPartials(query)
	return n
}

func appendPartials(n plan.Node) (plan.Node, map[int]*plan.Partial) {
	found := map[int]*plan.Partial{}
	for i := range n.Columns() {
		if wide, p := tracePartial(n, i, findPartial); wide != nil && p != nil {
			n, found[i] = wide, p
		}
	}
	return n, found
}

// StorePartials adds the hidden columns of WithPartials to the definition of a new materialized view, and returns the query that fills
// them.
func StorePartials(rel *catalog.Relation, query plan.Node) plan.Node {
	n, found := appendPartials(query)
	for _, c := range n.Columns()[len(rel.Columns):] {
		rel.Columns = append(rel.Columns, catalog.Column{Name: c.Name, Type: c.Type, Hidden: true})
	}
	for i, p := range found {
		stored := &catalog.Partial{Method: p.Method, Growing: p.Growing}
		for _, e := range p.State {
			stored.Columns = append(stored.Columns, e.(*expr.Column).Index)
		}
		rel.Columns[i].Partial = stored
	}
	return n
}

// onlyGrows reports whether no row ever leaves the result of n.
func onlyGrows(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Scan:
		return n.Relation.OnlyAdds()
	case *plan.Filter, *plan.Project:
		return !slices.ContainsFunc(plan.Exprs(n), changesOverTime) && onlyGrows(n.Inputs()[0])
	}
	return false
}

// changesOverTime reports whether e may give another value for the same row later.
func changesOverTime(e expr.Expr) bool {
	found := expr.HasSubquery(e) || plan.Volatile(e)
	expr.Walk(e, func(e expr.Expr) bool {
		c, ok := e.(*expr.Call)
		found = found || ok && len(c.Args) == 0 && c.Func.Volat != expr.Immutable
		return !found
	})
	return found
}

// groupsByKey reports whether an Aggregate groups a relation by its key alone, so that an updated row stays in its group.
func groupsByKey(agg *plan.Aggregate) bool {
	scan, ok := agg.Input.(*plan.Scan)
	return ok && !slices.ContainsFunc(agg.Groups, func(e expr.Expr) bool {
		return changesOverTime(e) || !readsOnlyColumns(e, func(i int) bool { return slices.Contains(scan.Relation.Key, i) })
	})
}
