package cluster_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The members end the wait at one shared cut, the one that was down meanwhile too.
func TestEventsWaitForAFailingViewAcrossAFailover(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	c, leader := cluster.Connect(t), cluster.Leader(t)
	nodetest.Exec(t, c, "CREATE TABLE parts (k int PRIMARY KEY, n int)", "INSERT INTO parts VALUES (1, 1)",
		"CREATE TABLE s (k int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s')",
		"CREATE MATERIALIZED VIEW prices AS SELECT k, 300 / n AS price FROM parts",
		"CREATE MATERIALIZED VIEW priced AS SELECT ts, price FROM s JOIN lookup(prices) USING (k)",
		"CREATE MATERIALIZED VIEW paid AS SELECT sum(price) FROM s JOIN lookup(prices) USING (k)",
		"CREATE MATERIALIZED VIEW minutes WITH (emit = 'on_window_close') AS SELECT window_start, sum(price) FROM tumble(priced, ts, '1 min') GROUP BY 1",
		"INSERT INTO s VALUES (1, '2026-01-01 00:00')", "UPDATE parts SET n = 0", "INSERT INTO s VALUES (1, '2026-01-01 00:00:30')")
	nodetest.Refused(t, c, "TABLE paid", "55000")
	leader.Kill()
	c = cluster.Connect(t)
	nodetest.Exec(t, c, "INSERT INTO s VALUES (1, '2026-01-01 00:02')", "UPDATE parts SET n = 1")
	nodetest.Eventually(t, c, "SELECT count(*) FROM miracledb_views WHERE state <> 'live'", "0")
	nodetest.Exec(t, c, "UPDATE parts SET n = 3", "INSERT INTO s VALUES (1, '2026-01-01 00:04')")
	leader.Restart(t)
	for _, m := range cluster.Members {
		m.Await(t)
		nodetest.Eventually(t, m.Connect(t), "SELECT (TABLE paid), (SELECT sum(price) FROM priced), (SELECT sum(sum) FROM minutes)", "1000|1000|900")
	}
	cluster.Check(t)
}
