package maintain

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// In a sharded deployment the leader decides for all shards when the rows of a stream expire, but it stores only its own shard. This file
// makes it order expirations also for rows that only the other shards may have.

// expirySteps is how many times within one retention period the leader orders the expiration of a sharded stream when its own shard has no
// rows to expire.
const expirySteps = 32

// findExpirableInShards returns the instant, in Unix microseconds and no later than until, up to which the rows of rel may expire. due is
// true if an expiration should be ordered. columnar.Store.Expirable gives that answer for this node's rows, which suffices if rel is not
// sharded. The leader does not have the rows of other shards, so it estimates their age from the times of the log's appends.
func (c *source) findExpirableInShards(rel *catalog.Relation, until int64, now time.Time) (_ int64, due bool) {
	if c.o.Shard.Whole() || !c.catalog.Sharded(rel) {
		return c.o.Columnar.Expirable(rel.ID, until, now.UnixMicro())
	}
	last := c.lastArrival(rel)
	// Held returns the Position up to which all readers have read the relation. The rows that arrived later must not expire, and any shard may
	// have some.
	if held := c.o.Columnar.Held(rel.ID); held.Less(last) {
		read, err := c.o.Log.TimeOf(held)
		if err != nil {
			return until, false
		}
		until = min(until, read.UnixMicro()-1)
	}
	until, due = c.o.Columnar.Expirable(rel.ID, until, now.UnixMicro())
	step := max(time.Second, rel.Retention/expirySteps).Microseconds()
	ordered := c.cuts.expiredUntil[rel.ID] // The last order expired the rows up to this instant.
	if due || until < ordered+step {
		return until, due
	}
	// This shard has nothing to expire, but another shard may, so orders continue until one has covered the time of the last write. The order
	// must exceed that time by a margin, because the stores round the instant of an expiration down by a fraction of its age.
	written, err := c.o.Log.TimeOf(last)
	return until, err == nil && ordered < written.Add(max(rel.Retention, 5*time.Second)).UnixMicro()
}

// lastArrival returns a Position after which a sharded stream or append-only view has got no row in any shard.
func (c *source) lastArrival(rel *catalog.Relation) (last log.Position) {
	for _, in := range c.catalog.WithSources(rel) {
		at := c.o.Log.LastWrite(in.Topic)
		if in.Kind == catalog.MaterializedView {
			// A view with state may emit rows after any append, such as one that closes a window, so only the current Position is a safe bound.
			if k := c.o.scheduler.find(in.ID); k == nil || !k.Latest().Running || !k.Latest().Program.Stateless {
				return c.pos
			}
			// A stateless view emits rows only when its sources get some, or when it is defined, which happened at the Position Since.
			at = in.Since
		}
		last = slices.MaxFunc([]log.Position{last, at}, log.Position.Compare)
	}
	return last
}
