package plan

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// A query level is a subquery, or the right side of a lateral join. An expr.Column of Depth 0 reads the input row of its own operator,
// Depth 1 reads the row of the query level around it, and so on. This file renumbers columns when an expression moves to another input or
// level.

// RewriteDeep rewrites an expression, the plans of subqueries in it included: f gets every expression bottom up with the number
// of query levels between e and it.
func RewriteDeep(e expr.Expr, f func(e expr.Expr, depth int) expr.Expr) expr.Expr {
	return newRewriter(func(e expr.Expr, depth int) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr { return f(e, depth) })
	}, nil).expression(e, 0)
}

// Substitute puts f's result in the place of every column of e's own input row (Depth 0), also where subqueries refer to
// it. f's results are over the new input row.
func Substitute(e expr.Expr, f func(c *expr.Column) expr.Expr) expr.Expr {
	return RewriteDeep(e, func(e expr.Expr, depth int) expr.Expr {
		c, ok := e.(*expr.Column)
		if !ok || c.Depth != depth {
			return e
		}
		own := *c
		own.Depth = 0
		return Raise(f(&own), depth)
	})
}

// Raise adjusts e for a move into a subquery that is nested by levels deeper, so that it reads the same columns from there.
func Raise(e expr.Expr, by int) expr.Expr {
	if by == 0 {
		return e
	}
	return RewriteDeep(e, func(e expr.Expr, depth int) expr.Expr {
		if c, ok := e.(*expr.Column); ok && c.Depth >= depth {
			r := *c
			r.Depth += by
			return &r
		}
		return e
	})
}

// Shift moves the columns of e's own input row by a number of places.
func Shift(e expr.Expr, by int) expr.Expr {
	if by == 0 || e == nil {
		return e
	}
	return Substitute(e, func(c *expr.Column) expr.Expr {
		c.Index += by
		return c
	})
}

// EachColumn calls visit for every column of e's own input row, also where subqueries refer to it.
func EachColumn(e expr.Expr, visit func(c *expr.Column)) {
	if e == nil {
		return
	}
	WalkExpr(e, 0, func(e expr.Expr, depth int) {
		if c, ok := e.(*expr.Column); ok && c.Depth == depth {
			visit(c)
		}
	})
}

// ColumnAt is column i of an operator's output.
func ColumnAt(n Node, i int) *expr.Column {
	c := n.Columns()[i]
	name := c.Name
	if s, ok := n.(*Scan); ok && s.Alias != "" {
		name = s.Alias + "." + name
	}
	return &expr.Column{Index: i, Typ: c.Type, Name: name}
}

// Identity returns a column expression for each output column of an operator, in order.
func Identity(n Node) []expr.Expr {
	out := make([]expr.Expr, len(n.Columns()))
	for i := range out {
		out[i] = ColumnAt(n, i)
	}
	return out
}

// Lower adjusts an expression of a subquery for a move one query level outwards: its references to surrounding rows lose one level.
func Lower(e expr.Expr) expr.Expr {
	return RewriteDeep(e, func(e expr.Expr, depth int) expr.Expr {
		if c, ok := e.(*expr.Column); ok && c.Depth > depth {
			r := *c
			r.Depth--
			return &r
		}
		return e
	})
}

// DropLevel adjusts a subquery's plan for a move one query level outwards: its references to surrounding rows lose one level. n must not
// read the row directly around it.
func DropLevel(n Node) Node {
	return RewriteExprs(n, func(e expr.Expr, depth int) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			if c, ok := e.(*expr.Column); ok && c.Depth > depth {
				d := *c
				d.Depth--
				return &d
			}
			return e
		})
	})
}

// WithColumn returns an operator's columns and one more.
func WithColumn(n Node, name string, t row.Type) Output {
	return Output{append(slices.Clone(n.Columns()), Column{Name: name, Type: t})}
}
