package views_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Each id has one or two events, and never returns.
func TestIdleKeysAreForgottenOrWarnedOf(t *testing.T) {
	t.Parallel()
	const (
		next = "SELECT a.id, x.ts FROM s a LEFT JOIN LATERAL (SELECT ts FROM s WHERE id = a.id AND ts > a.ts %s ORDER BY ts LIMIT 1) x ON true"
		over = "SELECT id, %s OVER (PARTITION BY id%s ORDER BY ts %s) FROM s"
	)
	forgets := map[string]bool{
		fmt.Sprintf(next, "AND ts <= a.ts + interval '1 hour'"): true,
		fmt.Sprintf(next, "AND ts < a.ts + interval '1 hour'"):  true,
		fmt.Sprintf(next, ""):                                                            false,
		fmt.Sprintf(over, "lag(ts)", "", ""):                                             false,
		fmt.Sprintf(over, "lead(ts)", "", ""):                                            false,
		fmt.Sprintf(over, "count(*)", "", "ROWS 3 PRECEDING"):                            false,
		fmt.Sprintf(over, "lag(ts)", ", time_bucket('1 day', ts)", ""):                   true,
		fmt.Sprintf(over, "last_value(ts)", "", "RANGE '1 day' PRECEDING EXCLUDE GROUP"): true,
	}
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, fixture.ReadsLatest, "CREATE TABLE s (id int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s')")
	names := map[string]string{}
	for query := range forgets {
		names[query] = fmt.Sprint("v", len(names))
		nodetest.Exec(t, c, fmt.Sprintf(fixture.CreateFinal, names[query], query))
	}
	for first := 0; first < 900; first += 100 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s SELECT i * 2 / 3, timestamptz '2020-01-01' + i * interval '1 hour' FROM generate_series(%d, %[1]d + 99) i", first))
	}
	nodetest.Exec(t, c, "INSERT INTO s VALUES (-1, '2021-01-01')", "TABLE v0")
	for query, bounded := range forgets {
		status := fmt.Sprintf("SELECT state_entries < 10, warning IS NULL FROM miracledb_views WHERE name = '%s'", names[query])
		nodetest.Eventually(t, c, status, map[bool]string{true: "t|t", false: "f|f"}[bounded])
		if bounded {
			wantSame(t, c, "TABLE "+names[query], "SELECT * FROM ("+query+") q WHERE id >= 0")
		}
	}
}
