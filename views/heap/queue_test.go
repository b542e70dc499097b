package heap

import (
	"bytes"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
)

// queuedValue is the value of entry n. A third of the values are too small for a file, and some are large enough for direct I/O.
func queuedValue(queue delta.RelationID, n byte) []byte {
	return bytes.Repeat([]byte{0, byte(queue), n}, []int{10, 2000, 100_000}[n%3])
}

// enqueue adds the entries from..to to the queues 7 and 8, three in each batch.
func enqueue(t *testing.T, s *Store, from, to byte) {
	t.Helper()
	for first := from; first <= to; first += 3 {
		b, err := s.Begin(nextPosition(s.Position()))
		succeed(t, err)
		for n := first; n < first+3; n++ {
			succeed(t, b.Enqueue(7, []byte{n}, queuedValue(7, n)), b.Enqueue(8, []byte{n}, queuedValue(8, n)))
		}
		if own := queued(t, b, 7); own[len(own)-1] != first+2 {
			t.Fatalf("a batch does not see its entries: %v", own)
		}
		succeed(t, b.Commit())
	}
}

// queued returns the keys of a queue, and checks its values.
func queued(t *testing.T, from Reader, queue delta.RelationID) (keys []byte) {
	t.Helper()
	succeed(t, EachQueued(from, queue, nil, func(value []byte) error {
		if n := value[2]; !bytes.Equal(value, queuedValue(queue, n)) || len(keys) > 0 && n != keys[len(keys)-1]+1 {
			t.Errorf("after the entries %v, queue %d has %d other bytes", keys, queue, len(value))
		}
		keys = append(keys, value[2])
		return nil
	}))
	return keys
}

func TestAScanOutlastsTheRemovalOfItsEntries(t *testing.T) {
	s := openWith(t, Options{FS: vfs.NewMem(), Dir: "heap", UndoInFiles: true})
	enqueue(t, s, 0, 5)
	visited := 0
	succeed(t, EachQueued(s, 7, nil, func([]byte) error {
		visited++
		return errors.Join(s.TrimIndex(7, []byte{6}), s.TrimIndex(8, []byte{6}), s.Flush())
	}), s.Flush())
	if visited != 6 || len(undoFilesOf(s)) > 0 {
		t.Errorf("%d entries were read, and %v remain", visited, undoFilesOf(s))
	}
}

func TestAFileOfQueuesLastsAsLongAsItsEntries(t *testing.T) {
	s := openWith(t, Options{Dir: t.TempDir(), UndoInFiles: true})
	expect := func(files int, of7, of8 int) {
		t.Helper()
		succeed(t, s.Flush())
		if got := []int{len(undoFilesOf(s)), len(queued(t, s, 7)), len(queued(t, s, 8))}; !slices.Equal(got, []int{files, of7, of8}) {
			t.Fatalf("files and entries: %v, want %d, %d, %d", got, files, of7, of8)
		}
	}
	enqueue(t, s, 0, 5)
	expect(1, 6, 6)
	enqueue(t, s, 6, 11)
	expireAll(t, s)
	expect(2, 12, 12)
	if covered, err := s.UndoFiles(s.Position()); err != nil || slices.ContainsFunc(covered, func(name string) bool { return filepath.Ext(name) == undoSuffix }) {
		t.Errorf("a copy may omit %v: %v", covered, err)
	}
	copied := filepath.Join(t.TempDir(), "copy")
	succeed(t, s.Checkpoint(copied), CheckFiles(t.Context(), vfs.Default, copied, func(string) bool { return true }))

	succeed(t, s.TrimIndex(7, []byte{6}), s.TrimIndex(8, []byte{5}))
	expect(2, 6, 7)
	snap, err := s.Snapshot()
	succeed(t, err, s.TrimIndex(8, []byte{6}))
	expect(2, 6, 6)
	if n := len(queued(t, snap, 8)); n != 7 {
		t.Errorf("a snapshot has %d entries", n)
	}
	succeed(t, snap.Close())
	expect(1, 6, 6)
	succeed(t, s.Purge(t.Context()))
	expect(0, 6, 6)

	s = openWith(t, Options{Dir: copied, UndoInFiles: true})
	expect(2, 12, 12)
	succeed(t, s.TrimIndex(7, []byte{12}), s.TrimIndex(8, []byte{12}))
	expect(0, 0, 0)
}

func TestQueuesInABatchThatOutgrowsMemory(t *testing.T) {
	s := openWith(t, Options{FS: vfs.NewMem(), Dir: "heap", UndoInFiles: true, Batch: 400_000})
	enqueue(t, s, 0, 8)
	if n := len(queued(t, s, 8)); n != 9 {
		t.Errorf("%d entries", n)
	}
}

// The power fails before each sync and removal.
func TestQueuesSurvivePowerCuts(t *testing.T) {
	disk := pebblefs.NewCrashableMem()
	var mu sync.Mutex
	var cuts []vfs.FS
	s := openWith(t, Options{Dir: "heap", UndoInFiles: true, FS: errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpRemove {
			mu.Lock()
			defer mu.Unlock()
			cuts = append(cuts, disk.CrashClone(pebblefs.CrashCloneCfg{}))
		}
		return nil
	}))})
	for first := byte(0); first < 18; first += 6 {
		enqueue(t, s, first, first+5)
		succeed(t, s.db.Flush(), s.TrimIndex(7, []byte{first}), s.TrimIndex(8, []byte{first}), s.Flush())
	}
	mu.Lock()
	defer mu.Unlock()
	withFiles := 0
	for _, fs := range cuts {
		recovered := openWith(t, Options{FS: fs, Dir: "heap"})
		withFiles += min(len(undoFilesOf(recovered)), 1)
		keys := queued(t, recovered, 8)
		if batches := recovered.Position().Sequence; batches > 0 && uint64(keys[len(keys)-1]) != 3*batches-1 {
			t.Errorf("after %d batches the queue has %v", batches, keys)
		}
	}
	if withFiles == 0 {
		t.Error("no power cut has left a file")
	}
}
