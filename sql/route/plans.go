package route

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/statistics"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file chooses and caches the physical plans of a query. The best plan depends on the parameters and the sizes of the relations, so a
// Route keeps several, and Frame.Plan reuses the first whose assumptions still hold. plannerEnvironment gives the planner the sizes,
// statistics and indexes that the statement sees.

// maxCachedPlans is how many plans a statement keeps for different parameters.
const maxCachedPlans = 8

// plans has the physical plans that are cached for one Route, newest first.
type plans = atomic.Pointer[[]*Route]

// Plan returns a copy of the route with a physical plan that suits the parameters and the current statistics. It reuses a cached plan if one
// still fits.
func (s *Frame) Plan(ctx context.Context, r *Route, args []row.Value) (_ *Route, err error) {
	if r.program != nil {
		return r, nil
	}
	var kept []*Route
	if list := r.plans.Load(); list != nil {
		kept = *list
	}
	env := &plannerEnvironment{frame: s, ctx: ctx, route: r, args: args}
	for _, planned := range kept {
		// The check of a cached plan waits for current table sizes, unless the plan reads few rows whatever those sizes are.
		if !planned.readsFewRows {
			env.catchUp()
		}
		if planned.program.Plan().Holds(env) {
			// Route.Pinned shares the cache with its original, so the cached route may differ from r in needsSnapshot.
			return planned.withSnapshotNeedOf(r), nil
		}
	}
	env.planning = true
	program, err := exec.PrepareIn(ctx, r.optimized, env)
	if err != nil {
		return nil, err
	}
	planned := r.withProgram(program)
	kept = slices.Concat([]*Route{planned}, kept[:min(len(kept), maxCachedPlans-1)])
	r.plans.Store(&kept)
	return planned, nil
}

// withSnapshotNeedOf returns r, or a copy of it, that needs a snapshot exactly if other does.
func (r *Route) withSnapshotNeedOf(other *Route) *Route {
	if r.needsSnapshot == other.needsSnapshot {
		return r
	}
	c := *r
	c.needsSnapshot = other.needsSnapshot
	return &c
}

// plannerEnvironment is the physical.Environment of one statement.
type plannerEnvironment struct {
	frame *Frame
	ctx   context.Context
	route *Route
	args  []row.Value
	ectx  *expr.Ctx
	// planning is set while a new plan is made, rather than a cached one checked. Row estimates then wait for recent commits to be applied
	// (catchUp). caughtUp says that this wait has been done.
	planning, caughtUp bool
}

// catchUp waits briefly, once, until the heap has the acknowledged commits, so that the planner's table sizes include them.
func (e *plannerEnvironment) catchUp() {
	if !e.caughtUp && len(e.route.relations) > 0 {
		e.caughtUp = true
		e.frame.awaitSizes(e.ctx, e.route.relations...)
	}
}

// Rows estimates the number of rows of a relation. If the open transaction has changed the relation, the estimate is at least the
// transaction's total number of changes, which approximates its uncommitted rows.
func (e *plannerEnvironment) Rows(rel *catalog.Relation) (float64, bool) {
	if e.planning {
		e.catchUp()
	}
	var rows int64
	switch rel.AsTable().Kind {
	case catalog.Table, catalog.Rejected:
		rows = e.frame.o.Tables.Stats(rel.ID).Rows
	case catalog.MaterializedView, catalog.Stream:
		rows = e.frame.Estimate(rel)
	default:
		return 0, false
	}
	if tx := e.frame.session.Tx(); tx != nil && tx.Changed(rel.ID) {
		rows = max(rows, int64(tx.Count()))
	}
	return float64(rows), true
}

func (e *plannerEnvironment) Column(rel *catalog.Relation, place int) *statistics.Column {
	switch rel = rel.AsTable(); rel.Kind {
	case catalog.Table:
		return e.frame.statistics.Column(e.ctx, e.frame.o.Tables.Of(rel.ID), rel, place)
	case catalog.MaterializedView:
		if rel.InHeap() {
			return e.frame.statistics.Column(e.ctx, e.frame.o.Views, rel, place)
		}
	}
	return nil
}

// Indexed reports whether a plan may use an index. The index must exist in the snapshot that the statement reads, unless the open
// transaction has created or altered the table, in which case the index is built on demand (newindex.go). A query of the past
// (miracledb.as_of) can use no index.
func (e *plannerEnvironment) Indexed(rel *catalog.Relation, index *catalog.Index) bool {
	if hasUncommittedDefinition(rel) && !rel.AppendOnly && e.frame.session.Modes().AsOf == "" {
		return true
	}
	if rel.Temporary() {
		return e.frame.o.Tables.HasIndex(index.ID)
	}
	now, ok := e.frame.o.Catalog.Current().ByID(rel.ID)
	if e.frame.txVersion != nil {
		now, ok = e.frame.txVersion.Value.Catalog.ByID(rel.ID)
	}
	if !ok || e.frame.session.Modes().AsOf != "" {
		return false
	}
	if now == rel || slices.ContainsFunc(now.AsTable().Indexes, func(x catalog.Index) bool { return x.ID == index.ID }) {
		return true
	}
	// The index of a foreign key has the id of that key.
	return slices.ContainsFunc(now.ForeignKeys, func(fk catalog.ForeignKey) bool { return fk.ID == index.ID })
}

func (e *plannerEnvironment) Context() *expr.Ctx {
	if e.ectx == nil {
		own := *e.frame.statement.Expression(e.args, nil)
		own.Check = e.ctx.Err
		if e.frame.o.Memory != nil {
			own.MaxValue = e.frame.o.Memory.MaxValue
		}
		e.ectx = &own
	}
	return e.ectx
}
