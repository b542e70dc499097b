package external

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/log/record"
)

// What the cluster does not take is sent otherwise where that helps, and else refused: it does not end the log.
func TestUntaken(t *testing.T) {
	brokers := broker(t)
	in := &instance{t: t, brokers: brokers}
	admin := kadm.NewClient(stock(t, brokers))
	for name, config := range map[string]string{"small": "max.message.bytes=10000", "compacted": "cleanup.policy=compact"} {
		key, value, _ := strings.Cut(config, "=")
		_, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{key: &value}, name)
		must(t, err)
	}
	l := in.start(t)
	write := func(topic log.Topic, key []byte, records, bytes int) error {
		var b record.Builder
		for range records {
			b.Add(1, key, make([]byte, bytes))
		}
		batch, err := b.Build()
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = log.Commit(ctx, l, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
		return err
	}
	small := logtest.CreateTopic(t, l, "small", 1, map[string]string{"cleanup.policy": "delete"})
	compacted := logtest.CreateTopic(t, l, "compacted", 1, map[string]string{"cleanup.policy": "delete"})
	must(t, write(small, nil, 100, 1000))
	if err := write(small, nil, 1, 20_000); !errs.Is(err, errs.Limit) {
		t.Errorf("a record that is too large: %v", err)
	}
	if err := write(compacted, nil, 1, 1); !errs.Is(err, errs.Invalid) {
		t.Errorf("a record without a key: %v", err)
	}
	must(t, write(compacted, []byte("k"), 1, 1))
	must(t, write(small, nil, 1, 1))
	if got, err := l.Bounds(log.Partition{Topic: small.ID}); err != nil || got.End < 101 {
		t.Errorf("%+v, %v", got, err)
	}
}

// The memory of the newest entries is counted as what it is, not as what was submitted.
func TestTailBytes(t *testing.T) {
	l := &Log{opts: Options{TailBytes: 1000}}
	for i := range 100 {
		batches := []log.PartitionBatch{{Batch: make([]byte, 100)}}
		l.addTailLocked(&ordered{entry: &log.Entry{Position: position(uint64(i + 1)), Batches: batches}})
	}
	if n := len(l.mu.tail); n != 10 {
		t.Errorf("%d entries of 100 bytes are kept, want 10", n)
	}
}

// A broker closes the connection of a request above its socket.request.max.bytes, however often it is sent.
func TestAppendLargerThanARequest(t *testing.T) {
	in := &instance{t: t, brokers: broker(t)}
	l := in.start(t)
	const partitions = 12
	topic := logtest.CreateTopic(t, l, "wide", partitions, map[string]string{"cleanup.policy": "delete", "max.message.bytes": "16000000"})
	value := make([]byte, limit.KafkaRequest/10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	var a log.Append
	for i := range int32(partitions) {
		var b record.Builder
		b.Add(1, nil, value)
		batch, err := b.Build()
		must(t, err)
		a.Batches = append(a.Batches, log.PartitionBatch{Partition: log.Partition{Topic: topic.ID, Index: i}, Batch: batch})
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := log.Commit(ctx, l, a)
	must(t, err)
	for _, b := range a.Batches {
		if got, err := l.Bounds(b.Partition); err != nil || got.End == 0 {
			t.Errorf("partition %d: %+v, %v", b.Partition.Index, got, err)
		}
	}
}
