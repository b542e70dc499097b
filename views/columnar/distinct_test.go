package columnar

import (
	"math"
	"strconv"
	"testing"
)

// Values that several segments share count once.
func TestDistinct(t *testing.T) {
	s := openStore(t, Options{SmallRows: 1})
	defer s.Close()
	const rows = 20_000
	for segment := range 3 {
		keys, values := make([]string, rows), make([]int64, rows)
		for i := range rows {
			keys[i], values[i] = strconv.Itoa(i%40), int64(segment*rows/2+i)
		}
		if err := s.Apply(at(uint64(segment+1)), RelationChange{Relation: stream, Rows: record(keys, values)}); err != nil {
			t.Fatal(err)
		}
		if err := s.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	snap, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Close()
	r, _ := snap.Relation(stream)
	for _, c := range []struct{ segments, column, want int }{{1, 0, 40}, {3, 0, 40}, {1, 1, rows}, {3, 1, 2 * rows}, {3, 2, 0}} {
		if got := r.Distinct(r.Segments[:c.segments], c.column); math.Abs(float64(int(got)-c.want)) > 0.15*float64(c.want) {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
