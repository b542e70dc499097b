package plan

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// EachNode visits all operators, those of subqueries in expressions and of bindings too.
func EachNode(n Node, visit func(Node)) {
	Walk(n, func(n Node) bool {
		visit(n)
		for _, e := range Exprs(n) {
			expr.Walk(e, func(e expr.Expr) bool {
				if s, ok := e.(*expr.Subquery); ok {
					EachNode(s.Plan.(Node), visit)
				}
				return true
			})
		}
		return true
	})
}

// CountReads counts the scans of a binding, in subqueries too.
func CountReads(n Node, b *Binding) int {
	count := 0
	EachNode(n, func(n Node) {
		if s, ok := n.(*CTEScan); ok && s.Binding == b {
			count++
		}
	})
	return count
}

// Reaches reports whether a plan reads the row of a surrounding query. distance is 1 for the query directly around it.
func Reaches(n Node, distance int) bool {
	found := false
	WalkAll(n, func(e expr.Expr, depth int) {
		if c, ok := e.(*expr.Column); ok && c.Depth == depth+distance {
			found = true
		}
	})
	return found
}

// Volatile reports whether an expression calls a volatile function, in subqueries too.
func Volatile(e expr.Expr) bool {
	found := false
	WalkExpr(e, 0, func(e expr.Expr, _ int) {
		c, ok := e.(*expr.Call)
		found = found || ok && c.Func.Volat == expr.Volatile
	})
	return found
}

// ReadsFrom reports whether one of the expressions reads a column whose index is at least place. With 0, any column of the input counts.
func ReadsFrom(place int, es []expr.Expr) (found bool) {
	for _, e := range es {
		EachColumn(e, func(c *expr.Column) { found = found || c.Index >= place })
	}
	return found
}

// SortExprs returns the expressions of an order.
func SortExprs(keys []SortKey) []expr.Expr {
	out := make([]expr.Expr, len(keys))
	for i, k := range keys {
		out[i] = k.Expr
	}
	return out
}

// Modifies reports whether a query writes, in its WITH.
func Modifies(n Node) bool {
	w, ok := n.(*With)
	if !ok {
		return false
	}
	for _, b := range w.Bindings {
		if b.Modify != nil {
			return true
		}
	}
	return false
}

// HasSubquery reports whether an operator's own expressions have a subquery.
func HasSubquery(n Node) bool { return slices.ContainsFunc(Exprs(n), expr.HasSubquery) }

// Placeholder is an expression that the binder puts in the place of a call until the call's operator exists.
type Placeholder interface {
	expr.Expr
	// Same reports whether other is a placeholder of an equal call.
	Same(other expr.Expr) bool
}

// Same is expr.Equal that also compares placeholders.
func Same(a, b expr.Expr) bool {
	if p, ok := a.(Placeholder); ok {
		return p.Same(b)
	}
	return expr.Equal(a, b)
}

// SameKeys reports whether two orders are equal.
func SameKeys(a, b []SortKey) bool {
	return slices.EqualFunc(a, b, func(x, y SortKey) bool {
		return x.Desc == y.Desc && x.NullsFirst == y.NullsFirst && Same(x.Expr, y.Expr)
	})
}

// SameCall reports whether two aggregate calls are equal.
func SameCall(a, b *AggregateCall) bool {
	if a == b {
		return true
	}
	sameFunction := a.Func == b.Func && a.Distinct == b.Distinct && a.Star == b.Star && a.Typ == b.Typ
	return sameFunction &&
		slices.EqualFunc(a.Args, b.Args, Same) &&
		Same(a.Filter, b.Filter) &&
		SameKeys(a.OrderBy, b.OrderBy) &&
		slices.EqualFunc(a.Direct, b.Direct, Same)
}

// InputOrder is the order in which an aggregate takes its rows. One that lists DISTINCT values lists them in ascending order, as in
// PostgreSQL, unless it names another.
func (c *AggregateCall) InputOrder() []SortKey {
	if !c.Distinct || len(c.OrderBy) > 0 {
		return c.OrderBy
	}
	mayListValues := strings.HasSuffix(c.Func.Name, "_agg") || c.Func.Routine != nil
	if !mayListValues {
		return c.OrderBy
	}
	keys := make([]SortKey, len(c.Args))
	for i, e := range c.Args {
		keys[i].Expr = e
	}
	return keys
}

// Conditions are all conditions of a join over the columns of both sides, its keys among them.
func (j *Join) Conditions() []expr.Expr {
	width := len(j.Left.Columns())
	var out []expr.Expr
	for i, l := range j.LeftKeys {
		out = append(out, &expr.Call{Func: j.Eq[i], Args: []expr.Expr{l, Shift(j.RightKeys[i], width)}, Typ: row.T(row.Bool)})
	}
	return append(out, expr.Conjuncts(j.Cond)...)
}

// HasEffects reports whether an expression calls a function with effects, in subqueries too.
func HasEffects(e expr.Expr) (found bool) {
	WalkExpr(e, 0, func(e expr.Expr, _ int) {
		c, ok := e.(*expr.Call)
		found = found || ok && c.Func.HasEffects()
	})
	return found
}
