package columnar

import (
	"context"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// Read calls fn with the live rows, segment by segment and then those in memory, in records of at most about 120,000 rows. columns are
// indexes into Schema; nil selects all columns, and an empty slice selects none, for counting. rec is released after the call, unless fn
// retains it. Errors: Corrupt with the path of a damaged segment, Unavailable while the process is out of file descriptors, Canceled, and
// what fn returns.
func (r *Relation) Read(ctx context.Context, columns []int, fn func(rec arrow.Record) error) error {
	if columns == nil {
		columns = allOf(r.Schema)
	}
	fields := make([]arrow.Field, len(columns))
	for i, c := range columns {
		if c < 0 || c >= r.Schema.NumFields() {
			return errs.New(errs.Internal, "columnar: relation %d has no column %d", r.ID, c)
		}
		fields[i] = r.Schema.Field(c)
	}
	schema := arrow.NewSchema(fields, nil)
	give := func(rec arrow.Record, first int64, dead *roaring.Bitmap) error {
		if err := ctx.Err(); err != nil {
			return errs.New(errs.Canceled, "reading relation %d: %w", r.ID, err)
		}
		rec, err := living(rec, first, dead)
		if err != nil || rec.NumRows() == 0 {
			return err
		}
		return fn(rec)
	}
	for _, g := range r.Segments {
		if err := r.readSegment(g, columns, schema, give); err != nil {
			return err
		}
	}
	for _, t := range r.Tails {
		first := int64(0)
		for _, rec := range t.Batches {
			part, err := r.project(rec, columns, schema)
			if err != nil {
				return err
			}
			if err := give(part, first, t.Deleted); err != nil {
				return err
			}
			first += rec.NumRows()
		}
	}
	rec, err := r.Open()
	if err != nil {
		return err
	}
	if rec, err = r.project(rec, columns, schema); err != nil {
		return err
	}
	return give(rec, 0, nil)
}

// readSegment reads the columns that the segment has, and fills in the columns that were added after it was written.
func (r *Relation) readSegment(g Segment, columns []int, schema *arrow.Schema, give func(arrow.Record, int64, *roaring.Bitmap) error) error {
	var stored []int
	for _, c := range columns {
		if c < g.Schema.NumFields() {
			stored = append(stored, c)
		}
	}
	return r.store.readSegment(g.segment, stored, func(first int64, rec arrow.Record) error {
		all := make([]arrow.Array, 0, len(columns))
		next := 0
		for i, c := range columns {
			if c < g.Schema.NumFields() {
				all = append(all, rec.Column(next))
				next++
				continue
			}
			absent, err := row.Absent(schema.Field(i), int(rec.NumRows()), r.store.opts.Bind)
			if err != nil {
				return err
			}
			all = append(all, absent)
		}
		return give(array.NewRecord(schema, all, rec.NumRows()), first, g.Deleted)
	})
}

// project returns some columns of a record in memory. It fills in the columns that were added after the record.
func (r *Relation) project(rec arrow.Record, columns []int, schema *arrow.Schema) (arrow.Record, error) {
	all := make([]arrow.Array, len(columns))
	for i, c := range columns {
		if c < int(rec.NumCols()) {
			all[i] = rec.Column(c)
			continue
		}
		var err error
		if all[i], err = row.Absent(schema.Field(i), int(rec.NumRows()), r.store.opts.Bind); err != nil {
			return nil, err
		}
	}
	return array.NewRecord(schema, all, rec.NumRows()), nil
}

func emptyRecord(schema *arrow.Schema) arrow.Record {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	return b.NewRecord()
}

// InOrder reports whether Read has the rows in the order of their appends. A flush may have moved rows behind later rows.
func (r *Relation) InOrder() bool {
	ordered, last := true, delta.Position{}
	for _, g := range r.Segments {
		if file := g.segment.appends; file != nil {
			ordered, last = ordered && !file.Moved && !file.First.Less(last), file.Last
		}
	}
	return ordered
}

// ReadInOrder is Read for a relation without keys, in the order of the rows' appends.
func (r *Relation) ReadInOrder(ctx context.Context, columns []int, fn func(rec arrow.Record) error) error {
	if r.InOrder() {
		return r.Read(ctx, columns, fn)
	}
	if columns == nil {
		columns = allOf(r.Schema)
	}
	fields := make([]arrow.Field, len(columns))
	for i, c := range columns {
		fields[i] = r.Schema.Field(c)
	}
	var current arrow.Record
	var from, to int
	flush := func() error {
		if from == to {
			return nil
		}
		rec, err := r.project(current.NewSlice(int64(from), int64(to)), columns, arrow.NewSchema(fields, nil))
		if err != nil {
			return err
		}
		return fn(rec)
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
