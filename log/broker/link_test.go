package broker

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// A copy of the linked files opens as the same log at the link's Position, although the original goes on and removes its files.
func TestLink(t *testing.T) {
	opts, _ := cleaning(t, t.TempDir())
	b, _ := start(t, opts)
	topic := logtest.CreateTopic(t, b, "t", 1, nil)
	p := log.Partition{Topic: topic.ID}
	for range 30 {
		commit(t, b, oneBatch(topic, logtest.Batch(t, 1, strings.Repeat("x", 5000))))
	}
	producer, err := b.InitTxn(t.Context(), "open", time.Minute, log.NoProducer)
	if err != nil {
		t.Fatal(err)
	}
	commit(t, b, log.Append{JoinTxn: true, Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.TxnBatch(t, producer, 0, "pending")}}})
	want := logtest.Entries(t, b, log.Position{})
	links := t.TempDir()
	linked, err := b.Link(t.Context(), links)
	if err != nil || linked.At != b.End() {
		t.Fatal(linked.At, err)
	}
	commit(t, b, oneBatch(topic, logtest.Batch(t, 1, "later")))
	drop(t, b, topic)
	if err := b.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the original's files are gone", func() bool { return filesOf(t, opts.Dir, topic) == 0 })
	opts.Dir = t.TempDir()
	for _, f := range linked.Files {
		data, err := os.ReadFile(f.Path)
		to := filepath.Join(opts.Dir, strings.TrimPrefix(f.Path, links))
		if err != nil || os.MkdirAll(filepath.Dir(to), 0o700) != nil || os.WriteFile(to, data[:f.Size], 0o600) != nil {
			t.Fatal(f, err)
		}
	}
	clone, stop := start(t, opts)
	if got := logtest.Entries(t, clone, log.Position{}); !reflect.DeepEqual(got, want) {
		t.Fatalf("the clone has %d appends, want %d, or other ones", len(got), len(want))
	}
	if _, _, err := clone.EndTxn(t.Context(), "open", producer, true, false); err != nil || clone.End().Epoch != 1 {
		t.Fatalf("the open transaction ends at %v: %v", clone.End(), err)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if faults := check(t, opts); len(faults) > 0 {
		t.Fatal(faults)
	}
}

// A hold keeps files but not starts, lasts over a restart, and ends at its bound.
func TestHolds(t *testing.T) {
	opts, now := cleaning(t, t.TempDir())
	released := make(chan log.Hold, 1)
	opts.Released = func(h log.Hold) { released <- h }
	b, stop := start(t, opts)
	topic := logtest.CreateTopic(t, b, "t", 1, map[string]string{"retention.ms": "1000"})
	for _, holder := range []string{log.HoldPrefix + "repo", log.TransientPrefix + "backup"} {
		if err := b.Pin(holder, b.End()); err != nil {
			t.Fatal(err)
		}
	}
	commit(t, b, oneBatch(topic, logtest.Batch(t, 1, "old")))
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	b, _ = start(t, opts)
	clean := func() {
		if err := b.cleaner.retentionPass(t.Context()); err != nil || b.Checkpoint(t.Context()) != nil {
			t.Fatal(err)
		}
	}
	now.Advance(defaultHoldLimit - time.Hour)
	clean()
	if holds := b.Holds(); len(holds) != 1 || holds[0].Repo != "repo" || holds[0].Bytes == 0 || startOf(t, b, topic) != 1 {
		t.Fatalf("%+v, the partition starts at %d", holds, startOf(t, b, topic))
	}
	if all := logtest.Entries(t, b, log.Position{}); len(all[1].Batches) != 1 {
		t.Fatal("the next backup would lack the record")
	}
	now.Advance(2 * time.Hour)
	clean()
	if h := <-released; h.Repo != "repo" || len(b.Holds()) > 0 || b.Size(log.Partition{Topic: topic.ID}) > 0 {
		t.Fatalf("%+v was released, %+v stay", h, b.Holds())
	}
}
