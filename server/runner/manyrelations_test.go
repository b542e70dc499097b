package runner_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Neither the decoders nor the views of many relations keep the last write to each.
func TestManyRelationsKeepNoWrittenRows(t *testing.T) {
	const streams, each = 80, 800 * limit.KiB
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c := latest(t, s)
	for i := range streams {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE s%d (note text) WITH (append_only, partitions = 1)", i),
			fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS SELECT count(*) FROM s%[1]d GROUP BY note", i))
	}
	before := fixture.LiveHeap()
	for i := range streams {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s%d SELECT repeat('x', %d) FROM generate_series(1, 400)", i, int(each/400)))
		answers(t, c, fmt.Sprint("TABLE v", i), "400")
	}
	saveCheckpoint(t, s)
	if grown := limit.Bytes(fixture.LiveHeap() - before); grown > streams*each*2/3 {
		t.Errorf("the heap has grown by %v", grown)
	}
}
