package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	doorhttp "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// indexFolder holds the index of a Kafka cluster's __commits.
	indexFolder = "index"
	// Properties that a new data directory takes over from the database.
	clusterIDProperty  = "kafka/cluster-id"
	signingKeyProperty = "kafka/signing-key"
)

// lacks are the topics whose records the cluster had removed when the stores needed them.
type lacks struct {
	mu struct {
		sync.Mutex
		topics map[log.TopicID]external.Lack // the last of each
	}
}

// openCluster opens the log in a Kafka cluster.
func (n *Node) openCluster() error {
	options, err := n.config.Cluster.options()
	if err != nil {
		return err
	}
	options.Brokers, options.Warn = n.config.Brokers, func(text string) { n.slog.Warn(text) }
	options.Dir, options.Needs, options.Grown, options.Lacks = n.dir.dir(indexFolder), n.needs, n.grown, n.noteLack
	options.Follow = func(clusterID string, commits log.TopicID) error {
		name := "kafka " + clusterID
		if options.Name != "" && options.Name != external.DefaultName {
			name += " database " + options.Name
		}
		if err := n.dir.follows(name); err != nil {
			return err
		}
		return n.dir.followsCommits(commits)
	}
	l, err := external.Open(context.Background(), options)
	if err != nil {
		return err
	}
	n.Log = l
	if id := string(l.Properties().Values[clusterIDProperty]); id != "" && id != n.dir.meta.ClusterID {
		n.dir.meta.ClusterID = id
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

// endClusterRecovery stores the database's identity in a Kafka cluster, and raises alarms for what the replay has lacked.
func (n *Node) endClusterRecovery(ctx context.Context) error {
	l, ok := n.Log.(*external.Log)
	if !ok {
		return nil
	}
	if _, err := merkle.OpenKey(n.dir.dir(signingKey)); err != nil {
		return err
	}
	key, err := os.ReadFile(n.dir.dir(signingKey))
	if err != nil {
		return err
	}
	err = l.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		if p.Values[clusterIDProperty] != nil {
			return nil, nil
		}
		return map[string][]byte{clusterIDProperty: []byte(n.dir.meta.ClusterID), signingKeyProperty: key}, nil
	})
	n.lacks.mu.Lock()
	lacking := n.lacks.mu.topics
	n.lacks.mu.topics = nil
	n.lacks.mu.Unlock()
	for id, lack := range lacking {
		if rel, ok := n.Catalog.Current().ByTopic(id); ok && err == nil && !n.config.Cluster.AcceptLoss && !n.dir.has(rebuildSignal) && n.matters(rel, lack) {
			err = l.RaiseLoss(ctx, id, fmt.Sprintf("%s %q was computed without records that the cluster had removed from topic %s", rel.Kind, rel.Name, rel.TopicName))
		}
	}
	return err
}

// noteLack remembers records that are missing from an append which the stores do not have.
func (n *Node) noteLack(lack external.Lack) {
	if n.Sequencer == nil || n.Sequencer.HasApplied(lack.Position) {
		return
	}
	n.lacks.mu.Lock()
	defer n.lacks.mu.Unlock()
	if n.lacks.mu.topics == nil {
		n.lacks.mu.topics = map[log.TopicID]external.Lack{}
	}
	lack.Compacted = lack.Compacted && (n.lacks.mu.topics[lack.Topic].Compacted || n.lacks.mu.topics[lack.Topic].Topic.IsZero())
	n.lacks.mu.topics[lack.Topic] = lack
}

// matters reports whether a relation may have other rows for want of records. Compaction keeps a table's rows only if every last
// record of a key was accepted.
func (n *Node) matters(rel *catalog.Relation, lack external.Lack) bool {
	snap := n.Catalog.Current()
	switch {
	case rel.Kind == catalog.Stream:
		expired := rel.Retention > 0 && lack.Time.Add(rel.Retention).Before(orSystem(n.config.Log.Clock).Now())
		return !expired || len(snap.Dependents(rel.ID)) > 0
	case rel.Kind != catalog.Table:
		return false
	case !lack.Compacted || rel.Constrained() || len(snap.Referring(rel.ID)) > 0:
		return true
	}
	rejected, ok := snap.RejectedOf(rel.ID)
	if !ok {
		return false
	}
	it := n.Tables.Scan(rejected.ID, nil, nil, false)
	defer func() { _ = it.Close() }()
	return it.Next()
}

// needs says what must come before produced records: the definitions that judge them, their schemas, and their parents.
func (n *Node) needs(ctx context.Context, p external.Produced) (need log.Need) {
	if log.Recovering(n.recovered) != nil {
		return log.Need{Ready: n.recovered}
	}
	if !n.Sequencer.HasApplied(p.Defined) {
		applied := make(chan struct{})
		go func() {
			defer close(applied)
			_ = n.Runner.WaitApplied(ctx, p.Defined) // after an error the log is stopped too
		}()
		return log.Need{Ready: applied}
	}
	rel, ok := n.Catalog.Current().ByTopic(p.Topic)
	if !ok {
		return need
	}
	need.Topics = n.Sequencer.MissingParents(rel, p.Batches)
	if format := rel.Options["format"]; format == "" || format == "json" {
		return need
	}
	if t, ok := n.Log.Topic(log.SchemasTopic); ok {
		need.Topics = append(need.Topics, t.ID)
	} else {
		need.Ready = n.adoptSchemas(ctx)
	}
	return need
}

// adoptSchemas begins to read the topic of a registry in the cluster. It returns nil if there is none.
func (n *Node) adoptSchemas(ctx context.Context) <-chan struct{} {
	there, err := n.Log.(log.SharedLog).Describe(ctx, log.SchemasTopic)
	if err == nil && there.Partitions == 0 || errs.Is(err, errs.Denied) {
		return nil
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err == nil {
			_, err = n.Database.CreateTopic(ctx, log.SchemasTopic, there.Partitions, schemas.TopicConfig)
		}
		if err != nil && !errs.Is(err, errs.Exists) {
			n.slog.Warn("records wait for the schemas in "+log.SchemasTopic, "error", err)
			clock.Sleep(ctx, 5*time.Second)
		}
	}()
	return done
}

// grown takes in partitions that were added in the cluster.
func (n *Node) grown(ctx context.Context, t log.Topic, partitions int32) error {
	if log.Recovering(n.recovered) != nil {
		return nil // the log asks again
	}
	return n.Database.AlterTopic(ctx, t, func(t *log.Topic) error {
		t.Partitions = max(t.Partitions, partitions)
		return nil
	})
}

// outage is why a Kafka cluster takes no writes; nil: it does.
func (n *Node) outage() error {
	if l, ok := n.Log.(*external.Log); ok {
		return l.Outage()
	}
	return nil
}

// clusterAlarms raises those of a Kafka cluster that the viewer may see.
func (n *Node) clusterAlarms(v doorhttp.Viewer, raise func(severity, message, hint string)) {
	l, ok := n.Log.(*external.Log)
	if !ok {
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
	for _, a := range l.Alarms() {
		if v.Monitors() || v.SeesTopic(a.Topic.Name) {
			alarm(a.Err)
		}
	}
}
