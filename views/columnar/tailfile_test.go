package columnar

import (
	stdfs "io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Only a query writes a tail's file, as far as its snapshot reaches. A full disk fails that query alone.
func TestTailFileIsWrittenOnDemand(t *testing.T) {
	var writes, failAt atomic.Int64
	fs := vfs.WithErrors(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".tail") && writes.Add(1) == failAt.Load() {
			return &stdfs.PathError{Op: "write", Path: op.Path, Err: syscall.ENOSPC}
		}
		return nil
	}))
	s := openStore(t, Options{FS: fs})
	defer s.Close()
	var snapshots []*Snapshot
	for seq := range uint64(3) {
		values := make([]int64, sealRows+1)
		values[0] = int64(seq)
		if err := s.Apply(at(seq+1), RelationChange{Relation: stream, Rows: record(make([]string, len(values)), values)}); err != nil {
			t.Fatal(err)
		}
		snapshot, err := s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer snapshot.Close()
		snapshots = append(snapshots, snapshot)
	}
	if n := writes.Load(); n > 0 {
		t.Fatalf("%d writes without a query", n)
	}
	failAt.Store(2)
	newest, _ := snapshots[2].Relation(stream)
	if _, _, err := newest.Tails[0].File(); !errs.Is(err, errs.Unavailable) {
		t.Fatalf("on a full disk: %v", err)
	}
	for _, i := range []int{0, 2, 1} {
		checkTailFiles(t, fs, snapshots[i])
	}
	if n := writes.Load(); n != 4 {
		t.Errorf("%d writes of three batches, one of which has failed once", n)
	}
}
