package maintain

import (
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/heap"
)

// While the view maintainer waits for a slow view, a statement may step the views that it reads through the waiting ticks (preview.go).
// The results of these early steps stay in memory, and the view maintainer stores each when it reaches the tick. The stores, the versions
// and recovery are therefore the same as without early steps.

// earlyOverhead estimates the memory of an earlyStep without rows.
const earlyOverhead = 256

// earlyStep is the result of a view's step through one tick.
type earlyStep struct {
	to      log.Position
	out     delta.Delta
	failed  error
	pending *difference
	faults  newFaults
	// watermarks is Program.InputWatermarks after the step.
	watermarks []int64
	// complete says that out is all that the tick does to the view. Otherwise neither the view nor its readers take a later early step.
	complete bool
	// taken is set once the view maintainer has the result.
	taken bool
	// saved is the view's state before the step, if a checkpoint is to be cut there.
	saved *circuitFile
	bytes int64
}

// hasTaken reports whether a view has an earlyStep for the tick that ends at a Position.
func (v *view) hasTaken(to log.Position) bool {
	return len(v.early) > 0 && !v.early[len(v.early)-1].to.Less(to)
}

// findEarly returns the index of the first earlyStep at or after a Position.
func (v *view) findEarly(to log.Position) int {
	i, _ := slices.BinarySearchFunc(v.early, to, func(s *earlyStep, to log.Position) int { return s.to.Compare(to) })
	return i
}

// noteStepped adds the earlyStep for the current tick t, through which the view maintainer has stepped the view itself. It reports false
// if the view's change is not known as one delta.
func (v *view) noteStepped(t *tick.Tick) bool {
	if v.divided == t.To || v.failed != nil || v.pending != nil || v.faults != (newFaults{}) {
		return false
	}
	s := &earlyStep{to: t.To, out: t.Deltas[v.rel.ID], taken: true}
	if v.out.Len() > 0 {
		s.out = v.out
	}
	if s.out.Len() > 0 {
		s.out.Rows.Retain()
	}
	v.addEarly(s)
	return true
}

// stepEarly steps a view through the tick after its last. It preserves the result of the view maintainer's own step, which may be waiting.
func (mt *maintainer) stepEarly(ctx context.Context, v *view, t *tick.Tick, deltas map[delta.RelationID]delta.Delta) {
	s, m := &earlyStep{to: t.To}, mt.completeMoment(t.Moment)
	mt.o.relief.begin(v)
	if mt.saving.awaitsCut() && mt.saving.cutAt == t.From {
		s.saved = mt.saving.serialize(v)
	}
	s.taken = v.countInputRows(deltas) == 0 && v.skip(&m, t.To)
	if mt.o.relief.end(v); !s.taken {
		own, faults := v.stepping, v.faults
		v.stepping, v.faults = stepping{appends: countAppends(t)}, newFaults{}
		v.step(ctx, deltas, t.To, m, false)
		s.out, s.failed, s.pending, s.faults = v.out, v.failed, v.pending, v.faults
		v.stepping, v.pending, v.faults = own, nil, faults
	}
	v.addEarly(s)
}

// addEarly completes the result of the circuit's last step, and keeps it.
func (v *view) addEarly(s *earlyStep) {
	v.o.relief.begin(v)
	defer v.o.relief.end(v)
	if s.failed == nil && v.rel.AppendOnly && s.out.Len() > 0 {
		s.out, s.failed = withoutWeights(s.out)
	}
	if s.bytes = earlyOverhead; s.failed == nil {
		v.program.Watermarks().Release() // no view needs these two: see isConsulted
		v.program.Expired().Release()
		s.watermarks, s.complete = v.program.InputWatermarks(), v.settle() && s.pending == nil && s.faults == newFaults{}
	}
	if s.out.Relation = v.rel.ID; s.out.Len() > 0 {
		prepareForSharing(map[delta.RelationID]delta.Delta{v.rel.ID: s.out})
		s.bytes += int64(encodingBytes(s.out)) + s.out.Rows.NumCols()*columnOverhead
	}
	v.o.earlyBytes.Add(s.bytes)
	v.early = append(v.early, s)
}

// isConsulted reports whether another circuit needs the state of the view's circuit as of its own tick.
func (mt *maintainer) isConsulted(v *view) bool {
	return slices.ContainsFunc(mt.views, func(r *view) bool { return ivm.Consults(r.inputs, v.rel.ID) }) ||
		slices.ContainsFunc(mt.backfills, func(b *backfill) bool { return ivm.Consults(b.view.inputs, v.rel.ID) })
}

// takeEarly handles the result of a view's early step through the current tick, if it has taken one.
func (mt *maintainer) takeEarly(ctx context.Context, v *view, t *tick.Tick, b *heap.Batch) error {
	if len(v.early) == 0 || v.early[0].taken {
		return nil
	}
	s := v.early[0]
	if s.out.Rows != nil {
		s.out.Rows.Retain() // guests read it until the tick has ended
	}
	v.stepping, v.pending, v.faults = stepping{out: s.out, failed: s.failed}, s.pending, s.faults
	s.taken, s.pending, s.faults = true, nil, newFaults{}
	return mt.takeResult(ctx, v, t, b)
}

// dropEarly forgets the view's first n early steps. Their rows are left to the garbage collector, because statements may be reading them.
func (v *view) dropEarly(n int) {
	for _, s := range v.early[:n] {
		v.o.earlyBytes.Add(-s.bytes)
		s.pending.close()
		if s.faults.close(); s.saved != nil {
			s.saved.packs.discard()
		}
	}
	clear(v.early[:n])
	if v.early = v.early[n:]; len(v.early) == 0 {
		v.early, v.overlay = nil, nil
	}
}

// endEarly follows each tick. It forgets the early steps through that tick, and sets mt.furthest.
func (mt *maintainer) endEarly() {
	mt.current, mt.furthest = nil, mt.pos
	for _, v := range mt.views {
		if len(v.early) == 0 {
			continue
		}
		if v.hasTaken(mt.furthest) {
			mt.furthest = v.early[len(v.early)-1].to
		}
		if v.early[0].to == mt.pos {
			v.dropEarly(1)
		}
	}
}

// isLevel reports, between ticks, whether no circuit is ahead of the view maintainer.
func (mt *maintainer) isLevel() bool { return !mt.pos.Less(mt.furthest) }

// stopEarlyReaders stops the views that have read results of a stopped view which will never be stored.
func (mt *maintainer) stopEarlyReaders(v *view) {
	for _, r := range mt.views {
		if len(r.early) > 0 && slices.Contains(r.inputs, v.rel.ID) {
			mt.stopView(r, errs.New(errs.Unavailable, "it reads a view that has stopped: %w", v.broken))
		}
	}
}

// copyInputs returns the changes of some tables and streams in a queued tick. The tick stays as small as it is, but is no longer merged.
func (r *Views) copyInputs(ctx context.Context, t *tick.Tick, ids []delta.RelationID) (map[delta.RelationID]delta.Delta, error) {
	r.copying.Lock()
	defer r.copying.Unlock()
	t.Span.Open = false
	own := t.Excerpt(ids)
	if err := cmp.Or(r.rereader.Restore(ctx, own), own.RestoreEdits(), own.JoinStreams()); err != nil {
		return nil, err
	}
	for id, edits := range own.Edits {
		rel, _ := t.Catalog.ByID(id)
		if err := addEdits(own, tick.NewChanges(rel), edits); err != nil {
			return nil, err
		}
	}
	prepareForSharing(own.Deltas)
	return own.Deltas, nil
}
