package runner_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A replay passes the changes of a relation through the views that once read it, although the stores have already dropped it.
func TestReplayOfChangesOfADroppedInput(t *testing.T) {
	for _, input := range []string{"old", "copied"} {
		t.Run(input, func(t *testing.T) {
			disk := vfs.NewCrashableMem()
			s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}})
			c := latest(t, s)
			nodetest.Exec(t, c, "CREATE TABLE old (id int PRIMARY KEY)", "CREATE TABLE new (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW copied AS TABLE old",
				"CREATE MATERIALIZED VIEW v AS TABLE "+input, "CREATE MATERIALIZED VIEW total AS SELECT count(*), sum(id) FROM v")
			saveCheckpoint(t, s)
			nodetest.Exec(t, c, "INSERT INTO old VALUES (1), (2)", "INSERT INTO new VALUES (10), (20), (30)",
				"CREATE OR REPLACE MATERIALIZED VIEW v AS TABLE new", "DROP TABLE old CASCADE")
			answers(t, c, "TABLE total", "3|60")
			c = latest(t, nodetest.StartOn(t, flushAndCopy(t, s, disk)))
			answers(t, c, "INSERT INTO new VALUES (40)", "")
			answers(t, c, "TABLE total", "4|100")
		})
	}
}

// Only the tables are durable at the crash, so the replay must compute the view's rows again from the prices of the dropped table.
func TestReplayOfALookupInADroppedTable(t *testing.T) {
	const priced = "CREATE OR REPLACE MATERIALIZED VIEW priced AS SELECT s.id, p.price FROM sales s JOIN lookup("
	disk, slow := vfs.NewCrashableMem(), &heldViews{}
	s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}, BeforeStep: slow.wait})
	t.Cleanup(slow.open)
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE other (id int)", "CREATE MATERIALIZED VIEW behind AS TABLE other")
	nodetest.Exec(t, c, "CREATE TABLE old (item int PRIMARY KEY, price int)", "CREATE TABLE new (item int PRIMARY KEY, price int)",
		"CREATE TABLE sales (id int, item int) WITH (append_only)", "INSERT INTO old VALUES (1, 10)", "INSERT INTO new VALUES (1, 99)",
		priced+"old) p USING (item)", "INSERT INTO sales VALUES (1, 1)")
	saveCheckpoint(t, s)
	slow.hold(findView(s, "behind")) // No checkpoint completes while a view is behind.
	nodetest.Exec(t, c, "INSERT INTO other VALUES (1)")
	nodetest.Exec(t, c, "UPDATE old SET price = 20", "INSERT INTO sales VALUES (2, 1)", "UPDATE old SET price = 30", "INSERT INTO sales VALUES (3, 1)")
	nodetest.Exec(t, c, priced+"new) p USING (item)", "DROP TABLE old", "INSERT INTO sales VALUES (4, 1)")
	const query, want = "SELECT array_agg(price ORDER BY id) FROM priced", "{10,20,30,99}"
	answers(t, c, query, want)
	fixture.MustSucceed(t, s.Tables.Flush())
	answers(t, latest(t, nodetest.StartOn(t, copyCrashed(t, disk))), query, want)
}

func TestACheckpointRemovesDroppedRelations(t *testing.T) {
	disk := vfs.NewCrashableMem()
	s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE s (id int) WITH (append_only)", "CREATE MATERIALIZED VIEW v AS TABLE t",
		"CREATE MATERIALIZED VIEW added AS TABLE s", "INSERT INTO t VALUES (1)", "INSERT INTO s VALUES (1)")
	answers(t, c, "TABLE v UNION ALL TABLE added", "1\n1")
	saveCheckpoint(t, s)
	table, view, added := findView(s, "t"), findView(s, "v"), findView(s, "added")
	nodetest.Exec(t, c, "DROP TABLE t, s CASCADE")
	restarted := nodetest.StartOn(t, flushAndCopy(t, s, disk))
	for _, server := range []*nodetest.Server{s, restarted} {
		saveCheckpoint(t, server)
		if rows := server.Tables.Stats(table).Rows + server.Views.Stats(view).Rows; rows != 0 {
			t.Errorf("the heaps still have %d rows", rows)
		}
		columns, err := server.Columnar.DerivedSnapshot()
		fixture.MustSucceed(t, err)
		if _, exists := columns.Relation(added); exists {
			t.Error("the column store still has the append-only view")
		}
		fixture.MustSucceed(t, columns.Close())
	}
}
