package viewstore

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// This file stores the rows of an append-only view. The rows are numbered in order by ordinals, and the view's head is the range of
// ordinals that it has. A row can be in three places:
//
//   - The journal has the newest rows. It is in the heap, the key-value store to which each step (one update of a view) commits atomically.
//   - The column store has the rows that statements read. Publish (columncopy.go) copies them there after the commit.
//   - While the view has indexes (Relation.InHeap), the heap also has an indexed copy of all rows. The methods write and copyOldest maintain it.
//
// Write adds rows through the journal. Stage, which is for a view whose definition has not committed yet, bypasses the journal. Expire,
// Filter and Restart remove rows by advancing head.First, and Publish then trims the column store.

// appendedRows implements Rows for an append-only view. A step writes its rows to the journal in the same batch as the view's Position and
// its records of failing rows. The first checkpoint after Publish removes them from the journal. The column store flushes the heap before
// it flushes itself, so the heap's Position alone decides which rows survive a crash, as it does for all other views.
type appendedRows struct {
	// indexedRows keeps a second copy of the rows in the key-value store while the view has indexes, because index entries can refer only to
	// rows in that store.
	indexedRows
	// head has the range of row numbers (ordinals) that the view has, including the changes of the uncommitted batch. exists is false before
	// the view's first write.
	head   head
	exists bool
	// isIncomplete is set when the column store has lost rows that are not in the journal.
	isIncomplete bool
	columns      columnCopy
	// replayedUntil is the row number (ordinal) up to which Changes has read the journal. trimmedUntil is the row number up to which the
	// journal has been trimmed. Only the cleanup functions that Checkpoint returns use trimmedUntil.
	replayedUntil, trimmedUntil int64
}

// beginChange must be called before each change of a.head, the range of row numbers that the view has. It initializes a.head for a new
// view, and notes that the column store lacks a change at the given Position.
func (a *appendedRows) beginChange(at log.Position) {
	if !a.exists {
		// The column store may still have rows under this id from a backfill whose definition never committed.
		a.o.Columnar.Discard(a.rel.ID)
		a.head, a.exists = head{Birth: at}, true
	}
	a.columns.isBehind, a.columns.changedAt = true, at
}

// Define implements Rows. An append-only view has a second copy of its rows in the key-value store (the heap) while it has indexes, and
// Define also creates, rewrites or removes that copy.
func (a *appendedRows) Define(ctx context.Context, b *Batch, before, after *catalog.Relation) error {
	old := a.indexedRows
	a.rel, a.schema = after, after.RowSchema()
	a.columns.schema = nil
	if b == nil {
		return nil
	}
	a.beginChange(b.Position())
	// Publish then copies from the journal, which also gives the column store the new schema.
	a.columns.useJournal()
	err := a.head.write(b, after.ID)
	hadCopy := before != nil && before.InHeap()
	// The copy in the key-value store must be rewritten if the view gains columns. A row without a primary key is stored under its own
	// encoding, which changes with the columns.
	keepsCopy := hadCopy && after.InHeap() && len(before.Columns) == len(after.Columns)
	// An old copy that is not kept is removed. If the view still has indexes, the rows are removed one by one, and the final call of copyOldest
	// adds them again. Otherwise the copy is dropped as a whole.
	switch {
	case err != nil || !hadCopy || keepsCopy:
	case after.InHeap():
		err = old.copyOldest(ctx, b, math.MaxInt64, -1)
	default:
		err = b.Drop(after.ID)
	}
	if err != nil {
		return err
	}
	if err := a.dropIndexes(b, before); err != nil {
		return err
	}
	if keepsCopy {
		return a.buildIndexes(ctx, b, before)
	}
	return a.copyOldest(ctx, b, math.MaxInt64, 1)
}

// copyOldest adds the oldest n rows of an append-only view to the copy that its indexes need in the key-value store, if weight is 1. If
// weight is -1, it removes those rows from the copy. It does nothing if the view has no such copy.
func (r *indexedRows) copyOldest(ctx context.Context, b *Batch, n, weight int64) error {
	if !r.rel.InHeap() {
		return nil
	}
	err := ReadViews(r.o, b, func(from *Reading) error {
		return from.scanAppended(ctx, r.rel, nil, r.o.PieceRows(), func(piece processors.Batch) error {
			if n <= 0 {
				return errStopScan
			}
			piece = piece.Slice(0, int(min(n, int64(piece.Len()))))
			defer piece.Release()
			n -= int64(piece.Len())
			return r.write(ctx, b, delta.Delta{Rows: piece.Rows, Weights: slices.Repeat([]int64{weight}, piece.Len())}, nil)
		})
	})
	if errors.Is(err, errStopScan) {
		return nil
	}
	return err
}

