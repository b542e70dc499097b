package views_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestFinalViewOutlastsAReplacementThatCannotFinish(t *testing.T) {
	t.Parallel()
	c := nodetest.StartWith(t, node.Config{Memory: 128 * limit.MiB}).Connect(t)
	const view = `CREATE OR REPLACE MATERIALIZED VIEW v WITH (emit = 'on_window_close', on_fault = 'skip') AS
		SELECT window_start, max(%s) AS n FROM tumble(s, ts, '1 hour') GROUP BY 1`
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz, n int) WITH (append_only, event_time = 'ts', watermark = '1 second')", fmt.Sprintf(view, "n"),
		"INSERT INTO s VALUES ('2026-01-01 00:30Z', 1), ('2026-01-01 01:30Z', 50000000)")
	_, err := c.Exec(t.Context(), fmt.Sprintf(view, "length(repeat('x', n))"))
	if err == nil || fixture.StateOfError(err) != "53200" {
		t.Errorf("the replacement has ended with %v, want 53200", err)
	}
	nodetest.Exec(t, c, "INSERT INTO s VALUES ('2026-01-01 02:30Z', 3)")
	nodetest.Expect(t, c, "SELECT n FROM v ORDER BY 1", "1\n50000000")
}
