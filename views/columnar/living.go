package columnar

import (
	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/bitutil"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/arrays"
	"github.com/miracledb/miracledb/internal/errs"
)

// A deleted, replaced or expired row stays in its Arrow record, and is only marked dead in a bitmap. This file copies the other rows, the
// living ones, into a new record, for a read or a flush.

// rowSpan is the rows [from, to) of a record.
type rowSpan struct{ from, to int }

// dropDeadRows returns rec without the rows whose numbers are in dead. first is the number of the record's first row. If no row is dead, the
// result is rec itself. Otherwise the result is a copy, because a slice would keep the dead rows in memory without recordBytes counting them.
func dropDeadRows(rec arrow.Record, first int64, dead *roaring.Bitmap) (_ arrow.Record, err error) {
	if dead == nil || dead.IsEmpty() {
		return rec, nil
	}
	var spans []rowSpan
	it, end, kept := dead.Iterator(), int(rec.NumRows()), 0
	it.AdvanceIfNeeded(uint32(first))
	// Each pass takes the live rows up to the next dead row, and then skips that row.
	for from := 0; from < end; {
		to := end
		if it.HasNext() {
			to = min(end, int(int64(it.Next())-first))
		}
		if to > from {
			spans, kept = append(spans, rowSpan{from, to}), kept+to-from
		}
		from = to + 1
	}
	switch {
	case kept == end:
		return rec, nil
	case kept == 0:
		return emptyRecord(rec.Schema()), nil
	}
	columns := make([]arrow.Array, rec.NumCols())
	for i := range columns {
		if columns[i], err = gather(rec.Column(i), spans, kept); err != nil {
			return nil, errs.New(errs.Internal, "columnar: %w", err)
		}
	}
	return array.NewRecord(rec.Schema(), columns, int64(kept)), nil
}

// gather copies the given spans of an array, which have n rows in all, into a new array. For the common types it copies the bytes directly.
// Random updates leave spans of only a few rows, so an Arrow slice for each span would be expensive.
func gather(a arrow.Array, spans []rowSpan, n int) (arrow.Array, error) {
	// In an Arrow array, buffer 0 is the validity bitmap, which is filled in last. Buffer 1 has the values. For strings and binaries it has
	// the offsets instead, and buffer 2 has the bytes.
	data, buffers := a.Data(), []*memory.Buffer{nil}
	fixed, isFixed := a.DataType().(arrow.FixedWidthDataType)
	switch id := a.DataType().ID(); {
	case a.NullN() == a.Len(): // An array that has only nulls may lack its buffers.
		b := array.NewBuilder(memory.DefaultAllocator, a.DataType())
		b.AppendNulls(n)
		return b.NewArray(), nil
	case isFixed && id != arrow.BOOL:
		width := fixed.BitWidth() / 8
		all, values := data.Buffers()[1].Bytes()[data.Offset()*width:], make([]byte, 0, n*width)
		for _, s := range spans {
			values = append(values, all[s.from*width:s.to*width]...)
		}
		buffers = append(buffers, memory.NewBufferBytes(values))
	case (id == arrow.STRING || id == arrow.BINARY) && data.Buffers()[2] != nil:
		offsets, all := arrow.Int32Traits.CastFromBytes(data.Buffers()[1].Bytes())[data.Offset():], data.Buffers()[2].Bytes()
		size := int32(0)
		for _, s := range spans {
			size += offsets[s.to] - offsets[s.from]
		}
		ends, values := make([]int32, 1, n+1), make([]byte, 0, size)
		for _, s := range spans {
			for _, end := range offsets[s.from+1 : s.to+1] {
				ends = append(ends, end-offsets[s.from]+int32(len(values)))
			}
			values = append(values, all[offsets[s.from]:offsets[s.to]]...)
		}
		buffers = append(buffers, memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(ends)), memory.NewBufferBytes(values))
	case id == arrow.BOOL:
		buffers = append(buffers, gatherBits(data.Buffers()[1].Bytes(), data.Offset(), spans, n))
	default:
		parts := make([]arrow.Array, len(spans))
		for i, s := range spans {
			parts[i] = array.NewSlice(a, int64(s.from), int64(s.to))
		}
		return arrays.Concatenate(parts)
	}
	nulls := 0
	if valid := a.NullBitmapBytes(); len(valid) > 0 && data.NullN() != 0 {
		buffers[0] = gatherBits(valid, data.Offset(), spans, n)
		nulls = n - bitutil.CountSetBits(buffers[0].Bytes(), 0, n)
	}
	return array.MakeFromData(array.NewData(a.DataType(), n, buffers, nil, nulls, 0)), nil
}

func gatherBits(all []byte, offset int, spans []rowSpan, n int) *memory.Buffer {
	out, at := make([]byte, bitutil.BytesForBits(int64(n))), 0
	for _, s := range spans {
		for i := s.from; i < s.to; i, at = i+1, at+1 {
			bitutil.SetBitTo(out, at, bitutil.BitIsSet(all, offset+i))
		}
	}
	return memory.NewBufferBytes(out)
}
