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

// keptPlans is how many plans a statement keeps for different parameters.
const keptPlans = 8

// plans has the physical plans that are cached for one Route, newest first.
type plans = atomic.Pointer[[]*Route]

// Plan returns a copy of the route with a physical plan that suits the parameters and the current statistics. It reuses a cached plan if one
// still fits.
func (s *Frame) Plan(ctx context.Context, r *Route, args []row.Value) (_ *Route, err error) {
	if r.row != nil {
		return r, nil
	}
	var kept []*Route
	if list := r.plans.Load(); list != nil {
		kept = *list
	}
	env := &environment{s: s, ctx: ctx, route: r, args: args}
	for _, planned := range kept {
		if !planned.point {
			env.catchUp()
		}
		if planned.row.Plan().Holds(env) {
			return planned.pinnedAs(r), nil
		}
	}
	env.planning = true
	program, err := exec.PrepareIn(ctx, r.optimized, env)
	if err != nil {
		return nil, err
	}
	planned := r.with(program)
	kept = slices.Concat([]*Route{planned}, kept[:min(len(kept), keptPlans-1)])
	r.plans.Store(&kept)
	return planned, nil
}

// pinnedAs returns r, or a copy of it, that needs a snapshot (Route.pinned) exactly if other does.
func (r *Route) pinnedAs(other *Route) *Route {
	if r.pinned == other.pinned {
		return r
	}
	c := *r
	c.pinned = other.pinned
	return &c
}

// environment is the physical.Environment of one statement.
type environment struct {
	s     *Frame
	ctx   context.Context
	route *Route
	args  []row.Value
	ectx  *expr.Ctx
	// planning says that a new plan is being made, which is worth a wait for the heap to apply the acknowledged commits.
	planning, caughtUp bool
}

// catchUp waits briefly, once, until the heap has the acknowledged commits, so that the planner's table sizes include them.
func (e *environment) catchUp() {
	if !e.caughtUp && len(e.route.relations) > 0 {
		e.caughtUp = true
		e.s.awaitSizes(e.ctx, e.route.relations...)
	}
}

func (e *environment) Rows(rel *catalog.Relation) (float64, bool) {
	if e.planning {
		e.catchUp()
	}
	var rows int64
	switch rel.AsTable().Kind {
	case catalog.Table, catalog.Rejected:
		rows = e.s.o.Tables.Stats(rel.ID).Rows
	case catalog.MaterializedView, catalog.Stream:
		rows = e.s.Estimate(rel)
	default:
		return 0, false
	}
	if tx := e.s.session.Tx(); tx != nil && tx.Changed(rel.ID) {
		rows = max(rows, int64(tx.Count()))
	}
	return float64(rows), true
}

func (e *environment) Column(rel *catalog.Relation, place int) *statistics.Column {
	switch rel = rel.AsTable(); rel.Kind {
	case catalog.Table:
		return e.s.statistics.Column(e.ctx, e.s.o.Tables.Of(rel.ID), rel, place)
	case catalog.MaterializedView:
		if rel.InHeap() {
			return e.s.statistics.Column(e.ctx, e.s.o.Views, rel, place)
		}
	}
	return nil
}

func (e *environment) Indexed(rel *catalog.Relation, index *catalog.Index) bool {
	if definedHere(rel) && !rel.AppendOnly && e.s.session.Modes().AsOf == "" {
		return true
	}
	if rel.Temporary() {
		return e.s.o.Tables.HasIndex(index.ID)
	}
	now, ok := e.s.o.Catalog.Current().ByID(rel.ID)
	if e.s.pinned != nil {
		now, ok = e.s.pinned.Value.Catalog.ByID(rel.ID)
	}
	if !ok || e.s.session.Modes().AsOf != "" {
		return false
	}
	return now == rel || slices.ContainsFunc(now.AsTable().Indexes, func(x catalog.Index) bool { return x.ID == index.ID }) ||
		slices.ContainsFunc(now.ForeignKeys, func(fk catalog.ForeignKey) bool { return fk.ID == index.ID })
}

func (e *environment) Context() *expr.Ctx {
	if e.ectx == nil {
		own := *e.s.statement.Expression(e.args, nil)
		own.Check = e.ctx.Err
		if e.s.o.Memory != nil {
			own.MaxValue = e.s.o.Memory.MaxValue
		}
		e.ectx = &own
	}
	return e.ectx
}
