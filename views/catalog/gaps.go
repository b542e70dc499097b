package catalog

import "github.com/miracledb/miracledb/log"

// SetGap records that this node's stores have missed records of a topic, which later records have replaced. The topic's table therefore has
// the correct rows only from the Position until on.
func (c *Catalog) SetGap(topic log.TopicID, until log.Position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.gaps == nil {
		c.mu.gaps = map[log.TopicID]log.Position{}
	}
	c.mu.gaps[topic] = until
}

// Gap returns the Position before which this node does not know the past of a relation, because the relation or one of its sources has a
// gap (see SetGap). It is zero if there is none.
func (c *Catalog) Gap(r *Relation) (until log.Position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.gaps) == 0 {
		return until
	}
	for _, in := range c.Current().WithSources(r) {
		stored := []*Relation{in}
		if in.Staged() {
			stored = c.Current().PartialsOf(in)
		}
		for _, rel := range stored {
			if at := c.mu.gaps[rel.Topic]; until.Less(at) {
				until = at
			}
		}
	}
	return until
}
