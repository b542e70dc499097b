package exchange

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// Only committed records of a sharded stream reach the log, so the shards would take a partition with an open transaction for silent. The
// writer asks the Kafka cluster instead. Its announcements are in the log, so a replay needs no such answer.

// awaitingLog is a log over a Kafka cluster: see external.Log.UpdateAwaited.
type awaitingLog interface {
	UpdateAwaited(ctx context.Context, topics []log.TopicID, awaited map[log.Partition]int64, committed bool) (arrived bool, _ error)
}

// awaited has the partitions that are not silent, because the log has yet to get some of their records.
type awaited struct {
	offsets map[log.Partition]int64
	asked   time.Time
	// hasArrived says that the next survey must be of a new cut, which has records that are no longer awaited.
	hasArrived bool
}

// updateAwaited precedes the survey of a round. The first round of a writer also awaits what was produced while there was none.
func (e *exchange) updateAwaited(ctx context.Context) error {
	a := &e.awaited
	if l, ok := e.Log.(awaitingLog); ok && time.Since(a.asked) >= clockEvery {
		if topics := findWatermarked(e.Catalog.Current()); len(topics) > 0 {
			arrived, _ := l.UpdateAwaited(ctx, topics, a.offsets, a.asked.IsZero()) // A broker that cannot tell must not stop all windows.
			a.hasArrived = a.hasArrived || arrived
		}
		a.asked = time.Now()
	}
	if !a.hasArrived {
		return nil
	}
	at, err := e.appendCut(ctx, nil)
	if err == nil {
		e.at, a.hasArrived = at, false
	}
	return err
}

func findWatermarked(snap *catalog.Snapshot) (topics []log.TopicID) {
	for _, rel := range snap.Relations() {
		if rel.Kind == catalog.Stream && rel.Options["watermark"] != "" {
			topics = append(topics, rel.Topic)
		}
	}
	return topics
}

// has reports whether a partition of a stream is awaited.
func (a *awaited) has(stream *catalog.Relation, partition int32) bool {
	_, ok := a.offsets[log.Partition{Topic: stream.Topic, Index: partition}]
	return ok
}
