package maintain

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
)

func TestEachSlowViewHasItsOwnPace(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		c := sharedCutState{submittedAt: time.Now()}
		var slow []slowView
		var last []time.Time
		step := cutEvery
		for id := range delta.RelationID(4) {
			step += time.Duration(random.Int64N(int64(3 * step)))
			slow = append(slow, slowView{id, step, map[delta.RelationID]bool{id: true}})
			last = append(last, c.submittedAt)
		}
		for range 2000 {
			now := c.submittedAt.Add(cutEvery)
			exempt := c.exemptFromNext(slow, now)
			for i, v := range slow {
				gap := now.Sub(last[i])
				if gap > 2*cutSpacingFactor*v.step {
					t.Fatalf("seed %d: a view with steps of %v has had no cut for %v", seed, v.step, gap)
				}
				if slices.Contains(exempt, v.id) {
					continue
				}
				if gap < cutSpacingFactor*v.step || len(exempt) > 0 && exempt[0] < v.id {
					t.Fatalf("seed %d: view %d with steps of %v gets a cut after %v, without %v", seed, v.id, v.step, gap, exempt)
				}
				last[i] = now
			}
		}
	}
}
