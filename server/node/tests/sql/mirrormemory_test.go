package sql_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// The test measures the heap of the process, so it is not parallel.
func TestCopiesOfViewsForTheEngineShareABound(t *testing.T) {
	t.Run("images", func(t *testing.T) { readManyViews(t, 3000, 1000) })
	t.Run("mirrors", func(t *testing.T) { readManyViews(t, 12_000, 300) })
}

func readManyViews(t *testing.T, rows, width int) {
	const views = 8
	c := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}).Connect(t)
	nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE t AS SELECT generate_series(1, %d) AS id", rows))
	for i := range views {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS SELECT id || repeat('x', %d) AS wide FROM t", i, width))
	}
	nodetest.Exec(t, c, "SET miracledb.route = analytic", "SELECT max(id) FROM t")
	before := fixture.LiveHeap()
	for i := range views {
		nodetest.Exec(t, c, fmt.Sprintf("SELECT max(wide) FROM v%d", i))
	}
	// The buffers of a flush outlast a few collections.
	const most = 12 * limit.MiB
	grown := limit.Bytes(fixture.LiveHeap() - before)
	for try := 0; try < 20 && grown > most; try++ {
		grown = limit.Bytes(fixture.LiveHeap() - before)
	}
	if grown > most {
		t.Errorf("the heap has grown by %v", grown)
	}
}
