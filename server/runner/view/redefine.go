package view

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file brings a task's view in line with the catalog at the start of a step. redefine handles a step that creates, alters, replaces
// or drops the view, and calls start if the view needs a new circuit (its incremental operators). The circuit comes from the backfill, which
// has computed the view before its definition committed, or else from open. adaptToInputs runs in every step that is not skipped, handles
// what has happened to the view's inputs, and may call open too. open leaves the circuit empty, and Task.compute then computes its state from
// all input rows. The write batch b is nil in a step that writes nothing, as when the step is replayed and its writes are already stored.

// redefine applies t.Definition, which creates, alters, replaces or drops the task's view. A view that is new or has a new query takes
// over the circuit of its backfill, or starts with an empty circuit if there is no backfill.
func (k *Task) redefine(ctx context.Context, t *Step, b *viewstore.Batch) error {
	d, old := t.Definition, k.v
	if old == nil {
		return k.start(ctx, t, nil, b)
	}
	// A change that leaves the rows as they are, such as a new name or index, keeps the circuit and needs no backfill.
	if before := old.rel; d.After != nil && old.stopCause == nil && old.hasSameRowsAs(d.After) {
		old.rel = d.After
		old.acceptsLoss = old.isEmpty() && (old.acceptsLoss || d.After.Discards > before.Discards)
		k.noteCompiled()
		if err := d.Fill.Discard(); err != nil {
			return err
		}
		return k.rows.Define(ctx, b, before, d.After)
	}
	old.release()
	k.o.routes.remove(old.program)
	// The view is dropped, or replaced under a new id. b is nil in a replay of a step whose writes are already stored.
	if old.rel.ID != d.ID() && b != nil {
		if err := k.rows.Drop(b); err != nil {
			return err
		}
	}
	if d.After != nil {
		return k.start(ctx, t, old, b)
	}
	k.v = nil
	k.noteMemory()
	return nil
}

