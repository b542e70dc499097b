package maintain

import (
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/server/runner/tick"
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
func (mt *maintainer) appendRows(ctx context.Context, v *view, d delta.Delta, b *heap.Batch) error {
	if err := mt.streams.append(b, v, d.Rows, b.Position(), mt.arrivalTime(ctx)); err != nil || !v.rel.InHeap() {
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
func (mt *maintainer) copyOldest(ctx context.Context, rel *catalog.Relation, n, weight int64, b *heap.Batch) error {
	writer := &view{o: mt.o, rel: rel, schema: rel.RowSchema()}
	err := mt.readStreams(b, func(from *reading) error {
		return from.scanAppended(ctx, rel, nil, mt.o.pieceRows(), func(piece processors.Batch) error {
			if n <= 0 {
				return errEnough
			}
			piece = piece.Slice(0, int(min(n, int64(piece.Len()))))
			defer piece.Release()
			n -= int64(piece.Len())
			return writer.writeCopy(ctx, delta.Delta{Rows: piece.Rows, Weights: slices.Repeat([]int64{weight}, piece.Len())}, b)
		})
	})
	if v := mt.find(rel.ID); v != nil {
		v.faults.indexed = v.faults.indexed || writer.faults.indexed
	}
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// removeBefore removes the rows of an append-only view whose ordinals are below before. Its readers see no change.
func (mt *maintainer) removeBefore(ctx context.Context, rel *catalog.Relation, before int64, b *heap.Batch) error {
	st := mt.streams.change(b, rel.ID)
	if before = min(before, st.Next); before <= st.First {
		return nil
	}
	if rel.InHeap() {
		if err := mt.copyOldest(ctx, rel, before-st.First, -1, b); err != nil {
			return err
		}
	}
	st.First, mt.changed[rel.ID] = before, b.Position()
	return st.write(b, rel.ID)
}

// deferViewExpirations moves the expirations of append-only views from changes to mt.time.viewExpirations, and returns the other changes.
func (mt *maintainer) deferViewExpirations(changes []columnar.RelationChange) []columnar.RelationChange {
	return slices.DeleteFunc(changes, func(c columnar.RelationChange) bool {
		rel, ok := mt.catalog.ByID(c.Relation)
		if ok && rel.AppendOnly {
			mt.time.viewExpirations = append(mt.time.viewExpirations, c)
		}
		return ok && rel.AppendOnly
	})
}

// expireViews applies the deferred expirations at the end of a tick. b is nil when the heap already contains the tick.
func (mt *maintainer) expireViews(ctx context.Context, b *heap.Batch) error {
	due := mt.time.viewExpirations
	if mt.time.viewExpirations = nil; b == nil {
		return nil
	}
	for _, c := range due {
		if rel, ok := mt.catalog.ByID(c.Relation); ok && rel.Retention > 0 {
			before, err := mt.findExpiredBefore(c, b)
			if err != nil {
				return err
			}
			if err := mt.removeBefore(ctx, rel, before, b); err != nil {
				return err
			}
		}
	}
	return nil
}

// findExpiredBefore returns the ordinal below which an expiration removes the rows of an append-only view. Which rows have reached the column
// store depends on a member's ticks, so in a replicated database the rows that only the journal has expire too.
func (mt *maintainer) findExpiredBefore(c columnar.RelationChange, b *heap.Batch) (int64, error) {
	before, st := mt.o.Columnar.ExpiredBefore(c.Relation, c.Expire, c.Time), mt.streams.byID[c.Relation]
	if !mt.o.Replicated || st == nil || max(before, st.First) < st.copied {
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

// arrivalTime returns the time, in Unix microseconds, from which the rows that views append in the current tick age. The members of a
// cluster must expire the same rows although their ticks differ, so there it is the time of the first append after the last shared cut.
func (mt *maintainer) arrivalTime(ctx context.Context) int64 {
	if !mt.o.Replicated {
		return mt.time.moment.Now.UnixMicro()
	}
	if mt.time.afterCut == 0 {
		mt.time.afterCut = mt.time.moment.Now.UnixMicro() // for a replay that has passed no cut yet
		if cut, ok := mt.lastCut(); ok {
			if entries, err := mt.o.Log.ReadFrom(ctx, cut, 1); err == nil && len(entries) > 0 {
				mt.time.afterCut = entries[0].Time.UnixMicro()
			}
		}
	}
	return mt.time.afterCut
}

// lastCut returns the last shared cut before the current tick.
func (mt *maintainer) lastCut() (_ log.Position, ok bool) {
	snap, err := mt.o.Views.Snapshot()
	if err != nil {
		return log.Position{}, false
	}
	defer func() { _ = snap.Close() }()
	cut, _, err := snap.LastMark(mt.pos)
	return cut, err == nil
}

// copyStreams makes the rows of append-only views visible in the column store, once the replay has reached the Positions of all stores.
func (mt *maintainer) copyStreams(ctx context.Context) error {
	if mt.pos.Less(mt.together) || mt.o.WithoutViews {
		return nil
	}
	return mt.streams.copyToColumns(ctx, mt.catalog)
}

// redefineCopy adapts the copy in the heap of an append-only view to the definition after. It reports whether it has also built the indexes.
func (mt *maintainer) redefineCopy(ctx context.Context, before, after *catalog.Relation, b *heap.Batch) (built bool, err error) {
	had, all := before != nil && before.InHeap(), mt.streams.headOf(after.ID).Next
	switch {
	case !after.InHeap() && had:
		return false, b.Drop(after.ID)
	case !after.InHeap() || had && len(before.Columns) == len(after.Columns):
		return false, nil
	case had: // a row without a key is stored under its encoding, which new columns change
		if err := mt.copyOldest(ctx, before, all, -1, b); err != nil {
			return false, err
		}
	}
	return true, mt.copyOldest(ctx, after, all, 1, b)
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
func (mt *maintainer) takeOver(ctx context.Context, v, old *view, t *tick.Tick) {
	stateless := v.broken == nil && v.program.Stateless && len(v.rel.EventTimes) == 0 // a watermark is state
	if !stateless || !v.rel.AppendOnly || !v.rel.KeepsRows || old == nil || old.broken != nil || !old.synced || v.hadFaults {
		return
	}
	nothing := func(delta.RelationID, []int, func(processors.Batch) error) error { return nil }
	v.synced = v.program.Fill(ctx, t.From, nothing, func(processors.Batch) error { return nil }) == nil
}

// clearCopy removes all rows from the copy in the heap of an append-only view, and from its indexes.
func (mt *maintainer) clearCopy(ctx context.Context, v *view, b *heap.Batch) error {
	return (&reading{views: mt.o.Views}).scanRows(ctx, v.rel, nil, mt.o.pieceRows(), mt.o.pieceBytes(), func(piece processors.Batch) error {
		d := delta.Delta{Rows: piece.Rows}
		for i := range piece.Len() {
			d.Weights = append(d.Weights, -piece.Weight(i))
		}
		return v.writeCopy(ctx, d, b)
	})
}
