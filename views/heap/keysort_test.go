package heap

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSortByKeyEqualsAStableSort(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	var order []SortKey
	for prefix := range 20 {
		edits := make([]Edit, 2000>>(prefix%3*4))
		for i := range edits {
			edits[i] = Edit{Key: bytes.Repeat([]byte{7}, prefix), Weight: int64(i)}
			for range random.IntN(12) {
				edits[i].Key = append(edits[i].Key, []byte{0, 1, 255}[random.IntN(3)])
			}
		}
		want := slices.SortedStableFunc(slices.Values(edits), func(a, b Edit) int { return bytes.Compare(a.Key, b.Key) })
		if order = SortByKey(order, edits); !slices.EqualFunc(order, want, func(k SortKey, e Edit) bool { return int64(k.Index) == e.Weight }) {
			t.Errorf("keys with a common prefix of %d bytes are out of order", prefix)
		}
	}
}
