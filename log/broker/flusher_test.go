package broker

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// A checkpoint holds what was durable when it was cut, however much is durable when the flusher comes to it: what follows is
// replayed from the journal, and must not be in the files already.
func TestCheckpointHoldsItsCut(t *testing.T) {
	fs := vfs.NewMem()
	opts := small(fs, "data")
	b, stop := start(t, opts)
	p := log.Partition{Topic: logtest.CreateTopic(t, b, "t", 1, nil).ID}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	b, err := Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	w := &localWriter{broker: b}
	for i := range 2 {
		if _, err := b.Submit(context.Background(), log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.Batch(t, 1, "v")}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.write(b.sequencer.take()); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			b.flusher.queueCheckpoint(b.freezeCheckpoint())
		}
	}
	if err := b.flusher.step(); err != nil {
		t.Fatal(err)
	}
	opts.FS = fs.CrashClone(vfs.CrashCloneCfg{})
	b, _ = start(t, opts)
	if bounds, err := b.Bounds(p); err != nil || bounds.End != 2 {
		t.Fatalf("%+v, %v", bounds, err)
	}
}

// A checkpoint that the cleaner asks for, so that files can go, does not wait until nobody writes.
func TestCheckpointUnderLoad(t *testing.T) {
	fs := vfs.NewMem()
	opts := small(vfs.WithErrors(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, ".journal") {
			time.Sleep(time.Millisecond) // others come meanwhile
		}
		return nil
	})), "data")
	opts.JournalFileSize = 256 * limit.MiB
	b, _ := start(t, opts)
	topic := logtest.CreateTopic(t, b, "t", 1, nil)
	ctx, cancel := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for range 32 {
		writers.Go(func() {
			for ctx.Err() == nil {
				_, _ = log.Commit(ctx, b, oneBatch(topic, logtest.Batch(t, 1, "v")))
			}
		})
	}
	time.Sleep(50 * time.Millisecond)
	for n := range 20 {
		b.requestCheckpoint()
		for deadline := time.Now().Add(5 * time.Second); b.checkpointRequested.Load(); time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("checkpoint %d is not begun", n)
			}
		}
	}
}

// While the disk writes segments for a checkpoint that the cleaner has asked for, what comes is flushed: producers wait for nothing.
func TestFlushesWhileSegmentsAreWritten(t *testing.T) {
	writing, flushed := make(chan struct{}), make(chan struct{})
	var once sync.Once
	b, _ := start(t, Options{Dir: "data", CleanInterval: time.Hour, FS: vfs.WithErrors(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncTo {
			once.Do(func() {
				close(writing)
				<-flushed
			})
		}
		return nil
	}))})
	defer close(flushed)
	topic := logtest.CreateTopic(t, b, "t", 1, nil)
	write := func(value string) {
		t.Helper()
		commit(t, b, oneBatch(topic, logtest.Batch(t, 1, value)))
		eventually(t, "it is flushed", func() bool { return b.durable.flushedTo() == b.durable.end().Sequence })
	}
	write(strings.Repeat("x", 3<<20))
	b.requestCheckpoint()
	<-writing
	write("meanwhile")
}

// After a burst the disk gets the segments in pieces without a checkpoint, also while small writes go on.
func TestSegmentsAreWrittenInALull(t *testing.T) {
	var pieces atomic.Int32
	b, _ := start(t, Options{Dir: "data", minDirectWriteBytes: 1 << 30, CleanInterval: time.Hour, FS: vfs.WithErrors(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncTo {
			pieces.Add(1)
		}
		return nil
	}))})
	topic := logtest.CreateTopic(t, b, "t", 1, nil)
	for range 8 {
		commit(t, b, oneBatch(topic, logtest.Batch(t, 1, strings.Repeat("x", 3<<20))))
	}
	eventually(t, "the segments are written", func() bool {
		commit(t, b, oneBatch(topic, logtest.Batch(t, 1, "small")))
		return pieces.Load() >= 8
	})
}

// What is given up goes beside what is flushed: a terabyte takes minutes.
func TestFlushesWhileFilesAreRemoved(t *testing.T) {
	for name, giveUp := range map[string]func(*testing.T, *Broker, log.Topic){
		"dropped": func(t *testing.T, b *Broker, topic log.Topic) { drop(t, b, topic) },
		"deleted": func(t *testing.T, b *Broker, topic log.Topic) {
			if _, err := b.DeleteRecords(t.Context(), log.Partition{Topic: topic.ID}, -1); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			removing, flushed := make(chan struct{}), make(chan struct{})
			var once sync.Once
			b, _ := start(t, small(vfs.WithErrors(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if (op.Kind == errorfs.OpRemove || op.Kind == errorfs.OpRemoveAll) && strings.Contains(op.Path, "/partitions/") {
					once.Do(func() {
						close(removing)
						<-flushed
					})
				}
				return nil
			})), "data"))
			defer close(flushed)
			old, other := logtest.CreateTopic(t, b, "old", 1, nil), logtest.CreateTopic(t, b, "other", 1, nil)
			write := func(topic log.Topic) {
				t.Helper()
				commit(t, b, oneBatch(topic, logtest.Batch(t, 1, "v")))
				eventually(t, "it is flushed", func() bool { return b.durable.flushedTo() == b.durable.end().Sequence })
			}
			write(old)
			giveUp(t, b, old)
			b.requestCheckpoint()
			<-removing
			write(other)
		})
	}
}

// A replay reads what has bypassed the page cache from the disk, so a checkpoint comes after fewer such bytes.
func TestUncachedBytesBringTheCheckpointForward(t *testing.T) {
	const fileSize = 2 << 20
	b, _ := start(t, Options{Dir: t.TempDir(), JournalFileSize: fileSize, CleanInterval: time.Hour})
	topic := logtest.CreateTopic(t, b, "t", 1, nil)
	const size = 600_000
	for range checkpointFiles * fileSize / 2 / size {
		commit(t, b, oneBatch(topic, logtest.Batch(t, 1, strings.Repeat("x", size))))
	}
	eventually(t, "a checkpoint is saved", func() (saved bool) {
		commit(t, b, oneBatch(topic, logtest.Batch(t, 1, "small")))
		_ = b.flusher.runLocked(func() error { saved = b.flusher.snapshotNumber > 0; return nil })
		return saved
	})
}
