package ivm

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// ExpiredOf names the changes to the rows of a tier that its retention hides. A coarser tier adds them to the tier's own changes.
// It therefore loses nothing when a bucket expires, and gets the late rows of expired buckets.
func ExpiredOf(view delta.RelationID) delta.RelationID { return view | clock.ID }

// tier is the retention of a view that groups by a bucket and shows it. The retention is no part of the graph, so ALTER changes it
// without touching the state.
type tier struct {
	node *plan.Aggregate
	// key is the bucket's place among the groups, column its place in the view.
	key, column int
	line        *timeline
	open        func(int64) int64
	buckets     *op.Buckets
	// forgets says that the groups of expired buckets can be removed, once the input retracts none of their rows. appendOnly says
	// that it never does; otherwise finer tells, if the input is a tier.
	forgets, appendOnly bool
	finer               *tier

	// The buckets before horizon are hidden, and the groups of those before forgotten are gone.
	horizon, forgotten int64
	reprieve           time.Time // see Moment
	// expired is the last step's change of the hidden rows. unseen are the hidden rows of the finer tier, for a fill.
	expired, unseen processors.Batch
}

// tierOf finds the Aggregate that a view shows through stateless operators alone; nil when the view is no tier.
func tierOf(n plan.Node) *tier {
	shown := indexes(len(n.Columns()))
	for !plan.HasSubquery(n) {
		switch n := n.(type) {
		case *plan.Aggregate:
			key, line := windowKey(n, func(group int, t *timeline) bool { return slices.Contains(shown, group) && t.relation != clock })
			if line == nil {
				return nil
			}
			return &tier{node: n, key: key, column: slices.Index(shown, key), line: line, horizon: op.Before, forgotten: op.Before}
		case *plan.Project:
			for i, at := range shown {
				if shown[i] = -1; at < 0 {
					continue
				}
				if c, ok := n.Exprs[at].(*expr.Column); ok {
					shown[i] = c.Index
				}
			}
		case *plan.Filter, *plan.Sort, *plan.With:
		default:
			return nil
		}
		n = n.Inputs()[0]
	}
	return nil
}

// operator makes the tier's Aggregate one whose buckets can expire.
func (t *tier) operator(a *op.Aggregate, appendOnly bool, zone *time.Location) (_ processors.Operator, err error) {
	t.buckets, t.appendOnly = &op.Buckets{Aggregate: a, Time: t.key}, appendOnly
	t.forgets = !slices.ContainsFunc(t.node.Calls, func(c plan.AggregateCall) bool { return c.Distinct })
	t.open, err = t.line.open(zone)
	return t.buckets, err
}

// horizonAt is the earliest bucket that has not expired at a time.
func (t *tier) horizonAt(timing catalog.Timing, now time.Time) int64 {
	if !timing.Expires() || timing.Reprieved(t.reprieve, now) {
		return t.horizon
	}
	at := timing.Horizon(now)
	if t.line.dated() {
		at = int64(math.Floor(float64(at) / float64((24 * time.Hour).Microseconds())))
	}
	return max(t.horizon, t.open(at))
}

func (t *tier) due(timing catalog.Timing, now time.Time) bool {
	horizon := t.horizonAt(timing, now)
	return horizon > t.horizon && t.buckets.Has(t.horizon, horizon)
}

// retractions gives the view's rows of the buckets in [from, to), with weight -1.
func (t *tier) retractions(from, to int64, step stepper) (processors.Batch, error) {
	if from >= to {
		return processors.Batch{}, nil
	}
	t.buckets.Retract(from, to)
	return step(nil)
}

// negated gives retractions as insertions.
func negated(b processors.Batch) processors.Batch {
	out := processors.Batch{Rows: b.Rows}.Retain()
	for i := range b.Len() {
		out.Weights = append(out.Weights, -b.Weight(i))
	}
	return out
}

// part gives the hidden rows of a change, or the others.
func (t *tier) part(b processors.Batch, hidden bool) processors.Batch {
	return op.Where(b, func(i int) bool { return op.TimeAt(b.Rows.Column(t.column), i) < t.horizon == hidden })
}

// step hides the buckets before a horizon, and then takes the tick's rows.
func (t *tier) step(horizon int64, inputs map[delta.RelationID]delta.Delta, step stepper) (processors.Batch, error) {
	if id := t.line.relation.ID; inputs[ExpiredOf(id)].Len() > 0 {
		all, err := joined(batchOf(inputs[ExpiredOf(id)]).Retain(), batchOf(inputs[id]).Retain())
		if err != nil {
			return all, err
		}
		defer all.Release()
		inputs[id] = delta.Delta{Relation: id, Rows: all.Rows, Weights: all.Weights}
	}
	gone, err := t.retractions(t.horizon, horizon, step)
	if err != nil {
		return gone, err
	}
	t.horizon = horizon
	changes, err := step(inputs)
	if err != nil || horizon == op.Before {
		return changes, err
	}
	defer changes.Release()
	t.forget()
	t.expired.Release()
	if t.expired, err = joined(negated(gone), t.part(changes, true)); err != nil {
		return gone, err
	}
	return joined(gone, t.part(changes, false))
}

