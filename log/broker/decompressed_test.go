package broker

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/log/record"
)

func passThrough(_ context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
	return submit(a)
}

// produceCompressed produces two records of about size bytes, and returns their batch as a reader at the end of the log gets it.
func produceCompressed(t *testing.T, b *Broker, topic log.Topic, codec record.Codec, size int) log.PartitionBatch {
	t.Helper()
	builder := record.Builder{Codec: codec}
	builder.Add(7, []byte("k"), bytes.Repeat([]byte("v"), size), record.Header{Key: []byte("h")})
	builder.Add(5, nil, nil)
	batch, err := builder.Build()
	if err != nil {
		t.Fatal(err)
	}
	record.SetMaxTimestamp(batch, 1) // Produce corrects it.
	before := b.End()
	if _, err := b.Produce(t.Context(), oneBatch(topic, batch)); err != nil {
		t.Fatal(err)
	}
	entries, err := b.ReadFrom(t.Context(), before, 0)
	if err != nil {
		t.Fatal(err)
	}
	return entries[0].Batches[0]
}

func printRecords(t *testing.T, batch []byte) (records []string, codec record.Codec) {
	t.Helper()
	header, _, err := record.Parse(batch)
	if err == nil {
		err = new(record.Iterator).Each(batch, func(_ int32, r record.Record) error {
			records = append(records, fmt.Sprint(header.LeaderEpoch, header.MaxTimestamp, r))
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return records, header.Codec()
}

// The reader of a relation's topic need not decompress a batch again, and gets the offsets, times and records that a replay will get.
func TestBatchIsDecompressedOnce(t *testing.T) {
	b, _ := start(t, Options{FS: vfs.NewMem(), Dir: "data", CleanInterval: time.Hour})
	for i, config := range []map[string]string{nil, {"message.timestamp.type": "LogAppendTime"}, {"compression.type": "snappy"}, {"compression.type": "uncompressed"}} {
		topic := logtest.CreateTopic(t, b, fmt.Sprint("t", i), 1, config)
		if produceCompressed(t, b, topic, record.Zstd, 100).Decompressed != nil {
			t.Error("a topic without a hook keeps its decompressed records")
		}
		b.Admit(topic.ID, passThrough)
		for _, codec := range []record.Codec{record.Gzip, record.Snappy, record.LZ4, record.Zstd} {
			pb := produceCompressed(t, b, topic, codec, 100)
			want, _ := printRecords(t, pb.Batch)
			if got, codec := printRecords(t, pb.Readable()); codec != record.None || !slices.Equal(got, want) {
				t.Errorf("%v: the reader gets %v in %v, want %v", config, got, codec, want)
			}
		}
	}
}

func TestBatchThatAHookReplacesIsReadAsStored(t *testing.T) {
	b, _ := start(t, Options{FS: vfs.NewMem(), Dir: "data", CleanInterval: time.Hour})
	topic := logtest.CreateTopic(t, b, "t", 1, nil)
	b.Admit(topic.ID, func(_ context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		a.Batches[0].Batch = logtest.Batch(t, 1, "replaced")
		return submit(a)
	})
	if pb := produceCompressed(t, b, topic, record.Zstd, 100); !strings.Contains(string(pb.Readable()), "replaced") {
		t.Error("the reader gets the client's records")
	}
}

func TestDecompressedBatchesAreBounded(t *testing.T) {
	isDecoded := func(log.TopicID) bool { return true }
	b, _ := start(t, Options{FS: vfs.NewMem(), Dir: "data", CleanInterval: time.Hour, TailBytes: limit.MiB, IsDecoded: isDecoded})
	topic := logtest.CreateTopic(t, b, "t", 1, nil)
	if produceCompressed(t, b, topic, record.Zstd, 300_000).Decompressed != nil {
		t.Error("a batch that is larger than the cache is kept")
	}
	for i := range 30 {
		if produceCompressed(t, b, topic, record.Zstd, 100_000).Decompressed == nil {
			t.Fatalf("batch %d is not kept", i)
		}
	}
	eventually(t, "the budget is free", func() bool { return b.budget.usedBytes() == 0 })
	b.durable.mu.RLock()
	if n := len(b.durable.mu.tail); n != 2 {
		t.Errorf("the cache of 256 KiB has %d batches of 100,000 bytes", n)
	}
	b.durable.mu.RUnlock()
	if _, err := b.ReadFrom(t.Context(), log.Position{}, 1); err != nil {
		t.Fatal(err)
	}
	if produceCompressed(t, b, topic, record.Zstd, 100).Decompressed != nil {
		t.Error("a batch is kept for a reader that is too far behind to get it")
	}
}
