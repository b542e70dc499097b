package shardset

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/node/single"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/sql/dist"
)

// replayingShard is the mode of a restored shard that talks to no other node.
type replayingShard struct {
	*single.Mode
	env mode.Env
}

// NewReplaying returns the mode in which a restored shard reads its own log in local, before it resumes in a Kafka cluster.
func NewReplaying(env mode.Env, local *single.Mode) mode.Mode { return replayingShard{local, env} }

func (replayingShard) Traits() mode.Traits {
	return mode.Traits{FailsOver: true, SharedTicks: true, Frozen: true}
}

func (r replayingShard) OpenLog(context.Context) (mode.Parts, error) {
	l, parts, err := r.OpenBroker(nil)
	if err == nil {
		parts.Replica = replica.New(r.env.Replication, replica.Source{Log: frozenLog{l}, Advice: replica.RaftAdvice})
	}
	return parts, err
}

// restoredShard is the mode of a shard's restored backup. The backups of all shards, each with its own log up to one Position, answer
// queries together and take no writes.
type restoredShard struct {
	replayingShard
	set  *Set
	join []string
}

// NewRestored returns the mode of a restored shard that has its log in local. join has the addresses of the other shards.
func NewRestored(o Options, local *single.Mode, peers *peerset.Set, join []string) mode.Mode {
	r := &restoredShard{replayingShard: replayingShard{local, o.Env}, join: join}
	r.set = New(o, peers, r.listMembers, r.sameRestore)
	r.set.frozen = true
	return r
}

var errRestoredSet = errs.New(errs.Unavailable, "%w: restored shards are only read", log.ErrNotLeader).WithHint("To write, start them with --brokers and --brokers-resume.")

// Enter refuses a directory that is not the restored backup of a shard.
func (r *restoredShard) Enter(context.Context) error {
	if r.env.Dir.Meta.Shard != r.set.o.Shard || !r.env.Dir.Has(backup.LogFolder) {
		return errs.New(errs.Invalid, "--shard without --brokers serves a restored backup of shard %v, and %s is not one", r.set.o.Shard, r.env.Dir.Path).
			WithHint("Add --brokers, or name the directory that `miracledb restore` has made.")
	}
	return r.set.Listen()
}

func (r *restoredShard) OpenLog(ctx context.Context) (mode.Parts, error) {
	parts, err := r.replayingShard.OpenLog(ctx)
	if err != nil {
		return parts, err
	}
	r.set.UseLog(parts)
	parts.Operator, parts.AskPurges = Operator{r.set}, r.set.AskPurges
	return parts, nil
}

func (r *restoredShard) Attach() (*dist.Cluster, error) { return r.set.Open(), nil }

func (r *restoredShard) Run(ground, stores *tasks.Group) { r.set.Serve(ground, stores) }

func (r *restoredShard) Alarms(_ context.Context, v httpapi.Viewer, raise mode.RaiseAlarm) {
	if v.Monitors() {
		r.set.RaiseWarnings(raise)
	}
}

// frozenLog is the log of a restored shard. It implements log.Replicated, and always follows.
type frozenLog struct{ mode.Log }

func (l frozenLog) Role() (log.Role, <-chan struct{}) { return log.Role{Term: 1, Log: l}, nil }
func (l frozenLog) Members() []log.Member             { return nil }

func (l frozenLog) Confirm(context.Context) (log.Position, error) { return l.End(), nil }

func (frozenLog) Submit(context.Context, log.Append) (*log.Ticket, error) { return nil, errRestoredSet }
func (frozenLog) BeginBulk(context.Context) (log.Bulk, error)             { return nil, errRestoredSet }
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
	members := []log.ShardMember{{Member: r.set.Self(), Shard: r.set.o.Shard, Self: true}}
	for _, address := range r.join {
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
func (r *restoredShard) sameRestore(_ log.ShardMember, report *ShardReport) error {
	if report.ClusterID != r.env.Dir.Meta.ClusterID || report.End != r.set.log.End() {
		return errs.New(errs.Invalid, "it has position %v of database %s, and this node has position %v of database %s", report.End, report.ClusterID, r.set.log.End(), r.env.Dir.Meta.ClusterID).
			WithHint("Restore all shards with the same --to-timestamp.")
	}
	return nil
}
