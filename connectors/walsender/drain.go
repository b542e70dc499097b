package walsender

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// drainWithin is how long a statement waits for a subscriber that is connected.
const drainWithin = 30 * time.Second

// Drain waits a limited time until the subscribers of a committed member's publication were sent all its changes. It returns the name of a
// slot whose subscriber was not, or "".
func (s *Slots) Drain(ctx context.Context, m *catalog.Member) string {
	ctx, cancel := context.WithTimeout(ctx, drainWithin)
	defer cancel()
	s.refresh()
	p, end := s.o.Catalog.Current().PublicationByID(m.Publication), s.o.Log.End()
	for name, e := range s.all() {
		if p == nil || max(p.Database, catalog.DatabaseID) != e.Database || !e.isFor(p.Name) || s.hasLapsed(&e) {
			continue
		}
		sent, isConnected := s.findSent(name, e.Confirmed)
		if !s.hasChanges(ctx, m, later(sent, m.Since)) {
			continue
		}
		for isConnected && sent.Less(end) && clock.Sleep(ctx, releasePause) {
			sent, isConnected = s.findSent(name, e.Confirmed)
		}
		if sent.Less(end) {
			return name
		}
	}
	return ""
}

// findSent returns the Position up to which a slot's changes were sent.
func (s *Slots) findSent(name string, confirmed log.Position) (_ log.Position, isConnected bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sl := s.mu.inUse[name]; sl != nil && sl.progress != nil {
		return sl.progress.sent(), true
	}
	return confirmed, false
}

// hasChanges reports whether a member may have changes after a Position.
func (s *Slots) hasChanges(ctx context.Context, m *catalog.Member, after log.Position) bool {
	events, err := s.o.Bus.Subscribe(ctx, bus.Source{Relation: m.Relation, From: feed.Place{After: after}})
	if err != nil {
		return true
	}
	defer events.Close()
	batch, err := events.Next()
	return err != nil || len(batch) > 0
}
