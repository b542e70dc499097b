package heap

import (
	"math/rand/v2"
	"testing"
)

func TestCacheSlotsEqualAMap(t *testing.T) {
	random, model := rand.New(rand.NewPCG(2, 2)), map[uint32]uint32{}
	var slots cacheSlots
	for place := uint32(1); place < 50_000; place++ {
		hash := random.Uint32N(4)<<20 + random.Uint32N(40) - 20 // hashes collide around the end of the table
		if got := slots.get(hash); got != model[hash] || slots.used != len(model) {
			t.Fatalf("step %d: hash %x has place %d, want %d; %d slots are used, want %d", place, hash, got, model[hash], slots.used, len(model))
		}
		if model[hash] != 0 && random.IntN(3) > 0 {
			slots.remove(hash)
			delete(model, hash)
		} else {
			slots.set(hash, place)
			model[hash] = place
		}
	}
}
