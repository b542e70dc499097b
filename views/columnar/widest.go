package columnar

import (
	"cmp"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/parquet-go/parquet-go/format"

	"github.com/miracledb/miracledb/internal/row"
)

// DuckDB, the analytical engine, processes 2,048 rows (sealRows) at a time, however wide they are. This file estimates the size of such a
// batch in the worst case, from the widest values of a column. An average would hide a run of wide rows among many narrow ones.

// extent is the decoded size of one column in a group of rows, such as a row group. All rows of the group are assumed to be equally wide.
type extent struct{ rows, bytes int64 }

// listElementBytes is the most memory that an element of a list takes, apart from the bytes of a string.
const listElementBytes = 16

// keepWidest returns the groups of rows with the greatest size per row, up to 2,048 rows (sealRows) in all. The last group is cut to fit. It
// modifies its argument.
func keepWidest(extents []extent) (widest []extent) {
	extents = slices.DeleteFunc(extents, func(e extent) bool { return e.rows <= 0 })
	slices.SortFunc(extents, func(a, b extent) int { return cmp.Compare(b.bytes/b.rows, a.bytes/a.rows) })
	room := int64(sealRows)
	for _, e := range extents {
		if e.rows >= room {
			return append(widest, extent{room, e.bytes * room / e.rows})
		}
		widest = append(widest, e)
		room -= e.rows
	}
	return widest
}

func hasFixedWidth(f arrow.Field) bool {
	_, fixed := f.Type.(arrow.FixedWidthDataType)
	return fixed
}

// decodedBytes returns the size that the values of a Parquet column chunk have after decoding. Files from earlier releases state only the
// encoded size, in which a dictionary counts a repeated value once. For those files it also makes an estimate, which assumes that every value
// is as long as the shorter of the chunk's minimum and maximum, and returns the greater size.
func decodedBytes(meta *format.ColumnMetaData) int64 {
	if stated := meta.SizeStatistics.UnencodedByteArrayDataBytes; stated > 0 {
		return stated
	}
	s := &meta.Statistics
	width := min(len(s.MinValue), len(s.MaxValue))
	// The writer omits the minimum and the maximum if either exceeds maxBoundBytes, so their absence indicates long values.
	if len(s.MaxValue) == 0 && meta.TotalUncompressedSize > maxBoundBytes && s.NullCount == 0 {
		width = maxBoundBytes + 1
	}
	return max(meta.TotalUncompressedSize, int64(width)*(meta.NumValues-s.NullCount))
}

// widest returns, for each column of variable width, the sizes of the row groups with the widest values, up to 2,048 rows in all.
func (r *segmentReader) widest() [][]extent {
	all := make([][]extent, r.schema.NumFields())
	for c, f := range r.schema.Fields() {
		if hasFixedWidth(f) {
			continue
		}
		for _, group := range r.pq.Metadata().RowGroups {
			meta := &group.Columns[c].MetaData
			bytes := decodedBytes(meta)
			if f.Type.ID() == arrow.LIST {
				bytes += meta.NumValues * listElementBytes
			}
			all[c] = append(all[c], extent{group.NumRows, bytes})
		}
		all[c] = keepWidest(all[c])
	}
	return all
}

// Widest estimates the total size of the 2,048 widest values of a column, or of all its values if there are fewer. It considers the given
// segments and the relation's unflushed rows, and also returns the number of values that it has counted. It returns zeros for a column of
// fixed width.
func (r *Relation) Widest(segments []Segment, column int) (rows, bytes int64) {
	if column >= r.Schema.NumFields() || hasFixedWidth(r.Schema.Field(column)) {
		return 0, 0
	}
	// before is the text of the default with which the column was added. It gives the width of the rows in segments that lack the column.
	before, _ := r.Schema.Field(column).Metadata.GetValue(row.BeforeKey)
	extents := appendExtents(nil, r.open, column)
	for _, t := range r.Tails {
		extents = appendExtents(extents, t.Batches, column)
	}
	for _, g := range segments {
		if stored := r.statistics(g).widest; column < len(stored) {
			extents = append(extents, stored[column]...)
		} else {
			extents = append(extents, extent{g.Rows, g.Rows * int64(len(before))})
		}
	}
	return sumWidest(extents)
}

// WidestOfRecords estimates the total size of the 2,048 widest values of a column in Arrow records, as Relation.Widest does for a relation.
func WidestOfRecords(records []arrow.Record, column int) (rows, bytes int64) {
	return sumWidest(appendExtents(nil, records, column))
}

func appendExtents(extents []extent, records []arrow.Record, column int) []extent {
	for _, rec := range records {
		if column < int(rec.NumCols()) && !hasFixedWidth(rec.Schema().Field(column)) {
			extents = append(extents, extent{rec.NumRows(), arrayBytes(rec.Column(column))})
		}
	}
	return extents
}

func sumWidest(extents []extent) (rows, bytes int64) {
	for _, e := range keepWidest(extents) {
		rows += e.rows
		bytes += e.bytes
	}
	return rows, bytes
}
