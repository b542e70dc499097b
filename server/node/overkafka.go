package node

import (
	"context"
	"path/filepath"
	"slices"
	"strconv"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/connectors/registry"
	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/sql/ingest"
)

const (
	// indexFolder holds the index of a Kafka cluster's __commits.
	indexFolder = "index"
	// Properties that a new data directory takes over from the database.
	clusterIDProperty  = "kafka/cluster-id"
	signingKeyProperty = "kafka/signing-key"
)

// overKafka is what the modes with --brokers share: the log is in a Kafka cluster, which may remove records that the stores still need.
type overKafka struct {
	*Node
	shared   log.SharedLog // Node.Log
	external *external.Log // Node.Log, or the log inside it
	lacks    lacks
	remote   *registry.Remote // nil: there is no --registry
	keyCodec *ingest.Codec    // of the last call of markKeys

	// writesAlone says that the node is, or is about to become, the database's only writer.
	writesAlone bool
	// stopsAnyStream says that missing records stop a stream that is not sharded too, and not the node.
	stopsAnyStream bool
	// admits reports whether the sequencer belongs to the log's present writer, so that produced records may be ordered.
	admits func() bool
	// acceptsExpiry reports whether the operator lets the stores pass records that retention has removed, and acceptsLacks whether
	// the operator also accepts what is found missing after the start.
	acceptsExpiry, acceptsLacks func() bool
}

func newOverKafka(n *Node) *overKafka {
	k := &overKafka{Node: n, admits: func() bool { return true }, acceptsExpiry: n.acceptsLoss, acceptsLacks: func() bool { return false }}
	k.lacks.noted = make(chan struct{}, 1)
	n.relationDefined, n.loadSchemas = k.noteDefinition, k.fetchSchemas
	n.incompleteLogHint = "Start on the earlier data directory, or on one from `miracledb restore --to-latest`. " +
		"To continue with what is left, start once with --brokers-accept-loss."
	return k
}

// kafkaAdvice is that of a node that follows the writer of a Kafka cluster. writer says where to look for that writer.
func kafkaAdvice(writer string) advice {
	return advice{
		login:           "It follows a Kafka cluster: /v1/health says what is wrong with that.",
		behind:          raftAdvice.behind + " It gets the records of producers only while a server runs without --follow.",
		noLeader:        noWriterHint,
		unconfirmed:     "cannot confirm that this node has the latest records: the Kafka cluster does not answer, or no writer has ordered them",
		unconfirmedHint: "Check " + writer + ", or accept older data with SET miracledb.read = session.",
	}
}

