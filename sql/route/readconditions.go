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

// readConditions says which rows of tables and streams can affect the result of a plan: those that pass the filter on one of its scans. A
// SERIALIZABLE transaction records these filters as its reads, much like predicate locks, so that it conflicts only with commits that change
// such rows. A scan of a materialized view is replaced by the view's query, and the optimizer pushes the filter down to that query's scans.
type readConditions struct {
	catalog   *catalog.Snapshot
	viewQuery func(*catalog.Relation, *catalog.Snapshot) (plan.Node, error)
	// filters has, for each relation, one predicate for each scan of it. A nil predicate means that the scan may read any row.
	filters map[delta.RelationID][]expr.Predicate
	// expanded counts the views that were replaced by their queries.
	expanded int
}

// maxExpanded bounds how many materialized views are replaced by their queries to find the read conditions of one query, because each must
// be planned. A further view counts as a read of all rows of its source relations.
const maxExpanded = 32

// readConditions returns the filters that describe which rows a query reads, for SERIALIZABLE conflict checks. They are cached in the route
// until the catalog changes.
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
			// Leaving out a term only widens the recorded read, so the terms that cannot be checked at the commit are dropped.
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

// addScan records that the plan reads the rows of rel that satisfy all the conditions in terms. If that cannot be expressed as filters on
// tables and streams, it records a read of all rows of rel and its sources.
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

// expand returns the optimized query of a materialized view, filtered by the conditions in terms. It returns nil if the view's rows depend
// on more than that query, such as on expiry or the order of events, or if too many views have been expanded.
func (c *readConditions) expand(ctx context.Context, view *catalog.Relation, terms []expr.Expr) plan.Node {
	c.expanded++
	if c.expanded > maxExpanded || view.Expires() || slices.ContainsFunc(c.catalog.WithSources(view), dependsOnArrival) {
		return nil
	}
	query, err := c.viewQuery(view, c.catalog)
	// The query cannot stand for the view if its result depends on a setting, or if a term reads a stored column of the view beyond those
	// that the query returns.
	if err != nil || plan.SettingsRead(query) != 0 || plan.ReadsFrom(len(query.Columns()), terms) {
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

// dependsOnArrival reports whether the rows of views over a relation may depend on the order in which events arrive. No filter can then
// narrow the read, because even an event that fails the filter may move a watermark.
func dependsOnArrival(rel *catalog.Relation) bool {
	// Final marks a view that emits a window's rows when the window closes. Temporal marks a view that joins events with a table as it was
	// when they arrived, or that reads late rows.
	_, hasWatermark := plan.Watermark(rel)
	return hasWatermark || rel.Final || rel.Temporal
}

// cheapFunctions lists the functions that a recorded read condition of a SERIALIZABLE transaction may call. They must be cheap, because such
// conditions are evaluated at the commit, while other commits wait.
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

// matcher returns a function that reports whether a row of a relation can affect the query's result. It returns nil if every row can.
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
			// An error counts as a match, because the row would have made the query fail.
			return ok || err != nil
		})
	}
}
