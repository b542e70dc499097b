package arrays

import (
	"bytes"
	"math"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
)

// Concatenate joins arrays of one type. Common types without nulls take a fast path that copies into uncleared memory, whereas Arrow's
// allocator clears the memory twice.
func Concatenate(parts []arrow.Array) (arrow.Array, error) {
	rows, values, typ := 0, make([][]byte, len(parts)), parts[0].DataType()
	fixed, _ := typ.(arrow.FixedWidthDataType)
	for i, a := range parts {
		switch text, _ := a.(*array.String); {
		case a.Len() == 0:
		case a.NullN() == 0 && text != nil:
			values[i] = text.ValueBytes()
		case a.NullN() == 0 && fixed != nil && fixed.BitWidth() >= 32:
			values[i] = a.Data().Buffers()[1].Bytes()[a.Data().Offset()*fixed.Bytes():][:a.Len()*fixed.Bytes()]
		default:
			return array.Concatenate(parts, memory.DefaultAllocator)
		}
		rows += a.Len()
	}
	joined := bytes.Join(values, nil)
	if rows == 0 || len(joined) > math.MaxInt32 {
		return array.Concatenate(parts, memory.DefaultAllocator)
	}
	buffers := []*memory.Buffer{nil, memory.NewBufferBytes(joined)}
	if fixed == nil {
		buffers = []*memory.Buffer{nil, joinOffsets(parts, rows), buffers[1]}
	}
	data := array.NewData(typ, rows, buffers, nil, 0, 0)
	defer data.Release()
	return array.MakeFromData(data), nil
}

// joinOffsets returns the offsets of the concatenation of string arrays.
func joinOffsets(parts []arrow.Array, rows int) *memory.Buffer {
	joined := make([]int32, 1, rows+1)
	for _, a := range parts {
		if a.Len() == 0 {
			continue
		}
		offsets := a.(*array.String).ValueOffsets()
		shift := joined[len(joined)-1] - offsets[0]
		for _, end := range offsets[1:] {
			joined = append(joined, end+shift)
		}
	}
	return memory.NewBufferBytes(arrow.Int32Traits.CastToBytes(joined))
}
