package route

import (
	"context"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/version"
)

// This file tells the analytical engine (DuckDB) where a relation's rows are. Tables, streams and mirrored views are read from the column
// store: its segment files, its files of newer rows (tails), and the rows still in memory. A mirror is a view's copy in that store.
// Temporary tables and views without a mirror are passed as an image, which is a copy in memory (image.go).

// engineSource describes the rows of one relation in a version to the analytical engine. It may leave out rows that are outside the bounds.
func (d *Stores) engineSource(ctx context.Context, v *version.Version, rel *catalog.Relation, bounds []duck.Bound) (*duck.Source, error) {
	src := &duck.Source{ID: uint64(rel.ID), Name: rel.Name, Columns: rel.RowSchema().Columns}
	if rel.Temporary() {
		return src, d.images.fill(ctx, src, d.o.Tables, rel, d.o.Temporary.Changed(rel.ID))
	}
	switch {
	case rel.Kind == catalog.Table, rel.OnlyAdds():
		r, err := d.findColumns(ctx, v, rel)
		if r == nil {
			return src, err
		}
		return d.describeColumns(src, r, bounds)
	case rel.Kind == catalog.MaterializedView:
		if r, ok := v.Mirror(rel.ID); ok && r.Damage() == nil { // The next version drops a damaged mirror.
			return d.describeColumns(src, r, bounds)
		}
		if d.Estimate(rel) > maxImageRows {
			return nil, asDeclined(errLargeImage)
		}
		return src, d.images.fill(ctx, src, v.View(rel.ID).Rows(), rel, v.View(rel.ID).Changed)
	}
	return nil, errs.New(errs.Internal, "the analytical engine does not read %s %q", rel.Kind, rel.Name)
}

// describeColumns describes the column store's snapshot of a relation to the engine, without the files that have no row within the bounds.
func (d *Stores) describeColumns(src *duck.Source, r *columnar.Relation, bounds []duck.Bound) (*duck.Source, error) {
	if err := r.Damage(); err != nil {
		return nil, err
	}
	ranges := make([]columnar.Range, len(bounds))
	for i, b := range bounds {
		ranges[i] = columnar.Range(b)
	}
	var kept []columnar.Segment
	src.Distinct = func(column int) int64 { return r.Distinct(kept, column) }
	src.Widest = func(column int) (rows, bytes int64) { return r.Widest(kept, column) }
	for _, seg := range r.Segments {
		if r.SegmentMayHold(seg, ranges) {
			kept = append(kept, seg)
			src.NaNColumns = append(src.NaNColumns, r.NaNColumns(seg)...)
			src.Segments = append(src.Segments, duck.Segment{Path: seg.Path, Rows: seg.Rows, Deleted: deletedRows(seg.Deleted), Columns: fileColumns(src, seg)})
		}
	}
	for _, t := range r.Tails {
		if columnar.RecordsMayHold(ranges, t.Batches...) {
			if t.Bytes > int64(d.o.Engine.MemoryLimit()) { // The engine would copy a wide default, which the rows share here, for each row.
				return nil, asDeclined(&duck.Unsupported{Reason: "the newest rows of the column store are too large for its memory"})
			}
			path, size, err := t.File()
			if errs.Is(err, errs.Unavailable) {
				return nil, asDeclined(&duck.Unsupported{Reason: "the disk had no space for the newest rows of the column store"})
			} else if err != nil {
				return nil, err
			}
			src.NaNColumns = append(src.NaNColumns, t.NaNColumns...)
			src.Tails = append(src.Tails, duck.Tail{Path: path, Bytes: size, Rows: t.Rows, Deleted: deletedRows(t.Deleted)})
		}
	}
	open, err := r.Open()
	if err != nil {
		return nil, err
	}
	if open != nil && open.NumRows() > 0 && columnar.RecordsMayHold(ranges, open) {
		src.Inline = []duck.Inline{{Records: []arrow.Record{open}}}
		src.NaNColumns = columnar.AppendNaNColumns(src.NaNColumns, open)
	}
	return src, nil
}

// deletedRows describes the deleted rows of a file to the engine. The set only grows, so its size serves as its version.
func deletedRows(rows *roaring.Bitmap) duck.Deleted {
	if rows == nil {
		return duck.Deleted{}
	}
	return duck.Deleted{Rows: rows, Version: rows.GetCardinality()}
}

// fileColumns returns the names that a segment's file has for the relation's columns. An older file lacks the columns added since.
func fileColumns(src *duck.Source, seg columnar.Segment) []string {
	names := make([]string, len(src.Columns))
	for i := range min(len(names), seg.Schema.NumFields()) {
		names[i] = seg.Schema.Field(i).Name
	}
	return names
}
