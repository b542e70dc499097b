package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestTruncateWhileTheFollowersAreFull(t *testing.T) {
	t.Parallel()
	disks := []fixture.SmallDisk{fixture.MountSmallDisk(t), fixture.MountSmallDisk(t)}
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Data: []string{filepath.Join(t.TempDir(), "data"), disks[0].Data(), disks[1].Data()}})
	c := cluster.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
	for _, disk := range disks {
		defer disk.Fill(t, 40*limit.MiB)()
	}
	nodetest.Until(t, "writes to be refused", func() bool { return fixture.Outcome(t, c, "UPDATE t SET id = id") == "53100" })
	fixture.WantOutcomes(t, c, "TRUNCATE t", "53100", "ALTER TABLE t SET (keep_topic = false)", "", "TRUNCATE t", "")
	for _, m := range cluster.Members {
		nodetest.Eventually(t, m.Connect(t), "SELECT count(*) FROM t", "0")
	}
}

// markedWithoutViews starts a member with --without-views while the file of withoutViewsMark exists.
var markedWithoutViews = nodetest.NewVariant("marked without views", func(c *node.Config) {
	_, err := os.Stat(withoutViewsMark(c.Data))
	c.WithoutViews = err == nil
})

func withoutViewsMark(data string) string { return data + ".without-views" }

func TestMemberWithoutViewsDoesNotLead(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Variant: markedWithoutViews})
	leader := cluster.Leader(t)
	marked := cluster.Others(leader)[0]
	fixture.MustSucceed(t, os.WriteFile(withoutViewsMark(marked.Data), nil, 0o600))
	marked.Restart(t)
	marked.Await(t)
	nodetest.Until(t, "the leader to know the flag", func() bool { return strings.Contains(fmt.Sprint(leader.Status().Warnings), "--without-views differs") })
	_, answer := fixture.Ask(leader.HTTP, "POST", "/v1/cluster/transfer", fmt.Sprintf(`{"to": %d}`, marked.View().Self))
	if !strings.Contains(answer, "it runs with --without-views") {
		t.Errorf("the transfer: %s", answer)
	}
	fixture.MustSucceed(t, os.Remove(withoutViewsMark(marked.Data)))
	marked.Restart(t)
}
