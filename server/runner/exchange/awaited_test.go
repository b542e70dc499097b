package exchange

import (
	"context"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/log"
)

// slowToStart is a Kafka cluster that does not answer the first request.
type slowToStart struct{ askedForCommitted []bool }

func (l *slowToStart) UpdateAwaited(_ context.Context, _ []log.TopicID, _ map[log.Partition]int64, committed bool) (bool, error) {
	l.askedForCommitted = append(l.askedForCommitted, committed)
	if len(l.askedForCommitted) == 1 {
		return false, context.DeadlineExceeded
	}
	return false, nil
}

func TestWriterAsksForEarlierRecordsUntilItHasAnAnswer(t *testing.T) {
	var a awaitedPartitions
	var cluster slowToStart
	for range 3 {
		a.ask(t.Context(), &cluster, []log.TopicID{{1}})
	}
	if !slices.Equal(cluster.askedForCommitted, []bool{true, true, false}) {
		t.Errorf("the requests asked for committed records: %v", cluster.askedForCommitted)
	}
}
