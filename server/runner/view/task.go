package view

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// This file runs one step of a view, which covers the changes of its inputs between two log Positions. Take calls advance, which skips a step
// that does not affect the view (trySkip). Otherwise apply does the work: it installs the view's new definition if the step has one, passes the
// changes to a running circuit (the view's incremental operators) or computes an empty circuit from all input rows, and stores the rows, the
// faults (rows on which the query fails) and the watermarks. All writes go into one batch of the heap, the key-value store that has the views'
// rows. In a replay the heap may already contain the step's writes, and the batch is then nil. Take then makes the rows readable, and reports
// the result.
//
// A gap (heap.Unknown) is an interval of Positions for which the view's stored rows are out of date. findGap returns the cause that applies at
// the end of a step, openGap returns the cause that is already recorded, and noteGap updates the record.

// Task maintains one materialized view, or runs one backfill. It has one owner at a time: the worker that takes its step, or whoever has
// claimed it from the scheduler between two steps. Only the owner may call a method, unless the method says otherwise.
type Task struct {
	o         *Env
	scheduler Place
	// Fill is set in the task of a backfill.
	Fill *Backfill

	// v is nil before the step that defines the view, and after the step that drops it. rows is the view's stored rows.
	v    *view
	rows viewstore.Rows
	// from and catalog are the start Position and the catalog of the last step that has begun.
	from    log.Position
	catalog *catalog.Snapshot
	// changedAt is the Position of the view's last change. gapInterval is set while the view's stored rows are marked as out of date, and
	// says since when and why: see noteGap.
	changedAt   log.Position
	gapInterval *heap.Unknown
	// pause and loss are the view's stored records of those names: see missed.go and loss.go.
	pause *viewstore.Pause
	loss  loss
	// splitBatch has the changes that remove other shards' rows after a shard was split, until the first step commits them. It is nil otherwise.
	splitBatch *viewstore.Batch
	retry      retry
	// saved has the view's watermarks from the checkpoint. If the view's state file is lost, rebuild uses them to compute the state. The
	// field is set only between Restore and the first step.
	saved savedProgress
	// hasUnreportedStop says that the view has stopped since its last step.
	hasUnreportedStop bool
	// isRecovering is set from Open until the first step after the replay. Any of those steps may be the one that makes the stored rows readable.
	isRecovering bool
	// interruption is set if the view has stopped during a shutdown of the server, which aborts every wait for disk space. No step and no
	// checkpoint may record that as a failure of the view, because its last checkpoint may have the only copy of its state.
	interruption error

	// Any goroutine may read the following fields, whose values are atomic.
	newest atomic.Pointer[Outcome]
	Memory memoryUse
	status status
}

// Take runs a step: it advances the circuit and the stored rows, and sets t.Result. A failure that concerns only this view stops the
// view, and Take then returns nil. A returned error, such as a failed write, concerns all views.
func (k *Task) Take(ctx context.Context, t *Step) error {
	t.task = k
	if k.Fill != nil {
		k.Fill.takeStep(t)
		return nil
	}
	if err := k.rebuild(ctx, t); err != nil {
		return err
	}
	k.from, k.catalog = t.From, t.Frame.Catalog
	if k.o.BeforeStep != nil {
		k.stopIfPanicked(errs.Guard(func() error {
			k.o.BeforeStep(ctx, k.RelationAfter(t))
			return nil
		}))
	}
	k.repeatStop(t)
	if k.v != nil {
		k.sampleStats()
	}
	if err := k.advance(ctx, t); err != nil {
		return err
	}
	if err := k.publishRows(ctx, t); err != nil {
		return err
	}
	k.noteMemory()
	k.scheduler.FitStateAfterStep(!t.IsQuick)
	if t.Definition != nil {
		t.IsSaved = !k.needsCheckpoint()
	}
	if k.v == nil {
		return nil
	}
	if err := k.reportResult(t); err != nil {
		return err
	}
	// After a new definition or a change of phase, the status is published at once. A request for the status may be unable to refresh it for
	// a long time while the task is busy, and would otherwise show the old status.
	if t.Definition != nil || k.hasNewState() {
		k.Describe()
	}
	return nil
}

