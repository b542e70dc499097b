package maintain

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
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// reading gives access to the relations as of one Position: that of a version, or the end of a step.
type reading struct {
	at      log.Position
	now     time.Time
	catalog *catalog.Snapshot
	tables  heap.Reader
	// rowsOf returns the heap that has a view, and columnsOf is version.Version.Columns.
	rowsOf    func(delta.RelationID) heap.Reader
	columnsOf func(delta.RelationID) (*columnar.Relation, bool)
	// undone is set when tables is reconstructed from undo records. Its indexes cannot be used then.
	undone bool
	// ahead is set when streams and append-only views may have rows from after the Position.
	ahead bool
	// withoutEvents leaves out all rows of sharded streams and append-only views.
	withoutEvents bool
}

func readingOf(v *version.Version) *reading {
	rowsOf := func(id delta.RelationID) heap.Reader { return v.View(id).Rows() }
	return &reading{at: v.At, now: v.Time, catalog: v.Catalog, tables: v.Tables, rowsOf: rowsOf, columnsOf: v.Columns}
}

// read calls fn with the relations as of the end of a step, which must have a version. own supplies the rows of the task's view.
func (k *task) read(t *step, own heap.Reader, fn func(*reading)) error {
	columns, err := k.o.Columnar.DerivedSnapshot()
	if err != nil {
		return err
	}
	at, self := t.version.Value, k.v.rel.ID
	r := readingOf(at)
	r.undone, r.ahead = t.To.Less(k.o.tablesAt), t.frame.past
	r.rowsOf = func(id delta.RelationID) heap.Reader {
		if id == self {
			return own
		}
		return at.View(id).Rows()
	}
	r.columnsOf = func(id delta.RelationID) (*columnar.Relation, bool) {
		if id == self {
			return columns.Relation(id)
		}
		return at.Columns(id)
	}
	fn(r)
	return columns.Close()
}

// takeSnapshots returns snapshots that have the view as of the end of a step. to takes over what else they need.
func (k *task) takeSnapshots(t *step, to *version.Version) (version.Stores, error) {
	rows, err := k.snapshotRows(t, to)
	if err != nil || !k.v.rel.AppendOnly {
		return version.StoresOf(rows, nil), err
	}
	columns, err := k.o.Columnar.DerivedSnapshot()
	if err != nil {
		return version.Stores{}, errors.Join(err, rows.Close())
	}
	return version.StoresOf(rows, columns), nil
}

// snapshotRows is takeSnapshots for the heap alone. In a replay the heap may be ahead: see reading.headOf for an append-only view.
func (k *task) snapshotRows(t *step, to *version.Version) (*heap.Snapshot, error) {
	if !t.To.Less(k.o.Views.PositionOf(k.v.rel.ID)) || k.v.rel.AppendOnly {
		return k.o.Views.SnapshotAt(t.To)
	}
	now, err := k.o.Views.Snapshot()
	if err != nil {
		return nil, err
	}
	to.Own(now)
	return now.AsOf(t.To)
}

// compute fills the view's new circuit from its inputs, and passes the view's rows to yield in pieces. A piece is valid
// only during the call. This is the only place where a view is computed from its inputs: backfills, recovery and
// verification all use it.
func (v *view) compute(ctx context.Context, from *reading, yield func(delta.Delta) error) error {
	for _, id := range v.program.Unread() {
		v.flow.total.Add(v.o.count(from, id))
	}
	v.faults.close()
	v.reading = from
	v.faults.all = true
	defer func() { v.reading = nil }()
	read := func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		return from.scan(ctx, id, columns, v.o.pieceRows(), v.o.pieceBytes(), func(b processors.Batch) error {
			defer v.flow.read.Add(int64(b.Len()))
			return yield(b)
		})
	}
	v.program.At(ivm.Moment{Now: from.now, Ahead: v.ahead}, v.rel.Timing)
	err := v.runGuarded(ctx, func(ctx context.Context) error {
		return v.program.Fill(ctx, from.at, read, func(b processors.Batch) error {
			return v.o.splitIntoPieces(ctx, delta.Delta{Relation: v.rel.ID, To: from.at, Rows: b.Rows, Weights: b.Weights}, yield)
		})
	})
	v.settle()
	v.synced = err == nil
	v.edition++
	return err
}

