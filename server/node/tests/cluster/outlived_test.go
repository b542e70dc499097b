package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// The member that is down meanwhile applies the orders when it catches up.
func TestRejectedRecordsAndFaultsExpireOnEveryMember(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	c, leader := cluster.Connect(t), cluster.Leader(t)
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only, retention = '1 day')",
		"CREATE MATERIALIZED VIEW total WITH (on_fault = 'skip') AS SELECT sum(1 / n) FROM s",
		"CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM s__rejected")
	fixture.ProduceValues(t, leader.Kafka, "s", "bad", `{"n": 0}`, `{"n": 1}`)
	const failures = "SELECT (TABLE counted), (SELECT faults FROM miracledb_views WHERE name = 'total'), (TABLE total)"
	nodetest.Eventually(t, c, failures, "1|1|1")
	leader.Kill()
	c = cluster.Connect(t)
	nodetest.Exec(t, c, "ALTER TABLE s SET (retention = '2 seconds')")
	nodetest.Eventually(t, c, failures, "0|0|1")
	leader.Restart(t)
	for _, m := range cluster.Members {
		m.Await(t)
		nodetest.Eventually(t, m.Connect(t), failures, "0|0|1")
	}
}

func TestClusterOnAFullDiskExpiresRows(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=500m"); err != nil {
		t.Skipf("a small disk cannot be made here: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Data: []string{filepath.Join(dir, "1"), filepath.Join(dir, "2"), filepath.Join(dir, "3")}})
	c := cluster.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only)", "CREATE PUBLICATION p FOR TABLE s WITH (topic = 'out', enabled = false)",
		"INSERT INTO s SELECT generate_series(1, 1000)")
	var usage unix.Statfs_t
	fixture.MustSucceed(t, unix.Statfs(dir, &usage))
	filler, err := os.Create(filepath.Join(dir, "filler"))
	fixture.MustSucceed(t, err)
	defer func() { fixture.MustSucceed(t, errors.Join(filler.Close(), os.Remove(filler.Name()))) }()
	fixture.MustSucceed(t, unix.Fallocate(int(filler.Fd()), 0, 0, int64(usage.Bavail)*usage.Bsize-50<<20))
	nodetest.Until(t, "writes to be refused", func() bool { return fixture.Outcome(t, c, "INSERT INTO s VALUES (0)") == "53100" })
	nodetest.Exec(t, c, "DROP PUBLICATION p", "ALTER TABLE s SET (retention = '1 second')")
	for _, m := range cluster.Members {
		nodetest.Eventually(t, m.Connect(t), "SELECT count(*) FROM s", "0")
	}
}
