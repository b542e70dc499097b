package walsender_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql"
)

func TestMiracleDBSubscribesToMiracleDB(t *testing.T) {
	t.Setenv(nodetest.SteadyEnv, "1")
	p := nodetest.StartProcess(t, t.TempDir())
	source := p.Connect(t)
	nodetest.Exec(t, source, shop...)
	nodetest.Exec(t, source, types, "CREATE TABLE "+wide, fmt.Sprintf(wideRow, 1), "CREATE TABLE pairs (a int, b int, v int, PRIMARY KEY (a, b))",
		"INSERT INTO pairs VALUES (1, 1, 0), (1, 2, 0)", "ALTER PUBLICATION pub ADD TABLE orders, wide, pairs")
	stop := load(t, p.DSN())
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE SUBSCRIPTION sub CONNECTION "+sql.Literal(p.DSN())+" PUBLICATION pub WITH (allow_inexact)") // for the composite
	nodetest.Eventually(t, c, "SELECT DISTINCT table_state FROM miracledb_subscriptions", "ready")
	advances := func() {
		t.Helper()
		nodetest.Eventually(t, c, "SELECT count(*) > 50 + "+nodetest.Text(t, c, "SELECT count(*) FROM clicks")+" FROM clicks", "t")
	}
	advances()
	p.Kill()
	p = p.Restart(t).Await(t)
	advances()
	source = p.Connect(t)
	nodetest.Exec(t, source, fmt.Sprintf(wideRow, 2), "ALTER TABLE pairs ADD w int DEFAULT 4", "ALTER TABLE pairs ALTER v TYPE bigint USING b * 1e10",
		"CREATE OR REPLACE MATERIALIZED VIEW cities AS SELECT city, sum(cents) AS cents, count(*) AS n FROM orders GROUP BY city")
	if !nodetest.OverKafka() {
		nodetest.Exec(t, source, "SELECT remove_events('clicks', 'n < 100')")
	}
	advances()
	stop()
	for _, name := range append([]string{"orders", "wide", "pairs"}, shopRelations...) {
		query := "SELECT r::text FROM (SELECT * FROM " + name + ") r ORDER BY 1"
		nodetest.Eventually(t, c, query, nodetest.Text(t, source, query))
	}
	nodetest.Expect(t, c, "SELECT verify_subscription('sub')", "t")
	nodetest.Eventually(t, c, "SELECT DISTINCT state, alarm FROM miracledb_subscriptions", "streaming|")
	nodetest.Exec(t, c, "DROP SUBSCRIPTION sub")
	nodetest.Eventually(t, source, "SELECT count(*) FROM pg_replication_slots", "0")
}
