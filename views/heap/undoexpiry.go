package heap

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"os"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// An undo file keeps large blocks of undo records (previous values of rows) outside Pebble. Pebble has a reference to each block, and a
// metaUndoFile key for the file. A crash must not leave a reference without its file, so the file is removed in three steps. First the
// references to it are deleted or replaced. Then its metaUndoFile key is deleted. Once that deletion is durable and no older snapshot is
// open, the file itself is removed.

// listUndoFiles returns the files of undo records that are registered in Pebble under a metaUndoFile key. Errors: Corrupt if such a file is
// missing or too short.
func (s *Store) listUndoFiles() (map[undoFileID]undoExtent, error) {
	it, err := s.db.NewIter(metaBounds(metaUndoFile))
	if err != nil {
		return nil, wrap("open", err)
	}
	defer it.Close()
	extents := map[undoFileID]undoExtent{}
	for it.First(); it.Valid(); it.Next() {
		extent, ok := decodeExtent(it.Value())
		if !ok || len(it.Key()) != len(metaUndoFile)+8 {
			return nil, errs.New(errs.Corrupt, "heap: record %x of an undo file is damaged", it.Key())
		}
		id := undoFileID(binary.BigEndian.Uint64(it.Key()[len(metaUndoFile):]))
		if info, err := s.opts.FS.Stat(s.undoPath(id)); err != nil {
			return nil, s.damagedUndo(id, 0)
		} else if info.Size() < extent.Size {
			return nil, s.damagedUndo(id, info.Size())
		}
		extents[id] = extent
	}
	return extents, wrap("open", it.Error())
}

// loadUndoFiles loads the list of registered files of undo records. It removes the unregistered files, which a crash has left behind.
func (s *Store) loadUndoFiles() error {
	extents, err := s.listUndoFiles()
	if err != nil {
		return err
	}
	s.undoFiles.mu.extents, s.undoFiles.obsolete.since = extents, map[undoFileID]pebble.SeqNum{}
	used := map[string]bool{}
	for id := range extents {
		used[s.undoPath(id)] = true
	}
	paths, err := vfs.Matching(s.opts.FS, s.opts.Dir, "*"+undoSuffix)
	for _, path := range paths {
		if !used[path] {
			removeErr := s.opts.FS.Remove(path)
			err = cmp.Or(err, removeErr)
		}
	}
	return wrap("open", err)
}

// retireUndo removes files of undo records, which must be finished, and to which no Pebble entry may refer any more. It deletes the keys that
// register the files, and calls flush to make that durable. It then removes each unregistered file that no open snapshot can still read. A
// later call removes the others.
func (s *Store) retireUndo(files map[undoFileID]undoExtent, flush func() error) error {
	f, b := &s.undoFiles, s.db.NewBatch()
	defer func() { _ = b.Close() }()
	var err error
	for id := range files {
		if err == nil {
			err = b.Delete(id.key(), nil)
		}
	}
	if err == nil && len(files) > 0 {
		err = s.apply(b)
	}
	if err != nil {
		return err
	}
	f.obsolete.Lock()
	f.mu.Lock()
	for id := range files {
		if _, first := f.mu.extents[id]; first { // A concurrent call may already have unregistered the file.
			delete(f.mu.extents, id)
			f.obsolete.since[id] = b.SeqNum()
		}
	}
	f.mu.Unlock()
	// Only the files that are unregistered by now may be removed below, because the flush may miss deletions that happen later.
	flushed := maps.Clone(f.obsolete.since)
	f.obsolete.Unlock()
	if err := flush(); err != nil || len(flushed) == 0 {
		return err
	}
	f.obsolete.Lock()
	defer f.obsolete.Unlock()
	open := s.db.Metrics().Snapshots
	for id, since := range flushed {
		// A snapshot from before the deletion of the file's key may still read the file.
		if open.Count > 0 && open.EarliestSeqNum < since {
			continue
		}
		if err := vfs.Remove(s.opts.FS, s.undoPath(id)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		delete(f.obsolete.since, id)
	}
	return nil
}

// freesUndoFile reports whether discarding the undo records up to the Position raised, instead of only up to floor, would make a whole file
// of undo records obsolete. pruneUndo needs this check because the number of records, by which it otherwise decides, says little about the
// size of these files.
func (s *Store) freesUndoFile(floor, raised delta.Position) bool {
	s.undoFiles.mu.Lock()
	defer s.undoFiles.mu.Unlock()
	for _, e := range s.undoFiles.mu.extents {
		if floor.Less(e.Last) && !raised.Less(e.Last) {
			return true
		}
	}
	return false
}

// findExpiredUndo returns the files of undo records that are obsolete, because no Pebble entry refers to them any more. It first finishes the
// file that is being written.
func (s *Store) findExpiredUndo() (map[undoFileID]undoExtent, error) {
	s.mu.RLock()
	floor := s.mu.floor
	s.mu.RUnlock()
	files := s.sealUndo()
	expired := maps.Clone(files)
	maps.DeleteFunc(expired, func(_ undoFileID, e undoExtent) bool { return floor.all.Less(e.Last) })
	if len(expired) > 0 {
		if err := s.inlineKept(floor, files); err != nil {
			return nil, err
		}
	}
	dequeued, err := s.findDequeued(files)
	maps.Copy(expired, dequeued)
	return expired, err
}

// drainUndoFiles copies the blocks that are still in use from all files of undo records into Pebble. It returns those files, to which no
// Pebble entry refers afterwards.
func (s *Store) drainUndoFiles(ctx context.Context) (files map[undoFileID]undoExtent, err error) {
	files = s.sealUndo()
	for _, keys := range append(listQueued(files), span{[]byte{spaceUndo}, []byte{spaceUndo + 1}}) {
		for from := keys.lo; len(files) > 0 && from != nil && err == nil; {
			from, err = s.inlineUndo(files, from, keys.hi)
			err = cmp.Or(err, ctx.Err())
		}
	}
	return files, err
}

// inlineUndo replaces references to blocks of undo records in the given files by the blocks themselves. It handles a limited number of Pebble
// entries between the keys from and to, and returns the key at which to continue, or nil at the end. It holds the commit lock, because it could
// otherwise write back a block that a concurrent commit has just deleted.
func (s *Store) inlineUndo(files map[undoFileID]undoExtent, from, to []byte) (next []byte, err error) {
	const entriesAtOnce, bytesAtOnce = 4096, 1 << 20
	s.undoFiles.committing.Lock()
	defer s.undoFiles.committing.Unlock()
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return nil, err
	}
	b := s.db.NewBatch()
	defer func() { err = errors.Join(err, it.Close(), b.Close()) }()
	visited := 0
	for ok := it.First(); ok; ok = it.Next() {
		if visited == entriesAtOnce || b.Len() > bytesAtOnce {
			return bytes.Clone(it.Key()), s.apply(b)
		}
		visited++
		// A file that is not in the map has the size 0, so references to newer files stay.
		if ref, ok := referenceIn(it.Value()); ok && files[ref.File].Size > 0 {
			block, err := s.undoValue(it)
			if err == nil {
				err = b.Set(it.Key(), block, nil)
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return nil, s.apply(b)
}
