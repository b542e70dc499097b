package view

import (
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/version"
)

// This file runs a view's circuit during a step. stepCircuit passes the step's changes to a running circuit. compute fills an empty
// circuit, which means that it computes the state from all rows of the inputs. Both give their output to emit, which writes it to the
// view's stored rows and queues it for the views that read this view.
//
// Throughout the file, the batch b collects the step's writes to the heap, the key-value store that has the views' rows. b is nil when
// the step is replayed after a restart and the heap already contains its writes.

// stepCircuit passes the input changes of the step t to a running circuit, and emits the circuit's output. b is nil in a replay of a step
// whose output is already stored.
func (k *Task) stepCircuit(ctx context.Context, t *Step, b *viewstore.Batch) error {
	v := k.v
	if !v.needsStepTo(t.To) {
		return nil
	}
	if v.isRecomputed() {
		return k.runQuery(ctx, t, b)
	}
	return t.feed(ctx, v, func(last bool) error {
		if err := k.takeResult(ctx, t, b); err != nil || last {
			return err
		}
		// More calls of the circuit follow in this step. In between, state is evicted if memory is short, and the output so far is passed on.
		k.fitState()
		return k.flushOutput(t)
	})
}

// runQuery is stepCircuit for a view without an incremental form, which runs its whole query in each step. The query needs a snapshot of
// all relations at the end of the step. If the step has no such snapshot, a view whose result may have changed loses its state, and is
// computed in the next step that has a snapshot.
func (k *Task) runQuery(ctx context.Context, t *Step, b *viewstore.Batch) error {
	v := k.v
	if b == nil || !t.isReadable() {
		// Without a batch, the result cannot be stored, so the state is always given up then. k.open empties the circuit.
		if b == nil || t.hasRows(v) || v.program.ChangesWithClock {
			k.open(v.rel)
		}
		return nil
	}
	// The query reads its inputs from the snapshot, and the circuit only needs to know which of them have changed. It is therefore enough to
	// pass the first non-empty chunk of each input's changes.
	deltas := changes.Deltas{}
	for _, in := range t.findChanged(v) {
		for i := 0; i < len(in.chunks) && deltas[in.rel.ID].Len() == 0; i++ {
			if err := t.addInput(deltas, v, in.chunks[i:i+1]); err != nil {
				return err
			}
		}
	}
	err := k.read(t, b, func(r *viewstore.Reading) {
		v.reading, v.stepState = r, stepState{}
		v.step(ctx, deltas, t.To, t.moment(t.To))
		v.reading = nil
	})
	if err != nil {
		return err
	}
	return k.takeResult(ctx, t, b)
}

// takeResult handles the result of the circuit's step: it emits the output, or deals with the failure.
func (k *Task) takeResult(ctx context.Context, t *Step, b *viewstore.Batch) error {
	v := k.v
	d := v.out
	v.out = delta.Delta{}
	if v.stepErr != nil {
		t.watermarkRuns = nil
		// If the step ran out of memory only because it merged several appends, the view is computed again instead of being stopped.
		if k.recoverFromMerge(t) {
			d.Release()
			return nil
		}
		return k.fail(ctx, v.stepErr)
	}
	if !v.isRecomputed() {
		k.o.Merging.noteStep(k.o.Memory, v.peak, t.Records)
	}
	v.updateAccount()
	t.watermarkRuns = append(t.watermarkRuns, v.program.TakeRuns()...)
	// The rows of expired time buckets go straight to the views that read this view. They can bypass the output that is buffered in
	// v.pending, because they never cancel a delete there: see ivm.Program.ExpiresFirst.
	t.addOutput(v.program.Expired())
	if v.pending != nil {
		defer d.Release()
		return k.fail(ctx, errs.Guard(func() error { return v.pending.Add(d, 1) }))
	}
	return k.emit(ctx, d, true, t, b)
}

// addOutput takes ownership of the delta d and queues it for the views that read this view. It ignores d if no task reads the view.
func (t *Step) addOutput(d delta.Delta) {
	if d.Len() == 0 || !t.IsRead {
		return
	}
	if t.output == nil {
		t.output = changes.Deltas{}
	}
	t.output[d.Relation] = d
}

// flushOutput moves the output that addOutput has queued to the changes.Buffer, from which other views read this view's changes.
func (k *Task) flushOutput(t *Step) error {
	output := t.output
	t.output = nil
	if output == nil {
		return nil
	}
	return k.o.Changes.Add(k.v.rel.ID, changes.Chunk{Tick: t.Ticks.To}, output)
}

// emit takes ownership of d, which is some or all of the view's output in a step. It stores d and queues it for the views that read this
// view. last is true for the step's last delta. An append-only view stores no weights, so emit repeats each row as often as its weight
// says, which may divide d into several deltas.
func (k *Task) emit(ctx context.Context, d delta.Delta, last bool, t *Step, b *viewstore.Batch) error {
	if !k.v.rel.AppendOnly || d.Len() == 0 {
		return k.emitPiece(ctx, d, last, t, b)
	}
	defer d.Release()
	if _, err := op.CountAppended(processors.Batch{Rows: d.Rows, Weights: d.Weights}); err != nil {
		return k.fail(ctx, err)
	}
	return viewstore.EachUnweighted(&k.o.Options, d, func(piece delta.Delta, endsDelta bool) error {
		return k.emitPiece(ctx, piece, last && endsDelta, t, b)
	})
}

