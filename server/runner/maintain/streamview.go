package maintain

import (
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// This file maintains append-only views from tick to tick. streamfill.go computes them from their inputs.

// withoutWeights returns a change of an append-only view with each row as often as its weight says. The caller releases the result.
func withoutWeights(d delta.Delta) (delta.Delta, error) {
	b, err := op.Unweighted(processors.Batch{Rows: d.Rows, Weights: d.Weights})
	d.Rows, d.Weights = b.Rows, nil
	return d, err
}

// appendRows stores rows at the end of an append-only view. d must have no weights.
func (k *task) appendRows(ctx context.Context, t *step, d delta.Delta, b *heap.Batch) error {
	v := k.v
	if err := k.streams.append(b, v, d.Rows, b.Position(), t.frame.arrival); err != nil || !v.rel.InHeap() {
		return err
	}
	return v.writeCopy(ctx, d, b)
}

// writeCopy applies a change to a view's rows in the heap. For an append-only view they are a copy, to which its indexes refer.
func (v *view) writeCopy(ctx context.Context, d delta.Delta, b *heap.Batch) error {
	return v.o.splitIntoPieces(ctx, d, func(piece delta.Delta) error {
		v.encode(piece)
		return v.write(b)
	})
}

// copyOldest adds the oldest n rows of an append-only view to the heap, where the view's indexes need them. The weight -1 removes the rows.
func (k *task) copyOldest(ctx context.Context, rel *catalog.Relation, n, weight int64, b *heap.Batch) error {
	writer := &view{o: k.o, rel: rel, schema: rel.RowSchema()}
	err := k.o.readStreams(b, func(from *reading) error {
		return from.scanAppended(ctx, rel, nil, k.o.pieceRows(), func(piece processors.Batch) error {
			if n <= 0 {
				return errEnough
			}
			piece = piece.Slice(0, int(min(n, int64(piece.Len()))))
			defer piece.Release()
			n -= int64(piece.Len())
			return writer.writeCopy(ctx, delta.Delta{Rows: piece.Rows, Weights: slices.Repeat([]int64{weight}, piece.Len())}, b)
		})
	})
	k.v.faults.indexed = k.v.faults.indexed || writer.faults.indexed
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// removeBefore removes the rows of an append-only view whose ordinals are below before. Its readers see no change.
func (k *task) removeBefore(ctx context.Context, rel *catalog.Relation, before int64, b *heap.Batch) error {
	st := k.streams.change(b, rel.ID)
	if before = min(before, st.Next); before <= st.First {
		return nil
	}
	if rel.InHeap() {
		if err := k.copyOldest(ctx, rel, before-st.First, -1, b); err != nil {
			return err
		}
	}
	st.First, k.changed = before, b.Position()
	return st.write(b, rel.ID)
}

// expire applies the expirations of a step: those of a view's faults, and of the rows of an append-only view.
func (k *task) expire(ctx context.Context, t *step, b *heap.Batch) error {
	if err := k.expireFaults(t, b); err != nil {
		return err
	}
	rel := k.v.rel
	for _, c := range t.frame.expirations {
		if c.Relation != rel.ID || rel.Retention == 0 {
			continue
		}
		before, err := k.findExpiredBefore(c, b)
		if err != nil {
			return err
		}
		if err := k.removeBefore(ctx, rel, before, b); err != nil {
			return err
		}
	}
	return nil
}

// findExpiredBefore returns the ordinal below which an expiration removes the rows of an append-only view. Which rows have reached the column
// store depends on a member's ticks, so in a replicated database the rows that only the journal has expire too.
func (k *task) findExpiredBefore(c columnar.RelationChange, b *heap.Batch) (int64, error) {
	before, st := k.o.Columnar.ExpiredBefore(c.Relation, c.Expire, c.Time), k.streams.byID[c.Relation]
	if !k.o.Replicated || st == nil || max(before, st.First) < st.copied {
		return before, nil
	}
	firstKept := st.Next
	err := scanJournal(b, c.Relation, max(before, st.First), func(e entryHeader, _ []byte) error {
		if e.Time <= columnar.AlignedExpiry(c.Expire, c.Time) {
			return nil
		}
		firstKept = e.First
		return errEnough
	})
	return max(before, firstKept), err
}

// copyStreams makes the rows of an append-only view visible in the column store, once a replay has reached the Positions of all stores.
func (k *task) copyStreams(ctx context.Context, at log.Position) error {
	if len(k.streams.behind) == 0 || at.Less(k.o.together) || k.o.WithoutViews {
		return nil
	}
	k.step.wrote = true // the version's own snapshot lacks the rows
	return k.streams.copyToColumns(ctx, k.catalog)
}

// redefineCopy adapts the copy in the heap of an append-only view to the definition after. It reports whether it has also built the indexes.
func (k *task) redefineCopy(ctx context.Context, before, after *catalog.Relation, b *heap.Batch) (built bool, err error) {
	had, all := before != nil && before.InHeap(), k.streams.headOf(after.ID).Next
	switch {
	case !after.InHeap() && had:
		return false, b.Drop(after.ID)
	case !after.InHeap() || had && len(before.Columns) == len(after.Columns):
		return false, nil
	case had: // a row without a key is stored under its encoding, which new columns change
		if err := k.copyOldest(ctx, before, all, -1, b); err != nil {
			return false, err
		}
	}
	return true, k.copyOldest(ctx, after, all, 1, b)
}

// stage writes rows of a backfill to the column store.
func (b *backfill) stage(ctx context.Context, d delta.Delta) error {
	d, err := withoutWeights(d)
	if err != nil {
		return err
	}
	defer d.Release()
	o := b.view.o
	e := columnar.Extension{Relation: b.rel.ID, Birth: b.since, Rows: withSchema(d.Rows, b.rel, columnSchema(b.rel)), First: b.staged, At: b.since,
		Time: o.Clock.Now().UnixMicro()}
	b.staged += int64(d.Len())
	return o.retryColumnWrite(ctx, func() error { return o.Columnar.Extend(e) })
}

// takeOver lets the stateless circuit of a view that keeps its rows go on where the circuit of the old query has stopped.
func (k *task) takeOver(ctx context.Context, old *view, t *step) {
	v := k.v
	stateless := v.broken == nil && v.program.Stateless && len(v.rel.EventTimes) == 0 // a watermark is state
	if !stateless || !v.rel.AppendOnly || !v.rel.KeepsRows || old == nil || old.broken != nil || !old.synced || v.hadFaults {
		return
	}
	nothing := func(delta.RelationID, []int, func(processors.Batch) error) error { return nil }
	v.synced = v.program.Fill(ctx, t.From, nothing, func(processors.Batch) error { return nil }) == nil
}

// clearCopy removes all rows from the copy in the heap of an append-only view, and from its indexes.
func (k *task) clearCopy(ctx context.Context, b *heap.Batch) error {
	v, stored := k.v, &reading{rowsOf: func(delta.RelationID) heap.Reader { return k.o.Views }}
	return stored.scanRows(ctx, v.rel, nil, k.o.pieceRows(), k.o.pieceBytes(), func(piece processors.Batch) error {
		d := delta.Delta{Rows: piece.Rows}
		for i := range piece.Len() {
			d.Weights = append(d.Weights, -piece.Weight(i))
		}
		return v.writeCopy(ctx, d, b)
	})
}
