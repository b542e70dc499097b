package route

import (
	"slices"

	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// Route is how a plan is run, as far as it does not depend on the moment.
type Route struct {
	node      plan.Node // what it was asked for
	optimized plan.Node
	// correlated is the form that the analytical engine prefers: see optimize.OptimizeBoth.
	correlated plan.Node
	row        *exec.Prepared
	// relations are those that the plan reads, subqueries included.
	relations []*catalog.Relation
	// point says that every relation is reached by key: the row executor needs no estimate.
	point bool
	// single says that one relation is read, once.
	single bool
	// views, columns and rowOnly say whether materialized views, streams, and relations that only the row executor
	// reads are among the relations.
	views, columns, rowOnly bool
	// lock is what the plan takes of the relations.
	lock txn.Mode
	// pinned says that the plan reads while rows change, by its own WITH or by statements beside it (a cursor).
	pinned bool
	// queries says that a function runs queries of its own, whose relations are not known yet.
	queries bool
	// secured says that policies hide rows: they are taken out before anything else looks at them.
	secured bool
}

// Prepare optimizes a query and compiles it for the row executor. The Route may be shared by sessions.
func Prepare(n plan.Node) (*Route, error) {
	optimized, correlated := optimize.OptimizeBoth(n)
	final := optimize.BreakTies(optimized)
	if correlated == optimized {
		return prepare(n, final, final)
	}
	return prepare(n, final, optimize.BreakTies(correlated))
}

func prepare(n, optimized, correlated plan.Node) (*Route, error) {
	r := &Route{node: n, optimized: optimized, correlated: correlated, point: true, pinned: plan.Modifies(n), lock: txn.AccessShare}
	r.secured = plan.HasSecured(n)
	if plan.LockOf(n) != plan.NoLock {
		r.lock = txn.RowShare
	}
	var err error
	if r.row, err = exec.Prepare(r.optimized); err != nil {
		return nil, err
	}
	for _, read := range r.row.Reads() {
		r.point = r.point && read.Few
		rel := read.Scan.Relation
		if slices.Contains(r.relations, rel) {
			continue
		}
		r.relations = append(r.relations, rel)
		switch rel.Kind {
		case catalog.MaterializedView:
			r.views = true
		case catalog.Stream:
			r.columns = true
		case catalog.System, catalog.Raw, catalog.Rejected, catalog.Sequence:
			r.rowOnly = true
		}
	}
	r.single = len(r.row.Reads()) == 1 && !r.row.Reads()[0].List && (r.row.Locks() || overScan(r.optimized))
	plan.WalkAll(r.optimized, func(e expr.Expr, _ int) {
		call, ok := e.(*expr.Call)
		r.queries = r.queries || ok && call.Func.Queries
	})
	return r, nil
}

// Query returns the plan that the route was prepared for.
func (r *Route) Query() plan.Node { return r.node }

// Few reports whether the query is known to return few rows.
func (r *Route) Few() bool {
	return (r.point || len(r.relations) == 0 && !r.queries) && !r.row.Generates()
}

// Pinned returns a route whose rows are those of the moment when it is opened, however late they are fetched.
func (r *Route) Pinned() *Route {
	pinned := *r
	pinned.pinned = true
	return &pinned
}

// overScan reports whether a plan is a chain of operators over a scan. A scan in a join or a subquery may be read many times.
func overScan(n plan.Node) bool {
	for len(n.Inputs()) == 1 {
		n = n.Inputs()[0]
	}
	_, ok := n.(*plan.Scan)
	return ok
}
