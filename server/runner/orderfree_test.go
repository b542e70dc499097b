package runner_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/server/runner/tick"
)

// A backfill that is behind takes all commits in one step, although other views must end a step after each. It would wait for ever if it
// saw the total of the fifth commit.
func TestBackfillPassesTheStepEndsOfOtherViews(t *testing.T) {
	for _, cause := range []string{"temporal join", "shared cuts"} {
		t.Run(cause, func(t *testing.T) {
			s := nodetest.Start(t)
			c := latest(t, s)
			nodetest.Exec(t, c, "CREATE TABLE counter (id int PRIMARY KEY, n int)", "INSERT INTO counter VALUES (1, 0)",
				"CREATE TABLE events (id int) WITH (append_only)", "CREATE MATERIALIZED VIEW total AS SELECT sum(n) AS id FROM counter")
			if cause == "temporal join" {
				nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW seen AS SELECT n FROM events JOIN lookup(counter) c USING (id)")
			}
			first, open := gateAt(t, filepath.Join(t.TempDir(), "first"), 0)
			fifth, _ := gateAt(t, filepath.Join(t.TempDir(), "fifth"), 5)
			created := background(latest(t, s), "CREATE MATERIALIZED VIEW late AS SELECT id FROM (SELECT sum(id) AS id FROM total) t WHERE "+first+" AND "+fifth)
			nodetest.Eventually(t, c, "SELECT state FROM miracledb_views WHERE name = 'late'", "backfilling")
			for range 10 {
				nodetest.Exec(t, c, "UPDATE counter SET n = n + 1; INSERT INTO events VALUES (1)", "TABLE total")
				if cause == "shared cuts" {
					cut := tick.Orders{InCluster: true}
					_, err := cut.Submit(t.Context(), s.Log, time.Now())
					fixture.MustSucceed(t, err)
				}
			}
			open()
			select {
			case err := <-created:
				fixture.MustSucceed(t, err)
			case <-time.After(20 * time.Second):
				t.Fatal("the backfill has ended a step at the fifth commit")
			}
			answers(t, c, "TABLE late", "10")
		})
	}
}
