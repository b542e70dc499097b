package heap

import "github.com/miracledb/miracledb/internal/delta"

// readAheadRows is the most rows that readAhead caches after one read.
const readAheadRows = 32

// readAhead caches the rows after a key that was just read from Pebble, as long as the cache is far from full. Their blocks are at hand, so
// each costs a small part of a read, and a cold cache warms by ranges instead of by single rows. epoch is the row cache's write counter
// from before that read; nothing is cached if a write has run since.
func (s *Store) readAhead(epoch uint64, rel delta.RelationID, key []byte) {
	if s.IsBehind(rel) { // A scan would wait for a batch that the reader does not need.
		return
	}
	it := s.Scan(rel, successor(nil, key), nil, false)
	defer func() { _ = it.Close() }() // a damaged row is reported when it is actually read
	for n := 0; n < readAheadRows && it.Next(); n++ {
		hasRoom := s.rowCache.add(epoch, it.key, nonNil(it.value))
		if !hasRoom {
			break
		}
	}
}
