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

// A view that only adds rows must neither repeat nor skip a row when it loses its circuit or its query is replaced. It therefore stores its
// progress with its rows: its watermarks, and the events on which it has failed. An empty circuit resumes from that progress. See "Going on
// from stored progress" in sql/ivm/DESIGN.md.

// currentProgress is the zero Position. Passed to ReadTimes or WriteTimes, it selects the view's current progress instead of a copy kept for a
// replay.
var currentProgress log.Position

// saveProgress stores the view's watermarks and failing events at the end of a step. b is nil when the heap already contains the step.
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
	if v.computedAt == t.To {
		if err := viewstore.ResetProgress(b, id); err != nil {
			return err
		}
		if err := viewstore.DeleteGapStart(b, id); err != nil {
			return err
		}
	}
	if t.resumedFrom != nil && v.sharedFillAt == t.To { // Keep a copy, so that a replay of this definition resumes from the same progress.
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

// saveStop marks the stored progress as interrupted, in the first step that the view has not completed.
func (k *Task) saveStop(t *Step, b *viewstore.Batch) error {
	if b == nil {
		return nil
	}
	if err := k.saveGapStart(t, b); err != nil {
		return err
	}
	p, err := viewstore.ReadTimes(b, k.v.rel.ID, currentProgress)
	if p == nil || p.Interrupted {
		return err
	}
	k.stopAt(p, t, k.v.rel)
	p.Interrupted, p.Beyond = true, t.emittedRows
	return p.WriteTimes(b, k.v.rel.ID, currentProgress)
}

// stopAt records in p that the view rel has taken its input only up to the start of a step, unless p has an earlier end already.
func (k *Task) stopAt(p *viewstore.Progress, t *Step, rel *catalog.Relation) {
	if p.At.IsZero() {
		p.At, p.Failing = t.From, !rel.SkipsFaults() && k.o.hasFaults(rel.ID)
	}
}

// handOverProgress gives the task's new view the stored progress of old, the view that it replaces. If an earlier release wrote the new definition,
// the progress is passed on only where that release also continued without losing events, so that a replay repeats its result.
func (k *Task) handOverProgress(t *Step, old *view, b *viewstore.Batch) error {
	v := k.v
	p, err := viewstore.ReadTimes(k.o.Views, old.rel.ID, currentProgress)
	if err != nil {
		return err
	}
	if old.isRunning() && old.program.Resumable() {
		p = &viewstore.Progress{Progress: ivm.Progress{Times: old.program.Times()}}
	}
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

// findProgress returns the stored progress from which the view's empty circuit can resume in a step, or nil.
func (k *Task) findProgress(ctx context.Context, t *Step, from *viewstore.Reading) (*resumption, error) {
	v := k.v
	if !v.program.Resumable() || v.rel.Staged() {
		return nil, nil
	}
	isLegacy := v.rel.Semantics < catalog.WatermarkSemantics
	if isLegacy && v.fillReason != stateLost && t.Definition == nil {
		return nil, nil
	}
	source, at := from.RowsOf(v.rel.ID), currentProgress
	if !k.o.Views.PositionOf(v.rel.ID).Less(t.To) { // A replay takes the copy of the progress that the original step has kept.
		source, at = k.o.Views, t.To
	}
	p, err := viewstore.ReadTimes(source, v.rel.ID, at)
	if p == nil {
		return nil, err
	}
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

// countMissed counts the rows that the input in has received after the progress p, and reports whether some are no longer stored. The
// initial rows of a newly created input view do not count, because they result from earlier events. A backfill gives those rows a Position
// before the input's definition, but a follower or a replay runs no backfill, so they are excluded here.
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

// resumption is a stored progress, together with what the inputs have received since. missed counts those rows for each input, and lost
// says that some of them are no longer stored. empty becomes ivm.Resumption.Empty.
type resumption struct {
	*viewstore.Progress
	missed      map[delta.RelationID]int
	lost, empty bool
}

// prefersResuming reports whether a view that could be computed again should resume from r instead, because only its progress has its
// watermarks. It does not resume if that would make it forget a row on which its query has failed.
func (k *Task) prefersResuming(t *Step, r *resumption) bool {
	v := k.v
	if v.fillReason != stateLost || r.Redefined || r.lost || t.lostState {
		return false
	}
	knowsFaults := !r.Failing || len(r.Failed) > 0 && r.Failed[ivm.EventID{}] == 0
	return v.rel.Final || len(v.rel.EventTimes) > 0 && knowsFaults
}

// resume fills the view's circuit, and yields the rows that follow its progress.
func (k *Task) resume(ctx context.Context, t *Step, from *viewstore.Reading, r *resumption, yield func(delta.Delta) error) error {
	v := k.v
	v.program.Resume(ivm.Resumption{Progress: r.Progress.Progress, Missed: r.missed, Lost: r.lost, Interrupted: r.Interrupted, Failing: r.Failing,
		Empty: r.empty, IsAwaited: v.hasOrderedReader && len(v.rel.EventTimes) > 0, Replicated: k.o.Replicated, Expiry: from.Expiry})
	v.keptStoredRows, t.resumedFrom = true, r.Progress
	err := v.compute(ctx, from, yield)
	if v.program.Stateless && v.rel.SkipsFaults() && !r.Failing { // The skipped events were not read again, so their faults stay.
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

// awaitsCorrection reports whether an event on which the query fails waits for a corrected query instead of being skipped. It does not in
// the internal views that compute a shard's partial results, because their queries cannot be corrected.
func (v *view) awaitsCorrection() bool { return !v.rel.SkipsFaults() && v.rel.PartOf == 0 }
