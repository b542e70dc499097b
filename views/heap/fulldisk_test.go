package heap_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/views/heap"
)

// fullBelow returns a file system on which no table file can be created below a folder until free returns true.
func fullBelow(folder string, free func() bool) vfs.FS {
	return vfs.WithErrors(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.Contains(op.Path, folder) && strings.HasSuffix(op.Path, ".sst") && !free() {
			return &fs.PathError{Op: "open", Path: op.Path, Err: syscall.ENOSPC}
		}
		return nil
	}))
}

// largeEntry returns entries of which 5,000 are more than a temporary map holds in memory.
func largeEntry(i int) []byte {
	return append(fmt.Appendf(nil, "%06d", i), bytes.Repeat([]byte("x"), 8000)...)
}

// A batch is a durable append, so it waits for space however long the disk is full.
func TestSpilledBatchOutlastsAFullDisk(t *testing.T) {
	t.Parallel()
	var refusals atomic.Int32
	s := open(t, heap.Options{FS: fullBelow("map-", func() bool { return refusals.Add(1) > 15 }), Batch: 4 * limit.MiB})
	defer s.Close()
	b, err := s.Begin(at(1))
	const rows = 5000
	for i := 0; i < rows && err == nil; i++ {
		_, _, err = b.Set(7, fmt.Appendf(nil, "%06d", i), largeEntry(i))
	}
	if err == nil {
		err = b.Commit()
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := len(contents(t, s, 7, false)); got != rows || refusals.Load() < 15 {
		t.Errorf("%d of %d rows are stored, after %d refusals", got, rows, refusals.Load())
	}
}
