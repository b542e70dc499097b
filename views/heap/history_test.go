package heap

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
)

// History gives every version of every row, from memory and from disk alike.
func TestHistory(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := Open(Options{Dir: t.TempDir()})
	check(err)
	defer s.Close()
	random, rows := rand.New(rand.NewPCG(1, 2)), map[byte][]byte{}
	var want [][]string // by append
	for n := range uint64(50) {
		at := delta.Position{Epoch: 1, Sequence: n + 1}
		b, err := s.Begin(at)
		check(err)
		want = append(want, nil)
		keys := byte(10)
		if n%16 == 1 { // The rows of a large append are read through a probe.
			keys = 250
		}
		for key := range keys {
			old := rows[key]
			switch random.IntN(4) {
			case 0:
				rows[key] = nil
				_, _, err = b.Delete(7, []byte{key})
			case 1:
				rows[key] = []byte{byte(random.IntN(4))}
				_, _, err = b.Set(7, []byte{key}, rows[key])
			}
			if check(err); !slices.Equal(old, rows[key]) {
				want[n] = append(want[n], fmt.Sprint(at, Difference{[]byte{key}, old, rows[key]}))
			}
		}
		check(b.Commit())
	}
	snap, err := s.Snapshot()
	check(err)
	defer snap.Close()
	for _, s.opts.Batch = range []limit.Bytes{limit.MiB, 300} {
		for _, from := range []uint64{0, 25, 49, 50} {
			var got []string
			check(s.History(snap, 7, delta.Position{Epoch: 1, Sequence: from}, func(at delta.Position, d Difference) error {
				got = append(got, fmt.Sprint(at, d))
				return nil
			}))
			if !slices.Equal(got, slices.Concat(want[from:]...)) {
				t.Errorf("from %d with %v of memory:\n%v\nwant\n%v", from, s.opts.Batch, got, want[from:])
			}
		}
	}
}
