package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// shardedProperty marks a database that a sharded cluster writes. It has the level that a member needs.
	shardedProperty = "kafka/sharded"
	// fitLag is how far behind a member may be to become the writer.
	fitLag = 5 * time.Second
	// admitPause is how long produced records wait for a new writer's start before it is asked again.
	admitPause = 10 * time.Millisecond
)

// kafkaShard is the mode of a member of a sharded cluster over Kafka. The members elect one writer.
type kafkaShard struct {
	*overKafka
	set    *shardSet
	member *external.Member
	// split is that of the data directory, and splits are those of this shard's children.
	split  log.Split
	splits keptSplits
	// backupSets has the Position of this node's snapshot for each recent set of backups, by its name.
	backupSets sync.Map
	// trimFault is why the writer could not suspend or apply the retention of a topic at its last attempt.
	trimFault atomic.Pointer[error]
}

func newKafkaShard(n *Node) *kafkaShard {
	k := &kafkaShard{overKafka: newOverKafka(n), splits: keptSplits{of: map[int32]*keptSplit{}}}
	k.set = newShardSet(n, func() []log.ShardMember { return k.member.Shards() }, sameShard)
	n.traits = traits{externalLog: true, failsOver: true, sharedTicks: true, fenceDelay: time.Second}
	n.forward, n.operator = k.set.forwardToLeader, kafkaShardOperator{shardOperator{k.set}, k}
	n.dialLeader, n.joinBackupSet = k.set.tunnelToLeader, k.awaitBackupSet
	n.databaseID = func() string { // nodes that started together drew ids of their own
		return cmp.Or(string(k.external.Properties().Values[clusterIDProperty]), n.dir.meta.ClusterID)
	}
	n.incompleteLogHint = "For an existing shard, start on an empty directory while a replica runs, or on one from `miracledb restore --to-latest`. " +
		"A new set takes the stores of a running set if its number of shards is a multiple of that set's. " +
		"Any other set does without the records of expired rows only: first let their exports catch up, and copy the materialized views over them into tables and drop them. " +
		"Starting once with --brokers-accept-loss goes on without the records, and the answers of all nodes may then lack them."
	k.admits = func() bool {
		role, _ := n.role()
		t := n.term()
		return t.leads && t.continues(role) && log.Recovering(t.ready) == nil
	}
	// The writer may name removed records only after this node's start, so a loss is accepted until the node has caught up for the first time.
	k.acceptsLacks = func() bool { return n.acceptsLoss() && n.replica.applied.Load() == nil }
	k.acceptsExpiry, k.stopsAnyStream = k.acceptsLacks, true
	return k
}

// sameShard fails unless the node at a member's address holds that member's shard.
func sameShard(m log.ShardMember, r *shardReport) error {
	if r.Shard != m.Shard {
		return errs.New(errs.Unavailable, "the node at its address holds shard %v", r.Shard)
	}
	return nil
}

func (k *kafkaShard) enter(ctx context.Context) error {
	if err := k.resume(ctx); err != nil {
		return err
	}
	if err := k.set.listenForPeers(); err != nil {
		return err
	}
	k.set.peers.HandleStream(cloneMethod, k.sendClone)
	k.set.peers.HandleStream(splitMethod, k.sendSplit)
	k.set.peers.Handle(recordSplitMethod, k.recordSplit)
	k.set.peers.Handle(storedMethod, k.answerStored)
	k.set.peers.Handle(backupSetMethod, k.answerBackupSet)
	return nil
}

func (k *kafkaShard) openLog(ctx context.Context) error {
	var lag lagMeter
	mayWrite := func() bool {
		return log.Recovering(k.recovered) == nil && log.Recovering(k.term().ready) == nil && k.replica.MayLogIn() == nil &&
			lag.measure(time.Now(), k.Log.End(), k.Tables.Position()) < fitLag && !k.leavesWritingToOthers()
	}
	err := k.openCluster(ctx, func(ctx context.Context, o external.Options) (_ Log, _ *external.Log, err error) {
		if k.member, err = external.OpenMember(ctx, o, k.set.shardSelf(), mayWrite); err != nil {
			return nil, nil, err
		}
		return k.member, k.member.Log, nil
	})
	if err != nil {
		return err
	}
	k.followWriter(k.member, k.member.ConfirmCommits, kafkaAdvice("`miracledb cluster status`"))
	if err := k.dropUnfinishedSplit(); err != nil {
		return err
	}
	if err := k.cloneShard(ctx); err != nil {
		return err
	}
	return k.settleSplit()
}