// advance brings the circuit and the stored rows to the end of a step.
func (k *Task) advance(ctx context.Context, t *Step) (err error) {
	if k.interruption != nil {
		return k.interruption
	}
	// writes is false if the view's stored rows already include the step, as in a replay, and under --without-views.
	writes := !k.o.WithoutViews && k.o.Views.PositionOf(k.RelationAfter(t)).Less(t.To)
	if writes && k.v != nil {
		k.rows.Resume()
	}
	if skips, err := k.trySkip(t, writes); skips || err != nil {
		return err
	}
	var b *viewstore.Batch
	if writes || k.splitBatch != nil {
		if b, err = k.beginBatch(t); err != nil {
			return err
		}
	}
	err = k.apply(ctx, t, b)
	if err == nil {
		err = k.interruption
	}
	switch {
	case b == nil:
		return err
	case err != nil:
		b.Discard()
		return err
	}
	t.Wrote = true
	if t.isMerged() {
		k.o.Merging.noteBatch(b.Fullness(), t.Records)
	}
	return b.Commit()
}

// trySkip reports whether the step t does not affect the view, so that nothing needs to be written. In that case it also moves a running
// circuit to the step's end Position. The parameter writes is false if the step must not write anyway, as when it is replayed and already
// stored.
func (k *Task) trySkip(t *Step, writes bool) (bool, error) {
	v := k.v
	if t.Definition != nil || k.splitBatch != nil || t.expires(v) {
		return false, nil
	}
	// The step may empty the circuit, or a change of the faults of an input view may make this view unreadable or readable again.
	if mayChangePhase := k.isReopenedBy(t) || k.mayChangeFailure(t); mayChangePhase {
		return false, nil
	}
	// The step must write if the reason why the stored rows are out of date has changed, so that noteGap records it. Likewise for a loss.
	if writes && (k.findGap(t) != k.openGap() || k.loss.isUnsaved) {
		return false, nil
	}
	if v.stopCause != nil {
		// A stopped view skips the step, unless the step is replayed and already stored. The views that read this view may then need its stored
		// changes. Its first step stores its pause.
		return writes && (k.pause != nil || !v.needsPause()) || k.o.WithoutViews, nil
	}
	if v.isEmpty() || v.isRecomputed() {
		return false, nil
	}
	if !v.needsStepTo(t.To) {
		return true, nil
	}
	if idle, err := k.hasNoInput(t, v); !idle || err != nil {
		return false, err
	}
	// The step has no rows for the view. skip still refuses if the step's time alone may change the result.
	k.linkFinerTiers(t, v)
	m := t.moment(t.To)
	return v.skip(&m, t.To), nil
}

// apply does the work of a step that is not skipped, and collects its writes in the batch b. b is nil if nothing is to be written,
// because the step is replayed and already stored, or because the server runs with --without-views.
func (k *Task) apply(ctx context.Context, t *Step, b *viewstore.Batch) error {
	if t.Definition != nil {
		if err := k.redefine(ctx, t, b); err != nil || k.v == nil {
			return err
		}
		// In the original run, the new view may have stopped in its very first step.
		k.repeatStop(t)
	}
	k.adaptToInputs(t, b)
	if err := k.awaitJoined(t, b); err != nil {
		return err
	}
	wasRunning := k.v.isRunning()
	if err := k.stepCircuit(ctx, t, b); err != nil {
		return err
	}
	// If a replay does not produce the step's output with the circuit, the views that read this view (IsRead) get it from the stored rows.
	isAlreadyStored := b == nil && !k.o.WithoutViews
	hasCircuitOutput := wasRunning && k.v.isRunning()
	if isAlreadyStored && t.IsRead && !hasCircuitOutput {
		if err := k.emitStoredChanges(t); err != nil {
			return err
		}
	}
	for again := true; again; { // flushFaults may empty the circuit, which must then be computed again.
		if err := k.compute(ctx, t, b); err != nil {
			return err
		}
		var err error
		if again, err = k.flushFaults(t, b); err != nil {
			return err
		}
	}
	if err := k.flushOutput(t); err != nil {
		return err
	}
	if err := k.emitResumedWatermarks(t); err != nil {
		return err
	}
	if err := k.saveProgress(t, b); err != nil {
		return err
	}
	if err := k.saveLoss(b); err != nil || b == nil {
		return err
	}
	if err := k.expire(ctx, t, b); err != nil {
		return err
	}
	if err := k.noteFailing(t, b); err != nil {
		return err
	}
	return k.noteGap(t, b)
}

