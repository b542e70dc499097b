package bench

import (
	"context"
	"os"
	"path/filepath"
)

// deploymentModes are the arrangements of servers. In a cluster, the clients read from the leader or from a follower.
var deploymentModes = []string{"single", "leader", "follower", "brokers", "shards"}

// deployment names the servers that a benchmark writes to and reads from, which may be the same.
type deployment struct{ writer, reader *server }

// deploy starts the servers of a mode other than single on new directories, and calls work.
func deploy(ctx context.Context, mode string, work func(deployment) error) error {
	dir, err := os.MkdirTemp("", "miracledb-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if mode == "brokers" || mode == "shards" {
		return deployOverKafka(ctx, dir, mode == "shards", work)
	}
	cluster, err := startMembers(ctx, dir)
	if err != nil {
		return err
	}
	defer cluster.close()
	leader, _, err := cluster.settled(ctx)
	if err != nil {
		return err
	}
	if mode == "follower" {
		return work(deployment{leader, cluster.others(leader)[0]})
	}
	return work(deployment{leader, leader})
}

func deployOverKafka(ctx context.Context, dir string, isSharded bool, work func(deployment) error) error {
	jars, err := KafkaJars()
	if err != nil {
		return err
	}
	broker, err := startKafka(ctx, jars, dir)
	if err != nil {
		return err
	}
	defer broker.close()
	if !isSharded {
		s := &server{dir: filepath.Join(dir, "node"), kafka: broker.address, external: true}
		if _, err := s.launch(ctx); err != nil {
			return err
		}
		defer s.kill()
		return work(deployment{s, s})
	}
	set, err := startShards(ctx, dir, broker.address, "1/2", "2/2")
	if err != nil {
		return err
	}
	defer set.close()
	var writer *server
	err = until(ctx, "a writer", func() bool {
		writer = set.findWriter(ctx)
		return writer != nil
	})
	if err != nil {
		return err
	}
	return work(deployment{writer, writer})
}
