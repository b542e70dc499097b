package columnar

import (
	"math"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/decimal128"
	"github.com/parquet-go/parquet-go"

	"github.com/miracledb/miracledb/internal/row"
)

// PostgreSQL's numeric can be NaN, but the decimals of Arrow and Parquet cannot. A NaN is therefore stored as a reserved integer below all
// real values. This file converts that integer between widths, and finds the columns that may contain it, so that a reader of the files
// does not take it for a number.

// narrowDecimal converts a decimal to the 32-bit or 64-bit integer that a segment stores. NaN becomes least, the smallest integer of that
// width, which has more digits than any decimal that is stored in that width.
func narrowDecimal[T int32 | int64](v decimal128.Num, least T) T {
	if row.IsDecimalNaN(v) {
		return least
	}
	return T(v.LowBits())
}

// widenDecimal is the inverse of narrowDecimal.
func widenDecimal[T int32 | int64](v, least T) decimal128.Num {
	if v == least {
		nan, _ := row.ToDecimal128(row.NumericNaN, 0)
		return nan
	}
	return decimal128.FromI64(int64(v))
}

// decimalOf reads a value of a decimal column.
func decimalOf(v parquet.Value) decimal128.Num {
	switch v.Kind() {
	case parquet.Int32:
		return widenDecimal(v.Int32(), math.MinInt32)
	case parquet.Int64:
		return widenDecimal(v.Int64(), math.MinInt64)
	}
	return decodeDecimal(v.ByteArray())
}

// nanColumns returns the decimal columns that may contain a NaN, judging by the minimums and maximums in the footer. A NaN is stored as the
// lowest value, so it shows as the minimum. unsigned reports that some minimum is above its maximum. Earlier releases wrote such bounds,
// because they compared decimals of 16 bytes as unsigned numbers.
func (r *segmentReader) nanColumns() (columns []int, unsigned bool) {
	for _, c := range decimalColumns(r.schema) {
		for _, group := range r.pq.RowGroups() {
			least, most, ok := group.ColumnChunks()[c].(*parquet.FileColumnChunk).Bounds()
			switch {
			case !ok:
			case decimalOf(least).Greater(decimalOf(most)):
				columns, unsigned = append(columns, c), true
			case row.IsDecimalNaN(decimalOf(least)):
				columns = append(columns, c)
			}
		}
	}
	return slices.Compact(columns), unsigned
}

// needsRewrite reports whether a flush should rewrite the segment. One reason is that Purge is waiting for the segment's dead rows to leave
// the disk. The other is that a query has found wrong minimums and maximums of decimals in the footer, which earlier releases wrote.
func (g *segmentState) needsRewrite() bool {
	s := g.statistics.Load()
	return s != nil && s.hasUnsignedBounds || g.purging
}

// decimalColumns returns the indexes of the columns that hold decimals or lists of decimals.
func decimalColumns(schema *arrow.Schema) (columns []int) {
	for c, f := range schema.Fields() {
		if list, ok := f.Type.(*arrow.ListType); ok {
			f.Type = list.Elem()
		}
		if f.Type.ID() == arrow.DECIMAL128 {
			columns = append(columns, c)
		}
	}
	return columns
}

// NaNColumns returns the decimal columns of a segment that may contain a NaN, even if only in a deleted row. The minimums and maximums that
// the Parquet footer gives for those columns may be wrong.
func (r *Relation) NaNColumns(g Segment) []int { return r.statistics(g).nan }

// AppendNaNColumns appends to columns the index of each decimal column in which rec may have a NaN. It adds no index twice.
func AppendNaNColumns(columns []int, rec arrow.Record) []int {
	for c, a := range rec.Columns() {
		if list, ok := a.(*array.List); ok {
			a = list.ListValues()
		}
		if d, ok := a.(*array.Decimal128); ok && !slices.Contains(columns, c) && slices.ContainsFunc(d.Values(), row.IsDecimalNaN) {
			columns = append(columns, c)
		}
	}
	return columns
}
