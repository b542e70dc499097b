package heap

import (
	"context"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views"
)

// This file implements Reader for the Store, for a Snapshot and for a Batch. A large write may go on in a background batch while the store
// advances. A read of its relations through the Store or a Snapshot waits until that batch has ended (Await, snapshotFor).

var _ views.Snapshot = (*Snapshot)(nil)

// Reader reads the newest rows (a *Store), the rows at one Position (a *Snapshot), or the rows that a batch sees (a *Batch). Rows come in
// key order. Scan and IndexScan read the keys in [lower, upper), and a nil bound leaves that end open.
type Reader interface {
	// Position returns the Position of the last append that the reader sees.
	Position() delta.Position
	// Get returns a row, which the caller may keep. found is false if there is none.
	Get(rel delta.RelationID, key []byte) (row []byte, found bool, err error)
	// GetIndex returns the primary key to which an index entry points.
	GetIndex(index delta.RelationID, entry []byte) (key []byte, found bool, err error)
	// Scan iterates over keys and rows of a relation.
	Scan(rel delta.RelationID, lower, upper []byte, reverse bool) *Iterator
	// IndexScan iterates over the entries of an index (Key) and the primary keys they name (Value).
	IndexScan(index delta.RelationID, lower, upper []byte, reverse bool) *Iterator
}

var (
	_ Reader = (*Store)(nil)
	_ Reader = (*Snapshot)(nil)
	_ Reader = (*Batch)(nil)
)

// getter is a Pebble DB or snapshot.
type getter interface {
	Get(key []byte) ([]byte, io.Closer, error)
	NewIter(*pebble.IterOptions) (*pebble.Iterator, error)
}

// get appends the value of a Pebble key to dst.
func get(g getter, dst, pebbleKey []byte) ([]byte, bool, error) {
	v, closer, err := g.Get(pebbleKey)
	if err == pebble.ErrNotFound {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, wrap("read", err)
	}
	if dst == nil {
		dst = make([]byte, 0, len(v)) // An empty row must not be returned as nil, which means an absent row.
	}
	dst = append(dst, v...)
	return dst, true, wrap("read", closer.Close())
}

func (s *Store) get(dst, pebbleKey []byte) ([]byte, bool, error) { return get(s.db, dst, pebbleKey) }

// Get reads the newest committed row.
func (s *Store) Get(rel delta.RelationID, key []byte) (row []byte, found bool, err error) {
	return s.AppendGet(nil, rel, key)
}

// AppendGet is like Get, but appends the row to dst.
func (s *Store) AppendGet(dst []byte, rel delta.RelationID, key []byte) (row []byte, found bool, err error) {
	return s.getCached(nil, dst, spaceRow, rel, key)
}

// GetIndex reads the newest committed index entry.
func (s *Store) GetIndex(index delta.RelationID, entry []byte) (key []byte, found bool, err error) {
	return s.getCached(nil, nil, spaceIndex, index, entry)
}

// Scan iterates over the rows committed when it was called.
func (s *Store) Scan(rel delta.RelationID, lower, upper []byte, reverse bool) *Iterator {
	return s.scan(spaceRow, rel, lower, upper, reverse)
}

// IndexScan iterates over the index entries committed when it was called.
func (s *Store) IndexScan(index delta.RelationID, lower, upper []byte, reverse bool) *Iterator {
	return s.scan(spaceIndex, index, lower, upper, reverse)
}

func (s *Store) scan(space byte, id delta.RelationID, lower, upper []byte, reverse bool) *Iterator {
	if err := s.Await(context.Background(), id); err != nil {
		return &Iterator{err: err}
	}
	return newIterator(s.newestState(), space, id, lower, upper, reverse, nil)
}

// Snapshot is the store at one Position. It is safe for several goroutines.
type Snapshot struct {
	s     *pebble.Snapshot
	state readState // s together with the store's write counter from when s was taken, which scans need to skip tombstones
	epoch uint64    // the row cache's count of writes just before s was taken
	pos   delta.Position
	// past is nil unless the snapshot comes from AsOf. It has the earlier values of the rows that have changed since the Position of AsOf.
	past *past
	// background has the large writes that were still running in the background when s was taken. Reads of their relations wait for them.
	background backgrounds
}

// Snapshot returns a snapshot of the newest committed state. The caller should close it soon, because compactions cannot remove the old
// versions that it sees.
func (s *Store) Snapshot() (*Snapshot, error) {
	s.mu.RLock() // The lock keeps a background batch from ending before the snapshot has recorded that it must wait for the batch.
	defer s.mu.RUnlock()
	snap, err := s.snapshot()
	if err == nil {
		snap.background = s.holdBackgrounds(snap.pos)
	}
	return snap, err
}

func (s *Store) snapshot() (*Snapshot, error) {
	snap := &Snapshot{state: s.newestState(), epoch: s.rowCache.epoch.Load()}
	// committedPosition is nil during a commit, and is a new pointer afterwards. If it is the same before and after the snapshot is taken, no
	// commit has moved the store's Position in between.
	settled := s.committedPosition.Load()
	snap.s = s.db.NewSnapshot()
	snap.state.getter = snap.s
	if settled != nil && settled == s.committedPosition.Load() {
		snap.pos = *settled
		return snap, nil
	}
	// A commit may be under way, and the snapshot may or may not include it, so the Position is read from the snapshot. It is the later of
	// the Position that all relations have reached and, if some relations lag behind, the store's own.
	for _, key := range [][]byte{metaPosition, metaNewest} {
		var pos delta.Position
		b, found, err := get(snap.s, nil, key)
		if err == nil && found {
			pos, err = delta.DecodePosition(b)
		}
		if err != nil {
			snap.s.Close()
			return nil, err
		}
		snap.pos = maxPosition(snap.pos, pos)
	}
	return snap, nil
}

