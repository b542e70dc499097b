package route

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/physical"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// Route is an optimized query, together with the properties that decide which executor runs it and which snapshot it reads. It does not
// depend on the current data, so sessions can share it. Frame.Plan returns a copy that also has a physical plan.
type Route struct {
	node      plan.Node // the plan before optimization
	optimized plan.Node
	// correlated is the optimized plan with its scalar subqueries still correlated, which suits DuckDB better (optimize.OptimizeBoth).
	correlated plan.Node
	// relations are those that the plan reads, subqueries included.
	relations []*catalog.Relation
	plans     *plans
	// conditions caches the filters that describe which rows the query reads. The first SERIALIZABLE transaction that needs them computes
	// them.
	conditions *atomic.Pointer[readConditions]
	// program is nil until Frame.Plan has chosen a plan. That also sets paths, readsFewRows and singleRequest.
	program *exec.Prepared
	paths   []*physical.Path
	// readsFewRows says that the plan reads few rows, whatever the size of the relations.
	readsFewRows bool
	// singleRequest says that the plan reads only one relation, with a single lookup or scan.
	singleRequest bool
	// locksRows says that the plan locks rows. generatesRows says that a series or a recursion may return any number of rows without reading one.
	locksRows, generatesRows bool
	// readsViews says that the plan reads a materialized view.
	// readsColumnStore says that it reads a stream from the column store.
	// rowOnly says that it reads a relation which only the row executor can read, such as a system catalog.
	readsViews, readsColumnStore, rowOnly bool
	// tableLock is the table lock that the plan takes on each relation.
	tableLock txn.Mode
	// needsSnapshot says that the query must read a snapshot, because its own transaction may change rows while it runs. That happens with a
	// data-modifying WITH, or through other statements while a cursor is open.
	needsSnapshot bool
	// hasNestedQueries says that a function runs queries of its own, whose relations are not known yet.
	hasNestedQueries bool
	// hasRowSecurity says that row security policies apply. Hidden rows must be filtered out before any other expression sees them.
	hasRowSecurity bool
}

// Prepare optimizes a query. The Route may be shared by sessions. It fails only when ctx ends.
func Prepare(ctx context.Context, n plan.Node) (*Route, error) {
	optimized, correlated, err := optimize.OptimizeBoth(ctx, n)
	if err != nil {
		return nil, err
	}
	final := optimize.BreakTies(optimized)
	if correlated == optimized {
		return prepare(n, final, final), nil
	}
	return prepare(n, final, optimize.BreakTies(correlated)), nil
}

func prepare(n, optimized, correlated plan.Node) *Route {
	r := &Route{node: n, optimized: optimized, correlated: correlated, plans: new(plans), needsSnapshot: plan.Modifies(n), tableLock: txn.AccessShare}
	r.conditions = new(atomic.Pointer[readConditions])
	r.hasRowSecurity = plan.HasSecured(n)
	if plan.LockOf(n) != plan.NoLock {
		r.tableLock = txn.RowShare
	}
	plan.EachNode(optimized, func(n plan.Node) {
		switch n := n.(type) {
		case *plan.Scan:
			r.addRelation(n.Relation)
		case *plan.LockRows:
			r.locksRows = true
		case *plan.With:
			r.generatesRows = r.generatesRows || slices.ContainsFunc(n.Bindings, func(b *plan.Binding) bool { return b.Recursive != nil })
		}
	})
	plan.WalkAll(r.optimized, func(e expr.Expr, _ int) {
		if call, ok := e.(*expr.Call); ok {
			r.hasNestedQueries = r.hasNestedQueries || call.Func.Queries
			r.generatesRows = r.generatesRows || call.Func.Series != nil
		}
	})
	return r
}

func (r *Route) addRelation(rel *catalog.Relation) {
	if slices.Contains(r.relations, rel) {
		return
	}
	r.relations = append(r.relations, rel)
	switch rel.Kind {
	case catalog.MaterializedView:
		r.readsViews = true
	case catalog.Stream:
		r.readsColumnStore = true
	case catalog.System, catalog.Raw, catalog.Rejected, catalog.Sequence:
		r.rowOnly = true
	}
}

// withProgram returns the route with a plan for the row executor.
func (r *Route) withProgram(program *exec.Prepared) *Route {
	c := *r
	c.program, c.paths = program, program.Plan().Paths()
	// A keyed stream has a second copy of its events in the tables' heap, which its indexes use. If the plan reads such a stream only
	// through indexes, it does not need the column store.
	c.readsColumnStore = slices.ContainsFunc(r.relations, func(rel *catalog.Relation) bool {
		if rel.Kind != catalog.Stream {
			return false
		}
		isKeyed := rel.Events != nil
		// A path through an index names the stream's definition as a table (Relation.AsTable). So a path that names rel itself scans the column
		// store.
		return !isKeyed || slices.ContainsFunc(c.paths, func(p *physical.Path) bool { return p.Of.Relation == rel })
	})
	c.readsFewRows = program.Plan().Cost < engineStartCost && !slices.ContainsFunc(c.paths, (*physical.Path).Whole)
	c.singleRequest = len(c.paths) == 1 && c.paths[0].OneRequest() && isChainOverScan(program.Plan().Root)
	return &c
}

// Query returns the plan that the route was prepared for.
func (r *Route) Query() plan.Node { return r.node }

// ReturnsFewRows reports whether a route from Frame.Plan is expected to return few rows.
func (r *Route) ReturnsFewRows() bool {
	if r.generatesRows {
		return false
	}
	if len(r.relations) == 0 {
		return !r.hasNestedQueries
	}
	return r.readsFewRows
}

// Pinned returns a route whose rows are those of the moment when it is opened, however late they are fetched.
func (r *Route) Pinned() *Route {
	pinned := *r
	pinned.needsSnapshot = true
	return &pinned
}

// isChainOverScan reports whether a plan is a chain of operators over a scan. A scan in a join or a subquery may be read many times.
func isChainOverScan(n plan.Node) bool {
	for {
		// LockRows counts as having one input. Its second input only recomputes a row that has changed before it was locked.
		_, locks := n.(*plan.LockRows)
		if !locks && len(n.Inputs()) != 1 {
			break
		}
		n = n.Inputs()[0]
	}
	_, ok := n.(*plan.Scan)
	return ok
}
