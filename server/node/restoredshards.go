package node

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// restoredShard is the mode of a shard's restored backup. The backups of all shards, each with its own log up to one Position, answer
// queries together and take no writes.
type restoredShard struct {
	*single
	set *shardSet
}

func newRestoredShard(n *Node) *restoredShard {
	r := &restoredShard{single: &single{Node: n}}
	r.set = newShardSet(n, r.listMembers, r.sameRestore)
	n.traits, n.operator = traits{failsOver: true, sharedTicks: true, frozen: true}, shardOperator{r.set}
	return r
}

var errRestoredSet = errs.New(errs.Unavailable, "%w: restored shards are only read", log.ErrNotLeader).WithHint("To write, start them with --brokers and --brokers-resume.")

// enter refuses a directory that is not the restored backup of a shard.
func (r *restoredShard) enter(context.Context) error {
	if r.dir.meta.Shard != r.config.Shard || !r.dir.has(backup.LogFolder) {
		return errs.New(errs.Invalid, "--shard without --brokers serves a restored backup of shard %v, and %s is not one", r.config.Shard, r.dir.path).
			WithHint("Add --brokers, or name the directory that `miracledb restore` has made.")
	}
	return r.set.listenForPeers()
}

func (r *restoredShard) openLog(context.Context) error {
	l, err := r.openBroker(nil)
	if err == nil {
		r.useReplica(frozenLog{l}, raftAdvice)
	}
	return err
}

func (r *restoredShard) attach() error {
	r.set.openShards()
	return nil
}

func (r *restoredShard) run(ground, stores *group) { r.set.serveMembers(ground, stores) }

func (r *restoredShard) alarms(_ context.Context, v httpapi.Viewer, raise raiseAlarm) {
	if v.Monitors() {
		r.set.raiseWarnings(raise)
	}
}

// frozenLog is the log of a restored shard. It implements log.Replicated, and always follows.
type frozenLog struct{ Log }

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

// listMembers lists this node and those that --join names, with the shards that they have reported.
func (r *restoredShard) listMembers() []log.ShardMember {
	members := []log.ShardMember{{Member: r.set.shardSelf(), Shard: r.config.Shard, Self: true}}
	for _, address := range r.config.Join {
		m := log.ShardMember{Member: log.Member{ID: memberID(address), Addresses: log.Addresses{Cluster: address}}}
		if h := r.set.reports.of(m.ID); !h.at.IsZero() {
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
func (r *restoredShard) sameRestore(_ log.ShardMember, report *shardReport) error {
	if report.ClusterID != r.dir.meta.ClusterID || report.End != r.Log.End() {
		return errs.New(errs.Invalid, "it has position %v of database %s, and this node has position %v of database %s", report.End, report.ClusterID, r.Log.End(), r.dir.meta.ClusterID).
			WithHint("Restore all shards with the same --to-timestamp.")
	}
	return nil
}
