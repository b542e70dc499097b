package backup_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/views/catalog"
)

// A publication without its progress would send its rows again.
func TestNoMomentIsRestoredWithoutTheProgressOfPublications(t *testing.T) {
	t.Parallel()
	s := startArchiving(t, "", "", func(c *node.Config) { c.Log.CleanInterval = 10 * time.Millisecond })
	c, rows := s.Connect(t), 0
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out')")
	progress, _ := s.Node.Log.Topic(catalog.ProgressTopic)
	fixture.MustSucceed(t, s.Node.Database().AlterTopic(t.Context(), progress, func(topic *log.Topic) error {
		topic.Config = map[string]string{"cleanup.policy": "compact", "segment.ms": "20", "min.cleanable.dirty.ratio": "0"}
		return nil
	}))
	publishRow := func() log.Bounds {
		rows++
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t VALUES (%d)", rows), "CHECKPOINT")
		nodetest.Eventually(t, c, "SELECT count(*) FROM out", fmt.Sprint(rows))
		bounds, err := s.Node.Log.Bounds(log.Partition{Topic: progress.ID})
		fixture.MustSucceed(t, err)
		return bounds
	}
	then, moment := publishRow(), time.Now()
	nodetest.Until(t, "the progress to be compacted", func() bool { return publishRow().Clean > then.End })
	repo := filepath.Join(t.TempDir(), "repo")
	fixture.MustAsk(t, s.HTTP, "POST", "/v1/backups", `{"repo": "`+repo+`"}`)
	s.Stop(t)
	fixture.WantRows(t, restoreTarget(t, openRepo(t, repo, nil), backup.Target{Latest: true}).Connect(t), "SELECT count(*) FROM out", fmt.Sprint(rows))
	_, err := node.Restore(t.Context(), backup.RestoreOptions{Store: openRepo(t, repo, nil), Data: t.TempDir(), Target: backup.Target{Time: moment}})
	if err == nil || !strings.Contains(err.Error(), "records of __publications") {
		t.Errorf("a restore to a time whose progress is gone: %v", err)
	}
}
