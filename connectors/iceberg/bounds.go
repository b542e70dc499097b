package iceberg

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/metadata"
	ice "github.com/apache/iceberg-go"
)

// Readers skip a file whose bounds exclude what they look for, so a field's bounds must cover all its values or be absent (Iceberg's
// specification, fields 125 and 128 of a manifest). The library derives them from the row groups that have statistics, and ignores the others.

// unboundedFields returns the ids of the fields of which some row group has values but no known bounds. Parquet's writer leaves out a bound
// above 4,096 bytes, which then reads as an empty one.
func unboundedFields(footer *metadata.FileMetaData) (ids []int) {
	for column := range footer.Schema.NumColumns() {
		for group := range footer.NumRowGroups() {
			if !isBounded(footer.RowGroup(group), column) {
				ids = append(ids, int(footer.Schema.Column(column).SchemaNode().FieldID()))
				break
			}
		}
	}
	return ids
}

func isBounded(group *metadata.RowGroupMetaData, column int) bool {
	chunk, err := group.ColumnChunk(column)
	if err != nil {
		return false
	}
	stats, err := chunk.Statistics()
	if err != nil || stats == nil {
		return false
	}
	onlyNulls := stats.HasNullCount() && stats.NullCount() == chunk.NumValues()
	return onlyNulls || stats.HasMinMax() && len(stats.EncodeMax()) > 0
}

// countNaNs adds the NaNs of each float field within a column to counts. A builder leaves zero in the place of a NULL.
func countNaNs(counts map[int]int64, f ice.NestedField, column arrow.Array) {
	switch column := column.(type) {
	case *array.Float32:
		counts[f.ID] += nansIn(column.Float32Values())
	case *array.Float64:
		counts[f.ID] += nansIn(column.Float64Values())
	case *array.List:
		countNaNs(counts, f.Type.(*ice.ListType).ElementField(), column.ListValues())
	case *array.Struct:
		for i, part := range f.Type.(*ice.StructType).FieldList {
			countNaNs(counts, part, column.Field(i))
		}
	}
}

func nansIn[T float32 | float64](values []T) (n int64) {
	for _, v := range values {
		if math.IsNaN(float64(v)) {
			n++
		}
	}
	return n
}

// redescribe describes a data file of this package with counts of NaNs, and without the bounds of some fields. It returns f itself if that
// changes nothing.
func redescribe(f ice.DataFile, in partition, unbounded []int, nans map[int]int64) (ice.DataFile, error) {
	lower, upper := f.LowerBoundValues(), f.UpperBoundValues()
	before := len(lower) + len(upper)
	for _, id := range unbounded {
		delete(lower, id)
		delete(upper, id)
	}
	if len(lower)+len(upper) == before && maps.Equal(nans, f.NaNValueCounts()) {
		return f, nil
	}
	b, err := ice.NewDataFileBuilder(in.spec, f.ContentType(), f.FilePath(), f.FileFormat(), in.values, nil, nil, f.Count(), f.FileSizeBytes())
	if err != nil {
		return nil, err
	}
	return b.ColumnSizes(f.ColumnSizes()).ValueCounts(f.ValueCounts()).NullValueCounts(f.NullValueCounts()).SplitOffsets(f.SplitOffsets()).
		NaNValueCounts(nans).LowerBoundValues(lower).UpperBoundValues(upper).Build(), nil
}

// boundsChecked reports whether the bounds of the table's files are known to be true.
func (c *commit) boundsChecked() bool {
	return c.table.CurrentSnapshot() == nil || c.ownSummary()[boundsProperty] == "checked"
}

// repairBounds returns, by path, new descriptions of the table's files whose bounds leave out a row group.
func (c *commit) repairBounds() (map[string]ice.DataFile, error) {
	if c.boundsChecked() {
		return nil, nil
	}
	repaired := map[string]ice.DataFile{}
	for _, f := range c.files() {
		if len(f.SplitOffsets()) < 2 || c.removed[f.FilePath()] || !strings.HasSuffix(f.FilePath(), rowsKind+".parquet") {
			continue
		}
		in, err := c.partitionOf(f)
		if err != nil {
			return nil, err
		}
		next, err := redescribe(f, in, c.readUnbounded(f), f.NaNValueCounts())
		if err != nil {
			return nil, err
		}
		if next != f {
			repaired[f.FilePath()] = next
		}
		c.alive()
	}
	return repaired, nil
}

// readUnbounded returns the unboundedFields of a stored file. If the file cannot be read, none of its bounds is known to be true.
func (c *commit) readUnbounded(f ice.DataFile) []int {
	if in, err := c.fs.Open(f.FilePath()); err == nil {
		defer func() { _ = in.Close() }() // it was only read
		if reader, err := file.NewParquetReader(in); err == nil {
			return unboundedFields(reader.MetaData())
		}
	}
	return slices.AppendSeq(slices.Collect(maps.Keys(f.LowerBoundValues())), maps.Keys(f.UpperBoundValues()))
}
