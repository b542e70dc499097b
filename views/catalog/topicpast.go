package catalog

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/log"
)

// topicPast is what earlier definitions say about the records of a topic, and so outlives those definitions.
type topicPast struct {
	// declared is the last table or stream over the topic.
	declared *Relation
	// sentTo are the targets of all publications that its rows have had, also through views.
	sentTo []Copy
}

// The kinds of Copy that a publication makes.
const (
	PublishedTopic = "published topic"
	export         = "export"
	webhook        = "webhook"
)

// Targets returns the places to which a member sends rows.
func (s *Snapshot) Targets(m *Member) []Copy {
	targets := []Copy{{PublishedTopic, m.Topic}, {export, m.Table}}
	if p := s.PublicationByID(m.Publication); p != nil && p.Endpoint != "" {
		targets = append(targets, Copy{webhook, p.Name}, Copy{PublishedTopic, p.Options["dead_letter_topic"]})
	}
	return slices.DeleteFunc(targets, func(c Copy) bool { return c.Name == "" })
}

// SentTo returns the places to which publications have sent the rows of a table or stream, except topics that were deleted since.
func (c *Catalog) SentTo(rel *Relation) []Copy {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.mu.topics[rel.Topic].sentTo)
}

// noteTopicPast updates the topics' pasts for the record that has made the snapshot s. The caller holds mu.
func (c *Catalog) noteTopicPast(s *Snapshot, r *Record) {
	committed := c.current.Load()
	switch {
	case r.Prune != nil:
		for topic, targets := range r.Prune.SentTo {
			id, _ := ParseTopicID(topic) // NewPrune has written it
			c.noteSent(id, targets)
		}
	case r.Topic != nil && r.Topic.Dropped:
		id, _ := ParseTopicID(r.Topic.ID) // the log has checked it
		delete(c.mu.topics, id)
		for source, past := range c.mu.topics {
			past.sentTo = slices.DeleteFunc(past.sentTo, func(to Copy) bool { return to == Copy{PublishedTopic, r.Topic.Name} })
			c.mu.topics[source] = past
		}
	case r.Member != nil && !r.Dropped:
		c.noteMember(s, r.Member)
	case r.Member != nil && committed.members[r.ID] != nil: // A replacement may have given its view other inputs.
		c.noteMember(committed, committed.members[r.ID])
	case r.Relation != nil && !r.Dropped && r.Relation.IsTableOrStream():
		past := c.mu.topics[r.Relation.Topic]
		past.declared = r.Relation
		c.mu.topics[r.Relation.Topic] = past
	}
}

func (c *Catalog) noteMember(s *Snapshot, m *Member) {
	rel, ok := s.ByID(m.Relation)
	if !ok {
		return
	}
	for _, source := range s.WithSources(rel) {
		c.noteSent(source.Topic, s.Targets(m))
	}
}

func (c *Catalog) noteSent(topic log.TopicID, targets []Copy) {
	past, exists := c.mu.topics[topic]
	if !exists {
		return
	}
	for _, to := range targets {
		if !slices.Contains(past.sentTo, to) {
			past.sentTo = append(past.sentTo, to)
		}
	}
	c.mu.topics[topic] = past
}

// listSent returns Prune.SentTo. The caller holds mu.
func (c *Catalog) listSent() map[string][]Copy {
	sent := map[string][]Copy{}
	for topic, past := range c.mu.topics {
		sent[topic.String()] = slices.Clone(past.sentTo)
	}
	maps.DeleteFunc(sent, func(_ string, targets []Copy) bool { return len(targets) == 0 })
	return sent
}

// noteFormerSources sets FormerSources in a definition that takes the place of before, which is empty for a new relation.
func (r *Relation) noteFormerSources(committed *Snapshot, before *Relation, at log.Position) {
	r.FormerSources = before.FormerSources
	was, ok := committed.ByID(before.ID)
	if !ok || r.Kind != MaterializedView {
		return
	}
	r.FormerSources = maps.Collect(maps.All(before.FormerSources))
	for _, source := range committed.WithSources(was) {
		if !source.Topic.IsZero() {
			r.FormerSources[source.Topic] = at
		}
	}
}
