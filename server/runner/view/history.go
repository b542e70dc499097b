package view

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file builds the state of an empty circuit (a view's incremental operators) for a view that is not append-only. Computing the view from
// its inputs is not always enough, because a view may preserve history: it keeps results whose input rows have since expired. recompute
// therefore chooses one of three methods:
//
//   - If no stored row must be kept, it computes the whole result and compares it with the stored rows (view.compare).
//   - If the stored progress of the view says exactly how much input its rows reflect, the view resumes from there (Task.resume).
//   - Otherwise the circuit continues from the stored rows: beginContinuing prepares it, Program.Keep is offered each row, and computeRest
//     computes the rows that were not kept.
//
// preservesHistory tells from the catalog whether a view may have such results, and hasResultsOfExpiredInput also checks that some input has
// in fact expired. inheritsRows asks the first question about a replaced view, whose rows inheritRows copies if the replacement has a new id.

// fillReason is the reason why a view's circuit has no state, and so must be computed from the view's inputs.
type fillReason uint8

const (
	// stateLost means that the view has stopped, or that the server has started without a checkpoint of it. It may have missed ticks.
	stateLost fillReason = iota
	// created means that the view is new and has no rows yet.
	created
	// replaced means that the view was running when its query changed, or the query of a downsampling view that it reads. It is also used
	// when all rows of an append-only input were replaced.
	replaced
	// replacedStopped means that the view's query changed while the view was stopped.
	replacedStopped
	// finerTierRefilled means that the downsampling view (the finer tier) which the view reads was just computed again.
	finerTierRefilled
)

// findFillReason returns the reason why the definition rel needs a new circuit. old is the view that it replaces, or nil.
func (k *Task) findFillReason(rel *catalog.Relation, old *view, t *Step) fillReason {
	switch {
	// This is a replay, and the stored rows are from after the definition.
	case t.Version == nil && t.To.Less(k.o.Views.PositionOf(rel.ID)):
		return stateLost
	case old == nil:
		return created
	case old.isRunning():
		return replaced
	case old.hasSameRowsAs(rel):
		return stateLost
	}
	return replacedStopped
}

// recompute builds the state of an empty circuit from the view's inputs, and sets v.pending to the change that the stored rows need. It
// keeps the stored rows that cannot be computed again: those whose input has expired, and those of closed windows.
func (k *Task) recompute(ctx context.Context, t *Step, from *viewstore.Reading) error {
	v := k.v
	if k.mayDiverge(t, from) {
		return errDiverges
	}
	hasRows, err := from.HasRows(v.rel)
	if err != nil {
		return err
	}
	// Closed windows cannot be computed again, because the inputs do not record which rows arrived too late for them. A view whose emitted
	// rows can still change (MayRetract) is computed again nevertheless.
	keepsClosedWindows := v.keepsClosedWindows && !v.program.MayRetract(v.rel.Semantics)
	// v.rel.Semantics has the rules of the release that wrote the definition, which matter only when that definition is applied. After a loss
	// of state, the rules of the current release apply.
	if v.fillReason == stateLost {
		keepsClosedWindows = !v.program.MayRetract(catalog.CurrentMapping)
	}
	// A Final view has emit = 'on_window_close'. A Staged view merges the shards' partial results. KeepsRows marks a view that must keep the
	// rows of an earlier query.
	mayContinueWindows := v.rel.Final && !v.rel.Staged() && v.program.Continuable()
	hasClosedWindows := mayContinueWindows && (v.rel.KeepsRows || keepsClosedWindows && hasRows)
	// A view that has lost its state must not lose the results of expired events with it, although it keeps none for a replacement.
	hasTotals := v.fillReason == stateLost && v.dependsOnPast(k.catalog) && v.program.LacksInput(from.Expiry)
	keepsRows := hasClosedWindows || k.hasResultsOfExpiredInput(from) || hasTotals && v.program.HasLookups()
	isExact := v.program.Resumable() || v.program.GroupsSingleEvents() && v.program.MergesExactly()
	canContinue := v.program.Continuable() && (keepsRows || isExact)
	switch {
	case !keepsRows && !hasTotals, !canContinue && (!hasRows || v.acceptsLoss):
		return v.compare(ctx, from)
	case !canContinue:
		return ErrStateLost
	}
	progress, err := k.findProgress(ctx, t, from)
	if err != nil {
		return err
	}
	v.pending = v.newDifference()
	// If watermarks were stored with the rows, they say exactly which input those rows reflect, and the view resumes from them. That does not
	// hold if the view has emitted further rows since (Beyond). In that case, or without watermarks, the circuit is given each stored row
	// below, and decides whether to keep it.
	if progress != nil && progress.Beyond == 0 {
		return k.resume(ctx, t, from, progress, v.pending.AddResult)
	}
	if err := k.beginContinuing(ctx, t, from); err != nil {
		return err
	}
	err = viewstore.ScanStored(ctx, v.rel, from.Heap(v.rel), func(key, encoded []byte, weight int64) error {
		r, err := rows.Decode(v.rel, encoded)
		if err != nil {
			return err
		}
		if kept, err := v.program.Keep(r, weight); kept || err != nil {
			return err
		}
		return v.pending.AddStored(key, encoded, -weight)
	})
	if err != nil {
		return err
	}
	return v.computeRest(ctx, from, v.pending.AddResult)
}

// hasResultsOfExpiredInput reports whether the view must keep stored rows that its remaining input cannot produce.
func (k *Task) hasResultsOfExpiredInput(from *viewstore.Reading) bool {
	v := k.v
	if v.fillReason == created || v.discardsRows {
		return false
	}
	return k.preservesHistory(v) && v.program.LacksInput(from.Expiry)
}

// beginContinuing prepares the view's empty circuit to take over stored rows that cannot be computed again. The caller then passes each
// stored row to Program.Keep, and calls computeRest.
func (k *Task) beginContinuing(ctx context.Context, t *Step, from *viewstore.Reading) error {
	v := k.v
	v.keptStoredRows = true
	if v.fillReason == stateLost { // The query is the same, so the rows that it now skips are not missing.
		v.hadFaults = !v.rel.SkipsFaults() && k.o.hasFaults(v.rel.ID)
	}
	if err := v.program.Continue(from.Expiry); err != nil {
		return err
	}
	return k.takeMissed(ctx, t, from)
}

// computeRest builds the circuit's state from the remaining input, after beginContinuing and Program.Keep have given it the stored rows
// that must be kept. It passes the other rows of the result to yield.
func (v *view) computeRest(ctx context.Context, from *viewstore.Reading, yield func(delta.Delta) error) error {
	v.program.FinishKeeping(from.Expiry, v.hadFaults)
	// Recording a row on which the query fails would leave its group without a stored row, which no correction could restore. After a loss of
	// state, such a row therefore fails the computation instead, and the view stays stopped until its owner intervenes.
	v.failsOnFault = v.fillReason == stateLost && !v.rel.SkipsFaults()
	defer func() { v.failsOnFault = false }()
	return v.compute(ctx, from, yield)
}

// preservesHistory reports whether a view keeps results of input rows that have since expired or changed, so that it
// cannot be computed again from its inputs alone.
func (k *Task) preservesHistory(v *view) bool {
	return k.o.preservesHistory(v.rel, v.program, k.catalog)
}

// inheritsRows reports whether the new definition d takes over the stored rows of old, the view that it replaces. It consults the catalog
// instead of the cached old.keepsHistory, because the answer also depends on the downsampling views that read old, and those may have
// been created since old's last step.
func (k *Task) inheritsRows(d *Definition, old *view) bool {
	program := old.program
	if program == nil && !k.o.WithoutViews { // The view may never have been compiled: see checkMayRun.
		program = new(view).open(k.o, old.rel, d.Earlier).program
	}
	return d.After.KeepsRows || k.o.preservesHistory(old.rel, program, d.Earlier)
}

// preservesHistory reports whether the view rel keeps results that its inputs can no longer produce (ivm.Preserves). The parameter own is
// rel's compiled program. The answer depends only on the catalog snap, and not on the Positions that other views have reached.
func (o *Env) preservesHistory(rel *catalog.Relation, own *ivm.Program, snap *catalog.Snapshot) bool {
	programOf := func(other *catalog.Relation) *ivm.Program {
		if other.ID == rel.ID {
			return own
		}
		return o.findProgram(other, snap)
	}
	return ivm.Preserves(rel, snap, programOf) != nil
}

// findProgram returns the compiled program of a materialized view, or nil if rel is another kind of relation or does not compile. Another
// task may be running the program, so the caller may read the properties of its plan, but not its state.
func (o *Env) findProgram(rel *catalog.Relation, snap *catalog.Snapshot) *ivm.Program {
	if rel.Kind != catalog.MaterializedView {
		return nil
	}
	if k := o.Neighbours.Find(rel.ID); k != nil {
		if latest := k.Latest(); latest.compiled != nil && latest.Rel.ID == rel.ID && latest.Rel.SameRows(rel) {
			return latest.compiled
		}
	}
	return new(view).open(o, rel, snap).program
}

// inheritRows copies the stored rows of the replaced view old, as they were before the step, to the task's new view. Columns that the new
// view adds are NULL.
func (k *Task) inheritRows(ctx context.Context, t *Step, old *catalog.Relation, b *viewstore.Batch) (err error) {
	v := k.v
	snap, err := k.o.Views.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = snap.Close() }()
	places, pending := mapColumns(old, v.rel), tick.NewChanges(v.rel)
	flush := func() error {
		d := pending.Delta(log.Position{}, log.Position{})
		defer d.Release()
		return k.rows.Write(ctx, b, d)
	}
	r, size := make(row.Row, len(v.rel.Columns)), int64(0)
	return viewstore.ReadViews(&k.o.Options, snap, func(from *viewstore.Reading) error {
		err := from.EachStored(ctx, old, func(was row.Row, weight int64) error {
			for column, oldColumn := range places {
				r[column] = was[oldColumn]
			}
			pending.Add(r, weight)
			if pending.Rows.Len() < k.o.PieceRows() && size < int64(k.o.PieceBytes()) {
				size += r.Bytes()
				return nil
			}
			size = 0
			return flush()
		})
		if err != nil {
			return err
		}
		return flush()
	})
}

// mapColumns maps the column indexes of the view next to those of old, the view that it replaces. It covers the visible columns, and the
// hidden columns that hold their partial aggregation states.
func mapColumns(old, next *catalog.Relation) map[int]int {
	places := map[int]int{}
	for i, c := range old.Shown() {
		places[i] = i
		if was, is := c.Partial, next.Columns[i].Partial; was != nil && is != nil && was.Method == is.Method {
			for k := range min(len(was.Columns), len(is.Columns)) {
				if _, taken := places[is.Columns[k]]; !taken {
					places[is.Columns[k]] = was.Columns[k]
				}
			}
		}
	}
	return places
}
