package catalog

import "github.com/miracledb/miracledb/log"

// SetGap says that this node's stores missed records of a topic which later ones have replaced: its table has the right rows only from a Position on.
func (c *Catalog) SetGap(topic log.TopicID, until log.Position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.gaps == nil {
		c.mu.gaps = map[log.TopicID]log.Position{}
	}
	c.mu.gaps[topic] = until
}

// Gap returns the Position before which the past of a relation is not known on this node, for a gap of its own or of what it reads; zero: there is none.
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
