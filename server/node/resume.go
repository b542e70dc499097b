package node

import (
	"cmp"
	"context"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/views/catalog"
)

// With --brokers-resume, restored shards become a new database in a Kafka cluster. Each node replays its restored log into a checkpoint,
// takes its turn in external.Fork, and then follows that fork like any other log.

// snapshotSource describes the log in a Kafka cluster when a snapshot of its stores was taken.
type snapshotSource struct {
	origin
	// Ends is external.Restored.Ends.
	Ends map[string][]int64 `json:"ends,omitempty"`
}

// recordEnds adds the ends of a log's partitions to a snapshot's copy of metaName.
func (d *dataDir) recordEnds(l log.Log) error {
	if err := d.readMeta(); err != nil || d.meta.Shard.IsZero() {
		return err
	}
	ends := map[string][]int64{}
	for _, t := range l.Topics() {
		for i := range t.Partitions {
			b, _ := l.Bounds(log.Partition{Topic: t.ID, Index: i}) // zero if the topic has just been dropped
			ends[t.ID.String()] = append(ends[t.ID.String()], b.End)
		}
	}
	d.meta.Source.Ends = ends
	return d.writeMeta()
}

// originName is origin.Log for a database in a Kafka cluster.
func originName(clusterID, database string) string {
	if database == "" || database == external.DefaultName {
		return "kafka " + clusterID
	}
	return "kafka " + clusterID + " database " + database
}

// database is the --brokers-name of the log.
func (o origin) database() string {
	_, name, _ := strings.Cut(o.Log, " database ")
	return cmp.Or(name, external.DefaultName)
}

// replayingShard is the mode of a restored shard that talks to no other node.
type replayingShard struct{ *restoredShard }

func (replayingShard) attach() error { return nil }

// resume does nothing in a directory that follows a Kafka cluster already, so a restart may keep the flag.
func (k *kafkaShard) resume(ctx context.Context) error {
	if !k.config.Cluster.Resume || k.dir.meta.Log != "" {
		return nil
	}
	if k.dir.meta.Source.Log == "" || k.dir.meta.Shard != k.config.Shard {
		return errs.New(errs.Invalid, "--brokers-resume needs a restored snapshot of shard %v, and %s has none", k.config.Shard, k.dir.path).
			WithHint("Name the directory that `miracledb restore` has made, for a time from the shard's first backup on. " +
				"For a time before an earlier resume, name a backup of that time with --backup. Start further replicas without the flag.")
	}
	defer k.answerWhileOpening(ctx, errs.New(errs.Unavailable, "the node is resuming from a backup").WithHint("It answers queries once all shards have started."))()
	replay := newNode(k.config, k.slog)
	replay.dir, replay.modeParts = k.dir, newModeParts(replay)
	replay.mode = replayingShard{newRestoredShard(replay)}
	var fork origin
	err := replay.runSandbox(ctx, func(ctx context.Context) (err error) {
		replay.onClose(replay.Runner.Close)
		if forks := replay.Log.History().Forks; len(forks) == 0 || !forks[len(forks)-1].Resumed.IsZero() {
			return errs.New(errs.Invalid, "the data directory %s has taken writes since it was restored", k.dir.path).WithHint("Restore it again.")
		}
		if _, err := replay.visible(ctx, replay.Log.End()); err != nil {
			return err
		}
		if err := replay.Runner.Checkpoint(ctx); err != nil {
			return err
		}
		fork, err = k.fork(ctx, replay)
		return err
	})
	if err != nil {
		return err
	}
	k.dir.meta.origin, k.dir.meta.Source, k.dir.meta.Rebuilding = fork, snapshotSource{}, true // opening that log removes the restored log
	return k.dir.writeMeta()
}

func (k *kafkaShard) fork(ctx context.Context, replay *Node) (fork origin, err error) {
	trees, err := replay.trees().HandOver(ctx)
	if err != nil {
		return fork, err
	}
	options, err := k.logOptions()
	if err != nil {
		return fork, err
	}
	options.Follow = func(clusterID string, commits log.TopicID) error {
		fork = origin{originName(clusterID, options.Name), commits.String()}
		return nil
	}
	source := k.dir.meta.Source
	err = external.Fork(ctx, options, external.Restored{Log: replay.Log, Database: source.database(), Commits: source.Commits, Ends: source.Ends,
		Copied: []string{log.SchemasTopic, catalog.ProgressTopic}, Begun: trees.Properties})
	return fork, err
}

// checkForked refuses stores that would need the records from before a fork.
func (n *Node) checkForked() error {
	l, ok := n.Log.(interface{ ForkedAt() log.Position })
	if !ok || l.ForkedAt().IsZero() || n.acceptsLoss() {
		return nil
	}
	at := l.ForkedAt()
	if n.dir.has("circuits") && !n.Tables.Position().Less(at) && !n.Views.Position().Less(at) && !n.Columnar.DurablePosition().Less(at) {
		if saved, err := checkpoint.FindPosition(n.dir.fs, n.dir.dir("circuits")); err != nil || !saved.Less(at) {
			return err
		}
	}
	return errs.New(errs.Corrupt, "the database continues a backup from position %v, and the Kafka cluster does not have its earlier rows", at).
		WithHint("Start on an empty directory beside a node that has this shard's rows, or on a restored backup.")
}
