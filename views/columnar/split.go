package columnar

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
)

// Remove erases the selected rows of a relation without keys between two ticks, so that the next Snapshot lacks them. No replay repeats
// that: the caller must discard the store if it crashes before a Flush.
func (s *Store) Remove(ctx context.Context, id delta.RelationID, selected Selection) error {
	if err := s.erase(ctx, id, selected); err != nil {
		return err
	}
	s.apply.Lock()
	defer s.apply.Unlock()
	s.publish()
	return nil
}

// Held returns the Position after which a relation's rows must not expire: see Hold.
func (s *Store) Held(id delta.RelationID) delta.Position {
	s.apply.Lock()
	defer s.apply.Unlock()
	return s.expiryHold(id)
}
