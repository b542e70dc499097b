package group

// Share groups (KIP-932) have members as consumer groups do, but several of them may have a partition at once: who gets which of
// its records is found out when they fetch them. So nobody gives anything up before others get it.

// protocolType is what a group's members call their protocol.
func protocolType(share bool) string {
	if share {
		return "share"
	}
	return "consumer"
}

// shares reports whether the group is a share group.
func (g *group) shares() bool { return g.consumers != nil && g.consumers.share }

// changes reports whether the group may be of another type from now on: it holds nothing of its present one.
func (g *group) changes() bool { return !g.consumers.any() && len(g.offsets) == 0 && !g.kept }

// reconcileSharer returns a member of a share group its whole target.
func (m *Machine) reconcileSharer(g *group, c *consumer, _ []TopicPartition) (changed bool) {
	if c.epoch == g.generation {
		return false
	}
	changed = len(c.target) != len(c.assigned)
	for tp := range c.target {
		_, has := c.assigned[tp]
		changed = changed || !has
	}
	c.assigned = make(map[TopicPartition]int32, len(c.target))
	for tp := range c.target {
		c.assigned[tp] = g.generation
	}
	c.advance(g.generation)
	return changed
}

// assignSimple gives each member some partition of each topic that it reads, and each partition some member: where there are more
// of one than of the other, these go round.
func assignSimple(members []*consumer, topics map[string]Topic) []partitions {
	targets := make([]partitions, len(members))
	for i := range members {
		targets[i] = partitions{}
	}
	for _, s := range bySubscribers(members, topics) {
		for i := range max(len(s.members), int(s.topic.Partitions)) {
			targets[s.members[i%len(s.members)]][TopicPartition{s.topic.ID, int32(i) % s.topic.Partitions}] = struct{}{}
		}
	}
	return targets
}

// Keep holds a share group, members or not, because it has a place in some partition; a group that is not there is made. A group of another
// type stays what it is.
func (m *Machine) Keep(name string) {
	g := m.groups[name]
	if g == nil {
		g = m.newGroup(name)
	}
	if !g.shares() && g.changes() && len(g.members) == 0 {
		g.consumers, g.protocolType = newConsumers(true), protocolType(true)
	}
	g.kept = g.shares()
}

// Full reports whether there are as many groups as there may be: Keep does not ask.
func (m *Machine) Full() bool { return len(m.groups) >= m.options.MaxGroups }

// LetGo ends Keep.
func (m *Machine) LetGo(name string) {
	if g := m.groups[name]; g != nil {
		g.kept = false
		m.forget(g)
	}
}
