package heap

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// Insert takes exactly the batches whose keys are all new, be they clustered or scattered among stored and deleted rows.
func TestInsertTakesOnlyNewKeys(t *testing.T) {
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
		random.Shuffle(len(edits), func(i, j int) { edits[i], edits[j] = edits[j], edits[i] })
		commit(func(b *Batch) error {
			for try, want := range []bool{free, false} {
				if ok, err := b.Insert(rel, edits); ok != want || err != nil {
					return fmt.Errorf("round %d, try %d: Insert gives %v, %v", round, try, ok, err)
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
