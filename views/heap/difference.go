package heap

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
)

// This file computes how a relation differs between two Positions, and its rows at an earlier Position. Both come from the undo records,
// each of which has the row that a key had before one append. The earliest record of a key after a Position therefore has its row at that
// Position. The records are stored by Position, so eachChangedKey sorts them by key, on disk if they are many.

// Difference is how one key's row differs between two Positions; Old or New is nil where the key is absent.
type Difference struct {
	Key, Old, New []byte
}

func (d Difference) isEmpty() bool {
	return (d.Old == nil) == (d.New == nil) && bytes.Equal(d.Old, d.New)
}

// Changes calls fn, in key order, for each key of rel whose row differs between the Positions from and to. Both must be Positions of appends
// that were applied (Begin, Advance). The Position from must not be below UndoFloor, and the Position to must not be above the store's. fn
// may keep the bytes. Changes that exceed Options.Batch are sorted on disk. Errors: NotFound if the past at from is no longer stored, Invalid
// if the Positions are out of order, and what fn returns.
func (s *Store) Changes(rel delta.RelationID, from, to delta.Position, fn func(Difference) error) error {
	return s.Writes(rel, from, to, OnlyChanged(fn))
}

// OnlyChanged wraps fn so that it is called only for a Difference whose old and new rows are not equal.
func OnlyChanged(fn func(Difference) error) func(Difference) error {
	return func(d Difference) error {
		if d.isEmpty() {
			return nil
		}
		return fn(d)
	}
}

// Writes is like Changes, but reports every key that was written between the two Positions. That includes a key that has the same row at both
// Positions, or no row at either.
func (s *Store) Writes(rel delta.RelationID, from, to delta.Position, fn func(Difference) error) error {
	if s.isUnchanged(rel, from, to) {
		return nil
	}
	snap, err := s.Snapshot()
	if err != nil {
		return err
	}
	defer snap.Close()
	// If a background batch was still writing the relation, snapshotFor waits for it, and returns the state that it has left.
	if snap, err = snap.snapshotFor(rel); err != nil {
		return err
	}
	if err := snap.checkNotErased(metaChangesFrom, rel, from); err != nil {
		return err
	}
	return snap.Writes(rel, from, to, fn)
}

// isUnchanged reports whether the state in memory proves that a relation has no change in (from, to]. It returns false if the range is
// invalid, or begins before the store was opened or before the oldest undo records.
func (s *Store) isUnchanged(rel delta.RelationID, from, to delta.Position) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	isValidRange := !to.Less(from) && !s.mu.position.Less(to)
	isTracked := !from.Less(s.mu.floor.of(rel)) && !from.Less(s.mu.openedAt)
	return isValidRange && isTracked && !from.Less(s.mu.lastChange[rel])
}

// Changes is like Store.Changes, but to must not be above the snapshot's Position.
func (s *Snapshot) Changes(rel delta.RelationID, from, to delta.Position, fn func(Difference) error) error {
	return s.Writes(rel, from, to, OnlyChanged(fn))
}

// Writes is like Store.Writes, but to must not be above the snapshot's Position.
func (s *Snapshot) Writes(rel delta.RelationID, from, to delta.Position, fn func(Difference) error) error {
	s, err := s.snapshotFor(rel)
	if err != nil {
		return err
	}
	switch {
	case to.Less(from):
		return errs.New(errs.Invalid, "heap: changes from %v to %v", from, to)
	case s.pos.Less(to):
		return errs.New(errs.Invalid, "heap: changes up to %v, but the store is at %v", to, s.pos)
	}
	if err := s.checkUndoRetained(rel, from); err != nil {
		return err
	}
	var pebbleKey []byte
	return s.eachChangedKey(rel, from, to, func(key, atFrom, atTo []byte) (err error) {
		d := Difference{Old: cloneUndoRow(atFrom)}
		if len(atTo) > 0 {
			d.New = cloneUndoRow(atTo)
		} else {
			pebbleKey = appendKey(pebbleKey[:0], spaceRow, rel, key)
			d.New, _, err = get(s.s, nil, pebbleKey)
		}
		if err != nil {
			return err
		}
		d.Key = bytes.Clone(key)
		return fn(d)
	})
}

