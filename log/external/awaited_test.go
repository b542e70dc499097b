package external

import (
	"testing"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

func TestOwnRecordsAreNoBacklog(t *testing.T) {
	l := (&instance{t: t, brokers: broker(t), name: "shop"}).start(t)
	id := logtest.NewTopicID()
	topic := logtest.Catalog(t, log.TopicRecord{ID: id.String(), Name: "events", Partitions: 2, Sharded: true})
	_, err := log.Commit(t.Context(), l, log.Append{Batches: []log.PartitionBatch{topic}})
	must(t, err)
	for range 10 {
		write(t, l, log.Partition{Topic: id}, "ours")
		awaited := map[log.Partition]int64{}
		_, err := l.UpdateAwaited(t.Context(), []log.TopicID{id}, awaited, true)
		must(t, err)
		if len(awaited) > 0 {
			t.Fatalf("the offsets %v are awaited", awaited)
		}
	}
}
