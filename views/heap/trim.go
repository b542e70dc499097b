package heap

import (
	"github.com/miracledb/miracledb/internal/delta"
)

// TrimIndex removes the entries of an index that are below upper, outside of any batch. A crash may bring them back.
func (s *Store) TrimIndex(index delta.RelationID, upper []byte) error {
	// A purge could otherwise write back an entry of a queue.
	s.undoFiles.committing.Lock()
	defer s.undoFiles.committing.Unlock()
	out := s.db.NewBatch()
	defer func() { _ = out.Close() }()
	lo, hi := bounds(spaceIndex, index, nil, upper)
	err := out.DeleteRange(lo, hi, nil)
	if err == nil {
		err = s.apply(out)
	}
	return wrap("trim an index", err)
}
