package kafka

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

func TestProduceTimesOutForAllPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		partitions := make([]kmsg.ProduceResponseTopicPartition, 2)
		stalled := partitionTicket{Ticket: log.NewTicket(log.Appended{}), meter: new(topicMeter)}
		p := produceCall{acks: -1, timeout: time.Minute, tickets: []partitionTicket{stalled, stalled},
			response: &kmsg.ProduceResponse{Topics: []kmsg.ProduceResponseTopic{{Partitions: partitions}}}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		_, err := p.finish(ctx)
		if err != nil || time.Since(began) != time.Minute || partitions[1].ErrorCode != kerr.RequestTimedOut.Code {
			t.Errorf("after %v the answer is %+v, %v", time.Since(began), partitions, err)
		}
	})
}

// committingMeanwhile is a log whose transaction commits just before its offsets are asked for. The coordinator has yet to load them.
type committingMeanwhile struct {
	Transactions
	coordinator *coordinator
}

func (l committingMeanwhile) PendingOffsets(group string) [][]byte {
	l.coordinator.addCommitting([]string{group}, 1)
	return nil
}

func TestOffsetIsUnstableUntilItsCommitIsLoaded(t *testing.T) {
	c := &coordinator{}
	c.mu.committing = map[string]int{}
	if !c.unstableFilter("g", committingMeanwhile{coordinator: c})("t", 0) {
		t.Error("the offset from before the commit counts as stable")
	}
}
