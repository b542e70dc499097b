package node

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/connectors/registry"
	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/log/schemas"
)

const (
	// indexFolder holds the index of a Kafka cluster's __commits.
	indexFolder = "index"
	// Properties that a new data directory takes over from the database.
	clusterIDProperty  = "kafka/cluster-id"
	signingKeyProperty = "kafka/signing-key"
)

// openCluster opens the log in a Kafka cluster.
func (n *Node) openCluster(ctx context.Context) error {
	options, err := n.config.Cluster.options()
	if err != nil {
		return err
	}
	options.Brokers, options.Warn = n.config.Brokers, func(text string) { n.slog.Warn(text) }
	options.Dir, options.Needs, options.Grown, options.Lacks = n.dir.dir(indexFolder), n.needs, n.grown, n.noteLack
	options.CopiesSchemas, options.Clock = n.config.Registry.URL != "", n.config.Log.Clock
	options.Dropping, options.Shard, options.Ranging, options.Expired = n.beforeDrop, n.config.Shard, n.beforeRanges, n.expired
	options.Follow = func(clusterID string, commits log.TopicID) error {
		name := "kafka " + clusterID
		if options.Name != "" && options.Name != external.DefaultName {
			name += " database " + options.Name
		}
		if err := n.dir.rejoin(origin{name, commits.String()}); err != nil {
			return err
		}
		if err := n.dir.follows(name); err != nil {
			return err
		}
		return n.dir.followsCommits(commits)
	}
	if err := n.awaitCluster(ctx, options); err != nil {
		return err
	}
	l := n.external
	if err := n.takeShard(); err != nil {
		return errors.Join(err, l.Close())
	}
	before := n.dir.meta
	if !n.config.Follow && !n.config.sharded() {
		n.dir.meta.Writer = l.LastWriter()
	}
	n.dir.meta.ClusterID = cmp.Or(string(l.Properties().Values[clusterIDProperty]), before.ClusterID)
	if n.dir.meta.ClusterID != before.ClusterID || n.dir.meta.Writer != before.Writer {
		err = n.dir.writeMeta()
	}
	if key := l.Properties().Values[signingKeyProperty]; key != nil && err == nil && !n.dir.has(signingKey) {
		if err = os.MkdirAll(filepath.Dir(n.dir.dir(signingKey)), 0o700); err == nil {
			err = n.dir.write(n.dir.dir(signingKey), key)
		}
	}
	if err != nil {
		return errors.Join(err, l.Close())
	}
	return nil
}

// rejoin lets the stores of a restored directory follow the log that they came from, in place of the restored copy of that log.
func (d *dataDir) rejoin(cluster origin) error {
	if d.meta.Restored == cluster {
		d.meta.origin, d.meta.Restored, d.meta.Rebuilding = cluster, origin{}, true
		if err := d.writeMeta(); err != nil {
			return err
		}
	}
	if d.meta.origin != cluster {
		return nil
	}
	return os.RemoveAll(d.dir(backup.LogFolder))
}

// followsCommits refuses a database that was deleted in the cluster and created again.
func (d *dataDir) followsCommits(id log.TopicID) error {
	switch {
	case d.meta.Commits == id.String() || d.meta.Commits == "" && id.IsZero():
		return nil
	case d.meta.Commits != "" && d.has("tables"):
		return errs.New(errs.Invalid, "the data directory %s follows another log: its topic %s was deleted in the cluster", d.path, external.CommitsTopic).
			WithHint("Choose a new directory with --data.")
	}
	if d.meta.Commits = id.String(); id.IsZero() {
		d.meta.Commits = ""
	}
	return d.writeMeta()
}

// trees are the Merkle trees of the log. There are none until a client asks for a root.
func (n *Node) trees() *merkle.Store {
	return &merkle.Store{Log: n.Log, Dir: filepath.Dir(n.dir.dir(signingKey)), Shared: n.Runner.Replicated(), External: n.dir.meta.Log != ""}
}

// storeIdentity stores the database's id and signing key in a Kafka cluster that lacks them.
func (n *Node) storeIdentity(ctx context.Context) error {
	if n.external == nil {
		return nil
	}
	if _, err := merkle.OpenKey(n.dir.dir(signingKey)); err != nil {
		return err
	}
	key, err := os.ReadFile(n.dir.dir(signingKey))
	if err != nil {
		return err
	}
	return n.external.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		if p.Values[clusterIDProperty] != nil {
			return nil, nil
		}
		return map[string][]byte{clusterIDProperty: []byte(n.dir.meta.ClusterID), signingKeyProperty: key}, nil
	})
}

// openSchemas opens the schema registry. One that copies from another registry takes no schemas of its own, whose ids could collide.
func (n *Node) openSchemas() (err error) {
	o := schemas.Options{Log: termWriter{n.Log, n}, Clock: clock.System{},
		Create: func(ctx context.Context, name string, partitions int32, config map[string]string) (log.Topic, error) {
			return n.term().database.CreateTopic(ctx, name, partitions, config)
		}}
	if n.external != nil && n.external.CopiesSchemas() {
		o.ReadOnly = errs.New(errs.Denied, "this registry mirrors another one (--registry), and is read-only").WithHint("Register the schema there.")
	}
	if n.Schemas = schemas.New(o); n.config.Registry.URL == "" || n.config.Follow {
		return nil
	}
	if o.ReadOnly == nil {
		return errs.New(errs.Invalid, "--registry cannot be added: this database has its schemas in topic %s, and their ids could collide", log.SchemasTopic).
			WithHint("Start without --registry, or choose a new database with --brokers-name.")
	}
	n.remote, err = registry.NewRemote(n.config.Registry, n.Schemas)
	return err
}

// grown takes in partitions that were added in the cluster.
func (n *Node) grown(ctx context.Context, t log.Topic, partitions int32) error {
	if log.Recovering(n.recovered) != nil || !n.admits() {
		return nil // the log asks again
	}
	if err := n.external.Mark(ctx, t.ID, regrownMark); err != nil {
		return err
	}
	return n.term().database.AlterTopic(ctx, t, func(t *log.Topic) error {
		t.Partitions = max(t.Partitions, partitions)
		return nil
	})
}

// outage is why a Kafka cluster takes no writes; nil: it does.
func (n *Node) outage() error {
	if n.external != nil {
		return n.external.Outage()
	}
	return nil
}

// clusterAlarms raises those of a Kafka cluster that the viewer may see.
func (n *Node) clusterAlarms(v httpapi.Viewer, raise func(severity, message, hint string)) {
	l := n.external
	if l == nil {
		return
	}
	alarm := func(err error) {
		hint := ""
		if e, ok := errors.AsType[*errs.Error](err); ok {
			hint = e.Hint
		}
		raise("error", err.Error(), hint)
	}
	if err := l.Outage(); err != nil {
		alarm(err)
	}
	if n.remote != nil && v.Monitors() {
		if err := n.remote.Fault(); err != nil {
			alarm(err)
		}
	}
	for _, a := range l.Alarms() {
		if v.Monitors() || v.SeesTopic(a.Topic.Name) {
			alarm(a.Err)
		}
	}
}
