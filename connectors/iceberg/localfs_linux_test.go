package iceberg_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/miracledb/miracledb/connectors/iceberg"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// withoutLinks is a file system without hard links. It has RENAME_NOREPLACE if it unwraps to the operating system's.
type withoutLinks struct {
	vfs.FS
	renames atomic.Bool
	asked   atomic.Int64
}

func (fs *withoutLinks) Link(string, string) error {
	fs.asked.Add(1)
	return errors.ErrUnsupported
}

func (fs *withoutLinks) Unwrap() vfs.FS {
	if fs.renames.Load() {
		return fs.FS
	}
	return nil
}

func TestAFolderWithoutHardLinks(t *testing.T) {
	fs, folder := &withoutLinks{FS: vfs.Default}, t.TempDir()
	t.Cleanup(iceberg.RenameThrough(fs))
	_, c := (&lake{Config: iceberg.Config{Catalog: "file://" + folder}}).start(t, "")
	const publish = "CREATE PUBLICATION p FOR TABLE t WITH (format = 'iceberg', commit_every = '10 ms')"
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
	nodetest.Refused(t, c, publish, "0A000")
	if left, _ := os.ReadDir(folder); len(left) > 0 {
		t.Errorf("the refusal leaves %v", left)
	}
	fs.renames.Store(true)
	nodetest.Exec(t, c, publish)
	settle(t, c)
	before := fs.asked.Load()
	nodetest.Exec(t, c, "INSERT INTO t VALUES (2)")
	failure := settle(t, c)
	if commits, _ := filepath.Glob(folder + "/*/t/metadata/*.metadata.json"); failure != "" || len(commits) < 2 || fs.asked.Load() == before {
		t.Errorf("the export has the commits %v and the error %q, and has tried %d links", commits, failure, fs.asked.Load()-before)
	}
}
