package lsm

import (
	"bytes"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/limit"
)

// The owner of a Map with a Cache deletes a key when it reads the key into memory, and puts it back at its next eviction. If each such
// deletion became a tombstone at once, every batch of reads would add a small file that spans all keys, and every few of those files
// would make Pebble rewrite a whole level. Such a Map therefore defers its deletions:
//
//   - Delete adds the key to a set in memory, one set for each section. Reads skip the keys in these sets.
//   - The first Put or Add in a section begins to drain its set. Each write is preceded by the tombstones of the smaller keys, so an
//     ascending run stays one. A key that is written again needs no tombstone. Commit writes the rest and drops the set.
//   - A flush drains all sets, so a checkpoint has every deletion. So does a Delete that finds the sets too large.
//
// A section is the keys that share their first Layout.Section bytes. To drain a set is to write its tombstones.
//
// A set only grows until it is dropped. A scan can thus keep the sets that it began with, and sees no later write.

const (
	// deferredMemTables bounds the memory of the sets, in memtables of the Map. The bound is about the size of one eviction.
	deferredMemTables = 12
	// deferredKeyBytes is about what a set takes for a key beside its bytes.
	deferredKeyBytes = 48
)

// deletions is the set of the deleted keys of one section whose tombstones are not committed.
type deletions struct {
	section []byte
	// order maps each key to the number of keys that were deleted before it.
	order map[string]int
	bytes limit.Bytes
	// While the set isDraining, unwritten has the keys that no write has passed yet, in ascending order.
	isDraining bool
	unwritten  []string
}

// deletionsOf returns the set of a key's section, or nil.
func (m *Map) deletionsOf(key []byte) *deletions {
	for _, d := range m.deferred {
		if bytes.HasPrefix(key, d.section) {
			return d
		}
	}
	return nil
}

// has reports whether the set has a key. d may be nil.
func (d *deletions) has(key []byte) bool {
	if d == nil {
		return false
	}
	_, exists := d.order[string(key)]
	return exists
}

// Deferred returns the memory that deferred deletions take, in addition to the Map's own memory.
func (m *Map) Deferred() (sum limit.Bytes) {
	for _, d := range m.deferred {
		sum += d.bytes
	}
	return sum
}

// CommitDeferred is a Commit that also writes all deferred deletions, and so frees their memory.
func (m *Map) CommitDeferred() error {
	for _, d := range m.deferred {
		d.beginDraining()
	}
	defer m.reclaimer.wake()
	return m.Commit()
}

func (d *deletions) beginDraining() {
	if !d.isDraining {
		d.isDraining = true
		d.unwritten = slices.AppendSeq(make([]string, 0, len(d.order)), maps.Keys(d.order))
		slices.Sort(d.unwritten)
	}
}

// canDefer reports whether the deletion of a key may join a set. A set that is draining takes no more keys.
func (m *Map) canDefer(key []byte) bool {
	if m.layout == nil || len(key) < m.layout.Section {
		return false
	}
	d := m.deletionsOf(key)
	return d == nil || !d.isDraining
}

func (m *Map) deferDeletion(key []byte) error {
	d := m.deletionsOf(key)
	if d == nil {
		d = &deletions{section: bytes.Clone(key[:m.layout.Section]), order: map[string]int{}}
		m.deferred = append(m.deferred, d)
	}
	if !d.has(key) {
		d.order[string(key)] = len(d.order)
		d.bytes += limit.Bytes(len(key) + deferredKeyBytes)
	}
	if m.Deferred() > limit.Bytes(deferredMemTables*m.memTable) {
		return m.CommitDeferred()
	}
	return nil
}

// drainUpTo precedes the write of a key. It writes the deferred deletions of the smaller keys in its section, and reports whether the
// key itself had one. The write replaces that deletion, so it must follow even after an error.
func (m *Map) drainUpTo(key []byte) (wasDeleted bool, err error) {
	d := m.deletionsOf(key)
	if d == nil {
		return false, nil
	}
	d.beginDraining()
	smaller := 0
	for smaller < len(d.unwritten) && d.unwritten[smaller] < string(key) {
		smaller++
	}
	wasDeleted = smaller < len(d.unwritten) && d.unwritten[smaller] == string(key)
	if wasDeleted {
		// This removes the key from the list, by moving the smaller keys up over it.
		copy(d.unwritten[1:], d.unwritten[:smaller])
		d.unwritten = d.unwritten[1:]
	}
	return wasDeleted, m.drain(d, smaller)
}

// drain writes the tombstones of the first count keys that a set has not written. After an error, the next Commit writes the others.
func (m *Map) drain(d *deletions, count int) error {
	for range count {
		key := []byte(d.unwritten[0])
		d.unwritten = d.unwritten[1:]
		if err := m.writeTombstone(key); err != nil {
			return err
		}
	}
	return nil
}

// deletedKeys is the deferred deletions at one moment. It has each set with the number of keys that the set had then.
type deletedKeys []struct {
	set   *deletions
	count int
}

func (m *Map) snapshotDeleted() deletedKeys {
	snapshot := make(deletedKeys, len(m.deferred))
	for i, d := range m.deferred {
		snapshot[i].set, snapshot[i].count = d, len(d.order)
	}
	return snapshot
}

func (s deletedKeys) has(key []byte) bool {
	for _, d := range s {
		if bytes.HasPrefix(key, d.set.section) {
			order, exists := d.set.order[string(key)]
			return exists && order < d.count
		}
	}
	return false
}
