package views_test

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// The operators that keep order depend on the version of the rules, which only a definition through SQL gets as a user's does.
func TestNewViewsKeepOrder(t *testing.T) {
	t.Parallel()
	queries := map[string]string{
		"running":  "SELECT id, sum(v) OVER (ORDER BY id) AS total FROM t",
		"median":   "SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY v) AS v FROM t",
		"above":    "SELECT id FROM t WHERE v > (SELECT avg(v) FROM t)",
		"reaching": "WITH RECURSIVE r (id) AS (SELECT id FROM t WHERE v = 0 UNION SELECT t.id FROM t JOIN r ON t.v = r.id) SELECT id FROM r",
	}
	operators := map[string]string{"running": "running", "median": "by rank", "above": "compare with a subquery", "reaching": "recursion"}
	dir, now := t.TempDir(), clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, dir, now)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t SELECT i, i / 2 FROM generate_series(1, 20) i")
	for name, query := range queries {
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+name+" AS "+query)
		if plan := nodetest.Text(t, c, "EXPLAIN TABLE "+name); !strings.Contains(plan, operators[name]) {
			t.Errorf("the plan of %s lacks %q:\n%s", name, operators[name], plan)
		}
	}
	nodetest.Expect(t, c, "SELECT DISTINCT class FROM miracledb_views", "incremental")
	for _, change := range []string{"DELETE FROM t WHERE id = 2", "UPDATE t SET v = NULL WHERE id % 7 = 0", "INSERT INTO t VALUES (2, 3), (0, 40)"} {
		nodetest.Exec(t, c, change)
		for name, query := range queries {
			nodetest.Expect(t, c, "TABLE "+name+" ORDER BY 1", nodetest.Text(t, c, "SELECT * FROM ("+query+") q ORDER BY 1"))
		}
		s.Stop(t)
		s, c = fixture.StartAt(t, dir, now)
	}
}

func TestRecursionResumesWithoutItsCycle(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE edges (a int, b int, PRIMARY KEY (a, b))", "INSERT INTO edges VALUES (1, 2), (2, 3)",
		"CREATE MATERIALIZED VIEW v AS WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT b FROM r JOIN edges ON a = n) TABLE r",
		"INSERT INTO edges VALUES (1, 1), (2, 1)")
	nodetest.Eventually(t, c, "SELECT state, error LIKE '%recursion has not ended%' FROM miracledb_views", "stopped|t")
	_, err := c.Exec(t.Context(), "TABLE v")
	if text := fixture.ErrorText(err); !strings.Contains(text, "(SQLSTATE 54001)") {
		t.Errorf("a query of the view does not name the cause's code: %s", text)
	}
	nodetest.Exec(t, c, "DELETE FROM edges WHERE b = 1", "INSERT INTO edges VALUES (3, 4)")
	nodetest.Eventually(t, c, "SELECT state FROM miracledb_views", "live")
	nodetest.Expect(t, c, "SELECT count(*), sum(n) FROM v", "4|10")
}

func TestPercentilesOfAnArrayKeepTheirCheckpoint(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, dir, now)
	nodetest.Exec(t, c, "CREATE TABLE e (at timestamptz, v int) WITH (append_only, event_time = 'at', watermark = '1 second')",
		`CREATE MATERIALIZED VIEW v WITH (emit = 'on_window_close') AS
		SELECT window_start, percentile_disc(ARRAY[0, 1]) WITHIN GROUP (ORDER BY v) AS ends FROM tumble(e, at, '1 minute') GROUP BY 1`,
		"INSERT INTO e VALUES ('2020-01-01 00:00:10Z', 1), ('2020-01-01 00:01:10Z', 2)", "TABLE v", "INSERT INTO e VALUES ('2020-01-01 00:00:20Z', 100)", "TABLE v")
	s.Stop(t)
	_, c = fixture.StartAt(t, dir, now)
	nodetest.Exec(t, c, "INSERT INTO e VALUES ('2020-01-01 00:01:20Z', 3), ('2020-01-01 00:05:00Z', 4)")
	nodetest.Expect(t, c, "SELECT ends FROM v ORDER BY window_start", "{1,1}\n{2,3}")
	nodetest.Expect(t, c, "SELECT late_rows, count(*) FILTER (WHERE error IS NOT NULL) FROM miracledb_views GROUP BY 1", "1|0")
}
