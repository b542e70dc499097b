package runner_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// unreadableInputs have the ids of the table edges, and cannot be read while it has the row (0, 1).
var unreadableInputs = map[string]string{
	"failing": "SELECT id FROM edges WHERE 1 / (3 * id + parent - 1) >= 0",
	"stopped": "WITH RECURSIVE r (id) AS (SELECT 0 UNION ALL SELECT e.id FROM edges e JOIN r ON e.parent = r.id) TABLE r",
}

// startJoins creates views that join events with the view input, and gives them one event.
func startJoins(t *testing.T, c *pgx.Conn, input string) {
	t.Helper()
	nodetest.Exec(t, c, "CREATE TABLE edges (id int PRIMARY KEY, parent int)", "INSERT INTO edges VALUES (1, 0)",
		"CREATE TABLE events (id int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s')",
		"CREATE MATERIALIZED VIEW input AS "+input,
		"CREATE MATERIALIZED VIEW looked AS SELECT id, ts FROM events JOIN lookup(input) USING (id)",
		"CREATE MATERIALIZED VIEW summed AS SELECT count(*) AS n, sum(id) FROM events JOIN lookup(input) USING (id)",
		"CREATE MATERIALIZED VIEW twice AS SELECT n FROM events CROSS JOIN lookup(summed) WHERE id = 2",
		"CREATE MATERIALIZED VIEW above WITH (emit = 'on_window_close') AS SELECT window_start, count(*) FROM tumble(looked, ts, '1 minute') GROUP BY 1",
		"CREATE MATERIALIZED VIEW closed WITH (emit = 'on_window_close') AS "+
			"SELECT window_start, count(*) FROM tumble(events, ts, '1 minute') JOIN input USING (id) GROUP BY 1",
		"INSERT INTO events VALUES (1, '2026-01-01 00:00')", "TABLE looked")
}

const joinedRows = "SELECT (SELECT count(*) FROM looked), (TABLE twice), (SELECT sum(count) FROM above), (SELECT sum(count) FROM closed), * FROM summed"

func TestEventsWaitForAViewThatCannotBeRead(t *testing.T) {
	for name, query := range unreadableInputs {
		for _, interruption := range []string{"none", "restart", "crash", "crash after the repair"} {
			t.Run(name+"/"+interruption, func(t *testing.T) {
				t.Parallel()
				disk := vfs.NewCrashableMem()
				config := node.Config{Data: "/data", Host: node.Host{FS: disk}}
				s := nodetest.StartWith(t, config)
				c := latest(t, s)
				exempt := func() {
					s.ExemptFromReplay("twice") // A replay may end the wait in one step with the next event, which changes summed.
					if name == "stopped" {      // A timer restarts the stopped view, and a replay does not wait for it.
						s.ExemptFromReplay("input", "looked", "summed", "twice", "above", "closed")
					}
				}
				exempt()
				startJoins(t, c, query)
				saveCheckpoint(t, s)
				nodetest.Exec(t, c, "INSERT INTO edges VALUES (2, 1), (0, 1)", "INSERT INTO events VALUES (2, '2026-01-01 00:00:30')",
					"INSERT INTO events VALUES (1, '2026-01-01 00:02')")
				for _, view := range []string{"looked", "summed", "twice", "above", "closed"} {
					fails(t, c, "TABLE "+view, "55000")
				}
				const repair = "DELETE FROM edges WHERE id = 0"
				switch interruption {
				case "restart":
					s.Stop(t)
					s = nodetest.StartWith(t, config)
				case "crash":
					s = nodetest.StartOn(t, flushAndCopy(t, s, disk))
				case "crash after the repair":
					nodetest.Exec(t, c, repair)
					s = nodetest.StartOn(t, copyCrashed(t, disk))
				}
				exempt()
				c = latest(t, s)
				nodetest.Exec(t, c, repair)
				nodetest.Eventually(t, c, "SELECT state FROM miracledb_views WHERE name = 'input'", "live")
				answers(t, c, joinedRows, "3|3|2|2|3|4")
				nodetest.Exec(t, c, "INSERT INTO events VALUES (1, '2026-01-01 00:04')")
				answers(t, c, joinedRows, "4|3|3|3|4|5")
				answers(t, c, "SELECT name, state, error FROM miracledb_views WHERE state <> 'live'", "")
			})
		}
	}
}

func TestAViewOverAFailingViewWaitsFromItsCreation(t *testing.T) {
	config := node.Config{Data: t.TempDir()}
	s := nodetest.StartWith(t, config)
	c := latest(t, s)
	startJoins(t, c, unreadableInputs["failing"])
	nodetest.Exec(t, c, "INSERT INTO edges VALUES (0, 1)", "INSERT INTO events VALUES (0, '2026-01-01 00:00')",
		"CREATE MATERIALIZED VIEW fresh AS SELECT count(*) FROM events JOIN lookup(input) USING (id)")
	answers(t, c, "SELECT state, error LIKE 'division by zero%' FROM miracledb_views WHERE name IN ('fresh', 'looked')", "failing|t\nfailing|t")
	s.Stop(t)
	c = latest(t, nodetest.StartWith(t, config))
	nodetest.Exec(t, c, "UPDATE edges SET parent = 2 WHERE id = 0")
	answers(t, c, "TABLE fresh", "2")
}

// An average cannot take the events that have waited.
func TestAViewThatCannotWaitFailsUntilItsLossIsAccepted(t *testing.T) {
	const mean = "CREATE OR REPLACE MATERIALIZED VIEW mean %s AS SELECT avg(id)::int FROM events JOIN lookup(input) USING (id)"
	disk := vfs.NewCrashableMem()
	s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}})
	c := latest(t, s)
	startJoins(t, c, unreadableInputs["failing"])
	nodetest.Exec(t, c, fmt.Sprintf(mean, ""), "CREATE MATERIALIZED VIEW copy AS TABLE mean", "INSERT INTO edges VALUES (0, 1), (5, 1)",
		"INSERT INTO events VALUES (0, '2026-01-01 00:00')", "DELETE FROM edges WHERE id = 0")
	fails(t, c, "TABLE mean", "55000")
	saveCheckpoint(t, s)
	s = nodetest.StartOn(t, flushAndCopy(t, s, disk))
	c = latest(t, s)
	nodetest.Exec(t, c, fmt.Sprintf(mean, ""), "INSERT INTO events VALUES (5, '2026-01-01 00:00')")
	fails(t, c, "TABLE copy", "55000")
	if _, health := fixture.Ask(s.HTTP, "GET", "/v1/health", ""); !strings.Contains(health, "discard_expired") {
		t.Errorf("no alarm in %s", health)
	}
	nodetest.Exec(t, c, "SET miracledb.read = stale")
	answers(t, c, "TABLE mean", "3")
	nodetest.Exec(t, c, "SET miracledb.read = latest", fmt.Sprintf(mean, "WITH (discard_expired)"))
	answers(t, c, "TABLE copy", "3")
	s.Stop(t)
	answers(t, latest(t, nodetest.StartOn(t, s.Data)), "TABLE copy", "3")
}
