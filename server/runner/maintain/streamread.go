package maintain

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// readStreams calls fn with a reading that has only the append-only views, as the heap views has them. Unlike read, it works in any tick.
func (o *options) readStreams(views heap.Reader, fn func(*reading) error) error {
	snap, err := o.Columnar.DerivedSnapshot()
	if err != nil {
		return err
	}
	defer func() { _ = snap.Close() }()
	return fn(&reading{rowsOf: func(delta.RelationID) heap.Reader { return views }, columnsOf: snap.Relation})
}

// errPastLost says that a replay cannot read a view as it was.
var errPastLost = errors.New("the rows of an append-only view have been replaced since")

// headOf returns the head that an append-only view has at the reading's Position. The journal still has all later rows.
func (r *reading) headOf(id delta.RelationID) (head, error) {
	h, err := readHead(r.rowsOf(id), id)
	if err != nil || !r.ahead {
		return h, err
	}
	if r.at.Less(h.Restarted) {
		return h, errPastLost
	}
	err = scanJournal(r.rowsOf(id), id, h.First, func(e entryHeader, _ []byte) error {
		if !r.at.Less(e.At) {
			return nil
		}
		h.Next = e.First
		return errEnough
	})
	return h, err
}

// scanAppended is scan for an append-only view. It yields the rows in their order: those in the column store, and then those that only the
// journal has yet.
func (r *reading) scanAppended(ctx context.Context, rel *catalog.Relation, columns []int, size int, yield func(processors.Batch) error) error {
	h, err := r.headOf(rel.ID)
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
	give := func(rec arrow.Record, first int64) (err error) {
		for end := min(first+rec.NumRows(), h.Next); max(next, first) < end && err == nil; {
			from := max(next, first)
			next = min(from+int64(size), end)
			piece := rec.NewSlice(from-first, next-first)
			err = yield(processors.Batch{Rows: piece})
			piece.Release()
		}
		return err
	}
	if of, ok := r.columnsOf(rel.ID); ok && of.Derived.Next > next {
		absent := func(column int) bool { return column >= of.Schema.NumFields() } // the running tick has added it
		first, named := of.Derived.Next-of.Rows, row.ArrowSchema(schema)
		err := of.Read(ctx, slices.DeleteFunc(slices.Clone(columns), absent), func(rec arrow.Record) error {
			arrays := slices.Clone(rec.Columns())
			for i, column := range columns {
				if absent(column) {
					arrays = slices.Insert(arrays, i, array.MakeArrayOfNull(memory.DefaultAllocator, named.Field(i).Type, int(rec.NumRows())))
				}
			}
			first += rec.NumRows()
			return give(array.NewRecord(named, arrays, rec.NumRows()), first-rec.NumRows())
		})
		if err != nil {
			return err
		}
	}
	b := row.NewBuilder(nil, schema)
	defer b.Release()
	var picked row.Row
	return scanJournal(r.rowsOf(rel.ID), rel.ID, next, func(e entryHeader, chunk []byte) error {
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
		return give(rec, e.First)
	})
}

// eachStored calls fn with each stored row of a materialized view. The row is valid only during the call.
func (r *reading) eachStored(ctx context.Context, rel *catalog.Relation, fn func(one row.Row, weight int64) error) error {
	schema, one := rel.RowSchema(), make(row.Row, len(rel.Columns))
	visit := func(b processors.Batch) (err error) {
		for i := 0; i < b.Len() && err == nil; i++ {
			err = fn(peek(b.Rows, i, schema, one), b.Weight(i))
		}
		return err
	}
	if rel.AppendOnly {
		return r.scanAppended(ctx, rel, nil, queryRows, visit)
	}
	return r.scanRows(ctx, rel, nil, queryRows, maxPieceBytes, visit)
}
