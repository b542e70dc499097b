package sql_test

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// An open window, a failing group and one that HAVING hides have state but no row. A replacement that cannot keep it says so.
func TestReplacingStateWithoutRows(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const final = "MATERIALIZED VIEW open WITH (emit = 'on_window_close') AS SELECT window_start, sum(v)"
	const days = " FROM e GROUP BY 1"
	nodetest.Exec(t, c, "CREATE TABLE e (ts timestamptz, v int) WITH (append_only, event_time = 'ts', watermark = '1 s')",
		"CREATE "+final+" FROM tumble(e, ts, '1 day') GROUP BY 1",
		"CREATE MATERIALIZED VIEW failing AS SELECT time_bucket('1 day', ts), 1000 / (sum(v) - 100) x"+days,
		"CREATE MATERIALIZED VIEW hiding AS SELECT time_bucket('1 day', ts), sum(v)"+days+" HAVING sum(v) > 100",
		"INSERT INTO e VALUES ('2020-01-01 10:00', 100)", "ALTER TABLE e SET (retention = '1 ms')")
	nodetest.Eventually(t, c, "SELECT count(*) FROM e", "0")
	nodetest.Refused(t, c, "CREATE OR REPLACE MATERIALIZED VIEW hiding AS SELECT time_bucket('1 day', ts), sum(v)"+days, "55000")
	for view, query := range map[string]string{
		"open WITH (emit = 'on_window_close'%s)": "SELECT window_start, sum(v), count(*) FROM tumble(e, ts, '1 day') GROUP BY 1",
		"failing WITH (on_fault = 'fail'%s)":     "SELECT time_bucket('1 day', ts), 1000 / nullif(sum(v) - 100, 0) x" + days,
	} {
		const replace = "CREATE OR REPLACE MATERIALIZED VIEW "
		nodetest.Refused(t, c, replace+strings.Replace(view, "%s", "", 1)+" AS "+query, "55000")
		nodetest.Exec(t, c, replace+strings.Replace(view, "%s", ", discard_expired", 1)+" AS "+query)
	}
	nodetest.Expect(t, c, "SELECT (SELECT count(*) FROM open), count(*) FROM failing", "0|0")
}

// A window over a join stays open while a partner can still come.
func TestWindowsWaitForPartners(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE shown (k int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s')",
		"CREATE TABLE clicked (LIKE shown) WITH (append_only, event_time = 'ts', watermark = '1 s')",
		`CREATE MATERIALIZED VIEW rate WITH (emit = 'on_window_close') AS SELECT time_bucket('1 min', s.ts) b, count(*) shown, count(c.k) clicked
			FROM shown s LEFT JOIN clicked c ON s.k = c.k AND c.ts BETWEEN s.ts AND s.ts + interval '5 min' GROUP BY 1`,
		"INSERT INTO shown VALUES (1, '2026-01-01 10:00:30')", "INSERT INTO shown VALUES (2, '2026-01-01 10:02')", "INSERT INTO clicked VALUES (9, '2026-01-01 10:02')",
		"INSERT INTO clicked VALUES (1, '2026-01-01 10:03')", "INSERT INTO shown VALUES (3, '2026-01-01 11:00')")
	nodetest.Expect(t, c, "SELECT count(*) FROM rate", "0")
	nodetest.Exec(t, c, "INSERT INTO clicked VALUES (9, '2026-01-01 11:00')")
	nodetest.Expect(t, c, "SELECT shown, clicked FROM rate ORDER BY b", "1|1\n1|0")
}

// The finer tier keeps its expired groups for a maximum of means, so the replacement is computed from all of them, and its maximum can fall.
func TestAReplacedExtremeFallsWithItsRow(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	const coarse = "MATERIALIZED VIEW coarse AS SELECT time_bucket('100 years', ts) ts, max(a) FROM fine"
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz, v int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW fine AS SELECT time_bucket('1 min', ts) ts, avg(v) a FROM s GROUP BY 1", "CREATE "+coarse+" GROUP BY 1",
		"INSERT INTO s VALUES ('2020-01-01', 50)", "ALTER MATERIALIZED VIEW fine SET (retention = '1 day')")
	nodetest.Eventually(t, c, "SELECT count(*) FROM fine", "0")
	nodetest.Exec(t, c, "CREATE OR REPLACE "+coarse+" WHERE a > 0 GROUP BY 1", "INSERT INTO s VALUES ('2090-01-01', 100)")
	nodetest.Expect(t, c, "SELECT max::int FROM coarse", "100")
	nodetest.Exec(t, c, "INSERT INTO s VALUES ('2090-01-01', 0)")
	nodetest.Expect(t, c, "SELECT max::int FROM coarse", "50")
}
