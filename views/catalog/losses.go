package catalog

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// Losses say which streams lack rows in this node's stores. A read of such a stream, or of anything that is computed from it, must fail.
type Losses struct {
	// Topics describes what each stream has lost, by the stream's topic.
	Topics map[log.TopicID]string
	// Alone is the node's shard if the stores hold only that shard, and the node has no other shards to ask.
	Alone log.Shard
}

// SetLosses replaces the node's Losses. The caller must not change them afterwards.
func (c *Catalog) SetLosses(l Losses) {
	if len(l.Topics) == 0 && l.Alone.Whole() {
		c.losses.Store(nil)
	} else {
		c.losses.Store(&l)
	}
}

// Incomplete returns an error if this node's rows of a relation are affected by its Losses. Errors: 55000.
func (c *Catalog) Incomplete(r *Relation) error {
	losses := c.losses.Load()
	if losses == nil {
		return nil
	}
	snap := c.Current()
	if !losses.Alone.Whole() && slices.ContainsFunc(snap.WithSources(r), snap.Sharded) {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "this copy has only shard %v of the rows of %q", losses.Alone, r.Name).
			WithHint("Restore every shard to the same time, start them together with --join, and copy the rows from there.")
	}
	for _, in := range snap.WithSources(r) {
		if what, lost := losses.Topics[in.Topic]; lost && in.Kind == Stream {
			return errs.SQL(codes.ObjectNotInPrerequisiteState, "%q cannot be read, because a node has lost rows of stream %q", r.Name, in.Name).
				WithDetail("%s.", what).WithHint("%s", LossRemedy)
		}
	}
	return nil
}

// LossRemedy is the hint for a stream that has lost rows.
const LossRemedy = "Start that node on an empty directory beside a whole replica of its shard, or restart it once with --brokers-accept-loss to go on without the rows."
