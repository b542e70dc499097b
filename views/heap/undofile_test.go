package heap

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

func succeed(t *testing.T, all ...error) {
	t.Helper()
	if err := errors.Join(all...); err != nil {
		t.Fatal(err)
	}
}

func openWith(t *testing.T, o Options) *Store {
	t.Helper()
	s, err := Open(o)
	succeed(t, err)
	t.Cleanup(func() { succeed(t, s.Close()) })
	return s
}

// filled returns a store after writeOverlappingRuns.
func filled(t *testing.T, o Options) *Store {
	s := openWith(t, o)
	writeOverlappingRuns(t, s, (*Batch).rewrite)
	return s
}

func undoFilesOf(s *Store) []string {
	paths, _ := vfs.Matching(s.opts.FS, s.opts.Dir, "*.undo")
	return paths
}

// expireAll moves the floor past all that writeOverlappingRuns has written.
func expireAll(t *testing.T, s *Store) {
	s.SetUndoFloor(s.Position())
	b, err := s.Begin(nextPosition(s.Position()))
	succeed(t, err, b.Commit(), s.Flush())
}

func TestUndoFilesEqualBlocks(t *testing.T) {
	writes := 0
	full := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWriteAt && strings.HasSuffix(op.Path, undoSuffix) {
			if writes++; writes > 1 {
				return syscall.ENOSPC
			}
		}
		return nil
	}))
	erased := func(_ delta.Position, key []byte) bool { return bytes.HasPrefix(key, []byte("key-00")) }
	blocks := filled(t, Options{FS: vfs.NewMem(), Dir: "heap"})
	before := pastOf(t, blocks)
	succeed(t, blocks.EraseUndo(7, blocks.Position(), erased))
	for name, o := range map[string]Options{"plain": {FS: vfs.NewMem()}, "spilling": {FS: vfs.NewMem(), Batch: 200_000}, "full disk": {FS: full}} {
		o.Dir, o.UndoInFiles = "heap", true
		s := filled(t, o)
		if !slices.Equal(pastOf(t, s), before) || o.Batch == 0 && len(undoFilesOf(s)) == 0 {
			t.Errorf("%s: the past differs, with the files %v", name, undoFilesOf(s))
		}
		succeed(t, s.Checkpoint("copy"), s.EraseUndo(7, s.Position(), erased), s.Purge(t.Context()))
		if !slices.Equal(pastOf(t, s), pastOf(t, blocks)) || len(undoFilesOf(s)) > 0 {
			t.Errorf("%s: after a purge the past differs, or the files %v remain", name, undoFilesOf(s))
		}
		if !slices.Equal(pastOf(t, openWith(t, Options{FS: o.FS, Dir: "copy"})), before) {
			t.Errorf("%s: the past of a copy differs", name)
		}
	}
}

// The power fails before each sync and removal. The memtable is small, so Pebble also flushes unasked.
func TestUndoFilesSurvivePowerCuts(t *testing.T) {
	disk := pebblefs.NewCrashableMem()
	var mu sync.Mutex
	var cuts []vfs.FS
	s := filled(t, Options{Dir: "heap", UndoInFiles: true, UndoBatch: 1, MemTable: 256 << 10, FS: errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpRemove {
			mu.Lock()
			defer mu.Unlock()
			cuts = append(cuts, disk.CrashClone(pebblefs.CrashCloneCfg{}))
		}
		return nil
	}))})
	succeed(t, s.db.Flush())
	expireAll(t, s)
	mu.Lock()
	defer mu.Unlock()
	withFiles := 0
	for _, fs := range cuts {
		recovered := openWith(t, Options{FS: fs, Dir: "heap", MemTable: 256 << 10})
		snap, err := recovered.Snapshot()
		succeed(t, err, snap.CheckUndo(t.Context(), 7), snap.Close())
		if withFiles += min(len(undoFilesOf(recovered)), 1); len(undoFilesOf(recovered)) != len(recovered.undoFiles.mu.extents) {
			t.Errorf("garbage remains among %v", undoFilesOf(recovered))
		}
	}
	if withFiles == 0 {
		t.Error("no power cut has left an undo file")
	}
}

func TestSnapshotKeepsExpiredUndoFiles(t *testing.T) {
	s := filled(t, Options{FS: vfs.NewMem(), Dir: "heap", UndoInFiles: true, UndoBatch: 1})
	snap, err := s.Snapshot()
	expireAll(t, s)
	if succeed(t, err, snap.CheckUndo(t.Context(), 7), snap.Close(), s.Flush()); len(undoFilesOf(s)) > 0 {
		t.Errorf("%v remain", undoFilesOf(s))
	}
}

func TestDamagedAndOmittedUndoFiles(t *testing.T) {
	s, dir := filled(t, Options{Dir: t.TempDir(), UndoInFiles: true}), filepath.Join(t.TempDir(), "copy")
	check := func() error { return CheckFiles(t.Context(), vfs.Default, dir, func(string) bool { return true }) }
	succeed(t, s.Checkpoint(dir), check())
	path := undoFilesOf(s)[0]
	data, err := os.ReadFile(path)
	data[len(data)-1] ^= 1
	succeed(t, err, os.WriteFile(path, data, 0o600)) // the copy has a link to it
	flipped, read := check(), s.Changes(7, delta.Position{}, s.Position(), func(Difference) error { return nil })
	names, err := s.UndoFiles(s.Position())
	missing := map[string]int64{}
	for _, name := range names {
		missing[name] = 1
		succeed(t, err, os.Remove(filepath.Join(dir, name)))
	}
	_, opened := Open(Options{Dir: dir})
	for i, err := range []error{flipped, read, s.Damage(), opened} {
		if !errs.Is(err, errs.Corrupt) || !strings.Contains(err.Error(), undoSuffix) {
			t.Errorf("%d: %v, want damage of an undo file", i, err)
		}
	}
	succeed(t, DropUndo(vfs.Default, dir, s.Position(), missing))
	snap, err := openWith(t, Options{Dir: dir}).Snapshot()
	succeed(t, err, snap.CheckUndo(t.Context(), 7), snap.Close())
}
