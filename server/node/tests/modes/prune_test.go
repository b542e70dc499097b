package modes_test

import (
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

var briefHistory = nodetest.NewVariant("brief history", func(c *node.Config) { c.History = time.Second })

// A node that restarts skips the pruned definitions, and a new one replays them.
func TestShardsPruneTheCatalog(t *testing.T) {
	cluster := nodetest.NewSharded(t, kafkatest.Borrow(t))
	cluster.Variant = briefHistory
	cluster.Add(t, "1/2")
	cluster.Add(t, "2/2")
	cluster.Await(t)
	c := cluster.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (k int, v int) WITH (append_only, shard_key = 'k')", "INSERT INTO s SELECT i, 1 FROM generate_series(1, 10) i",
		"CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM s", "DROP MATERIALIZED VIEW total", "CREATE MATERIALIZED VIEW total AS SELECT sum(v) FROM s")
	fixture.Churn(t, c)
	(&trial{deployment: deployment{brokers: cluster.Kafka.Brokers}, t: t}).consume("__catalog."+cluster.Name, `"prune"`)
	for _, m := range cluster.Nodes {
		nodetest.Exec(t, m.Connect(t), fixture.ReadsLatest, "TABLE total", "CHECKPOINT")
		m.Restart(t)
		cluster.Await(t)
	}
	cluster.Add(t, "2/2")
	cluster.Await(t)
	nodetest.Exec(t, cluster.Connect(t), "INSERT INTO s SELECT i, 1 FROM generate_series(1, 10) i", "CREATE MATERIALIZED VIEW later AS SELECT count(*) FROM s")
	for _, m := range cluster.Nodes {
		reader := m.Connect(t)
		nodetest.Exec(t, reader, fixture.ReadsLatest)
		nodetest.Eventually(t, reader, "SELECT (TABLE total), (TABLE later)", "20|20")
	}
}