// compare computes the view, and sets v.pending to the result minus the stored rows.
func (v *view) compare(ctx context.Context, from *reading) error {
	v.pending = v.newDifference()
	if err := v.compute(ctx, from, v.pending.addResult); err != nil {
		return err
	}
	return v.pending.subtract(ctx, from)
}

// pieceRows is the number of rows that are held in memory at once while a whole relation is read.
func (o *options) pieceRows() int { return int(min(partRows, o.LargeTick)) }

const maxPieceBytes = 16 << 20

// pieceBytes is the size at which a piece ends even if it has fewer than pieceRows rows.
func (o *options) pieceBytes() int { return int(min(maxPieceBytes, o.Memory.Limit()/32)) }

// count estimates the number of rows of a relation.
func (o *options) count(in *reading, id delta.RelationID) int64 {
	if r, ok := in.columnsOf(id); ok {
		return r.Rows
	}
	return o.Tables.Stats(id).Rows + o.Views.Stats(id).Rows
}

// scan reads the given columns (nil means all) of every row of a circuit's input, and passes them to yield in pieces of
// at most size rows. A piece that is read from a heap also ends at about pieceBytes bytes. A piece is valid only during
// the call.
func (r *reading) scan(ctx context.Context, id delta.RelationID, columns []int, size, pieceBytes int, yield func(processors.Batch) error) error {
	rel, ok := r.catalog.ByID(id)
	if !ok {
		return errs.New(errs.Internal, "a view reads relation %d, which does not exist", id)
	}
	if r.withoutEvents && rel.OnlyAdds() && r.catalog.Sharded(rel) {
		return nil
	}
	if rel.AppendOnly {
		return r.scanAppended(ctx, rel, columns, size, yield)
	}
	switch rel.Kind {
	case catalog.Stream:
		if r.ahead {
			return r.scanEarlierEvents(ctx, rel, columns, size, yield)
		}
		return r.scanColumns(ctx, id, columns, size, yield)
	case catalog.Table, catalog.Rejected, catalog.MaterializedView:
		return r.scanRows(ctx, rel, columns, size, pieceBytes, yield)
	}
	return errs.SQL(codes.FeatureNotSupported, "a materialized view cannot read %s %q", rel.Kind, rel.Name)
}

func (r *reading) scanColumns(ctx context.Context, id delta.RelationID, columns []int, size int, yield func(processors.Batch) error) error {
	of, ok := r.columnsOf(id)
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

func (r *reading) scanRows(ctx context.Context, rel *catalog.Relation, columns []int, size, pieceBytes int, yield func(processors.Batch) error) error {
	schema := rel.RowSchema()
	if columns != nil {
		schema = &row.Schema{Columns: pick(nil, schema.Columns, columns)}
	}
	b := row.NewBuilder(nil, schema)
	defer b.Release()
	var weights []int64
	var picked row.Row
	bytes := 0
	flush := func() error {
		piece := processors.Batch{Rows: b.NewRecord(), Weights: weights}
		defer piece.Release()
		weights, bytes = nil, 0
		return yield(piece)
	}
	err := scanStored(ctx, rel, r.heap(rel), func(_, encoded []byte, weight int64) error {
		one, err := rows.DecodeWanted(rel, encoded, columns)
		if err != nil {
			return err
		}
		if columns != nil {
			picked = pick(picked[:0], one, columns)
			one = picked
		}
		b.AppendRow(one)
		if !rel.Keyed() {
			weights = append(weights, weight)
		}
		bytes += len(encoded)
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

// heap returns the heap that holds a relation's rows.
func (r *reading) heap(rel *catalog.Relation) heap.Reader {
	if rel.Kind == catalog.MaterializedView {
		return r.rowsOf(rel.ID)
	}
	return r.tables
}

// scanStored calls fn for every row of rel in a heap. key is nil if the relation has no key.
func scanStored(ctx context.Context, rel *catalog.Relation, from heap.Reader, fn func(key, row []byte, weight int64) error) error {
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
