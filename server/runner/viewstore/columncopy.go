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

// This file copies the committed rows of an append-only view to the column store: from memory after a small step, and otherwise from the
// view's journal in the heap of views, to which each step writes its rows first. Rows are identified by their ordinals, which count the
// view's rows in order. The view's head, which is stored with the journal, has the range of ordinals that exist. At a start, the heads tell
// which rows the column store still lacks.

// columnCopy says what the column store has of an append-only view.
type columnCopy struct {
	// isBehind says that the column store lacks a change. copiedUntil is the ordinal up to which it has the rows.
	isBehind    bool
	copiedUntil int64
	// changedAt is the Position of the last change that the column store lacks, or a later one.
	changedAt delta.Position
	// buffered are the rows after copiedUntil. If inJournal is set, those rows must be read from the journal instead.
	buffered      []columnar.Extension
	bufferedBytes int
	inJournal     bool
	// schema is that of the rows in the column store. It is nil until it is needed.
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

// Publish brings the column store up to the view's head, and reports whether it has changed anything.
func (a *appendedRows) Publish(ctx context.Context) (bool, error) {
	c := &a.columns
	if !c.isBehind {
		return false, nil
	}
	if !a.exists { // The view was dropped, so its copy is discarded.
		return true, a.Unstage()
	}
	trim := func() { a.o.Columnar.Trim(a.rel.ID, a.head.First, c.changedAt, a.head.Restarted, a.head.Lost) }
	trim() // Trim first, or new rows could join the removed rows in one range of rows that expire together.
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
	trim() // The first call did nothing if the column store had no rows of the view yet.
	*c = columnCopy{copiedUntil: a.head.Next, schema: c.schema}
	return true, nil
}

func (a *appendedRows) copyJournal(ctx context.Context) error {
	b := row.NewBuilder(nil, a.schema)
	defer b.Release()
	// Statements may read new columns before any row has them.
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
		if !arrow.TypeEqual(f.Type, rec.Column(i).DataType()) { // the fields inside a list differ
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

// findAppended loads the range of rows (the head) of each append-only view at the start, and removes the rows of backfills that never
// became a view.
func (s *Store) findAppended() error {
	o := s.o
	o.Columnar.DeriveFrom(o.Views.Flush) // No crash may leave a copy ahead of its journal.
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
		isCopyOfView := of.Derived != nil && known && of.Derived.Birth == h.Birth // A backfill that failed may have had the same id.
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
		// The journal drops rows once they are copied. If it begins after the first row that is wanted, the column store has lost rows.
		isIncomplete := oldest > max(copied[id], h.First)
		s.found.Store(id, &appendedRows{head: h, exists: true, isIncomplete: isIncomplete,
			columns: columnCopy{isBehind: true, changedAt: o.Views.PositionOf(id), copiedUntil: copied[id], inJournal: true}})
	}
	return nil
}
