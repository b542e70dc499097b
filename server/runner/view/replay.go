package view

import (
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/viewstore"
)

// After a crash the stores are at different Positions, so a view's stored rows may be ahead of the step that is replayed. This file handles
// such steps: it supplies the view's changes from its store (emitStoredChanges), and fills its circuit without writing rows again (refill).

// readsUnrecorded reports whether v reads a view that has no running circuit, and whose changes emitStoredChanges cannot supply. That
// concerns a downsampling view with a retention, whose expired time buckets the heap lacks, and any view without a running circuit that
// reads one.
func (t *Step) readsUnrecorded(v *view) bool {
	return slices.ContainsFunc(t.Inputs, func(in Input) bool {
		return in.Outcome != nil && in.Outcome.hasUnrecordedChanges && slices.Contains(v.inputs, in.Relation)
	})
}

// emitStoredChanges passes a view's changes to the views that read it, in a replayed step in which its circuit is not running. It reads the
// changes from the view's stored rows, which already include the step.
func (k *Task) emitStoredChanges(t *Step) error {
	t.output = nil
	k.o.Changes.Revoke(k.v.rel.ID, t.Ticks.To)
	// A restart replaces all rows of an append-only view. Only the last restart is recorded, so a definition before it is assumed to have
	// caused a restart too.
	if restarted := k.rows.Restarted(); restarted == t.To || t.Definition != nil && t.To.Less(restarted) {
		t.noteFilled(k.v, true)
	}
	return k.rows.Changes(t.From, t.To, func(d delta.Delta) error {
		d.Rows.Retain()
		d.From, d.To = t.From, t.To
		t.addOutput(d)
		return k.flushOutput(t)
	})
}

// A replay computes a new or replaced view in the tick of its definition, as the first run did. A later tick would not do: a view that
// keeps its rows would miss the events in between, and a final view or a temporal join would get other rows. The stores may be anywhere
// after a crash, so each is read as of that tick:
//
//   - The heap of tables may be ahead, and is read through its undo records.
//   - The column store may be ahead, and its later events are left out.
//   - The views that the view reads may be ahead, and are read through their undo records, or without the later entries of their journals.
//   - The view's own rows are behind the tick, and are written as usual; or they have the tick, and only the circuit is filled.
//
// Streams and append-only views do not expire between such a definition and the checkpoint that follows it.

// isDefinedIn reports whether a definition in this step has emptied the view's circuit, and the circuit can be filled again even if some
// store is already ahead of the step.
func (k *Task) isDefinedIn(t *Step) bool {
	v := k.v
	return v.isEmpty() && !v.isRecomputed() && v.sharedFillAt == t.To && t.Version != nil
}

// refill fills the circuit of a view whose rows the heap already has for the step. The circuit is emptied again, so that the view has lost
// its state, if it computes other rows than those stored, as after a failed computation, or if the view has stopped later.
func (k *Task) refill(ctx context.Context, t *Step) error {
	v := k.v
	lost, err := k.o.Views.WasLost(v.rel.ID, t.To)
	if err != nil {
		return err
	}
	if lost {
		k.open(v.rel)
		return nil
	}
	rows, columns, err := k.rows.Snapshot(t.To, t.Version.Value)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()
	if columns != nil {
		_ = columns.Close() // read takes its own snapshot.
	}
	if err := t.prepareFill(ctx, v, t.Version.Value); err != nil {
		return k.fail(ctx, err)
	}
	var agrees bool
	err = k.read(t, rows, func(from *viewstore.Reading) {
		v.stepErr = errs.Guard(func() (err error) {
			agrees, err = k.agreesWithStored(ctx, t, from)
			return err
		})
	})
	switch {
	case err != nil:
		return err
	case v.stepErr != nil:
		return k.failFill(ctx, v.stepErr)
	case agrees:
		t.noteFilled(v, false)
	default:
		k.open(v.rel)
	}
	return nil
}

// failFill handles an error in computing the circuit from its inputs as fail does, with one exception. If a replay can no longer read the
// inputs as of the step, the view is computed later instead, in the next step at which all relations can be read.
func (k *Task) failFill(ctx context.Context, err error) error {
	if !errors.Is(err, viewstore.ErrPastLost) {
		return k.fail(ctx, err)
	}
	k.open(k.v.rel)
	return nil
}

// agreesWithStored fills the view's circuit, and reports whether the stored rows need no change.
func (k *Task) agreesWithStored(ctx context.Context, t *Step, from *viewstore.Reading) (bool, error) {
	v := k.v
	if v.rel.AppendOnly {
		result := viewstore.NewSequence(&k.o.Options, v.rel, v.temporarySpace())
		defer result.Close()
		replace, err := k.computeStream(ctx, t, from, result)
		return t.resumedFrom != nil || !replace && result.IsStored(), err
	}
	defer func() {
		v.pending.Close()
		v.pending = nil
	}()
	if err := k.recompute(ctx, t, from); err != nil || t.resumedFrom != nil {
		return true, err
	}
	return v.pending.IsEmpty()
}
