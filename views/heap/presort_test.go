package heap_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/views/heap"
)

func TestLastOfManyUnorderedWritesWins(t *testing.T) {
	s := open(t, heap.Options{})
	defer s.Close()
	random, want := rand.New(rand.NewPCG(1, 2)), map[string]string{}
	for sequence := range uint64(2) {
		b, err := s.Begin(at(sequence + 1))
		for i := 0; i < 20_000 && err == nil; i++ {
			key := fmt.Sprint(strings.Repeat("k", 20*random.IntN(2)), random.IntN(3000))
			if random.IntN(3) == 0 {
				delete(want, key)
				_, _, err = b.Delete(1, []byte(key))
			} else {
				want[key] = strings.Repeat("v", random.IntN(4))
				_, _, err = b.Set(1, []byte(key), []byte(want[key]))
			}
		}
		if err == nil {
			err = b.Commit()
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := contents(t, s, 1, false); !equal(got, want) {
			t.Fatalf("batch %d leaves %d rows, which differ from the %d written", sequence, len(got), len(want))
		}
	}
}
