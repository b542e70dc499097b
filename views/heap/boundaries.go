package heap

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
)

// minDedicatedFileBytes is the size from which a relation gets sstables of its own. Its rows, and its undo records, then share no file with
// other keys.
const minDedicatedFileBytes = 8 << 20

// fileEnd is the SpanPolicyFunc through which Pebble asks where to split sstables. It returns the key at which a file that begins with start
// must end, or nil if the file may end anywhere. Files end at the boundaries of a large relation's rows and of its undo records. The reason
// is that new undo records, and often new rows, are at the end of their key range. A file with those keys that extended into the next range
// would overlap all files there, and its compaction would rewrite them needlessly.
func (s *Store) fileEnd(start []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for rel, stats := range s.mu.stats {
		if stats.Bytes < minDedicatedFileBytes {
			continue
		}
		for _, space := range []byte{spaceRow, spaceUndo} {
			lo, hi := bounds(space, rel, nil, nil)
			for _, key := range [][]byte{lo, hi} {
				if bytes.Compare(start, key) < 0 && (end == nil || bytes.Compare(key, end) < 0) {
					end = key
				}
			}
		}
	}
	return pebble.SpanPolicy{}, end, nil
}
