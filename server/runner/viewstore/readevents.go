package viewstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// This file has two jobs. The first is to read streams and append-only views as of a Reading's Position. Their stores have no undo records,
// so when a store is ahead (Reading.Ahead), as in a replay, the later rows are recognized by their Positions and left out. The rows of an
// append-only view are numbered consecutively, and its head is the range [First, Next) of the numbers that exist. Its newest rows may not be
// in the column store yet, but only in its journal, which is in the key-value store of the views.
//
// The second job is to tell a view that is computed from these relations whether their retention has removed rows (Expiry and
// HasExpiredSince).

// ErrPastLost says that a replay cannot read a view as it was at an earlier Position.
var ErrPastLost = errors.New("the rows of an append-only view have been replaced since")

// HeadOf returns the range of row numbers (the head) that an append-only view has at the Position r.At. If the view's store is ahead of
// that Position, HeadOf finds the later rows in the view's journal, which still has all of them, and excludes them.
func (r *Reading) HeadOf(id delta.RelationID) (head, error) {
	if r.isStaged { // Staged rows have no head, and are all in the column store.
		if of, ok := r.ColumnsOf(id); ok {
			return head{Next: of.Derived.Next}, nil
		}
	}
	h, err := readHead(r.RowsOf(id), id)
	if err != nil || !r.Ahead {
		return h, err
	}
	if r.At.Less(h.Restarted) {
		return h, ErrPastLost
	}
	err = scanJournal(r.RowsOf(id), id, h.First, func(e entryHeader, _ []byte) error {
		if !r.At.Less(e.At) {
			return nil
		}
		h.Next = e.First
		return errStopScan
	})
	return h, err
}

// scanAppended passes the given columns (nil means all) of an append-only view to yield, in batches of at most size rows. It yields the
// rows in order: first those in the column store, and then those that are only in the view's journal so far.
func (r *Reading) scanAppended(ctx context.Context, rel *catalog.Relation, columns []int, size int, yield func(processors.Batch) error) error {
	h, err := r.HeadOf(rel.ID)
	if err != nil || h.First >= h.Next {
		return err
	}
	schema := rel.RowSchema()
	if columns == nil {
		for i := range schema.Columns {
			columns = append(columns, i)
		}
	}
	schema = &row.Schema{Columns: pick(nil, schema.Columns, columns)}
	next := h.First
	// yieldRange yields those rows of rec whose numbers are in [next, h.Next), and advances next. first is the number of rec's first row.
	yieldRange := func(rec arrow.Record, first int64) (err error) {
		for end := min(first+rec.NumRows(), h.Next); max(next, first) < end && err == nil; {
			from := max(next, first)
			next = min(from+int64(size), end)
			piece := rec.NewSlice(from-first, next-first)
			err = yield(processors.Batch{Rows: piece})
			piece.Release()
		}
		return err
	}
	// of.Derived.Next is the number after the last row that has been copied to the column store.
	if of, ok := r.ColumnsOf(rel.ID); ok && of.Derived.Next > next {
		// The column store lacks a column that the current tick has added to the view. Such a column is read as NULL.
		absent := func(column int) bool { return column >= of.Schema.NumFields() }
		// The column store has of.Rows rows with consecutive numbers, so first starts as the number of its oldest row.
		first, named := of.Derived.Next-of.Rows, row.ArrowSchema(schema)
		err := of.Read(ctx, slices.DeleteFunc(slices.Clone(columns), absent), func(rec arrow.Record) error {
			// rec has only the columns that are stored. An array of NULLs is inserted at the place of each absent column.
			arrays := slices.Clone(rec.Columns())
			for i, column := range columns {
				if absent(column) {
					arrays = slices.Insert(arrays, i, array.MakeArrayOfNull(memory.DefaultAllocator, named.Field(i).Type, int(rec.NumRows())))
				}
			}
			// first moves on to the next record before the call, so the number of this record's first row is first-rec.NumRows().
			first += rec.NumRows()
			return yieldRange(array.NewRecord(named, arrays, rec.NumRows()), first-rec.NumRows())
		})
		if err != nil {
			return err
		}
	}
	// The rows from the number next on are only in the journal.
	b := row.NewBuilder(nil, schema)
	defer b.Release()
	var picked row.Row
	return scanJournal(r.RowsOf(rel.ID), rel.ID, next, func(e entryHeader, chunk []byte) error {
		err := eachInChunk(rel, chunk, func(one row.Row) error {
			picked = pick(picked[:0], one, columns)
			b.AppendRow(picked)
			return nil
		})
		if err != nil {
			return err
		}
		rec := b.NewRecord()
		defer rec.Release()
		return yieldRange(rec, e.First)
	})
}

