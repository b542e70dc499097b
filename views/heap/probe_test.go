package heap

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// AnyRow and Write find exactly the keys that are stored, be they clustered or scattered among stored and deleted rows.
func TestProbesFindStoredKeys(t *testing.T) {
	s, commit := cachedStore(t)
	const rel = 7
	random, model := rand.New(rand.NewPCG(19, 4)), map[int]bool{}
	key := func(i int) []byte { return fmt.Appendf(nil, "%06d", i) }
	for round := range 300 {
		var edits []Edit
		var ids []int
		collide, free := random.IntN(2) == 0, true
		for i, step := random.IntN(40_000), []int{1, 300}[random.IntN(2)]; len(ids) < 100; i += 1 + random.IntN(step) {
			if !model[i] || collide && free && len(ids) > round%100 {
				ids, edits, free = append(ids, i), append(edits, Edit{Key: key(i), Row: key(i)}), free && !model[i]
			}
		}
		var keys [][]byte
		for _, e := range edits {
			keys = append(keys, e.Key)
		}
		if taken, err := s.AnyRow(rel, keys); taken == free || err != nil {
			t.Fatalf("round %d: AnyRow returns %v, %v", round, taken, err)
		}
		random.Shuffle(len(edits), func(i, j int) { edits[i], edits[j] = edits[j], edits[i] })
		commit(func(b *Batch) error {
			for try, want := range []bool{free, false} {
				var run Run
				for _, e := range edits {
					run.Add(b.pos, e, false)
				}
				written, err := writeRun(b, rel, &run, math.MaxInt)
				if ok := !slices.ContainsFunc(written, func(e Edit) bool { return e.Old != nil }); ok != want || err != nil {
					return fmt.Errorf("round %d, try %d: all keys are new: %v, %v", round, try, ok, err)
				}
			}
			for _, i := range ids {
				if model[i] = true; !free || random.IntN(4) == 0 {
					delete(model, i)
					if _, _, err := b.Delete(rel, key(i)); err != nil {
						return err
					}
				}
			}
			return nil
		})
		if round%70 == 0 {
			if err := s.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got := s.Stats(rel).Rows; got != int64(len(model)) {
		t.Errorf("%d rows, want %d", got, len(model))
	}
}
