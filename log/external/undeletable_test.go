package external

import (
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// A cluster that removes no topics keeps nobody from dropping them, from starting again, or from using their names: what is
// written under such a name then is not removed later.
func TestTopicsThatCannotBeDeleted(t *testing.T) {
	in := &instance{t: t, brokers: testenv.Kafka(t, "delete.topic.enable=false")}
	l := in.start(t)
	topic := logtest.CreateTopic(t, l, "kept", 1, nil)
	write := func(topic log.Topic, value string) {
		t.Helper()
		_, err := log.Commit(t.Context(), l, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: logtest.Batch(t, 1, value)}}})
		must(t, err)
	}
	write(topic, "old")
	began := time.Now()
	_, err := log.Commit(t.Context(), l, log.Append{Batches: []log.PartitionBatch{logtest.Catalog(t, log.TopicRecord{ID: topic.ID.String(), Name: "kept", Dropped: true})}})
	must(t, err)
	if took := time.Since(began); took > requestTimeout/2 {
		t.Errorf("dropping it took %v", took)
	}
	in.Stop()
	l = in.start(t)
	if !strings.Contains(in.warned, "kept") {
		t.Errorf("nobody is told: %s", in.warned)
	}
	again := logtest.CreateTopic(t, l, "kept", 1, nil)
	write(again, "new")
	in.Stop()
	l = in.start(t)
	if got := read(t, l, log.Partition{Topic: again.ID}); got != "new" {
		t.Errorf("%q is read", got)
	}
}

// A topic that takes the place of another one in one append begins empty, and stays.
func TestTopicReplacedInOneAppend(t *testing.T) {
	brokers := broker(t)
	in := &instance{t: t, brokers: brokers}
	l := in.start(t)
	old := logtest.CreateTopic(t, l, "t", 1, nil)
	put(t, stock(t, brokers), "t", "k", "ghost")
	effects(t, l, log.Position{}, "ghost")
	id := logtest.NewTopicID()
	p := log.Partition{Topic: id}
	_, err := log.Commit(t.Context(), l, log.Append{Batches: []log.PartitionBatch{logtest.Catalog(t, log.TopicRecord{ID: old.ID.String(), Name: "t", Dropped: true},
		log.TopicRecord{ID: id.String(), Name: "t", Partitions: 1}), {Partition: p, Batch: logtest.Batch(t, 1, "new")}}})
	must(t, err)
	put(t, stock(t, brokers), "t", "k", "theirs")
	for deadline := time.Now().Add(time.Minute / 2); read(t, l, p) != "new theirs"; time.Sleep(25 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%q is read", read(t, l, p))
		}
	}
	in.Stop()
	l = in.start(t)
	if got := read(t, l, p); got != "new theirs" {
		t.Errorf("after a restart %q is read", got)
	}
}
