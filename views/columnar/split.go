package columnar

import (
	"github.com/miracledb/miracledb/internal/delta"
)

// Remove erases the selected rows of a relation without keys between two ticks, so that the next Snapshot lacks them. No replay repeats
// that: the caller must discard the store if it crashes before a Flush.
func (s *Store) Remove(id delta.RelationID, selected Selection) (err error) {
	s.erasing.Lock()
	defer func() { err = s.finishErasures() }()
	s.apply.Lock()
	defer s.apply.Unlock()
	if r := s.apply.relations[id]; r != nil {
		s.beginErasure(r, &selected)
		r.dirty = true
		s.noteChange(r)
		s.publish()
	}
	return nil
}

// Held returns the Position after which a relation's rows must not expire: see Hold.
func (s *Store) Held(id delta.RelationID) delta.Position {
	s.apply.Lock()
	defer s.apply.Unlock()
	return s.held(id)
}
