package apply

import (
	"slices"
	"testing"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// A change of the catalog is a tick of its own also where a store stands right behind it: the rows before it have another shape.
func TestTicksOfDefinitions(t *testing.T) {
	at := func(n uint64) log.Position { return log.Position{Epoch: 1, Sequence: n} }
	var entries []log.Entry
	for n := range uint64(7) {
		e := log.Entry{Position: at(n + 1), Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: log.TopicID{1}}}}}
		if n == 2 || n == 5 {
			e.Batches = append(e.Batches, log.PartitionBatch{Partition: log.Partition{Topic: log.CatalogTopicID}})
		}
		entries = append(entries, e)
	}
	for _, c := range []struct {
		cuts  []log.Position
		ticks []int
	}{
		{nil, []int{2, 1, 2, 1, 1}},
		{[]log.Position{at(3)}, []int{2, 1, 2, 1, 1}},
		{[]log.Position{at(1), at(4), at(6)}, []int{1, 1, 1, 1, 1, 1, 1}},
	} {
		a := &Applier{o: &tick.Options{LargeTick: 1000, Catalog: catalog.New()}, tickEnds: slices.Clone(c.cuts), timeTopic: log.TopicID{2}}
		var ticks []int
		for left := entries; len(left) > 0; {
			n := a.CountNextTick(left, 1<<40)
			ticks, a.pos, left = append(ticks, n), left[n-1].Position, left[n:]
		}
		if !slices.Equal(ticks, c.ticks) {
			t.Errorf("with stores at %v: ticks of %v appends, want %v", c.cuts, ticks, c.ticks)
		}
	}
}
