package ivm

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// When rows expire from a relation, a view that groups them into time buckets keeps their contribution. This file handles the case in which
// that relation is itself a tier: a view of time buckets with a retention. For example, daily totals (the coarser tier) must not shrink
// when the hourly totals that they sum (the finer tier) expire. A tier's horizon is its earliest bucket that has not expired.
//
// The finer tier deletes an expired bucket from its result, but may keep it in its state, where it is called hidden. It reports the changes
// of its hidden rows as a second delta (ExpiredOf). An expiring row is an insertion there, which cancels the delete for the coarser tier.
//
// keptInputs finds the inputs to which this applies, at compile time. In each step, withExpired adds the second delta to the first. For a
// backfill, TakeHidden copies the hidden rows out of the finer tier (retractHidden), and withHiddenRows supplies them with the stored rows.
// Preserves answers a wider question: whether a view depends on any rows that its inputs no longer have.

// ExpiredOf returns the id of a second delta that a view with a retention emits. That delta has the changes to the rows which the retention
// has removed from the view. A view that rolls this view up into coarser time buckets adds the two deltas together. It therefore loses nothing
// when a bucket expires, and it also gets the late rows of expired buckets.
func ExpiredOf(view delta.RelationID) delta.RelationID {
	return view | clock.ID // The clock's id is one high bit, which the id of no real relation has.
}

// keptInput is an input whose rows a view only groups into time buckets. When those rows expire from the input, the view keeps their
// contribution to its buckets.
type keptInput struct {
	relation *catalog.Relation
	// finer is the circuit of the input, if the input is a running view of time buckets that can expire (a tier). Otherwise it is nil.
	finer *timedCircuit
	// floor is the earliest time bucket of the input whose expired rows still count in this view. It is normally op.Before, which precedes all
	// times. It is later if the view has run under an earlier release that treated expired rows as deletes, and has subtracted the older buckets.
	floor int64
	// needsFloor says that the checkpoint is from a release that treated this input's expired rows as deletes. AttachFinerTier must then set floor.
	needsFloor bool
	// hiddenRows is a copy of the rows that have expired from the input view but are still in its state. A backfill reads them in addition to
	// the input's stored rows. It may be nil.
	hiddenRows *circuit.Rows
}

// keptInputs returns the inputs whose expired rows still count in the view's time buckets. The second argument describes the view's own buckets
// that can expire, or is nil. The relation from whose time those buckets are computed is always in the result.
func keptInputs(node plan.Node, of *tier) (kept []*keptInput) {
	var scans, bucketed []*plan.Scan
	visitNodes(node, func(n plan.Node) {
		if s, ok := n.(*plan.Scan); ok && s.Relation != clock {
			scans = append(scans, s)
		}
		for _, g := range groupsOf(n) {
			if t := timelineOf(n.Inputs()[0], g); t != nil && t.bucketed {
				bucketed = append(bucketed, t.scans...)
			}
		}
	})
	// done has the relations that must not be added to the result. At first these are the relations with a scan that feeds no time bucket.
	// The second loop also enters each relation that it adds, to avoid duplicates.
	done := map[delta.RelationID]bool{}
	for _, s := range scans {
		if !slices.Contains(bucketed, s) && (of == nil || of.timeline.relation.ID != s.Relation.ID) {
			done[s.Relation.ID] = true
		}
	}
	for _, s := range scans {
		if !done[s.Relation.ID] {
			done[s.Relation.ID] = true
			kept = append(kept, &keptInput{relation: s.Relation, floor: op.Before})
		}
	}
	return kept
}

// groupsOf returns the expressions by which an operator groups its input.
func groupsOf(n plan.Node) []expr.Expr {
	switch n := n.(type) {
	case *plan.Aggregate:
		return n.Groups
	case *plan.Distinct:
		if n.On == nil {
			return plan.Identity(n.Input)
		}
		return n.On
	}
	return nil
}

func (k *keptInput) isView() bool { return k.relation.Kind == catalog.MaterializedView }

func (t *timedCircuit) keptInput(id delta.RelationID) *keptInput {
	if i := slices.IndexFunc(t.keptInputs, func(k *keptInput) bool { return k.relation.ID == id }); i >= 0 {
		return t.keptInputs[i]
	}
	return nil
}

// withExpired extends the input view's delta in inputs by the changes to its expired rows (ExpiredOf). That cancels the deletes which the
// input's retention has caused. The caller releases the returned batch after the step.
func (k *keptInput) withExpired(inputs map[delta.RelationID]delta.Delta) (processors.Batch, error) {
	id := k.relation.ID
	hidden := batchOf(inputs[ExpiredOf(id)])
	if hidden.Len() == 0 {
		return processors.Batch{}, nil
	}
	// The expired rows of buckets before k.floor no longer count in this view, so their changes are left out.
	if k.floor == op.Before || k.finer == nil {
		hidden.Retain()
	} else {
		buckets := hidden.Rows.Column(k.finer.tier.column)
		hidden = op.Where(hidden, func(i int) bool { return op.TimeAt(buckets, i) >= k.floor })
	}
	all, err := concatBatches(hidden, batchOf(inputs[id]).Retain())
	inputs[id] = delta.Delta{Relation: id, Rows: all.Rows, Weights: all.Weights}
	return all, err
}

// withHiddenRows wraps the source of a backfill, so that it also yields the rows that have expired from an input view but are still in that
// view's state. TakeHidden has copied those rows.
func (t *timedCircuit) withHiddenRows(read circuit.Source) circuit.Source {
	return func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		if k := t.keptInput(id); k != nil {
			if err := k.hiddenRows.Each(func(b processors.Batch) error { return yieldColumns(b, columns, yield) }); err != nil {
				return err
			}
		}
		return read(id, columns, yield)
	}
}

