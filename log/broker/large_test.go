package broker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/log/record"
)

func numberedValue(t *testing.T, id int64, value string) []byte {
	t.Helper()
	var b record.Builder
	b.Producer(id, 0, 0)
	b.Add(1, nil, []byte(value))
	p, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// afterCut starts the log that a power cut leaves now.
func afterCut(t *testing.T, fs *pebblevfs.MemFS) *Broker {
	t.Helper()
	b, _ := start(t, small(fs.CrashClone(pebblevfs.CrashCloneCfg{}), "data"))
	return b
}

// An append that is over an entry's size only with what the log has of it already, a producer's retry, is there after a restart.
func TestLargeRetry(t *testing.T) {
	fs := vfs.NewMem()
	b, _ := start(t, small(fs, "data"))
	topic := logtest.CreateTopic(t, b, "a", 2, nil)
	size := b.journal.MaxPayload() * 2 / 3
	old := func() []byte { return numberedValue(t, 1, strings.Repeat("x", size)) }
	commit(t, b, oneBatch(topic, old()))
	commit(t, b, log.Append{Batches: []log.PartitionBatch{
		{Partition: log.Partition{Topic: topic.ID}, Batch: old()},
		{Partition: log.Partition{Topic: topic.ID, Index: 1}, Batch: numberedValue(t, 2, "new"+strings.Repeat("y", size))},
	}})
	last := commit(t, b, oneBatch(topic, logtest.Batch(t, 1, "after")))
	again := afterCut(t, fs)
	if again.End() != last.Position || len(logtest.ReadAll(t, again, log.Partition{Topic: topic.ID, Index: 1})) != 1 {
		t.Fatalf("the log ends at %v, want %v", again.End(), last.Position)
	}
}

// A record batch that fits an entry only without the events that begin its transaction.
func TestLargeBatchBeginsTransaction(t *testing.T) {
	fs := vfs.NewMem()
	b, _ := start(t, small(fs, "data"))
	topic := logtest.CreateTopic(t, b, "a", 1, nil)
	id := strings.Repeat("i", 1000)
	p, err := b.InitTxn(context.Background(), id, time.Minute, log.NoProducer)
	if err != nil {
		t.Fatal(err)
	}
	batch := logtest.TxnBatch(t, p, 0, strings.Repeat("x", maxBatchBytes(b.journal.MaxPayload())-200))
	commit(t, b, log.Append{JoinTxn: true, Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
	again := afterCut(t, fs)
	if _, _, err := again.EndTxn(context.Background(), id, p, true, false); err != nil {
		t.Fatal(err)
	}
	if got := logtest.Effects(t, again, log.Position{}); !strings.HasPrefix(got, "xxx") {
		t.Fatalf("%d bytes take effect", len(got))
	}
}

// The offsets that a transaction commits may be more than an entry holds: those of one request, and all together.
func TestLargeTransactionOffsets(t *testing.T) {
	fs := vfs.NewMem()
	b, _ := start(t, small(fs, "data"))
	logtest.CreateTopic(t, b, log.OffsetsTopic, 1, nil)
	ctx := context.Background()
	p, err := b.InitTxn(ctx, "a", time.Minute, log.NoProducer)
	if err != nil {
		t.Fatal(err)
	}
	var offsets []log.TxnOffset
	for i := range 10 {
		offsets = append(offsets, log.TxnOffset{Group: "g", Key: fmt.Appendf(nil, "k%d", i), Value: []byte(strings.Repeat("v", b.journal.MaxPayload()/8))})
	}
	if err := b.AddTxnOffsets(ctx, "a", p, true, offsets); err != nil {
		t.Fatal(err)
	}
	huge := []log.TxnOffset{{Group: "g", Key: []byte("k"), Value: make([]byte, maxTxnOffsets)}}
	if err := b.AddTxnOffsets(ctx, "a", p, true, huge); !errors.Is(err, log.ErrTooLarge) {
		t.Fatalf("offsets over the limit: %v", err)
	}
	b = afterCut(t, fs)
	_, committed, err := b.EndTxn(ctx, "a", p, true, false)
	if err != nil || len(committed) != len(offsets) {
		t.Fatalf("%d of %d offsets are committed: %v", len(committed), len(offsets), err)
	}
	offset := log.Partition{Topic: b.durable.mu.state.topics.Names[log.OffsetsTopic]}
	for _, o := range committed {
		if r, ok, err := record.At(ctx, b, offset, o.At); err != nil || !ok || string(r.Key) != string(o.Key) {
			t.Fatalf("%q at offset %d: %q, %v, %v", o.Key, o.At, r.Key, ok, err)
		}
	}
}

// However often a client names a partition, and however long its transactional id is: the journal has it once.
func TestJoiningIsSmall(t *testing.T) {
	dir := t.TempDir()
	b, stop := start(t, small(vfs.Default, dir))
	topic := logtest.CreateTopic(t, b, "a", 100, nil)
	id := strings.Repeat("i", maxTxnID)
	p, err := b.InitTxn(t.Context(), id, time.Minute, log.NoProducer)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.AddTxnPartitions(t.Context(), id, p, slices.Repeat([]log.Partition{{Topic: topic.ID}}, 10_000)); err != nil {
		t.Fatal(err)
	}
	var batches []log.PartitionBatch
	for i := range topic.Partitions {
		batches = append(batches, log.PartitionBatch{Partition: log.Partition{Topic: topic.ID, Index: i}, Batch: logtest.TxnBatch(t, p, 0, "x")})
	}
	commit(t, b, log.Append{JoinTxn: true, Batches: batches})
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	files, err := os.ReadDir(filepath.Join(dir, "journal"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if info, err := f.Info(); err != nil || info.Size() > int64(64*limit.KiB) {
			t.Fatalf("%s has %d bytes, %v", f.Name(), info.Size(), err)
		}
	}
}

// Checkpoints come, and journal files are given back, also where each append begins as many of them as lie between two checkpoints.
func TestCheckpointsBetweenLargeAppends(t *testing.T) {
	fs := vfs.NewMem()
	b, _ := start(t, small(fs, "data"))
	topic := logtest.CreateTopic(t, b, "a", 1, nil)
	half := logtest.Batch(t, 1, strings.Repeat("x", b.journal.MaxPayload()*7/8)) // two in a file
	write := func(files int) {
		var batches []log.PartitionBatch
		for range 2 * files {
			batches = append(batches, log.PartitionBatch{Partition: log.Partition{Topic: topic.ID}, Batch: slices.Clone(half)})
		}
		commit(t, b, log.Append{Batches: batches})
	}
	write(1)
	for range 10 {
		write(checkpointFiles)
	}
	eventually(t, "journal files are given back", func() bool {
		files, err := fs.List(fs.PathJoin("data", "journal"))
		if err != nil {
			t.Fatal(err)
		}
		return len(files) <= 4*checkpointFiles
	})
}

// A checkpoint comes when a restart would have enough to do: for many small appends long before journal files are full, and for less
// once the log is quiet.
func TestCheckpointsByWork(t *testing.T) {
	fs := vfs.NewMem()
	b, _ := start(t, small(fs, "data"))
	topic := logtest.CreateTopic(t, b, "a", 1, nil)
	saved := func() int {
		names, err := fs.List(fs.PathJoin("data", "state"))
		if err != nil {
			t.Fatal(err)
		}
		return len(names)
	}
	write := func(work int64) {
		for begin := b.replayBacklog.Load(); b.replayBacklog.Load()-begin < work; {
			commit(t, b, oneBatch(topic, logtest.Batch(t, 1, "x")))
		}
	}
	file := int64(b.opts.JournalFileSize)
	write(file)
	if saved() != 0 {
		t.Fatal("a checkpoint after little work")
	}
	settle(t, b)
	settle(t, b) // nothing has come since
	if saved() != 1 || b.replayBacklog.Load() != 0 {
		t.Fatalf("%d snapshots, %d bytes of work, of a quiet log", saved(), b.replayBacklog.Load())
	}
	name := snapshotName(fs, fs.PathJoin("data", "state"), 1)
	write(checkpointFiles*file - 1<<10)
	eventually(t, "a busy log makes a checkpoint", func() bool {
		commit(t, b, oneBatch(topic, logtest.Batch(t, 1, "x")))
		_, err := fs.Stat(name)
		return err != nil
	})
	if files := b.journal.End().File; files > checkpointFiles/2 {
		t.Errorf("it took %d journal files", files)
	}
}

// An append that is divided between entries keeps the offsets of the records that an admission hook has removed.
func TestLargeSparseAppendKeepsItsOffsets(t *testing.T) {
	fs := vfs.NewMem()
	b, _ := start(t, small(fs, "data"))
	topic := logtest.CreateTopic(t, b, "a", 1, nil)
	whole, _, err := record.Parse(logtest.Batch(t, 1, "removed", strings.Repeat("x", b.journal.MaxPayload()*2/3)))
	if err != nil {
		t.Fatal(err)
	}
	sparse, err := record.Filter(whole, new(record.Iterator), 0, func(r record.Record) bool { return string(r.Value) != "removed" })
	if err != nil {
		t.Fatal(err)
	}
	large := oneBatch(topic, slices.Concat(sparse, sparse))
	large.Sparse = true
	commit(t, b, large)
	for _, l := range []*Broker{b, afterCut(t, fs)} {
		next := commit(t, l, oneBatch(topic, logtest.Batch(t, 1, "after")))
		if got := next.Offsets[0]; got != 4 {
			t.Errorf("the next record has offset %d, want 4", got)
		}
	}
}
