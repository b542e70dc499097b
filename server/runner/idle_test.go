package runner_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// allocationsOfWrite is the median number of allocations of an update and a read of the view over its table.
func allocationsOfWrite(t *testing.T, c *pgx.Conn) (objects, bytes int) {
	var counts, sizes []int
	var before, after runtime.MemStats
	for range 21 {
		runtime.ReadMemStats(&before)
		nodetest.Exec(t, c, "UPDATE t SET v = v + 1 WHERE id = 1", "SELECT * FROM m WHERE k = 1")
		runtime.ReadMemStats(&after)
		counts, sizes = append(counts, int(after.Mallocs-before.Mallocs)), append(sizes, int(after.TotalAlloc-before.TotalAlloc))
	}
	slices.Sort(counts)
	slices.Sort(sizes)
	return counts[len(counts)/2], sizes[len(sizes)/2]
}

func TestIdleRelationsCostNothing(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	table(t, c, 8)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW m AS "+sums, "CREATE TABLE other (id int PRIMARY KEY, k int)", "INSERT INTO other VALUES (1, 1)",
		"CREATE TABLE events (at timestamptz, k int) WITH (append_only, event_time = 'at', watermark = '1 second')", "INSERT INTO events VALUES (now(), 1)")
	const each = 12
	const windows = "SELECT time_bucket('1 day', at) AS day, count(*) FROM events GROUP BY 1"
	for _, definition := range []string{
		"CREATE MATERIALIZED VIEW grouped# AS SELECT k, count(*) FROM other GROUP BY k",
		"CREATE MATERIALIZED VIEW above# AS SELECT * FROM grouped# JOIN other USING (k)",
		"CREATE MATERIALIZED VIEW recomputed# AS WITH RECURSIVE r(n) AS (SELECT id FROM other UNION ALL SELECT n + 1 FROM r WHERE n < 3) TABLE r",
		"CREATE MATERIALIZED VIEW tier# AS " + windows,
		"CREATE MATERIALIZED VIEW final# WITH (emit = 'on_window_close') AS " + windows,
		"CREATE TABLE table# (id int PRIMARY KEY); INSERT INTO table# VALUES (1)",
		"CREATE TABLE stream# (id int) WITH (append_only); INSERT INTO stream# VALUES (1)",
	} {
		objects, bytes := allocationsOfWrite(t, c)
		var all []string
		for i := range each {
			all = append(all, strings.ReplaceAll(definition, "#", fmt.Sprint(i)))
		}
		nodetest.Exec(t, c, strings.Join(all, ";"))
		if err := s.Runner.Checkpoint(t.Context()); err != nil { // the checkpoint after a definition would count as part of the writes
			t.Fatal(err)
		}
		moreObjects, moreBytes := allocationsOfWrite(t, c)
		t.Logf("%d to %d allocations, %d to %d bytes: %s", objects, moreObjects, bytes, moreBytes, definition)
		if moreObjects-objects >= 3*each { // a step of a view makes more than ten
			t.Errorf("a write makes %d allocations instead of %d after %d times %s", moreObjects, objects, each, definition)
		}
	}
	nodetest.Exec(t, c, "INSERT INTO other VALUES (2, 1)", "INSERT INTO events VALUES (now(), 1)")
	answers(t, c, "SELECT (SELECT sum(count) FROM above0), (SELECT count(*) FROM recomputed0), (SELECT sum(count) FROM tier0)", "4|5|2")
}

// Ticks of another table keep the log's time moving, so the source never appends an event for the time alone.
func TestTimeReachesIdleViews(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	table(t, c, 8)
	nodetest.Exec(t, c, "CREATE TABLE events (at timestamptz) WITH (append_only, event_time = 'at', watermark = '0 seconds', idle_timeout = '1 second')",
		"CREATE MATERIALIZED VIEW recent AS SELECT * FROM events WHERE at > now() - interval '1 second'",
		"CREATE MATERIALIZED VIEW final WITH (emit = 'on_window_close') AS SELECT time_bucket('1 second', at), count(*) FROM events GROUP BY 1",
		"CREATE MATERIALIZED VIEW tier WITH (retention = '1 second') AS SELECT time_bucket('1 second', at), count(*) FROM events GROUP BY 1",
		"CREATE MATERIALIZED VIEW age AS SELECT now() - at > '1 second' AS old FROM events", "INSERT INTO events VALUES (now())")
	nodetest.Eventually(t, c, `WITH w AS (UPDATE t SET v = v + 1 WHERE id = 1)
		SELECT (SELECT count(*) FROM recent), (SELECT sum(count) FROM final), (SELECT count(*) FROM tier), (TABLE age)`, "0|1|0|t")
}
