package optimize

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// Optimize returns a plan of the same columns and rows that takes less work: WITH queries that are read once are inlined, conditions are
// pushed down as far as possible, joins have their keys, subqueries that ask for existence are joins. The plan given is not changed.
func Optimize(n plan.Node) plan.Node {
	optimized, _ := optimizeBoth(context.Background(), n)
	return optimized
}

// OptimizeBoth is Optimize with a second result, in which the scalar subqueries of conditions are still correlated.
// That form suits an executor that computes a subquery only for the outer rows that it needs. Without scalar
// subqueries both results are the same plan. OptimizeBoth fails only when ctx ends.
func OptimizeBoth(ctx context.Context, n plan.Node) (optimized, correlated plan.Node, err error) {
	err = plan.Cancelable(func() { optimized, correlated = optimizeBoth(ctx, n) })
	return optimized, correlated, err
}

func optimizeBoth(ctx context.Context, n plan.Node) (optimized, correlated plan.Node) {
	out := plan.Rewrite(n, func(n plan.Node) plan.Node { return inline(ctx, n) })
	out = plan.RewriteExprs(out, func(e expr.Expr, _ int) expr.Expr { return expr.Fold(e) })
	out = plan.Rewrite(out, joinExistenceTests)
	out = finish(ctx, out, n.Columns())
	inCondition := false
	optimized = plan.Rewrite(out, func(n plan.Node) plan.Node {
		plan.StopIfCanceled(ctx)
		joined := joinScans(n)
		switch n.(type) {
		case *plan.Filter, *plan.Join:
			inCondition = inCondition || joined != n
		}
		return joined
	})
	if optimized != out {
		optimized = finish(ctx, optimized, n.Columns())
	}
	if inCondition {
		return optimized, out
	}
	return optimized, optimized
}

// finish moves conditions down in a rewritten plan, and restores the plan's original columns.
func finish(ctx context.Context, n plan.Node, cols []plan.Column) plan.Node {
	n = markCorrelated(plan.Rewrite(optimizePlan(ctx, n), simplify))
	if !slices.Equal(n.Columns(), cols) {
		n = renameColumns(n, cols)
	}
	return n
}

// renameColumns returns the plan with the names and origins of cols.
func renameColumns(n plan.Node, cols []plan.Column) plan.Node {
	if p, ok := n.(*plan.Project); ok {
		c := *p
		c.Cols = cols
		return &c
	}
	return &plan.Project{Output: plan.Output{Cols: cols}, Input: n, Exprs: plan.Identity(n)}
}

// optimizePlan moves conditions down in a plan and in the plans of its subqueries. It changes bindings in place,
// because the plan is Optimize's own copy.
func optimizePlan(ctx context.Context, n plan.Node) plan.Node {
	return plan.RewriteOwnExprs(push(ctx, n, nil), func(e expr.Expr, _ int) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			s, ok := e.(*expr.Subquery)
			if !ok {
				return e
			}
			c := *s
			c.Plan = optimizePlan(ctx, s.Plan.(plan.Node))
			return &c
		})
	})
}

// markCorrelated recomputes which subqueries depend on the rows around them: an inlined WITH query may have brought such a dependency along.
func markCorrelated(n plan.Node) plan.Node {
	return plan.RewriteExprs(n, func(e expr.Expr, _ int) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			s, ok := e.(*expr.Subquery)
			if !ok {
				return e
			}
			if outer := plan.Outer(s.Plan.(plan.Node)); outer != s.Correlated {
				c := *s
				c.Correlated = outer
				return &c
			}
			return e
		})
	})
}

// inline replaces the only read of a WITH query by the query itself, if running the query there changes no result. It
// drops the WITH queries that are never read.
func inline(ctx context.Context, n plan.Node) plan.Node {
	w, ok := n.(*plan.With)
	if !ok {
		return n
	}
	kept := []*plan.Binding{}
	for i, b := range w.Bindings {
		plan.StopIfCanceled(ctx)
		reads := plan.CountReads(w.Body, b)
		for _, later := range w.Bindings[i+1:] {
			reads += plan.CountReads(later.Query, b) + plan.CountReads(later.Recursive, b)
			if later.Modify != nil {
				reads += 2 // the statement may read b where this walk cannot see the read
			}
		}
		switch {
		case b.Modify != nil, b.Recursive != nil && reads > 0, b.Materialized && reads > 0, reads > 1:
			kept = append(kept, b)
		case reads == 1 && (callsVolatile(b.Query) || locks(b.Query)):
			kept = append(kept, b)
		case reads == 1:
			w.Body = replaceReads(w.Body, b)
			for _, later := range w.Bindings[i+1:] {
				later.Query, later.Recursive = replaceReads(later.Query, b), replaceReads(later.Recursive, b)
			}
		}
	}
	if len(kept) == 0 {
		return w.Body
	}
	return &plan.With{Bindings: kept, Body: w.Body}
}

