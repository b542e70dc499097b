package txn

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
)

func TestResourceMapEqualsAMap(t *testing.T) {
	for seed := range uint64(10) {
		var m resourceMap[int]
		r, model, mostInRuns := rand.New(rand.NewPCG(seed, 1)), map[Resource]int{}, 0
		for round := range 40 {
			id, key, step, deletes := delta.RelationID(r.IntN(2)), r.IntN(2000), []int{1, 1, 2, 1999, 777}[r.IntN(5)], r.IntN(2) == 0
			count := r.IntN(2500)
			if round == 0 {
				key, step, count, deletes = 0, 1, 1000, false
			}
			for i := range count {
				res := Resource{id, fmt.Sprintf("%04d", (key+i*step)%2000)}
				if got, ok := m.get(res); got != model[res] || ok != (got != 0) {
					t.Fatalf("seed %d: %v is %d, %v; want %d", seed, res, got, ok, model[res])
				}
				if deletes {
					m.delete(res)
					delete(model, res)
				} else {
					m.set(res, i+1)
					model[res] = i + 1
				}
			}
			if mostInRuns = max(mostInRuns, m.inRuns); m.len() != len(model) || !maps.Equal(maps.Collect(m.all), model) {
				t.Fatalf("seed %d: %d entries differ from the model's %d", seed, m.len(), len(model))
			}
		}
		if mostInRuns < 100 {
			t.Errorf("seed %d: runs have had only %d entries", seed, mostInRuns)
		}
	}
}
