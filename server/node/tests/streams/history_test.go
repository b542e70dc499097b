package streams_test

import (
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A state machine behind the watermark does not hold the whole history while its view is created.
func TestHistoryLargerThanMemory(t *testing.T) {
	testenv.OnlyInConformance(t)
	t.Parallel()
	c := nodetest.StartWith(t, node.Config{Memory: 256 * limit.MiB}).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (k int, note text, ts timestamptz)"+timed,
		"INSERT INTO s SELECT i % 3, repeat('x', 300), timestamptz "+at("00:00")+" + (i # 4095) * interval '1 s' FROM generate_series(0, 100 * 4096 - 1) i",
		"INSERT INTO s VALUES (0, '', '2026-02-01')",
		"CREATE MATERIALIZED VIEW steps"+final+" AS SELECT ts, note, ts - lag(ts) OVER (ORDER BY ts) AS step FROM s",
		"CREATE MATERIALIZED VIEW alone"+final+" AS SELECT ts, note FROM steps x WHERE NOT EXISTS (SELECT FROM s y WHERE y.k = 0 AND y.ts = x.ts)")
	nodetest.Expect(t, c, "SELECT count(*), min(step), max(step) FROM steps", "409600|00:00:01|00:00:01")
	nodetest.Expect(t, c, "SELECT count(*) FROM alone", "273066")
}
