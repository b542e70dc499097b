package viewstore

import (
	"context"
	"errors"
	"time"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// A view that is computed from its inputs must read them all as of one Position, although they are in different stores: tables and most
// views in heaps (key-value stores), and streams and append-only views in the column store. This file hides those differences.
//
// ReadingOf, ReadViews and ReadPast create a Reading. ScanInput reads any relation, and chooses one of four scans: scanRows for a heap,
// ScanColumns for a stream, scanEarlierEvents for a stream whose store may be ahead, and scanAppended for an append-only view. They all
// yield Arrow batches, whereas ScanStored yields the encoded rows of a heap, and EachStored yields single decoded rows.

// Reading gives read access to all relations as of the Position At, whichever store they are in.
type Reading struct {
	At      log.Position
	Now     time.Time
	Catalog *catalog.Snapshot
	Tables  heap.Reader
	// RowsOf returns a reader of the key-value store that has a view's rows, or its journal if the view is append-only. ColumnsOf returns a
	// relation's data in the column store, and false if that store lacks the relation.
	RowsOf    func(delta.RelationID) heap.Reader
	ColumnsOf func(delta.RelationID) (*columnar.Relation, bool)
	// Undone is set when Tables is reconstructed from undo records. Its indexes cannot be used then.
	Undone bool
	// Ahead is set when the stores of streams and append-only views may have rows from after At, which scans must leave out.
	Ahead bool
	// WithoutEvents leaves out all rows of sharded streams and append-only views.
	WithoutEvents bool
	// isStaged is set if the views are those of backfills.
	isStaged bool
}

// ReadingOf returns a Reading of v, a snapshot of the whole database.
func ReadingOf(v *version.Version) *Reading {
	rowsOf := func(id delta.RelationID) heap.Reader { return v.View(id).Rows() }
	columnsOf := func(id delta.RelationID) (*columnar.Relation, bool) { return v.ColumnSnapshot(id).Relation(id) }
	return &Reading{At: v.At, Now: v.Time, Catalog: v.Catalog, Tables: v.Tables, RowsOf: rowsOf, ColumnsOf: columnsOf}
}

// ReadViews calls fn with a Reading that covers only materialized views, as the parameter views and the current column store show them.
// Unlike ReadingOf, it needs no published snapshot of the database.
func ReadViews(o *tick.Options, views heap.Reader, fn func(*Reading) error) error {
	snap, err := o.Columnar.DerivedSnapshot()
	if err != nil {
		return err
	}
	defer func() { _ = snap.Close() }()
	return fn(&Reading{RowsOf: func(delta.RelationID) heap.Reader { return views }, ColumnsOf: snap.Relation})
}

// ReadStaged returns a Reading of the rows that backfills have staged so far, for the views of the catalog snap that are not committed. The
// caller must call release.
func ReadStaged(o *tick.Options, snap *catalog.Snapshot) (_ *Reading, release func(), _ error) {
	views, err := o.Views.Snapshot()
	if err != nil {
		return nil, nil, err
	}
	columns, err := o.Columnar.DerivedSnapshot()
	if err != nil {
		return nil, nil, errors.Join(err, views.Close())
	}
	r := &Reading{Catalog: snap, RowsOf: func(delta.RelationID) heap.Reader { return views }, ColumnsOf: columns.Relation, isStaged: true}
	return r, func() { _, _ = views.Close(), columns.Close() }, nil
}

// ReadPast calls fn with a Reading of the relations as they were at the newest checkpoint. snap, at and now are that checkpoint's
// catalog, Position and time. It reconstructs the past from the current stores, and returns ErrPastLost if their undo records do not
// reach back that far.
func ReadPast(o *tick.Options, snap *catalog.Snapshot, at log.Position, now time.Time, fn func(*Reading) error) error {
	if at.Less(o.Tables.UndoFloor()) || at.Less(o.Views.UndoFloor()) {
		return ErrPastLost
	}
	columns, err := o.Columnar.DerivedSnapshot()
	if err != nil {
		return err
	}
	defer func() { _ = columns.Close() }()
	tables, err := o.Tables.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = tables.Close() }()
	views, err := o.Views.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = views.Close() }()
	pastTables, err := tables.AsOf(at)
	if err != nil {
		return err
	}
	defer func() { _ = pastTables.Close() }()
	pastViews, err := views.AsOf(at)
	if err != nil {
		return err
	}
	defer func() { _ = pastViews.Close() }()
	rowsOf := func(id delta.RelationID) heap.Reader {
		// An append-only view has no undo records. Its rows carry their Positions instead, by which a scan leaves out the later rows.
		if rel, ok := snap.ByID(id); ok && rel.AppendOnly {
			return views
		}
		return pastViews
	}
	return fn(&Reading{At: at, Now: now, Catalog: snap, Tables: pastTables, RowsOf: rowsOf, ColumnsOf: columns.Relation, Undone: true, Ahead: true})
}

