package cluster_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// holdName is the file in a member's data directory during whose existence only that member's first view takes steps.
const holdName = "hold"

var holdsLaterViews = nodetest.NewVariant("holds later views", func(c *node.Config) {
	var first atomic.Uint32
	c.BeforeStep = func(ctx context.Context, id delta.RelationID) {
		first.CompareAndSwap(0, uint32(id))
		for first.Load() != uint32(id) {
			if _, err := os.Stat(filepath.Join(c.Data, holdName)); err != nil || !clock.Sleep(ctx, time.Millisecond) {
				return
			}
		}
	}
})

// A follower computes a new view after the leader, and must save it before rows of its input expire.
func TestExpirationWaitsForAFollowerThatComputesAView(t *testing.T) {
	t.Parallel()
	c := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 1, Variant: holdsLaterViews})
	follower := c.Add(t, true)
	follower.Await(t)
	writer, reader := c.Connect(t), follower.Connect(t)
	nodetest.Exec(t, writer, "CREATE TABLE t (n int)", "CREATE MATERIALIZED VIEW small AS SELECT max(n) FROM t", "INSERT INTO t VALUES (0)",
		"CREATE TABLE e (k int) WITH (append_only, retention = '1 second')")
	nodetest.Exec(t, reader, fixture.ReadsLatest, "SET statement_timeout = '20s'", "TABLE small")
	hold := filepath.Join(follower.Data, holdName)
	fixture.MustSucceed(t, os.WriteFile(hold, nil, 0o600))
	defer func() { _ = os.Remove(hold) }()
	nodetest.Exec(t, writer, "CREATE MATERIALIZED VIEW ever AS SELECT count(*) FROM e", "INSERT INTO e VALUES (1), (2)")
	for n := 1; n <= 25; n++ {
		time.Sleep(200 * time.Millisecond)
		nodetest.Exec(t, writer, fmt.Sprintf("INSERT INTO t VALUES (%d)", n))
		nodetest.Expect(t, reader, "TABLE small", fmt.Sprint(n))
	}
	fixture.MustSucceed(t, os.Remove(hold))
	nodetest.Eventually(t, reader, "SELECT (SELECT count(*) FROM e), count FROM ever", "0|2")
}
