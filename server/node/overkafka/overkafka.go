package overkafka

import (
	"context"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/connectors/registry"
	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/ingest"
)

const (
	// indexFolder holds the index of a Kafka cluster's __commits.
	indexFolder = "index"
	// Properties that a new data directory takes over from the database.
	clusterIDProperty  = "kafka/cluster-id"
	signingKeyProperty = "kafka/signing-key"
)

// level is the newest kind of records and definitions that this release reads in a Kafka cluster. A release that adds a kind raises it, which
// keeps older shards from starting.
const level = log.Level

// levelOfStages is the level that added views over shards, partitioners, and shards that start from a larger shard's stores.
const levelOfStages = 2

// Options are what a node gives to each mode over Kafka.
type Options struct {
	mode.Env
	// Connection returns the database's name and how to log in to the cluster. It reads the files of certificates.
	Connection func() (external.Options, error)
	// Brokers, Registry, Shard and Follow are the flags of those names.
	Brokers  []string
	Registry registry.RemoteOptions
	Shard    log.Shard
	Follow   bool
	// Version names this release in errors.
	Version string
	// Clock is nil for the machine's.
	Clock clock.Clock
	// TailBytes and WhileBehind are those of external.Options.
	TailBytes   limit.Bytes
	WhileBehind func(now time.Time) (topic string, batch []byte)

	// AcceptsLoss reports whether the operator lets this start go on with what is left.
	AcceptsLoss func() bool
	// AnnounceLosses makes the reads of the streams in datadir.Meta.Lost fail.
	AnnounceLosses func()
	// RaiseExchangeFault raises an alarm while the results of shards do not reach the log.
	RaiseExchangeFault func(mode.RaiseAlarm)
	// MakeRoom frees the space for a small file on a full disk.
	MakeRoom func()
	// Fatal ends the process, and does not return.
	Fatal func(error)
}

// overKafka is what the modes with --brokers share: the log is in a Kafka cluster, which may remove records that the stores still need.
type overKafka struct {
	Options
	traits   mode.Traits
	Log      mode.Log
	shared   log.SharedLog    // Log
	external *external.Log    // Log, or the log inside it
	replica  *replica.Replica // nil for a kafkaWriter
	lacks    lacks
	remote   *registry.Remote // nil: there is no --registry
	keyCodec *ingest.Codec    // of the last call of markKeys
	// examinedKeys has the examinedKeys of the records that wait in a topic, by its id.
	examinedKeys sync.Map

	// schemasReadOnly and incompleteLogHint become those of mode.Parts.
	schemasReadOnly   error
	incompleteLogHint string
	// writesAlone says that the node is, or is about to become, the database's only writer.
	writesAlone bool
	// stopsAnyStream says that missing records of any stream stop only that stream. Otherwise this holds for sharded streams alone.
	stopsAnyStream bool
	// admits reports whether the sequencer belongs to the log's present writer, so that produced records may be ordered.
	admits func() bool
	// acceptsExpiry reports whether the operator lets the stores pass records that retention has removed, and acceptsLacks whether
	// the operator also accepts what is found missing after the start.
	acceptsExpiry, acceptsLacks func() bool
}

func newOverKafka(o Options, traits mode.Traits) *overKafka {
	k := &overKafka{Options: o, traits: traits, admits: func() bool { return true }, acceptsExpiry: o.AcceptsLoss, acceptsLacks: func() bool { return false }}
	k.lacks.noted = make(chan struct{}, 1)
	k.incompleteLogHint = "Start on the earlier data directory, or restore a backup that is newer than the removed records, with --to-latest. " +
		"To continue with what is left, start once with --brokers-accept-loss."
	return k
}

const noWriterHint = "A member without --follow becomes the writer once it has caught up."

// kafkaAdvice is that of a node that follows the writer of a Kafka cluster. writer says where to look for that writer.
func kafkaAdvice(writer string) replica.Advice {
	return replica.Advice{
		Login:           "It follows a Kafka cluster: /v1/health says what is wrong with that.",
		Behind:          replica.RaftAdvice.Behind + " It gets the records of producers only while a server runs without --follow.",
		NoLeader:        noWriterHint,
		Unconfirmed:     "cannot confirm that this node has the latest records: the Kafka cluster does not answer, or no writer has ordered them",
		UnconfirmedHint: "Check " + writer + ", or accept older data with SET miracledb.read = session.",
	}
}

