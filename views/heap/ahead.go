package heap

import (
	"errors"
	"maps"

	"github.com/miracledb/miracledb/internal/delta"
)

// The relations of a store may advance separately, as the materialized views do. The store then tracks three kinds of Position:
//   - The store's Position, which no relation is beyond. A batch of Begin moves it.
//   - The complete Position, which all relations have reached (SetComplete).
//   - A relation's own Position, which a batch of BeginFor writes together with the relation's rows.
//
// A relation is at the later of its own Position and the complete Position, so a relation that does not change needs no write.
//
// Pebble has these three under the keys metaNewest, metaPosition and metaAhead. undoFiles.committing is the lock that serializes commits.

func maxPosition(a, b delta.Position) delta.Position {
	if a.Less(b) {
		return b
	}
	return a
}

// BeginFor starts a batch that advances only the relations in owners to pos, which must not be above the store's Position. Such batches may
// run concurrently with each other and with a batch from Begin, provided that they write different keys.
func (s *Store) BeginFor(pos delta.Position, owners ...delta.RelationID) (*Batch, error) {
	s.mu.RLock()
	failed := s.mu.failed
	s.mu.RUnlock()
	if failed != nil {
		return nil, failed
	}
	b := s.newBatch(pos)
	b.owners = owners
	return b, nil
}

// SetComplete makes the batch record that all relations have reached pos, for a store in which some relations lag behind. Without the call,
// the batch records that all relations have reached the batch's Position.
func (b *Batch) SetComplete(pos delta.Position) { b.complete = &pos }