// forget removes the hidden groups that no retraction can reach.
func (t *tier) forget() {
	switch {
	case !t.forgets:
	case t.appendOnly:
		t.forgotten = t.horizon
	case t.finer != nil && t.line.direct && t.line.column == t.finer.column:
		t.forgotten = max(t.forgotten, min(t.horizon, t.open(t.finer.forgotten)))
	}
	t.buckets.Forget(t.forgotten)
}

// filling adds the hidden rows of the finer tier to what a fill reads, and takes this tier's hidden rows from what it yields.
func (t *tier) filling(horizon int64, read circuit.Source, yield func(processors.Batch) error) (circuit.Source, func(processors.Batch) error) {
	unseen := t.unseen
	t.horizon, t.unseen = horizon, processors.Batch{}
	readAll := func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		if id == t.line.relation.ID && unseen.Len() > 0 {
			if err := yieldColumns(unseen, columns, yield); err != nil {
				return err
			}
		}
		return read(id, columns, yield)
	}
	return readAll, func(b processors.Batch) error {
		shown := t.part(b, false)
		defer shown.Release()
		if shown.Len() == 0 {
			return nil
		}
		return yield(shown)
	}
}

// Tier gives the relation whose time the view puts into buckets; ok is false when the view is no tier, and so has no retention.
func (p *Program) Tier() (of delta.RelationID, ok bool) {
	if p.time.tier == nil {
		return 0, false
	}
	return p.time.tier.line.relation.ID, true
}

// StandOn tells a tier the Program of the view that Tier names. That one must take each tick first, and never at the same time.
func (p *Program) StandOn(finer *Program) { p.time.tier.finer = finer.time.tier }

// TakeHidden gives a tier, before its Fill, the expired rows that the view which Tier names still keeps and may yet retract.
func (p *Program) TakeHidden(ctx context.Context, finer *Program) error {
	if !finer.time.expiring() {
		return nil
	}
	finer.time.meter = processors.Meter{}
	rows, err := finer.time.tier.retractions(op.Before, finer.time.tier.horizon, func(map[delta.RelationID]delta.Delta) (processors.Batch, error) {
		d, err := finer.graph.Step(ctx, nil, finer.graph.Position())
		return batchOf(d), err
	})
	defer rows.Release()
	p.time.tier.unseen = negated(rows)
	return err
}

// Expired hands over what the last Step changed in the rows that ExpiredOf names.
func (p *Program) Expired() (d delta.Delta) {
	if t := p.time.tier; t != nil {
		d, t.expired = delta.Delta{Relation: ExpiredOf(p.graph.View()), Rows: t.expired.Rows, Weights: t.expired.Weights}, processors.Batch{}
	}
	return d
}

// Preserves gives a relation whose expired rows live on in a view's windows or partial states, or in those of the views over it. Such
// a view must not be computed again. It gives nil for other views. programOf gives nil for a relation without a Program.
func Preserves(view *catalog.Relation, snap *catalog.Snapshot, programOf func(*catalog.Relation) *Program) *catalog.Relation {
	for _, id := range view.DependsOn {
		in, ok := snap.ByID(id)
		if !ok || !in.Expires() {
			continue
		}
		// What expires from a tier is a delete for a view without windows. A recomputed view reads what is left anyway.
		if p := programOf(view); p != nil && (p.Windowed() || in.Kind == catalog.Stream && p.Class != Recompute && feedsWindows(view, snap, programOf)) {
			return in
		}
	}
	return nil
}

// feedsWindows reports whether a view, or one over it, has windows or partial states.
func feedsWindows(view *catalog.Relation, snap *catalog.Snapshot, programOf func(*catalog.Relation) *Program) bool {
	views := []*catalog.Relation{view}
	for i := 0; i < len(views); i++ {
		if p := programOf(views[i]); p != nil && p.Windowed() || slices.ContainsFunc(views[i].Columns, func(c catalog.Column) bool { return c.Partial != nil }) {
			return true
		}
		for _, v := range snap.Dependents(views[i].ID) {
			if !slices.Contains(views, v) {
				views = append(views, v)
			}
		}
	}
	return false
}