// followWriter makes the node a replica of a Kafka cluster's writer.
func (k *overKafka) followWriter(l log.Replicated, confirmCommits func(context.Context) error, a replica.Advice) {
	settle := func(ctx context.Context) error {
		select {
		case <-k.Term().Ready: // the start has settled its own lacks, which the operator may have accepted
			return k.settleLacks(ctx, false)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	k.replica = replica.New(k.Replication, replica.Source{Log: l, Advice: a, Settle: settle, ConfirmCommits: confirmCommits})
}

func (k *overKafka) Traits() mode.Traits { return k.traits }

// parts returns the parts that all modes over Kafka have. The log is open.
func (k *overKafka) parts() mode.Parts {
	parts := mode.NewParts(k.Log, k.Dir)
	parts.Replica, parts.Outage, parts.IncompleteLogHint = k.replica, k.external.Outage, k.incompleteLogHint
	parts.RelationDefined, parts.LoadSchemas, parts.SchemasReadOnly = k.noteDefinition, k.fetchSchemas, k.schemasReadOnly
	return parts
}

func (k *overKafka) Attach() (*dist.Cluster, error) { return nil, k.attach() }

// attach connects to the schema registry of --registry. Before that, if the server was started with --brokers-accept-loss, it clears
// Meta.Lost, the list of streams that were stopped for missing records, so that they can be read again.
func (k *overKafka) attach() (err error) {
	k.announceGaps()
	if k.AcceptsLoss() && k.Dir.Meta.Lost != nil {
		k.Dir.Meta.Lost = nil
		if err := k.Dir.WriteMeta(); err != nil {
			return err
		}
	}
	if k.Registry.URL == "" || k.Follow {
		return nil
	}
	if k.schemasReadOnly == nil {
		return errs.New(errs.Invalid, "--registry cannot be added: this database has its schemas in topic %s, and their ids could collide", log.SchemasTopic).
			WithHint("Start without --registry, or choose a new database with --brokers-name.")
	}
	k.remote, err = registry.NewRemote(k.Registry, k.Schemas)
	return err
}

func (k *overKafka) Run(_, _ *tasks.Group) {}

func (k *overKafka) BeginTerm(ctx context.Context, t *mode.Term) error {
	if log.Recovering(k.Recovered) == nil { // The rest is for the first term only.
		return nil
	}
	if t.Leads {
		if err := k.storeIdentity(ctx); err != nil {
			return err
		}
	}
	k.EndRecovery() // the judgment of lacks needs the records that producers have written meanwhile
	if err := k.settleLacks(ctx, k.AcceptsLoss()); err != nil {
		return err
	}
	return k.Dir.EndRebuild(ctx, k.Runner.Checkpoint)
}

func (k *overKafka) RunTerm(_ *mode.Term, parts *tasks.Group) {
	parts.Run("removed records", k.watchLacks)
}
func (k *overKafka) Finish() error                { return nil }
func (k *overKafka) AfterFailure(err error) error { return err }

// connector opens a mode's kind of log in a Kafka cluster, and returns it with the log inside it.
type connector func(context.Context, external.Options) (mode.Log, *external.Log, error)

// logOptions returns the options of the log that follow from the flags.
func (k *overKafka) logOptions() (external.Options, error) {
	options, err := k.Connection()
	options.Brokers, options.Fatal, options.Warn = k.Brokers, k.Fatal, func(text string) { k.Logger.Warn(text) }
	options.Dir, options.Shard = k.Dir.Join(indexFolder), k.Shard
	options.CopiesSchemas, options.Clock = k.Registry.URL != "", k.Clock
	options.TailBytes, options.WhileBehind = k.TailBytes, k.WhileBehind
	return options, err
}

// openCluster opens the log in a Kafka cluster.
func (k *overKafka) openCluster(ctx context.Context, connect connector) error {
	options, err := k.logOptions()
	if err != nil {
		return err
	}
	options.Needs, options.Grown, options.Lacks = k.needs, k.grown, k.noteLack
	options.Dropping, options.Ranging, options.Expired = k.beforeDrop, k.beforeRanges, k.expired
	options.Follow = func(clusterID string, commits log.TopicID) error {
		name := datadir.OriginName(clusterID, options.Name)
		origin := datadir.Origin{Log: name, Commits: commits.String()}
		if mayWrite := !k.Follow || k.writesAlone; mayWrite && k.Dir.Paused && k.Dir.Meta.Restored == origin {
			return errs.New(errs.Invalid, "%s is a paused copy of this database, and would take the place of the server that writes it", k.Dir.Path).
				WithHint("To look at the copy, start it without --brokers. To replace that server, remove %s from the directory.", datadir.PausedSignal)
		}
		if err := k.Dir.Rejoin(origin); err != nil {
			return err
		}
		if err := k.Dir.Follows(name); err != nil {
			return err
		}
		return k.Dir.FollowsCommits(commits)
	}
	if err := k.awaitCluster(ctx, options, connect); err != nil {
		return err
	}
	l := k.external
	k.shared = k.Log.Shared()
	if l.CopiesSchemas() { // a registry that copies from another takes no schemas of its own, whose ids could collide
		k.schemasReadOnly = errs.New(errs.Denied, "this registry mirrors another one (--registry), and is read-only").WithHint("Register the schema there.")
	}
	if err := k.takeShard(); err != nil {
		return err
	}
	if id := string(l.Properties().Values[clusterIDProperty]); id != "" && id != k.Dir.Meta.ClusterID {
		k.Dir.Meta.ClusterID = id
		if err := k.Dir.WriteMeta(); err != nil {
			return err
		}
	}
	return k.adoptSigningKey()
}

// adoptSigningKey gives a directory without a signing key the one that the Kafka cluster has, if any.
func (k *overKafka) adoptSigningKey() error {
	key := k.external.Properties().Values[signingKeyProperty]
	if key == nil || k.Dir.Has(datadir.SigningKey) {
		return nil
	}
	k.MakeRoom()
	if err := k.Dir.FS.MkdirAll(filepath.Dir(k.Dir.Join(datadir.SigningKey)), 0o700); err != nil {
		return err
	}
	return vfs.Replace(k.Dir.FS, k.Dir.Join(datadir.SigningKey), key)
}

// storeIdentity stores the database's id and signing key in a Kafka cluster that lacks them.
func (k *overKafka) storeIdentity(ctx context.Context) error {
	if err := k.adoptSigningKey(); err != nil { // This node may have started before the first writer had stored the key.
		return err
	}
	if _, err := merkle.OpenKey(k.Dir.Join(datadir.SigningKey)); err != nil { // This creates the key if it is missing.
		return err
	}
	key, err := vfs.ReadFile(k.Dir.FS, k.Dir.Join(datadir.SigningKey))
	if err != nil {
		return err
	}
	return k.external.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		if p.Values[clusterIDProperty] != nil {
			return nil, nil
		}
		return map[string][]byte{clusterIDProperty: []byte(k.Dir.Meta.ClusterID), signingKeyProperty: key}, nil
	})
}

