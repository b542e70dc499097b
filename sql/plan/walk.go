package plan

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
)

// Walk calls visit for n and the operators below it, parents first; visit returns false to leave out a branch. Queries of
// WITH bindings are entered, subqueries inside expressions are not.
func Walk(n Node, visit func(Node) bool) {
	if n == nil || !visit(n) {
		return
	}
	if w, ok := n.(*With); ok {
		for _, b := range w.Bindings {
			walkBinding(b, visit)
		}
	}
	for _, in := range n.Inputs() {
		Walk(in, visit)
	}
}

func walkBinding(b *Binding, visit func(Node) bool) {
	if b.Query != nil {
		Walk(b.Query, visit)
	}
	if b.Recursive != nil {
		Walk(b.Recursive, visit)
	}
}

// Exprs are the expressions that operator n itself evaluates, in a fixed order.
func Exprs(n Node) []expr.Expr {
	var out []expr.Expr
	n.MapExprs(func(e expr.Expr) expr.Expr {
		out = append(out, e)
		return e
	})
	return out
}

// WalkAll calls visit for every expression of n and of the operators below it, entering the plans of subqueries too.
// depth is the number of query levels between n and the expression: a Column of Depth depth+k in it is one of Depth k at n.
func WalkAll(n Node, visit func(e expr.Expr, depth int)) { walkAll(n, 0, visit) }

func walkAll(n Node, depth int, visit func(expr.Expr, int)) {
	if n == nil {
		return
	}
	if w, ok := n.(*With); ok {
		for _, b := range w.Bindings {
			walkAll(b.Query, depth, visit)
			walkAll(b.Recursive, depth, visit)
		}
	}
	for _, e := range Exprs(n) {
		WalkExpr(e, depth, visit)
	}
	for i, in := range n.Inputs() {
		walkAll(in, depth+InputLevel(n, i), visit)
	}
}

// WalkExpr calls visit for e and all its parts, also in the plans of subqueries. depth grows by one with each query level.
func WalkExpr(e expr.Expr, depth int, visit func(expr.Expr, int)) {
	expr.Walk(e, func(e expr.Expr) bool {
		visit(e, depth)
		if s, ok := e.(*expr.Subquery); ok {
			walkAll(s.Plan.(Node), depth+1, visit)
		}
		return true
	})
}

// InputLevel is 1 for the right input of a lateral join, whose Depth 1 is the left side's row.
func InputLevel(n Node, input int) int {
	if j, ok := n.(*Join); ok && j.Lateral && input == 1 {
		return 1
	}
	return 0
}

// Rewrite rebuilds a plan bottom up: f gets each operator with its inputs already rewritten, and returns its replacement. The plan given is
// not changed; bindings are rewritten in copies that the CTEScans below point to.
func Rewrite(n Node, f func(Node) Node) Node { return newRewriter(nil, f).node(n, 0) }

// RewriteExprs returns a plan with f applied to every root expression of its operators, subqueries' plans included; depth is as in
// WalkAll. f is called for an expression after the plans of the subqueries in it.
func RewriteExprs(n Node, f func(e expr.Expr, depth int) expr.Expr) Node {
	return newRewriter(f, nil).node(n, 0)
}

// RewriteOwnExprs is RewriteExprs without entering the plans of subqueries. It changes the plan's bindings in place.
func RewriteOwnExprs(n Node, f func(e expr.Expr, depth int) expr.Expr) Node {
	return (&rewriter{expr: f, flat: true}).node(n, 0)
}

// RewriteInPlace is Rewrite that passes f the number of query levels around each operator. It changes the plan's bindings in place.
func RewriteInPlace(n Node, f func(n Node, depth int) Node) Node {
	return (&rewriter{place: f, keep: true}).node(n, 0)
}

// rewriter rebuilds plans; either function may be nil.
type rewriter struct {
	expr func(expr.Expr, int) expr.Expr
	op   func(Node) Node
	// place, when not nil, is called after op with the number of query levels around.
	place    func(n Node, depth int) Node
	bindings map[*Binding]*Binding
	// flat leaves the plans of subqueries alone; keep changes bindings in place.
	flat, keep bool
}

func newRewriter(e func(expr.Expr, int) expr.Expr, op func(Node) Node) *rewriter {
	return &rewriter{expr: e, op: op, bindings: map[*Binding]*Binding{}}
}

