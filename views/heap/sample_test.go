package heap_test

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/miracledb/miracledb/views/heap"
)

// A sample has each part of a relation in its proportion, also where the parts' keys are far apart or differ in density.
func TestSampleIsProportional(t *testing.T) {
	const wanted, parts = 2000, 10
	for _, rows := range []int{20_000, 400_000} {
		s, random := open(t, heap.Options{}), rand.New(rand.NewPCG(1, 2))
		b, err := s.Begin(at(1))
		for i := 0; i < rows && err == nil; i++ {
			part := i * parts / rows
			key := binary.BigEndian.AppendUint64([]byte{byte(part / 8 * 200)}, uint64(i)<<(part*4))
			_, _, err = b.Set(1, key, binary.BigEndian.AppendUint64([]byte{byte(part)}, random.Uint64()))
		}
		if err == nil {
			err = b.Commit()
		}
		if err == nil {
			err = s.Flush()
		}
		if err != nil {
			t.Fatal(err)
		}
		values, err := s.Sample(t.Context(), 1, wanted)
		var counts [parts]int
		distinct := map[string]bool{}
		for _, v := range values {
			counts[v[0]]++
			distinct[string(v)] = true
		}
		if err != nil || len(distinct) != len(values) {
			t.Fatalf("%d rows: %d values, of which %d differ: %v", rows, len(values), len(distinct), err)
		}
		for _, n := range counts {
			if math.Abs(float64(n)-wanted/parts) > wanted/parts/3 {
				t.Fatalf("%d rows: the sample has %v rows of equal parts", rows, counts)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
