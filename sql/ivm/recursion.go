package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles WITH RECURSIVE as a loop in the circuit, which maintains the result incrementally. A query that is refused here as
// unsupported is run again as a whole after each change instead.

// checkRecursion refuses a recursive query that must not be computed by a loop in the circuit. A loop computes all rows, whereas the row
// executor can stop reading a recursion that has no end. UNION is also refused for types whose equal values may have different bytes.
func (c *compiler) checkRecursion(b *plan.Binding) error {
	joins := false
	visitNodes(b.Recursive, func(n plan.Node) {
		s, ok := n.(*plan.Scan)
		joins = joins || ok && s.Relation != clock
	})
	switch {
	case !joins:
		return unsupported("a recursion whose step reads no relation")
	case c.stopsEarly:
		return unsupported("a recursion under LIMIT")
	case !b.UnionAll && slices.ContainsFunc(b.Cols, func(c plan.Column) bool { return !hasByteEquality(c.Type) }):
		return unsupported("a recursive UNION of values that are equal in several spellings")
	}
	return nil
}

// hasUnsortedLimit reports whether a plan has a LIMIT without ORDER BY, which may stop reading its input before the end.
func hasUnsortedLimit(node plan.Node) (found bool) {
	visitNodes(node, func(n plan.Node) {
		if l, ok := n.(*plan.Limit); ok {
			_, order := sortedInput(l.Input)
			found = found || len(order) == 0
		}
	})
	return found
}

// recursion compiles a recursive query as a loop.
func (c *compiler) recursion(b *plan.Binding) (*nodeOutput, error) {
	if err := c.checkRecursion(b); err != nil {
		return nil, err
	}
	base, err := c.compileTerm(b.Query, b.Cols)
	if err != nil {
		return nil, err
	}
	rows := &nodeOutput{columnIndex: map[int]int{}, types: base.types, schema: base.schema}
	for i := range b.Cols {
		rows.columnIndex[i] = i
	}
	var head processors.Operator = op.Union{}
	label := "rows of the recursion"
	if !b.UnionAll {
		label = "distinct " + label
		if head, err = op.NewDerivations(base.schema); err != nil {
			return nil, err
		}
	}
	// While the recursive term is compiled, its reference to the query reads the head of the loop. Later references read the loop's result.
	rows.wire = c.graph.Head(head, label)
	c.bindings[b] = rows
	derived, err := c.compileTerm(b.Recursive, b.Cols)
	if err != nil {
		return nil, err
	}
	result, isLinear := *rows, false
	result.wire, isLinear = c.graph.EndLoop(rows.wire, base.wire, derived.wire, "recursion")
	if !isLinear || !derived.schema.Equal(base.schema) {
		return nil, unsupported("a recursion whose step does more than join, filter and compute its rows")
	}
	c.bindings[b] = &result
	return &result, nil
}

// compileTerm compiles one term of a recursive query, with the columns of that query.
func (c *compiler) compileTerm(n plan.Node, cols []plan.Column) (*nodeOutput, error) {
	s, err := c.compile(n, allColumns(n))
	if err != nil {
		return nil, err
	}
	exprs, names := make([]expr.Expr, len(cols)), make([]string, len(cols))
	for i, col := range cols {
		exprs[i], names[i] = withType(s.column(s.columnIndex[i]), col.Type), col.Name
	}
	return c.project(s, exprs, names)
}
