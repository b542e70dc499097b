package views_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Each view is computed once event by event, and once from the stored events. The fourth event is the bad one.
func TestOneBadEventCostsOneEvent(t *testing.T) {
	t.Parallel()
	const pattern = "SELECT n FROM s MATCH_RECOGNIZE (ORDER BY ts MEASURES %s AS n %s PATTERN (a b) %s)"
	cases := []struct{ query, rows string }{
		{"SELECT lag(amount::int) OVER (ORDER BY ts) n FROM s", "1 2 3 5 6"},
		{"SELECT lead(amount::int) OVER (ORDER BY ts) n FROM s", "2 3 5 6 7"},
		{"SELECT nth_value(id, abs(id - 4)) OVER (ORDER BY ts ROWS 0 PRECEDING) n FROM s", "3 5"},
		{"SELECT sum(CASE WHEN id IN (3, 4) THEN 1e308::float8 ELSE 1 END) OVER (ORDER BY ts) n FROM s", "1 2 1e+308 1e+308 1e+308 1e+308"},
		{fmt.Sprintf(pattern, "b.id", "", "DEFINE b AS amount::int > 0"), "2 5 7"},
		{fmt.Sprintf(pattern, "b.id", "", "DEFINE a AS id <> 3, b AS amount::int > prev(amount)::int"), "2 6"},
		{fmt.Sprintf(pattern, "a.amount::int + b.id", "AFTER MATCH SKIP TO NEXT ROW", "DEFINE b AS true"), "3 5 7 11 13"},
		{fmt.Sprintf(pattern, "a.id + 0 / (a.id + b.id - 9)", "AFTER MATCH SKIP TO NEXT ROW", "DEFINE b AS true"), "1 2 3 5 6"},
	}
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, fixture.ReadsLatest, "CREATE TABLE s (id int, amount text, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '0 s')")
	create := func(prefix string) {
		for i, one := range cases {
			nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW %s%d WITH (emit = 'on_window_close', on_fault = 'skip') AS %s", prefix, i, one.query))
		}
	}
	create("older")
	for id := 1; id <= 8; id++ {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s VALUES (%d, replace('%[1]d', '4', 'n/a'), timestamptz '2026-01-01' + interval '%[1]d s')", id), "TABLE older0")
	}
	create("newer")
	for i, one := range cases {
		for _, view := range []string{fmt.Sprint("older", i), fmt.Sprint("newer", i)} {
			nodetest.Expect(t, c, "SELECT string_agg(n::text, ' ' ORDER BY n) FROM "+view, one.rows)
			nodetest.Expect(t, c, "SELECT key LIKE '%00:00:04%' FROM miracledb_view_faults WHERE name = '"+view+"'", "t")
		}
	}
}
