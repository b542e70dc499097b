package external

import (
	"testing"

	"github.com/miracledb/miracledb/log"
)

// A range of other producers' records may have ours between them: each record is found where it was ordered.
func TestPositionsAmongForeign(t *testing.T) {
	x, err := openIndex("", nil, nil)
	must(t, err)
	defer x.db.Close()
	sum := newSummary(log.TopicID{})
	for sequence, r := range []ref{{kind: refOwnAhead, base: 7, count: 1}, {kind: refForeign, base: 5, count: 6}, {kind: refOwn, base: 11, count: 2}} {
		must(t, x.add(sum, &commit{position: position(uint64(sequence + 1)), refs: []ref{r}}))
	}
	for offset, want := range map[int64]uint64{4: 0, 5: 2, 6: 2, 7: 1, 9: 2, 10: 2, 11: 3, 12: 3, 20: 3} {
		if got, err := x.last(log.Partition{}, offset); err != nil || got != want {
			t.Errorf("offset %d stands in append %d, want %d", offset, got, want)
		}
	}
}