func (k *kafkaShard) attach() error {
	k.set.openShards()
	return k.overKafka.attach()
}

func (k *kafkaShard) run(ground, stores *group) {
	k.set.serveMembers(ground, stores)
	stores.run("splits", k.watchSplits)
}

func (k *kafkaShard) beginTerm(ctx context.Context, t *term) error {
	if t.leads {
		if err := k.markSharded(ctx, 1); err != nil {
			return err
		}
		if err := k.storeIdentity(ctx); err != nil {
			return err
		}
	}
	return k.overKafka.beginTerm(ctx, t)
}

func (k *kafkaShard) runTerm(t *term, parts *group) {
	if t.leads {
		parts.run("retention of streams", k.trimStreams)
		parts.run("level", k.raiseLevel)
		parts.run("own set", k.watchOwnSet)
	}
	k.overKafka.runTerm(t, parts)
}

// leavesWritingToOthers reports whether this node's set lacks a shard, while a member of a complete set could write. Only such a member can
// publish the changes of every sharded view.
func (k *kafkaShard) leavesWritingToOthers() bool {
	members := k.set.shardMembers()
	return !isComplete(members, k.config.Shard.Count) &&
		slices.ContainsFunc(members, func(m log.ShardMember) bool {
			return m.Serving && !m.Follow && k.set.reports.of(m.ID).Lag < fitLag && isComplete(members, m.Shard.Count)
		})
}

// isComplete reports whether a member serves each shard of the set with so many shards.
func isComplete(members []log.ShardMember, count int32) bool {
	_, complete := missingShards(slices.DeleteFunc(slices.Clone(members), func(m log.ShardMember) bool { return m.Shard.Count != count }))
	return complete
}

// watchOwnSet gives up the writer's role once leavesWritingToOthers has held for longer than a report counts.
func (k *kafkaShard) watchOwnSet(ctx context.Context) error {
	for since := time.Now(); clock.Sleep(ctx, reportEvery); {
		if !k.leavesWritingToOthers() {
			since = time.Now()
		} else if time.Since(since) > silentAfter {
			k.slog.Info("this node's set of shards is incomplete, so a member of a complete set becomes the writer")
			k.member.Resign()
		}
	}
	return nil
}

func (k *kafkaShard) alarms(ctx context.Context, v httpapi.Viewer, raise raiseAlarm) {
	k.overKafka.alarms(ctx, v, raise)
	k.set.raiseStreamFaults(v, raise)
	if v.Monitors() {
		if fault := k.trimFault.Load(); fault != nil && *fault != nil {
			raise("warning", "the retention of streams is not applied to their topics: "+(*fault).Error(), "Allow AlterConfigs and Delete on those topics for the server's Kafka user.")
		}
		k.raiseGroupFault(raise)
		k.set.raiseWarnings(raise)
	}
}

func (k *kafkaShard) raiseGroupFault(raise raiseAlarm) {
	if err := k.member.GroupFault(); err != nil {
		raise("error", err.Error(), errs.HintOf(err))
	}
}

// sendClone answers cloneMethod with the stores alone.
func (k *kafkaShard) sendClone(ctx context.Context, _ []byte, send func([]byte) error) (err error) {
	if err := log.Recovering(k.ready); err != nil { // it may be reading the same records as the receiver would
		return err
	}
	s, c, err := k.takeClone(ctx)
	if err != nil {
		return err
	}
	return errors.Join(k.set.sendSnapshot(ctx, s, c, send, func() {}), s.Close())
}

