package exchange

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// Only committed records of a sharded stream reach the log, so the shards would mistake a partition with an open transaction for an idle
// one, and move the watermark past its records. The node that writes the log therefore asks the Kafka cluster which partitions have such
// records. Its announcements of watermarks are in the log, so a replay need not ask.

// awaitingLog is a log over a Kafka cluster: see external.Log.UpdateAwaited.
type awaitingLog interface {
	UpdateAwaited(ctx context.Context, topics []log.TopicID, awaited map[log.Partition]int64, committed bool) (arrived bool, _ error)
}

// awaitedPartitions has the partitions that must not count as idle, because some of their records have not reached the log yet.
type awaitedPartitions struct {
	offsets map[log.Partition]int64
	askedAt time.Time
	// hasArrived says that awaited records have arrived, so the shards must next be asked at a new Position (a shared cut) that includes
	// them.
	hasArrived bool
	// hasEarlier says that the cluster has been asked once for the records that were produced while there was no writer.
	hasEarlier bool
}

// updateAwaited refreshes e.awaited before the exchange asks the shards for their state.
func (e *exchange) updateAwaited(ctx context.Context) error {
	a := &e.awaited
	if l, ok := e.Log.(awaitingLog); ok && time.Since(a.askedAt) >= timeAdvanceInterval {
		a.ask(ctx, l, findWatermarked(e.Catalog.Current()))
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

// ask updates the offsets from the cluster. It returns no error, because an unresponsive broker must not stop all windows.
func (a *awaitedPartitions) ask(ctx context.Context, l awaitingLog, topics []log.TopicID) {
	var arrived bool
	var err error
	if len(topics) > 0 {
		arrived, err = l.UpdateAwaited(ctx, topics, a.offsets, !a.hasEarlier)
	}
	a.hasArrived = a.hasArrived || arrived
	a.hasEarlier = a.hasEarlier || err == nil
	a.askedAt = time.Now()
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
func (a *awaitedPartitions) has(stream *catalog.Relation, partition int32) bool {
	_, ok := a.offsets[log.Partition{Topic: stream.Topic, Index: partition}]
	return ok
}
