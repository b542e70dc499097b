package txn

import (
	"bytes"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// keySet is what a batch of new rows takes in a table's primary key, or in one of its unique indexes.
type keySet struct {
	id     delta.RelationID
	index  bool
	keys   [][]byte // by row; nil: the row takes no entry
	sorted [][]byte // not empty
	rising bool     // the rows come in this order
}

// newKeys gives the primary keys of rows, followed by their entries in the unique ones of indexes. A stream has none. distinct is false when
// two rows collide.
func newKeys(rel *catalog.Relation, indexes []catalog.Index, rs []row.Row) (sets []keySet, distinct bool) {
	if !rel.Keyed() {
		return nil, true
	}
	primary, buf := keySet{id: rel.ID, keys: make([][]byte, len(rs))}, make([]byte, 0, 24*len(rs))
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
		set := keySet{id: x.ID, index: true, keys: make([][]byte, len(rs)), sorted: make([][]byte, 0, len(rs))}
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
		if set.rising = rise(set.sorted); set.rising {
			continue
		}
		set.sorted = slices.Clone(set.sorted)
		if slices.SortFunc(set.sorted, bytes.Compare); !rise(set.sorted) {
			return nil, false
		}
	}
	return sets, true
}

// rise reports whether each key is above the one before.
func rise(keys [][]byte) bool {
	for i := 1; i < len(keys); i++ {
		if bytes.Compare(keys[i-1], keys[i]) >= 0 {
			return false
		}
	}
	return true
}

// How an insert locks its row, and its entries of unique indexes.
var (
	newRowLock   = modes(ToWrite(plan.ForNoKeyUpdate))
	newEntryLock = Mode(plan.ForUpdate).set()
)

// lock returns how the keys of the set are locked.
func (set *keySet) lock() modes {
	if set.index {
		return newEntryLock
	}
	return newRowLock
}

// anyUsed reports whether the transaction has changed or claimed one of the keys, or has its lock on disk.
func (tx *Tx) anyUsed(sets []keySet) (used bool, err error) {
	for _, set := range sets {
		for i := 0; i < len(set.sorted) && tx.recent.latest.len()+len(tx.claims) > 0; i++ {
			_, changed := tx.recent.latest.get(Resource{set.id, string(set.sorted[i])})
			if _, claimed := tx.claims[Resource{set.id, string(set.sorted[i])}]; changed || claimed {
				return true, nil
			}
		}
		if tx.disk == nil {
			continue
		}
		highest := tx.disk.highest[set.id]
		var full []byte
		for i := 0; i < len(set.sorted) && string(set.sorted[i]) <= highest; i++ {
			full = appendKey(full[:0], set.id, set.sorted[i])
			if _, used, err = tx.disk.find(full); used || err != nil {
				return used, err
			}
		}
	}
	return false, nil
}

// lockAll calls lock under the sequencer's mutex, unless one of the keys is locked or pending.
func (tx *Tx) lockAll(sets []keySet, lock func()) bool {
	s := tx.seq
	s.lockListed(sets[0].id)
	defer s.mu.Unlock()
	if tx.doomed != nil || tx.broken != nil {
		return false
	}
	others := slices.ContainsFunc(s.mu.locks.spilled, func(other *Tx) bool { return other != tx })
	for _, set := range sets {
		for _, key := range set.sorted {
			if others {
				s.mu.locks.surface(Resource{set.id, string(key)}, tx)
			}
			if s.mu.locks.locks.at(Resource{set.id, string(key)}) != nil || s.mu.pending.at(Resource{set.id, string(key)}) != nil {
				return false
			}
		}
	}
	lock()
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
		if set.index {
			probe = s.o.Rows.AnyEntry
		}
		if found, err = probe(set.id, set.sorted); found || err != nil {
			break
		}
	}
	return found, err
}

// InsertAll inserts copies of rows with their locks and claims, all or none like Load. It uses Load once the transaction has so many changes
// that this is likely to repay its cost.
func (tx *Tx) InsertAll(rel *catalog.Relation, rs []row.Row) (ok bool, err error) {
	if err := tx.Unpack(); err != nil {
		return false, err
	}
	if tx.repaysLoad(tx.size) {
		return tx.Load(rel, rel.Indexes, rs)
	}
	if len(rs) == 0 || !rel.Keyed() || rel.Temporary() {
		return false, nil
	}
	sets, err := tx.lockNewKeys(rel, rs)
	if sets == nil {
		return false, err
	}
	for i, key := range sets[0].keys {
		for _, set := range sets[1:] {
			if set.keys[i] == nil {
				continue
			}
			if err := tx.Claim(set.id, set.keys[i], key); err != nil {
				return false, err
			}
		}
		if err := tx.Write(Change{Relation: rel, Key: key, New: slices.Clone(rs[i]), replaced: replaced{known: !tx.Truncated(rel.ID)}}); err != nil {
			return false, err
		}
	}
	return true, nil
}

// repaysLoad reports whether a transaction with changes of some size should insert further rows by Load.
func (tx *Tx) repaysLoad(size int64) bool {
	return tx.spills() && (tx.disk != nil || size >= int64(tx.seq.o.Spill)/4)
}

// lockNewKeys locks the keys and unique values of a table's new rows in the lock table. It returns nil unless all are free.
func (tx *Tx) lockNewKeys(rel *catalog.Relation, rs []row.Row) ([]keySet, error) {
	sets, distinct := newKeys(rel, rel.Indexes, rs)
	if used, err := tx.anyUsed(sets); !distinct || used || err != nil || !tx.lockAll(sets, func() { tx.grantAll(sets) }) {
		return nil, err
	}
	if taken, err := tx.anyStored(sets); taken || err != nil {
		return nil, err
	}
	return sets, nil
}

// grantAll takes the locks of free keys. The caller holds the sequencer's mutex.
func (tx *Tx) grantAll(sets []keySet) {
	for _, set := range sets {
		h := holder{tx, set.lock()}
		for _, key := range set.sorted {
			res := Resource{set.id, string(key)}
			tx.seq.mu.locks.lockOf(res).grant(h, res)
			tx.noteTaken(res, h.modes)
		}
	}
}
