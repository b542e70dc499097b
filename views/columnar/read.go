package columnar

import (
	"context"
	"slices"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// Read calls fn with the relation's live rows, in records of at most about 120,000 rows. It reads the segments first, and then the unflushed
// rows. columns has indexes into Schema. A nil slice selects all columns, and an empty slice selects none, which is useful for counting. rec
// is released after the call, unless fn retains it. Errors: Corrupt with the path of a damaged segment, Unavailable while the process is out
// of file descriptors, Canceled, and what fn returns.
func (r *Relation) Read(ctx context.Context, columns []int, fn func(rec arrow.Record) error) error {
	if columns == nil {
		columns = columnIndexes(r.Schema)
	}
	fields := make([]arrow.Field, len(columns))
	for i, c := range columns {
		if c < 0 || c >= r.Schema.NumFields() {
			return errs.New(errs.Internal, "columnar: relation %d has no column %d", r.ID, c)
		}
		fields[i] = r.Schema.Field(c)
	}
	p := newPadder(&r.store.opts, arrow.NewSchema(fields, nil))
	// emit passes a stored record to fn, without its dead rows and with the defaults of columns that were added later. width is the number
	// of columns that the relation had when rec was stored; rec has only the requested columns below width.
	emit := func(rec arrow.Record, width int, first int64, dead *roaring.Bitmap) error {
		if err := r.checkCanceled(ctx); err != nil {
			return err
		}
		rec, err := dropDeadRows(rec, first, dead)
		if err != nil {
			return err
		}
		u, stored := unpaddedRows{make([]arrow.Array, len(columns)), rec.NumRows()}, rec.Columns()
		for i, c := range columns {
			if c < width {
				u.columns[i], stored = stored[0], stored[1:]
			}
		}
		return p.pad(u, func(piece arrow.Record) error {
			if err := r.checkCanceled(ctx); err != nil {
				return err
			}
			return fn(piece)
		})
	}
	for _, g := range r.Segments {
		err := r.store.readSegment(g.segment, storedIn(g.Schema, columns), func(first int64, rec arrow.Record) error {
			return emit(rec, g.Schema.NumFields(), first, g.Deleted)
		})
		if err != nil {
			return err
		}
	}
	for _, t := range r.Tails {
		first := int64(0)
		for _, rec := range t.Batches {
			if err := emit(project(rec, columns), int(rec.NumCols()), first, t.Deleted); err != nil {
				return err
			}
			first += rec.NumRows()
		}
	}
	// Open returns the newest rows, which are in no batch of Tails yet. It has already dropped the dead rows, so emit gets no bitmap.
	rec, err := r.Open()
	if err != nil {
		return err
	}
	return emit(project(rec, columns), int(rec.NumCols()), 0, nil)
}

func (r *Relation) checkCanceled(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return errs.New(errs.Canceled, "reading relation %d: %w", r.ID, err)
	}
	return nil
}

// storedIn returns those of the column indexes that exist in schema. It omits the columns that were added to the relation later.
func storedIn(schema *arrow.Schema, columns []int) []int {
	return slices.DeleteFunc(slices.Clone(columns), func(c int) bool { return c >= schema.NumFields() })
}

// project returns a record with the given columns of rec. It omits the columns that rec lacks because they were added to the relation later.
func project(rec arrow.Record, columns []int) arrow.Record {
	columns = storedIn(rec.Schema(), columns)
	fields, arrays := make([]arrow.Field, len(columns)), make([]arrow.Array, len(columns))
	for i, c := range columns {
		fields[i], arrays[i] = rec.Schema().Field(c), rec.Column(c)
	}
	return array.NewRecord(arrow.NewSchema(fields, nil), arrays, rec.NumRows())
}

func emptyRecord(schema *arrow.Schema) arrow.Record {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	return b.NewRecord()
}

// InOrder reports whether Read returns the rows in the order of their appends. A flush that merges segments may put older rows behind newer
// ones.
func (r *Relation) InOrder() bool {
	ordered, last := true, delta.Position{}
	for _, g := range r.Segments {
		// Moved is set if the rows within a segment are out of order. A segment must also not begin before the previous one ends.
		if file := g.segment.appends; file != nil {
			ordered = ordered && !file.Moved && !file.First.Less(last)
			last = file.Last
		}
	}
	return ordered
}

// ReadInOrder is like Read, but returns the rows of a relation without keys in the order of their appends.
func (r *Relation) ReadInOrder(ctx context.Context, columns []int, fn func(rec arrow.Record) error) error {
	if r.InOrder() {
		return r.Read(ctx, columns, fn)
	}
	if columns == nil {
		columns = columnIndexes(r.Schema)
	}
	// VisitFrom supplies one row at a time. Consecutive rows of one record are collected as the rows [from, to) of current, and passed on together.
	var current arrow.Record
	var from, to int
	flush := func() error {
		if from == to {
			return nil
		}
		return fn(project(current.NewSlice(int64(from), int64(to)), columns))
	}
	err := r.VisitFrom(ctx, 0, func(_ Origin, rec arrow.Record, i int) (err error) {
		if rec != current || i != to {
			err = flush()
			current, from = rec, i
		}
		to = i + 1
		return err
	})
	if err != nil {
		return err
	}
	return flush()
}