// grown raises a topic's number of partitions in the catalog, after somebody has added partitions in the cluster.
func (k *overKafka) grown(ctx context.Context, t log.Topic, partitions int32) error {
	if log.Recovering(k.Recovered) != nil || !k.admits() {
		return nil // the log asks again
	}
	if err := k.external.Mark(ctx, t.ID, regrownMark); err != nil {
		return err
	}
	return k.Term().Database.AlterTopic(ctx, t, func(t *log.Topic) error {
		t.Partitions = max(t.Partitions, partitions)
		return nil
	})
}

// Alarms raises the alarms of a Kafka cluster that the viewer may see.
func (k *overKafka) Alarms(_ context.Context, v httpapi.Viewer, raise mode.RaiseAlarm) {
	l := k.external
	alarm := func(err error) { raise("error", err.Error(), errs.HintOf(err)) }
	if err := l.Outage(); err != nil {
		alarm(err)
	}
	if v.Monitors() {
		k.RaiseExchangeFault(raise)
	}
	if k.remote != nil && v.Monitors() {
		if err := k.remote.Fault(); err != nil {
			alarm(err)
		}
	}
	for _, a := range l.Alarms() {
		if v.Monitors() || v.SeesTopic(a.Topic.Name) {
			alarm(a.Err)
		}
	}
}

// takeShard makes the directory remember its shard, unless the node does not fit the database in the Kafka cluster.
func (k *overKafka) takeShard() error {
	marked, shard := k.external.Properties().Values[shardedProperty], k.Shard
	needed, _ := strconv.Atoi(string(marked))
	switch {
	case needed > level:
		return errs.New(errs.Unsupported, "the database is written by a newer release than %s: its level is %d, and this program reads up to %d", k.Version, needed, level).
			WithHint("Start a newer miracledb.")
	case marked != nil && k.writesAlone:
		return errs.New(errs.Invalid, "the database is written by a sharded cluster, whose members choose the writer").
			WithHint("Join it with --cluster and --shard, or start a read replica with --follow.")
	case k.Dir.Meta.Shard == shard:
		return nil
	case !shard.Whole() && k.Dir.Has("tables") && slices.ContainsFunc(k.Log.Topics(), func(t log.Topic) bool { return t.Sharded }):
		return errs.New(errs.Invalid, "the data directory %s holds all rows of the sharded streams, and cannot become shard %v", k.Dir.Path, shard).
			WithHint("Start it with --shard 1/1, or choose a new directory with --data.")
	}
	k.Dir.Meta.Shard = shard
	if !shard.IsZero() {
		k.Dir.Meta.Format = max(k.Dir.Meta.Format, datadir.ShardedFormat)
	}
	return k.Dir.WriteMeta()
}
