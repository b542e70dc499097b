package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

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
