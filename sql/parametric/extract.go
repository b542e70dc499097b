package parametric

import (
	"cmp"
	"encoding/hex"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// Query is a plan whose parameters are the arguments of a subscriber.
type Query struct {
	// Plan has the query's columns, and then one column for each key of Order.
	Plan  plan.Node
	Order []plan.SortKey
	// ByArrival says that the query has no ORDER BY, and that Order is that of the events of a keyed stream.
	ByArrival bool
	Types     []row.Type // of the arguments
}

// ofSubscriber are the functions whose result stays the same until the roles or the catalog change.
var ofSubscriber = []string{"current_user", "session_user", "current_setting", "current_database", "current_schema", "pg_has_role"}

// OfSubscriber reports whether the result of a built-in function stays the same for a subscriber until the roles or the catalog change.
func OfSubscriber(f *expr.Func) bool { return slices.Contains(ofSubscriber, f.Name) }

// Extract splits a bound query into a Query and the arguments that it has in a session's context. With ordered, the plan also computes the keys of
// the query's own ORDER BY. Errors are those of computing an argument.
func Extract(n plan.Node, ordered bool, ctx *expr.Ctx) (*Query, row.Row, error) {
	q := &Query{}
	if ordered {
		n, q.Order = WithSortKeys(n)
	} else if events, order := withEventOrder(n); order != nil {
		n, q.ByArrival = project(events, slices.Concat(plan.Identity(n), order)...), true
		for _, e := range order {
			q.Order = append(q.Order, plan.SortKey{Expr: e})
		}
	}
	return q.extract(n, ctx)
}

// ExtractUnordered is Extract for a Query without an Order.
func ExtractUnordered(n plan.Node, ctx *expr.Ctx) (*Query, row.Row, error) {
	return new(Query).extract(n, ctx)
}

func (q *Query) extract(n plan.Node, ctx *expr.Ctx) (*Query, row.Row, error) {
	x := &extractor{ctx: ctx}
	n = plan.RewriteExprs(n, func(e expr.Expr, _ int) expr.Expr { return expr.Rewrite(e, unwrapScalar) })
	q.Plan = plan.Rewrite(n, func(n plan.Node) plan.Node {
		_, inline := n.(*plan.Limit) // The count of a LIMIT decides the shape of a circuit, so it becomes a constant.
		return n.MapExprs(func(e expr.Expr) expr.Expr {
			return expr.RewriteDown(e, func(e expr.Expr) (expr.Expr, bool) {
				if !isArgument(e) {
					return nil, false
				} else if inline {
					return &expr.Const{Value: x.compute(e), Typ: e.Type()}, true
				}
				return x.parameter(e), true
			})
		})
	})
	for _, e := range x.exprs {
		q.Types = append(q.Types, e.Type())
	}
	return q, x.values, x.err
}

// With returns the query for one set of arguments, as constants. Its circuit keeps only the rows that those arguments select.
func (q Query) With(arguments row.Row) *Query {
	q.Plan = plan.RewriteExprs(q.Plan, func(e expr.Expr, _ int) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			if p, ok := e.(*expr.Param); ok {
				return &expr.Const{Value: arguments[p.N-1], Typ: p.Typ}
			}
			return e
		})
	})
	return &q
}

// extractor collects the expressions that become parameters, and their values for one subscriber. err is the first error of computing a
// value.
type extractor struct {
	ctx    *expr.Ctx
	exprs  []expr.Expr
	values row.Row
	err    error
}

func (x *extractor) compute(e expr.Expr) (v row.Value) {
	f, err := expr.Compile(e)
	if err == nil {
		v, err = f(x.ctx, nil)
	}
	x.err = cmp.Or(x.err, err)
	return v
}

func (x *extractor) parameter(e expr.Expr) expr.Expr {
	i := slices.IndexFunc(x.exprs, func(other expr.Expr) bool { return expr.Equal(e, other) })
	if i < 0 {
		i = len(x.exprs)
		x.exprs = append(x.exprs, e)
		x.values = append(x.values, x.compute(e))
	}
	return &expr.Param{N: i + 1, Typ: e.Type()}
}

// isArgument reports whether an expression depends on the subscriber and on nothing else.
func isArgument(e expr.Expr) bool {
	depends, fixed := dependence(e)
	return depends && fixed
}

// Fixed reports whether an expression is a constant or an argument.
func Fixed(e expr.Expr) bool {
	_, fixed := dependence(e)
	return fixed
}

// dependence reports whether an expression depends on the subscriber, and whether it depends on nothing else.
func dependence(e expr.Expr) (depends, fixed bool) {
	fixed = true
	expr.Walk(e, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *expr.Param:
			depends = true
		case *expr.Call:
			if OfSubscriber(e.Func) {
				depends = true
			} else {
				fixed = fixed && e.Func.Volat == expr.Immutable && e.Func.Repeatable()
			}
			fixed = fixed && e.Func.Kind == expr.ScalarFunc
		case *expr.Const, *expr.Cast, *expr.And, *expr.Or, *expr.Not, *expr.IsNull, *expr.Coalesce, *expr.NullIf, *expr.Case, *expr.Array, *expr.AnyAll, *expr.MinMax:
		default:
			fixed = false
		}
		return fixed
	})
	return depends, fixed
}

// unwrapScalar replaces (SELECT argument), a common idiom of policies, by the argument.
func unwrapScalar(e expr.Expr) expr.Expr {
	if s, ok := e.(*expr.Subquery); ok && s.Kind == expr.Scalar {
		if p, ok := s.Plan.(*plan.Project); ok && len(p.Exprs) == 1 && isArgument(p.Exprs[0]) {
			if from, ok := p.Input.(*plan.Values); ok && len(from.Rows) == 1 {
				return p.Exprs[0]
			}
		}
	}
	return e
}

// WithSortKeys appends the keys of a plan's order to its columns.
func WithSortKeys(n plan.Node) (plan.Node, []plan.SortKey) {
	if w, ok := n.(*plan.With); ok {
		body, keys := WithSortKeys(w.Body)
		return &plan.With{Bindings: w.Bindings, Body: body}, keys
	}
	rows, keys := orderOf(n)
	return project(rows, slices.Concat(plan.Identity(n), plan.SortExprs(keys))...), keys
}

// SortText encodes a row's values of the sort keys as a text, so that two such texts compare by their bytes as the rows do.
func SortText(order []plan.SortKey, values row.Row) string {
	var sort []byte
	for i, k := range order {
		sort = row.CurrentSort.AppendOrderKey(sort, k.Expr.Type(), values[i], k.Desc, k.NullsFirst)
	}
	return hex.EncodeToString(sort)
}

// orderOf splits a plan into its rows and the keys that they are sorted by, which are nil without an order. The rows may have further
// columns for the keys.
func orderOf(n plan.Node) (plan.Node, []plan.SortKey) {
	sorted := optimize.Resorted(n)
	if sorted == n {
		return n, nil
	}
	if p, ok := sorted.(*plan.Project); ok {
		sorted = p.Input
	}
	return sorted.Inputs()[0], sorted.(*plan.Sort).Keys
}

func project(in plan.Node, exprs ...expr.Expr) *plan.Project {
	p := &plan.Project{Input: in, Exprs: exprs}
	for _, e := range exprs {
		p.Cols = append(p.Cols, plan.Column{Type: e.Type()})
	}
	return p
}
