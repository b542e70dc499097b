package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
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

// A view without history that becomes a tier starts from the events that are left, on the followers too, which have no backfill.
func TestViewThatBecomesATierKeepsNoRows(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 2})
	c := cluster.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (k int, at timestamptz) WITH (append_only, retention = '1 day')",
		"CREATE MATERIALIZED VIEW v AS SELECT k, at, count(*) FROM e GROUP BY 1, 2",
		"INSERT INTO e SELECT i, now() - i * interval '1 day' FROM generate_series(1, 5) i", "ALTER TABLE e SET (retention = '1 second')")
	nodetest.Eventually(t, c, "SELECT (SELECT count(*) FROM e), count(*) FROM v", "0|5")
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v WITH (discard_expired) AS SELECT k % 2 AS k, time_bucket('1 hour', at) AS at, count(*) FROM e GROUP BY 1, 2")
	for _, m := range cluster.Members {
		nodetest.Eventually(t, m.Connect(t), "SELECT count(*) FROM v", "0")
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
	filler, err := os.Create(filepath.Join(dir, "filler"))
	fixture.MustSucceed(t, err)
	defer func() { fixture.MustSucceed(t, errors.Join(filler.Close(), os.Remove(filler.Name()))) }()
	for size := int64(0); ; size += 1 << 20 { // The members' journals take space meanwhile.
		var usage unix.Statfs_t
		fixture.MustSucceed(t, unix.Statfs(dir, &usage))
		if int64(usage.Bavail)*usage.Bsize <= 50<<20 {
			break
		}
		fixture.MustSucceed(t, unix.Fallocate(int(filler.Fd()), 0, size, 1<<20))
	}
	// A leader that notices the full disk before the others hands over, which ends the connections of both members.
	answers := func(m *nodetest.Member, statement, want string) bool {
		conn, err := pgx.Connect(t.Context(), m.DSN())
		if err != nil {
			return false
		}
		defer func() { _ = conn.Close(t.Context()) }()
		got, err := nodetest.TextErr(t.Context(), conn, statement)
		if refusal, ok := errors.AsType[*pgconn.PgError](err); ok {
			return refusal.Code == want
		}
		return err == nil && got == want
	}
	nodetest.Until(t, "writes to be refused", func() bool { return answers(cluster.Leader(t), "INSERT INTO s VALUES (0)", "53100") })
	for _, statement := range []string{"DROP PUBLICATION IF EXISTS p", "ALTER TABLE s SET (retention = '1 second')"} {
		nodetest.Until(t, statement, func() bool { return answers(cluster.Leader(t), statement, "") })
	}
	for _, m := range cluster.Members {
		nodetest.Until(t, "the rows to expire", func() bool { return answers(m, "SELECT count(*) FROM s", "0") })
	}
}
