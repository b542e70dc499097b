package view

import (
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/viewstore"
)

// After a crash the stores are at different Positions, so a view's stored rows may already include the step that is replayed. This file
// handles such a step for a view whose circuit (its incremental operators) is not running:
//
//   - emitStoredChanges reads the view's changes from its store, for the views that read it. readsUnrecorded tells such a reader that an
//     input cannot supply its changes in this way.
//   - If a definition in the step has emptied the circuit (isDefinedIn), refill computes the state from all input rows, but writes no rows.
//     It keeps that state only if the computed rows match the stored rows (agreesWithStored).

// readsUnrecorded reports whether v reads a view whose changes a replay cannot obtain. Such an input has no running circuit, and its
// changes cannot be read from its stored rows either (emitStoredChanges). That applies to a downsampling view with a retention, whose
// expired time buckets are not stored, and in turn to any view without a running circuit that reads such a view.
func (t *Step) readsUnrecorded(v *view) bool {
	return slices.ContainsFunc(t.Inputs, func(in Input) bool {
		return in.Outcome != nil && in.Outcome.hasUnrecordedChanges && slices.Contains(v.inputs, in.Relation)
	})
}

// emitStoredChanges passes a view's changes to the views that read it, in a replayed step in which its circuit is not running. It reads the
// changes from the view's stored rows, which already include the step.
func (k *Task) emitStoredChanges(t *Step) error {
	// The circuit may have emitted some output before it failed in this step. The stored changes replace that output.
	t.output = nil
	k.o.Changes.Revoke(k.v.rel.ID, t.Ticks.To)
	// The views that read an append-only view must be computed again if this step replaced all its rows (Rows.Restart). The store records
	// only the last such replacement, so any definition before that one is assumed to have replaced all rows too.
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

// A replay computes a new or replaced view in the tick of its definition, as the original run did. A later tick would be wrong: a view
// that keeps its stored rows would miss the events in between, and a view with a temporal join or with emit = 'on_window_close' would get
// other rows. After a crash each store may be at a different Position, so each is read as of the definition's tick:
//
//   - The tables may be ahead, and are read through their undo records.
//   - The column store may be ahead, and its later events are left out.
//   - The input views may be ahead. They are read through their undo records or, if they are append-only, without their later rows.
//   - If the view's own rows are behind the tick, they are written as usual. If they include the tick, only the circuit's state is
//     computed.
//
// Rows of streams and append-only views do not expire between such a definition and the checkpoint that follows it.

// isDefinedIn reports whether a definition in the step t has emptied the view's circuit, and the step has a snapshot from which to
// compute the state. In a replay, such a step has a snapshot even if some store is already ahead of it.
func (k *Task) isDefinedIn(t *Step) bool {
	v := k.v
	return v.isEmpty() && !v.isRecomputed() && v.sharedFillAt == t.To && t.Version != nil
}

// refill computes the circuit's state in a replayed step whose output is already stored, and writes no rows. It leaves the circuit empty,
// as after a loss of state, in two cases: the view stopped later in the original run, or the computed rows differ from the stored rows,
// as they do if the original computation failed.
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
		_ = columns.Close() // Task.read takes its own snapshot of the column store.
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

// failFill handles an error from computing the circuit's state from the inputs. It acts like Task.fail, with one exception. If a replay
// can no longer read the inputs as of the step, the view is not stopped, but computed in the next step at which all relations can be
// read.
func (k *Task) failFill(ctx context.Context, err error) error {
	if !errors.Is(err, viewstore.ErrPastLost) {
		return k.fail(ctx, err)
	}
	k.open(k.v.rel)
	return nil
}

// agreesWithStored computes the circuit's state from the inputs, and reports whether the stored rows need no change to match the result.
func (k *Task) agreesWithStored(ctx context.Context, t *Step, from *viewstore.Reading) (bool, error) {
	v := k.v
	if v.rel.AppendOnly {
		result := viewstore.NewSequence(&k.o.Options, v.rel, v.temporarySpace())
		defer result.Close()
		replace, err := k.computeStream(ctx, t, from, result)
		// A view that has resumed from its stored watermarks (resumedFrom) counts as agreeing, here and below, whatever the comparison shows.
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
