package simulation

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log/record"
)

// consumer adds up the records of a topic by their id, as a client with isolation.level=read_committed gets them.
type consumer struct {
	rows map[string]row
	// open has the batches of each producer's transaction. They take effect at its marker.
	open map[int64][]record.Batch
	// rejected are the offsets of the records to skip, in a topic with one partition.
	rejected []string
}

// consume returns the rows of a topic. It fails with kerr.OffsetOutOfRange if the topic has lost its beginning.
func (c client) consume(s *server, topic string, partitions int, rejected ...string) ([]row, error) {
	p, err := c.openProducer(s)
	if err != nil {
		return nil, err
	}
	defer p.close()
	sum := &consumer{rows: map[string]row{}, rejected: rejected}
	for index := range partitions {
		if err := sum.readPartition(p, partition{topic, index}); err != nil {
			return nil, err
		}
	}
	return slices.Collect(maps.Values(sum.rows)), nil
}

func (c *consumer) readPartition(p *producer, from partition) error {
	const readCommitted, fetchBytes = 1, 4 << 10
	c.open = map[int64][]record.Batch{}
	for offset := int64(0); ; {
		wanted := kmsg.FetchRequestTopicPartition{Partition: int32(from.index), FetchOffset: offset, PartitionMaxBytes: fetchBytes}
		response, err := call[*kmsg.FetchResponse](p, &kmsg.FetchRequest{ReplicaID: -1, MaxBytes: fetchBytes, IsolationLevel: readCommitted,
			Topics: []kmsg.FetchRequestTopic{{Topic: from.topic, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}}, 6)
		if err != nil {
			return err
		}
		fetched := &response.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(fetched.ErrorCode); err != nil {
			return err
		}
		if len(fetched.RecordBatches) == 0 {
			return c.apply(slices.Concat(slices.Collect(maps.Values(c.open))...)...) // A client delivers them without a marker too.
		}
		if offset, err = c.take(fetched); err != nil {
			return err
		}
	}
}

// take reads one response, and returns the next offset.
func (c *consumer) take(fetched *kmsg.FetchResponseTopicPartition) (next int64, _ error) {
	aborted := fetched.AbortedTransactions
	for b, err := range record.Batches(fetched.RecordBatches) {
		hasBegun := func(t kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			return t.ProducerID == b.ProducerID && t.FirstOffset <= b.LastOffset()
		}
		switch {
		case err != nil && next > 0: // A response may end within a batch.
			return next, nil
		case err != nil:
		case b.Control():
			aborted = slices.DeleteFunc(aborted, hasBegun)
			err = c.apply(c.open[b.ProducerID]...)
			delete(c.open, b.ProducerID)
		case !b.Transactional():
			err = c.apply(b)
		case !slices.ContainsFunc(aborted, hasBegun):
			c.open[b.ProducerID] = append(c.open[b.ProducerID], b)
		}
		if err != nil {
			return 0, err
		}
		next = b.LastOffset() + 1
	}
	return next, nil
}

func (c *consumer) apply(batches ...record.Batch) error {
	var records record.Iterator
	for _, b := range batches {
		if err := records.Each(b.Bytes, c.applyRecord); err != nil {
			return err
		}
	}
	return nil
}

func (c *consumer) applyRecord(_ int32, one record.Record) error {
	if slices.Contains(c.rejected, strconv.FormatInt(one.Offset, 10)) {
		return nil
	}
	if one.Value == nil {
		delete(c.rows, strings.Trim(string(one.Key), `{"id:}`)) // A key is a number, or an object with that number.
		return nil
	}
	var r row
	err := json.Unmarshal(one.Value, &r)
	if r["id"] != "no number" {
		c.rows[r["id"]] = r
	}
	return err
}

// checkTopics compares what consumers get with the model. They may have to wait for the timeout of an abandoned transaction.
func (r *run) checkTopics(at *server, worlds []*world) error {
	for topic, partitions := range map[string]int{"accounts": 1, "visits": 1, "clicks": r.source.partitions} {
		err := eventually(func() error {
			got, err := r.client.consume(at, topic, partitions)
			if errors.Is(err, kerr.OffsetOutOfRange) && r.mayHaveLostRecords() {
				return nil
			}
			if err == nil {
				_, err = narrow(worlds, topic, got)
			}
			return err
		})
		if err != nil {
			return violation("consumers get the committed records", "%s: %v", topic, err)
		}
	}
	if err := eventually(func() error { return r.compareItems(at) }); err != nil {
		return violation("a table's topic has its cascades", "%v", err)
	}
	return nil
}

// compareItems compares the keys that a consumer of the topic of items has with the table's.
func (r *run) compareItems(at *server) error {
	found, err := r.client.rows(at, `SELECT (SELECT coalesce(string_agg(id::text, ' ' ORDER BY id::text), '') FROM items) AS ids,
		(SELECT coalesce(string_agg(_offset::text, ' '), '') FROM items__rejected) AS rejected`)
	if err != nil {
		return err
	}
	consumed, err := r.client.consume(at, "items", 1, strings.Fields(found[0]["rejected"])...)
	if errors.Is(err, kerr.OffsetOutOfRange) && r.mayHaveLostRecords() {
		return nil
	}
	var ids []string
	for _, item := range consumed {
		ids = append(ids, item["id"])
	}
	slices.Sort(ids)
	if got := strings.Join(ids, " "); err == nil && got != found[0]["ids"] {
		return fmt.Errorf("the topic has the items %q, and the table %q", got, found[0]["ids"])
	}
	return err
}

// mayHaveLostRecords reports whether a retention may have removed the beginning of a topic.
func (r *run) mayHaveLostRecords() bool {
	return r.setup.has("short-log") || time.Since(r.trace.began) > topicRetention
}

// compact lets the cleaner compact the topic of a table from now on, and checks what its first round leaves.
func (r *run) compact(Operation) error {
	if err := r.settle(); err != nil {
		return err
	}
	p, err := r.client.openProducer(r.leader())
	if err != nil {
		return r.judge("connecting", err)
	}
	defer p.close()
	topic := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "accounts"}
	for name, value := range map[string]string{"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0"} {
		topic.Configs = append(topic.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	response, err := call[*kmsg.IncrementalAlterConfigsResponse](p, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{topic}}, 0)
	if err == nil {
		err = kerr.ErrorForCode(response.Resources[0].ErrorCode)
	}
	if err != nil {
		return r.judge("setting cleanup.policy", err)
	}
	time.Sleep(50 * time.Second) // The cleaner waits for a checkpoint.
	return r.checkTopics(r.leader(), r.model.worlds)
}

// redeclare drops a stream, and declares it again over its topic.
func (r *run) redeclare(Operation) error {
	if err := r.settle(); err != nil || r.mayHaveLostRecords() {
		return err
	}
	if err := r.exec("DROP TABLE visits"); err != nil {
		return err
	}
	return r.exec(createVisits)
}
