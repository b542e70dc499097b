package runner_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A dropped relation has no undo records, so a replay cannot pass its changes through the views that once read it.
func TestReplayOfChangesOfADroppedInput(t *testing.T) {
	for _, input := range []string{"old", "copied"} {
		t.Run(input, func(t *testing.T) {
			disk := vfs.NewCrashableMem()
			s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}})
			c := latest(t, s)
			nodetest.Exec(t, c, "CREATE TABLE old (id int PRIMARY KEY)", "CREATE TABLE new (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW copied AS TABLE old",
				"CREATE MATERIALIZED VIEW v AS TABLE "+input, "CREATE MATERIALIZED VIEW total AS SELECT count(*), sum(id) FROM v")
			saveCheckpoint(t, s)
			nodetest.Exec(t, c, "INSERT INTO old VALUES (1), (2)", "INSERT INTO new VALUES (10), (20), (30)",
				"CREATE OR REPLACE MATERIALIZED VIEW v AS TABLE new", "DROP TABLE old CASCADE")
			answers(t, c, "TABLE total", "3|60")
			c = latest(t, nodetest.StartOn(t, flushAndCopy(t, s, disk)))
			answers(t, c, "INSERT INTO new VALUES (40)", "")
			answers(t, c, "TABLE total", "4|100")
		})
	}
}
