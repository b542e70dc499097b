package external

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// errSilent is the fault of a request that a broker has not answered in time.
var errSilent = errors.New("the broker does not answer")

// The isolation levels of a fetch, as values of the parameter committed.
const (
	readCommitted   = true
	readUncommitted = false
)

// brokers is the client that carries a fetch.
type brokers = *kgo.Client

// ask is one partition of a fetch.
type ask struct {
	topic     binding
	partition int32
	offset    int64
	maxBytes  int32
}

// fetched is what one fetch of a partition returns.
type fetched struct {
	data       []byte // record batches; the last one may be cut short
	start, end int64  // the first offset kept, the high watermark
	// diverged is the offset from which the broker has lost records that were read earlier, as after an unclean election; -1: none.
	diverged int64
	aborted  []kmsg.FetchResponseTopicPartitionAbortedTransaction
	err      error
}

// fetch reads partitions of one broker, waiting up to wait for something to be there. It answers in the order of asks.
func (c *cluster) fetch(ctx context.Context, via brokers, broker int32, asks []ask, committed bool, wait time.Duration) ([]fetched, error) {
	return c.fetchAfter(ctx, via, broker, asks, nil, committed, wait)
}

// fetchAfter is fetch with the leader epoch of the batch before each offset, or -1. A broker uses it to report that it has lost records that were
// read.
func (c *cluster) fetchAfter(ctx context.Context, via brokers, broker int32, asks []ask, epochs []int32, committed bool, wait time.Duration) ([]fetched, error) {
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(wait.Milliseconds()), 1, responseBytes
	if committed {
		req.IsolationLevel = 1
	}
	type key struct {
		id log.TopicID
		place
	}
	out, asked, topics := make([]fetched, len(asks)), map[key]int{}, map[binding]int{}
	for i, a := range asks {
		out[i].err = errSilent // This stays if the response omits the partition.
		k := key{place: place{a.topic.Name, a.partition}}
		var err error
		if c.byID {
			k.id, k.topic = a.topic.Cluster, ""
			if k.id.IsZero() {
				k.id, err = c.idOf(ctx, a.topic.Name)
			}
		}
		if err != nil {
			out[i].err = err
			continue
		}
		if _, ok := topics[a.topic]; !ok {
			topics[a.topic], req.Topics = len(req.Topics), append(req.Topics, kmsg.FetchRequestTopic{Topic: k.topic, TopicID: k.id})
		}
		p, t := kmsg.NewFetchRequestTopicPartition(), &req.Topics[topics[a.topic]]
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = a.partition, a.offset, a.maxBytes
		if epochs != nil {
			p.LastFetchedEpoch = epochs[i]
		}
		t.Partitions, asked[k] = append(t.Partitions, p), i
	}
	timed, cancel := context.WithTimeout(ctx, wait+answerTime)
	defer cancel()
	resp, err := req.RequestWith(timed, via.Broker(int(broker)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil && timed.Err() != nil && ctx.Err() == nil {
		err = errSilent
	}
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			i, ok := asked[key{t.TopicID, place{t.Topic, p.Partition}}]
			if !ok {
				continue
			}
			out[i] = fetched{data: p.RecordBatches, start: p.LogStartOffset, end: p.HighWatermark, diverged: p.DivergingEpoch.EndOffset, aborted: p.AbortedTransactions,
				err: kerr.ErrorForCode(p.ErrorCode)}
			if errors.Is(out[i].err, kerr.OffsetOutOfRange) { // such an answer does not say where the partition is
				starts, ends, err := c.offsets(ctx, asks[i].topic.Name)
				out[i].start, out[i].end = starts[p.Partition], ends[p.Partition]
				if err != nil {
					out[i].err = err
				}
			}
		}
	}
	return out, nil
}

// idOf returns the cluster's id of the topic that has a name now.
func (c *cluster) idOf(ctx context.Context, name string) (log.TopicID, error) {
	all, err := c.metadata(ctx, name)
	if err == nil {
		err = all[name].err
	}
	return all[name].id, err
}

// offsets returns where the partitions of a topic begin and end.
func (c *cluster) offsets(ctx context.Context, topic string) (starts, ends map[int32]int64, err error) {
	starts, ends = map[int32]int64{}, map[int32]int64{}
	first, err := c.admin.ListStartOffsets(ctx, topic)
	if err != nil {
		return nil, nil, err
	}
	last, err := c.admin.ListEndOffsets(ctx, topic)
	if err == nil && len(last[topic]) == 0 {
		err = kerr.UnknownTopicOrPartition
	}
	for p, o := range last[topic] {
		starts[p], ends[p] = first[topic][p].Offset, o.Offset
	}
	return starts, ends, errors.Join(err, first.Error(), last.Error())
}

// fetchOne reads one partition once. The partition's fault is the error.
func (c *cluster) fetchOne(ctx context.Context, a ask, committed bool) (fetched, error) {
	broker, err := c.leader(ctx, place{a.topic.Name, a.partition})
	if err != nil {
		return fetched{}, err
	}
	all, err := c.fetch(ctx, c.client, broker, []ask{a}, committed, 0)
	if err != nil {
		return fetched{}, err
	}
	return all[0], all[0].err
}

// each visits the batches that a partition still has from one offset to before another.
func (c *cluster) each(ctx context.Context, topic binding, partition int32, from, to int64, visit func(record.Batch)) error {
	for from < to {
		var got fetched
		var batches []record.Batch
		err := c.retry(ctx, func() (err error) {
			if got, err = c.fetchOne(ctx, ask{topic, partition, from, fetchBytes}, readUncommitted); err != nil {
				return err
			}
			if batches, err = wholeBatches(got.data); err == nil && len(batches) == 0 && got.end < to {
				return kerr.OffsetNotAvailable // a new leader's high watermark may lag
			}
			return err
		})
		switch {
		case errors.Is(err, kerr.OffsetOutOfRange) && got.start > from:
			from = got.start
			continue
		case err != nil || len(batches) == 0:
			return err
		}
		for _, b := range batches {
			from = b.LastOffset() + 1
			if b.BaseOffset < to {
				visit(b)
			}
		}
	}
	return nil
}
