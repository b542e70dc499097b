package view

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// ErrStateLost stops a view that cannot be computed again. Its rows stay readable, since they may exist nowhere else.
var ErrStateLost = errs.New(errs.Unavailable, "its state is lost, rows that it was computed from have expired or were read by lookup, "+
	"and its rows are neither groups nor events that can be continued: restore a backup, or copy its rows with CREATE TABLE AS and create it again")

// A tier is a view that downsamples its input into time buckets, and a coarser tier keeps the results of buckets that have expired from the
// finer tier which it reads. Ordinary changes do not carry that history. This file therefore links the programs of such views, and decides
// whether the coarser tier must be computed again after the finer tier was.

// linkFinerTiers gives a view's program the programs of the inputs whose expired rows the view keeps. An input that has stopped is linked
// as nil.
func (k *Task) linkFinerTiers(t *Step, v *view) {
	for _, id := range v.inputs {
		if v.stopCause != nil || !v.program.Keeps(id) {
			continue
		}
		var finer *ivm.Program
		if in := t.outcomeOf(id); in != nil {
			finer = in.Program
		}
		v.program.AttachFinerTier(id, finer)
	}
}

// prepareFill readies a view for being computed from its inputs at a version.
func (t *Step) prepareFill(ctx context.Context, v *view, at *version.Version) error {
	t.task.linkFinerTiers(t, v)
	v.program.StartAt(t.Frame.Moment.Streams, func(id delta.RelationID) map[int]int64 { return at.View(id).Exported })
	return v.program.TakeHidden(ctx)
}

// fillReport describes how a view was computed from its inputs. It is for the views that read it, where the change of its stored rows is not
// enough to update them.
type fillReport struct {
	at log.Position
	// restarted says that all rows of an append-only view were replaced.
	restarted bool
	// These are copies of the view's fields with the same names.
	fillReason                   fillReason
	keptStoredRows, mayLackInput bool
	sharedFillAt, definedAt      log.Position
}

// noteFilled tells the views that read v that the step has computed v from its inputs, unless the resulting change is all that they need.
// For a tier (a downsampling view) it is not enough: the change does not show what happened to expired buckets, and partial states that
// should only grow may have shrunk.
func (t *Step) noteFilled(v *view, restarted bool) {
	f := &fillReport{at: t.To, restarted: restarted, fillReason: v.fillReason, keptStoredRows: v.keptStoredRows, mayLackInput: v.mayLackInput, sharedFillAt: v.sharedFillAt, definedAt: v.definedAt}
	mayChangeExpiredBuckets := v.rel.Expires() && !v.keptStoredRows
	mayShrinkPartialStates := f.isRedefined() && v.rel.Growing()
	affectsCoarserTiers := !v.rel.AppendOnly && (mayChangeExpiredBuckets || mayShrinkPartialStates)
	if restarted || affectsCoarserTiers {
		t.fill = f
	}
}

func (f *fillReport) isRedefined() bool {
	return f.fillReason == replaced || f.fillReason == replacedStopped
}

// filledAt returns how an input was computed at the end of a step, or nil.
func (in Input) filledAt(t *Step) *fillReport {
	if in.Outcome == nil || in.Outcome.fill == nil || in.Outcome.fill.at != t.To || t.From == t.To {
		return nil
	}
	return in.Outcome.fill
}

// resetAfterInputFill empties the circuit, if necessary, after its input in was computed as f describes, so that the view is computed again in the
// same step. That is always necessary after all rows of an append-only input were replaced, because a circuit over an append-only view
// cannot take retractions.
func (k *Task) resetAfterInputFill(in *catalog.Relation, f *fillReport) {
	v := k.v
	if f.restarted {
		k.open(v.rel)
		v.fillReason, v.keepsClosedWindows = replaced, true
		v.sharedFillAt, v.definedAt = f.sharedFillAt, f.definedAt
		return
	}
	otherExpires := func(id delta.RelationID) bool {
		other, ok := k.catalog.ByID(id)
		return ok && id != in.ID && other.Expires()
	}
	if !v.program.Keeps(in.ID) {
		return
	}
	wouldLoseHistory := !v.program.Continuable() && (f.keptStoredRows || slices.ContainsFunc(v.inputs, otherExpires))
	if wouldLoseHistory {
		return
	}
	k.open(v.rel)
	v.fillReason, v.keepsClosedWindows = finerTierRefilled, true
	v.mayLackInput, v.sharedFillAt = f.mayLackInput, f.sharedFillAt
	if f.isRedefined() {
		v.fillReason = replaced
	}
}

// needsCheckpoint reports whether the view might get other rows if a later start computed it from its inputs.
func (k *Task) needsCheckpoint() bool {
	v := k.v
	if v == nil || v.stopCause != nil {
		return false
	}
	return v.program.Windowed() || v.rel.DefinedByPast() || k.catalog.FindExpiringInput(v.rel) != nil
}
