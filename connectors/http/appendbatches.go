package http

import (
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// batches groups the records of an append by partition. The slices have an element for each batch.
type batches struct {
	partitions []log.Partition
	topics     []*log.Topic
	builders   []*record.Builder
	last       map[log.Partition]int         // the index of the partition's last batch
	lastEvent  map[log.TopicID]log.Partition // of keyed streams
}

// add puts a record into its partition's batch, and notes its place in r.
func (b *batches) add(r *placedRecord) {
	if b.last == nil {
		b.last, b.lastEvent = map[log.Partition]int{}, map[log.TopicID]log.Partition{}
	}
	p := log.Partition{Topic: r.target.Topic.ID, Index: r.partition}
	i, known := b.last[p]
	if rel := r.target.Relation; rel != nil && rel.Events != nil { // batches take effect in their order: see ingest.Encoder.EventsInOrder
		known = b.lastEvent[p.Topic] == p
		b.lastEvent[p.Topic] = p
	}
	if !known {
		i = len(b.builders)
		b.last[p], b.partitions, b.topics, b.builders = i, append(b.partitions, p), append(b.topics, &r.target.Topic), append(b.builders, &record.Builder{})
	}
	r.batch, r.index = i, int64(b.builders[i].Count())
	b.builders[i].Add(r.Timestamp, r.Key, r.Value, r.Headers...)
}

func (b *batches) build() (built []log.PartitionBatch, _ error) {
	for i, p := range b.partitions {
		data, err := b.builders[i].Build()
		if err != nil {
			return nil, err
		}
		built = append(built, log.PartitionBatch{Partition: p, Batch: data})
	}
	return built, nil
}