// Position returns the Position of the last append that the snapshot includes.
func (s *Snapshot) Position() delta.Position {
	if s.past != nil {
		return s.past.at
	}
	return s.pos
}

// Close releases the snapshot. Its iterators must be closed first.
func (s *Snapshot) Close() error {
	if s.past != nil {
		return s.past.close() // The Pebble snapshot belongs to the Snapshot on which AsOf was called.
	}
	s.background.release()
	return wrap("close snapshot", s.s.Close())
}

// Get reads a row.
func (s *Snapshot) Get(rel delta.RelationID, key []byte) (row []byte, found bool, err error) {
	if s.past != nil {
		old, err := s.past.relation(rel)
		if err != nil {
			return nil, false, err
		}
		if v, isChanged, err := old.get(appendKey(nil, spaceRow, rel, key)); isChanged || err != nil {
			return v, v != nil, err
		}
	}
	return s.state.store.getCached(s, nil, spaceRow, rel, key)
}

// GetIndex reads an index entry.
func (s *Snapshot) GetIndex(index delta.RelationID, entry []byte) (key []byte, found bool, err error) {
	if s.past != nil {
		return nil, false, errPastIndex
	}
	return s.state.store.getCached(s, nil, spaceIndex, index, entry)
}

var errPastIndex = errs.New(errs.Unsupported, "heap: indexes are not kept for the past; scan the relation")

// Scan iterates over the rows of a relation.
func (s *Snapshot) Scan(rel delta.RelationID, lower, upper []byte, reverse bool) *Iterator {
	s, err := s.snapshotFor(rel)
	if err != nil {
		return &Iterator{err: err}
	}
	var old earlierRows
	if s.past != nil {
		if old, err = s.past.relation(rel); err != nil {
			return &Iterator{err: err}
		}
	}
	it := newIterator(s.state, spaceRow, rel, lower, upper, reverse, old.memory)
	if old.disk != nil {
		it.overlaySpilled(old.disk, spaceRow, rel, lower, upper)
	}
	return it
}

// IndexScan iterates over the entries of an index. It fails with Unsupported on a snapshot from AsOf, because indexes keep no history.
func (s *Snapshot) IndexScan(index delta.RelationID, lower, upper []byte, reverse bool) *Iterator {
	s, err := s.snapshotFor(index)
	if err != nil {
		return &Iterator{err: err}
	}
	if s.past != nil {
		return &Iterator{err: errPastIndex}
	}
	return newIterator(s.state, spaceIndex, index, lower, upper, reverse, nil)
}

// Count returns the exact number of rows of rel. For a snapshot from AsOf, it does not count the rows of the past, but those of the snapshot
// on which AsOf was called.
func (s *Snapshot) Count(rel delta.RelationID) (int64, error) {
	s, err := s.snapshotFor(rel)
	if err != nil {
		return 0, err
	}
	b, found, err := get(s.s, nil, metaKey(metaStats, rel))
	if err != nil || !found {
		return 0, err
	}
	st, err := decodeStats(b)
	return st.Rows, err
}

// Scan iterates over the rows of a relation, with the batch's own writes up to now.
func (b *Batch) Scan(rel delta.RelationID, lower, upper []byte, reverse bool) *Iterator {
	return b.iterator(spaceRow, rel, lower, upper, reverse)
}

// IndexScan iterates over the entries of an index, with the batch's own writes up to now.
func (b *Batch) IndexScan(index delta.RelationID, lower, upper []byte, reverse bool) *Iterator {
	return b.iterator(spaceIndex, index, lower, upper, reverse)
}

// StoredRows iterates over the rows of a relation from a key on, without the batch's own writes.
func (b *Batch) StoredRows(rel delta.RelationID, lower []byte) *Iterator {
	return newIterator(b.store.newestState(), spaceRow, rel, lower, nil, false, nil)
}

// StoredEntries iterates over the entries of an index without the batch's own writes.
func (b *Batch) StoredEntries(index delta.RelationID, lower, upper []byte) *Iterator {
	return newIterator(b.store.newestState(), spaceIndex, index, lower, upper, false, nil)
}

func (b *Batch) iterator(space byte, id delta.RelationID, lower, upper []byte, reverse bool) *Iterator {
	if b.spilled == nil {
		return newIterator(b.store.newestState(), space, id, lower, upper, reverse, b.collectWrites(space, id))
	}
	if err := b.spill(); err != nil { // This moves the remaining writes to disk, so that one map has them all.
		return &Iterator{err: err}
	}
	it := newIterator(b.store.newestState(), space, id, lower, upper, reverse, nil)
	it.overlaySpilled(b.spilled, space, id, lower, upper)
	return it
}

// collectWrites collects what the batch wrote to one relation or index. It passes over all of the batch's writes, which is acceptable because
// scans within a batch are rare.
func (b *Batch) collectWrites(space byte, id delta.RelationID) map[string][]byte {
	prefix := string(appendPrefix(nil, space, id))
	over := map[string][]byte{}
	b.addRunsToOverlay(id)
	for k, w := range b.overlay {
		if len(k) >= prefixSize && k[:prefixSize] == prefix {
			over[k] = w.value
		}
	}
	return over
}
