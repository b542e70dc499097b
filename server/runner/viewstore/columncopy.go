package viewstore

import (
	"context"
	"strconv"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// This file copies the committed rows of an append-only view to the column store (Publish). Each step first writes its rows to the view's
// journal in the heap, the key-value store of the views. The rows of a small step are also buffered in memory and copied from there, and
// those of a large step are read back from the journal.
//
// Rows are identified by their ordinals, which number the view's rows in order. The view's head, which is stored with the journal, has
// the range of ordinals that exist. At startup, findAppended compares the heads with the column store to find the rows that it still
// lacks.

// columnCopy tracks how far the rows of an append-only view have been copied from its journal to the column store.
type columnCopy struct {
	// isBehind is set if the column store lacks a change of the view. copiedUntil is the row number up to which it has the rows.
	isBehind    bool
	copiedUntil int64
	// changedAt is the Position of the last change that the column store lacks, or a later one.
	changedAt delta.Position
	// buffered has the rows that the column store lacks, and bufferedBytes is their size. If they are too large to keep in memory, inJournal
	// is set, and they must be read from the journal instead.
	buffered      []columnar.Extension
	bufferedBytes int
	inJournal     bool
	// schema caches the Arrow schema of the view's rows in the column store. It is nil until it is needed.
	schema *arrow.Schema
}

func (c *columnCopy) useJournal() { c.buffered, c.inJournal = nil, true }

// bufferRows keeps new rows in memory while they are few, so that Publish need not decode them from the journal.
func (a *appendedRows) bufferRows(e columnar.Extension) {
	c := &a.columns
	c.bufferedBytes += processors.Batch{Rows: e.Rows}.Bytes()
	if c.inJournal || c.bufferedBytes > 4*a.o.PieceBytes() {
		c.useJournal()
		return
	}
	e.Rows = a.asColumns(e.Rows)
	c.buffered = append(c.buffered, e)
}

// Publish implements Rows. It copies the view's new rows to the column store, removes the rows that the view no longer has, and reports
// whether there was anything to do.
func (a *appendedRows) Publish(ctx context.Context) (bool, error) {
	c := &a.columns
	if !c.isBehind {
		return false, nil
	}
	trim := func() { a.o.Columnar.Trim(a.rel.ID, a.head.First, c.changedAt, a.head.Restarted, a.head.Lost) }
	// Removed rows are trimmed before new rows are added. Otherwise the column store could put both into one range of rows that expire
	// together.
	trim()
	for _, e := range c.buffered {
		if err := a.extend(ctx, e); err != nil {
			return false, err
		}
	}
	if c.inJournal {
		if err := a.copyJournal(ctx); err != nil {
			return false, err
		}
	}
	// The trim is repeated, because the first call did nothing if the column store had no rows of the view yet.
	trim()
	*c = columnCopy{copiedUntil: a.head.Next, schema: c.schema}
	return true, nil
}

// copyJournal copies the rows that the column store lacks from the journal to that store.
func (a *appendedRows) copyJournal(ctx context.Context) error {
	b := row.NewBuilder(nil, a.schema)
	defer b.Release()
	// An empty batch gives the column store the view's current schema, because statements may read a new column before any row has it.
	if err := a.extend(ctx, columnar.Extension{Rows: a.asColumns(b.NewRecord())}); err != nil {
		return err
	}
	return scanJournal(a.o.Views, a.rel.ID, a.columns.copiedUntil, func(h entryHeader, chunk []byte) error {
		err := eachInChunk(a.rel, chunk, func(r row.Row) error {
			b.AppendRow(r)
			return nil
		})
		if err != nil {
			return err
		}
		return a.extend(ctx, columnar.Extension{Rows: a.asColumns(b.NewRecord()), First: h.First, At: h.At, Time: h.Time})
	})
}

func (a *appendedRows) extend(ctx context.Context, e columnar.Extension) error {
	e.Relation, e.Birth = a.rel.ID, a.head.Birth
	return a.o.RetryColumnWrite(ctx, func() error { return a.o.Columnar.Extend(e) })
}

// asColumns returns rows of the view under the schema of the column store.
func (a *appendedRows) asColumns(rec arrow.Record) arrow.Record {
	if a.columns.schema == nil {
		a.columns.schema = row.ArrowSchema(columnSchema(a.rel))
	}
	schema := a.columns.schema
	for i, f := range schema.Fields() {
		// The Arrow types can differ in the fields inside a list. The rows are then rebuilt with the view's own types.
		if !arrow.TypeEqual(f.Type, rec.Column(i).DataType()) {
			b := row.NewBuilder(nil, a.schema)
			defer b.Release()
			for k := range int(rec.NumRows()) {
				b.AppendFrom(rec, k)
			}
			rec = b.NewRecord()
			break
		}
	}
	return array.NewRecord(schema, rec.Columns(), rec.NumRows())
}

// columnSchema returns the schema of a view's rows in the column store. The columns are numbered, because their names may change.
func columnSchema(rel *catalog.Relation) *row.Schema {
	schema := &row.Schema{}
	for i, c := range rel.Columns {
		schema.Columns = append(schema.Columns, row.Column{Name: "c" + strconv.Itoa(i), Type: c.Type})
	}
	return schema
}

// findAppended runs at startup. It loads the range of row numbers (the head) of each append-only view, and finds out which of those rows
// the column store has. It also removes the rows of backfills whose definitions never committed.
func (s *Store) findAppended() error {
	o := s.o
	// The column store must flush the journals before its own rows, so that a crash never leaves it with rows that a journal has lost.
	o.Columnar.DeriveFrom(o.Views.Flush)
	heads, err := readHeads(o.Views)
	if err != nil {
		return err
	}
	columns, err := o.Columnar.DerivedSnapshot()
	if err != nil {
		return err
	}
	defer func() { _ = columns.Close() }()
	copied := map[delta.RelationID]int64{}
	for _, id := range columns.Relations() {
		of, _ := columns.Relation(id)
		h, known := heads[id]
		// of.Derived is set for the rows of an append-only view. The id alone does not prove that they belong to this view, because a failed
		// backfill may have used the same id. Birth, the Position at which the rows were created, must therefore match too.
		isCopyOfView := of.Derived != nil && known && of.Derived.Birth == h.Birth
		if isCopyOfView {
			copied[id] = of.Derived.Next
		} else {
			o.Columnar.Discard(id)
		}
	}
	for id, h := range heads {
		oldest := h.Next
		err := scanJournal(o.Views, id, copied[id], func(e entryHeader, _ []byte) error {
			oldest = e.First
			return errStopScan
		})
		if err != nil {
			return err
		}
		// The journal drops rows once they have been copied. If it begins after the first row that the column store lacks, the rows in between
		// are in neither place, so the column store has lost them.
		isIncomplete := oldest > max(copied[id], h.First)
		s.found.Store(id, &appendedRows{head: h, exists: true, isIncomplete: isIncomplete,
			columns: columnCopy{isBehind: true, changedAt: o.Views.PositionOf(id), copiedUntil: copied[id], inJournal: true}})
	}
	return nil
}
