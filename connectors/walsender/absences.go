package walsender

import (
	"context"
	"maps"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
)

// An output that may not be truncated cannot be sent again. If it leaves the publications and returns, the subscriber needs the changes of
// the time between. So a slot remembers how far it has sent each such output.

// presence is what a subscriber has of a name.
type presence struct {
	Relation delta.RelationID
	// Until is zero while the relation is sent. Otherwise its changes were sent up to that Position.
	Until log.Position `json:",omitzero"`
}

func (o *output) name() string { return o.rel.Schema + "\x00" + o.rel.Name }

// notePresences stores the names that have left the stream's publications, and the new ones. One that has joined counts as absent until
// the subscriber has confirmed that, because it may resume earlier.
func (s *stream) notePresences(ctx context.Context) error {
	e := s.slot.stored
	now := map[string]presence{}
	for name, p := range e.Presences {
		if p.Until.IsZero() {
			p.Until = s.from
		}
		now[name] = p
	}
	for _, out := range s.outputs {
		was, isKnown := e.Presences[out.name()]
		switch {
		case out.mayTruncate():
			delete(now, out.name())
		case !e.Confirmed.Less(later(out.since, s.o.Catalog.Named(out.rel))):
			now[out.name()] = presence{Relation: out.rel.ID}
		case isKnown:
			now[out.name()] = was
		}
	}
	if maps.Equal(now, e.Presences) {
		return nil
	}
	e.Presences = now
	return s.store(ctx, s.slot, e)
}
