package group

// Share groups (KIP-932) have members as consumer groups do, but several members may be assigned the same partition. Its records are
// divided among them when they fetch. So no member needs to give up a partition before another gets it.

// protocolType returns the protocol type that Kafka reports for a share group or a consumer group.
func protocolType(share bool) string {
	if share {
		return "share"
	}
	return "consumer"
}

// shares reports whether the group is a share group.
func (g *group) shares() bool { return g.consumers != nil && g.consumers.share }

// mayChangeType reports whether the group has no state of its current type: no consumers, offsets or delivery state.
func (g *group) mayChangeType() bool { return !g.consumers.any() && len(g.offsets) == 0 && !g.kept }

// reconcileSharer assigns a member of a share group its whole target at once, and reports whether its assignment has changed.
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

// assignSimple pairs each topic's subscribers with its partitions round-robin, so that every subscriber has a partition and every partition
// has a subscriber.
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

// Keep retains a share group even without members, because the driver has delivery state for it in some partition. It creates the group if
// necessary. A group of another type that has members or offsets is left as it is.
func (m *Machine) Keep(name string) {
	g := m.groups[name]
	if g == nil {
		g = m.newGroup(name)
	}
	if !g.shares() && g.mayChangeType() && len(g.members) == 0 {
		g.consumers, g.protocolType = newConsumers(true), protocolType(true)
	}
	g.kept = g.shares()
}

// Full reports whether the number of groups has reached MaxGroups. Keep does not check that limit.
func (m *Machine) Full() bool { return len(m.groups) >= m.options.MaxGroups }

// LetGo undoes Keep, and removes the group if it has no other state.
func (m *Machine) LetGo(name string) {
	if g := m.groups[name]; g != nil {
		g.kept = false
		m.forget(g)
	}
}
