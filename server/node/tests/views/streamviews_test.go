package views_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// insertEvents returns a statement that appends the events from first to last to the stream s, whose order is not that of their bytes.
func insertEvents(first, last int) string {
	return fmt.Sprintf("INSERT INTO s SELECT md5(i::text), i, nullif(i %% 5, 0) FROM generate_series(%d, %d) i", first, last)
}

const createEvents = "CREATE TABLE s (name text, n int, k int) WITH (append_only)"

// wantNumbers checks that a query returns the numbers from first to last in their order.
func wantNumbers(t *testing.T, c *pgx.Conn, query string, first, last int) {
	t.Helper()
	got := strings.Fields(nodetest.Text(t, c, query))
	for i, n := range got {
		if n != fmt.Sprint(first+i) {
			t.Fatalf("%s: row %d is %s, want %d", query, i, n, first+i)
		}
	}
	if len(got) != last-first+1 {
		t.Fatalf("%s: %d rows, want %d", query, len(got), last-first+1)
	}
}

// wantPublished waits until a topic has a record for last, and checks that it has the numbers from first to last once, in their order.
func wantPublished(t *testing.T, c *pgx.Conn, topic string, first, last int) {
	t.Helper()
	numbers := "SELECT _value::json->>'n' n FROM " + topic
	nodetest.Eventually(t, c, fmt.Sprintf("SELECT count(*) > 0 FROM (%s) t WHERE n = '%d'", numbers, last), "t")
	wantNumbers(t, c, numbers+" ORDER BY _offset", first, last)
}

// Each kind of reader gets the rows in the order of the stream, whether a backfill, the tick of the definition or a later tick computed them.
func TestAppendOnlyViewsKeepOrder(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, createEvents, "CREATE TABLE t (k int PRIMARY KEY, label text)", "INSERT INTO t VALUES (1, 'one'), (3, 'three')", insertEvents(1, 6000),
		"CREATE MATERIALIZED VIEW copied AS TABLE s", "CREATE MATERIALIZED VIEW filtered AS SELECT name, n FROM s WHERE n > 0",
		"CREATE MATERIALIZED VIEW enriched AS SELECT name, label, n FROM copied LEFT JOIN lookup(t) USING (k)",
		"CREATE MATERIALIZED VIEW expanded AS SELECT name, m AS n FROM s, unnest(ARRAY[n]) m",
		"CREATE MATERIALIZED VIEW one AS SELECT name, n FROM filtered; CREATE MATERIALIZED VIEW chained AS SELECT name, n FROM one")
	names := []string{"filtered", "enriched", "expanded", "chained"}
	for _, v := range names {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE PUBLICATION %[1]s FOR TABLE %[1]s WITH (topic = 'of_%[1]s')", v))
	}
	past := nodetest.Text(t, c, "SELECT max(_token) FROM changes('filtered', snapshot => true, follow => false)")
	nodetest.Exec(t, c, insertEvents(6001, 6100))
	s.Stop(t)
	c = nodetest.StartOn(t, dir).Connect(t)
	nodetest.Exec(t, c, insertEvents(6101, 6200))
	for _, v := range names {
		wantNumbers(t, c, "SELECT n FROM "+v, 1, 6200)
		wantNumbers(t, c, "SELECT n FROM "+v+" WHERE n > 10", 11, 6200)
		wantNumbers(t, c, "SELECT n FROM changes('"+v+"', snapshot => true, follow => false)", 1, 6200)
		wantPublished(t, c, "of_"+v, 1, 6200)
	}
	nodetest.Expect(t, c, "SELECT verify_view('filtered'), verify_view('chained')", "t|t")
	nodetest.Exec(t, c, "SET miracledb.as_of = '"+past+"'")
	wantNumbers(t, c, "SELECT n FROM chained", 1, 6000)
}

