package publish

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// batchBytes is the size at which a record batch ends. It is well below what Kafka's consumers fetch from a partition at once.
const batchBytes = 64 << 10

// output gathers the records of one append.
type output struct {
	now     int64 // Unix milliseconds
	batches map[log.Partition][]*record.Builder
	size    int // of the records
}

func newOutput() *output {
	return &output{now: time.Now().UnixMilli(), batches: map[log.Partition][]*record.Builder{}}
}

func (o *output) add(p log.Partition, key, value []byte, headers ...record.Header) {
	o.addAt(p, o.now, key, value, headers...)
}

func (o *output) addAt(p log.Partition, timestamp int64, key, value []byte, headers ...record.Header) {
	list, size := o.batches[p], recordSize(key, value, headers)
	o.size += size
	if len(list) == 0 || list[len(list)-1].Size()+size > batchBytes {
		list = append(list, &record.Builder{})
		o.batches[p] = list
	}
	list[len(list)-1].Add(timestamp, key, value, headers...)
}

func recordSize(key, value []byte, headers []record.Header) int {
	size := len(key) + len(value)
	for _, h := range headers {
		size += len(h.Key) + len(h.Value)
	}
	return size
}

func (o *output) build() (out []log.PartitionBatch, _ error) {
	for p, list := range o.batches {
		all := log.PartitionBatch{Partition: p}
		for _, b := range list {
			one, err := b.Build()
			if err != nil {
				return nil, err
			}
			all.Batch = append(all.Batch, one...)
		}
		out = append(out, all)
	}
	return out, nil
}

func findTopic(l log.Log, name string) (log.Topic, error) {
	t, ok := l.Topic(name)
	if !ok {
		return t, errs.New(errs.NotFound, "topic %q does not exist", name)
	}
	return t, nil
}

// readRecords calls fn for the committed records of a topic's first partition from an offset on, and returns the offset after them.
func readRecords(ctx context.Context, l log.Log, topic log.TopicID, from int64, fn func(record.Record) error) (int64, error) {
	return record.EachCommitted(ctx, l, log.Partition{Topic: topic}, from, fn)
}
