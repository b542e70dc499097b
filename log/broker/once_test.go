package broker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/segment"
)

// crashedAfterLargeBatches returns a copy of a running log's directory. Its last segment was begun after the checkpoint by a seal, which
// a replay does not repeat. The segment ends with bytes of a batch that never reached the journal.
func crashedAfterLargeBatches(t *testing.T) (opts Options, p log.Partition, values []string, last string) {
	dir := t.TempDir()
	b, _ := start(t, Options{Dir: dir, CleanInterval: time.Hour})
	p = log.Partition{Topic: logtest.CreateTopic(t, b, "t", 1, nil).ID}
	add := func(sizes ...int) {
		for _, size := range sizes {
			values = append(values, strings.Repeat(fmt.Sprint(len(values)), size))
			commit(t, b, log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.Batch(t, time.Now().UnixMilli(), values[len(values)-1])}}})
		}
	}
	add(600_000)
	err := b.Checkpoint(t.Context())
	err = cmp.Or(err, b.flusher.do(t.Context(), func() error { return nil }))
	add(600_000)
	err = cmp.Or(err, b.flusher.do(t.Context(), func() error { b.flusher.stores[p].Seal(); return nil }))
	add(1, 600_000, 1, 700_000)
	opts = Options{Dir: t.TempDir(), CleanInterval: time.Hour}.withDefaults()
	err = cmp.Or(err, b.flusher.do(t.Context(), func() error {
		_, err := b.flusher.stores[p].WriteAhead([]segment.Batch{{Bytes: []byte("never committed")}})
		return cmp.Or(err, os.CopyFS(opts.Dir, os.DirFS(dir)))
	}))
	if err != nil {
		t.Fatal(err)
	}
	return opts, p, values, segment.Paths(opts.segments(opts.directories(), p), segment.SegmentState{Base: 2})[0]
}

// filesWith counts the files below dir that contain a text.
func filesWith(t *testing.T, dir, text string) (n int) {
	files, err := vfs.Walk(vfs.Default, dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if data, _ := os.ReadFile(f.Path); bytes.Contains(data, []byte(text)) {
			n++
		}
	}
	return n
}

func TestLargeBatchIsWrittenOnce(t *testing.T) {
	opts, p, want, _ := crashedAfterLargeBatches(t)
	if n, faults := filesWith(t, opts.Dir, want[5]), check(t, opts); n != 1 || len(faults) > 0 {
		t.Fatalf("%d files have the batch: %v", n, faults)
	}
	unused, err := Open(opts) // a second crash, before any checkpoint
	if err != nil || unused.Close() != nil {
		t.Fatal(err)
	}
	b, _ := start(t, opts)
	if err := b.Sweep(t.Context()); err != nil || !slices.Equal(logtest.ReadAll(t, b, p), want) {
		t.Fatalf("other records are read: %v", err)
	}
	if n := filesWith(t, opts.Dir, want[5]); n != 1 {
		t.Errorf("%d files have the batch after the recovery", n)
	}
}

// An erasure rewrites only the files of a partition's store, so it would miss the records in any other file.
func TestRecoveryRemovesTheFilesOfPartitionsAfterTheSnapshot(t *testing.T) {
	dir := t.TempDir()
	b, _ := start(t, Options{Dir: dir, CleanInterval: time.Hour})
	p := log.Partition{Topic: logtest.CreateTopic(t, b, "t", 2, nil).ID}
	want := []string{"before the seal", "after the seal"}
	for _, value := range want {
		commit(t, b, log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.Batch(t, time.Now().UnixMilli(), value)}}})
		for b.durable.flushedTo() < b.End().Sequence {
			time.Sleep(time.Millisecond)
		}
		seal := func() error {
			b.flusher.stores[p].Seal()
			return nil
		}
		if err := b.flusher.do(t.Context(), seal); err != nil {
			t.Fatal(err)
		}
	}
	opts := Options{Dir: t.TempDir(), CleanInterval: time.Hour}.withDefaults()
	unreplayed := opts.segments(opts.directories(), log.Partition{Topic: p.Topic, Index: 1}).Dir
	err := b.flusher.do(t.Context(), func() error {
		if err := os.CopyFS(opts.Dir, os.DirFS(dir)); err != nil {
			return err
		}
		return os.CopyFS(unreplayed, os.DirFS(opts.segments(opts.directories(), p).Dir))
	})
	if err != nil {
		t.Fatal(err)
	}
	b, _ = start(t, opts)
	if err := b.Sweep(t.Context()); err != nil || !slices.Equal(logtest.ReadAll(t, b, p), want) {
		t.Fatalf("other records are read: %v", err)
	}
	if n := filesWith(t, opts.directories().partitions, want[1]); n != 1 {
		t.Errorf("%d files have the last record after the recovery", n)
	}
}

