package node

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// The restored backups of all shards, each with its own log up to one Position, answer queries together and take no writes.

// restoredSet reports whether the node is one of them.
func (c Config) restoredSet() bool { return c.clustered() && len(c.Brokers) == 0 && !c.Shard.IsZero() }

var errRestoredSet = errs.New(errs.Unavailable, "%w: restored shards are only read", log.ErrNotLeader).WithHint("Copy their rows into a cluster with --brokers.")

// checkRestoredSet refuses a directory that is not the restored backup of a shard.
func (n *Node) checkRestoredSet() error {
	if !n.config.restoredSet() || n.dir.meta.Shard == n.config.Shard && n.dir.has(backup.LogFolder) {
		return nil
	}
	return errs.New(errs.Invalid, "--shard without --brokers serves a restored backup of shard %v, and %s is not one", n.config.Shard, n.dir.path).
		WithHint("Add --brokers, or name the directory that `miracledb restore` has made.")
}

// frozenLog is the log of a restored shard. It implements log.Replicated, and always follows.
type frozenLog struct {
	Log
	n *Node
}

func (l frozenLog) Role() (log.Role, <-chan struct{}) { return log.Role{Term: 1, Log: l}, nil }
func (l frozenLog) Members() []log.Member             { return nil }

func (l frozenLog) Confirm(context.Context) (log.Position, error) { return l.End(), nil }

func (frozenLog) Submit(context.Context, log.Append) (*log.Ticket, error) { return nil, errRestoredSet }
func (frozenLog) Produce(context.Context, log.Append) (*log.Ticket, error) {
	return nil, errRestoredSet
}

func (frozenLog) ChangeProperties(context.Context, func(*log.Properties) (map[string][]byte, error)) error {
	return errRestoredSet
}

// Read refuses the records of a sharded topic, of which the log has a part.
func (l frozenLog) Read(ctx context.Context, p log.Partition, offset int64, lim log.ReadLimit) ([]byte, error) {
	if t, _ := l.TopicByID(p.Topic); t.Sharded {
		return nil, errs.New(errs.Unsupported, "reading the records of sharded topic %q is not supported on a restored shard", t.Name).WithHint("Query its stream.")
	}
	return l.Log.Read(ctx, p, offset, lim)
}

// roster lists this node and those that --join names, with the shards that they have reported.
func (l frozenLog) roster() []log.ShardMember {
	n := l.n
	members := []log.ShardMember{{Member: n.shardSelf(), Shard: n.config.Shard, Self: true}}
	for _, address := range n.config.Join {
		m := log.ShardMember{Member: log.Member{ID: memberID(address), Addresses: log.Addresses{Cluster: address}}}
		if h := n.reports.of(m.ID); !h.at.IsZero() {
			m.Shard, m.Version, m.Level = h.Shard, h.Member.Version, h.Member.Level
			m.Addresses, m.Addresses.Cluster = h.Member.Addresses, address
		}
		if !slices.ContainsFunc(members, func(known log.ShardMember) bool { return known.ID == m.ID }) {
			members = append(members, m)
		}
	}
	log.SortShardMembers(members)
	return members
}

// sameRestore fails unless another node of the set has the same database at the same Position.
func (n *Node) sameRestore(r *shardReport) error {
	if r.ClusterID != n.dir.meta.ClusterID || r.End != n.Log.End() {
		return errs.New(errs.Invalid, "it has position %v of database %s, and this node has position %v of database %s", r.End, r.ClusterID, n.Log.End(), n.dir.meta.ClusterID).
			WithHint("Restore all shards with the same --to-timestamp.")
	}
	return nil
}
