package columnar

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
)

// Remove deletes the selected rows of a relation without keys between two ticks, so that the next Snapshot lacks them. When a shard is split,
// each new shard starts from a copy of the old shard's store, and uses Remove to drop the other shards' rows. A replay does not repeat the
// removal, so the caller must discard the store if the process crashes before the next Flush.
func (s *Store) Remove(ctx context.Context, id delta.RelationID, selected Selection) error {
	if err := s.erase(ctx, id, selected); err != nil {
		return err
	}
	s.apply.Lock()
	defer s.apply.Unlock()
	s.publish()
	return nil
}

// Held returns the Position up to which all readers have read a relation. Rows of later appends must not expire yet.
func (s *Store) Held(id delta.RelationID) delta.Position {
	s.apply.Lock()
	defer s.apply.Unlock()
	return s.expiryHold(id)
}
