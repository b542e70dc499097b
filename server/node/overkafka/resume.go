package overkafka

import (
	"context"
	"maps"

	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/views/catalog"
)

// With --brokers-resume, restored shards become a new database in a Kafka cluster. Each node replays its restored log into a checkpoint,
// and does its part of external.Fork, which creates a new log that continues the restored ones. It then follows that log like any other.

// Replay is a restored shard that follows its own log, and serves no clients.
type Replay struct {
	*mode.Stores
	Log   mode.Log
	Trees *merkle.Store
}

// resume does nothing in a directory that follows a Kafka cluster already, so a restart may keep the flag.
func (k *kafkaShard) resume(ctx context.Context) error {
	if !k.Resume || k.Dir.Meta.Log != "" {
		return nil
	}
	if k.Dir.Meta.Source.Log == "" || k.Dir.Meta.Shard != k.Shard {
		return errs.New(errs.Invalid, "--brokers-resume needs a restored snapshot of shard %v, and %s has none", k.Shard, k.Dir.Path).
			WithHint("Name the directory that `miracledb restore` has made, for a time from the shard's first backup on. " +
				"For a time before an earlier resume, name a backup of that time with --backup. Start further replicas without the flag.")
	}
	defer k.AnswerWhileOpening(ctx, errs.New(errs.Unavailable, "the node is resuming from a backup").WithHint("It answers queries once all shards have started."))()
	var fork datadir.Origin
	err := k.Replay(ctx, func(ctx context.Context, replay Replay) (err error) {
		if forks := replay.Log.History().Forks; len(forks) == 0 || !forks[len(forks)-1].Resumed.IsZero() {
			return errs.New(errs.Invalid, "the data directory %s has taken writes since it was restored", k.Dir.Path).WithHint("Restore it again.")
		}
		if _, err := replay.AwaitVersion(ctx, replay.Log, replay.Log.End()); err != nil {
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
	k.Dir.Meta.Origin, k.Dir.Meta.Source, k.Dir.Meta.Rebuilding = fork, datadir.Source{}, true // opening that log removes the restored log
	return k.Dir.WriteMeta()
}

func (k *kafkaShard) fork(ctx context.Context, replay Replay) (fork datadir.Origin, err error) {
	trees, err := replay.Trees.HandOver(ctx)
	if err != nil {
		return fork, err
	}
	lost, err := publish.FindLostQueues(ctx, replay.Log, replay.Catalog.Current())
	if err != nil {
		return fork, err
	}
	begun := func(topic log.TopicID, firsts map[int32]int64) map[string][]byte {
		properties := map[string][]byte{}
		maps.Copy(properties, trees.Properties(topic, firsts))
		maps.Copy(properties, lost[topic])
		return properties
	}
	options, err := k.logOptions()
	if err != nil {
		return fork, err
	}
	options.Follow = func(clusterID string, commits log.TopicID) error {
		fork = datadir.Origin{Log: datadir.OriginName(clusterID, options.Name), Commits: commits.String()}
		return nil
	}
	source := k.Dir.Meta.Source
	err = external.Fork(ctx, options, external.Restored{Log: replay.Log, Database: source.Database(), Commits: source.Commits, Ends: source.Ends,
		Copied: []string{log.SchemasTopic, catalog.ProgressTopic}, Begun: begun})
	return fork, err
}
