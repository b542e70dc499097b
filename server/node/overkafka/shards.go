package overkafka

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
	"github.com/miracledb/miracledb/server/node/clone"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/losses"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/server/node/shardset"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/views/catalog"
)

// A "set" of shards is all nodes with the same number of shards, such as 1/4 to 4/4. It is complete if each of its shards is served. Several
// sets may run beside each other, as while the database is resharded.

const (
	// shardedProperty marks a database that a sharded cluster writes. It has the level that a member needs.
	shardedProperty = "kafka/sharded"
	// firstLevel is the value of shardedProperty that admits every release with shards.
	firstLevel = 1
	// fitLag is how far behind a member may be to become the writer.
	fitLag = 5 * time.Second
	// admitPause is how long produced records wait for a new writer's start before it is asked again.
	admitPause = 10 * time.Millisecond
)

// ShardOptions are what a shard needs of its node beyond Options.
type ShardOptions struct {
	// Resume is --brokers-resume.
	Resume bool
	// Snapshot takes a snapshot of the running node. If isAligned is set, all its views are at one Position, as a split needs them.
	Snapshot func(ctx context.Context, isAligned bool) (*datadir.Snapshot, error)
	// IsBackingUp reports whether a backup is running.
	IsBackingUp func() bool
	// Streams is shardset.Options.Streams.
	Streams func() losses.Report
	// Replay opens the directory as a restored shard, calls fn while the stores follow its log, and closes it again.
	Replay func(ctx context.Context, fn func(context.Context, Replay) error) error
}

// kafkaShard is the mode of a member of a sharded cluster over Kafka. The members elect one writer.
type kafkaShard struct {
	*overKafka
	ShardOptions
	set    *shardset.Set
	member *external.Member
	// split says from which larger shard's snapshot this node's stores began. splits are the snapshots that it keeps for smaller shards.
	split  log.Split
	splits keptSplits
	// backupSets has the Position of this node's snapshot for each recent set of backups, by its name.
	backupSets sync.Map
	// trimFault is why the writer could not suspend or apply the retention of a topic at its last attempt.
	trimFault atomic.Pointer[error]
}

// NewShard returns the mode of a shard that reaches the others through peers. It opens nothing.
func NewShard(o Options, s ShardOptions, peers *peerset.Set) mode.Mode {
	traits := mode.Traits{ExternalLog: true, FailsOver: true, SharedTicks: true, FenceDelay: time.Second}
	k := &kafkaShard{overKafka: newOverKafka(o, traits), ShardOptions: s, splits: keptSplits{of: map[int32]*keptSplit{}}}
	k.set = shardset.New(shardset.Options{Env: o.Env, Shard: o.Shard, Streams: s.Streams}, peers, func() []log.ShardMember { return k.member.Shards() }, sameShard)
	k.incompleteLogHint = "For an existing shard, start on an empty directory while a replica runs, or restore a backup that is newer than the removed records, " +
		"with --to-latest. " +
		"A new set takes the stores of a running set if its number of shards is a multiple of that set's. " +
		"Any other set does without the records of expired rows only: first let their exports catch up, and copy the materialized views over them into tables and drop them. " +
		"Starting once with --brokers-accept-loss goes on without the records, and the answers of all nodes may then lack them."
	k.admits = func() bool {
		role, _ := k.replica.Log.Role()
		t := k.Term()
		return t.Leads && t.Continues(role) && log.Recovering(t.Ready) == nil
	}
	// The writer may name removed records only after this node's start, so a loss is accepted until the node has caught up for the first time.
	k.acceptsLacks = func() bool { return k.AcceptsLoss() && !k.replica.HasCaughtUp() }
	k.acceptsExpiry, k.stopsAnyStream = k.acceptsLacks, true
	return k
}

// sameShard fails unless the node at a member's address holds that member's shard.
func sameShard(m log.ShardMember, r *shardset.ShardReport) error {
	if r.Shard != m.Shard {
		return errs.New(errs.Unavailable, "the node at its address holds shard %v", r.Shard)
	}
	return nil
}

func (k *kafkaShard) Enter(ctx context.Context) error {
	if err := k.resume(ctx); err != nil {
		return err
	}
	if err := k.set.Listen(); err != nil {
		return err
	}
	k.set.Peers.HandleStream(clone.Method, k.sendClone)
	k.set.Peers.HandleStream(splitMethod, k.sendSplit)
	k.set.Peers.Handle(recordSplitMethod, k.recordSplit)
	k.set.Peers.Handle(storedMethod, k.answerStored)
	k.set.Peers.Handle(backupSetMethod, k.answerBackupSet)
	return nil
}

