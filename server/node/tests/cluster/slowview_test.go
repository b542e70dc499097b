package cluster_test

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// allViewsAreSlow delays each step. The first view takes none while there is a file beside the member's directory.
var allViewsAreSlow = nodetest.NewVariant("all views are slow", func(c *node.Config) {
	var first atomic.Uint32
	c.BeforeStep = func(ctx context.Context, id delta.RelationID) {
		first.CompareAndSwap(0, uint32(id))
		for clock.Sleep(ctx, 150*time.Millisecond) && first.Load() == uint32(id) {
			if _, err := os.Stat(c.Data + ".held"); err != nil {
				return
			}
		}
	}
})

func TestStuckViewDelaysNoCutOfASlowView(t *testing.T) {
	t.Parallel()
	leader := nodetest.StartCluster(t, nodetest.ClusterOptions{Variant: allViewsAreSlow}).Leader(t)
	c := leader.ConnectToLeader(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int)", "CREATE MATERIALIZED VIEW stuck AS SELECT count(*) FROM t",
		"CREATE MATERIALIZED VIEW slow AS SELECT count(*) FROM t")
	subscriber := nodetest.Subscribe(t, leader.HTTP, "slow")
	fixture.MustSucceed(t, os.WriteFile(leader.Data+".held", nil, 0o600))
	defer os.Remove(leader.Data + ".held")
	// The writes never pause, so that the slow view is behind at every cut. The first 150 of them show the leader how slow it is.
	nodetest.Until(t, "the subscriber of the slow view", func() bool {
		nodetest.Exec(t, c, "INSERT INTO t DEFAULT VALUES")
		rows, _ := subscriber.Rows()
		count, _ := strconv.Atoi(strings.TrimFunc(rows, func(r rune) bool { return !unicode.IsDigit(r) }))
		return count > 150
	})
}

func TestSlowViewDelaysNoCutOfAnotherView(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Variant: nodetest.FirstViewIsSlow})
	leader := cluster.Leader(t)
	c, follower := leader.ConnectToLeader(t), cluster.Others(leader)[0]
	nodetest.Exec(t, c, "CREATE TABLE t (id serial PRIMARY KEY)", "CREATE MATERIALIZED VIEW slow AS SELECT count(*) AS n FROM t",
		"CREATE MATERIALIZED VIEW above AS SELECT -n AS n FROM slow", "CREATE MATERIALIZED VIEW quick AS SELECT count(*) AS n FROM t")
	subscriber := nodetest.Subscribe(t, leader.HTTP, "above")
	subscriber.Await(t, leader.HTTP)
	changesOf := func(view string) string {
		token := nodetest.Text(t, c, "SELECT max(_token) FROM changes('"+view+"', snapshot => true, follow => false)")
		return fmt.Sprintf("changes('%s', since => '%s', follow => false)", view, token)
	}
	quick, above := changesOf("quick"), changesOf("above")
	const states = "(SELECT count(DISTINCT n) FROM %s)"
	nodetest.Until(t, "the quick view to have more cuts", func() bool {
		for range 100 {
			nodetest.Exec(t, c, "INSERT INTO t DEFAULT VALUES")
			time.Sleep(30 * time.Millisecond)
		}
		return nodetest.Text(t, c, fmt.Sprintf("SELECT "+states+" > 10 + "+states, quick, above)) == "t"
	})
	history := "SELECT _op, n FROM " + above
	nodetest.Eventually(t, follower.Connect(t), history, nodetest.Text(t, c, history))
	for range 50 {
		nodetest.Exec(t, c, "INSERT INTO t DEFAULT VALUES")
		time.Sleep(30 * time.Millisecond)
	}
	leader.Kill()
	subscriber.MoveTo(follower.HTTP)
	nodetest.Eventually(t, cluster.Connect(t), "SELECT n + (SELECT count(*) FROM t) FROM above", "0")
	subscriber.Await(t, follower.HTTP)
	if _, snapshots := subscriber.Rows(); snapshots != 1 {
		t.Errorf("the subscriber has got %d snapshots", snapshots)
	}
}
