package node

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/overkafka"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/server/node/raftmember"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/node/shardset"
	"github.com/miracledb/miracledb/server/node/single"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/sql/admin"
	"github.com/miracledb/miracledb/sql/settings"
)

// A mode is one way to keep the log: in the data directory, replicated by Raft, or in a Kafka cluster. Each is a package that implements
// mode.Mode and does not import this one. This file chooses the mode from the flags, and builds its options, which include the callbacks
// through which it reaches the node.

// Log is the node's log: its own, or a Kafka cluster.
type Log = mode.Log

// chooseMode is the only place that decides by the flags how a node runs.
func (n *Node) chooseMode() mode.Mode {
	switch c := n.config; {
	case c.kafkaMember():
		return overkafka.NewShard(n.kafkaOptions(), n.shardOptions(), n.newPeerSet())
	case c.restoredSet():
		return shardset.NewRestored(shardset.Options{Env: n.env(), Shard: c.Shard, Streams: n.reportStreams}, n.newSingle(), n.newPeerSet(), c.Join)
	case c.clustered():
		return raftmember.New(n.raftOptions(), n.newSingle(), n.newPeerSet())
	case len(c.Brokers) > 0 && c.Follow:
		return overkafka.NewFollower(n.kafkaOptions())
	case len(c.Brokers) > 0:
		return overkafka.NewWriter(n.kafkaOptions(), n.newTrial)
	}
	return n.newSingle()
}

func (n *Node) useMode(m mode.Mode) { n.mode, n.traits = m, m.Traits() }

// openLog takes the log and the other parts from the mode.
func (n *Node) openLog(ctx context.Context) error {
	parts, err := n.mode.OpenLog(ctx)
	if err != nil {
		return err
	}
	n.parts, n.Log, n.roles = parts, parts.Log, soleLeader{parts.Log}
	if parts.Replica != nil {
		n.roles = parts.Replica.Log
	}
	return nil
}

// soleLeader is the log.Replicated of a node that always leads, so that its role never changes.
type soleLeader struct{ log Log }

func (s soleLeader) Role() (log.Role, <-chan struct{}) {
	return log.Role{Self: 1, Leads: true, Log: s.log}, nil
}
func (s soleLeader) Members() []log.Member                         { return nil }
func (s soleLeader) Confirm(context.Context) (log.Position, error) { return s.log.End(), nil }

func (n *Node) env() mode.Env {
	return mode.Env{Dir: n.dir, Logger: n.slog, Stores: &n.Stores, OnClose: n.onClose, AnswerWhileOpening: n.answerWhileOpening,
		Recovered: n.recovered, Ready: n.ready,
		EndRecovery: func() { close(n.recovered) },
		Term:        func() *mode.Term { return &n.term().Term },
		Replication: replica.Options{
			MaxAge:      cmp.Or(n.config.MaxAge, settings.DefaultMaxAge),
			WaitApplied: func(ctx context.Context, p log.Position) error { return n.Runner.WaitApplied(ctx, p) },
			DiskFull:    func() bool { return n.disk.Room() < 0 }}}
}

func (n *Node) newSingle() *single.Mode {
	options := n.config.Log
	options.Uptime = n.config.Host.Uptime
	options.Rows = func(ctx context.Context, t log.Topic) (log.Rows, bool) { return n.compaction.Rows(ctx, t) } // called only once the log runs, when n.compaction is set
	options.HistoryStart = n.findHistoryStart
	options.AfterPause = n.markPause
	options.Keeps, options.Released = n.isExemptFromRetention, n.onHoldReleased
	options.IsDecoded = func(topic log.TopicID) bool {
		rel, _ := n.Catalog.Current().ByTopic(topic)
		return rel.IsTableOrStream()
	}
	options.BeforeRemoval = func(ctx context.Context, p log.Partition, below int64) error {
		return n.merkleTrees().BeforeRemoval(ctx, p, below)
	}
	if retention := n.config.TableLogRetention; retention > 0 {
		options.Cut, options.CutRoll = n.findTruncationPoint, retention/segmentsPerRetention
	}
	return single.New(single.Options{Env: n.env(), Log: options, Throttle: n.withWaitMarks(n.newThrottle()), Replicate: n.config.Replicate})
}

// findHistoryStart tells the log the oldest moment that --history covers. It is zero until recovery has ended.
func (n *Node) findHistoryStart() time.Time {
	if log.Recovering(n.recovered) != nil {
		return time.Time{}
	}
	return n.Runner.HistoryStart()
}