func (a *appendedRows) Write(ctx context.Context, b *Batch, d delta.Delta) error {
	if d.Len() == 0 {
		return nil
	}
	return EachUnweighted(a.o, d, func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		a.beginChange(b.Position())
		a.bufferRows(columnar.Extension{Rows: piece.Rows, First: a.head.Next, At: b.At, Time: b.Arrival})
		if err := a.writeJournal(b, piece.Rows); err != nil || !a.rel.InHeap() {
			return err
		}
		return a.write(ctx, b, piece, nil)
	})
}

// writeJournal appends the rows of rec to the view's journal, in entries of about chunkBytes, and advances a.head.Next past them.
func (a *appendedRows) writeJournal(b *Batch, rec arrow.Record) (err error) {
	reader, chunk := newRowReader(rec, a.schema), chunks.Get().(*[]byte)
	defer chunks.Put(chunk)
	for i, n := 0, int(rec.NumRows()); i < n; {
		if *chunk, err = binary.Append((*chunk)[:0], binary.BigEndian, entryHeader{First: a.head.Next, At: b.At, Time: b.Arrival}); err != nil {
			return err
		}
		for ; i < n && len(*chunk) < chunkBytes; i++ {
			*chunk = appendRow(*chunk, reader.peek(i))
			a.head.Next++
		}
		if err := b.Enqueue(a.rel.ID, entryKey(a.head.Next), *chunk); err != nil {
			return err
		}
	}
	return a.head.write(b, a.rel.ID)
}

// Expire implements Rows. The variable before is the ordinal of the first row that survives.
func (a *appendedRows) Expire(ctx context.Context, b *Batch, expiration columnar.RelationChange) (bool, error) {
	a.beginChange(b.Position())
	before, err := a.findExpiredBefore(expiration, b)
	before = min(before, a.head.Next)
	if err != nil || before <= a.head.First {
		return false, err
	}
	if err := a.copyOldest(ctx, b, before-a.head.First, -1); err != nil {
		return false, err
	}
	a.head.First = before
	return true, a.head.write(b, a.rel.ID)
}

// findExpiredBefore returns the row number below which the expiration c removes the rows of an append-only view. It also considers the
// rows that are only in the journal so far. Otherwise the result would depend on how far the copy to the column store has got, which
// differs between cluster members and in a replay.
func (a *appendedRows) findExpiredBefore(c columnar.RelationChange, b *Batch) (int64, error) {
	before := a.o.Columnar.ExpiredBefore(c.Relation, c.Expire, c.Time)
	// If a row in the column store survives, so do all later rows, and the journal need not be read.
	if max(before, a.head.First) < a.columns.copiedUntil {
		return before, nil
	}
	firstKept := a.head.Next
	err := scanJournal(b, c.Relation, max(before, a.head.First), func(e entryHeader, _ []byte) error {
		if e.Time <= columnar.AlignedExpiry(c.Expire, c.Time) {
			return nil
		}
		firstKept = e.First
		return errStopScan
	})
	return max(before, firstKept), err
}

// Filter implements Rows. The kept rows keep their Positions and their arrival times. The views that read this view get no retractions,
// just as they get none when events are removed from a stream.
func (a *appendedRows) Filter(ctx context.Context, b *Batch, keep func(arrow.Record, int) bool, _ func(delta.Delta) error) error {
	// The copy that the indexes need is emptied here, and is filled with the kept rows at the end.
	if err := a.copyOldest(ctx, b, math.MaxInt64, -1); err != nil {
		return err
	}
	var sift func(arrow.Record) arrow.Record
	if keep != nil {
		sift = func(rec arrow.Record) arrow.Record {
			return op.Where(processors.Batch{Rows: rec}, func(i int) bool { return keep(rec, i) }).Rows
		}
	}
	a.beginChange(b.Position())
	kept, err := a.o.Columnar.FilterDerived(ctx, a.rel.ID, sift)
	if err != nil {
		return err
	}
	a.head.First = a.head.Next // The kept rows get new row numbers, after all existing ones.
	a.head.Next += kept
	a.columns.copiedUntil = a.head.Next
	if err := a.head.write(b, a.rel.ID); err != nil {
		return err
	}
	return a.copyOldest(ctx, b, math.MaxInt64, 1)
}