// start gives the task a view for the step's definition. old is the view that it replaces, or nil.
func (k *Task) start(ctx context.Context, t *Step, old *view, b *viewstore.Batch) error {
	rel := t.Definition.After
	// before is the previous definition of the same stored rows, and stays nil if the id is new.
	var before *catalog.Relation
	pause, lost := k.pause, k.loss.record
	if old != nil && old.rel.ID == rel.ID {
		before = old.rel
	} else if err := k.openStoredRows(rel); err != nil {
		return err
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
	k.noteCompiled()
	if err := k.rows.Define(ctx, b, before, rel); err != nil {
		return err
	}
	isReprocessed := old != nil && rel.Reprocessed > old.rel.Reprocessed
	// Without a backfill, the circuit is empty and is computed later. These fields tell that computation which stored rows it must keep. It keeps
	// the closed windows of an old view with emit = 'on_window_close' (Final), unless the definition predates that rule (StreamSemantics). Any
	// view inherits the rows that cannot be computed again. Other rows of a replaced query are discarded, unless the new view is Final or has a
	// temporal join.
	if !adopted && isReprocessed {
		v.fillReason, v.definedAt = k.findFillReason(rel, nil, t), t.To
		v.discardsRows = v.fillReason != stateLost
	} else if !adopted {
		v.fillReason, v.definedAt = k.findFillReason(rel, old, t), t.To
		v.keepsClosedWindows = old != nil && old.rel.Final && rel.Semantics >= catalog.StreamSemantics
		v.acceptsLoss = old != nil && rel.Discards > old.rel.Discards
		v.hadFaults = old != nil && !old.rel.SkipsFaults() && k.o.hasFaults(old.rel.ID)
		inherits := old != nil && k.inheritsRows(t.Definition, old)
		v.discardsRows = old != nil && !inherits && v.fillReason != stateLost && !rel.Temporal && !rel.Final
		if inherits && old.rel.ID != rel.ID && b != nil {
			if err := k.inheritRows(ctx, t, old.rel, b); err != nil {
				return err
			}
		}
	}
	// A loss and a pause belong to the stored rows, and pass to the new view with them.
	if b != nil && old != nil {
		if adopted || v.discardsRows {
			lost = nil
		}
		k.pause, k.loss = pause, loss{lost, true}
	}
	// If the definition is new or may give other rows, all members of a cluster compute the view at this Position.
	if old == nil || !old.hasSameRowsAs(rel) {
		v.sharedFillAt = t.To
	}
	k.inheritUnerased(old, t, b)
	k.noteComputed(t)
	// A replacement that is yet to be computed must learn how much input the old view has processed.
	if adopted || old == nil || b == nil {
		return nil
	}
	if isReprocessed {
		return viewstore.ResetProgress(b, rel.ID)
	}
	if k.hasStoppedOnlyInReplay(t, old) {
		k.lose(lostInReplay)
	}
	return k.handOverProgress(t, old, b)
}

// openStoredRows opens the stored rows of a view whose id is new to the task. If the store marks those rows as out of date since some
// Position, it loads that mark into k.gapInterval. It also loads their pause and their loss.
func (k *Task) openStoredRows(rel *catalog.Relation) (err error) {
	k.rows = k.o.Store.Rows(rel)
	if k.gapInterval, err = k.o.Views.OpenUnknown(rel.ID); err != nil {
		return err
	}
	if k.pause, err = viewstore.ReadPause(k.o.Views, rel.ID); err != nil {
		return err
	}
	k.loss = loss{}
	k.loss.record, err = viewstore.ReadLoss(k.o.Views, rel.ID)
	return err
}

// noteCompiled tells the scheduler that a definition has been compiled. It must be called once for each definition.
func (k *Task) noteCompiled() { k.scheduler.NoteCompiled(k.v.stopCause == nil && k.v.isRecomputed()) }

// open gives the view an empty circuit for the definition rel, or stops the view if the query cannot be compiled. Task.compute builds the
// circuit's state afterwards, in the step that applies the definition, or else in the next step at whose end all relations can be read.
func (k *Task) open(rel *catalog.Relation) {
	v := k.v
	k.o.routes.remove(v.program)
	if err := k.checkMayRun(rel); err != nil {
		v.reset(k.o, rel)
		k.stopView(err)
	} else if v.open(k.o, rel, k.catalog).stopCause != nil {
		k.stopView(v.stopCause)
	} else {
		k.o.routes.add(v.program)
	}
}

// adaptToInputs prepares the view for the step t. It empties the circuit, so that the view is computed again, if a stopped view is due
// for a retry or if the inputs' changes are not enough to update the view. It also refreshes those properties of the view that depend on
// other relations.
func (k *Task) adaptToInputs(t *Step, b *viewstore.Batch) {
	v := k.v
	readable := b != nil && t.isReadable()
	retries := readable && k.isRetryDue(k.o.Clock.Now())
	// In a replay, an input view without a running circuit may be unable to supply its changes (readsUnrecorded).
	lacksChanges := !readable && v.needsStepTo(t.To) && t.readsUnrecorded(v)
	if retries || lacksChanges || k.losesInputRows(t) {
		k.open(v.rel)
	}
	for _, in := range t.Inputs {
		if f := in.filledAt(t); f != nil && v.isRunning() && slices.Contains(v.inputs, in.Relation) {
			k.resetAfterInputFill(in.Outcome.Rel, f)
		}
	}
	k.classify(t.Frame.Catalog, t.Frame.Ordered)
	if err := t.checkInputs(v); err != nil {
		k.stopView(err)
	}
	k.linkFinerTiers(t, v)
}

// isReopenedBy reports whether adaptToInputs may empty the view's circuit in the step t, so that the step must not be skipped.
func (k *Task) isReopenedBy(t *Step) bool {
	if k.losesInputRows(t) || k.isRetryDue(k.o.Clock.Now()) || t.readsUnrecorded(k.v) {
		return true
	}
	wasComputedAgain := func(in Input) bool { return in.filledAt(t) != nil }
	return slices.ContainsFunc(t.Inputs, wasComputedAgain)
}

// classify updates those properties of the view that depend on other relations, if the catalog snap has changed since the last call.
// ordered is Frame.Ordered, the set of views whose order of changes matters to a view that reads them.
func (k *Task) classify(snap *catalog.Snapshot, ordered map[delta.RelationID]bool) {
	v := k.v
	if v.classifiedCatalog == snap {
		return
	}
	v.classifiedCatalog, v.hasOrderedReader = snap, ordered[v.rel.ID]
	v.keepsHistory, v.keepsExpiredGroups = k.preservesHistory(v), k.mustKeepExpiredGroups(snap)
	v.account.Spared = k.mustStopLast(v)
	k.restrictInherited()
}

// checkInputs returns an internal error if the circuit reads a relation that is not among the step's inputs, and whose changes it would
// therefore miss.
func (t *Step) checkInputs(v *view) error {
	if v.stopCause != nil || v.checkedProgram == v.program {
		return nil
	}
	for _, id := range v.inputs {
		if rel, ok := t.Frame.Catalog.ByID(id); ok && !slices.ContainsFunc(t.Inputs, func(in Input) bool { return in.Relation == id }) {
			return errs.New(errs.Internal, "the view reads %q, and its definition does not depend on that", rel.Name)
		}
	}
	v.checkedProgram = v.program
	return nil
}