func (r *rewriter) node(n Node, depth int) Node {
	if n == nil {
		return nil
	}
	if w, ok := n.(*With); ok {
		c := *w
		c.Bindings = make([]*Binding, len(w.Bindings))
		for i, b := range w.Bindings {
			c.Bindings[i] = r.binding(b, depth)
		}
		n = &c
	}
	if s, ok := n.(*CTEScan); ok {
		if b := r.bindings[s.Binding]; b != nil {
			c := *s
			c.Binding = b
			n = &c
		}
	}
	inputs := n.Inputs()
	rebuilt := make([]Node, len(inputs))
	changed := false
	for i, in := range inputs {
		rebuilt[i] = r.node(in, depth+InputLevel(n, i))
		changed = changed || rebuilt[i] != in
	}
	if changed {
		n = n.WithInputs(rebuilt)
	}
	n = n.MapExprs(func(e expr.Expr) expr.Expr { return r.expression(e, depth) })
	if r.op != nil {
		n = r.op(n)
	}
	if r.place != nil {
		n = r.place(n, depth)
	}
	return n
}

func (r *rewriter) binding(b *Binding, depth int) *Binding {
	if r.keep || r.flat {
		b.Query, b.Recursive = r.node(b.Query, depth), r.node(b.Recursive, depth)
		return b
	}
	c := *b
	r.bindings[b] = &c
	c.Query, c.Recursive = r.node(b.Query, depth), r.node(b.Recursive, depth)
	return &c
}

// expression rewrites one root expression: first the plans of its subqueries.
func (r *rewriter) expression(e expr.Expr, depth int) expr.Expr {
	if e == nil {
		return nil
	}
	e = expr.Rewrite(e, func(e expr.Expr) expr.Expr {
		s, ok := e.(*expr.Subquery)
		if !ok || r.flat {
			return e
		}
		p := r.node(s.Plan.(Node), depth+1)
		if p == s.Plan {
			return e
		}
		c := *s
		c.Plan = p
		return &c
	})
	if r.expr != nil {
		e = r.expr(e, depth)
	}
	return e
}

// exprMapper applies f and remembers whether anything changed.
type exprMapper struct {
	f       func(expr.Expr) expr.Expr
	changed bool
}

func (m *exprMapper) one(e expr.Expr) expr.Expr {
	if e == nil {
		return nil
	}
	n := m.f(e)
	m.changed = m.changed || n != e
	return n
}

func (m *exprMapper) list(es []expr.Expr) []expr.Expr {
	es = slices.Clone(es)
	for i := range es {
		es[i] = m.one(es[i])
	}
	return es
}

func (m *exprMapper) keys(ks []SortKey) []SortKey {
	ks = slices.Clone(ks)
	for i := range ks {
		ks[i].Expr = m.one(ks[i].Expr)
	}
	return ks
}

func changedTo[N Node](m *exprMapper, n, c N) Node {
	if m.changed {
		return c
	}
	return n
}

// Outer reports whether a plan has a column that reaches out of it: its value depends on a surrounding query's row. It may
// do so by way of a WITH query that is bound outside.
func Outer(n Node) bool { return outer(n, map[*Binding]bool{}) }

// outer looks into bindings that are not seen yet.
func outer(n Node, seen map[*Binding]bool) bool {
	found := false
	WalkAll(n, func(e expr.Expr, depth int) {
		if c, ok := e.(*expr.Column); ok && c.Depth > depth {
			found = true
		}
	})
	if found {
		return true
	}
	EachNode(n, func(n Node) {
		if w, ok := n.(*With); ok {
			for _, b := range w.Bindings {
				seen[b] = true
			}
		}
	})
	EachNode(n, func(n Node) {
		s, ok := n.(*CTEScan)
		if !ok || seen[s.Binding] {
			return
		}
		seen[s.Binding] = true
		for _, q := range []Node{s.Binding.Query, s.Binding.Recursive} {
			found = found || q != nil && outer(q, seen)
		}
	})
	return found
}

func (m *exprMapper) window(c *WindowCall) {
	c.Args, c.Filter, c.PartitionBy, c.OrderBy = m.list(c.Args), m.one(c.Filter), m.list(c.PartitionBy), m.keys(c.OrderBy)
	c.Frame.Start.Offset, c.Frame.End.Offset = m.one(c.Frame.Start.Offset), m.one(c.Frame.End.Offset)
}

// MapWindow returns a copy of a call with f applied to its expressions.
func MapWindow(c *WindowCall, f func(expr.Expr) expr.Expr) *WindowCall {
	out := *c
	(&exprMapper{f: f}).window(&out)
	return &out
}
