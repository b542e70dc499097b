package plan

import (
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// partial is the state behind a column: catalog.Partial with expressions for its columns.
type partial struct {
	method  string
	growing bool
	state   []expr.Expr
}

// partialOf is the state that an operator itself has behind a column: over a Scan's columns, or over a Project's input.
func partialOf(n Node, column int) *partial {
	switch n := n.(type) {
	case *Project:
		return n.partials[column]
	case *Scan:
		if stored := n.Relation.Columns[column].Partial; stored != nil {
			p := &partial{method: stored.Method, growing: stored.Growing}
			for _, i := range stored.Columns {
				p.state = append(p.state, identity(n)[i])
			}
			return p
		}
	}
	return nil
}

// traced follows a column down to the operator for which find has an answer, and brings the answer's expressions up. It gives n
// with the columns that they need behind its own, and the answer over those columns. The Node is nil when an operator on the way
// cannot pass more columns; the answer is nil when there is none.
func traced(n Node, column int, find func(Node, int) *partial) (Node, *partial) {
	var p *partial
	switch n := n.(type) {
	case *Scan:
		return n, find(n, column)
	case *Project:
		return tracedProject(n, column, find)
	case *Join:
		return tracedJoin(n, column, find)
	case *Filter, *Limit, *Secured, *Sort, *With:
		var in Node
		if in, p = traced(n.Inputs()[0], column, find); in != nil && p != nil {
			_, sorts := n.(*Sort)
			return WithInputs(n, []Node{in}), &partial{p.method, p.growing && sorts, p.state}
		}
	case *CTEScan:
		if n.Binding.Recursive == nil {
			_, p = traced(n.Binding.Query, column, find)
		}
	case *Distinct, *SetOperation, *Window:
		if in := n.Inputs()[0]; column < len(in.Columns()) {
			_, p = traced(in, column, find)
		}
	}
	return nil, p
}

func tracedProject(n *Project, column int, find func(Node, int) *partial) (Node, *partial) {
	wide := *n
	p := find(n, column)
	if c, ok := n.Exprs[column].(*expr.Column); p == nil && ok && c.Depth == 0 {
		wide.Input, p = traced(n.Input, c.Index, find)
	}
	if p == nil || wide.Input == nil {
		return nil, p
	}
	up := &partial{method: p.method, growing: p.growing}
	for _, e := range p.state {
		at := slices.IndexFunc(wide.Exprs, func(have expr.Expr) bool { return same(have, e) })
		if at < 0 {
			at, wide.bounds = len(wide.Exprs), false
			wide.Output = oneMore(&wide, fmt.Sprintf("partial state %d", at), e.Type())
			wide.Exprs = append(slices.Clip(wide.Exprs), e)
		}
		up.state = append(up.state, identity(&wide)[at])
	}
	return &wide, up
}

// tracedJoin passes the columns that a side has already.
func tracedJoin(n *Join, column int, find func(Node, int) *partial) (Node, *partial) {
	side, first := n.Left, 0
	if width := len(side.Columns()); column >= width {
		side, first = n.Right, width
	}
	in, p := traced(side, column-first, find)
	if in == nil || p == nil || len(in.Columns()) > len(side.Columns()) {
		return nil, p
	}
	up := &partial{method: p.method}
	for _, e := range p.state {
		up.state = append(up.state, identity(n)[first+e.(*expr.Column).Index])
	}
	return n, up
}

// WithPartials gives the query of a materialized view as the view stores it: the partial states behind its columns follow them.
func WithPartials(query Node) Node {
	n, _ := withPartials(query)
	return n
}

func withPartials(n Node) (Node, map[int]*partial) {
	found := map[int]*partial{}
	for i := range n.Columns() {
		if wide, p := traced(n, i, partialOf); wide != nil && p != nil {
			n, found[i] = wide, p
		}
	}
	return n, found
}

// storePartials gives a new materialized view the hidden columns of WithPartials, and gives that query.
func storePartials(rel *catalog.Relation, query Node) Node {
	n, found := withPartials(query)
	for _, c := range n.Columns()[len(rel.Columns):] {
		rel.Columns = append(rel.Columns, catalog.Column{Name: c.Name, Type: c.Type, Hidden: true})
	}
	for i, p := range found {
		stored := &catalog.Partial{Method: p.method, Growing: p.growing}
		for _, e := range p.state {
			stored.Columns = append(stored.Columns, e.(*expr.Column).Index)
		}
		rel.Columns[i].Partial = stored
	}
	return n
}

// onlyGrows reports whether no row ever leaves the result of n.
func onlyGrows(n Node) bool {
	switch n := n.(type) {
	case *Scan:
		return n.Relation.Kind == catalog.Stream
	case *Filter, *Project:
		return !slices.ContainsFunc(Exprs(n), changing) && onlyGrows(n.Inputs()[0])
	}
	return false
}

// changing reports whether e may give another value for the same row later.
func changing(e expr.Expr) bool {
	found := hasSubquery(e) || volatile(e)
	expr.Walk(e, func(e expr.Expr) bool {
		c, ok := e.(*expr.Call)
		found = found || ok && len(c.Args) == 0 && c.Func.Volat != expr.Immutable
		return !found
	})
	return found
}

// groupsByKey reports whether an Aggregate groups a relation by its key alone, so that an updated row stays in its group.
func groupsByKey(agg *Aggregate) bool {
	scan, ok := agg.Input.(*Scan)
	return ok && !slices.ContainsFunc(agg.Groups, func(e expr.Expr) bool {
		return changing(e) || !over(e, func(i int) bool { return slices.Contains(scan.Relation.Key, i) })
	})
}