// followWriter makes the node a replica of a Kafka cluster's writer.
func (k *overKafka) followWriter(l log.Replicated, confirmCommits func(context.Context) error, a advice) {
	k.useReplica(l, a)
	k.replica.confirmCommits = confirmCommits
	k.replica.settle = func(ctx context.Context) error {
		select {
		case <-k.term().ready: // the start has settled its own lacks, which the operator may have accepted
			return k.settleLacks(ctx, false)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// attach forgets the losses that the operator accepts, and connects to the registry of --registry.
func (k *overKafka) attach() (err error) {
	k.announceGaps()
	if k.acceptsLoss() && k.dir.meta.Lost != nil {
		k.dir.meta.Lost = nil
		if err := k.dir.writeMeta(); err != nil {
			return err
		}
	}
	if k.config.Registry.URL == "" || k.config.Follow {
		return nil
	}
	if k.schemasReadOnly == nil {
		return errs.New(errs.Invalid, "--registry cannot be added: this database has its schemas in topic %s, and their ids could collide", log.SchemasTopic).
			WithHint("Start without --registry, or choose a new database with --brokers-name.")
	}
	k.remote, err = registry.NewRemote(k.config.Registry, k.Schemas)
	return err
}

func (k *overKafka) run(_, _ *group) {}

func (k *overKafka) beginTerm(ctx context.Context, t *term) error {
	if log.Recovering(k.recovered) == nil {
		return nil
	}
	if t.leads {
		if err := k.storeIdentity(ctx); err != nil {
			return err
		}
	}
	close(k.recovered) // the judgment of lacks needs the records that producers have written meanwhile
	if err := k.settleLacks(ctx, k.acceptsLoss()); err != nil {
		return err
	}
	return k.endRebuild(ctx)
}

func (k *overKafka) runTerm(_ *term, parts *group) { parts.run("removed records", k.watchLacks) }
func (k *overKafka) finish() error                 { return nil }

// connector opens a mode's kind of log in a Kafka cluster, and returns it with the log inside it.
type connector func(context.Context, external.Options) (Log, *external.Log, error)

// logOptions returns the options of the log that follow from the flags.
func (k *overKafka) logOptions() (external.Options, error) {
	options, err := k.config.Cluster.options()
	options.Brokers, options.Fatal, options.Warn = k.config.Brokers, k.fatal, func(text string) { k.slog.Warn(text) }
	options.Dir, options.Shard = k.dir.dir(indexFolder), k.config.Shard
	options.CopiesSchemas, options.Clock = k.config.Registry.URL != "", k.config.Log.Clock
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
		name := originName(clusterID, options.Name)
		if err := k.dir.rejoin(origin{name, commits.String()}); err != nil {
			return err
		}
		if err := k.dir.follows(name); err != nil {
			return err
		}
		return k.dir.followsCommits(commits)
	}
	if err := k.awaitCluster(ctx, options, connect); err != nil {
		return err
	}
	l := k.external
	k.shared, k.outage = k.Log.(log.SharedLog), l.Outage
	if l.CopiesSchemas() { // a registry that copies from another takes no schemas of its own, whose ids could collide
		k.schemasReadOnly = errs.New(errs.Denied, "this registry mirrors another one (--registry), and is read-only").WithHint("Register the schema there.")
	}
	if err := k.takeShard(); err != nil {
		return err
	}
	if id := string(l.Properties().Values[clusterIDProperty]); id != "" && id != k.dir.meta.ClusterID {
		k.dir.meta.ClusterID = id
		if err := k.dir.writeMeta(); err != nil {
			return err
		}
	}
	return k.adoptSigningKey()
}

// adoptSigningKey gives a directory without a signing key the one that the Kafka cluster has, if any.
func (k *overKafka) adoptSigningKey() error {
	key := k.external.Properties().Values[signingKeyProperty]
	if key == nil || k.dir.has(signingKey) {
		return nil
	}
	k.disk.removeBallast()
	if err := k.dir.fs.MkdirAll(filepath.Dir(k.dir.dir(signingKey)), 0o700); err != nil {
		return err
	}
	return vfs.Replace(k.dir.fs, k.dir.dir(signingKey), key)
}

// storeIdentity stores the database's id and signing key in a Kafka cluster that lacks them.
func (k *overKafka) storeIdentity(ctx context.Context) error {
	if err := k.adoptSigningKey(); err != nil { // This node may have started before the first writer had stored the key.
		return err
	}
	if _, err := merkle.OpenKey(k.dir.dir(signingKey)); err != nil {
		return err
	}
	key, err := vfs.ReadFile(k.dir.fs, k.dir.dir(signingKey))
	if err != nil {
		return err
	}
	return k.external.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		if p.Values[clusterIDProperty] != nil {
			return nil, nil
		}
		return map[string][]byte{clusterIDProperty: []byte(k.dir.meta.ClusterID), signingKeyProperty: key}, nil
	})
}

// grown takes in partitions that were added in the cluster.
func (k *overKafka) grown(ctx context.Context, t log.Topic, partitions int32) error {
	if log.Recovering(k.recovered) != nil || !k.admits() {
		return nil // the log asks again
	}
	if err := k.external.Mark(ctx, t.ID, regrownMark); err != nil {
		return err
	}
	return k.term().database.AlterTopic(ctx, t, func(t *log.Topic) error {
		t.Partitions = max(t.Partitions, partitions)
		return nil
	})
}

// alarms raises the alarms of a Kafka cluster that the viewer may see.
func (k *overKafka) alarms(_ context.Context, v httpapi.Viewer, raise raiseAlarm) {
	l := k.external
	alarm := func(err error) { raise("error", err.Error(), errs.HintOf(err)) }
	if err := l.Outage(); err != nil {
		alarm(err)
	}
	if v.Monitors() {
		k.raiseExchangeFault(raise)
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
	marked, shard := k.external.Properties().Values[shardedProperty], k.config.Shard
	needed, _ := strconv.Atoi(string(marked))
	switch {
	case needed > level:
		return errs.New(errs.Unsupported, "the database is written by a newer release than %s: its level is %d, and this program reads up to %d", k.config.Version, needed, level).
			WithHint("Start a newer miracledb.")
	case marked != nil && k.writesAlone:
		return errs.New(errs.Invalid, "the database is written by a sharded cluster, whose members choose the writer").
			WithHint("Join it with --cluster and --shard, or start a read replica with --follow.")
	case k.dir.meta.Shard == shard:
		return nil
	case !shard.Whole() && k.dir.has("tables") && slices.ContainsFunc(k.Log.Topics(), func(t log.Topic) bool { return t.Sharded }):
		return errs.New(errs.Invalid, "the data directory %s holds all rows of the sharded streams, and cannot become shard %v", k.dir.path, shard).
			WithHint("Start it with --shard 1/1, or choose a new directory with --data.")
	}
	k.dir.meta.Shard = shard
	if !shard.IsZero() {
		k.dir.meta.Format = max(k.dir.meta.Format, shardedFormat)
	}
	return k.dir.writeMeta()
}
