package view

import (
	"bytes"
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// A view that only adds rows must neither repeat nor skip a row when it loses its operator state or its query is replaced. It therefore stores
// its progress (viewstore.Progress) with its rows. The progress has three parts:
//
//   - The watermarks, which are encoded in Times together with the number of rows read from each input (ReadTimes, WriteTimes).
//   - The records of late events, and of failing events, on which the query has failed (ReadEvents, AddEvents).
//   - The stop, which is zero while the view runs. At is the Position up to which the view has processed all input, and Beyond counts the rows
//     that it has emitted for later input. Interrupted says that the view stopped or lost its state, instead of being replaced while running.
//     Failing says that it had failing rows that it did not skip, and Redefined that its query has been replaced since.
//
// saveProgress writes the progress in each step, and handOverProgress passes it to a replacement. For a circuit without state, findProgress
// reads it, and resume builds the state from it. See "Going on from stored progress" in sql/ivm/DESIGN.md.

// currentProgress is the zero Position. As an argument of ReadTimes or WriteTimes, it selects a view's latest stored watermarks. Any
// other Position selects the copy that was kept for a replay of the definition at that Position.
var currentProgress log.Position

// saveProgress stores the view's watermarks, and the events on which its query has failed, at the end of a step. b is nil in a replay of
// a step whose writes are already stored.
func (k *Task) saveProgress(t *Step, b *viewstore.Batch) error {
	v, id := k.v, k.v.rel.ID
	if !v.isRunning() {
		return k.saveStop(t, b)
	}
	var p viewstore.Progress
	if v.program.Resumable() {
		p.Progress = v.program.TakeProgress()
	}
	if b == nil {
		return nil
	}
	// The state was computed from the inputs in this step, so the progress that the previous circuit has stored no longer applies.
	if v.computedAt == t.To {
		if err := viewstore.ResetProgress(b, id); err != nil {
			return err
		}
		k.pause, t.HasResumed = nil, v.keptStoredRows
		if err := viewstore.WritePause(b, id, nil); err != nil {
			return err
		}
	}
	// A new definition has resumed from the stored watermarks in this step. A copy of them is kept under the step's Position, so that a
	// replay of the definition resumes from the same watermarks.
	if t.resumedFrom != nil && v.sharedFillAt == t.To {
		if err := t.resumedFrom.WriteTimes(b, id, t.To); err != nil {
			return err
		}
	}
	if err := p.AddEvents(b, id); err != nil || bytes.Equal(p.Times, v.savedTimes) {
		return err
	}
	v.savedTimes = p.Times
	return p.WriteTimes(b, id, currentProgress)
}

// saveStop records with the view's stored watermarks that the view is no longer running, and how much input it has processed. Only the
// first step that the view has not completed writes this record.
func (k *Task) saveStop(t *Step, b *viewstore.Batch) error {
	if b == nil {
		return nil
	}
	if err := k.savePause(t, b); err != nil {
		return err
	}
	p, err := viewstore.ReadTimes(b, k.v.rel.ID, currentProgress)
	// p is nil if the view stores no watermarks, and Interrupted is set if an earlier step has already recorded the stop.
	if p == nil || p.Interrupted {
		return err
	}
	k.stopAt(p, t, k.v.rel)
	p.Interrupted, p.Beyond = true, t.emittedRows
	return p.WriteTimes(b, k.v.rel.ID, currentProgress)
}

// stopAt records in p that the view rel has processed its input only up to the start of the step t, unless p already records a stop.
func (k *Task) stopAt(p *viewstore.Progress, t *Step, rel *catalog.Relation) {
	if p.At.IsZero() {
		p.At, p.Failing = t.From, !rel.SkipsFaults() && k.o.hasFaults(rel.ID)
	}
}

// handOverProgress gives the task's new view the progress (the watermarks and the failing events) of old, the view that it replaces. If
// an earlier release wrote the new definition, a replay must repeat that release's result. The progress is then passed on only in the
// cases in which that release also continued without losing events.
func (k *Task) handOverProgress(t *Step, old *view, b *viewstore.Batch) error {
	v := k.v
	p, err := viewstore.ReadTimes(k.o.Views, old.rel.ID, currentProgress)
	if err != nil {
		return err
	}
	if old.isRunning() && old.program.Resumable() {
		p = &viewstore.Progress{Progress: ivm.Progress{Times: old.program.Times()}}
	}
	// wasExact is the case in which an earlier release lost no events: the new query maps each event by itself and follows no event time, and
	// the old view was running and had no failing rows to correct.
	mapsRowByRow := v.stopCause == nil && v.program.Stateless && len(v.rel.EventTimes) == 0
	wasExact := mapsRowByRow && old.isRunning() && !v.hadFaults
	isLegacy := v.rel.Semantics < catalog.WatermarkSemantics
	keepsProgress := p != nil && (!isLegacy || old.hasSameRowsAs(v.rel) || wasExact)
	if !keepsProgress {
		return viewstore.ResetProgress(b, v.rel.ID)
	}
	k.stopAt(p, t, old.rel)
	p.Interrupted = !old.isRunning()
	p.Redefined = p.Redefined || !old.hasSameRowsAs(v.rel)
	if old.rel.ID != v.rel.ID {
		if err := p.ReadEvents(k.o.Views, old.rel.ID); err != nil {
			return err
		}
	}
	if err := p.AddEvents(b, v.rel.ID); err != nil {
		return err
	}
	return p.WriteTimes(b, v.rel.ID, currentProgress)
}

// findProgress returns the stored watermarks and failing events from which the view's empty circuit can resume in the step t, together
// with the counts of the input rows that have arrived since. It returns nil if the view cannot resume.
func (k *Task) findProgress(ctx context.Context, t *Step, from *viewstore.Reading) (*resumption, error) {
	v := k.v
	if !v.program.Resumable() || v.rel.Staged() {
		return nil, nil
	}
	isLegacy := v.rel.Semantics < catalog.WatermarkSemantics
	// A view that an earlier release has defined resumes only after a loss of state, or in a step that applies a definition of its own.
	if isLegacy && v.fillReason != stateLost && t.Definition == nil {
		return nil, nil
	}
	source, at := from.RowsOf(v.rel.ID), currentProgress
	if t.Version == nil { // A Reading of the past has no progress.
		source = k.o.Views
	}
	// If the step is replayed and its writes are already stored, the current watermarks are too new. The view resumes from the copy that the
	// original step kept.
	if !k.o.Views.PositionOf(v.rel.ID).Less(t.To) {
		source, at = k.o.Views, t.To
	}
	p, err := viewstore.ReadTimes(source, v.rel.ID, at)
	if p == nil {
		return nil, err
	}
	// No stop is recorded, so the view was running up to the start of this step. Beyond counts the rows that it has emitted since.
	if p.At.IsZero() {
		p.Interrupted, p.Beyond = true, t.emittedRows
		k.stopAt(p, t, v.rel)
	}
	r := &resumption{Progress: p, missed: map[delta.RelationID]int{}}
	for _, in := range v.program.Events() {
		count, lost, err := countMissed(ctx, from, in, p)
		if err != nil {
			return nil, err
		}
		r.missed[in.ID] = count
		r.lost = r.lost || lost
	}
	return r, p.ReadEvents(source, v.rel.ID)
}

// countMissed counts the rows that the input relation has received since the Position p.At, up to which the view has processed its input.
// lost is true if some of those rows are no longer stored.
//
// The initial rows of a newly created input view do not count, because they result from earlier events. A backfill gives those rows a
// Position before the input view's definition. A follower or a replay runs no backfill, so countMissed excludes the rows explicitly.
func countMissed(ctx context.Context, from *viewstore.Reading, in *catalog.Relation, p *viewstore.Progress) (count int, lost bool, _ error) {
	after := p.At
	if in.AppendOnly && !p.Interrupted {
		h, err := from.HeadOf(in.ID)
		if err != nil {
			return 0, false, err
		}
		if after.Less(h.Birth) {
			after = h.Birth
		}
	}
	return from.CountAfter(ctx, in, after)
}

// resumption is a view's stored progress, together with what its inputs have received since. missed counts the new rows of each input,
// and lost is set if some of them are no longer stored. empty is set if the view has never had a row: see ivm.Resumption.Empty.
type resumption struct {
	*viewstore.Progress
	missed      map[delta.RelationID]int
	lost, empty bool
}

// prefersResuming reports whether a view that has lost its state, and could be computed again, should resume from the stored progress r
// instead. Resuming preserves the view's watermarks, which are stored nowhere else, so it concerns only views with emit = 'on_window_close'
// (Final) and views that follow an event time. The latter do not resume if that would make them forget a row on which the query has failed.
// No view prefers to resume if its query was replaced, if missed input is gone, or if this step itself has emptied the circuit.
func (k *Task) prefersResuming(t *Step, r *resumption) bool {
	v := k.v
	if v.fillReason != stateLost || r.Redefined || r.lost || t.lostState {
		return false
	}
	// The failures are known if there were none, or if each has the id of its event. Those that cannot be repaired count under the zero EventID.
	knowsFaults := !r.Failing || len(r.Failed) > 0 && r.Failed[ivm.EventID{}] == 0
	return v.rel.Final || len(v.rel.EventTimes) > 0 && knowsFaults
}

// resume builds the state of the view's empty circuit so that it continues from the stored progress r. It passes to yield only the rows
// that the view had not emitted at that point.
func (k *Task) resume(ctx context.Context, t *Step, from *viewstore.Reading, r *resumption, yield func(delta.Delta) error) error {
	v := k.v
	v.program.Resume(ivm.Resumption{Progress: r.Progress.Progress, Missed: r.missed, Interrupted: r.Interrupted, Failing: r.Failing,
		Empty: r.empty, IsAwaited: v.hasOrderedReader && len(v.rel.EventTimes) > 0, Replicated: k.o.Replicated, Expiry: from.Expiry,
		FindsOtherRows: k.findsOtherRows(ctx, from)})
	v.keptStoredRows, t.resumedFrom = true, r.Progress
	k.checkLookupTime(ctx, t, from, r.At, r.missed)
	if r.lost {
		v.lossInFill = lostExpired
	}
	err := v.compute(ctx, from, yield)
	// A stateless view does not read the earlier events again, so it must keep the stored records of the events that it has skipped.
	if v.program.Stateless && v.rel.SkipsFaults() && !r.Failing {
		v.faults.replacesStored = false
	}
	return err
}

// emitResumedWatermarks passes the view's watermarks to the views that read it, if it has resumed from its stored progress in this step.
func (k *Task) emitResumedWatermarks(t *Step) error {
	if t.resumedFrom == nil || !k.v.isRunning() {
		return nil
	}
	t.addOutput(k.v.program.ResumedWatermarks(int(k.o.Changes.CountRows(k.v.rel.ID, t.Ticks.From, t.Ticks.To))))
	return k.flushOutput(t)
}

// awaitsCorrection reports whether an event on which the view's query fails is kept until the query is corrected, instead of being
// skipped. The internal views that compute a shard's partial results never keep such events, because their queries cannot be corrected.
func (v *view) awaitsCorrection() bool { return !v.rel.SkipsFaults() && v.rel.PartOf == 0 }