func (n *Node) newPeerSet() *peerset.Set {
	c := n.config
	return peerset.New(peerset.Options{
		Env:           n.env(),
		TLS:           c.ClusterTLS,
		Dial:          c.ClusterDial,
		SharedFlags:   sync.OnceValue(c.sharedFlags),
		WithoutViews:  c.WithoutViews,
		TakeForwarded: n.takeForwarded,
		AcceptTunnel:  n.acceptTunnel,
		Listen:        func() (net.Listener, error) { return c.Host.Listen(c.ClusterAddress) },
		Self: func() log.Member {
			return log.Member{Addresses: n.addresses(), Follow: c.Follow, Version: c.Version, Level: log.Level}
		},
		Purges: func() []admin.PurgeProgress { return n.purger.Own() },
	})
}

func (n *Node) raftOptions() raftmember.Options {
	c := n.config
	return raftmember.Options{
		Env:              n.env(),
		Join:             c.Join,
		Follow:           c.Follow,
		WithoutViews:     c.WithoutViews,
		Keep:             c.ClusterKeep,
		PlainLog:         c.Log,
		Replacement:      c.replacement,
		Disk:             n.disk,
		Metrics:          n.metrics.registry,
		Snapshot:         n.Snapshot,
		SaveCounters:     n.saveCounters,
		Kafka:            n.kafka.Load,
		RefuseClients:    n.closeAllButHTTP,
		TakeFormerLeader: n.takeFormerLeader,
		BeginWait:        n.beginWait,
		Audit: func(ctx context.Context, detail string) {
			n.gate.NoteRequest(ctx, identity.ListenerName, "cluster", detail)
		},
	}
}

func (n *Node) kafkaOptions() overkafka.Options {
	c := n.config
	return overkafka.Options{
		Env:                n.env(),
		Connection:         c.Cluster.options,
		Brokers:            c.Brokers,
		Registry:           c.Registry,
		Shard:              c.Shard,
		Follow:             c.Follow,
		Version:            c.Version,
		Clock:              c.Log.Clock,
		WhileBehind:        n.markPause,
		TailBytes:          c.Log.TailBytes / 2,
		AcceptsLoss:        n.acceptsLoss,
		AnnounceLosses:     n.announceLosses,
		RaiseExchangeFault: n.raiseExchangeFault,
		Fatal:              n.fatal,
		MakeRoom:           func() { n.disk.removeBallast() },
	}
}

func (n *Node) shardOptions() overkafka.ShardOptions {
	return overkafka.ShardOptions{Resume: n.config.Cluster.Resume, Snapshot: n.takeSnapshot, Streams: n.reportStreams, Replay: n.replayRestored,
		IsBackingUp: func() bool { return n.backups.running.Load() > 0 }}
}

// newTrial prepares a second Node that only follows the Kafka cluster's log, and returns the functions that open, run and close it. It uses
// the directory and the listeners of n, which is to write that log but has not opened it yet.
func (n *Node) newTrial() overkafka.Trial {
	c := n.config
	c.Follow = true
	f := newNode(c, n.slog, n.dir)
	f.listeners, f.tls = n.listeners, n.tls
	open := func(ctx context.Context) error {
		if err := f.openStores(ctx); err != nil {
			return err
		}
		return f.openSQL()
	}
	return overkafka.Trial{Follower: f.mode, Open: open, Run: f.runTrial, Close: f.Close}
}

// runTrial calls fn while the stores of a node from newTrial follow the log. It implements overkafka.Trial.Run.
func (n *Node) runTrial(ctx context.Context, fn func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	base := context.WithoutCancel(ctx)
	logTasks, storeTasks := tasks.NewGroup(base, cancel), tasks.NewGroup(base, cancel)
	logTasks.Run("log", n.Log.Run)
	storeTasks.Run("column store", n.Columnar.Run)
	storeTasks.Run("views", n.Runner.Run)
	storeTasks.Run("stores", n.awaitFatal)
	err := fn(ctx)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	storeTasks.Stop()
	err = errors.Join(err, n.Runner.Close())
	logTasks.Stop()
	return err
}

// replayRestored opens the restored backup of a shard as a second node that serves no clients, and calls fn while its stores follow the
// restored log. It implements overkafka.ShardOptions.Replay.
func (n *Node) replayRestored(ctx context.Context, fn func(context.Context, overkafka.Replay) error) error {
	replay := newNode(n.config, n.slog, n.dir)
	replay.useMode(shardset.NewReplaying(replay.env(), replay.newSingle()))
	return replay.runSandbox(ctx, func(ctx context.Context) error {
		replay.onClose(replay.Runner.Close)
		return fn(ctx, overkafka.Replay{Stores: &replay.Stores, Log: replay.Log, Trees: replay.merkleTrees()})
	})
}
