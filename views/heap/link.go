package heap

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/vfs"
)

// Link makes a store in a new directory out of links to the files that have been flushed.
func (s *Store) Link(dir string) error {
	if err := s.Damage(); err != nil {
		return err
	}
	// Undo files hold large blocks of undo records outside Pebble. sealUndo makes the open file final, and returns all that are in use.
	// Obsolete undo files are linked too, because the deletion of the keys that name them may not be flushed yet. The copy would then fail
	// to open without them.
	obsolete := &s.undoFiles.obsolete
	obsolete.Lock()
	defer obsolete.Unlock()
	err := s.db.Checkpoint(dir)
	ids := slices.AppendSeq(slices.Collect(maps.Keys(s.sealUndo())), maps.Keys(obsolete.since))
	for i := 0; i < len(ids) && err == nil; i++ {
		err = vfs.LinkInto(s.opts.FS, dir, s.undoPath(ids[i]))
	}
	if err != nil {
		return wrap("link into "+dir, err)
	}
	return wrap("link into "+dir, vfs.SyncDir(s.opts.FS, dir))
}
