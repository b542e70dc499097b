package shards_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

var firstViewIsSlow = nodetest.NewVariant("first view is slow", func(c *node.Config) {
	var first atomic.Uint32
	c.BeforeStep = func(ctx context.Context, id delta.RelationID) {
		if first.CompareAndSwap(0, uint32(id)) || first.Load() == uint32(id) {
			clock.Sleep(ctx, 500*time.Millisecond)
		}
	}
})

func TestSlowViewDelaysNoCutOnShards(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewSharded(t, kafkatest.Borrow(t))
	cluster.Variant = firstViewIsSlow
	cluster.Add(t, "1/2")
	cluster.Add(t, "2/2")
	cluster.Await(t)
	c := cluster.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id serial PRIMARY KEY)", "CREATE MATERIALIZED VIEW slow AS SELECT count(*) AS n FROM t",
		"CREATE MATERIALIZED VIEW above AS SELECT -n AS n FROM slow", "CREATE MATERIALIZED VIEW quick AS SELECT count(*) AS n FROM t",
		"CREATE TABLE events (k int) WITH (append_only, partitions = 2, shard_key = 'k')", "INSERT INTO events SELECT generate_series(1, 10)", createReadings)
	second := 0
	countStates := func(view string) string {
		token := nodetest.Text(t, c, "SELECT max(_token) FROM changes('"+view+"', snapshot => true, follow => false)")
		return fmt.Sprintf("(SELECT count(DISTINCT n) FROM changes('%s', since => '%s', follow => false))", view, token)
	}
	hasMoreCuts := "SELECT " + countStates("quick") + " > 10 + " + countStates("above")
	nodetest.Until(t, "the quick view to have more cuts", func() bool {
		for range 60 {
			second++ // Each reading makes the exchange announce a watermark in a cut of its own.
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t DEFAULT VALUES; INSERT INTO readings VALUES (1, to_timestamp(%d))", second))
			time.Sleep(30 * time.Millisecond)
		}
		nodetest.Expect(t, c, "SELECT count(*) FROM events, above, quick WHERE k + above.n + quick.n = k", "10")
		return nodetest.Text(t, c, hasMoreCuts) == "t"
	})
}
