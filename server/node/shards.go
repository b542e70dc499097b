package node

import (
	"cmp"
	"context"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
)

const (
	// shardedProperty marks a database that a sharded cluster writes. It has the level of the newest writer.
	shardedProperty = "kafka/sharded"
	// fitLag is how far behind a member may be to become the writer.
	fitLag = 5 * time.Second
	// admitPause is how long produced records wait for a new writer's start before it is asked again.
	admitPause = 10 * time.Millisecond
)

// sharded reports whether the node is a member of a sharded cluster: one over Kafka, or a restored one.
func (c Config) sharded() bool { return c.kafkaMember() || c.restoredSet() }

// kafkaMember reports whether the node is a member of a sharded cluster over Kafka.
func (c Config) kafkaMember() bool { return c.clustered() && len(c.Brokers) > 0 }

// raft reports whether the node is a member of a Raft cluster.
func (c Config) raft() bool { return c.clustered() && !c.sharded() }

// member returns the log of a sharded cluster's node; nil: the node is not one.
func (n *Node) member() *external.Member {
	m, _ := n.Log.(*external.Member)
	return m
}

func memberID(address string) uint64 { return uint64(max(crc32.ChecksumIEEE([]byte(address)), 1)) }

func (n *Node) shardSelf() log.Member {
	self := n.self()
	self.ID = memberID(self.Addresses.Cluster)
	return self
}

// openMember opens the log of a sharded cluster's node.
func (n *Node) openMember(ctx context.Context, o external.Options) error {
	var lag lagMeter
	m, err := external.OpenMember(ctx, o, n.shardSelf(), func() bool {
		return log.Recovering(n.recovered) == nil && log.Recovering(n.term().ready) == nil && n.replica.MayLogIn() == nil &&
			lag.measure(time.Now(), n.Log.End(), n.Tables.Position()) < fitLag
	})
	if err == nil {
		n.Log, n.external = m, m.Log
	}
	return err
}

// checkShard refuses a directory that was made for another shard, before anything is opened.
func (d *dataDir) checkShard(shard log.Shard) error {
	switch was := d.meta.Shard; {
	case was == shard || was.IsZero() || !d.has("tables") && !d.has(backup.LogFolder):
		return nil
	case shard.IsZero() && d.has(backup.LogFolder) && was.Whole():
		return nil // a restored copy of everything
	case shard.IsZero() && d.has(backup.LogFolder):
		return errs.New(errs.Invalid, "the data directory %s is a restored backup of shard %v, and lacks the other shards' rows", d.path, was).
			WithHint("Start it with --cluster, --shard %v, --follow and --join with the other restored shards. After restore --to-latest it can instead rejoin with --brokers.", was)
	case shard.IsZero():
		return errs.New(errs.Invalid, "the data directory %s holds shard %v of a sharded cluster", d.path, was).
			WithHint("Start it with --brokers, --cluster and --shard %v.", was)
	default:
		return errs.New(errs.Invalid, "the data directory %s holds shard %v, and cannot become shard %v", d.path, was, shard).
			WithHint("Start it with --shard %v, or choose a new directory with --data.", was)
	}
}

// takeShard makes the directory remember its shard, unless the node does not fit the database in the Kafka cluster.
func (n *Node) takeShard() error {
	marked, shard := n.external.Properties().Values[shardedProperty], n.config.Shard
	needed, _ := strconv.Atoi(string(marked))
	switch {
	case needed > level:
		return errs.New(errs.Unsupported, "the database is written by a newer release than %s: its level is %d, and this program reads up to %d", n.config.Version, needed, level).
			WithHint("Start a newer miracledb.")
	case marked != nil && shard.IsZero() && (!n.config.Follow || n.rehearses):
		return errs.New(errs.Invalid, "the database is written by a sharded cluster, whose members choose the writer").
			WithHint("Join it with --cluster and --shard, or start a read replica with --follow.")
	case n.dir.meta.Shard == shard:
		return nil
	case !shard.Whole() && n.dir.has("tables") && slices.ContainsFunc(n.Log.Topics(), func(t log.Topic) bool { return t.Sharded }):
		return errs.New(errs.Invalid, "the data directory %s holds all rows of the sharded streams, and cannot become shard %v", n.dir.path, shard).
			WithHint("Start it with --shard 1/1, or choose a new directory with --data.")
	}
	if n.dir.meta.Shard, n.dir.meta.Format = shard, FormatVersion; !shard.IsZero() {
		n.dir.meta.Format = shardedFormat
	}
	return n.dir.writeMeta()
}

