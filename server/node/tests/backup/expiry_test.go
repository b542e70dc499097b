package backup_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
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
	target := mark(now)
	nodetest.Exec(t, c, "CREATE TABLE later ()")
	fixture.BackUp(t, s, repo)
	_, restored := fixture.StartAt(t, fixture.MustRestore(t, repo, target), now)
	nodetest.Expect(t, restored, sums, "12|1003|12|12")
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
	target := mark(now)
	nodetest.Exec(t, c, "CREATE TABLE later ()")
	fixture.BackUp(t, s, repo)
	_, restored := fixture.StartAt(t, fixture.MustRestore(t, repo, target), now)
	nodetest.Expect(t, restored, "TABLE remaining", want)
}
