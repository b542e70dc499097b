package broker

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// The pieces of a bulk take effect together, with what comes with its end: a topic and its records. One that the program's end has cut
// off never does, and holds nobody up.
func TestBulk(t *testing.T) {
	ctx := context.Background()
	fs := vfs.NewMem()
	b, stop := start(t, small(fs, "data"))
	topic := logtest.CreateTopic(t, b, "t", 2, nil)
	from := b.End()
	write := func(k log.Bulk, name string) {
		t.Helper()
		for i := range 50 {
			var pieces []log.PartitionBatch
			for p := range int32(2) {
				pieces = append(pieces, log.PartitionBatch{Partition: log.Partition{Topic: topic.ID, Index: p}, Batch: logtest.Batch(t, 1, fmt.Sprint(name, i, ".", p))})
			}
			if err := k.Write(ctx, pieces); err != nil {
				t.Fatal(err)
			}
		}
		if err := k.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	begin := func() log.Bulk {
		k, err := b.BeginBulk(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	one, two, cut := begin(), begin(), begin()
	write(one, "a")
	write(two, "b")
	write(cut, "c")
	if err := two.Abort(ctx); err != nil {
		t.Fatal(err)
	}
	if got := logtest.Effects(t, b, from); got != "" {
		t.Fatalf("before the end: %s", got)
	}
	made := log.TopicRecord{ID: logtest.NewTopicID().String(), Name: "made", Partitions: 1}
	ticket, err := one.Commit(log.Append{Txn: 42, Batches: []log.PartitionBatch{logtest.Catalog(t, made)}})
	if err != nil {
		t.Fatal(err)
	}
	if err := ticket.Wait(ctx); err != nil {
		t.Fatal(err)
	}
	check := func() {
		t.Helper()
		got := logtest.Effects(t, b, from)
		if strings.Count(got, "a") != 100 || strings.ContainsAny(got, "bc") || strings.Count(got, "\n") != 1 {
			t.Fatalf("effects: %s", got)
		}
		if _, ok := b.Topic("made"); !ok {
			t.Fatal("the topic that came with the end is not there")
		}
		for _, e := range logtest.Entries(t, b, from) {
			if len(e.Commits) > 0 && e.Txn != 42 {
				t.Fatalf("the end has transaction %d", e.Txn)
			}
		}
	}
	check()
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	b, _ = start(t, small(fs, "data"))
	check()
	p := log.Partition{Topic: topic.ID}
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		bounds, err := b.Bounds(p)
		if err != nil {
			t.Fatal(err)
		}
		if bounds.Stable == bounds.End {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("readers of committed records still wait: %+v", bounds)
		}
	}
}

// A bulk is known by its producer id, also if an earlier release has stored another one for its transactional id. No client gets such an id,
// not even from a restored log.
func TestOnlyBulksAreWithheld(t *testing.T) {
	ctx := context.Background()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	b, _ := start(t, small(vfs.NewMem(), "data"))
	p := log.Partition{Topic: logtest.CreateTopic(t, b, "t", 1, nil).ID}
	_, err := b.transact(ctx, func(_ *state, now int64) ([]log.PartitionBatch, []event, error) {
		return nil, []event{txnChanged{txnHeader{id: bulkPrefix + "0", producer: log.TxnProducer{ID: 7}, status: log.TxnEmpty, updated: now}}}, nil
	})
	must(err)
	k, err := b.BeginBulk(ctx)
	must(err)
	must(k.Write(ctx, []log.PartitionBatch{{Partition: p, Batch: logtest.Batch(t, 1, "a")}}))
	must(k.Flush(ctx))
	if bounds, err := b.Bounds(p); err != nil || bounds.End != 1 || bounds.Visible() != 0 {
		t.Fatalf("%+v, %v", bounds, err)
	}

	opts := small(vfs.NewMem(), "copy")
	_, err = Restore(ctx, opts, sequenceOf(logtest.Entries(t, b, log.Position{})))
	must(err)
	restored, _ := start(t, opts)
	if id, err := restored.NextProducerID(ctx); err != nil || log.IsBulkProducer(id) {
		t.Errorf("a client gets the producer id %d: %v", id, err)
	}
	if bounds, err := restored.Bounds(p); err != nil || bounds.Visible() != 1 {
		t.Errorf("the restored log waits for an aborted bulk: %+v, %v", bounds, err)
	}
}