func TestRecoveryRemovesAnUncommittedBatch(t *testing.T) {
	opts, _, _, last := crashedAfterLargeBatches(t)
	first := filepath.Join(filepath.Dir(last), fmt.Sprintf("%020d.log", 0))
	head, _ := os.ReadFile(first)
	tail, _ := os.ReadFile(last)
	if err := os.WriteFile(first, append(head, tail...), 0o600); err != nil { // as without the seal
		t.Fatal(err)
	}
	b, _ := start(t, opts)
	if err := b.Sweep(t.Context()); err != nil || filesWith(t, opts.Dir, "never committed") > 0 {
		t.Errorf("its bytes are left: %v", err)
	}
}

func TestDamageOfABatchThatWasWrittenOnce(t *testing.T) {
	opts, _, _, last := crashedAfterLargeBatches(t)
	data, _ := os.ReadFile(last)
	data[1000] ^= 1
	for _, damaged := range [][]byte{data, data[:500]} {
		err := os.WriteFile(last, damaged, 0o600)
		if faults := check(t, opts); err != nil || !locates(faults, filepath.Base(last), 1000) {
			t.Errorf("%v: the check finds %v", err, faults)
		}
		if _, err := Open(opts); !errs.Is(err, errs.Corrupt) {
			t.Errorf("opening: %v", err)
		}
	}
}

// The journal of the single node has references when the node becomes a member.
func TestFoundAfterLargeBatches(t *testing.T) {
	opts, p, want, _ := crashedAfterLargeBatches(t)
	m := &testMember{dir: opts.Dir, address: "127.0.0.1:0"}
	c := &testCluster{t: t, members: []*testMember{m}}
	c.start(m)
	c.commit(p, want[5][:20_000])
	m.stop()
	c.start(m)
	defer c.stopAll()
	if !slices.Equal(logtest.ReadAll(t, m, p), append(want, want[5][:20_000])) {
		t.Error("the member has other records")
	}
}

// churn writes a topic that is compacted, purged, cut and dropped, until ctx ends. Other tests check the results of those calls.
func churn(ctx context.Context, t *testing.T, b *Broker, rounds *atomic.Int32) {
	for ctx.Err() == nil {
		topic := logtest.CreateTopic(t, b, logtest.NewTopicID().String(), 1, map[string]string{"cleanup.policy": "compact,delete", "min.cleanable.dirty.ratio": "0", "segment.ms": "2"})
		p := log.Partition{Topic: topic.ID}
		for i := range int64(40) {
			var batch record.Builder
			batch.Add(time.Now().UnixMilli(), []byte{byte(i % 3)}, make([]byte, 9000))
			built, _ := batch.Build()
			switch commit(t, b, oneBatch(topic, built)); i % 20 {
			case 5:
				_ = b.PurgeRecords(ctx, p, i, func(b record.Batch, _ log.Effect) ([]byte, error) {
					return record.Filter(b, new(record.Iterator), 0, func(r record.Record) bool { return r.Key[0] != 0 })
				})
			case 15:
				_, _ = b.DeleteRecords(ctx, p, -1)
			}
			if rounds.Add(1)%7 == 0 {
				b.requestCheckpoint()
			}
		}
		drop(t, b, topic)
	}
}

// No segment is replaced or removed while a recovery would read a batch from it.
func TestPowerCutsWhileSegmentsAreRemoved(t *testing.T) {
	fs, random := vfs.NewMem(), rand.New(rand.NewPCG(1, 2))
	opts := small(fs, "data")
	opts.CleanInterval = time.Millisecond
	b, _ := start(t, opts)
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	var rounds atomic.Int32
	for range 2 {
		writers.Go(func() { churn(ctx, t, b, &rounds) })
	}
	for cut := 0; (cut < 100 || rounds.Load() < 400) && !t.Failed(); cut++ {
		end := b.End()
		recovered, err := Open(small(fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * (cut % 3), RNG: random}), "data"))
		if err != nil || recovered.End().Less(end) || recovered.Close() != nil {
			t.Fatalf("cut %d after %v: %v", cut, end, err)
		}
		time.Sleep(time.Millisecond)
	}
}

// Earlier releases delete the segments that are newer than a snapshot which they can read.
func TestReferencesFollowAFence(t *testing.T) {
	opts, p, _, _ := crashedAfterLargeBatches(t)
	version := func(b *Broker) uint32 {
		data, _ := os.ReadFile(snapshotName(opts.FS, b.dirs.state, b.flusher.snapshotNumber))
		return binary.BigEndian.Uint32(data[8:])
	}
	b, stop := start(t, opts)
	if crashed := version(b); crashed != referenceVersion || stop() != nil || version(b) != snapshotVersion {
		t.Fatalf("the snapshot has version %d after the crash, and %d after a stop", crashed, version(b))
	}
	b, _ = start(t, opts)
	for want, value := range []string{strings.Repeat("a", 600_000), strings.Repeat("b", 600_000)} {
		commit(t, b, log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.Batch(t, time.Now().UnixMilli(), value)}}})
		if n := filesWith(t, b.dirs.journal, value); n != 1-want {
			t.Errorf("batch %d is in %d files of the journal", want, n)
		}
		eventually(t, "there is a fence", func() (fenced bool) {
			_ = b.flusher.runLocked(func() error { fenced = b.flusher.hasReferenceVersion; return nil })
			return fenced
		})
	}
}
