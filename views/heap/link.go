package heap

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/vfs"
)

// Link creates a copy of the store's flushed state in the new directory dir, by linking its files.
func (s *Store) Link(dir string) error {
	if err := s.Damage(); err != nil {
		return err
	}
	// Large blocks of undo records are in files outside Pebble, which Pebble's checkpoint does not include. sealUndo finishes the file that
	// is being written, and returns all files in use. Obsolete files are linked too, because the deletion of the Pebble keys that name them
	// may not be flushed yet. The copy would then fail to open without them.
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
