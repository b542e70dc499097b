package heap

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// An undo record holds the row that a key had before an append changed it. Its key is the relation, the append's Position and the row's
// key. The earliest record of a key after a Position therefore has the key's row at that Position. This file reads past states from these
// records, and removes the records below the undo floor, the oldest Position that readers still need.

// SetUndoFloor declares that no reader needs the past below pos any more, including the circuits' durable checkpoint, the column store's
// manifest and subscriptions. The floor never moves back. A later batch removes the records.
func (s *Store) SetUndoFloor(pos delta.Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.wantedFloor.Less(pos) {
		s.mu.wantedFloor = pos
	}
}

// UndoFloor is the earliest Position that Changes and AsOf may be asked for.
func (s *Store) UndoFloor() delta.Position {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.wantedFloor
}

// lightUndoShare lowers the threshold for removing undo records under a light load. Once Options.UndoBatch/lightUndoShare records have been
// written, pruneUndo removes them as soon as no reader needs any of them.
const lightUndoShare = 50

// pruneUndo adds the removal of the undo records below the floor to the batch. The floor is the oldest Position that readers need. A removal
// happens only if many records have been written since the last one, if the floor has passed the records that the last one left, or if an
// undo file can be freed. That keeps range deletions few and wide, which Pebble handles best. It returns the floor that holds after the
// batch.
func (b *Batch) pruneUndo() (floor delta.Position, err error) {
	s := b.store
	s.mu.RLock()
	wanted, floor := s.mu.wantedFloor, s.mu.floor
	s.mu.RUnlock()
	if b.pos.Less(wanted) {
		wanted = b.pos
	}
	// Under a light load the records would stay for hours, and every compaction would write them again.
	if s.leftoverUndoThrough.IsZero() && s.undoWritten > s.opts.UndoBatch/lightUndoShare {
		s.undoWritten, s.leftoverUndoThrough = 0, b.pos
	}
	// The records that a removal had to leave are removed once the floor has passed them. Otherwise the records of a burst of writes would
	// stay until the next burst.
	manyWritten := s.undoWritten >= s.opts.UndoBatch
	leftoversExpired := !s.leftoverUndoThrough.IsZero() && !wanted.Less(s.leftoverUndoThrough)
	// Only a batch of Begin that is still in memory removes records. A spilled batch has already entered Pebble at this point.
	if b.spilled != nil || b.owners != nil || !floor.Less(wanted) {
		return floor, nil
	}
	isDue := manyWritten || leftoversExpired || s.freesUndoFile(floor, wanted)
	if !isDue {
		return floor, nil
	}
	for rel := range s.undoRelations {
		lo, kept := appendPrefix(nil, spaceUndo, rel), nextPosition(wanted)
		if rel == marksRelation { // The state at the floor can still be read, so the Mark that says so is kept.
			kept = wanted
		}
		if err := b.b.DeleteRange(lo, appendUndoKey(nil, rel, kept, nil), nil); err != nil {
			return floor, wrap("prune", err)
		}
	}
	if err := b.b.Set(metaFloor, wanted.AppendBinary(nil), nil); err != nil {
		return floor, wrap("prune", err)
	}
	if err := b.pruneAhead(wanted); err != nil {
		return floor, wrap("prune", err)
	}
	// This removal leaves the records between the floor and the batch's Position. leftoverUndoThrough schedules a later removal for them.
	if manyWritten {
		s.undoWritten, s.leftoverUndoThrough = 0, b.pos
	} else if leftoversExpired {
		s.leftoverUndoThrough = delta.Position{}
	}
	return wanted, nil
}

// raiseFloor forgets the relations that have no undo records left. The caller holds mu and undoFiles.committing.
func (s *Store) raiseFloor(floor delta.Position) {
	if s.mu.floor == floor {
		return
	}
	s.mu.floor = floor
	for rel, last := range s.mu.lastChange {
		if rel != marksRelation && !floor.Less(last) {
			delete(s.undoRelations, rel)
			delete(s.mu.lastChange, rel)
		}
	}
}

// Appends calls fn with each kept append that changed rel and the number of its changed rows, the newest first, until fn returns false.
func (s *Snapshot) Appends(rel delta.RelationID, fn func(pos delta.Position, rows int64) bool) error {
	s, err := s.snapshotFor(rel)
	if err != nil {
		return err
	}
	lo, hi := appendUndoKey(nil, rel, delta.Position{}, nil), appendUndoKey(nil, rel, nextPosition(s.pos), nil)
	it, err := s.s.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return wrap("read undo", err)
	}
	defer it.Close()
	var current delta.Position
	rows := int64(0)
	for it.Last(); it.Valid(); it.Prev() {
		var pos delta.Position
		records := int64(0)
		err := s.state.store.visitUndo(it, func(at delta.Position, _, _ []byte) error {
			pos, records = at, records+1
			return nil
		})
		if err != nil {
			return err
		}
		if pos != current {
			if rows > 0 && !fn(current, rows) {
				return nil
			}
			if s.checkUndoRetained(pos) != nil {
				return nil
			}
			current, rows = pos, 0
		}
		rows += records
	}
	if rows > 0 && it.Error() == nil {
		fn(current, rows)
	}
	return wrap("read undo", it.Error())
}