// findGap returns why the view's stored rows are out of date at the end of a step, or 0 if they are up to date.
func (k *Task) findGap(t *Step) (gap heap.Cause) {
	// Lost means that the view is not maintained and has no state. Passed means that it only skips Positions, and is computed at a later one.
	switch v := k.v; {
	case v.stopCause != nil:
		return heap.Lost
	case v.isEmpty() && v.isRecomputed():
		gap = heap.Passed
	case v.isEmpty() && v.phase != awaitingParts:
		return heap.Lost
	}
	return max(gap, k.findInputGap(t))
}

// findInputGap is findGap for what the view's inputs cause.
func (k *Task) findInputGap(t *Step) (gap heap.Cause) {
	for _, in := range t.Inputs {
		if in.Outcome != nil && slices.Contains(k.v.inputs, in.Relation) {
			// A greater heap.Cause is worse. The cause is capped at Stale, because an input that is Lost leaves this view's own state intact.
			gap = max(gap, min(in.Outcome.gap, heap.Stale))
		}
	}
	return gap
}

// openGap returns the reason why the view's stored rows are currently marked as out of date, or 0 if they are not.
func (k *Task) openGap() heap.Cause {
	if k.gapInterval == nil {
		return 0
	}
	return k.gapInterval.Cause
}

// noteGap records in the batch b the intervals of Positions for which the view has no valid stored rows, so that no query reads the view
// as of such a Position. An interval arises while the view is stopped or has no state, while an input is out of date, and inside a step
// that merges several ticks.
func (k *Task) noteGap(t *Step, b *viewstore.Batch) error {
	if k.findGap(t) == heap.Stale && k.o.Replicated && k.v.rel.Final && k.v.isRunning() {
		// This member has closed windows over an outdated input, whereas the other members have read other rows.
		k.stopView(errDiverges)
	}
	id, gap := k.v.rel.ID, k.findGap(t)
	// u is the open interval, or else one that begins with this step. A step over several ticks has skipped (Passed) the Positions between them.
	u := heap.Unknown{After: t.From}
	if k.gapInterval != nil {
		u = *k.gapInterval
	} else if t.Ticks.To > t.Ticks.From+1 {
		u.Cause = heap.Passed
	}
	u.Cause = max(u.Cause, gap)
	if t.lostState {
		u.Cause = heap.Lost
	}
	// The cases are, in order: an interval begins or gets a worse cause, the open interval ends, and an interval lies within this step.
	switch {
	case gap != 0 && (k.gapInterval == nil || u != *k.gapInterval):
		k.gapInterval = &u
		return b.BeginUnknown(id, u)
	case gap == 0 && k.gapInterval != nil:
		k.gapInterval = nil
		return b.EndUnknown(id, u)
	case gap == 0 && u.Cause != 0:
		return b.NoteUnknown(id, u)
	}
	return nil
}

// beginBatch returns the write batch for the step t. If a shard split has left an uncommitted batch, it returns that batch. If the step
// gives the view a new id, a new batch also covers the old id.
func (k *Task) beginBatch(t *Step) (_ *viewstore.Batch, err error) {
	b := k.splitBatch
	k.splitBatch = nil
	if b == nil {
		owners := []delta.RelationID{k.RelationAfter(t)}
		if d := t.Definition; d != nil && d.Before != 0 && d.Before != owners[0] {
			owners = append(owners, d.Before)
		}
		b = &viewstore.Batch{}
		b.Batch, err = k.o.Views.BeginFor(t.To, owners...)
	}
	b.At, b.Arrival = t.To, t.Frame.Arrival
	return b, err
}

// expire applies the expirations that the step t orders for the view. They remove old records of rows on which the query has failed, and
// old rows of an append-only view.
func (k *Task) expire(ctx context.Context, t *Step, b *viewstore.Batch) error {
	if err := k.expireFaults(t, b); err != nil {
		return err
	}
	rel := k.v.rel
	for _, c := range t.Frame.Expirations {
		if c.Relation != rel.ID || rel.Retention == 0 {
			continue
		}
		expired, err := k.rows.Expire(ctx, b, c)
		if err != nil {
			return err
		}
		if expired {
			k.changedAt = t.To
		}
	}
	return nil
}

// publishRows makes the view's committed rows readable by queries. During a replay it does nothing until the step has reached the
// Positions of all stores.
func (k *Task) publishRows(ctx context.Context, t *Step) error {
	if t.To.Less(k.o.StoresAlignedAt) || k.o.WithoutViews {
		return nil
	}
	changed, err := k.rows.Publish(ctx)
	t.Wrote = t.Wrote || changed
	return err
}
