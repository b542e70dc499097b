package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
)

// A start after a crash finds the old data or the clone, however far the exchange has come.
func TestCloneExchangeSurvivesACrash(t *testing.T) {
	put := func(path, text string) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for moved := -1; moved <= len(CloneFolders); moved++ { // -1: the clone is not complete
		dir, want := t.TempDir(), "new"
		for i, folder := range CloneFolders {
			if i < moved {
				put(filepath.Join(dir, folder, "new"), "")
				continue
			}
			put(filepath.Join(dir, CloneFolder, folder, "new"), "")
			if i != moved { // that one was removed, and not yet replaced
				put(filepath.Join(dir, folder, "old"), "")
			}
		}
		if moved < 0 {
			want = "old"
		} else {
			put(filepath.Join(dir, CloneFolder, cloneComplete), `{"cluster_id": "theirs", "paused": true}`)
		}
		d := At(vfs.Default, dir)
		if err := d.Open(); err != nil {
			t.Fatal(err)
		}
		for _, folder := range CloneFolders {
			if files, err := os.ReadDir(d.Join(folder)); err != nil || len(files) != 1 || files[0].Name() != want {
				t.Errorf("after %d folders, %s has %v: %v", moved, folder, files, err)
			}
		}
		if installed := moved >= 0; d.Has(CloneFolder) || (d.Meta.ClusterID == "theirs") != installed || d.Paused != installed {
			t.Errorf("after %d folders the directory is %+v", moved, d)
		}
		_ = d.Close()
	}
}
