package heap

import (
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

func TestKeptRelationOutlastsTheFloor(t *testing.T) {
	o := Options{FS: vfs.NewMem(), Dir: "heap", UndoInFiles: true, UndoBatch: 1}
	s := filled(t, o)
	b, err := s.Begin(nextPosition(s.Position()))
	succeed(t, err)
	_, err = b.change(8, []byte("key"), []byte("row"))
	succeed(t, err, b.Commit())
	changesOf := func(s *Store, rel delta.RelationID) (changes []string, err error) {
		snap, err := s.Snapshot()
		succeed(t, err)
		defer snap.Close()
		err = s.History(snap, rel, delta.Position{Epoch: 1}, func(at delta.Position, d Difference) error {
			changes = append(changes, at.String()+string(d.Key)+string(d.Old)+string(d.New))
			return nil
		})
		return changes, err
	}
	before, err := changesOf(s, 7)
	if succeed(t, err); len(before) == 0 || len(undoFilesOf(s)) == 0 {
		t.Fatal("there is no history in files")
	}

	s.KeepUndo(map[delta.RelationID]delta.Position{7: {Epoch: 1}}, false)
	expireAll(t, s)
	succeed(t, s.Checkpoint("copy"))
	o.Dir = "copy"
	for _, s := range []*Store{s, openWith(t, o)} {
		expireAll(t, s) // A store that was opened keeps the relation until it is told otherwise.
		if after, err := changesOf(s, 7); err != nil || !slices.Equal(after, before) || len(undoFilesOf(s)) > 0 {
			t.Errorf("%d of %d changes and the files %v remain: %v", len(after), len(before), undoFilesOf(s), err)
		}
		if _, err := changesOf(s, 8); !errs.Is(err, errs.NotFound) {
			t.Errorf("the history of another relation: %v", err)
		}
		s.KeepUndo(nil, false)
		expireAll(t, s)
		clear(s.undoRelations)
		succeed(t, s.loadUndoRelations())
		if _, err := changesOf(s, 7); !errs.Is(err, errs.NotFound) || len(s.undoRelations) > 0 {
			t.Errorf("after the release, %v have undo records: %v", s.undoRelations, err)
		}
		s.KeepUndo(map[delta.RelationID]delta.Position{7: {Epoch: 1}}, false)
		expireAll(t, s)
		if _, err := changesOf(s, 7); !errs.Is(err, errs.NotFound) {
			t.Errorf("a removed history is read: %v", err)
		}
	}
}
