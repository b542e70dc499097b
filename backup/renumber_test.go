package backup

import (
	"testing"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/log/record"
)

// Batches that were ordered behind a higher offset move up, and later ones keep their offsets once there is a gap.
func TestRenumbering(t *testing.T) {
	state, err := newTopics(nil)
	if err != nil {
		t.Fatal(err)
	}
	p := log.Partition{Topic: log.TopicID{1}}
	state.create(p.Topic, "t", 1)
	n := renumbering{state, map[producerIn]int64{}}
	for _, c := range []struct{ offset, want int64 }{{1, 1}, {0, 2}, {2, 3}, {9, 9}} {
		batch := logtest.Batch(t, 1, "x")
		record.SetBaseOffset(batch, c.offset)
		e := log.Entry{Batches: []log.PartitionBatch{{Partition: p, Batch: batch, BaseOffset: c.offset, Records: 1}}}
		if err := n.apply(&e); err != nil {
			t.Fatal(err)
		}
		if err := state.observe(&e); err != nil {
			t.Fatal(err)
		}
		_, got, _ := logtest.Values(t, e.Batches[0].Batch)
		if _, original, _ := logtest.Values(t, batch); got != c.want || original != c.offset {
			t.Errorf("offset %d moves to %d, want %d; the log's bytes have %d", c.offset, got, c.want, original)
		}
	}
}
