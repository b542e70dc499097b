package route

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// readConditions says which rows of tables and streams can affect the result of a plan: those that pass the filter over one of its scans. A
// SERIALIZABLE transaction records them as its reads, so that it conflicts only with commits that change such rows. A materialized view
// counts as its query, into which the optimizer pushes the filter.
type readConditions struct {
	catalog   *catalog.Snapshot
	viewQuery func(*catalog.Relation, *catalog.Snapshot) (plan.Node, error)
	// filters has the filter of each scan of a relation, and nil for a scan that has none.
	filters map[delta.RelationID][]expr.Predicate
	// expanded counts the views that were replaced by their queries.
	expanded int
}

// maxExpanded bounds the planning for one query. Further views count as reads of everything that they are computed from.
const maxExpanded = 32

// readConditions returns the conditions of a route, which are kept for as long as the catalog stays the same.
func (s *Reader) readConditions(ctx context.Context, r *Route) *readConditions {
	snap := s.session.Catalog()
	if c := r.conditions.Load(); c != nil && c.catalog == snap {
		return c
	}
	c := &readConditions{catalog: snap, viewQuery: s.o.ViewQuery, filters: map[delta.RelationID][]expr.Predicate{}}
	c.addPlan(ctx, r.optimized)
	if ctx.Err() == nil {
		r.conditions.Store(c)
	}
	return c
}

func (c *readConditions) addPlan(ctx context.Context, root plan.Node) {
	above := map[plan.Node]expr.Expr{} // the conditions of the filters whose inputs are still to be visited
	plan.EachNode(root, func(n plan.Node) {
		var terms []expr.Expr
		if cond, ok := above[n]; ok {
			terms = slices.Clone(expr.Conjuncts(cond))
			delete(above, n)
		}
		switch n := n.(type) {
		case *plan.Filter:
			above[n.Input] = n.Cond
		case *plan.Scan:
			c.addScan(ctx, n.Relation, slices.DeleteFunc(terms, func(e expr.Expr) bool { return !checkableAtCommit(e) || readsSystemColumn(n.Relation, e) }))
		}
	})
}

// readsSystemColumn reports whether a term reads a hidden column of a stream, such as the offset. The term cannot be checked against a concurrent
// commit, whose rows do not have those values yet.
func readsSystemColumn(rel *catalog.Relation, term expr.Expr) (reads bool) {
	expr.Walk(term, func(e expr.Expr) bool {
		if c, ok := e.(*expr.Column); ok && rel.Kind == catalog.Stream {
			reads = reads || rel.Columns[c.Index].Hidden
		}
		return !reads
	})
	return reads
}

// addScan notes a scan of the rows that meet all terms.
func (c *readConditions) addScan(ctx context.Context, rel *catalog.Relation, terms []expr.Expr) {
	if rel.Kind == catalog.MaterializedView {
		if query := c.expand(ctx, rel, terms); query != nil {
			c.addPlan(ctx, query)
			return
		}
	} else if len(terms) > 0 && rel.IsTableOrStream() {
		if passes, err := expr.CompilePredicate(expr.Conjunction(terms)); err == nil {
			c.filters[rel.ID] = append(c.filters[rel.ID], passes)
			return
		}
	}
	for _, from := range c.catalog.WithSources(rel) {
		c.filters[from.ID] = append(c.filters[from.ID], nil)
	}
}

// expand returns the plan of the rows of a materialized view that meet all terms, or nil if its query alone does not determine them.
func (c *readConditions) expand(ctx context.Context, view *catalog.Relation, terms []expr.Expr) plan.Node {
	c.expanded++
	if c.expanded > maxExpanded || view.Expires() || slices.ContainsFunc(c.catalog.WithSources(view), dependsOnArrival) {
		return nil
	}
	query, err := c.viewQuery(view, c.catalog)
	if err != nil || plan.ReadsZone(query) || plan.ReadsFrom(len(query.Columns()), terms) {
		return nil
	}
	if len(terms) > 0 {
		query = &plan.Filter{Input: query, Cond: expr.Conjunction(terms)}
	}
	if query, _, err = optimize.OptimizeBoth(ctx, query); err != nil {
		return nil
	}
	return query
}

// dependsOnArrival reports whether the order of events may matter in views over a relation. Any event may then move a watermark.
func dependsOnArrival(rel *catalog.Relation) bool {
	_, hasWatermark := plan.Watermark(rel)
	return hasWatermark || rel.Final || rel.Temporal
}

// cheapFunctions lists the functions that a condition may call. Conditions are evaluated at commit, while other commits wait.
var cheapFunctions = []string{"=", "<>", "<", "<=", ">", ">=", "+", "-", "*", "/", "%", "@>", "<@", "&&", "?", "?|", "?&", "->", "->>", "@@",
	"lower", "upper", "to_tsvector", "to_tsquery", "plainto_tsquery"}

// checkableAtCommit reports whether a term is cheap, and depends on nothing but the row and the statement's parameters.
func checkableAtCommit(term expr.Expr) bool {
	cheap := func(f *expr.Func) bool { return f.Volat == expr.Immutable && slices.Contains(cheapFunctions, f.Name) }
	ok := !expr.ReadsSettings(term)
	expr.Walk(term, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *expr.Const, *expr.Param, *expr.And, *expr.Or, *expr.Not, *expr.IsNull, *expr.BoolTest, *expr.Distinct, *expr.Coalesce, *expr.Array:
		case *expr.Column:
			ok = ok && e.Depth == 0
		case *expr.Call:
			ok = ok && cheap(e.Func)
		case *expr.AnyAll:
			ok = ok && cheap(e.Op)
		case *expr.Cast:
			ok = ok && !expr.CastNeedsSession(e)
		default:
			ok = false
		}
		return ok
	})
	return ok
}

// matcher returns the test of whether a row of a relation can affect the result, or nil if any row can.
func (c *readConditions) matcher(rel delta.RelationID, args []row.Value) func(row.Row) bool {
	filters := c.filters[rel]
	if len(filters) == 0 || slices.ContainsFunc(filters, func(f expr.Predicate) bool { return f == nil }) {
		return nil
	}
	ectx := expr.InZone(nil)
	ectx.Params = slices.Clone(args)
	return func(r row.Row) bool {
		return slices.ContainsFunc(filters, func(passes expr.Predicate) bool {
			ok, err := passes(ectx, r)
			return ok || err != nil // the query would have failed
		})
	}
}
