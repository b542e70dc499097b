package op

import (
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

func TestFoldingReleasesWideResultsInChunks(t *testing.T) {
	const groups, width = 200, 64 << 10
	schema := arrow.NewSchema([]arrow.Field{oneNumber.Field(0), {Name: "v", Type: arrow.BinaryTypes.Binary}}, nil)
	first := func(b array.Builder, each func(func([]byte, int64) bool)) error {
		each(func(value []byte, _ int64) bool {
			b.(*array.BinaryBuilder).Append(value)
			return false
		})
		return nil
	}
	a, err := NewAggregate(schema, AggregateSpec{Keys: []int{0}, Calls: []Call{{Kind: Fold, Arg: 1, Filter: -1, Fold: first, Result: schema.Field(1)}}})
	mustSucceed(t, err)
	f := NewFolding(a)
	values := array.NewBinaryBuilder(memory.DefaultAllocator, arrow.BinaryTypes.Binary)
	for range groups {
		values.Append(make([]byte, width))
	}
	in := newRecord(schema, []arrow.Array{numbers(0, groups).Rows.Column(0), values.NewArray()}, groups)
	_, err = f.Step(t.Context(), delta.Position{}, []processors.Batch{{Rows: in}})
	mustSucceed(t, err)
	var rows int64
	for more := true; more; {
		var out processors.Batch
		out, more, err = f.Release(t.Context(), 1<<30)
		mustSucceed(t, err)
		if out.Rows.NumRows()*width > chunkBytes {
			t.Errorf("a chunk has %d rows of %d bytes", out.Rows.NumRows(), width)
		}
		rows += out.Rows.NumRows()
	}
	if rows != groups {
		t.Errorf("%d rows for %d groups", rows, groups)
	}
}