// ScanInput reads the given columns (nil means all) of every row of a circuit's input, and passes them to yield in pieces of
// at most size rows. A piece that is read from a heap also ends at about pieceBytes bytes. A piece is valid only during
// the call.
func (r *Reading) ScanInput(ctx context.Context, id delta.RelationID, columns []int, size, pieceBytes int, yield func(processors.Batch) error) error {
	rel, ok := r.Catalog.ByID(id)
	if !ok {
		return errs.New(errs.Internal, "a view reads relation %d, which does not exist", id)
	}
	if r.WithoutEvents && rel.OnlyAdds() && r.Catalog.Sharded(rel) {
		return nil
	}
	if rel.AppendOnly {
		return r.scanAppended(ctx, rel, columns, size, yield)
	}
	switch rel.Kind {
	case catalog.Stream:
		if r.Ahead {
			return r.scanEarlierEvents(ctx, rel, columns, size, yield)
		}
		return r.ScanColumns(ctx, id, columns, size, yield)
	case catalog.Table, catalog.Rejected, catalog.MaterializedView:
		return r.scanRows(ctx, rel, columns, size, pieceBytes, yield)
	}
	return errs.SQL(codes.FeatureNotSupported, "a materialized view cannot read %s %q", rel.Kind, rel.Name)
}

func (r *Reading) ScanColumns(ctx context.Context, id delta.RelationID, columns []int, size int, yield func(processors.Batch) error) error {
	of, ok := r.ColumnsOf(id)
	if !ok {
		return nil
	}
	return of.ReadInOrder(ctx, columns, func(rec arrow.Record) (err error) {
		for from := int64(0); from < rec.NumRows() && err == nil; from += int64(size) {
			piece := rec.NewSlice(from, min(from+int64(size), rec.NumRows()))
			err = yield(processors.Batch{Rows: piece})
			piece.Release()
		}
		return err
	})
}

func (r *Reading) scanRows(ctx context.Context, rel *catalog.Relation, columns []int, size, pieceBytes int, yield func(processors.Batch) error) error {
	schema := rel.RowSchema()
	if columns != nil {
		schema = &row.Schema{Columns: pick(nil, schema.Columns, columns)}
	}
	b := row.NewBuilder(nil, schema)
	defer b.Release()
	var weights []int64
	var picked row.Row
	bytes, padding := 0, tick.PaddingBytes(rel)
	flush := func() error {
		piece := processors.Batch{Rows: b.NewRecord(), Weights: weights}
		defer piece.Release()
		weights, bytes = nil, 0
		return yield(piece)
	}
	err := ScanStored(ctx, rel, r.Heap(rel), func(_, encoded []byte, weight int64) error {
		one, err := rows.DecodeWanted(rel, encoded, columns)
		if err != nil {
			return err
		}
		if columns != nil {
			picked = pick(picked[:0], one, columns)
			one = picked
		}
		b.AppendRow(one)
		// A relation without a key stores equal rows once, with a weight that counts them. In other relations every weight is 1.
		if !rel.Keyed() {
			weights = append(weights, weight)
		}
		bytes += len(encoded) + padding
		if b.Len() < size && bytes < pieceBytes {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

func pick[T any](dst, all []T, indexes []int) []T {
	for _, i := range indexes {
		dst = append(dst, all[i])
	}
	return dst
}

// Heap returns a reader of the key-value store that holds a relation's rows. Materialized views and tables are in separate stores.
func (r *Reading) Heap(rel *catalog.Relation) heap.Reader {
	if rel.Kind == catalog.MaterializedView {
		return r.RowsOf(rel.ID)
	}
	return r.Tables
}

// ScanStored calls fn for every row of rel in a heap. key is nil if the relation has no key.
func ScanStored(ctx context.Context, rel *catalog.Relation, from heap.Reader, fn func(key, row []byte, weight int64) error) error {
	it := from.Scan(rel.ID, nil, nil, false)
	defer func() { _ = it.Close() }()
	for it.Next() {
		key, encoded, weight, err := it.Key(), it.Value(), int64(1), ctx.Err()
		if err == nil && !rel.Keyed() {
			key = nil
			weight, encoded, err = heap.SplitWeight(encoded)
		}
		if err == nil {
			err = fn(key, encoded, weight)
		}
		if err != nil {
			return err
		}
	}
	return it.Err()
}

// HasRows reports whether a view that is not append-only has at least one stored row.
func (r *Reading) HasRows(rel *catalog.Relation) (bool, error) {
	it := r.Heap(rel).Scan(rel.ID, nil, nil, false)
	found := it.Next()
	return found, errors.Join(it.Err(), it.Close())
}

// EachStored calls fn with each stored row of a materialized view. The row is valid only during the call.
func (r *Reading) EachStored(ctx context.Context, rel *catalog.Relation, fn func(one row.Row, weight int64) error) error {
	schema, one := rel.RowSchema(), make(row.Row, len(rel.Columns))
	visit := func(b processors.Batch) (err error) {
		for i := 0; i < b.Len() && err == nil; i++ {
			err = fn(Peek(b.Rows, i, schema, one), b.Weight(i))
		}
		return err
	}
	if rel.AppendOnly {
		return r.scanAppended(ctx, rel, nil, queryRows, visit)
	}
	return r.scanRows(ctx, rel, nil, queryRows, tick.MaxPieceBytes, visit)
}

// Peek reads row i of rec into r. The values share the record's memory.
func Peek(rec arrow.Record, i int, schema *row.Schema, r row.Row) row.Row {
	for c := range r {
		r[c] = row.PeekArrow(rec.Column(c), i, schema.Columns[c].Type)
	}
	return r
}