func (k *kafkaShard) OpenLog(ctx context.Context) (mode.Parts, error) {
	var lag peerset.LagMeter
	mayWrite := func() bool {
		isReady := log.Recovering(k.Recovered) == nil && log.Recovering(k.Term().Ready) == nil
		if !isReady || k.replica.MayLogIn() != nil {
			return false
		}
		isUpToDate := lag.Measure(time.Now(), k.Log.End(), k.Tables.Position()) < fitLag
		return isUpToDate && !k.leavesWritingToOthers()
	}
	err := k.openCluster(ctx, func(ctx context.Context, o external.Options) (_ mode.Log, _ *external.Log, err error) {
		if k.member, err = external.OpenMember(ctx, o, k.set.Self(), mayWrite); err != nil {
			return nil, nil, err
		}
		return k.member, k.member.Log, nil
	})
	if err != nil {
		return mode.Parts{}, err
	}
	k.followWriter(k.member, k.member.ConfirmCommits, kafkaAdvice("`miracledb cluster status`"))
	if err := k.prepareStores(ctx); err != nil {
		return mode.Parts{}, err
	}
	parts := k.parts()
	k.set.UseLog(parts)
	parts.Operator, parts.JoinBackupSet = kafkaShardOperator{shardset.Operator{Set: k.set}, k}, k.awaitBackupSet
	parts.Forward, parts.DialLeader, parts.AskPurges = k.set.ForwardToLeader, k.set.TunnelToLeader, k.set.AskPurges
	parts.Reports = k.set.Reports
	parts.DatabaseID = func() string { // nodes that started together drew ids of their own
		return cmp.Or(string(k.external.Properties().Values[clusterIDProperty]), k.Dir.Meta.ClusterID)
	}
	return parts, nil
}

// prepareStores fills an empty directory from another node, and refuses stores that do not fit those of the other shards.
func (k *kafkaShard) prepareStores(ctx context.Context) error {
	if err := k.dropUnfinishedSplit(); err != nil {
		return err
	}
	if err := k.checkNeighbors(ctx); err != nil {
		return err
	}
	if err := k.cloneShard(ctx); err != nil {
		return err
	}
	return k.settleSplit()
}

func (k *kafkaShard) Attach() (*dist.Cluster, error) {
	shards := k.set.Open()
	return shards, k.attach()
}

func (k *kafkaShard) Run(ground, stores *tasks.Group) {
	k.set.Serve(ground, stores)
	stores.Run("splits", k.watchSplits)
}

func (k *kafkaShard) BeginTerm(ctx context.Context, t *mode.Term) error {
	if t.Leads {
		if err := k.markSharded(ctx, firstLevel); err != nil {
			return err
		}
		if err := k.storeIdentity(ctx); err != nil {
			return err
		}
	}
	return k.overKafka.BeginTerm(ctx, t)
}

func (k *kafkaShard) RunTerm(t *mode.Term, parts *tasks.Group) {
	if t.Leads {
		parts.Run("retention of streams", k.trimStreams)
		parts.Run("level", k.raiseLevel)
		parts.Run("own set", k.watchOwnSet)
	}
	k.overKafka.RunTerm(t, parts)
}

// leavesWritingToOthers reports whether this node's set lacks a shard, while a member of a complete set could write. Only such a member can
// publish the changes of every sharded view.
func (k *kafkaShard) leavesWritingToOthers() bool {
	members := k.set.Members()
	return !shardset.IsComplete(members, k.Shard.Count) &&
		slices.ContainsFunc(members, func(m log.ShardMember) bool {
			return m.Serving && !m.Follow && k.set.Lag(m.ID) < fitLag && shardset.IsComplete(members, m.Shard.Count)
		})
}

// watchOwnSet gives up the writer's role once leavesWritingToOthers has held for longer than a member's status report stays valid.
func (k *kafkaShard) watchOwnSet(ctx context.Context) error {
	for since := time.Now(); clock.Sleep(ctx, shardset.ReportEvery); {
		if !k.leavesWritingToOthers() {
			since = time.Now()
		} else if time.Since(since) > shardset.SilentAfter {
			k.Logger.Info("this node's set of shards is incomplete, so a member of a complete set becomes the writer")
			k.member.Resign()
		}
	}
	return nil
}

func (k *kafkaShard) Alarms(ctx context.Context, v httpapi.Viewer, raise mode.RaiseAlarm) {
	k.overKafka.Alarms(ctx, v, raise)
	k.set.RaiseStreamFaults(v, raise)
	if v.Monitors() {
		if fault := k.trimFault.Load(); fault != nil && *fault != nil {
			raise("warning", "the retention of streams is not applied to their topics: "+(*fault).Error(), "Allow AlterConfigs and Delete on those topics for the server's Kafka user.")
		}
		k.raiseGroupFault(raise)
		k.set.RaiseWarnings(raise)
	}
}

