package heap

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
)

// probeSample is after how many keys anyStored looks again whether they are scattered.
const probeSample = 32

// AnyRow reports whether a relation has a row at one of some rising keys. It is much cheaper than a Get for each.
func (s *Store) AnyRow(rel delta.RelationID, keys [][]byte) (bool, error) {
	return s.anyStored(spaceRow, rel, keys)
}

// AnyEntry is AnyRow for the entries of an index.
func (s *Store) AnyEntry(index delta.RelationID, entries [][]byte) (bool, error) {
	return s.anyStored(spaceIndex, index, entries)
}

// anyStored needs one search for all keys that lie between the same two stored ones. When most keys need a search of their own, it asks
// the files' Bloom filters instead.
func (s *Store) anyStored(space byte, id delta.RelationID, keys [][]byte) (found bool, err error) {
	lo, hi := bounds(space, id, nil, nil)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi, UseL6Filters: true})
	if err != nil {
		return false, wrap("read", err)
	}
	var limit []byte
	scattered := false
	for i := 0; i < len(keys) && !found && it.Error() == nil; i++ {
		if !scattered && i%probeSample == 0 {
			scattered = it.Stats().ForwardSeekCount[pebble.InternalIterCall] > i/2
		}
		limit = append(appendKey(limit[:0], space, id, keys[i]), 0)
		full := limit[:len(limit)-1]
		if scattered {
			found = it.SeekPrefixGE(full)
			continue
		}
		state := it.SeekGEWithLimit(full, limit) // without a limit it would pass over any number of deleted keys
		if state == pebble.IterExhausted {
			break
		}
		found = state == pebble.IterValid && string(it.Key()) == string(full)
	}
	return found, wrap("read", it.Close())
}