// takeClone takes a snapshot of stores that lack nothing. The caller closes it.
func (k *kafkaShard) takeClone(ctx context.Context) (*Snapshot, clone, error) {
	s, err := k.Snapshot(ctx)
	if err != nil {
		return nil, clone{}, err
	}
	if err = k.settleLacks(ctx, false); err == nil && len(k.reportStreams().Lost) > 0 {
		err = errs.New(errs.Corrupt, "it has lost rows of a stream")
	}
	if err != nil {
		return nil, clone{}, errors.Join(err, s.Close())
	}
	k.lacks.Lock()
	defer k.lacks.Unlock()
	return s, clone{At: s.At.Position, Shard: k.config.Shard, Origin: k.dir.meta.origin, Gaps: maps.Clone(k.dir.meta.Gaps), Split: k.split}, nil
}

// markSharded keeps servers without --cluster, and older releases, from writing the database.
func (k *kafkaShard) markSharded(ctx context.Context, needed int) error {
	return k.term().log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		if before, _ := strconv.Atoi(string(p.Values[shardedProperty])); before >= needed {
			return nil, nil
		}
		return map[string][]byte{shardedProperty: []byte(strconv.Itoa(needed))}, nil
	})
}

// raiseLevel keeps older releases from joining once the database has a definition that they would read wrongly.
func (k *kafkaShard) raiseLevel(ctx context.Context) error {
	for checked := (*catalog.Snapshot)(nil); clock.Sleep(ctx, retainEvery); {
		snap := k.Catalog.Current()
		if snap == checked {
			continue
		}
		needed := neededLevel(snap)
		if needed > 0 && k.markSharded(ctx, needed) != nil {
			continue
		}
		if needed == level {
			break
		}
		checked = snap
	}
	<-ctx.Done()
	return nil
}

// cloneShard fills an empty directory from a running replica of its shard, or else from a parent. It also replaces stores that began
// empty and have never caught up, so that a start which was refused can be repeated.
func (k *kafkaShard) cloneShard(ctx context.Context) error {
	if k.dir.has("tables") && !k.dir.meta.Fresh || k.Log.End().IsZero() {
		return nil
	}
	k.dir.meta.Fresh = true
	if err := k.dir.writeMeta(); err != nil {
		return err
	}
	defer k.answerWhileOpening(ctx, errs.New(errs.Unavailable, "the node is joining a cluster").WithHint("It answers queries once it has copied the data."))()
	others, err := k.member.Others(ctx)
	for _, other := range others {
		if other.Shard != k.config.Shard {
			continue
		}
		c, failure := k.set.pullClone(ctx, 0, other.Member)
		if failure != nil {
			if ctx.Err() != nil {
				return failure
			}
			k.slog.Warn("a replica of the shard gives no clone", "replica", other.Addresses.Cluster, "error", failure)
			continue
		}
		if c.Shard != k.config.Shard || c.Origin != k.dir.meta.origin {
			return errs.New(errs.Invalid, "the node at %s holds shard %v of %s, which is not this node's", other.Addresses.Cluster, c.Shard, c.Origin.Log)
		}
		return k.install(ctx, c)
	}
	if err != nil {
		return err
	}
	return k.splitFromParent(ctx, others)
}

// install makes a clone the node's stores, and reads the log's index up to the clone's Position.
func (k *kafkaShard) install(ctx context.Context, c *clone) (err error) {
	if err := k.dir.completeClone(c); err != nil {
		return err
	}
	if err := k.dir.installClone(); err != nil {
		return err
	}
	for err = k.external.ReadCommitted(ctx); err == nil && k.Log.End().Less(c.At); err = k.external.ReadCommitted(ctx) {
		clock.Sleep(ctx, admitPause) // the markers of the sender's last append are on their way
	}
	return err
}

// neededLevel returns the level that a member needs to read a catalog; 0 if any will do.
func neededLevel(snap *catalog.Snapshot) (needed int) {
	for _, r := range snap.Relations() {
		if max(r.Mapping, r.Semantics) >= catalog.WatermarkSemantics && r.Kind != catalog.Rejected {
			return level
		}
		if r.Staged() || r.SharedTime || r.AppendOnly || r.Partitioner != "" {
			needed = levelOfStages
		}
	}
	return needed
}
