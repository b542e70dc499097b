package catalog

import (
	"cmp"
	"maps"
	"slices"
)

// AbandonedRows says that a publication has stopped sending a table or materialized view, whose rows the consumers may still have.
type AbandonedRows struct {
	// Topic is Member.Topic, and may be a pattern.
	Topic string `json:"topic"`
	// Name is the relation's name with its schema, as in Member.Tag.
	Name string `json:"name"`
}

// Abandoned lists the abandoned rows. An entry ends when its topic is deleted, or gets a relation of that name again.
func (c *Catalog) Abandoned() []AbandonedRows {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.listAbandoned()
}

// listAbandoned is Abandoned for a caller that holds mu.
func (c *Catalog) listAbandoned() []AbandonedRows {
	return slices.SortedFunc(maps.Keys(c.mu.abandoned), func(a, b AbandonedRows) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Name, b.Name))
	})
}

// rowsSentBy returns what a member would abandon. isKnown is false if it sends no table or materialized view to a topic.
func (s *Snapshot) rowsSentBy(m *Member) (_ AbandonedRows, isKnown bool) {
	rel, ok := s.ByID(m.Relation)
	if !ok || m.Topic == "" || rel.Kind == Stream {
		return AbandonedRows{}, false
	}
	return AbandonedRows{m.Topic, cmp.Or(m.Tag, rel.Schema+"."+rel.Name)}, true
}

// noteAbandoned updates the abandoned rows for the record that has made the snapshot s. The caller holds mu.
func (c *Catalog) noteAbandoned(s *Snapshot, r *Record) {
	committed := c.current.Load()
	switch {
	case r.Prune != nil:
		clear(c.mu.abandoned)
		for _, a := range r.Prune.Abandoned {
			c.mu.abandoned[a] = true
		}
	case r.Topic != nil && r.Topic.Dropped:
		maps.DeleteFunc(c.mu.abandoned, func(a AbandonedRows, _ bool) bool { return a.Topic == r.Topic.Name })
	case r.Member != nil && r.Dropped && committed.members[r.ID] != nil:
		if a, isKnown := committed.rowsSentBy(committed.members[r.ID]); isKnown {
			c.mu.abandoned[a] = true
		}
	case r.Member != nil && !r.Dropped:
		m := r.Member
		if a, isKnown := s.rowsSentBy(m); isKnown {
			delete(c.mu.abandoned, a)
		}
		for _, former := range committed.members { // A rename takes the rows under the old tag back.
			if former.Relation == m.Relation && former.Topic == m.Topic && former.Publication == m.Publication {
				delete(c.mu.abandoned, AbandonedRows{m.Topic, former.Tag})
			}
		}
	}
}
