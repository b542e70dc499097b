package recovery_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Each view is created with an input, and so gets a checkpoint. The test is not parallel, because it measures the process.
func TestCheckpointsDoNotKeepDroppedViews(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT i, repeat(md5(i::text), 30) AS text FROM generate_series(1, 2000) i")
	churn := func(times int) float64 {
		for range times {
			nodetest.Exec(t, c, "CREATE TABLE u AS SELECT 1; CREATE MATERIALIZED VIEW v AS SELECT count(DISTINCT text) FROM t, u")
			nodetest.Exec(t, c, "DROP TABLE u CASCADE")
		}
		return fixture.LiveHeap()
	}
	before := churn(5)
	if grown := churn(12) - before; grown > 30<<20 {
		t.Errorf("12 dropped views of 8 MB have left %.0f bytes", grown)
	}
}