// scanEarlierEvents is ScanInput for a stream whose store may be ahead of r.At, as in a replay. It leaves out the events after that
// Position.
func (r *Reading) scanEarlierEvents(ctx context.Context, rel *catalog.Relation, columns []int, size int, yield func(processors.Batch) error) error {
	of, ok := r.ColumnsOf(rel.ID)
	if !ok {
		return nil
	}
	schema := rel.RowSchema()
	picked := schema
	if columns != nil {
		picked = &row.Schema{Columns: pick(nil, schema.Columns, columns)}
	}
	b, event := row.NewBuilder(nil, picked), make(row.Row, len(picked.Columns))
	defer b.Release()
	flush := func() error {
		piece := processors.Batch{Rows: b.NewRecord()}
		defer piece.Release()
		return yield(piece)
	}
	err := of.RowsAt(ctx, r.At, func(_ columnar.Origin, rec arrow.Record, i int) error {
		if columns == nil {
			Peek(rec, i, schema, event)
		}
		for n, column := range columns { // A later restatement may have given another column a new type.
			event[n] = row.PeekArrow(rec.Column(column), i, schema.Columns[column].Type)
		}
		b.AppendRow(event)
		if b.Len() < size {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

// Expiry implements ivm.Expiry. It returns the greatest time in the given column among the expired rows of a stream or an append-only view,
// and whether any row may have expired. A negative column asks only for the latter. If the column store does not know that time, the result
// errs on the late side: it is an estimate, or op.Never, which is later than every time.
func (r *Reading) Expiry(stream *catalog.Relation, column int) (newest int64, hasExpired bool) {
	of, ok := r.ColumnsOf(stream.ID)
	if !ok {
		return op.Never, r.mayHaveLostRows(stream)
	}
	newest, hasExpired, complete := of.History.NewestExpired(column)
	if complete {
		return newest, hasExpired
	}
	// The times of some expired rows were not recorded. The estimate below is in microseconds, so it fits only a timestamp column, and not a
	// date column, which counts days.
	if column < 0 || stream.Columns[column].Type.OID == row.Date {
		return op.Never, true
	}
	// The expired rows arrived by the retention's cutoff (Horizon), and their timestamps may have been somewhat ahead of their arrival.
	return max(newest, stream.Horizon(r.Now)+assumedClockSkew.Microseconds()), true
}

// mayHaveLostRows reports whether rows may have expired from a stream or an append-only view that is absent from the column store. A
// relation enters that store with its first row, so an absent relation has normally lost nothing. The exception is a definition whose rules
// are older than catalog.WatermarkSemantics: those rules assume that rows were lost, and a replay must assume the same. The version of the
// rules is in the field Mapping for a stream, and in the field Semantics for a view.
func (r *Reading) mayHaveLostRows(rel *catalog.Relation) bool {
	if rel.Kind == catalog.Stream {
		return rel.Mapping < catalog.WatermarkSemantics
	}
	// The view may have had rows that never left its journal. If the first row number is above 0, some have been removed.
	h, err := r.HeadOf(rel.ID)
	return rel.Semantics < catalog.WatermarkSemantics || err != nil || h.First > 0
}

// assumedClockSkew is how far a row's timestamp is assumed to have been ahead of its arrival, for expired rows whose
// timestamps an earlier release did not record.
const assumedClockSkew = 24 * time.Hour

// HasExpiredSince reports whether rows that a relation had at the Position r.At may have expired since. That can happen only to streams
// and append-only views, because other relations are read through their undo records. A stream enters the column store with its first
// row, so a stream that is absent from that store has lost nothing.
func (r *Reading) HasExpiredSince(id delta.RelationID) bool {
	if rel, ok := r.Catalog.ByID(id); !ok || !rel.OnlyAdds() || !rel.Expires() {
		return false
	}
	of, ok := r.ColumnsOf(id)
	return ok && of.History.MayHaveExpiredAfter(r.At)
}
