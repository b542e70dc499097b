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

// A view that only adds rows stores its progress with them, and an empty circuit goes on from there: see sql/ivm/DESIGN.md.

// newest selects the progress that belongs to the newest rows.
var newest log.Position

// saveProgress ends a step. b is nil when the heap already contains the step.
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
	if v.computed == t.To {
		if err := viewstore.ResetProgress(b, id); err != nil {
			return err
		}
	}
	if t.resumed != nil && v.agreed == t.To {
		if err := t.resumed.WriteTimes(b, id, t.To); err != nil {
			return err
		}
	}
	if err := p.AddEvents(b, id); err != nil || bytes.Equal(p.Times, v.savedTimes) {
		return err
	}
	v.savedTimes = p.Times
	return p.WriteTimes(b, id, newest)
}

// saveStop notes the first step that the view has not completed.
func (k *Task) saveStop(t *Step, b *viewstore.Batch) error {
	if b == nil {
		return nil
	}
	p, err := viewstore.ReadTimes(b, k.v.rel.ID, newest)
	if p == nil || p.Interrupted {
		return err
	}
	k.stopAt(p, t, k.v.rel)
	p.Interrupted, p.Beyond = true, t.emitted
	return p.WriteTimes(b, k.v.rel.ID, newest)
}

// stopAt ends the progress of the view rel before a step, unless it has ended earlier.
func (k *Task) stopAt(p *viewstore.Progress, t *Step, rel *catalog.Relation) {
	if p.At.IsZero() {
		p.At, p.Failing = t.From, !rel.SkipsFaults() && k.o.hasFaults(rel.ID)
	}
}

// handOver gives the task's new view the progress of the view that it replaces. A definition of an earlier release gets it only where
// that release lost no event either.
func (k *Task) handOver(t *Step, old *view, b *viewstore.Batch) error {
	v := k.v
	p, err := viewstore.ReadTimes(k.o.Views, old.rel.ID, newest)
	if err != nil {
		return err
	}
	if old.isRunning() && old.program.Resumable() {
		p = &viewstore.Progress{Progress: ivm.Progress{Times: old.program.Times()}}
	}
	wasExact := v.broken == nil && v.program.Stateless && len(v.rel.EventTimes) == 0 && old.isRunning() && !v.hadFaults
	if p == nil || v.rel.Semantics < catalog.WatermarkSemantics && !old.computes(v.rel) && !wasExact {
		return viewstore.ResetProgress(b, v.rel.ID)
	}
	k.stopAt(p, t, old.rel)
	p.Interrupted, p.Redefined = !old.isRunning(), p.Redefined || !old.computes(v.rel)
	if old.rel.ID != v.rel.ID {
		if err := p.ReadEvents(k.o.Views, old.rel.ID); err != nil {
			return err
		}
	}
	if err := p.AddEvents(b, v.rel.ID); err != nil {
		return err
	}
	return p.WriteTimes(b, v.rel.ID, newest)
}

// findProgress returns what the view's empty circuit can go on from in a step, or nil.
func (k *Task) findProgress(ctx context.Context, t *Step, from *viewstore.Reading) (*resumption, error) {
	v := k.v
	if !v.program.Resumable() || v.rel.Staged() || v.origin != stateLost && t.Definition == nil && v.rel.Semantics < catalog.WatermarkSemantics {
		return nil, nil
	}
	source, at := from.RowsOf(v.rel.ID), newest
	if !k.o.Views.PositionOf(v.rel.ID).Less(t.To) {
		source, at = k.o.Views, t.To
	}
	p, err := viewstore.ReadTimes(source, v.rel.ID, at)
	if p == nil {
		return nil, err
	}
	if p.At.IsZero() {
		p.Interrupted, p.Beyond = true, t.emitted
		k.stopAt(p, t, v.rel)
	}
	r := &resumption{Progress: p, missed: map[delta.RelationID]int{}}
	for _, in := range v.program.Events() {
		count, lost, err := countMissed(ctx, from, in, p)
		if err != nil {
			return nil, err
		}
		r.missed[in.ID], r.lost = count, r.lost || lost
	}
	return r, p.ReadEvents(source, v.rel.ID)
}

// countMissed is Reading.CountAfter for a progress. The rows with which a new input view begins stand for earlier events, although only a
// backfill dates them before the definition. A follower and a replay have no backfill.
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

// resumption is a progress with what the inputs have got since. missed, lost and empty are those of ivm.Resumption.
type resumption struct {
	*viewstore.Progress
	missed      map[delta.RelationID]int
	lost, empty bool
}

// prefers reports whether a view that could be computed again resumes instead, because only its progress has its watermarks. It does not
// if that would make it forget a fault.
func (k *Task) prefers(t *Step, r *resumption) bool {
	v := k.v
	if v.origin != stateLost || r.Redefined || r.lost || t.lostState {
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
	v.continued, t.resumed = true, r.Progress
	err := v.compute(ctx, from, yield)
	if v.program.Stateless && v.rel.SkipsFaults() && !r.Failing { // The events that were set aside have not been read again.
		v.faults.all = false
	}
	return err
}

// passResumed gives the readers the watermarks that follow the rows of a view which has resumed in the step.
func (k *Task) passResumed(t *Step) error {
	if t.resumed == nil || !k.v.isRunning() {
		return nil
	}
	t.addOutput(k.v.program.ResumedWatermarks(int(k.o.Changes.CountRows(k.v.rel.ID, t.Ticks.From, t.Ticks.To))))
	return k.flushOutput(t)
}

// awaitsCorrection is ivm.Moment.AwaitsCorrection. The query of a shard's part cannot be corrected.
func (v *view) awaitsCorrection() bool { return !v.rel.SkipsFaults() && v.rel.PartOf == 0 }