// The rows of a view age by the view's own retention, also in its indexes, and the views that read it keep their results.
func TestAppendOnlyViewsExpire(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, dir, now)
	nodetest.Exec(t, c, createEvents, "ALTER TABLE s SET (retention = '1 min')", insertEvents(1, 100),
		"CREATE MATERIALIZED VIEW brief WITH (retention = '10 s') AS SELECT n, k FROM s", "CREATE INDEX by_n ON brief (n)",
		"CREATE MATERIALIZED VIEW lasting AS SELECT n FROM brief", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM brief")
	now.Advance(8 * time.Second)
	nodetest.Exec(t, c, insertEvents(101, 200))
	nodetest.Expect(t, c, "SELECT k FROM brief WHERE n = 7", "2")
	now.Advance(5 * time.Second)
	nodetest.Eventually(t, c, "SELECT min(n), (SELECT count(*) FROM s) FROM brief", "101|200")
	s.Stop(t)
	s, c = fixture.StartAt(t, dir, now)
	s.ExemptFromReplay("brief")
	nodetest.Expect(t, c, "SELECT (SELECT count(*) FROM brief WHERE n = 7), (SELECT count(*) FROM brief WHERE n = 107)", "0|1")
	nodetest.Exec(t, c, "DROP INDEX by_n", insertEvents(201, 210), "CREATE UNIQUE INDEX ON brief (n)")
	wantNumbers(t, c, "SELECT n FROM brief WHERE n < 1000 ORDER BY n", 101, 210)
	now.Advance(time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*), (SELECT count(*) FROM s), (SELECT count(*) FROM brief WHERE n = 205) FROM brief", "0|0|0")
	nodetest.Exec(t, c, "ALTER TABLE s RENAME COLUMN n TO m", "ALTER MATERIALIZED VIEW brief RENAME TO short")
	wantNumbers(t, c, "SELECT n FROM lasting", 1, 210)
	nodetest.Expect(t, c, "TABLE total", "210")
}

// The circuits that read an append-only view take no retractions, so they are computed again when its rows are replaced.
func TestAppendOnlyViewsAreComputedAgain(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, createEvents, insertEvents(1, 50), "CREATE TYPE mood AS ENUM ('sad', 'glad')",
		"CREATE MATERIALIZED VIEW v AS SELECT name, n FROM s WHERE n > 20", "CREATE INDEX ON v (n)", "CREATE MATERIALIZED VIEW w AS SELECT name, n FROM v",
		"CREATE MATERIALIZED VIEW bounds AS SELECT min(n), max(n), count(*) FROM w")
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT name, n FROM s WHERE n > 10")
	wantNumbers(t, c, "SELECT n FROM w", 11, 50)
	events := fixture.SubscribeEvents(t, s.HTTP, "relation=w&snapshot=true")
	fixture.AwaitLine(t, events, `"n":50`)
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT name, n FROM s WHERE n <= 30")
	fixture.AwaitLine(t, events, "must_resnapshot")
	wantNumbers(t, c, "SELECT n FROM w", 1, 30)
	nodetest.Expect(t, c, "TABLE bounds", "1|30|30")
	token := nodetest.Text(t, c, "SELECT max(_token) FROM changes('w', snapshot => true, follow => false)")
	nodetest.Exec(t, c, "CREATE PUBLICATION p FOR TABLE w WITH (topic = 'sent')")
	wantPublished(t, c, "sent", 1, 30)
	nodetest.Refused(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT name, max(n) n FROM s GROUP BY 1", "2BP01")
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v WITH (discard_expired) AS SELECT name, n FROM s", insertEvents(31, 32)) // the topic has the old rows, so they stay
	wantNumbers(t, c, "SELECT n FROM changes('w', '"+token+"', follow => false)", 31, 32)
	wantPublished(t, c, "sent", 1, 32)

	nodetest.Exec(t, c, "CREATE TABLE moods (n int, m mood) WITH (append_only)", "INSERT INTO moods VALUES (1, 'sad'), (2, 'glad')",
		"CREATE MATERIALIZED VIEW words AS SELECT n, m::text FROM moods", "CREATE INDEX ON words (m)", "CREATE MATERIALIZED VIEW least AS SELECT min(m) FROM words",
		"CREATE PUBLICATION q FOR TABLE words WITH (topic = 'said', key = 'n')")
	wantPublished(t, c, "said", 1, 2)
	token = nodetest.Text(t, c, "SELECT max(_token) FROM changes('words', snapshot => true, follow => false)")
	nodetest.Exec(t, c, "ALTER TYPE mood RENAME VALUE 'glad' TO 'upbeat'", "INSERT INTO moods VALUES (3, 'sad')")
	nodetest.Expect(t, c, "SELECT min, (SELECT count(*) FROM words WHERE m = 'glad'), (SELECT n FROM words WHERE m = 'upbeat') FROM least", "sad|0|2")
	nodetest.Refused(t, c, "SELECT * FROM changes('words', '"+token+"', follow => false)", "55000")
	nodetest.Eventually(t, c, "SELECT DISTINCT ON (_key) _value::json->>'m' FROM said ORDER BY _key, _offset DESC", "sad\nupbeat\nsad")
}

