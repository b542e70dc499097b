package op

import (
	"compress/gzip"
	"maps"
	"os"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

var oneNumber = arrow.NewSchema([]arrow.Field{{Name: "k", Type: arrow.PrimitiveTypes.Int64}}, nil)

func numbers(from, to int64) processors.Batch {
	b := array.NewInt64Builder(memory.DefaultAllocator)
	for k := from; k < to; k++ {
		b.Append(k)
	}
	return processors.Batch{Rows: newRecord(oneNumber, []arrow.Array{b.NewArray()}, int(to-from))}
}

// Release d78e690ce503 has written the file for a partitioned self-join. Its images have the left rows 0 to 39, and the steps after them
// the left rows 30 to 49 and the right rows 45 to 59.
func TestStepsAfterTheImagesOfARelease(t *testing.T) {
	f, err := os.Open("testdata/join-d78e690ce503.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	saved, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	j, err := NewJoin(oneNumber, oneNumber, JoinSpec{LeftKeys: []int{0}, RightKeys: []int{0}, LeftColumns: []int{0}})
	if err != nil {
		t.Fatal(err)
	}
	p, err := NewPartitioned(j)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Restore(saved); err != nil {
		t.Fatal(err)
	}
	out, err := p.Step(t.Context(), delta.Position{}, []processors.Batch{numbers(59, 61), numbers(28, 32)})
	if err != nil {
		t.Fatal(err)
	}
	got := map[int64]int64{}
	for i := range out.Len() {
		got[out.Rows.Column(0).(*array.Int64).Value(i)] += out.Weight(i)
	}
	if want := map[int64]int64{28: 1, 29: 1, 30: 2, 31: 2, 59: 1}; !maps.Equal(got, want) {
		t.Errorf("the pairs are %v, want %v", got, want)
	}
}
