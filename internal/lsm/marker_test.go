package lsm

import (
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/vfs"
)

// shortFS has no descriptor for the next directory once isShort is set.
type shortFS struct {
	vfs.FS
	isShort atomic.Bool
}

func (s *shortFS) OpenDir(name string) (vfs.File, error) {
	if s.isShort.Swap(false) {
		return nil, syscall.EMFILE
	}
	return s.FS.OpenDir(name)
}

func TestNewManifestWaitsForADescriptor(t *testing.T) {
	fs, dir := &shortFS{FS: vfs.Default}, t.TempDir()
	db, err := Open(dir, Options{Pebble: &pebble.Options{FS: fs}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = db.Close() }()
	db.StopWaiting() // A flush may still be running when the DB closes.
	fs.isShort.Store(true)
	files := pebbleFS{FS: fs, db: db, dir: dir}
	if err := files.syncBeforeMarker(filepath.Join(dir, "marker.manifest.2")); err != nil || fs.isShort.Load() {
		t.Errorf("the directory is not synced: %v", err)
	}
}
