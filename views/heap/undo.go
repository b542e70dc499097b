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

// SetUndoFloor declares that nobody needs the past before pos any more, so that a later batch may remove the undo records up to pos. The
// caller must take all users of the past into account: the last durable checkpoint of the circuits, the column store's last flush, and
// subscriptions. This limit, the undo floor, never moves back.
func (s *Store) SetUndoFloor(pos delta.Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.wanted.all.Less(pos) {
		s.mu.wanted.all = pos
	}
}

// UndoFloor returns the earliest Position that may be passed to Changes and AsOf, as SetUndoFloor has declared it.
func (s *Store) UndoFloor() delta.Position {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.wanted.all
}

// lightUndoShare lowers the threshold for removing undo records under a light load. Once Options.UndoBatch/lightUndoShare records have been
// written, a removal is scheduled for the moment when no reader needs any of those records.
const lightUndoShare = 50

// pruneUndo makes the batch delete the undo records up to the floor, which is the oldest Position that readers need. It returns the Positions
// up to which records are deleted once the batch has committed. Pebble copes best with few, wide range deletions, so pruneUndo deletes only
// in four cases:
//   - Many records have been written since the last deletion.
//   - The floor has passed the records that the last deletion had to leave.
//   - A file of undo records outside Pebble can be freed.
//   - A relation is no longer kept (kept.go).
func (b *Batch) pruneUndo() (floor floors, err error) {
	s := b.store
	s.mu.RLock()
	next, floor := s.mu.wanted, s.mu.floor
	s.mu.RUnlock()
	if b.pos.Less(next.all) {
		next.all = b.pos
	}
	wanted, isReleased := next.all, next.releasesAnyOf(floor)
	// A light load takes hours to reach Options.UndoBatch, and every compaction would rewrite the records meanwhile. A removal is therefore
	// scheduled after far fewer records.
	if s.leftoverUndoThrough.IsZero() && s.undoWritten > s.opts.UndoBatch/lightUndoShare {
		s.undoWritten, s.leftoverUndoThrough = 0, b.pos
	}
	// A removal leaves the records that readers still need. Another removal is due once no reader needs those leftovers. Otherwise the
	// records of a burst of writes would stay until the next burst.
	manyWritten := s.undoWritten >= s.opts.UndoBatch
	leftoversExpired := !s.leftoverUndoThrough.IsZero() && !wanted.Less(s.leftoverUndoThrough)
	// Only a batch from Begin, which has no owners, removes records. It must not have spilled to disk, because such a batch has already
	// entered Pebble at this point.
	if b.spilled != nil || b.owners != nil || !floor.all.Less(wanted) && !isReleased {
		return floor, nil
	}
	isDue := manyWritten || leftoversExpired || isReleased || s.freesUndoFile(floor.all, wanted)
	if !isDue {
		return floor, nil
	}
	next = floor.raisedTo(next)
	if err := errors.Join(b.deleteUndo(next), b.pruneAhead(wanted)); err != nil {
		return floor, wrap("prune", err)
	}
	// This removal leaves the records between the floor and the batch's Position. leftoverUndoThrough schedules a later removal for them.
	if manyWritten {
		s.undoWritten, s.leftoverUndoThrough = 0, b.pos
	} else if leftoversExpired {
		s.leftoverUndoThrough = delta.Position{}
	}
	return next, nil
}

// deleteUndo makes the batch delete the undo records up to some floors, and store those.
func (b *Batch) deleteUndo(f floors) error {
	for rel := range b.store.undoRelations {
		lo, kept := appendPrefix(nil, spaceUndo, rel), nextPosition(f.of(rel))
		// The state at exactly the floor stays readable, so the Mark that says so must not be deleted.
		if rel == marksRelation {
			kept = f.of(rel)
		}
		if err := b.b.DeleteRange(lo, appendUndoKey(nil, rel, kept, nil), nil); err != nil {
			return err
		}
	}
	return errors.Join(b.b.Set(metaFloor, f.all.AppendBinary(nil), nil), b.b.Set(metaKept, f.encodeKept(), nil))
}

// raiseFloor notes that a commit has deleted the undo records up to floor, and stops tracking the relations that have no records left. The
// caller holds mu and undoFiles.committing.
func (s *Store) raiseFloor(floor floors) {
	if s.mu.floor.all == floor.all && len(s.mu.floor.kept) == len(floor.kept) && !floor.releasesAnyOf(s.mu.floor) {
		return
	}
	s.mu.floor = floor
	for rel, last := range s.mu.lastChange {
		// The pseudo-relation of the marks, which list the readable Positions, stays tracked because it keeps its record at floor.
		if rel != marksRelation && !floor.of(rel).Less(last) {
			delete(s.undoRelations, rel)
			delete(s.mu.lastChange, rel)
		}
	}
}

// Appends lists the recent appends that changed rel, newest first, as far back as the undo records (the previous values of rows) are
// retained. It calls fn with each append's Position and the number of rows that the append changed, until fn returns false.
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
		// An append may have several Pebble entries, so its count is complete only when an entry of an earlier append is reached.
		if pos != current {
			if rows > 0 && !fn(current, rows) {
				return nil
			}
			if s.checkUndoRetained(rel, pos) != nil {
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

// WritesAt calls fn, in key order, with the old and the new row of each key of rel that the append at pos wrote. It is meant for an append
// whose changes do not fit in memory. Unlike Writes, it does not sort those changes, so it is faster if few changes follow pos. fn may keep
// the bytes.
func (s *Snapshot) WritesAt(rel delta.RelationID, pos delta.Position, fn func(Difference) error) error {
	s, err := s.snapshotFor(rel)
	if err != nil {
		return err
	}
	var later map[string][]byte // the rows that the append at pos left, for the keys that later appends have changed
	if pos.Less(s.pos) {
		later, err = s.readEarlierRows(rel, pos, s.pos, s.state.store.opts.Batch)
	}
	// If the later changes do not fit into memory, Writes reads the same append, because it can sort on disk.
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
		// If no later append has changed the key, its current row is the row that this append left. A key without a current row was deleted.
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

// CheckUndo verifies the undo records of rel by reading them all. Errors: Corrupt if a record is damaged.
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

// checkUndoRetained returns NotFound unless the snapshot's undo records of a relation reach back to pos.
func (s *Snapshot) checkUndoRetained(rel delta.RelationID, pos delta.Position) error {
	b, found, err := get(s.s, nil, metaFloor)
	if err != nil || !found {
		return err
	}
	var f floors
	if f.all, err = delta.DecodePosition(b); err != nil || !pos.Less(f.all) {
		return err
	}
	if f.kept, err = readKept(s.s); err != nil {
		return err
	}
	if floor := f.of(rel); pos.Less(floor) {
		return errs.New(errs.NotFound, "history thinned: the rows at position %v are no longer kept, only those from %v on", pos, floor).
			WithHint("Read from the current state, or restore a backup that reaches back further.")
	}
	return nil
}

var errUndoTooLarge = errors.New("the undo records do not fit in memory")

// readEarlierRows returns the rows that the keys which changed in (from, to] had at the Position from, by Pebble key. The row is nil if the
// key was absent. It fails with errUndoTooLarge if the result would take more than room bytes.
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
		if _, seen := m[string(pebbleKey)]; !seen { // A key's earliest record has the row that the key had at from.
			m[string(pebbleKey)] = bytes.Clone(old)
			room -= limit.Bytes(len(pebbleKey) + len(old) + mapEntryBytes)
		}
		if room < 0 {
			return errUndoTooLarge
		}
		return nil
	})
}
