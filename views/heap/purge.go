package heap

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// This file removes erased data from the store for good. Deleting a row is not enough, because its bytes stay in undo records (the previous
// values that are kept for reading the past) and in Pebble's files. EraseUndo deletes the undo records, and Purge rewrites the files.

// Purge implements views.Store. It rewrites the store's files so that they no longer contain the bytes of deleted rows. It does not remove
// the earlier values of those rows from the undo records; EraseUndo does.
func (s *Store) Purge(ctx context.Context) error {
	s.rowCache.clear() // The row cache may have the bytes of a deleted key, in an entry that marks the key as absent.
	// The files of undo records outside Pebble may contain erased bytes too. Their blocks that are still in use are moved into Pebble, and
	// the files are removed.
	files, err := s.drainUndoFiles(ctx)
	if err == nil {
		err = s.retireUndo(files, func() error { return s.db.Purge(ctx) })
	}
	return wrap("purge", err)
}

// These are prefixes of keys that end with a relation's id, and whose value is a Position. They record what EraseUndo has made unreadable.
// The relation's changes cannot be read from before the Position under metaChangesFrom. Its rows cannot be read as of any time before the
// Position under metaRowsFrom.
var metaChangesFrom, metaRowsFrom = []byte{spaceMeta, 'c'}, []byte{spaceMeta, 'r'}

func relationKey(meta []byte, rel delta.RelationID) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(meta), uint32(rel))
}

// EraseUndo deletes undo records (previous values of rows) of a relation at or before the Position through, outside of any batch. It deletes
// the records for which the function erased returns true, or all records if the function is nil. The past then looks as if the selected rows
// had never existed.
//
// Store.Changes and History afterwards refuse to begin before the last deleted record, because their reader may hold an erased row and would
// never learn of its deletion. The caller must ensure that no replay begins before through.
func (s *Store) EraseUndo(rel delta.RelationID, through delta.Position, erased func(at delta.Position, key []byte) bool) error {
	lo, hi := appendPrefix(nil, spaceUndo, rel), appendUndoKey(nil, rel, nextPosition(through), nil)
	snap := s.db.NewSnapshot() // The snapshot keeps the files of undo records outside Pebble from being removed.
	defer func() { _ = snap.Close() }()
	it, err := snap.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return wrap("forget", err)
	}
	b := s.db.NewBatch()
	defer func() { _ = b.Close() }()
	var last delta.Position
	// If erased is nil, one range deletion removes all records, and the relation's earlier rows become unreadable. Otherwise the loop below
	// rewrites the entries one by one.
	if erased == nil && it.Last() {
		last, err = delta.DecodePosition(it.Key()[prefixSize:])
		if err == nil {
			err = b.DeleteRange(lo, hi, nil)
		}
		if err == nil {
			err = b.Set(relationKey(metaRowsFrom, rel), last.AppendBinary(nil), nil)
		}
	}
	for ok := erased != nil && it.First(); ok && err == nil; ok = it.Next() {
		var at delta.Position
		// eraseUndo returns the zero Position if the entry has no selected record.
		if at, err = s.eraseUndo(b, rel, it, erased); !at.IsZero() {
			last = at
		}
		// The batch is applied in parts, because the rewritten blocks of records may not all fit into memory.
		if err == nil && b.Len() >= int(s.opts.Batch) {
			err = s.applyUndoDeletions(b, rel, last)
			_ = b.Close()
			b = s.db.NewBatch()
		}
	}
	closeErr := it.Close()
	if err = cmp.Or(err, closeErr); err != nil || b.Empty() {
		return wrap("forget", err)
	}
	return s.applyUndoDeletions(b, rel, last)
}

// applyUndoDeletions applies a Pebble batch that deletes undo records of rel. last is the Position of the newest deleted record. The same
// batch records that the relation's changes can no longer be read from before last.
func (s *Store) applyUndoDeletions(b *pebble.Batch, rel delta.RelationID, last delta.Position) error {
	from := relationKey(metaChangesFrom, rel)
	before, _, err := s.get(nil, from)
	// The stored Position is only ever raised. Encoded Positions compare as the Positions do.
	if now := last.AppendBinary(nil); err == nil && bytes.Compare(before, now) < 0 {
		err = b.Set(from, now, nil)
	}
	if err == nil {
		err = s.apply(b)
	}
	return wrap("forget", err)
}

// checkNotErased returns NotFound if EraseUndo has removed undo records that a read at the given Position needs. meta is metaChangesFrom for
// a read of changes, and metaRowsFrom for a read of rows.
func (s *Snapshot) checkNotErased(meta []byte, rel delta.RelationID, at delta.Position) error {
	b, found, err := get(s.s, nil, relationKey(meta, rel))
	if err != nil || !found {
		return err
	}
	from, err := delta.DecodePosition(b)
	if err == nil && at.Less(from) {
		return errs.New(errs.NotFound, "history thinned: an erasure has removed the relation's past before position %v", from).WithHint("Read from the current state.")
	}
	return err
}
