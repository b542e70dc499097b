package op

import (
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
)

func TestFoldResumesAfterValuesInOrder(t *testing.T) {
	calls := 0
	concat := func(b array.Builder, from []byte, each func(func([]byte, int64) bool)) ([]byte, error) {
		to := slices.Clone(from)
		each(func(value []byte, count int64) bool {
			for range count {
				to, calls = append(to, value...), calls+1
			}
			return true
		})
		b.(*array.BinaryBuilder).Append(to)
		return to, nil
	}
	f := &resumingFold{fold: fold{typ: arrow.BinaryTypes.Binary}, resume: concat}
	s, group := &accumulatorState{words: make([]int64, 1), stride: 1}, []uint32{0}
	for _, step := range []struct {
		value  string
		weight int64
		want   string
		calls  int
	}{
		{"b", 1, "b", 1}, {"d", 1, "bd", 1}, {"e", 1, "bde", 1},
		{"c", 1, "bcde", 4}, {"f", 1, "bcdef", 1},
		{"f", -1, "bcde", 4}, {"e", 1, "bcdee", 5}, {"g", 2, "bcdeegg", 2},
	} {
		b := array.NewBinaryBuilder(memory.DefaultAllocator, arrow.BinaryTypes.Binary)
		b.AppendString(step.value)
		calls = 0
		if err := f.add(s, group, b.NewArray(), 0, []int64{step.weight}); err != nil {
			t.Fatal(err)
		}
		out, err := f.result(s, group)
		if err != nil {
			t.Fatal(err)
		}
		if got := out.(*array.Binary).ValueString(0); got != step.want || calls != step.calls {
			t.Errorf("%+v: got %q with %d calls", step, got, calls)
		}
	}
}
