package broker

import (
	"context"
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

func TestAThrottledAppendPassesAHookThatIsSetMeanwhile(t *testing.T) {
	b, _ := start(t, small(vfs.Default, t.TempDir()))
	topic := logtest.CreateTopic(t, b, "events", 1, nil)
	partition, calls := log.Partition{Topic: topic.ID}, 0
	b.Throttle(func(_ context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		b.Admit(topic.ID, func(_ context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
			calls++
			return submit(a)
		})
		return submit(a)
	})
	ticket, err := b.Produce(t.Context(), log.Append{Batches: []log.PartitionBatch{{Partition: partition, Batch: logtest.Batch(t, 1, "x")}}})
	if err == nil {
		err = ticket.Wait(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	if bounds, err := b.Bounds(partition); err != nil || calls != 1 || bounds.End != 1 {
		t.Errorf("the hook was called %d times, and the partition has %d records: %v", calls, bounds.End, err)
	}
}
