package plan

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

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

// Raise returns e as it reads from by query levels further in.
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

// Identity are all columns of an operator.
func Identity(n Node) []expr.Expr {
	out := make([]expr.Expr, len(n.Columns()))
	for i := range out {
		out[i] = ColumnAt(n, i)
	}
	return out
}

// Lower returns an expression of a subquery as it reads one query level further out.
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

// DropLevel takes away the query level at distance 1 around n, to whose row n must not refer: columns that reach
// further out reach one level less.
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
