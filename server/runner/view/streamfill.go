package view

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/viewstore"
)

// This file computes an append-only view (a "stream" in the names here) whose circuit has no operator state, as after a replacement or a lost
// checkpoint. Other views and publications may have seen its stored rows, so it tries to append only the rows that are missing. Where the
// stored rows cannot be continued, it replaces them all, and the views that read them are computed again too. computeStream chooses the
// method and computes the rows, and fillStream calls it and writes them. A view's progress is the watermarks that are stored with its rows,
// which say how much input those rows reflect.

// errRowsLost stops a view whose stored rows are gone and cannot be computed again.
var errRowsLost = errs.New(errs.Unavailable, "the column store has lost some of its rows, which cannot be computed again: restore a backup, or create the view again")

// fillStream computes the state of an append-only view whose circuit is empty, and appends those computed rows that are not stored yet.
// If the view has stored rows that its query does not produce, fillStream replaces all its rows.
func (k *Task) fillStream(ctx context.Context, t *Step, b *viewstore.Batch) error {
	v := k.v
	result := viewstore.NewSequence(&k.o.Options, v.rel, v.temporarySpace())
	defer result.Close()
	var replace bool
	err := k.read(t, b, func(from *viewstore.Reading) {
		v.stepErr = errs.Guard(func() (err error) {
			replace, err = k.computeStream(ctx, t, from, result)
			return err
		})
	})
	if err != nil {
		return err
	}
	k.noteComputed(t)
	if v.stepErr != nil {
		return k.failFill(ctx, v.stepErr)
	}
	if !replace {
		return result.EmitPieces(func(piece delta.Delta, last bool) error { return k.emit(ctx, piece, last, t, b) })
	}
	// Replacing all rows emits no retractions. The views that read this view are told instead to compute themselves again.
	t.noteFilled(v, true)
	// The view's earlier changes become unreadable (isLost), because a publication could not tell the new events from those that it has already
	// sent. The exception is a step that commits a new definition and has no input rows.
	isLost := v.definedAt != t.To || t.hasRows(v)
	if err := k.rows.Restart(ctx, b, isLost); err != nil {
		return err
	}
	result.Unmatch()
	return result.EmitPieces(func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		return k.rows.Write(ctx, b, piece)
	})
}

// computeStream computes an append-only view into result, and reports whether the result must replace the stored rows. If the stored rows
// must be kept, it resumes from the watermarks that are stored with them, or, if there are none, continues after those rows. Otherwise it
// computes all rows, and matches them against the stored rows so that only new rows are appended.
func (k *Task) computeStream(ctx context.Context, t *Step, from *viewstore.Reading, result *viewstore.Sequence) (replace bool, err error) {
	v := k.v
	// The view numbers its rows in order, and has the rows with the numbers in [h.First, h.Next).
	h, err := from.HeadOf(v.rel.ID)
	if err != nil {
		return false, err
	}
	// incomplete means that the column store has lost some of the view's rows, and lacksInput that input rows have expired. The stored rows
	// cannot be computed again if they come from an earlier query (KeepsRows), are closed windows (Final), or have begun to expire.
	incomplete := k.rows.IsIncomplete()
	lacksInput := v.program.LacksInput(from.Expiry)
	hasExpiredRows := h.First > 0 && v.rel.Expires()
	hasIrreplaceableRows := h.Next > 0 && (v.rel.KeepsRows || v.rel.Final || hasExpiredRows)
	keepsStored := false
	if v.fillReason != created {
		keepsStored = hasIrreplaceableRows || lacksInput && k.preservesHistory(v)
	}
	// A sharded view may have kept rows of an earlier query in other shards, even if this shard has none.
	if v.rel.KeepsRows && v.rel.Spread != nil {
		keepsStored = true
	}
	progress, err := k.findProgress(ctx, t, from)
	if err != nil {
		return false, err
	}
	isFinalWithoutRows := h.Next == 0 && v.keepsClosedWindows && v.rel.Final
	switch {
	// On a member of a cluster, the computed rows might differ from those of the other members.
	case k.mayDiverge(t, from):
		return false, errDiverges
	case keepsStored && incomplete:
		return false, errRowsLost
	case progress != nil && (keepsStored || !incomplete && k.prefersResuming(t, progress)):
		result.PrepareMatch()
		if err := k.resume(ctx, t, from, progress, result.Add); err != nil || progress.Beyond == 0 {
			return false, err
		}
		// The view emitted its last progress.Beyond stored rows after its watermarks were stored. Resuming computes those rows again, so they are
		// matched against the result in order not to be appended twice.
		_, err := result.Match(ctx, from, h.Next-h.First-progress.Beyond)
		return false, err
	// A view with emit = 'on_window_close' that has never had a row resumes too, if no input is lost and it has stored a watermark for each
	// of its event times. With empty set, the results of the earlier events are emitted instead of discarded.
	case progress != nil && !progress.lost && isFinalWithoutRows && v.program.IsCoveredBy(progress.Progress.Progress):
		progress.empty = true
		return false, k.resume(ctx, t, from, progress, result.Add)
	case keepsStored:
		return false, k.continueStream(ctx, t, from, result)
	case h.First >= h.Next || incomplete: // There are no stored rows to match.
		return incomplete, v.compute(ctx, from, result.Add)
	}
	result.PrepareMatch()
	if err := v.compute(ctx, from, result.Add); err != nil {
		return false, err
	}
	// others is true if some stored rows are not in the computed result.
	others, err := result.Match(ctx, from, 0)
	if v.fillReason == stateLost {
		// Stored rows that were not computed again are kept if input has expired, because they may have come from that input.
		return others && !lacksInput, err
	}
	// If a new row belongs between stored rows, appending it would break the order, so all rows are replaced then too.
	return others || result.IsInterleaved(), err
}

// continueStream computes the state of an append-only view that must keep its stored rows, but has no stored watermarks, as is the case
// for views from earlier releases. Only the windows after the stored windows are added to result.
func (k *Task) continueStream(ctx context.Context, t *Step, from *viewstore.Reading, result *viewstore.Sequence) error {
	v := k.v
	if err := k.beginContinuing(ctx, t, from); err != nil {
		return err
	}
	if v.rel.Final {
		keep := func(r row.Row, weight int64) error {
			_, err := v.program.Keep(r, weight)
			return err
		}
		if err := from.EachStored(ctx, v.rel, keep); err != nil {
			return err
		}
		if of, ok := from.ColumnsOf(v.rel.ID); ok {
			// The view's expired rows cannot be read any more. One row with their greatest timestamps stands in for them.
			newest := make(row.Row, len(v.rel.Columns))
			for column, instant := range of.History.Newest {
				newest[column] = row.NewTimestamp(instant)
			}
			if err := keep(newest, 1); err != nil {
				return err
			}
		}
	}
	return v.computeRest(ctx, from, result.Add)
}
