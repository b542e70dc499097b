package views_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// salesPipeline is a stream of six events under a staging view, with totals and closed windows above that, and a join with a table.
type salesPipeline struct {
	*nodetest.Server
	c *pgx.Conn
}

const salesViews = "closed\nregions\nstaged\ntotals"

func startSales(t *testing.T) salesPipeline {
	s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Migration: 1}})
	c := s.Connect(t)
	nodetest.Exec(t, c,
		"CREATE TABLE sales (shop text, n int, at timestamptz) WITH (append_only, event_time = 'at', watermark = '0 seconds')",
		"CREATE TABLE shops (shop text PRIMARY KEY, region int, size int)",
		"INSERT INTO shops VALUES ('a', 1), ('b', 2)",
		"INSERT INTO sales SELECT CASE WHEN i % 2 = 0 THEN 'a' ELSE 'b' END, i, '2020-01-01'::timestamptz + i * interval '1 hour' FROM generate_series(1, 6) i",
		"CREATE MATERIALIZED VIEW staged AS SELECT shop, n, at FROM sales WHERE n > 1",
		"CREATE MATERIALIZED VIEW totals AS SELECT shop, sum(n) AS n FROM staged GROUP BY shop",
		"CREATE MATERIALIZED VIEW regions AS SELECT region, sum(n) AS n FROM sales JOIN shops USING (shop) GROUP BY region",
		"CREATE MATERIALIZED VIEW closed WITH (emit = 'on_window_close') AS SELECT date_bin('4 hours', at, '2020-01-01') AS w, sum(n) AS n FROM staged GROUP BY 1")
	return salesPipeline{s, c}
}

