package op

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

var topSchema = arrow.NewSchema([]arrow.Field{{Name: "order", Type: arrow.BinaryTypes.Binary}, {Name: "value", Type: arrow.BinaryTypes.Binary}}, nil)

// topRow is a row of topSchema. Its value is the id, repeated.
type topRow struct {
	order string
	id    byte
	rank  int64
}

type topRows map[topRow]int64

func (rows topRows) add(r topRow, weight int64) {
	rows[r] += weight
	if rows[r] == 0 {
		delete(rows, r)
	}
}

func (rows topRows) sorted() []topRow {
	return slices.SortedFunc(maps.Keys(rows), func(a, b topRow) int { return cmp.Or(cmp.Compare(a.order, b.order), cmp.Compare(a.id, b.id)) })
}

func (rows topRows) input(width int) []processors.Batch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, topSchema)
	var weights []int64
	for _, r := range rows.sorted() {
		b.Field(0).(*array.BinaryBuilder).AppendString(r.order)
		b.Field(1).(*array.BinaryBuilder).Append(bytes.Repeat([]byte{r.id}, width))
		weights = append(weights, rows[r])
	}
	return []processors.Batch{{Rows: b.NewRecord(), Weights: weights}}
}

func (rows topRows) take(b processors.Batch) error {
	for i := range b.Len() {
		r := topRow{order: string(b.Rows.Column(0).(*array.Binary).Value(i)), id: b.Rows.Column(1).(*array.Binary).Value(i)[0]}
		if b.Rows.NumCols() > 2 {
			r.rank = b.Rows.Column(2).(*array.Int64).Value(i)
		}
		rows.add(r, b.Weight(i))
		if rows[r] < 0 {
			return fmt.Errorf("%v is retracted, but was not emitted", r)
		}
	}
	return nil
}

// top computes the result from the definitions of the ranks.
func (rows topRows) top(spec TopKSpec) topRows {
	result := topRows{}
	var number, rank, dense int64
	var order string
	for i, r := range rows.sorted() {
		if i == 0 || r.order != order {
			order, rank, dense = r.order, number+1, dense+1
		}
		for range rows[r] {
			number++
			if n := []int64{number, rank, dense}[spec.Ranking] - spec.Offset; n > 0 && n <= spec.Limit {
				result.add(topRow{r.order, r.id, n * b2i(spec.Numbered)}, 1)
			}
		}
	}
	return result
}

func randomTop(rng *rand.Rand) TopKSpec {
	spec := TopKSpec{Show: []int{0, 1}, Limit: []int64{0, 1, 2, 3, 7, 20, math.MaxInt64}[rng.IntN(7)]}
	if rng.IntN(4) == 0 {
		spec.Offset = 1 + rng.Int64N(12)
		return spec
	}
	spec.Ranking, spec.Numbered, spec.AppendOnly = Ranking(rng.IntN(3)), rng.IntN(2) == 0, rng.IntN(3) == 0
	return spec
}

// randomChange changes the rows, and returns the change. With 0 orders all rows have the empty order.
func (rows topRows) randomChange(rng *rand.Rand, orders int, appends bool) topRows {
	change := topRows{}
	percent := []int{0, 0, 5, 5, 30, 100}[rng.IntN(6)]
	for _, r := range rows.sorted() {
		if !appends && rng.IntN(100) < percent {
			change.add(r, -min(rows[r], 1+rng.Int64N(6)))
		}
	}
	for range rng.IntN(1 << rng.IntN(5)) {
		r := topRow{id: byte(rng.IntN(6))}
		if orders > 0 {
			r.order = string([]byte{0xff - byte(rng.IntN(orders))})
		}
		change.add(r, 1+rng.Int64N(3))
	}
	for r, weight := range change {
		rows.add(r, weight)
	}
	return change
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The rows are so wide that a few of them make a list too long.
func TestTopKFollowsTheRanks(t *testing.T) {
	for seed := range uint64(400) {
		rng := rand.New(rand.NewPCG(seed, 0))
		spec, orders, width := randomTop(rng), []int{0, 2, 5, 30}[rng.IntN(4)], listBytes>>rng.IntN(5)
		top, err := NewTopK(topSchema, spec)
		mustSucceed(t, err)
		rows, got := topRows{}, topRows{}
		ctx := processors.WithOverflow(t.Context(), processors.Overflow{Bytes: width << rng.IntN(6), Take: got.take})
		for step := range 30 {
			out, err := top.Step(ctx, delta.Position{}, rows.randomChange(rng, orders, spec.AppendOnly).input(width))
			mustSucceed(t, err)
			mustSucceed(t, got.take(out))
			want := rows.top(spec)
			if !maps.Equal(got, want) {
				t.Fatalf("seed %d, step %d, %+v: got %v, want %v", seed, step, spec, got, want)
			}
			if kept := top.inputs[0].rows.Len(); spec.AppendOnly && kept > len(want) {
				t.Fatalf("seed %d: %d rows are kept to show %d", seed, kept, len(want))
			}
			if step == 15 {
				var saved bytes.Buffer
				mustSucceed(t, top.Checkpoint(&saved))
				mustSucceed(t, top.Restore(&saved))
				clear(got)
				mustSucceed(t, top.Replay(got.take))
			}
		}
	}
}

func TestLongTopKCopiesOnlyWhatChanges(t *testing.T) {
	const shown, width = 1000, 10_000
	top, err := NewTopK(topSchema, TopKSpec{Show: []int{0, 1}, Limit: shown})
	mustSucceed(t, err)
	rows := topRows{}
	for i := range shown {
		rows.add(topRow{order: fmt.Sprint(shown + i)}, 1)
	}
	var before, after runtime.MemStats
	for _, change := range []topRows{rows, {{order: "1500", id: 1}: 1}} {
		runtime.ReadMemStats(&before)
		_, err := top.Step(t.Context(), delta.Position{}, change.input(width))
		mustSucceed(t, err)
		runtime.ReadMemStats(&after)
	}
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > shown*width/4 {
		t.Errorf("one new row has allocated %d bytes", allocated)
	}
}
