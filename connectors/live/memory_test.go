package live

import (
	"errors"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
)

// A subscriber may subscribe again as soon as it is told of a failure, which can be before the group has discarded the circuit.
func TestARefusedGrowthCountsAgainstNobody(t *testing.T) {
	g := &group{hub: New(Options{})}
	small := &usage{most: 2 * limit.MiB, maxQueries: 1, groups: map[*group]int{g: 1}}
	large := &usage{most: 100 * limit.MiB, maxQueries: 1, groups: map[*group]int{g: 1}}
	g.shared.roles, g.shared.caused = map[*usage]bool{small: true, large: true}, map[*usage]limit.Bytes{}
	grow := func(to limit.Bytes, by *usage) error { return g.chargeCircuit(to, []*result{{usage: by}}) }
	wantRoom := func(ofSmall, ofLarge limit.Bytes) {
		t.Helper()
		if small.room() != ofSmall || large.room() != ofLarge {
			t.Errorf("the roles have %v and %v left, want %v and %v", small.room(), large.room(), ofSmall, ofLarge)
		}
	}
	if err := grow(10*limit.MiB, large); err != nil {
		t.Fatal(err)
	}
	wantRoom(2*limit.MiB, 90*limit.MiB)
	if err := grow(20*limit.MiB, small); !errors.Is(err, errMemory) {
		t.Errorf("growth beyond the limit: %v", err)
	}
	wantRoom(2*limit.MiB, 90*limit.MiB)
	if err := small.admits(g, subscriptionBytes); err != nil {
		t.Errorf("the next subscription: %v", err)
	}
}
