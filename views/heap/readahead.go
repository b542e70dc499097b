package heap

import "github.com/miracledb/miracledb/internal/delta"

// readAheadRows is the most rows that readAhead caches after one read.
const readAheadRows = 32

// readAhead adds the rows that follow a key to the row cache, after that key was read from Pebble. It stops at a row that is already cached,
// or when the cache is about half full. The rows' blocks are already in memory, so each row costs a small part of a read, and a cold cache
// warms by ranges instead of by single rows. epoch is the row cache's write counter from before that read; nothing is cached if a write has
// run since.
func (s *Store) readAhead(epoch uint64, rel delta.RelationID, key []byte) {
	// A scan would wait for the background batch that is writing the relation, although the reader's snapshot does not need that batch.
	if s.IsBehind(rel) {
		return
	}
	it := s.Scan(rel, successor(nil, key), nil, false)
	defer func() { _ = it.Close() }() // An error is ignored, because a damaged row is reported when it is actually read.
	for n := 0; n < readAheadRows && it.Next(); n++ {
		hasRoom := s.rowCache.add(epoch, it.key, nonNil(it.value))
		if !hasRoom {
			break
		}
	}
}