// WritesAt calls fn, in key order, for each key of rel that the append at pos wrote. It is for appends whose changes do not fit in
// memory: it is faster than Writes if few changes follow pos. fn may keep the bytes.
func (s *Snapshot) WritesAt(rel delta.RelationID, pos delta.Position, fn func(Difference) error) error {
	s, err := s.snapshotFor(rel)
	if err != nil {
		return err
	}
	var later map[string][]byte // the rows at pos of the keys that have changed since
	if pos.Less(s.pos) {
		later, err = s.readEarlierRows(rel, pos, s.pos, s.state.store.opts.Batch)
	}
	if err == errUndoTooLarge {
		return s.Writes(rel, delta.Position{Epoch: pos.Epoch, Sequence: pos.Sequence - 1}, pos, fn)
	} else if err != nil {
		return err
	}
	first, end := appendUndoKey(nil, rel, pos, nil), appendUndoKey(nil, rel, nextPosition(pos), nil)
	undone, err := s.s.NewIter(&pebble.IterOptions{LowerBound: first, UpperBound: end})
	if err != nil {
		return wrap("read undo", err)
	}
	defer undone.Close()
	lo, hi := bounds(spaceRow, rel, nil, nil)
	now, err := s.s.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return wrap("read undo", err)
	}
	defer now.Close()
	now.First()
	var pebbleKey []byte
	var copies byteArena
	err = s.state.store.scanUndo(undone, func(_ delta.Position, key, old []byte) error {
		pebbleKey = appendKey(pebbleKey[:0], spaceRow, rel, key)
		c := Difference{Key: copies.clone(key), Old: copies.clone(old)}
		var changed bool
		if c.New, changed = later[string(pebbleKey)]; !changed && advance(now, pebbleKey) {
			v, err := now.ValueAndErr()
			if err != nil {
				return wrap("read undo", err)
			}
			c.New = copies.clone(nonNil(v))
		}
		return fn(c)
	})
	if err != nil {
		return err
	}
	return wrap("read undo", now.Error())
}

// byteArena makes many small copies with few allocations.
type byteArena []byte

const arenaChunkBytes = 32 << 10

func (s *byteArena) clone(b []byte) []byte {
	if len(b) == 0 || len(b) > arenaChunkBytes/8 {
		return bytes.Clone(b)
	}
	if len(*s) < len(b) {
		*s = make(byteArena, arenaChunkBytes)
	}
	n := copy(*s, b)
	b, *s = (*s)[:n:n], (*s)[n:]
	return b
}

// CheckUndo reads all undo records of rel. Errors: Corrupt for a damaged one.
func (s *Snapshot) CheckUndo(ctx context.Context, rel delta.RelationID) (err error) {
	lo, hi := bounds(spaceUndo, rel, nil, nil)
	it, err := s.s.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return wrap("read undo", err)
	}
	for it.First(); it.Valid() && err == nil; it.Next() {
		err = s.state.store.visitUndo(it, func(delta.Position, []byte, []byte) error { return nil })
		err = cmp.Or(err, context.Cause(ctx))
	}
	return cmp.Or(wrap("read undo", it.Close()), err)
}

// checkUndoRetained returns NotFound unless the snapshot's undo records reach back to pos.
func (s *Snapshot) checkUndoRetained(pos delta.Position) error {
	b, found, err := get(s.s, nil, metaFloor)
	if err != nil || !found {
		return err
	}
	floor, err := delta.DecodePosition(b)
	if err != nil {
		return err
	}
	if pos.Less(floor) {
		return errs.New(errs.NotFound, "history thinned: the rows at position %v are no longer kept, only those from %v on", pos, floor).
			WithHint("Read from the current state, or restore a backup that reaches back further.")
	}
	return nil
}

var errUndoTooLarge = errors.New("the undo records do not fit in memory")

// readEarlierRows maps the Pebble key of each row that changed in (from, to] to the row at from, which is nil if the key was absent. It fails with
// errUndoTooLarge if that takes more than room.
func (s *Snapshot) readEarlierRows(rel delta.RelationID, from, to delta.Position, room limit.Bytes) (map[string][]byte, error) {
	it, err := s.s.NewIter(undoBounds(rel, from, to))
	if err != nil {
		return nil, wrap("read undo", err)
	}
	defer it.Close()
	m := map[string][]byte{}
	var pebbleKey []byte
	return m, s.state.store.scanUndo(it, func(_ delta.Position, key, old []byte) error {
		pebbleKey = appendKey(pebbleKey[:0], spaceRow, rel, key)
		if _, seen := m[string(pebbleKey)]; !seen { // the earliest record holds what was there at from
			m[string(pebbleKey)] = bytes.Clone(old)
			room -= limit.Bytes(len(pebbleKey) + len(old) + mapEntryBytes)
		}
		if room < 0 {
			return errUndoTooLarge
		}
		return nil
	})
}
