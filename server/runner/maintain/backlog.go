package maintain

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/watchdog"
	"github.com/miracledb/miracledb/views/catalog"
)

// The changes that a view has yet to process wait in the changes.Buffer. This file bounds that backlog without holding up other relations:
// once one relation's backlog exceeds Options.MaxBacklog, the writers of the tables and streams from which the slow view is computed wait.
// A follower and the producers of an external Kafka cluster cannot be made to wait in this way, so awaitsRoom has a bound for all relations.

// relationSet is a set of relations that is not modified once it has been published.
type relationSet map[delta.RelationID]bool

// limitBacklogs decides whose writers must wait. It also stops a view whose step has stalled, because they would otherwise wait without end.
func (c *source) limitBacklogs() {
	// If the Buffer as a whole is full, every view that is behind holds up the writers.
	bound := int64(c.o.MaxBacklog)
	if c.isBufferFull() {
		bound = 0
	}
	slowed := c.o.scheduler.findSlowPipelines(c.o.Changes.FindBacklogs(bound))
	c.slowed.Store(&slowed)
	// No view is stopped during a replay, however slow it is.
	if len(slowed) > 0 && !c.isReplaying.Load() {
		c.o.Watch.Interrupt(func(rel *catalog.Relation) bool { return slowed[rel.ID] }, watchdog.ErrBlocking)
	}
}

// findSlowPipelines finds the views that are furthest behind in reading the given relations. It returns them together with the views that
// they wait for, and all relations from which either are computed.
func (s *scheduler) findSlowPipelines(backlogs []delta.RelationID) relationSet {
	s.mu.Lock()
	defer s.mu.Unlock()
	var slow []*task
	for _, id := range backlogs {
		consumed := s.mu.plan.Consumed(id)
		for reader := range s.mu.plan.Readers(id) {
			if reader.Awake() && s.mu.plan.At(reader) <= consumed {
				slow = append(slow, reader.Value, s.mu.plan.FindCause(reader).Value)
			}
		}
	}
	found, snap := relationSet{}, s.mu.newest.Catalog
	for _, k := range slow {
		rel, exists := snap.ByID(k.id)
		if k.isBackfill() {
			rel = k.Fill.Rel
		} else if !exists {
			continue
		}
		for _, in := range snap.WithSources(rel) {
			found[in.ID] = true
		}
	}
	return found
}

// HasSlowView reports whether the writers of a table or stream must wait, because a view that is computed from it is too far behind.
func (r *Views) HasSlowView(id delta.RelationID) bool { return (*r.source.slowed.Load())[id] }
