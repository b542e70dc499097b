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

// Purge implements views.Store. It does not remove undo records; EraseUndo does.
func (s *Store) Purge(ctx context.Context) error {
	s.rowCache.clear() // The row cache may have the bytes of a deleted key, in an entry that marks the key as absent.
	// The undo files outside Pebble may have erased bytes too, so their live blocks move into Pebble, and the files are removed.
	files, err := s.drainUndoFiles(ctx)
	if err == nil {
		err = s.retireUndo(files, func() error { return s.db.Purge(ctx) })
	}
	return wrap("purge", err)
}

// Each of these keys is followed by a relation's id. They record the Position before which EraseUndo has made the relation's changes, or also
// its rows, unreadable.
var metaChangesFrom, metaRowsFrom = []byte{spaceMeta, 'c'}, []byte{spaceMeta, 'r'}

func relationKey(meta []byte, rel delta.RelationID) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(meta), uint32(rel))
}

// EraseUndo deletes undo records of a relation up to a Position, outside of any batch: those that erased selects, or all if it is nil.
// The past then looks as if the selected rows had never existed. Store.Changes and History refuse to begin in that past, because their
// reader may hold such a row and would never learn of its deletion. No replay may begin before the Position.
func (s *Store) EraseUndo(rel delta.RelationID, through delta.Position, erased func(at delta.Position, key []byte) bool) error {
	lo, hi := appendPrefix(nil, spaceUndo, rel), appendUndoKey(nil, rel, nextPosition(through), nil)
	snap := s.db.NewSnapshot() // the snapshot keeps the undo files from being removed
	defer func() { _ = snap.Close() }()
	it, err := snap.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return wrap("forget", err)
	}
	b := s.db.NewBatch()
	defer func() { _ = b.Close() }()
	var last delta.Position
	// Without a selection, one range deletion removes all records. Otherwise the loop below rewrites the entries one by one.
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
		if at, err = s.eraseUndo(b, rel, it, erased); !at.IsZero() {
			last = at
		}
		if err == nil && b.Len() >= int(s.opts.Batch) { // the rewritten blocks may be many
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

// applyUndoDeletions applies a batch that deletes undo records of rel, the newest of which is at last.
func (s *Store) applyUndoDeletions(b *pebble.Batch, rel delta.RelationID, last delta.Position) error {
	from := relationKey(metaChangesFrom, rel)
	before, _, err := s.get(nil, from)
	if now := last.AppendBinary(nil); err == nil && bytes.Compare(before, now) < 0 {
		err = b.Set(from, now, nil)
	}
	if err == nil {
		err = s.apply(b)
	}
	return wrap("forget", err)
}

// checkNotErased fails if EraseUndo has removed what a reader at a Position needs.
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
