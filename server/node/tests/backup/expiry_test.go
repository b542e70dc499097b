package backup_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A view is computed from the rows that are left at its definition, so the replay of a restore must remove the same rows before it.
func TestARestoreComputesViewsWithoutTheRowsThatHadExpired(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, "", now)
	const tier = "CREATE OR REPLACE MATERIALIZED VIEW tier WITH (retention = '100 years') AS SELECT time_bucket('1 day', ts), sum(%s) FROM s GROUP BY 1"
	fixture.BackUp(t, s, repo)
	nodetest.Exec(t, c, "CREATE TABLE s (x int, ts timestamptz DEFAULT '2026-01-01') WITH (append_only, retention = '1 hour')", fmt.Sprintf(tier, "x"),
		"CREATE TABLE kept (x int) WITH (append_only)", "CREATE MATERIALIZED VIEW recent WITH (retention = '1 hour') AS TABLE kept")
	for _, x := range []int{1, 2} {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s VALUES (%d); INSERT INTO kept VALUES (%[1]d)", x), "TABLE recent")
		now.Advance(40 * time.Minute)
	}
	nodetest.Eventually(t, c, "SELECT sum(x), (SELECT sum(x) FROM recent) FROM s", "2|2")
	nodetest.Exec(t, c, "ALTER TABLE s SET (retention = '1 day')", fmt.Sprintf(tier, "100 * x"),
		"CREATE MATERIALIZED VIEW of_stream AS SELECT sum(x) FROM s", "CREATE MATERIALIZED VIEW of_view AS SELECT sum(x) FROM recent",
		"INSERT INTO s VALUES (10); INSERT INTO kept VALUES (10)")
	const sums = "SELECT sum(x), (SELECT sum FROM tier), (TABLE of_stream), (TABLE of_view) FROM s"
	nodetest.Expect(t, c, sums, "12|1003|12|12")
	nodetest.Expect(t, restorePresent(t, s, repo, now), sums, "12|1003|12|12")
}

// A replay merges more appends into one step than the original has, and the rows of an append-only view are dated by their step.
func TestARestoreExpiresTheSameRowsOfAnAppendOnlyView(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, "", now)
	fixture.BackUp(t, s, repo)
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only)", "CREATE MATERIALIZED VIEW recent WITH (retention = '4 seconds') AS TABLE s")
	for n := range 100 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s VALUES (%d)", n), "TABLE recent")
		now.Advance(10 * time.Millisecond)
	}
	now.Advance(3500 * time.Millisecond)
	nodetest.Eventually(t, c, "SELECT min(n) > 0 FROM recent", "t")
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW remaining AS SELECT count(*) FROM recent")
	want := nodetest.Text(t, c, "TABLE remaining")
	nodetest.Expect(t, restorePresent(t, s, repo, now), "TABLE remaining", want)
}

// restorePresent connects to a copy of s that has replayed the log up to now. It marks a time before the second backup, because a restore
// of that backup itself would replay nothing.
func restorePresent(t *testing.T, s *nodetest.Server, repo backup.Store, now *clock.Manual) *pgx.Conn {
	t.Helper()
	target := mark(now)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE later ()")
	fixture.BackUp(t, s, repo)
	_, restored := fixture.StartAt(t, fixture.MustRestore(t, repo, target), now)
	return restored
}

// expectSameAfterRestore runs work between two backups, and expects a query to give want both on the server and on a copy that has replayed it.
func expectSameAfterRestore(t *testing.T, query, want string, work func(c *pgx.Conn, now *clock.Manual)) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, "", now)
	fixture.BackUp(t, s, repo)
	work(c, now)
	nodetest.Expect(t, c, query, want)
	nodetest.Expect(t, restorePresent(t, s, repo, now), query, want)
}

// A replay has no state to reuse, so the original may not reuse what expired rows have contributed.
func TestAReplacementCountsNoExpiredRows(t *testing.T) {
	expectSameAfterRestore(t, "TABLE counts", "1|1", func(c *pgx.Conn, now *clock.Manual) {
		const counts = "CREATE OR REPLACE MATERIALIZED VIEW counts AS SELECT k, count(*) FROM s GROUP BY k"
		nodetest.Exec(t, c, "CREATE TABLE s (k int) WITH (append_only, retention = '1 minute')", counts, "INSERT INTO s VALUES (1), (2)")
		now.Advance(2 * time.Minute)
		nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
		nodetest.Exec(t, c, "INSERT INTO s VALUES (1)", strings.Replace(counts, " AS ", " WITH (discard_expired) AS ", 1)+" HAVING count(*) > 0")
	})
}

