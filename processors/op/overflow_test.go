package op

import (
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

// The rows of a change have no order, so a row that came and went may have its retraction first. No piece may retract what was never emitted.
func TestPiecesRetractOnlyWhatExists(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "k", Type: arrow.PrimitiveTypes.Int64}}, nil)
	ones := func(weights ...int64) processors.Batch {
		b := array.NewInt64Builder(memory.DefaultAllocator)
		b.AppendValues(slices.Repeat([]int64{1}, len(weights)), nil)
		return processors.Batch{Rows: newRecord(schema, []arrow.Array{b.NewArray()}, len(weights)), Weights: weights}
	}
	j, err := NewJoin(schema, schema, JoinSpec{LeftKeys: []int{0}, RightKeys: []int{0}, LeftColumns: []int{0}})
	pairs := int64(0)
	ctx := processors.WithOverflow(t.Context(), processors.Overflow{Bytes: 1, Take: func(b processors.Batch) error {
		if pairs += b.Weight(0); pairs < 0 {
			t.Error("a piece retracts a pair that does not exist")
		}
		return nil
	}})
	for _, in := range [][]processors.Batch{{{}, ones(1)}, {ones(-1, 1, 1), {}}} {
		if err == nil {
			_, err = j.Step(ctx, delta.Position{}, in)
		}
	}
	if err != nil || pairs != 1 {
		t.Error(pairs, err)
	}
}
