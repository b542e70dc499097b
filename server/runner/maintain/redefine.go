package maintain

import (
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// redefine gives the task the definition of a step. A view that is new or has a new query takes over the circuit of its backfill, or starts
// with an empty circuit if there is no backfill.
func (k *task) redefine(ctx context.Context, t *step, b *heap.Batch) error {
	d, old := t.definition, k.v
	var before *catalog.Relation
	if old != nil {
		before = old.rel
	}
	if d.after != nil && old != nil && old.broken == nil && old.computes(d.after) {
		old.rel = d.after
		k.s.noteCompiled(k)
		if err := d.fill.discard(); err != nil {
			return err
		}
		return k.redefineStored(ctx, before, d.after, b)
	}
	if old != nil {
		old.release()
		k.o.routes.remove(old.program)
	}
	if d.after != nil {
		if err := k.start(ctx, t, old, b); err != nil {
			return err
		}
	}
	if before != nil && before.ID != d.id() {
		if err := k.drop(before, b); err != nil {
			return err
		}
		before = nil
	}
	if d.after == nil {
		k.v = nil
		k.noteMemory()
		return nil
	}
	return k.redefineStored(ctx, before, d.after, b)
}

// drop removes everything that is stored of a view.
func (k *task) drop(rel *catalog.Relation, b *heap.Batch) error {
	if b == nil {
		return nil
	}
	k.o.mirrors.drop(rel.ID)
	if err := b.Drop(rel.ID); err != nil {
		return err
	}
	if rel.AppendOnly {
		if err := k.streams.drop(b, rel.ID); err != nil {
			return err
		}
	}
	for x := range rel.IndexesWithEntries() {
		if err := k.dropIndex(b, rel, x, false); err != nil {
			return err
		}
	}
	if err := b.DropUnknown(rel.ID); err != nil {
		return err
	}
	return dropFaults(b, rel)
}

// start gives the task a view for the step's definition. old is the view that it replaces, or nil.
func (k *task) start(ctx context.Context, t *step, old *view, b *heap.Batch) error {
	rel := t.definition.after
	if old == nil || old.rel.ID != rel.ID {
		if err := k.takeStored(rel.ID); err != nil {
			return err
		}
	}
	v, err := k.adopt(ctx, t, b)
	if err != nil {
		return err
	}
	adopted := v != nil
	if !adopted {
		v = new(view)
	}
	k.v, v.task = v, k
	if adopted {
		k.o.routes.add(v.program)
	} else {
		k.open(rel)
	}
	k.s.noteCompiled(k)
	if !adopted {
		v.origin, v.defined = k.originOf(rel, old, t), t.To
		v.keepsClosed = old != nil && old.rel.Final && rel.Semantics >= catalog.StreamSemantics
		v.hadFaults = old != nil && !old.rel.SkipsFaults() && k.o.hasFaults(old.rel.ID)
		if old != nil && old.rel.ID != rel.ID && (old.history || rel.KeepsRows) && b != nil {
			if err := k.inherit(ctx, t, old.rel, b); err != nil {
				return err
			}
		}
		k.takeOver(ctx, old, t)
	}
	if b != nil && old != nil && len(old.rel.Columns) != len(rel.Columns) {
		k.o.mirrors.drop(rel.ID)
	}
	if b != nil && rel.AppendOnly {
		if err := k.streams.redefine(b, rel.ID); err != nil {
			return err
		}
	}
	if old == nil || !old.computes(rel) {
		v.agreed = t.To
	}
	k.noteComputed(t)
	return nil
}

// takeStored reads what the heap has of the view with an id, which is new to the task.
func (k *task) takeStored(id delta.RelationID) (err error) {
	k.streams.take(id)
	k.resumed = false
	k.unknown, err = k.o.Views.LastingUnknown(id)
	return err
}

// noteCompiled says that the task knows which kind of circuit its next definition has.
func (s *scheduler) noteCompiled(k *task) {
	recomputed := k.v.broken == nil && k.v.isRecomputed()
	s.mu.Lock()
	defer s.mu.Unlock()
	k.uncompiled--
	k.isRecomputed = recomputed
}

// open gives the view an empty circuit for the definition rel, or stops it if the query cannot be compiled. compute fills the circuit in the
// step of its definition, or else in the next step that is readable.
func (k *task) open(rel *catalog.Relation) {
	v := k.v
	k.o.routes.remove(v.program)
	if err := k.checkWithheld(rel); err != nil {
		v.reset(k.o, rel)
		k.stopView(err)
	} else if v.open(k.o, rel, k.catalog).broken != nil {
		k.stopView(v.broken)
	} else {
		k.o.routes.add(v.program)
	}
}

// adapt prepares the view for a step: it follows what has happened to the views around it.
func (k *task) adapt(t *step, b *heap.Batch) {
	v := k.v
	readable := b != nil && t.isReadable()
	switch {
	case readable && k.mustRetry(t):
		k.open(v.rel)
	case !readable && v.isDue(t.To) && t.readsUnrecorded(v):
		k.open(v.rel)
	}
	for _, in := range t.inputs {
		if f := in.filledAt(t); f != nil && v.isRunning() && slices.Contains(v.inputs, in.relation) {
			k.followFill(in.outcome.rel, f)
		}
	}
	k.classify(t.Catalog, t.frame.ordered)
	if err := t.checkInputs(v); err != nil {
		k.stopView(err)
	}
	k.linkFinerTiers(t, v)
}

// isReopenedBy reports whether adapt may empty the circuit.
func (k *task) isReopenedBy(t *step) bool {
	return k.mustRetry(t) || t.readsUnrecorded(k.v) || slices.ContainsFunc(t.inputs, func(in input) bool { return in.filledAt(t) != nil })
}

// classify updates what depends on the other relations of a catalog.
func (k *task) classify(snap *catalog.Snapshot, ordered map[delta.RelationID]bool) {
	v := k.v
	if v.classified == snap {
		return
	}
	v.classified, v.hasOrderedReader = snap, ordered[v.rel.ID]
	v.history = k.preservesHistory(v)
	v.account.Spared = k.isSpared(v)
	k.restrictInherited()
}

// checkInputs fails if the circuit reads a relation whose changes the step does not have.
func (t *step) checkInputs(v *view) error {
	if v.broken != nil || v.checked == v.program {
		return nil
	}
	for _, id := range v.inputs {
		if rel, ok := t.Catalog.ByID(id); ok && !slices.ContainsFunc(t.inputs, func(in input) bool { return in.relation == id }) {
			return errs.New(errs.Internal, "the view reads %q, and its definition does not depend on that", rel.Name)
		}
	}
	v.checked = v.program
	return nil
}

func errReadsStopped(cause error) error {
	return errs.New(errs.Unavailable, "it reads a view that has stopped: %w", cause)
}

// errNotComputed is the error for reading a view on a replica that has started without the view's state.
var errNotComputed = errs.New(errs.Unavailable, "this node has just started, and computes the view with the next append")

// isUncomputed reports whether the view has no state, and stored rows that may be out of date. That happens only on a node that may be a
// replica, in the version that it publishes at its start, before any new append arrives.
func (k *task) isUncomputed(at delta.Position) (bool, error) {
	if k.v.synced || k.v.broken != nil || !k.o.MayFollow() || at != k.o.replayEnd {
		return false, nil
	}
	m, found, err := k.o.Views.Marked(at)
	if !k.o.Replicated || !found || err != nil {
		return true, err
	}
	unknown, err := k.o.Views.FindUnknown(k.v.rel.ID, at, m)
	return unknown != nil, cmp.Or(err)
}
