package heap

import (
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
)

func TestUndoFilesExpireAfterFewRecords(t *testing.T) {
	s := filled(t, Options{FS: vfs.NewMem(), Dir: "heap", UndoInFiles: true, UndoBatch: 1 << 30})
	before := undoFilesOf(s)
	if expireAll(t, s); len(before) == 0 || len(undoFilesOf(s)) > 0 {
		t.Errorf("of %v, %v remain", before, undoFilesOf(s))
	}
}