// RowsAt calls fn with each row that rel had at a Position, in key order. Unlike AsOf, it caches nothing for a later read. The bytes are
// valid only during the call. Errors: NotFound if the past at that Position is no longer stored, and what fn returns.
func (s *Snapshot) RowsAt(rel delta.RelationID, at delta.Position, fn func(key, row []byte) error) (err error) {
	s, err = s.snapshotFor(rel)
	if err != nil {
		return err
	}
	// A snapshot from AsOf reads through the snapshot on which AsOf was called.
	if s.past != nil {
		return s.past.base.RowsAt(rel, at, fn)
	}
	it := s.Scan(rel, nil, nil, false)
	defer func() { err = errors.Join(err, it.Close()) }()
	more := it.Next()
	if at.Less(s.pos) {
		if err := s.checkUndoRetained(rel, at); err != nil {
			return err
		}
		if err := s.checkNotErased(metaRowsFrom, rel, at); err != nil {
			return err
		}
		// This merges the current rows with the changed keys. For a changed key, its earlier row replaces the current one. The argument
		// named then has a tag byte, which says whether the key had a row, followed by that row.
		err = s.eachChangedKey(rel, at, s.pos, func(key, then, _ []byte) error {
			for ; more && bytes.Compare(it.Key(), key) < 0; more = it.Next() {
				if err := fn(it.Key(), it.Value()); err != nil {
					return err
				}
			}
			if more && bytes.Equal(it.Key(), key) {
				more = it.Next()
			}
			if it.Err() != nil || then[0] == undoAbsentTag {
				return it.Err()
			}
			return fn(key, then[1:])
		})
	}
	for ; more && err == nil; more = it.Next() {
		err = fn(it.Key(), it.Value())
	}
	return err
}

// eachChangedKey calls fn for each key that changed in (from, to], in key order. atFrom and atTo are the key's rows at the two Positions,
// encoded by appendUndoValue. atTo is empty if the key has not changed after to, in which case the snapshot's current row applies. The bytes
// are valid only during the call.
func (s *Snapshot) eachChangedKey(rel delta.RelationID, from, to delta.Position, fn func(key, atFrom, atTo []byte) error) error {
	store := s.state.store
	sorted := store.opts.Spill.NewSorter(spill.SorterOptions{Memory: store.opts.Batch, Combine: keepEarliest})
	defer sorted.Close()
	it, err := s.s.NewIter(undoBounds(rel, from, s.pos))
	if err != nil {
		return wrap("read undo", err)
	}
	var record, pair []byte
	diskFull := false
	err = store.scanUndo(it, func(pos delta.Position, key, old []byte) error {
		record = appendUndoValue(record[:0], old)
		switch {
		// A key's earliest record in (from, to] has its row at from. Its earliest record after to has its row at to.
		case !to.Less(pos):
			pair = appendPair(pair[:0], record, nil)
		case pair == nil: // The very first record is after to, so nothing changed in (from, to].
			return errUnchanged
		default:
			pair = appendPair(pair[:0], nil, record)
		}
		sorted.Stage(key, pair)
		// Once the disk is full, the remaining records stay in memory. Recovery reads changes too, and must not fail for lack of disk space.
		if diskFull {
			return nil
		}
		err := sorted.MakeRoom()
		diskFull = vfs.Scarce(err)
		if diskFull {
			return nil
		}
		return err
	})
	if err == errUnchanged {
		err = nil
	}
	if err = errors.Join(err, wrap("read undo", it.Close())); err != nil {
		return err
	}
	return sorted.Sorted(nil).Each(func(key, pair []byte) error {
		atFrom, atTo, _ := decodePair(pair)
		if len(atFrom) == 0 { // The key has changed only after to.
			return nil
		}
		return fn(key, atFrom, atTo)
	})
}

var errUnchanged = errors.New("the range has no undo record")

// keepEarliest combines two values that eachChangedKey has sorted for the same key. Each is a pair of candidates for the key's rows at two
// Positions. It keeps the earliest candidate for each, because the earliest undo record after a Position has the row at that Position.
func keepEarliest(dst, older, newer []byte) ([]byte, bool) {
	atFrom, atTo, _ := decodePair(older)
	if len(atTo) == 0 {
		_, atTo, _ = decodePair(newer)
	}
	return appendPair(dst, atFrom, atTo), true
}

func appendPair(dst, first, second []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(len(first))), uint64(len(second)))
	return append(append(dst, first...), second...)
}

// cloneUndoRow returns a copy of the previous row in the value of an undo record, or nil if the record says that the key was absent.
func cloneUndoRow(value []byte) []byte {
	if value[0] == undoAbsentTag {
		return nil
	}
	return bytes.Clone(value[1:])
}
