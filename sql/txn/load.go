package txn

import (
	"bytes"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn/buffer"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file has Tx.Load, the fast path for inserting many new rows, as COPY does. It checks a whole batch of keys at once in three places:
// the transaction's own changes, the locks and unapplied commits of other transactions, and the stored rows. It keeps the row locks in the
// write buffer instead of the lock table (bufferedlocks.go). If any key is in use, it refuses the batch, and the caller inserts the rows one
// by one.

// keySet holds the keys that a batch of new rows has in one index of a table: the primary key or a unique index.
type keySet struct {
	id      delta.RelationID
	isIndex bool
	keys    [][]byte // one for each row, or nil for a row that has no entry in the index
	sorted  [][]byte // the non-nil keys in ascending order; there is at least one
}

// newKeys returns one keySet with the rows' primary keys, followed by one for each unique index in which the rows have entries. It returns
// none for a relation without a primary key. distinct is false if two rows have the same key in any set.
func newKeys(rel *catalog.Relation, indexes []catalog.Index, rs []row.Row) (sets []keySet, distinct bool) {
	if !rel.Keyed() {
		return nil, true
	}
	primary := keySet{id: rel.ID, keys: make([][]byte, len(rs))}
	buf := make([]byte, 0, 24*len(rs))
	for i, r := range rs {
		n := len(buf)
		buf = rows.Key(buf, rel, r)
		primary.keys[i] = slices.Clip(buf[n:])
	}
	primary.sorted = primary.keys
	sets = append(sets, primary)
	for i := range indexes {
		x := &indexes[i]
		if !x.Unique {
			continue
		}
		set := keySet{id: x.ID, isIndex: true, keys: make([][]byte, len(rs)), sorted: make([][]byte, 0, len(rs))}
		for j, r := range rs {
			if entry, ok := rows.Entry(rel, x, r); ok {
				set.keys[j], set.sorted = entry, append(set.sorted, entry)
			}
		}
		if len(set.sorted) > 0 {
			sets = append(sets, set)
		}
	}
	for i := range sets {
		set := &sets[i]
		if areAscending(set.sorted) {
			continue
		}
		// The set of primary keys shares this slice with keys, which must stay in the order of the rows.
		set.sorted = slices.Clone(set.sorted)
		slices.SortFunc(set.sorted, bytes.Compare)
		if !areAscending(set.sorted) {
			return nil, false
		}
	}
	return sets, true
}

// areAscending reports whether each key is greater than the one before.
func areAscending(keys [][]byte) bool {
	for i := 1; i < len(keys); i++ {
		if bytes.Compare(keys[i-1], keys[i]) >= 0 {
			return false
		}
	}
	return true
}

// These are the modes in which an insert locks its row, and its entries of unique indexes.
var (
	newRowLock   = modes(ToWrite(plan.ForNoKeyUpdate))
	newEntryLock = Mode(plan.ForUpdate).set()
)

// lockModes returns how the keys of the set are locked.
func (set *keySet) lockModes() modes {
	if set.isIndex {
		return newEntryLock
	}
	return newRowLock
}

// anyUsed reports whether the transaction's write buffer has a row, a unique value or a lock at one of the keys.
func (tx *Tx) anyUsed(sets []keySet) (bool, error) {
	for _, set := range sets {
		for _, key := range set.sorted {
			if used, err := tx.changes.Uses(set.id, key); used || err != nil {
				return used, err
			}
		}
	}
	return false, nil
}

// lockAll locks all keys of a bulk insert and keeps the locks in the write buffer, which must not have those keys yet. It locks nothing and
// returns false if a key is already locked or may have an unapplied change.
func (tx *Tx) lockAll(sets []keySet) bool {
	s := tx.seq
	s.lockAndIndex(sets[0].id)
	defer s.mu.Unlock()
	if tx.abortErr != nil || tx.diskErr != nil {
		return false
	}
	// Other transactions may keep row locks in their write buffers. Those locks are copied into the lock table, where the check finds them.
	others := slices.ContainsFunc(s.mu.locks.buffering, func(other *Tx) bool { return other != tx })
	for _, set := range sets {
		if s.hasUncached(set.id) {
			return false
		}
		for _, key := range set.sorted {
			if others {
				s.mu.locks.importBufferedLocks(Resource{set.id, string(key)}, tx)
			}
			if s.mu.locks.locks.at(Resource{set.id, string(key)}) != nil || s.mu.pending.at(Resource{set.id, string(key)}) != nil {
				return false
			}
		}
	}
	for _, set := range sets {
		for _, key := range set.sorted {
			tx.changes.LockUnused(set.id, key, buffer.Locks(set.lockModes()))
		}
	}
	tx.announceBuffered()
	return true
}

// anyStored reports whether the heap has one of the keys. The answer is final once lockAll has locked them.
func (tx *Tx) anyStored(sets []keySet) (found bool, err error) {
	s := tx.seq
	for _, set := range sets {
		if tx.Truncated(set.id) {
			continue
		}
		probe := s.o.Rows.AnyRow
		if set.isIndex {
			probe = s.o.Rows.AnyEntry
		}
		if found, err = probe(set.id, set.sorted); found || err != nil {
			break
		}
	}
	return found, err
}

// loadSpillDivisor makes a bulk insert spill to disk early, at Options.Spill / loadSpillDivisor bytes. More rows are likely to follow, and
// the commit path for spilled transactions handles them faster.
const loadSpillDivisor = 4

// InsertAll is Load with all indexes of the relation.
func (tx *Tx) InsertAll(rel *catalog.Relation, rs []row.Row) (ok bool, err error) {
	return tx.Load(rel, rel.Indexes, rs)
}

// Load inserts a batch of rows without adding an entry to the lock table for each row. It also reserves their values in the unique indexes
// among the given indexes. It keeps no reference to rs.
//
// Load inserts all rows or none. ok is false if a primary key or a unique value occurs twice in the batch, already exists, is locked, or was
// used earlier in the transaction. It is also false for a temporary table, for a keyed stream, and after an erasure in the transaction. The
// caller then inserts the rows one by one, so that each row waits or fails by itself.
func (tx *Tx) Load(rel *catalog.Relation, indexes []catalog.Index, rs []row.Row) (ok bool, err error) {
	if len(rs) == 0 || rel.Temporary() || rel.Events != nil || tx.erases {
		return false, nil
	}
	sets, ok := newKeys(rel, indexes, rs)
	if ok && rel.Keyed() {
		ok, err = tx.lockNewKeys(sets)
	}
	if !ok || err != nil {
		return false, err
	}
	// After this insert, the table's changes are no longer only rows that ALTER TABLE has copied (rewritten.go).
	delete(tx.rewritten, rel.ID)
	// The applier is told that no stored row has these keys. That is not known after a TRUNCATE, because anyStored then skips its check.
	stored := buffer.Stored{Known: !tx.Truncated(rel.ID)}
	for i, r := range rs {
		c := Change{Relation: rel, New: r}
		for _, set := range sets {
			if !set.isIndex {
				c.Key = set.keys[i]
			} else if set.keys[i] != nil && err == nil {
				err = tx.changes.Claim(set.id, set.keys[i], c.Key)
			}
		}
		if err == nil {
			err = tx.changes.WriteUnused(&c, stored, buffer.Locks(newRowLock))
		}
		if err != nil {
			return false, err
		}
	}
	tx.encodeAhead()
	return true, tx.limitMemory(tx.seq.o.Spill / loadSpillDivisor)
}

// lockNewKeys locks the keys and unique values of a table's new rows, and reports whether all are free.
func (tx *Tx) lockNewKeys(sets []keySet) (free bool, err error) {
	// The write buffer lists its locks in the order of savepoints, so the older row locks must move there before the new ones.
	if slices.ContainsFunc(tx.taken.list, takenLock.isRow) {
		if err := tx.bufferLocks(); err != nil {
			return false, err
		}
	}
	if used, err := tx.anyUsed(sets); used || err != nil || !tx.lockAll(sets) {
		return false, err
	}
	tx.noteLoaded(sets)
	taken, err := tx.anyStored(sets)
	return !taken, err
}
