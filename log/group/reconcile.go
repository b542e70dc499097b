package group

// Reconciliation moves a member from its current partitions to its target, in steps that the member confirms by its heartbeats. A partition
// has at most one owner at any time. It is freed when its owner reports that it no longer has it, or leaves the group, and only then is it
// assigned to the next member.

// reconcile moves a member as far towards its target as it can, and reports whether its assignment has changed. owned are the partitions
// that the member reports, or nil if it reports none, in which case it is assumed to have released nothing.
func (m *Machine) reconcile(g *group, c *consumer, owned []TopicPartition) (changed bool) {
	k := g.consumers
	if len(c.revoking) > 0 && ownsAny(c.revoking, owned) {
		// Until the member has confirmed the revocation, it may lose further partitions but gains none.
		if drop := c.surplus(); len(drop) > 0 {
			m.revoke(c, drop)
			c.advance(c.epoch) // The member stays at its epoch, and its previous epoch ceases to be accepted.
			return true
		}
		return false
	}
	revoked := len(c.revoking) > 0
	k.free(c.revoking)
	c.revoking = nil
	if c.epoch == g.generation && !c.waiting && !revoked {
		return false
	}
	drop := c.surplus()
	if len(drop) > 0 && ownsAny(drop, owned) {
		m.revoke(c, drop)
		c.advance(c.epoch)
		return true
	}
	// The member reports none of its surplus, so that is freed without a revocation.
	k.free(drop)
	for tp := range drop {
		delete(c.assigned, tp)
	}
	changed, c.waiting = len(drop) > 0, false
	for tp := range c.target {
		if _, has := c.assigned[tp]; has {
			continue
		}
		if k.owner[tp] != nil {
			c.waiting = true
			continue
		}
		k.owner[tp], changed = c, true
		c.assigned[tp] = g.generation
	}
	c.advance(g.generation)
	return changed
}

// surplus returns the member's assigned partitions that are not in its target.
func (c *consumer) surplus() map[TopicPartition]int32 {
	var drop map[TopicPartition]int32
	for tp, epoch := range c.assigned {
		if _, keep := c.target[tp]; !keep {
			if drop == nil {
				drop = map[TopicPartition]int32{}
			}
			drop[tp] = epoch
		}
	}
	return drop
}

// revoke asks a member to give up partitions. They leave its assignment now, but it remains their owner until it confirms that, which it
// must do within its rebalance timeout.
func (m *Machine) revoke(c *consumer, drop map[TopicPartition]int32) {
	if c.revoking == nil {
		c.revoking = map[TopicPartition]int32{}
	}
	for tp, epoch := range drop {
		delete(c.assigned, tp)
		c.revoking[tp] = epoch
	}
	c.revokeBy = m.now.Add(c.rebalance)
}

// advance moves a member to an epoch. The previous epoch is remembered, because the member still uses it if the reply is lost.
func (c *consumer) advance(epoch int32) { c.previous, c.epoch = c.epoch, epoch }

// free ends the ownership of partitions.
func (k *consumers) free(gone map[TopicPartition]int32) {
	for tp := range gone {
		delete(k.owner, tp)
	}
}

// ownsAny reports whether a member may still have one of the given partitions. owned is what the member reports to have. Without a report
// (nil), the answer is true.
func ownsAny(those map[TopicPartition]int32, owned []TopicPartition) bool {
	if owned == nil {
		return true
	}
	for _, tp := range owned {
		if _, ok := those[tp]; ok {
			return true
		}
	}
	return false
}

// ownsOnly reports whether a member has reported its partitions, and all of them are in those.
func ownsOnly(those map[TopicPartition]int32, owned []TopicPartition) bool {
	for _, tp := range owned {
		if _, ok := those[tp]; !ok {
			return false
		}
	}
	return owned != nil
}
