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

// This file tells the analytical engine (DuckDB) where a relation's rows are. Tables and streams are read from the column store, a columnar
// copy of their rows. That store has segment files, files with newer rows (tails), and the newest rows in memory. A materialized view is
// read from there too if the store has a copy of it, called a mirror. Temporary tables and other views are passed as an image, which is a
// copy in memory (image.go).

// engineSource tells DuckDB, the analytical engine, where to find the rows that a relation has in the snapshot v. bounds are the query's
// limits on column values, and rows outside them may be left out.
func (d *Stores) engineSource(ctx context.Context, v *version.Version, rel *catalog.Relation, bounds []duck.Bound) (*duck.Source, error) {
	src := &duck.Source{ID: uint64(rel.ID), Name: rel.Name, Columns: rel.RowSchema().Columns}
	if rel.Temporary() {
		return src, d.images.fill(ctx, src, d.o.Tables, rel, d.o.Temporary.Changed(rel.ID))
	}
	switch {
	case rel.Kind == catalog.Table, rel.OnlyAdds():
		r, err := d.findColumns(ctx, v, rel)
		// A nil r without an error means that the relation has no stored rows, so src stays empty.
		if r == nil {
			return src, err
		}
		return d.describeColumns(src, r, bounds)
	case rel.Kind == catalog.MaterializedView:
		// A view is read from its columnar copy (mirror) if it has an intact one. A damaged copy is skipped here, and the next version drops
		// it.
		if r, ok := v.Mirror(rel.ID); ok && r.Damage() == nil {
			return d.describeColumns(src, r, bounds)
		}
		if d.Estimate(rel) > maxImageRows {
			return nil, asDeclined(errLargeImage)
		}
		return src, d.images.fill(ctx, src, v.View(rel.ID).Rows(), rel, v.View(rel.ID).Changed)
	}
	return nil, errs.New(errs.Internal, "the analytical engine does not read %s %q", rel.Kind, rel.Name)
}

// describeColumns fills src, DuckDB's description of a relation, with the files and in-memory rows of the column store snapshot r. It leaves
// out the files that cannot have a row within the bounds.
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
			// Rows can share one copy of a wide default value here, but DuckDB would copy it for each row. The row executor takes over if
			// the rows would then not fit in DuckDB's memory.
			if t.Bytes > int64(d.o.Engine.MemoryLimit()) {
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
	// The result of r.Open is an Arrow record with the newest rows, which are only in memory.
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

// deletedRows converts the bitmap of a file's deleted rows for DuckDB. The bitmap only grows, so its cardinality can serve as its version
// number.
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
