package view

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A tier is a view that downsamples its input into time buckets. A coarser tier, such as daily totals, reads a finer tier, such as hourly
// totals, and keeps the results of buckets that have expired from the finer tier (Program.Keeps). The finer tier's ordinary changes do not
// carry that history. That matters at a fill, which computes the state of a view's circuit (its operators) from all input rows:
//
//   - linkFinerTiers links the program of a coarser tier to the programs of its finer tiers. Before a fill, prepareFill uses the links to
//     fetch the expired buckets that the finer tiers still have.
//   - After a fill, noteFilled describes it in a fillReport. Each view that reads the filled view then decides in resetAfterInputFill whether
//     it must be filled too. The same report tells that an append-only view has replaced all its rows.
//   - needsCheckpoint tells whether a later fill might give other rows, so that the state must be saved instead.

// linkFinerTiers links the view's program to the programs of the downsampling views that it reads, if the view keeps the results of their
// expired time buckets. An input that has stopped is linked as nil.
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

// prepareFill prepares the view's empty circuit for being computed from the given snapshot, which may be nil. It gives the circuit the watermarks of its
// inputs, and the expired rows that its downsampling inputs still have in their state.
func (t *Step) prepareFill(ctx context.Context, v *view, at *version.Version) error {
	t.task.linkFinerTiers(t, v)
	v.program.StartAt(t.Frame.Moment.Streams, func(id delta.RelationID) map[int]int64 {
		if at == nil {
			return nil
		}
		return at.View(id).Exported
	})
	return v.program.TakeHidden(ctx)
}

// fillReport describes how a view was computed from all its input rows. It is sent to the views that read that view, in the cases in
// which the resulting change of the stored rows is not enough to update them.
type fillReport struct {
	// at is the end of the step that computed the view.
	at log.Position
	// restarted says that all rows of an append-only view were replaced.
	restarted bool
	// fillReason is the reason why the view's circuit was empty.
	fillReason fillReason
	// keptStoredRows is set if the view kept stored rows that it could not compute again.
	keptStoredRows bool
	// sharedFillAt is the Position at which a changed definition makes all members of a cluster compute the view. definedAt is the Position
	// at which a new definition emptied the circuit. Each is zero if no definition caused the computation.
	sharedFillAt, definedAt log.Position
}

// noteFilled tells the views that read v that the step has computed v from all its input rows, if the resulting change is not enough to
// update them. That is so if all rows of an append-only view were replaced (restarted). It can also be so for a downsampling view: its
// change does not show what happened to expired time buckets, and partial aggregates that should only grow may have shrunk.
func (t *Step) noteFilled(v *view, restarted bool) {
	f := &fillReport{at: t.To, restarted: restarted, fillReason: v.fillReason, keptStoredRows: v.keptStoredRows, sharedFillAt: v.sharedFillAt, definedAt: v.definedAt}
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

// filledAt returns the input view's report of being computed from all its input rows, if that happened at the end of the step t.
// Otherwise it returns nil.
func (in Input) filledAt(t *Step) *fillReport {
	if in.Outcome == nil || in.Outcome.fill == nil || in.Outcome.fill.at != t.To || t.From == t.To {
		return nil
	}
	return in.Outcome.fill
}

// resetAfterInputFill decides whether the view must be computed again because the given input view was just computed again, as f
// describes. If so, it empties the circuit, and Task.compute builds the state later in the same step. Otherwise the circuit keeps
// running, and processes the input's new rows as an ordinary change.
func (k *Task) resetAfterInputFill(in *catalog.Relation, f *fillReport) {
	v := k.v
	// If all rows of an append-only input were replaced, the circuit is always emptied, because it cannot process retractions from such an
	// input. The view then counts as replaced, at the Positions that apply to the input.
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
	// A view that does not keep the results of the input's expired buckets depends only on the input's visible rows, so the ordinary change
	// is enough.
	if !v.program.Keeps(in.ID) {
		return
	}
	// Computing the view again cannot reproduce the results of expired rows. Such rows are missing if the input had to keep stored rows
	// instead of computing them, and may be missing if another input has a retention. A view that is Continuable keeps its own stored rows in
	// their place. Any other view would lose those results or stop with ErrStateLost, so it keeps its running circuit instead. That circuit
	// processes the input's change in this step like any other, and learns nothing else about the input's computation.
	wouldLoseHistory := !v.program.Continuable() && (f.keptStoredRows || slices.ContainsFunc(v.inputs, otherExpires))
	if wouldLoseHistory {
		return
	}
	// open resets the view's fields, so those that guide the computation are set afterwards. The view keeps its closed windows, and inherits
	// from the input whether all members of a cluster compute it in this tick.
	k.open(v.rel)
	v.fillReason, v.keepsClosedWindows = finerTierRefilled, true
	v.sharedFillAt = f.sharedFillAt
	if f.isRedefined() {
		v.fillReason = replaced
	}
}

// needsCheckpoint reports whether a newly defined view must be saved in a checkpoint soon, because it might get other rows if a later
// start computed it from its inputs.
func (k *Task) needsCheckpoint() bool {
	v := k.v
	if v == nil || v.stopCause != nil {
		return false
	}
	return v.program.Windowed() || v.rel.DefinedByPast() || k.catalog.FindExpiringInput(v.rel) != nil
}

// mustKeepExpiredGroups reports whether the view is a tier whose expired groups must stay in its state, because a coarser tier needs them
// whole. They also stay if that is so for a tier below the view, which can then change rows of any age.
func (k *Task) mustKeepExpiredGroups(snap *catalog.Snapshot) bool {
	isTier := func(rel *catalog.Relation) bool {
		return rel.Kind == catalog.MaterializedView && rel.Expires() && !rel.AppendOnly
	}
	return isTier(k.v.rel) && slices.ContainsFunc(snap.WithSources(k.v.rel), func(tier *catalog.Relation) bool {
		if !isTier(tier) {
			return false
		}
		finer := k.o.findProgram(tier, snap)
		return finer != nil && slices.ContainsFunc(snap.Dependents(tier.ID), func(reader *catalog.Relation) bool {
			coarser := k.o.findProgram(reader, snap)
			return coarser != nil && coarser.NeedsWholeGroups(tier.ID, finer)
		})
	})
}