func (a *appendedRows) Restart(ctx context.Context, b *Batch, isLost bool) (err error) {
	a.beginChange(b.Position())
	// If the column store has lost rows, it cannot tell which rows to remove from the indexed copy in the key-value store. That copy is then
	// scanned itself.
	if a.isIncomplete && a.rel.InHeap() {
		err = a.retract(ctx, nil, func(d delta.Delta) error { return a.write(ctx, b, d, nil) })
	} else {
		err = a.copyOldest(ctx, b, math.MaxInt64, -1)
	}
	if err != nil {
		return err
	}
	a.isIncomplete = false
	a.head.First, a.head.Restarted = a.head.Next, b.Position()
	if isLost {
		a.head.Lost = b.Position()
	}
	return a.head.write(b, a.rel.ID)
}

func (a *appendedRows) Stage(ctx context.Context, since log.Position, d delta.Delta) error {
	if d.Len() == 0 {
		return nil
	}
	return EachUnweighted(a.o, d, func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		a.beginChange(since)
		e := columnar.Extension{Rows: a.asColumns(piece.Rows), First: a.head.Next, At: since, Time: a.o.Clock.Now().UnixMicro()}
		a.head.Next += int64(piece.Len())
		a.columns.copiedUntil = a.head.Next
		return a.extend(ctx, e)
	})
}

// Adopt implements Rows. A backfill writes its rows straight to the column store, bypassing the journal. Adopt therefore flushes that
// store, because the rows must be durable before Define records that the view has them.
func (a *appendedRows) Adopt(ctx context.Context, b *Batch) error {
	if !a.exists {
		return nil
	}
	a.o.Columnar.Redate(a.rel.ID, b.Arrival)
	return a.o.RetryColumnWrite(ctx, a.o.Columnar.Flush)
}

func (a *appendedRows) Unstage() error {
	a.o.Columnar.Discard(a.rel.ID)
	return nil
}

func (a *appendedRows) Resume() {}

// Snapshot implements Rows. During a replay the snapshots may include rows from after the given Position, which a Reading leaves out.
func (a *appendedRows) Snapshot(at log.Position, _ *version.Version) (*heap.Snapshot, *columnar.Snapshot, error) {
	journal, err := a.o.Views.SnapshotAt(at)
	if err != nil {
		return nil, nil, err
	}
	columns, err := a.o.Columnar.DerivedSnapshot()
	if err != nil {
		return nil, nil, errors.Join(err, journal.Close())
	}
	return journal, columns, nil
}

// Changes implements Rows. It reads the rows from the journal, and continues at the entry where the previous call stopped.
func (a *appendedRows) Changes(from, to log.Position, yield func(delta.Delta) error) error {
	c := tick.NewChanges(a.rel)
	err := scanJournal(a.o.Views, a.rel.ID, a.replayedUntil, func(h entryHeader, chunk []byte) error {
		if to.Less(h.At) {
			return errStopScan
		}
		a.replayedUntil = h.First
		err := eachInChunk(a.rel, chunk, func(r row.Row) error {
			a.replayedUntil++
			if from.Less(h.At) {
				c.Add(r, 1)
			}
			return nil
		})
		if err != nil {
			return err
		}
		return flushPiece(a.o, c, yield)
	})
	if err != nil {
		return err
	}
	return flushChanges(c, yield)
}

// Checkpoint implements Rows. Its cleanup removes from the journal the rows that the column store had at the time of the call.
func (a *appendedRows) Checkpoint(log.Position) func() error {
	id, copied := a.rel.ID, a.columns.copiedUntil
	return func() error {
		if copied <= a.trimmedUntil {
			return nil
		}
		err := a.o.Views.TrimIndex(id, entryKey(copied+1))
		if err == nil {
			a.trimmedUntil = copied
		}
		return err
	}
}

func (a *appendedRows) Restarted() log.Position { return a.head.Restarted }

func (a *appendedRows) IsIncomplete() bool { return a.isIncomplete }

// EachUnweighted passes the change d of an append-only view to fn in batches of bounded size, with each row repeated as often as its
// weight says. fn must release each batch.
func EachUnweighted(o *tick.Options, d delta.Delta, fn func(piece delta.Delta, last bool) error) error {
	whole := processors.Batch{Rows: d.Rows, Weights: d.Weights}
	return op.EachUnweighted(whole, o.PieceRows(), o.PieceBytes(), func(piece processors.Batch, last bool) error {
		d.Rows, d.Weights = piece.Rows, nil
		return fn(d, last)
	})
}
