package heap

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/vfs"
)

// This file lets a copy of a store omit the files that hold only old undo records (previous values of rows). UndoFiles names those files,
// and DropUndo repairs a copy that lacks them, so that it can be opened.

// UndoFiles returns the names of the store's files that hold nothing but undo records (previous values of rows) at or before floor. A copy
// that Link has made before the call may omit those files, provided that DropUndo repairs the copy before it is opened.
func (s *Store) UndoFiles(floor delta.Position) ([]string, error) {
	spans, err := undoSpans(s.db.DB, floor)
	names := make([]string, 0, len(spans))
	for name := range spans {
		names = append(names, name)
	}
	for id, extent := range s.sealUndo() { // These are the undo files, which hold large blocks of undo records outside Pebble.
		if !floor.Less(extent.Last) {
			names = append(names, id.name())
		}
	}
	return names, err
}

// undoSpans finds the sstables that hold only undo records of one relation at or before the Position floor. It maps each such file's name to
// the key range of all undo records of that relation up to floor.
func undoSpans(db *pebble.DB, floor delta.Position) (map[string]pebble.KeyRange, error) {
	levels, err := db.SSTables()
	spans := map[string]pebble.KeyRange{}
	for _, level := range levels {
		for _, t := range level {
			rel, err := relationOf(t.Smallest.UserKey)
			if err != nil || t.Virtual || t.Smallest.UserKey[0] != spaceUndo {
				continue
			}
			span := pebble.KeyRange{Start: appendPrefix(nil, spaceUndo, rel), End: appendUndoKey(nil, rel, nextPosition(floor), nil)}
			if bytes.Compare(t.Largest.UserKey, span.End) < 0 {
				spans[t.BackingSSTNum.String()+".sst"] = span
			}
		}
	}
	return spans, wrap("list files", err)
}

// DropUndo repairs a copy of a store in dir from which files of old undo records were omitted. Those must be files that UndoFiles has
// returned for floor, and missing maps their names to their sizes. Afterwards the copy's history begins at floor. After an error the copy is
// unusable.
func DropUndo(fs vfs.FS, dir string, floor delta.Position, missing map[string]int64) (err error) {
	// Pebble opens only if every file is present with its recorded size, so sparse files stand in for the missing ones. Pebble never reads
	// them, because it drops a file unread if the file lies inside a key range that is excised.
	for name, size := range missing {
		if err := createSparse(fs, filepath.Join(dir, name), size); err != nil {
			return err
		}
	}
	s := &Store{opts: Options{FS: fs, Dir: dir}, undoRelations: map[delta.RelationID]struct{}{}}
	s.opts.defaults()
	o := s.pebbleOptions()
	o.DisableAutomaticCompactions = true // Nothing must read the empty files that were created above.
	o.DisableTableStats = true
	o.ErrorIfNotExists = true
	if s.db, err = lsm.Open(dir, lsm.Options{Pebble: o, Impatient: true}); err != nil {
		return wrap("open "+dir, err)
	}
	if err := errors.Join(s.exciseUndo(floor, missing), wrap("close", s.db.Close())); err != nil {
		return err
	}
	for name := range missing {
		if err := fs.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

func createSparse(fs vfs.FS, path string, size int64) error {
	f, err := fs.Create(path, vfs.WriteCategory)
	if err != nil {
		return err
	}
	if size > 0 {
		_, err = f.WriteAt([]byte{0}, size-1)
	}
	return errors.Join(err, f.Close())
}

// exciseUndo removes every reference to the missing files from the store. It then records that the past before the Position floor can no
// longer be read.
func (s *Store) exciseUndo(floor delta.Position, missing map[string]int64) error {
	spans, err := undoSpans(s.db.DB, floor)
	if err != nil {
		return err
	}
	excised := map[string]bool{}
	var files []undoFileID
	for name := range missing {
		// A name that is a hexadecimal id with undoSuffix belongs to a file of undo records outside Pebble, and not to an sstable.
		if id, err := strconv.ParseUint(strings.TrimSuffix(name, undoSuffix), 16, 64); err == nil {
			files = append(files, undoFileID(id))
			continue
		}
		span, ok := spans[name]
		if !ok {
			return errs.New(errs.Corrupt, "heap: %s of %s holds more than undo records up to %v", name, s.opts.Dir, floor)
		}
		// Several files of one relation map to the same key range, which is excised once.
		if !excised[string(span.Start)] {
			excised[string(span.Start)] = true
			if err := s.db.Excise(context.Background(), span); err != nil {
				return wrap("drop undo records", err)
			}
		}
	}
	if err := s.forgetUndoFiles(floor, files); err != nil {
		return wrap("drop undo records", err)
	}
	// The stored floor is only ever raised. Encoded Positions compare as the Positions do.
	stored, found, err := s.get(nil, metaFloor)
	if key := floor.AppendBinary(nil); err == nil && (!found || bytes.Compare(stored, key) < 0) {
		err = wrap("drop undo records", s.db.Set(metaFloor, key, pebble.NoSync))
	}
	if err != nil {
		return err
	}
	var f floors
	if f.kept, err = readKept(s.db); err != nil {
		return err
	}
	for rel, at := range f.kept {
		f.kept[rel] = maxPosition(at, floor)
	}
	if err := s.db.Set(metaKept, f.encodeKept(), pebble.NoSync); err != nil {
		return wrap("drop undo records", err)
	}
	return s.Flush()
}

// forgetUndoFiles makes the store forget some files of undo records outside Pebble, whose records must all be at or before floor. It deletes
// the keys that register the files. It also deletes all undo records up to floor, because any of them may point into the files.
func (s *Store) forgetUndoFiles(floor delta.Position, files []undoFileID) error {
	if len(files) == 0 {
		return nil
	}
	err := s.loadUndoRelations()
	// The records of this pseudo-relation list the readable Positions. They never point into the files, so they are kept.
	delete(s.undoRelations, marksRelation)
	for rel := range s.undoRelations {
		err = errors.Join(err, s.db.DeleteRange(appendPrefix(nil, spaceUndo, rel), appendUndoKey(nil, rel, nextPosition(floor), nil), pebble.NoSync))
	}
	for _, id := range files {
		err = errors.Join(err, s.db.Delete(id.key(), pebble.NoSync))
	}
	return err
}