// markSharded keeps servers without --cluster, and older releases, from writing the database.
func (n *Node) markSharded(ctx context.Context) error {
	return n.term().log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		if before, _ := strconv.Atoi(string(p.Values[shardedProperty])); before >= level {
			return nil, nil
		}
		return map[string][]byte{shardedProperty: []byte(strconv.Itoa(level))}, nil
	})
}

// admits reports whether the sequencer is that of the log's present writer, so that produced records may be ordered.
func (n *Node) admits() bool {
	if !n.config.sharded() {
		return true
	}
	role, _ := n.role()
	t := n.term()
	return t.leads && t.continues(role) && log.Recovering(t.ready) == nil
}

// beforeRanges is external.Options.Ranging. The writer does not see which schemas the records name, so it reads all that are registered by now.
func (n *Node) beforeRanges(ctx context.Context, topic log.TopicID, defined log.Position) error {
	for log.Recovering(n.recovered) != nil || !n.admits() {
		if !clock.Sleep(ctx, admitPause) {
			return ctx.Err()
		}
	}
	if err := n.Runner.WaitApplied(ctx, defined); err != nil {
		return err
	}
	if rel, ok := n.Catalog.Current().ByTopic(topic); !ok || cmp.Or(rel.Options["format"], "json") == "json" {
		return nil
	}
	if _, followed := n.Log.Topic(log.SchemasTopic); !followed && !n.mayAdoptSchemas(ctx) {
		return nil
	}
	return n.loadSchemas(ctx, nil)
}

// acceptsLossOfShard is acceptsLoss until the node has caught up for the first time. The writer may name removed records only after the start.
func (n *Node) acceptsLossOfShard() bool {
	return n.acceptsLoss() && (!n.config.kafkaMember() || n.replica.applied.Load() == nil)
}

// cloneShard fills an empty directory from a running replica of its shard. Without one, the node reads the Kafka cluster from the beginning.
func (n *Node) cloneShard(ctx context.Context) error {
	if !n.config.kafkaMember() || n.dir.has("tables") || n.Log.End().IsZero() {
		return nil
	}
	defer n.answerWhileOpening(ctx, errs.New(errs.Unavailable, "the node is joining a cluster").WithHint("It answers queries once it has copied the data."))()
	others, err := n.member().Others(ctx)
	for _, other := range others {
		if other.Shard != n.config.Shard {
			continue
		}
		c, failure := n.pullClone(ctx, 0, other.Member)
		if failure != nil {
			if ctx.Err() != nil {
				return failure
			}
			n.slog.Warn("a replica of the shard gives no clone", "replica", other.Addresses.Cluster, "error", failure)
			continue
		}
		if c.Shard != n.config.Shard || c.Origin != n.dir.meta.origin {
			return errs.New(errs.Invalid, "the node at %s holds shard %v of %s, which is not this node's", other.Addresses.Cluster, c.Shard, c.Origin.Log)
		}
		if err := n.dir.completeClone(c); err != nil {
			return err
		}
		if err := n.dir.installClone(); err != nil {
			return err
		}
		for err = n.external.ReadCommitted(ctx); err == nil && n.Log.End().Less(c.At); err = n.external.ReadCommitted(ctx) {
			clock.Sleep(ctx, admitPause) // the markers of the sender's last append are on their way
		}
		return err
	}
	return err
}