// replaceReads replaces the scans of a WITH query by the query itself. It may change n in place, because n is Optimize's own copy.
func replaceReads(n plan.Node, b *plan.Binding) plan.Node {
	if n == nil || plan.CountReads(n, b) == 0 {
		return n
	}
	return plan.RewriteInPlace(n, func(n plan.Node, depth int) plan.Node {
		if s, ok := n.(*plan.CTEScan); ok && s.Binding == b {
			return renameColumns(raiseLevel(b.Query, depth), s.Cols)
		}
		return n
	})
}

// raiseLevel adjusts a plan's outer references for a move of the plan into a subquery that is nested by levels deeper.
func raiseLevel(n plan.Node, by int) plan.Node {
	if by == 0 {
		return n
	}
	return plan.RewriteExprs(n, func(e expr.Expr, depth int) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			if c, ok := e.(*expr.Column); ok && c.Depth > depth {
				r := *c
				r.Depth += by
				return &r
			}
			return e
		})
	})
}

// callsVolatile reports whether a plan calls a volatile function.
func callsVolatile(n plan.Node) bool {
	found := false
	plan.WalkAll(n, func(e expr.Expr, _ int) {
		if c, ok := e.(*expr.Call); ok && c.Func.Volat == expr.Volatile {
			found = true
		}
	})
	return found
}

func locks(n plan.Node) bool {
	found := false
	plan.EachNode(n, func(n plan.Node) {
		switch n := n.(type) {
		case *plan.Scan:
			found = found || n.Lock != plan.NoLock
		case *plan.LockRows:
			found = true
		}
	})
	return found
}

// simplify merges projections, and drops the projections that change nothing.
func simplify(n plan.Node) plan.Node {
	switch n := n.(type) {
	case *plan.Project:
		if in, ok := n.Input.(*plan.Project); ok && canMerge(n.Exprs, in) {
			c := *n
			c.Input, c.Exprs = in.Input, make([]expr.Expr, len(n.Exprs))
			for i, e := range n.Exprs {
				c.Exprs[i] = substituteProjection(e, in)
			}
			return simplify(&c)
		}
		if isIdentity(n) {
			return n.Input
		}
	case *plan.Aggregate:
		if in, ok := n.Input.(*plan.Project); ok && canMerge(plan.Exprs(n), in) {
			c := *n
			c.Input = in.Input
			return c.MapExprs(func(e expr.Expr) expr.Expr { return substituteProjection(e, in) })
		}
	}
	return n
}

// substituteProjection rewrites an expression over a projection's output into an expression over the projection's input.
func substituteProjection(e expr.Expr, p *plan.Project) expr.Expr {
	return expr.Rewrite(plan.Substitute(e, func(c *expr.Column) expr.Expr { return p.Exprs[c.Index] }), func(e expr.Expr) expr.Expr {
		if f, ok := e.(*expr.Field); ok && isRecordOfAggregates(f.Arg, p) {
			return f.Arg.(*expr.Record).Fields[f.Index]
		}
		return e
	})
}

// isRecordOfAggregates reports whether e is a record that p makes for each group, as candlestick does. Taking its fields directly
// keeps the record out of circuits and DuckDB, which cannot hold one.
func isRecordOfAggregates(e expr.Expr, p *plan.Project) bool {
	_, record := e.(*expr.Record)
	_, grouped := p.Input.(*plan.Aggregate)
	return record && grouped
}

// canMerge reports whether the expressions of projection p can be substituted into the expressions above p at no
// greater cost.
func canMerge(above []expr.Expr, p *plan.Project) bool {
	uses := make([]int, len(p.Exprs))
	for _, e := range above {
		if e == nil {
			continue
		}
		plan.WalkExpr(e, 0, func(e expr.Expr, depth int) {
			if c, ok := e.(*expr.Column); ok && c.Depth == depth {
				uses[c.Index]++
				if depth > 0 {
					uses[c.Index]++ // once for each row of the subquery
				}
			}
		})
	}
	for i, e := range p.Exprs {
		switch e.(type) {
		case *expr.Column, *expr.Const, *expr.Param:
			continue
		}
		wouldRepeatWork := uses[i] > 1 && !isRecordOfAggregates(e, p)
		if wouldRepeatWork || plan.Volatile(e) || uses[i] > 0 && expr.HasSubquery(e) {
			return false
		}
	}
	return true
}

// isIdentity reports whether a projection gives its input's columns as they are.
func isIdentity(p *plan.Project) bool {
	in := p.Input.Columns()
	if len(in) != len(p.Exprs) {
		return false
	}
	for i, e := range p.Exprs {
		c, ok := e.(*expr.Column)
		if !ok || c.Depth != 0 || c.Index != i || p.Cols[i].Type != in[i].Type {
			return false
		}
	}
	return true
}