// migrateBeside commits a migration that has locked the stream. An open transaction takes the lock that the commit lends, and so keeps the
// commit from ending while meanwhile runs and the events are appended.
func (p salesPipeline) migrateBeside(t *testing.T, migration, events string, meanwhile func()) error {
	migrator, writer := p.Connect(t), p.Connect(t)
	nodetest.Exec(t, migrator, "BEGIN", migration)
	nodetest.Exec(t, writer, "BEGIN")
	appended, committed := make(chan error, 1), make(chan error, 1)
	run := func(c *pgx.Conn, statement string, done chan<- error) {
		_, err := c.Exec(context.Background(), statement)
		done <- err
	}
	go run(writer, "INSERT INTO sales (shop, n, at) VALUES "+events, appended)
	nodetest.Eventually(t, p.c, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
	go run(migrator, "COMMIT", committed)
	fixture.MustSucceed(t, <-appended)
	nodetest.Eventually(t, p.c, "SELECT mode FROM pg_locks WHERE NOT granted", "AccessExclusiveLock")
	meanwhile()
	nodetest.Exec(t, writer, "COMMIT")
	return <-committed
}

// writeAtCommit commits a migration while a write waits for one of its locks, and returns the write's error.
func (p salesPipeline) writeAtCommit(t *testing.T, migration, write string) error {
	migrator, writer := p.Connect(t), p.Connect(t)
	nodetest.Exec(t, migrator, "BEGIN", migration)
	written := make(chan error, 1)
	go func() {
		_, err := writer.Exec(context.Background(), write)
		written <- err
	}()
	nodetest.Eventually(t, p.c, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
	nodetest.Exec(t, migrator, "COMMIT")
	return <-written
}

// wantExact also checks that a replay, which computes each view at its definition, gives the rows of the backfills.
func (p salesPipeline) wantExact(t *testing.T) {
	nodetest.Expect(t, p.c, "SELECT name FROM miracledb_views WHERE state = 'live' AND verify_view(name::regclass) ORDER BY 1", salesViews)
	p.CheckReplay(t)
}

func TestViewsServeWhileTheirStreamIsRestated(t *testing.T) {
	const later = "('a', 7, '2020-01-01 07:00'), ('b', 8, '2020-01-01 08:00')"
	for name, c := range map[string]struct{ migration, stored, totals, closed string }{
		"converted": {"SELECT reprocess('closed'); ALTER TABLE sales ALTER n TYPE int USING n - 1", "4", "a|14\nb|13", "2\n18"},
		"retyped":   {"SELECT reprocess('closed'); ALTER TABLE sales ALTER n TYPE bigint USING n * 10", "6", "a|190\nb|170", "60\n220"},
		"removed":   {"SELECT remove_events('sales', 'n IN (2, 7)')", "4", "a|10\nb|16", "3\n15"},
		"twice":     {"SELECT remove_events('sales', 'n = 2'); ALTER TABLE sales ADD m int DEFAULT 2; ALTER TABLE sales ALTER n TYPE int USING n * m", "5", "a|34\nb|34", "8\n44"},
	} {
		t.Run(name, func(t *testing.T) {
			p := startSales(t)
			fixture.MustSucceed(t, p.migrateBeside(t, c.migration, later, func() {
				nodetest.Expect(t, p.c, "SELECT name FROM miracledb_views WHERE state = 'replacing' AND progress = 1 ORDER BY 1", salesViews)
				nodetest.Expect(t, p.c, "TABLE totals ORDER BY 1", "a|12\nb|8")
				nodetest.Expect(t, p.c, "SELECT n FROM closed", "5")
			}))
			nodetest.Expect(t, p.c, "TABLE totals ORDER BY 1", c.totals)
			nodetest.Expect(t, p.c, "SELECT n FROM closed ORDER BY w", c.closed)
			// A view that is computed at the commit has read the later events too.
			nodetest.Expect(t, p.c, "SELECT DISTINCT backfill_rows FROM miracledb_views WHERE name IN ('totals', 'closed')", c.stored)
			p.wantExact(t)
		})
	}
}

func TestReplacementReadsANewColumnBesideTheWriters(t *testing.T) {
	p := startSales(t)
	const migration = `ALTER TABLE sales ADD m int DEFAULT 3;
		CREATE OR REPLACE MATERIALIZED VIEW regions AS SELECT region, sum(n * m) AS n FROM sales JOIN shops USING (shop) GROUP BY region`
	fixture.MustSucceed(t, p.migrateBeside(t, migration, "('a', 8, '2020-01-01 08:00')", func() {
		nodetest.Expect(t, p.c, "TABLE regions ORDER BY 1", "1|12\n2|9")
	}))
	nodetest.Expect(t, p.c, "TABLE regions ORDER BY 1", "1|60\n2|27")
	nodetest.Expect(t, p.c, "SELECT backfill_rows FROM miracledb_views WHERE name = 'regions'", "8")
	p.wantExact(t)
}

func TestEventThatArrivesBesideAMigrationCanFailIt(t *testing.T) {
	for migration, state := range map[string]string{
		"SELECT reprocess('closed'); ALTER TABLE sales ALTER n TYPE int USING 100 / n": "22012",
		`ALTER TABLE sales ADD m int GENERATED ALWAYS AS (nullif(n = 0, false)::int) STORED;
			CREATE OR REPLACE MATERIALIZED VIEW regions AS SELECT region, sum(m) AS n FROM sales JOIN shops USING (shop) GROUP BY region`: "40001",
	} {
		p := startSales(t)
		if got := fixture.StateOfError(p.migrateBeside(t, migration, "('a', 0, '2020-01-01 06:30')", func() {})); got != state {
			t.Errorf("%s: got %s, want %s", migration, got, state)
		}
		nodetest.Expect(t, p.c, "SELECT count(*), sum(n) FROM sales", "7|21")
		nodetest.Eventually(t, p.c, "SELECT count(*) FROM miracledb_views WHERE state <> 'live'", "0")
		p.wantExact(t)
	}
}

func TestMigrationKeepsALockOnWhichItRelies(t *testing.T) {
	for _, reliance := range []string{"SELECT count(*) FROM sales", "LOCK sales", "ALTER TABLE sales ADD CHECK (n <> 7)",
		"ALTER TABLE sales ADD CONSTRAINT c CHECK (n <> 7) NOT VALID; ALTER TABLE sales VALIDATE CONSTRAINT c"} {
		p := startSales(t)
		fixture.MustSucceed(t, p.writeAtCommit(t, "SELECT remove_events('sales', 'n > 5'); "+reliance, "INSERT INTO sales VALUES ('a', 8, '2020-01-01 08:00')"))
		nodetest.Expect(t, p.c, "SELECT max(n) FROM sales", "8")
		p.wantExact(t)
	}
}

func TestViewIsComputedBeforeTheRewriteOfItsTableCommits(t *testing.T) {
	for _, rewrite := range []string{"ALTER size TYPE bigint", "ADD id uuid DEFAULT gen_random_uuid()"} {
		p := startSales(t)
		subscriber := nodetest.Subscribe(t, p.HTTP, "regions")
		subscriber.Await(t, p.HTTP)
		nodetest.Exec(t, p.c, "BEGIN", "ALTER TABLE shops "+rewrite, "UPDATE shops SET region = region * 10", "INSERT INTO shops VALUES ('c', 30)",
			"INSERT INTO sales VALUES ('c', 7, '2020-01-01 07:00')", "COMMIT")
		nodetest.Expect(t, p.c, "TABLE regions ORDER BY 1", "10|12\n20|9\n30|7")
		// The backfill has read three shops, and the six events from before the transaction.
		nodetest.Expect(t, p.c, "SELECT backfill_rows FROM miracledb_views WHERE name = 'regions'", "9")
		subscriber.Await(t, p.HTTP)
		nodetest.Exec(t, p.c, "DELETE FROM shops WHERE shop = 'a'")
		nodetest.Expect(t, p.c, "TABLE regions ORDER BY 1", "20|9\n30|7")
		p.wantExact(t)
	}
}

func TestReprocessingLeavesAnUnchangedStreamUnlocked(t *testing.T) {
	p := startSales(t)
	migrator := p.Connect(t)
	nodetest.Exec(t, p.c, "SET lock_timeout = '10s'", "INSERT INTO sales VALUES ('a', 100, '2020-01-01 01:00')")
	nodetest.Exec(t, migrator, "BEGIN", "SELECT reprocess('sales')")
	nodetest.Exec(t, p.c, "INSERT INTO sales VALUES ('a', 8, '2020-01-01 08:00')")
	nodetest.Expect(t, p.c, "SELECT n FROM closed ORDER BY w", "5\n15")
	nodetest.Exec(t, migrator, "INSERT INTO sales VALUES ('b', 9, '2020-01-01 09:00')", "COMMIT")
	nodetest.Expect(t, p.c, "SELECT n FROM closed ORDER BY w", "105\n15")
	nodetest.Expect(t, p.c, "SELECT DISTINCT backfill_rows FROM miracledb_views WHERE name IN ('totals', 'closed')", "7")
	p.wantExact(t)
}

// A writer that has got a lent lock must not wait for another that the migration has kept, which would be a deadlock.
func TestMigrationLendsTheLocksOfOtherRelationsToo(t *testing.T) {
	p := startSales(t)
	nodetest.Exec(t, p.c, "CREATE TABLE refunds (n int) WITH (append_only)", "CREATE TABLE notes (id int PRIMARY KEY)", "INSERT INTO refunds VALUES (1)")
	const migration = "SELECT remove_events('sales', 'n = 2'); ALTER TABLE refunds ALTER n TYPE bigint USING n * 10; ALTER TABLE notes ADD n int DEFAULT 5"
	const writes = "('a', 8, '2020-01-01 08:00'); SET lock_timeout = '10s'; INSERT INTO refunds VALUES (2); INSERT INTO notes VALUES (1)"
	fixture.MustSucceed(t, p.migrateBeside(t, migration, writes, func() {}))
	nodetest.Expect(t, p.c, "SELECT (SELECT sum(n) FROM refunds), (SELECT n FROM notes), (SELECT sum(n) FROM totals)", "30|5|26")
	p.wantExact(t)
}

func TestMigrationKeepsTheLockOfAValidatedParent(t *testing.T) {
	p := startSales(t)
	nodetest.Exec(t, p.c, "CREATE TABLE staff (id int PRIMARY KEY, shop text)", "INSERT INTO staff VALUES (1, 'a')")
	const migration = `SELECT remove_events('sales', 'n > 5');
		ALTER TABLE staff ADD CONSTRAINT f FOREIGN KEY (shop) REFERENCES shops NOT VALID; ALTER TABLE staff VALIDATE CONSTRAINT f`
	if got := fixture.StateOfError(p.writeAtCommit(t, migration, "DELETE FROM shops")); got != "23503" {
		t.Errorf("the deletion of a parent ends with %q", got)
	}
}

// A write of the child would wait for its parent's lock, in a deadlock with the commit.
func TestMigrationKeepsTheLockOfARewrittenTablesChild(t *testing.T) {
	p := startSales(t)
	nodetest.Exec(t, p.c, "CREATE TABLE staff (id int PRIMARY KEY)", "INSERT INTO staff VALUES (1)", "CREATE TABLE shifts (staff int REFERENCES staff)")
	if err := p.writeAtCommit(t, "SELECT remove_events('sales', 'n > 5'); ALTER TABLE staff ALTER id TYPE bigint", "INSERT INTO shifts VALUES (1)"); err != nil {
		t.Error(err)
	}
}
