package heap

import (
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
)

func TestUndoFilesExpireAfterFewRecords(t *testing.T) {
	s := filled(t, Options{FS: vfs.NewMem(), Dir: "heap", UndoInFiles: true, UndoBatch: 1 << 30})
	before := undoFilesOf(s)
	if expireAll(t, s); len(before) == 0 || len(undoFilesOf(s)) > 0 {
		t.Errorf("of %v, %v remain", before, undoFilesOf(s))
	}
}

// Each batch writes another relation, as when tables come and go.
func TestUndoOfALightLoadFollowsTheFloor(t *testing.T) {
	s, err := Open(Options{FS: vfs.NewMem(), Dir: "heap", UndoBatch: 1000})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const window, last = 10, 300
	for i := uint64(window + 1); i <= last; i++ {
		s.SetUndoFloor(delta.Position{Sequence: i - window})
		b, err := s.Begin(delta.Position{Sequence: i})
		if err == nil {
			_, err = b.change(delta.RelationID(i), []byte("key"), []byte("row"))
		}
		if err == nil {
			err = b.Commit()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	kept := int(last - s.mu.floor.all.Sequence)
	if kept > 5*window || len(s.undoRelations) != kept || len(s.mu.lastChange) != kept {
		t.Errorf("%d appends are kept, of %d and %d relations", kept, len(s.undoRelations), len(s.mu.lastChange))
	}
}
