package exchange

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// Only the committed records of a sharded stream reach the log. The shards would therefore take a partition with an open Kafka transaction for
// an idle partition, and move the watermark past the transaction's records. To prevent that, the node that writes the log asks the Kafka
// cluster which partitions have records that are not in the log yet. These partitions are called awaited. The resulting watermarks are written
// to the log, so a replay need not ask the cluster.

// awaitingLog is a log in an external Kafka cluster, which can tell which partitions have records that have not reached the log yet. See
// external.Log.UpdateAwaited.
type awaitingLog interface {
	UpdateAwaited(ctx context.Context, topics []log.TopicID, awaited map[log.Partition]int64, committed bool) (arrived bool, _ error)
}

// awaitedPartitions has the partitions that must not count as idle, because some of their records have not reached the log yet.
type awaitedPartitions struct {
	offsets map[log.Partition]int64
	askedAt time.Time
	// hasArrived says that some of the missing records have reached the log. The shards must then be queried at a new Position that includes
	// those records.
	hasArrived bool
	// hasEarlier says that the Kafka cluster has been asked once for the committed records that were produced while no node wrote the log.
	hasEarlier bool
}

// updateAwaited refreshes e.awaited, the partitions whose records have yet to reach the log. If such records have arrived, it appends a shared
// cut, so that the shards next report their state at a Position that includes those records.
func (e *exchange) updateAwaited(ctx context.Context) error {
	a := &e.awaited
	// The Kafka cluster is asked at most once in each timeAdvanceInterval.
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

// ask updates a.offsets from the Kafka cluster. It returns no error, because an unresponsive broker must not keep all windows from closing.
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

// has reports whether a partition of a stream has records that have not reached the log yet.
func (a *awaitedPartitions) has(stream *catalog.Relation, partition int32) bool {
	_, ok := a.offsets[log.Partition{Topic: stream.Topic, Index: partition}]
	return ok
}