// dropHiddenRows frees the expired rows of input views that TakeHidden has copied for a backfill.
func (t *timedCircuit) dropHiddenRows() {
	for _, k := range t.keptInputs {
		k.hiddenRows.Close()
		k.hiddenRows = nil
	}
}

// Keeps reports whether the rows that expire from a relation stay in the view's buckets. A view with the class Recompute keeps none.
func (p *Program) Keeps(id delta.RelationID) bool { return p.timed.keptInput(id) != nil }

// AttachFinerTier connects the view to finer, the Program of an input view whose expired rows it keeps (see Keeps). finer is nil if that view is
// not running. finer must take each tick before this view does, and the two must never step concurrently.
func (p *Program) AttachFinerTier(id delta.RelationID, finer *Program) {
	k := p.timed.keptInput(id)
	k.finer = nil
	if finer != nil && finer.timed.tier != nil {
		k.finer = finer.timed
		if k.needsFloor {
			k.floor = k.finer.tier.horizon
		}
	}
	k.needsFloor = false
}

// DetachFinerTiers undoes AttachFinerTier for all inputs, which may then step at any time.
func (p *Program) DetachFinerTiers() {
	for _, k := range p.timed.keptInputs {
		k.finer = nil
	}
}

// TakeHidden is called before Fill. It copies the expired rows that the input views (see AttachFinerTier) still hold and may yet retract.
func (p *Program) TakeHidden(ctx context.Context) error {
	for _, k := range p.timed.keptInputs {
		finer := k.finer
		if finer == nil || !finer.hasExpiredBuckets() {
			continue
		}
		k.hiddenRows.Close()
		k.hiddenRows = finer.NewRows()
		keep := func(gone processors.Batch) error {
			// The input view supplies the rows as retractions, so their weights are negated. filterOwned drops the rows of other shards.
			rows := finer.filterOwned(negateWeights(gone))
			defer rows.Release()
			gone.Release()
			if err := context.Cause(ctx); err != nil {
				return err
			}
			return k.hiddenRows.Add(rows)
		}
		// The context cannot be canceled, because a canceled step would break the input view's circuit. Guard is needed because that circuit
		// panics if its state on disk cannot be read.
		if err := errs.Guard(func() error { return finer.retractHidden(context.WithoutCancel(ctx), keep) }); err != nil {
			return err
		}
	}
	return nil
}

// retractHidden calls take with the rows of all time buckets that have expired from the view but are still in its state. The rows come in
// batches, with weight -1.
func (t *timedCircuit) retractHidden(ctx context.Context, take func(processors.Batch) error) error {
	t.tier.hiddenRowsMu.Lock()
	defer t.tier.hiddenRowsMu.Unlock()
	// The steps below belong to no tick, so they get an empty Meter, which charges no memory.
	t.meter = processors.Meter{}
	buckets, horizon := t.tier.buckets, t.tier.horizon
	if err := t.history.retractHidden(horizon, int(t.pieceBytes), take); err != nil {
		return err
	}
	takeSelected := func() error {
		computed, err := t.stepper(ctx, t.Position())(nil) // A step without input emits the buckets that Retract has selected.
		if err != nil {
			return err
		}
		return take(t.history.withoutStored(computed))
	}
	if !buckets.HasEvicted(op.Before, horizon) {
		buckets.Retract(op.Before, horizon)
		return takeSelected()
	}
	// Some buckets are on disk. They are read one batch at a time, and the state is evicted again after each batch.
	defer buckets.EndParts()
	for more := true; more; {
		more = buckets.RetractPart(op.Before, horizon, int(t.pieceBytes))
		if err := takeSelected(); err != nil {
			return err
		}
		if err := t.Evict(); err != nil {
			return err
		}
	}
	return nil
}

// Preserves returns an input that no longer has all the rows on which a view's result depends, so that the view cannot be computed again from
// its inputs alone. Those rows may be earlier versions of a table's rows, or late rows. They may also be expired rows that still count in the
// view's time buckets, or in the windows or partial aggregates of the views over it. The result is nil if there is no such input. programOf
// returns nil for a relation without a Program.
func Preserves(view *catalog.Relation, snap *catalog.Snapshot, programOf func(*catalog.Relation) *Program) *catalog.Relation {
	for _, id := range view.DependsOn {
		in, ok := snap.ByID(id)
		if !ok {
			continue
		}
		hasMutableRows := in.Kind != catalog.View && !in.OnlyAdds()
		// view.Temporal says that the view's rows depend on when its input arrived, as with lookup() and late_rows().
		if view.Temporal && (hasMutableRows || readsLateRows(programOf(view), id)) {
			return in
		}
		if !in.Expires() {
			continue
		}
		// Rows that expire from an input view arrive as deletes, unless this view Keeps them. A view of class Recompute reads only the
		// remaining rows, so it preserves nothing either.
		p := programOf(view)
		if p == nil {
			continue
		}
		retainsEvents := in.OnlyAdds() && p.Class != Recompute
		if p.Keeps(id) || (retainsEvents && feedsWindows(view, snap, programOf)) {
			return in
		}
	}
	return nil
}

// feedsWindows reports whether a view, or any view that depends on it, has time windows or a column with the partial state of an aggregate.
func feedsWindows(view *catalog.Relation, snap *catalog.Snapshot, programOf func(*catalog.Relation) *Program) bool {
	views := []*catalog.Relation{view}
	for i := 0; i < len(views); i++ {
		p := programOf(views[i])
		hasWindows := p != nil && p.Windowed()
		if hasWindows || slices.ContainsFunc(views[i].Columns, func(c catalog.Column) bool { return c.Partial != nil }) {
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
