package runner_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestEventsThatMeetAnIncompleteViewGiveAWarning(t *testing.T) {
	const lookup = "CREATE OR REPLACE MATERIALIZED VIEW looked AS SELECT ts FROM events JOIN lookup(input) USING (id)"
	const warned = "SELECT string_agg(name, ',' ORDER BY name) FROM miracledb_views WHERE warning LIKE '%gap: events were joined%'"
	for name, query := range map[string]string{
		"failing": "SELECT id FROM edges WHERE 1 / id >= 0",
		"stopped": "WITH RECURSIVE r (id) AS (SELECT 0 UNION ALL SELECT e.id FROM edges e JOIN r ON e.parent = r.id) TABLE r",
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewCrashableMem()
			s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}})
			s.ExemptFromReplay("input") // A timer restarts the stopped view, and a replay does not wait for it.
			c := latest(t, s)
			nodetest.Exec(t, c, "CREATE TABLE edges (id int PRIMARY KEY, parent int)", "INSERT INTO edges VALUES (1, 0)",
				"CREATE TABLE events (id int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s')",
				"CREATE TABLE quiet (id int) WITH (append_only)", "CREATE MATERIALIZED VIEW input AS "+query, lookup,
				"CREATE MATERIALIZED VIEW closed WITH (emit = 'on_window_close') AS "+
					"SELECT window_start, count(*) FROM tumble(events, ts, '1 minute') JOIN input USING (id) GROUP BY 1",
				"CREATE MATERIALIZED VIEW revised AS SELECT ts FROM events JOIN input USING (id)",
				"CREATE MATERIALIZED VIEW idle AS SELECT id FROM quiet JOIN lookup(input) USING (id)",
				"INSERT INTO events VALUES (1, '2026-01-01 00:00')", "TABLE looked")
			answers(t, c, "SELECT ("+warned+") IS NULL", "t")
			nodetest.Exec(t, c, "INSERT INTO edges VALUES (0, 1)", "INSERT INTO events VALUES (1, '2026-01-01 00:02')")
			nodetest.Eventually(t, c, warned, "closed,looked")
			nodetest.Exec(t, c, "DELETE FROM edges WHERE id = 0")
			nodetest.Eventually(t, c, "SELECT count(*) FROM miracledb_views WHERE state <> 'live'", "0")
			saveCheckpoint(t, s)
			restarted := nodetest.StartOn(t, flushAndCopy(t, s, disk))
			restarted.ExemptFromReplay("input")
			c = latest(t, restarted)
			nodetest.Eventually(t, c, warned, "closed,looked")
			nodetest.Exec(t, c, lookup+" WHERE id > 0")
			nodetest.Eventually(t, c, warned, "closed")
		})
	}
}
