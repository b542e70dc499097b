package external

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/miracledb/miracledb/log"
)

// UpdateAwaited tracks the partitions of sharded topics that have records in the cluster which are not in the log yet. Watermarks must not
// treat such a partition as idle. awaited has the offset of one such record for each of them.
//
// The call adds the first offset of each open transaction of another producer and, if committed is set, the last committed offset. It then
// removes the offsets that have reached the log, and reports whether there were any. After an error some offsets may be missing.
func (l *Log) UpdateAwaited(ctx context.Context, topics []log.TopicID, awaited map[log.Partition]int64, committed bool) (arrived bool, fault error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	asked, byName := kadm.TopicsSet{}, map[string]log.TopicID{}
	for _, t := range l.ranged(topics...) {
		b, err := l.binding(log.Partition{Topic: t.ID})
		if err != nil { // The topic has been dropped.
			continue
		}
		byName[b.Name] = t.ID
		for index := range t.Partitions {
			asked.Add(b.Name, index)
		}
	}
	if len(asked) > 0 {
		described, err := l.cluster.admin.DescribeProducers(ctx, asked)
		fault = err
		described.EachProducer(func(d kadm.DescribedProducer) {
			p := log.Partition{Topic: byName[d.Topic], Index: d.Partition}
			if d.CurrentTxnStartOffset >= 0 && !l.isProducer(d.ProducerID) {
				awaited[p] = max(awaited[p], d.CurrentTxnStartOffset)
			}
		})
	}
	if committed { // This comes second, so that a transaction which commits meanwhile is in one of the answers.
		fault = errors.Join(fault, l.awaitCommitted(ctx, topics, awaited))
	}
	before := len(awaited)
	maps.DeleteFunc(awaited, func(p log.Partition, offset int64) bool {
		ps, _, err := l.state(p)
		return err != nil || offset < ps.Ranged
	})
	return len(awaited) < before, fault
}

// awaitCommitted adds the last committed offsets to awaited, and waits briefly for them to reach the log. Such an offset may belong to an
// INSERT of this database, which must not hold up the windows that it closes.
func (l *Log) awaitCommitted(ctx context.Context, topics []log.TopicID, awaited map[log.Partition]int64) (fault error) {
	const patience = 3 * time.Second
	goals := map[log.Partition]int64{}
	for _, t := range l.ranged(topics...) {
		stable, err := l.listOffsets(ctx, t, l.cluster.admin.ListCommittedOffsets)
		fault = errors.Join(fault, err)
		maps.Copy(goals, stable)
		for p, end := range stable {
			if end > 0 {
				awaited[p] = max(awaited[p], end-1)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_ = l.awaitRanges(ctx, goals, withBacklog) // What takes longer is a backlog, and stays awaited.
	return fault
}
