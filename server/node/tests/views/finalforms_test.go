package views_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Each view is final, frees its state, and has the rows of its query. The events span the night in which Havana's clocks fall back at midnight.
func TestFormsOfFinalViews(t *testing.T) {
	t.Parallel()
	const (
		hours    = " FROM tumble(s, ts, '3 hours') "
		sessions = " FROM session(s, ts, '50 minutes', k) "
		asOf     = "SELECT a.id, a.k, b.v FROM s a LEFT JOIN LATERAL (SELECT v FROM s WHERE k = a.k AND ts < a.ts ORDER BY ts DESC LIMIT 1) b ON true"
	)
	queries := []string{
		"SELECT window_start, k, v, grouping(k, v) g, count(*)" + hours + "GROUP BY window_start, ROLLUP (k, v)",
		"SELECT window_start, window_end, k, sum(v) FROM hop(s, ts, '1 hour', '3 hours') GROUP BY GROUPING SETS ((k, window_start), (window_end))",
		"SELECT date_trunc('day', ts) d, date_trunc('hour', ts) h, count(*) FROM s GROUP BY GROUPING SETS ((1), (1, 2))",
		"SELECT DISTINCT window_start, k" + hours,
		"SELECT window_start, count(*) FROM (SELECT DISTINCT window_start, k, v" + hours + ") d GROUP BY 1",
		"SELECT (ts AT TIME ZONE 'America/Havana')::date d, count(*) FROM s GROUP BY 1",
		"SELECT date(ts AT TIME ZONE 'Asia/Tokyo') d, count(*) FROM s GROUP BY 1",
		"SELECT time_bucket('30 minutes', ts AT TIME ZONE 'America/Havana') b, count(*) FROM s GROUP BY 1",
		"SELECT date_trunc('day', ts AT TIME ZONE 'America/Havana') AT TIME ZONE 'America/Havana' d, k, count(*) FROM s GROUP BY 1, 2",
		"SELECT id, v FROM s ORDER BY ts",
		"SELECT * FROM s WHERE v > 1 ORDER BY ts, id",
		"SELECT * FROM (SELECT *, row_number() OVER (PARTITION BY k, window_start, window_end ORDER BY v DESC, id) n" + sessions + ") r WHERE n = 1",
		"SELECT id FROM (SELECT id, rank() OVER (PARTITION BY k, window_end ORDER BY v) n" + sessions + ") r WHERE n <= 2",
		"SELECT DISTINCT ON (k, window_start) k, window_start, id" + sessions + "ORDER BY k, window_start, v, id",
		"SELECT k, window_start, window_end, count(*)" + sessions + "WHERE v > 1 GROUP BY 1, 2, 3",
		"SELECT k, window_start, v, count(*)" + sessions + "GROUP BY k, window_start, ROLLUP (v)",
		"SELECT w.*, name FROM (SELECT window_start, k, count(*)" + hours + "GROUP BY 1, 2) w LEFT JOIN lookup(names) USING (k)",
		"SELECT j.*, name FROM (" + asOf + ") j JOIN lookup(names) USING (k)",
		"SELECT a.id, count(b.id) FROM s a LEFT JOIN s b ON b.k = a.k AND b.ts BETWEEN a.ts - interval '1 hour' AND a.ts GROUP BY a.id, a.ts",
	}
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, fixture.ReadsLatest, "CREATE TABLE s (id int, k int, v int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '15 minutes')",
		"CREATE TABLE names (k int PRIMARY KEY, name text)", "INSERT INTO names VALUES (0, 'zero'), (1, 'one')")
	for i, query := range queries {
		if _, err := c.Exec(t.Context(), fmt.Sprintf(fixture.CreateFinal, fmt.Sprint("v", i), query)); err != nil {
			t.Errorf("%s: %s", query, fixture.ErrorText(err))
		}
	}
	for first := 0; first < 120; first += 3 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s SELECT i, nullif(i * i / 7 %% 4, 3), nullif(i * 7 %% 5, 4), timestamptz '2025-11-01 20:00Z' + (i # 1) * interval '9 minutes' "+
			"FROM generate_series(%d, %[1]d + 2) i", first))
	}
	for i, query := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE want%d AS %s", i, strings.ReplaceAll(query, "lookup(names)", "names")))
	}
	nodetest.Exec(t, c, "INSERT INTO s VALUES (-1, 0, 0, '2025-12-01')", "UPDATE names SET name = 'changed'")
	for i := range queries {
		wantSame(t, c, fmt.Sprint("TABLE v", i), fmt.Sprint("TABLE want", i))
	}
	nodetest.Expect(t, c, "SELECT id FROM v9 LIMIT 5", "1\n0\n3\n2\n5")
	nodetest.Eventually(t, c, "SELECT name, warning, state_entries FROM miracledb_views WHERE warning IS NOT NULL OR state_entries > 20", "")
	nodetest.Refused(t, c, fmt.Sprintf(fixture.CreateFinal, "total", "SELECT window_start, count(*)"+hours+"GROUP BY ROLLUP (1)"), "22023")
	s.CheckReplay(t)
}