func TestARepeatedDefinitionKeepsCountingExpiredRows(t *testing.T) {
	const replace = "CREATE OR REPLACE MATERIALIZED VIEW counts"
	for name, repeated := range map[string]func(*pgx.Conn) string{
		"reformatted": func(*pgx.Conn) string {
			return replace + " (key, n) AS select K,COUNT( * ) -- by key\nfrom s group by k"
		},
		"as the catalog shows it": func(c *pgx.Conn) string {
			return replace + " AS " + nodetest.Text(t, c, "SELECT definition FROM pg_matviews")
		},
	} {
		t.Run(name, func(t *testing.T) {
			expectSameAfterRestore(t, "TABLE counts ORDER BY key", "1|2\n2|1", func(c *pgx.Conn, now *clock.Manual) {
				nodetest.Exec(t, c, "CREATE TABLE s (k int) WITH (append_only, retention = '1 minute')",
					replace+" (key, n) AS SELECT k, count(*) FROM s GROUP BY k", "INSERT INTO s VALUES (1), (2)")
				now.Advance(2 * time.Minute)
				nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
				nodetest.Exec(t, c, "INSERT INTO s VALUES (1)", repeated(c))
			})
		})
	}
}

const minuteTier = "CREATE MATERIALIZED VIEW minutes WITH (retention = '1 minute') AS SELECT time_bucket('1 minute', ts) ts, count(*) n FROM s GROUP BY 1"

// minutesAhead creates the stream s with a row for each of the next ten minutes.
func minutesAhead(now clock.Clock) string {
	return "CREATE TABLE s (ts timestamptz) WITH (append_only); INSERT INTO s SELECT " + fixture.Timestamptz(now.Now()) +
		" + i * interval '1 minute' FROM generate_series(0, 9) i"
}

// The buckets expire between the last append before the definition and its commit.
func TestANewTierCountsTheBucketsThatAreLeftAtItsCommit(t *testing.T) {
	expectSameAfterRestore(t, "SELECT sum(n) FROM days", "6", func(c *pgx.Conn, now *clock.Manual) {
		nodetest.Exec(t, c, minutesAhead(now), minuteTier, "TABLE minutes")
		now.Advance(5*time.Minute + time.Second)
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW days AS SELECT time_bucket('1 day', ts), sum(n) n FROM minutes GROUP BY 1")
	})
}

// A replay reads all events at once, but each must see the view as of its own time.
func TestAReplayRepeatsTheLookupsOfAViewThatChangesWithTime(t *testing.T) {
	const left = "CREATE MATERIALIZED VIEW remaining AS SELECT count(*) n FROM "
	for name, definitions := range map[string]string{
		"retention":       minuteTier + ";" + left + "minutes",
		"temporal filter": left + "s WHERE ts > now() - interval '2 minutes'",
		"any use of now":  left + "s WHERE now() - ts < interval '2 minutes'",
	} {
		t.Run(name, func(t *testing.T) {
			expectSameAfterRestore(t, "SELECT string_agg(n::text, ' ' ORDER BY id) FROM seen", "10 9 8 7", func(c *pgx.Conn, now *clock.Manual) {
				nodetest.Exec(t, c, minutesAhead(now), definitions, "CREATE TABLE e (id int) WITH (append_only)",
					"CREATE MATERIALIZED VIEW seen AS SELECT id, n FROM e JOIN lookup(remaining) ON true")
				now.Advance(time.Second)
				for id := range 4 {
					now.Advance(time.Minute)
					nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO e VALUES (%d)", id), "TABLE seen")
				}
			})
		})
	}
}

// In a cluster the passing of time closes windows only at the leader's cuts, so a single node must replay that log in the same way.
func TestARestoreOfAClusterClosesIdleWindowsWhereTheClusterDid(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	leader := fixture.StartWithRoles(t, node.Config{Log: broker.Options{Clock: now}})
	c := leader.Connect(t)
	fixture.BackUp(t, leader.Server, repo)
	nodetest.Exec(t, c, "CREATE TABLE price (p int); INSERT INTO price VALUES (0)",
		"CREATE TABLE s (ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 second', idle_timeout = '1 minute')",
		fmt.Sprintf(fixture.CreateFinal, "windows", "SELECT window_start FROM tumble(s, ts, '1 minute') GROUP BY 1"),
		"CREATE MATERIALIZED VIEW priced AS SELECT window_start, p FROM windows JOIN lookup(price) ON true")
	const raise, prices = "UPDATE price SET p = p + 1", "SELECT p FROM priced ORDER BY window_start"
	closeWindow := func(c *pgx.Conn, n int) {
		nodetest.Exec(t, c, "INSERT INTO s VALUES ("+fixture.Timestamptz(now.Now())+")", raise)
		now.Advance(5 * time.Minute)
		nodetest.Exec(t, c, raise, raise, raise)
		nodetest.Eventually(t, c, "SELECT count(*) FROM priced", fmt.Sprint(n))
	}
	const windows = 5
	for n := range windows {
		closeWindow(c, n+1)
	}
	want := nodetest.Text(t, c, prices)
	restored := restorePresent(t, leader.Server, repo, now)
	nodetest.Expect(t, restored, prices, want)
	closeWindow(restored, windows+1) // The copy appends no cuts, and must not wait for any.
}