func TestPublishedViewsGainColumns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, createEvents, insertEvents(1, 4), "CREATE MATERIALIZED VIEW v AS SELECT n FROM s", "CREATE INDEX ON v (n)",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM v", "CREATE MATERIALIZED VIEW groups AS SELECT n % 2 odd, count(*) FROM s GROUP BY 1",
		"CREATE PUBLICATION p FOR TABLE v WITH (topic = 'events')", "CREATE PUBLICATION q FOR TABLE groups WITH (topic = 'counts')",
		"CREATE OR REPLACE MATERIALIZED VIEW v WITH (discard_expired) AS SELECT n, k FROM s",
		"CREATE OR REPLACE MATERIALIZED VIEW groups AS SELECT n % 2 odd, count(*), sum(n) FROM s WHERE n % 2 = 0 GROUP BY 1")
	nodetest.Expect(t, c, "SELECT count(*), count(k) FROM v", "4|0")
	s.Stop(t)
	c = nodetest.StartOn(t, dir).Connect(t)
	nodetest.Exec(t, c, insertEvents(5, 6))
	wantPublished(t, c, "events", 1, 6)
	nodetest.Expect(t, c, "SELECT _value FROM events ORDER BY _offset OFFSET 5", `{"n":6,"k":1}`)
	nodetest.Expect(t, c, "SELECT (SELECT k FROM v WHERE n = 6), (SELECT count(*) FROM v WHERE n = 2), sum FROM total", "1|1|21")
	nodetest.Eventually(t, c, "SELECT DISTINCT ON (_key) coalesce(_value, 'deleted') FROM counts ORDER BY _key, _offset DESC", `{"odd":0,"count":3,"sum":12}`+"\ndeleted")
}

// A backup has the rows of a view that exist nowhere else, and a missing column store is rebuilt with the rows of views.
func TestAppendOnlyViewsAreRestored(t *testing.T) {
	t.Parallel()
	s, repo := nodetest.Start(t), fixture.NewRepo(t)
	nodetest.Exec(t, s.Connect(t), createEvents, insertEvents(1, 100), "CREATE MATERIALIZED VIEW v AS SELECT name, n FROM s", "CREATE INDEX ON v (n)",
		"CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM v", insertEvents(101, 200))
	fixture.BackUp(t, s, repo)
	dir := fixture.MustRestore(t, repo, time.Time{})
	for i := range 2 {
		s = nodetest.StartOn(t, dir)
		c := s.Connect(t)
		nodetest.Exec(t, c, insertEvents(201+i, 201+i))
		wantNumbers(t, c, "SELECT n FROM v", 1, 201+i)
		nodetest.Expect(t, c, "SELECT count, (SELECT count(*) FROM v WHERE n = 5) FROM total", fmt.Sprint(201+i, "|1"))
		s.Stop(t)
		fixture.MustSucceed(t, os.RemoveAll(filepath.Join(dir, "columnar")))
	}
}
