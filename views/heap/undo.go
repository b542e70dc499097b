package heap

import (
	"bytes"
	"cmp"
	"context"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// SetUndoFloor says that nobody will ask for a past below pos any more: not a circuit's durable checkpoint, not the
// columnar manifest, not a subscription. A floor never goes back. The records go with a later batch.
func (s *Store) SetUndoFloor(pos delta.Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.wanted.Less(pos) {
		s.mu.wanted = pos
	}
}

// UndoFloor is the earliest Position that Changes and AsOf may be asked for.
func (s *Store) UndoFloor() delta.Position {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.wanted
}

// lightUndoShare is the part of Options.UndoBatch that is worth a removal once the floor has passed all of it.
const lightUndoShare = 50

// prune adds the removal of undo records below the floor to the batch, when enough have been written since the last
// time: range deletions are few and wide, as Pebble likes them.
func (b *Batch) prune() (floor delta.Position, err error) {
	s := b.store
	s.mu.RLock()
	wanted, floor := s.mu.wanted, s.mu.floor
	s.mu.RUnlock()
	if b.pos.Less(wanted) {
		wanted = b.pos
	}
	// Under a light load the records would stay for hours, and every compaction would write them again.
	if s.undoLeft.IsZero() && s.undoWritten > s.opts.UndoBatch/lightUndoShare {
		s.undoWritten, s.undoLeft = 0, b.pos
	}
	// What a removal had to leave goes once the floor has passed it. Otherwise the records of a burst would stay until the next one.
	enough, passed := s.undoWritten >= s.opts.UndoBatch, !s.undoLeft.IsZero() && !wanted.Less(s.undoLeft)
	if b.spilled != nil || b.owners != nil || !floor.Less(wanted) || !enough && !passed && !s.freesUndoFile(floor, wanted) {
		return floor, nil
	}
	for rel := range s.undoRelations {
		lo, kept := appendPrefix(nil, spaceUndo, rel), after(wanted)
		if rel == marks { // the state at the floor can still be read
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
	// Relations that are written to come back; the others have nothing left but what is above the floor, which a later
	// round takes: keep them until then.
	if enough {
		s.undoWritten, s.undoLeft = 0, b.pos
	} else if passed {
		s.undoLeft = delta.Position{}
	}
	return wanted, nil
}

// raiseFloor forgets the relations that have no undo records left. The caller holds mu and files.committing.
func (s *Store) raiseFloor(floor delta.Position) {
	if s.mu.floor == floor {
		return
	}
	s.mu.floor = floor
	for rel, last := range s.mu.changed {
		if rel != marks && !floor.Less(last) {
			delete(s.undoRelations, rel)
			delete(s.mu.changed, rel)
		}
	}
}

// Appends calls fn with each kept append that changed rel and the number of its changed rows, the newest first, until fn returns false.
func (s *Snapshot) Appends(rel delta.RelationID, fn func(pos delta.Position, rows int64) bool) error {
	s, err := s.having(rel)
	if err != nil {
		return err
	}
	it, err := s.s.NewIter(&pebble.IterOptions{LowerBound: appendUndoKey(nil, rel, delta.Position{}, nil), UpperBound: appendUndoKey(nil, rel, after(s.pos), nil)})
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
			if rows > 0 && !fn(current, rows) || s.checkKept(pos) != nil {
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

// ChangesAt calls fn for each key of rel that the append at pos changed, in key order: for appends whose changes are too many for memory.
// The bytes are fn's to keep. Memory is taken for what changed later.
func (s *Snapshot) ChangesAt(rel delta.RelationID, pos delta.Position, fn func(Difference) error) error {
	s, err := s.having(rel)
	if err != nil {
		return err
	}
	var later map[string][]byte
	if pos.Less(s.pos) {
		if later, err = s.undo(rel, pos, s.pos); err != nil {
			return err
		}
	}
	undone, err := s.s.NewIter(&pebble.IterOptions{LowerBound: appendUndoKey(nil, rel, pos, nil), UpperBound: appendUndoKey(nil, rel, after(pos), nil)})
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
	var full []byte
	var copies slab
	err = s.state.store.scanUndo(undone, func(_ delta.Position, key, old []byte) error {
		full = appendKey(full[:0], spaceRow, rel, key)
		c := Difference{Key: copies.clone(key), Old: copies.clone(old)}
		var changed bool
		if c.New, changed = later[string(full)]; !changed && advance(now, full) {
			v, err := now.ValueAndErr()
			if err != nil {
				return wrap("read undo", err)
			}
			c.New = copies.clone(nonNil(v))
		}
		if (c.Old == nil) == (c.New == nil) && bytes.Equal(c.Old, c.New) {
			return nil
		}
		return fn(c)
	})
	if err != nil {
		return err
	}
	return wrap("read undo", now.Error())
}

// slab makes many small copies with few allocations.
type slab []byte

const slabBytes = 32 << 10

func (s *slab) clone(b []byte) []byte {
	if len(b) == 0 || len(b) > slabBytes/8 {
		return bytes.Clone(b)
	}
	if len(*s) < len(b) {
		*s = make(slab, slabBytes)
	}
	n := copy(*s, b)
	b, *s = (*s)[:n:n], (*s)[n:]
	return b
}

// AsOf gives the state at an earlier Position, from undo records. It lives on s: close s after the last use of it. Its
// memory is what changed since, per relation asked for. Errors: NotFound when that past is no longer kept.
func (s *Snapshot) AsOf(pos delta.Position) (*Snapshot, error) {
	if s.past != nil {
		return nil, errs.New(errs.Invalid, "heap: a snapshot in the past has no past of its own")
	}
	if s.pos.Less(pos) {
		return nil, errs.New(errs.Invalid, "heap: position %v is after the snapshot's, %v", pos, s.pos)
	}
	if err := s.checkKept(pos); err != nil {
		return nil, err
	}
	return &Snapshot{s: s.s, state: s.state, epoch: s.epoch, pos: s.pos, background: s.background, past: &past{of: s, at: pos}}, nil
}

// past is what differs from a snapshot at an earlier Position, found per relation when it is first asked for.
type past struct {
	of *Snapshot
	at delta.Position

	mu struct {
		sync.Mutex
		relations map[delta.RelationID]map[string][]byte
	}
}

// relation gives the older values by full row key.
func (p *past) relation(rel delta.RelationID) (map[string][]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m, ok := p.mu.relations[rel]; ok {
		return m, nil
	}
	of, err := p.of.having(rel)
	if err != nil {
		return nil, err
	}
	if err := of.checkKept(p.at); err != nil { // The snapshot of a background batch may have a later floor.
		return nil, err
	}
	if err := of.checkRemembered(metaRowsFrom, rel, p.at); err != nil {
		return nil, err
	}
	m, err := of.undo(rel, p.at, of.pos)
	if err != nil {
		return nil, err
	}
	if p.mu.relations == nil {
		p.mu.relations = map[delta.RelationID]map[string][]byte{}
	}
	p.mu.relations[rel] = m
	return m, nil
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

// checkKept reports whether undo records reach back to pos in this snapshot.
func (s *Snapshot) checkKept(pos delta.Position) error {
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

// undo gives, for each key changed in (from, to], its full row key and what it was at from; nil: absent.
func (s *Snapshot) undo(rel delta.RelationID, from, to delta.Position) (map[string][]byte, error) {
	it, err := s.s.NewIter(&pebble.IterOptions{
		LowerBound: appendUndoKey(nil, rel, after(from), nil),
		UpperBound: appendUndoKey(nil, rel, after(to), nil),
	})
	if err != nil {
		return nil, wrap("read undo", err)
	}
	defer it.Close()
	m := map[string][]byte{}
	var full []byte
	return m, s.state.store.scanUndo(it, func(_ delta.Position, key, old []byte) error {
		full = appendKey(full[:0], spaceRow, rel, key)
		if _, seen := m[string(full)]; !seen { // the earliest record holds what was there at from
			m[string(full)] = bytes.Clone(old)
		}
		return nil
	})
}