// SetComplete records that all relations have reached pos, in a write of its own. No batch from Begin may be open during the call.
func (s *Store) SetComplete(pos delta.Position) error {
	s.undoFiles.committing.Lock()
	defer s.undoFiles.committing.Unlock()
	if !s.Complete().Less(pos) {
		return nil
	}
	out := s.db.NewBatch()
	defer func() { _ = out.Close() }()
	err := out.Set(metaPosition, pos.AppendBinary(nil), nil)
	if err == nil {
		err = s.apply(out)
	}
	if err != nil {
		return wrap("commit", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.complete = pos
	return nil
}

// FlushReached durably records that the given relations have reached pos, even if they did not change at that Position. The caller must have
// read them at pos. Without the record, a replay after a crash would have to compute them at pos again, which is not possible for all
// relations.
func (s *Store) FlushReached(pos delta.Position, relations ...delta.RelationID) error {
	if len(relations) == 0 || !s.DurablePosition().Less(pos) {
		return nil
	}
	if err := s.noteReached(pos, relations); err != nil {
		return wrap("commit", err)
	}
	return s.Flush()
}

// noteReached records that relations have reached pos. It writes the key metaReached, and not the key metaAhead that batches write. A large
// batch enters Pebble as files without holding the commit lock, so a write to metaAhead could overwrite that batch's later Position.
func (s *Store) noteReached(pos delta.Position, relations []delta.RelationID) error {
	s.undoFiles.committing.Lock()
	defer s.undoFiles.committing.Unlock()
	out := s.db.NewBatch()
	defer func() { _ = out.Close() }()
	for _, rel := range relations {
		if !s.PositionOf(rel).Less(pos) {
			continue
		}
		if err := out.Set(metaKey(metaReached, rel), pos.AppendBinary(nil), nil); err != nil {
			return err
		}
	}
	if out.Empty() {
		return nil
	}
	if err := s.apply(out); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, rel := range relations {
		s.mu.ahead[rel] = maxPosition(s.mu.ahead[rel], pos)
	}
	return nil
}

// Complete returns the Position that all relations have reached.
func (s *Store) Complete() delta.Position {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.complete
}

// PositionOf returns the Position that one relation has reached.
func (s *Store) PositionOf(rel delta.RelationID) delta.Position {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return maxPosition(s.mu.complete, s.mu.ahead[rel])
}

// Ahead returns the Position of each relation that has advanced beyond the Position that all relations have reached (Complete).
func (s *Store) Ahead() map[delta.RelationID]delta.Position {
	s.mu.RLock()
	defer s.mu.RUnlock()
	ahead := maps.Clone(s.mu.ahead)
	maps.DeleteFunc(ahead, func(_ delta.RelationID, pos delta.Position) bool { return !s.mu.complete.Less(pos) })
	return ahead
}

// SnapshotAt returns a snapshot of the newest state that reports pos as its Position. Unlike Snapshot.AsOf, it does not undo later writes, so
// the caller must read only relations that are at pos.
func (s *Store) SnapshotAt(pos delta.Position) (*Snapshot, error) {
	snap, err := s.Snapshot()
	if err == nil {
		snap.pos = pos
	}
	return snap, err
}

// ChangedSince reports whether a relation may have changes after a Position.
func (s *Store) ChangedSince(rel delta.RelationID, pos delta.Position) bool {
	return !s.isUnchanged(rel, pos, pos)
}

// writePosition adds the keys that record the batch's Position to the Pebble batch. A batch from BeginFor records the Position for its own
// relations, and a batch from Begin records it for the store.
func (b *Batch) writePosition() (err error) {
	pos := b.pos.AppendBinary(nil)
	for _, rel := range b.owners {
		err = errors.Join(err, b.b.Set(metaKey(metaAhead, rel), pos, nil))
	}
	// owners is nil in a batch from Begin. Such a batch writes metaNewest only after SetComplete, because otherwise both Positions are equal.
	switch {
	case b.owners != nil:
		return err
	case b.complete == nil:
		return b.b.Set(metaPosition, pos, nil)
	}
	complete := maxPosition(*b.complete, b.store.Complete())
	return errors.Join(b.b.Set(metaNewest, pos, nil), b.b.Set(metaPosition, complete.AppendBinary(nil), nil))
}

// notePosition updates the Positions in memory after a commit. The caller holds the store's mutex.
func (b *Batch) notePosition() {
	s := b.store
	for _, rel := range b.owners {
		s.mu.ahead[rel] = b.pos
	}
	if b.owners != nil {
		return
	}
	// committedPosition lets a new snapshot learn its Position without a read from Pebble.
	s.committedPosition.Store(new(b.pos))
	s.mu.position = b.pos
	if b.complete == nil {
		s.mu.complete = b.pos
	} else {
		s.mu.complete = maxPosition(s.mu.complete, *b.complete)
	}
}

// orderIngest keeps a batch that has spilled to disk, and so enters Pebble as files, from becoming durable before the earlier batches.
// Pebble flushes its memtables before an ingestion only if they share a key with the ingested files, so orderIngest deletes the same unused
// key in both.
func (b *Batch) orderIngest() error {
	out := b.store.db.NewBatch()
	defer func() { _ = out.Close() }()
	if err := errors.Join(b.b.Delete(metaAhead, nil), out.Delete(metaAhead, nil)); err != nil {
		return err
	}
	return b.store.apply(out)
}

// pruneAhead deletes the separately stored Position of each empty relation, once that Position is below both floor and the Position that all
// relations have reached. floor is the Position below which history is discarded. Without this, the Positions of dropped relations would stay
// forever.
func (b *Batch) pruneAhead(floor delta.Position) (err error) {
	s := b.store
	s.mu.Lock()
	defer s.mu.Unlock()
	for rel, pos := range s.mu.ahead {
		if _, exists := s.mu.stats[rel]; !exists && pos.Less(floor) && pos.Less(s.mu.complete) {
			err = errors.Join(err, b.b.Delete(metaKey(metaAhead, rel), nil), b.b.Delete(metaKey(metaReached, rel), nil))
			delete(s.mu.ahead, rel)
		}
	}
	return err
}

func (s *Store) loadAhead() error {
	raise := func(rel delta.RelationID, pos delta.Position) { s.mu.ahead[rel] = maxPosition(s.mu.ahead[rel], pos) }
	if err := s.eachRelationPosition(metaAhead, raise); err != nil {
		return err
	}
	return s.eachRelationPosition(metaReached, raise)
}

// eachRelationPosition calls fn with each relation that has a key with the prefix name, and with the Position that is stored there.
func (s *Store) eachRelationPosition(name []byte, fn func(delta.RelationID, delta.Position)) error {
	it, err := s.db.NewIter(metaBounds(name))
	if err != nil {
		return wrap("read Positions", err)
	}
	defer it.Close()
	for it.First(); it.Valid(); it.Next() {
		// relationOf expects one byte before the id, and the prefix name has two.
		rel, err := relationOf(it.Key()[1:])
		if err != nil {
			return err
		}
		pos, err := delta.DecodePosition(it.Value())
		if err != nil {
			return err
		}
		fn(rel, pos)
	}
	return wrap("read Positions", it.Error())
}