func (k *kafkaShard) raiseGroupFault(raise mode.RaiseAlarm) {
	if err := k.member.GroupFault(); err != nil {
		raise("error", err.Error(), errs.HintOf(err))
	}
}

// sendClone answers clone.Method with the stores alone.
func (k *kafkaShard) sendClone(ctx context.Context, _ []byte, send func([]byte) error) (err error) {
	if err := log.Recovering(k.Ready); err != nil { // it may be reading the same records as the receiver would
		return err
	}
	s, c, err := k.takeClone(ctx, false)
	if err != nil {
		return err
	}
	return errors.Join(k.set.Clones.Send(ctx, s, c, send, func() {}), s.Close())
}

// takeClone takes a snapshot of stores that lack nothing, with ShardOptions.Snapshot. The caller closes it.
func (k *kafkaShard) takeClone(ctx context.Context, isAligned bool) (*datadir.Snapshot, datadir.Clone, error) {
	s, err := k.Snapshot(ctx, isAligned)
	if err != nil {
		return nil, datadir.Clone{}, err
	}
	if err = k.settleLacks(ctx, false); err == nil && len(k.Streams().Lost) > 0 {
		err = errs.New(errs.Corrupt, "it has lost rows of a stream")
	}
	if err != nil {
		return nil, datadir.Clone{}, errors.Join(err, s.Close())
	}
	k.lacks.Lock()
	defer k.lacks.Unlock()
	return s, datadir.Clone{At: s.At.Position, Shard: k.Shard, Origin: k.Dir.Meta.Origin, Gaps: maps.Clone(k.Dir.Meta.Gaps), Split: k.split}, nil
}

// markSharded keeps servers without --cluster, and older releases, from writing the database.
func (k *kafkaShard) markSharded(ctx context.Context, needed int) error {
	return k.Term().Log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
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

// checkNeighbors refuses to start beside a member whose release is too old. A group that cannot be listed has no member that works.
func (k *kafkaShard) checkNeighbors(ctx context.Context) error {
	others, _ := k.member.Others(ctx)
	for _, other := range others {
		if err := log.CheckNeighbor(log.Member{Version: k.Version, Level: level}, other.Member); err != nil {
			return err
		}
	}
	return nil
}

// cloneShard fills an empty directory from a running replica of its shard, or else from a larger shard that contains it. It also replaces
// stores that began empty and have never caught up, so that a start which was refused can be repeated.
func (k *kafkaShard) cloneShard(ctx context.Context) error {
	if k.Dir.Has("tables") && !k.Dir.Meta.Fresh || k.Log.End().IsZero() {
		return nil
	}
	k.Dir.Meta.Fresh = true
	if err := k.Dir.WriteMeta(); err != nil {
		return err
	}
	defer k.AnswerWhileOpening(ctx, errs.New(errs.Unavailable, "the node is joining a cluster").WithHint("It answers queries once it has copied the data."))()
	others, err := k.member.Others(ctx)
	for _, other := range others {
		if other.Shard != k.Shard {
			continue
		}
		c, failure := k.set.Clones.Pull(ctx, 0, other.Member)
		if failure != nil {
			if ctx.Err() != nil {
				return failure
			}
			k.Logger.Warn("a replica of the shard gives no clone", "replica", other.Addresses.Cluster, "error", failure)
			continue
		}
		if c.Shard != k.Shard || c.Origin != k.Dir.Meta.Origin {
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
func (k *kafkaShard) install(ctx context.Context, c *datadir.Clone) error {
	if err := k.Dir.CompleteClone(c); err != nil {
		return err
	}
	if err := k.Dir.InstallClone(); err != nil {
		return err
	}
	for {
		if err := k.external.ReadCommitted(ctx); err != nil || !k.Log.End().Less(c.At) {
			return err
		}
		clock.Sleep(ctx, admitPause) // the markers of the sender's last append are on their way
	}
}

// neededLevel returns the level that a member needs to read a catalog; 0 if any will do.
func neededLevel(snap *catalog.Snapshot) (needed int) {
	for _, r := range snap.Relations() {
		switch rules := max(r.Mapping, r.Semantics); {
		case r.Kind == catalog.Rejected:
		case rules >= catalog.ExactSemantics:
			return log.LevelExact
		case rules >= catalog.WatermarkSemantics:
			needed = log.LevelOwnSettings
		case r.Staged() || r.SharedTime || r.AppendOnly || r.Partitioner != "":
			needed = max(needed, levelOfStages)
		}
	}
	return needed
}
