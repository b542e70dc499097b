package route

import (
	"errors"
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/physical"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file chooses between the row executor and the analytical engine (DuckDB) for each run of a query. The engine is much faster for large
// scans, but has a fixed cost to start and supports only some plans. If it cannot run a whole plan, it may still get parts of it
// (delegate.go). Every choice has a reason, which EXPLAIN shows.

// minEngineRows is the total number of rows in a query's relations below which DuckDB is not used, unless the session forces it.
const minEngineRows = 5000

// engineStartCost is the analytical engine's fixed cost for each relation that it reads, and engineRowCost its cost for each row. Both are in
// microseconds, like the costs of a physical.Plan.
const engineStartCost, engineRowCost = 1500, 0.005

// These constants estimate what a long filter condition costs in DuckDB, in microseconds. engineTermCost is the cost to translate and plan
// one term, and engineTermRowCost the cost to evaluate one term for one row. The elements of an IN list are hashed, so they have no cost per
// row. The first ordinaryTerms terms are free, because engineStartCost and engineRowCost include them.
const engineTermCost, engineTermRowCost, ordinaryTerms = 15, 0.001, 100

// indexedAllowance biases the choice of executor toward a row executor's plan that scans no large relation in full. Such a plan wins even if
// it costs up to this many times as much as DuckDB. One reason is that DuckDB must first wait until the column store has the latest commits.
// The other is that the cost of such a plan does not grow with the relations.
const indexedAllowance = 4

// maxImageRows is the largest number of rows that are copied into memory so that DuckDB can read a relation which is not in the column store
// (image.go).
const maxImageRows = 1_000_000

// findPlainScan returns the relation whose rows a plan merely lists, through projections and limits, or nil. Reading by column would save such a
// plan no work.
func findPlainScan(n plan.Node) *catalog.Relation {
	switch n := n.(type) {
	case *plan.Project, *plan.Limit:
		return findPlainScan(n.Inputs()[0])
	case *plan.Scan:
		return n.Relation
	}
	return nil
}

// choice says which executor runs a Route this time, and why.
type choice struct {
	analytic   bool // the analytical engine answers the whole plan
	reason     string
	delegation *delegation // nil if the row executor answers alone
	// distributed says that sub-plans run on the shards. The plan is split into those sub-plans later, once the query has acquired its
	// snapshot.
	distributed bool
}

// choose picks the executor for one run. It first handles the cases that leave no choice, then compares costs, and finally tries to
// translate the plan for the analytical engine.
func (s *Frame) choose(r *Route, args []row.Value) (choice, error) {
	forced := s.session.Modes().Route
	switch {
	case s.isDistributed(r):
		return choice{distributed: true, reason: "this node has one of several shards"}, s.checkDistributable(r)
	case s.session.Modes().AsOf != "":
		return choice{reason: "miracledb.as_of: the past is read row by row"}, nil
	case r.hasRowSecurity:
		return choice{reason: "row security decides row by row"}, nil
	case forced == "row":
		return choice{reason: "SET miracledb.route = row"}, nil
	case r.readsFewRows && len(r.relations) > 0 && forced != "analytic":
		return choice{reason: "keys and indexes lead to few rows"}, nil
	// DuckDB needs a version (a snapshot of all stores), and none exists yet. The row executor can read tables without one.
	case !r.readsViews && !r.readsColumnStore && forced != "analytic" && s.o.Versions.Empty():
		return choice{reason: "the column store is still recovering"}, nil
	case r.rowOnly:
		return s.choosePartialDelegation(r, args, "system catalogs, raw topics and rejected records are read row by row"), nil
	case len(s.cteRows) > 0:
		return choice{reason: "the rows of a data-modifying WITH are already in memory"}, nil
	case s.o.Engine == nil:
		return choice{reason: "there is no analytical engine"}, nil
	case s.session.Tx() != nil && s.readsOwnChanges(r):
		return s.choosePartialDelegation(r, args, "the transaction has changed a relation that the query reads"), nil
	}
	total := int64(0)
	for _, rel := range r.relations {
		n := s.Estimate(rel)
		total += n
		if rel.Temporary() && n > maxImageRows {
			return choice{reason: "a temporary table is too large for an image in memory"}, nil
		}
	}
	if total < minEngineRows && forced != "analytic" {
		return choice{reason: fmt.Sprintf("about %d rows to look at", total)}, nil
	}
	scansLargeRelation := slices.ContainsFunc(r.paths, func(p *physical.Path) bool { return p.Whole() && s.isLargeScan(p) })
	indexesAreCheaper := !scansLargeRelation && r.program.Plan().Cost < indexedAllowance*r.engineCost(total, args)
	if indexesAreCheaper && forced != "analytic" {
		return choice{reason: "keys and indexes lead to few rows"}, nil
	}
	// A plan that merely lists the rows of one relation stays with the row executor in the two cases below. Any other plan is translated.
	switch rel := findPlainScan(r.optimized); {
	case rel == nil || forced == "analytic":
	case r.singleRequest && rel.Kind == catalog.MaterializedView:
		return choice{reason: "the view's rows are returned as they are read"}, nil
	// The events of a keyed stream must keep their order, which DuckDB does not guarantee. Restoring a dump numbers them in the order of its
	// rows.
	case rel.Events != nil:
		return choice{reason: "each key's events are returned in their order"}, nil
	}
	// DuckDB does better with the plan in which scalar subqueries are still correlated. If that plan cannot be translated, the decorrelated
	// plan of the row executor is tried.
	d := s.newDelegation(r, r.correlated, args)
	t, err := duck.Translate(d.plan, d.context)
	if err != nil && r.correlated != r.optimized {
		d = s.newDelegation(r, r.optimized, args)
		t, err = duck.Translate(d.plan, d.context)
	}
	var unsupported *duck.Unsupported
	switch {
	case errors.As(err, &unsupported) && forced == "analytic":
		return choice{}, errs.SQL(codes.FeatureNotSupported, "the analytical engine cannot answer this: %s", unsupported.Reason)
	case unsupported != nil:
		return s.choosePartialDelegation(r, args, unsupported.Reason), nil
	case err != nil:
		return choice{}, err
	// FailsLate says that DuckDB may fail partway through the result, so all rows would have to be buffered. The row executor can stream them.
	case t.FailsLate && projectsScan(d.plan) && forced != "analytic":
		return s.choosePartialDelegation(r, args, "an output column may have values that the analytical engine cannot compute"), nil
	}
	// The whole plan becomes one leaf that runs in DuckDB. The row executor runs r.optimized instead if DuckDB declines at run time.
	d.plan = d.newLeaf(d.plan, t, r.optimized)
	return choice{analytic: true, reason: fmt.Sprintf("about %d rows to look at", total), delegation: d}, nil
}

// engineCost estimates the cost for the analytical engine to scan and filter the route's relations. rows is their total number of rows.
func (r *Route) engineCost(rows int64, args []row.Value) float64 {
	terms, elements := 0, 0
	plan.EachNode(r.optimized, func(n plan.Node) {
		if filter, ok := n.(*plan.Filter); ok {
			expr.Walk(filter.Cond, func(e expr.Expr) bool {
				switch e := e.(type) {
				case *expr.Array:
					elements += len(e.Elems)
				case *expr.Const:
					elements += len(e.Value.List())
				case *expr.Param:
					if e.N <= len(args) {
						elements += len(args[e.N-1].List())
					}
				case *expr.Call:
					terms++
				}
				return true
			})
		}
	})
	perRow := engineRowCost + engineTermRowCost*float64(max(0, terms-ordinaryTerms))
	return engineStartCost*float64(len(r.relations)) + engineTermCost*float64(max(0, terms+elements-ordinaryTerms)) + perRow*float64(rows)
}

func (s *Reader) readsOwnChanges(r *Route) bool {
	for _, rel := range r.relations {
		if s.session.Tx().Changed(rel.ID) || s.session.Restated(rel) != nil {
			return true
		}
	}
	return false
}
