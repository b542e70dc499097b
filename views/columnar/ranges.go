package columnar

import (
	"math"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/parquet-go/parquet-go"
)

// This file lets a scan skip data that cannot satisfy its range conditions. For a Parquet segment it uses the minimums and maximums in the
// footer, as a zone map does. For Arrow records in memory it examines the values themselves.

// Range selects the values from Low to High, both included, in an integer, date or timestamp column.
type Range struct {
	Column    int
	Low, High int64
}

// statistics is what a segment's footer says about each column.
type statistics struct {
	bounds            []Range
	sketches          []*sketch
	widest            [][]extent
	nan               []int
	hasUnsignedBounds bool // some bounds of decimals are wrong, because their writer compared them as unsigned
}

// statistics reads a segment's footer once, and caches the result. If the footer cannot be read, the result rules nothing out, and reading
// the rows reports the error.
func (r *Relation) statistics(g Segment) *statistics {
	if s := g.segment.statistics.Load(); s != nil {
		return s
	}
	reader, err := openSegment(r.store.fs, g.Path, g.Bytes, g.Schema)
	if err != nil {
		// Without the footer, any decimal column may contain a NaN.
		return &statistics{nan: decimalColumns(g.Schema)}
	}
	defer reader.close()
	s := &statistics{bounds: reader.columnBounds(), sketches: reader.sketches(), widest: reader.widest()}
	s.nan, s.hasUnsignedBounds = reader.nanColumns()
	g.segment.statistics.Store(s)
	return s
}

// SegmentMayHold reports whether a segment may have a row within all ranges, by the minimums and maximums in its footer.
func (r *Relation) SegmentMayHold(g Segment, ranges []Range) bool {
	if len(ranges) == 0 {
		return true
	}
	extremes := r.statistics(g).bounds
	return !slices.ContainsFunc(ranges, func(want Range) bool {
		return want.Column < len(extremes) && (extremes[want.Column].High < want.Low || extremes[want.Column].Low > want.High)
	})
}

// columnBounds returns the minimum and maximum of each column. Where the footer lacks them, the range covers all values.
func (r *segmentReader) columnBounds() []Range {
	ranges := make([]Range, r.schema.NumFields())
	for c := range ranges {
		low, high := int64(math.MaxInt64), int64(math.MinInt64)
		for _, group := range r.pq.RowGroups() {
			switch least, most, ok := group.ColumnChunks()[c].(*parquet.FileColumnChunk).Bounds(); {
			case ok && least.Kind() == parquet.Int32:
				low, high = min(low, int64(least.Int32())), max(high, int64(most.Int32()))
			case ok && least.Kind() == parquet.Int64:
				low, high = min(low, least.Int64()), max(high, most.Int64())
			default:
				low, high = math.MinInt64, math.MaxInt64
			}
		}
		ranges[c] = Range{c, low, high}
	}
	return ranges
}

// RecordsMayHold reports whether records may have a row within all ranges.
func RecordsMayHold(ranges []Range, records ...arrow.Record) bool {
	for _, rec := range slices.Backward(records) { // queries mostly ask for the newest rows
		// A record qualifies unless some range matches none of its values. A column that was added after the record was stored rules nothing out.
		if !slices.ContainsFunc(ranges, func(r Range) bool { return r.Column < int(rec.NumCols()) && !r.mayMatch(rec.Column(r.Column)) }) {
			return true
		}
	}
	return false
}

func (r Range) mayMatch(a arrow.Array) bool {
	switch a := a.(type) {
	case *array.Timestamp:
		return anyWithin(r, a.TimestampValues())
	case *array.Date32:
		return anyWithin(r, a.Date32Values())
	case *array.Int64:
		return anyWithin(r, a.Int64Values())
	case *array.Int32:
		return anyWithin(r, a.Int32Values())
	}
	return true
}

func anyWithin[T ~int32 | ~int64](r Range, values []T) bool {
	for _, v := range values {
		if r.Low <= int64(v) && int64(v) <= r.High {
			return true
		}
	}
	return false
}