// write applies the delta d to the view's stored rows, unless b is nil, and queues d for the views that read this view.
func (k *Task) write(ctx context.Context, d delta.Delta, t *Step, b *viewstore.Batch) error {
	v := k.v
	if d.Len() == 0 {
		d.Release()
		return nil
	}
	// t.output holds one delta for each relation, so an earlier delta of the view must be flushed before d takes its place.
	if t.output[v.rel.ID].Len() > 0 {
		if err := k.flushOutput(t); err != nil {
			return err
		}
	}
	d.Relation, d.From, d.To = v.rel.ID, t.From, t.To
	t.addOutput(d)
	k.changedAt = t.To
	t.emittedRows += int64(d.Len())
	v.stats.changes += int64(d.Len())
	if b == nil {
		return nil
	}
	if err := k.rows.Write(ctx, b, d); !k.stopIfPanicked(err) {
		return err
	}
	return nil
}

// compute computes the circuit's state from all input rows, if the circuit is empty and the inputs can be read as of the end of the step.
// It then emits v.pending. After such a computation, v.pending is the result minus the stored rows. After an ordinary step, it has any
// output that was buffered during the step.
//
// fillCircuit computes the state together with the change of the stored rows. refill computes only the state, for a replayed step whose rows
// are already stored.
func (k *Task) compute(ctx context.Context, t *Step, b *viewstore.Batch) (err error) {
	v := k.v
	if t.Version != nil {
		v.awaitParts(t.Version.Value)
	}
	// The step that creates or replaces the view (isDefinedIn) computes the state even in a replay, where the inputs must be read as of the past.
	switch {
	case v.phase != empty:
	case b != nil && (t.isReadable() || k.isDefinedIn(t) || k.hasWaited() && v.sharedFillAt == t.To):
		err = k.fillCircuit(ctx, t, b)
	case k.isDefinedIn(t):
		err = k.refill(ctx, t)
	}
	pending := v.pending
	v.pending = nil
	defer pending.Close()
	if pending != nil && err == nil {
		err = pending.EmitPieces(func(piece delta.Delta, last bool) error { return k.emit(ctx, piece, last, t, b) })
	}
	// ErrSuperseded means that the view is being dropped or replaced. It stops only this view, whereas any other error here stops all views.
	if errors.Is(err, version.ErrSuperseded) {
		return k.fail(ctx, err)
	}
	return err
}

// makeRoom evicts state to disk before the circuit is computed from its inputs, because that computation can evict only its own state.
func (k *Task) makeRoom() {
	k.Describe() // This publishes the view's status, which shows it as being computed.
	k.fitState()
	for k.v.fillReason == stateLost && k.o.Memory != nil && k.o.Neighbours.NeedsRoom() {
		if !k.o.Neighbours.EvictIdle() {
			return
		}
	}
}

// fillCircuit computes the view from its inputs as of the end of the step.
func (k *Task) fillCircuit(ctx context.Context, t *Step, b *viewstore.Batch) error {
	v := k.v
	k.makeRoom()
	if k.pause != nil && k.pause.IsNew {
		v.fillReason = created
	}
	var at *version.Version
	if t.Version != nil {
		at = t.Version.Value
	}
	if err := t.prepareFill(ctx, v, at); err != nil {
		return k.fail(ctx, err)
	}
	if v.rel.AppendOnly {
		return k.fillStream(ctx, t, b)
	}
	err := k.read(t, b, func(r *viewstore.Reading) {
		v.stepErr = errs.Guard(func() error { return k.recompute(ctx, t, r) })
	})
	if err != nil {
		return err
	}
	k.noteComputed(t)
	if v.stepErr != nil {
		return k.failFill(ctx, v.stepErr)
	}
	t.noteFilled(v, false)
	return nil
}

// emitPiece writes one of the deltas into which a step's output is divided, and passes it to the views that read this view, together with
// the watermarks that belong to its rows. Other queued output, such as the changes of expired buckets, is normally held back until
// the step's last delta, for which last is true.
func (k *Task) emitPiece(ctx context.Context, piece delta.Delta, last bool, t *Step, b *viewstore.Batch) error {
	if last {
		// The last delta carries all remaining watermarks of the step.
		t.addOutput(t.watermarkRuns.TakeFirst(k.v.rel.ID, 0, true))
		return k.write(ctx, piece, t, b)
	}
	count := int64(0)
	for i := range piece.Len() {
		count += piece.Weight(i)
	}
	runs := t.watermarkRuns.TakeFirst(k.v.rel.ID, count, false)
	// Earlier rows of the view itself cannot be held back, because they must precede this delta. write then flushes the whole queue first.
	var heldBack changes.Deltas
	if hasEarlierRows := t.output[k.v.rel.ID].Len() > 0; !hasEarlierRows {
		heldBack = t.output
		t.output = nil
	}
	t.addOutput(runs)
	if err := k.write(ctx, piece, t, b); err != nil {
		return err
	}
	err := k.flushOutput(t)
	t.output = heldBack
	return err
}

// noteComputed records that the step t has computed the view from its inputs. The rows that were read bring the next checkpoint forward,
// because a restart before that checkpoint would have to read them again.
func (k *Task) noteComputed(t *Step) {
	k.changedAt, k.v.computedAt = t.To, t.To
	k.o.UnsavedRecords.Add(k.v.stats.read.Load())
}

// losesInputRows reports whether the view has no incremental form and rows of its inputs expire in the step t. The view must then be
// computed again in this step. If it waited for its next input instead, cluster members and replays could see the expiration at different
// Positions.
func (k *Task) losesInputRows(t *Step) bool {
	return k.v.needsStepTo(t.To) && k.v.isRecomputed() && t.expiresInputs(k.v)
}

// expiresInputs reports whether a step may expire rows of a view's inputs.
func (t *Step) expiresInputs(v *view) bool {
	return slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { return slices.Contains(t.ExpiredInputs, id) })
}
