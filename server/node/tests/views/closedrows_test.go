package views_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Whatever a statement does around a final view, the view's feed has each window once, with the values that it had when it closed.
// Before each statement a late row arrives and the joined table changes, so a window that was computed again would differ.
func TestClosedRowsSurviveDDL(t *testing.T) {
	t.Parallel()
	const billed = "CREATE OR REPLACE MATERIALIZED VIEW billed WITH (emit = 'on_window_close') AS SELECT region, window_start, sum(amount) total%s " +
		"FROM tumble(sales, at, '1 minute') JOIN regions USING (shop) %s GROUP BY 1, 2"
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE shops (shop int PRIMARY KEY, region text, size int)", "INSERT INTO shops VALUES (1, 'r0')",
		"CREATE MATERIALIZED VIEW regions AS SELECT shop, region FROM shops",
		"CREATE TABLE sales (shop int, amount int, at timestamptz) WITH (append_only, event_time = 'at', watermark = '1 second')", fmt.Sprintf(billed, "", ""),
		"CREATE PUBLICATION p FOR TABLE billed WITH (topic = 'invoices', format = 'debezium')", "INSERT INTO sales VALUES (1, 100, '2026-01-01 10:00:30Z')")
	statements := []struct{ text, state string }{
		{"ALTER TABLE sales RENAME COLUMN amount TO cents", ""},
		{"ALTER TABLE sales RENAME TO sold; CREATE TABLE sales (a int)", ""},
		{"DROP TABLE sales; ALTER TABLE sold RENAME TO sales; ALTER TABLE sales RENAME COLUMN cents TO amount", ""},
		{"ALTER TABLE shops ALTER COLUMN size TYPE text", ""},
		{"ALTER TABLE shops ADD COLUMN luck float DEFAULT random()", ""},
		{"ALTER MATERIALIZED VIEW billed RESET (emit)", "55000"},
		{"ALTER TABLE sales ADD COLUMN note text", ""},
		{"CREATE OR REPLACE MATERIALIZED VIEW regions AS SELECT shop, region, size FROM shops", "55000"},
		{fmt.Sprintf(billed, "", ""), ""},
		{fmt.Sprintf(billed, "", "WHERE amount > 0"), ""},
		{fmt.Sprintf(billed, ", count(*)", ""), ""},
		{"CREATE OR REPLACE MATERIALIZED VIEW billed WITH (emit = 'on_change') AS SELECT region, window_start, sum(amount) total, count(*) " +
			"FROM tumble(sales, at, '1 minute') JOIN regions USING (shop) GROUP BY 1, 2", "55000"},
		{"ALTER MATERIALIZED VIEW billed RENAME COLUMN total TO due; ALTER MATERIALIZED VIEW billed RENAME COLUMN due TO total", ""},
		{"CREATE INDEX ON billed (total)", ""},
	}
	want, stream := "", "sales"
	for i, st := range statements {
		if i == 2 {
			stream = "sold"
		} else if i == 3 {
			stream = "sales"
		}
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO %s VALUES (1, 100, '2026-01-01 10:%02d:30Z')", stream, i+1),
			fmt.Sprintf("INSERT INTO %s VALUES (1, 50, '2026-01-01 10:%02d:10Z')", stream, i), fmt.Sprintf("UPDATE shops SET region = 'r%d'", i+1))
		if got := fixture.StateOfError(c.PgConn().Exec(t.Context(), st.text).Close()); got != st.state {
			t.Errorf("%s: SQLSTATE %q, want %q", st.text, got, st.state)
		}
		if i == 1 || i == 10 {
			s.Stop(t)
			s = nodetest.StartOn(t, dir)
			c = s.Connect(t)
		}
		want += fmt.Sprintf("\nr%d|100", i)
		fixture.WantRows(t, c, "SELECT region, total FROM billed", want[1:])
		fixture.WantRows(t, c, "SELECT error FROM miracledb_views WHERE name = 'billed' AND state <> 'live'", "")
	}
	nodetest.Eventually(t, c, "SELECT e->'after'->>'region', e->'after'->>'total' FROM (SELECT _value::json e, _offset FROM invoices) t ORDER BY _offset", want[1:])
}

// A change elsewhere must not compute a total again without the events that have expired.
func TestTotalsKeepExpiredEvents(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	s.ExemptFromReplay("total")
	nodetest.Exec(t, c, createEvents, "ALTER TABLE s SET (retention = '10 s')", "CREATE TABLE t (k int PRIMARY KEY, label text)", "INSERT INTO t VALUES (1, 'one')",
		"CREATE MATERIALIZED VIEW keys AS SELECT k FROM t", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM s JOIN keys USING (k)", insertEvents(1, 100))
	nodetest.Expect(t, c, "TABLE total", "20")
	now.Advance(time.Minute)
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	nodetest.Refused(t, c, "CREATE OR REPLACE MATERIALIZED VIEW keys AS SELECT k, label FROM t", "55000")
	nodetest.Exec(t, c, "ALTER TABLE s RENAME COLUMN k TO key", insertEvents(1, 1))
	nodetest.Expect(t, c, "TABLE total", "21")
}

// Windows that close together, as those of stored history do, are emitted in the order of their time.
func TestWindowsCloseInOrder(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 second')",
		"INSERT INTO s SELECT to_timestamp(60 * (i * 37 % 101)) FROM generate_series(0, 100) i", fmt.Sprintf(fixture.CreateFinal, "f", fixture.ByMinutes))
	wantNumbers(t, c, "SELECT extract(epoch FROM window_start)::int / 60 FROM f", 0, 98)
}
