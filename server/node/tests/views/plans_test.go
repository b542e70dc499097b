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
