package modes_test

import (
	"context"
	"net/http"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// holdsViews lets no view load its state or take a step while the file that holdFile names exists.
var holdsViews = nodetest.NewVariant("holds views", func(c *node.Config) {
	c.RecoveryPatience = time.Millisecond
	c.BeforeStep = func(ctx context.Context, id delta.RelationID) {
		for {
			_, err := os.Stat(holdFile(c.Data, strconv.Itoa(int(id))))
			if err != nil || !clock.Sleep(ctx, 10*time.Millisecond) {
				return
			}
		}
	}
})

func holdFile(data, view string) string { return data + ".hold-" + view }

// holdView holds a view on some members, until the returned function is called.
func holdView(t *testing.T, id string, members ...*nodetest.Member) (release func()) {
	for _, m := range members {
		fixture.MustSucceed(t, os.WriteFile(holdFile(m.Data, id), nil, 0o600))
	}
	return func() {
		for _, m := range members {
			fixture.MustSucceed(t, os.Remove(holdFile(m.Data, id)))
		}
	}
}

// createViews creates two views over ten events, and returns the id of the view slow.
func createViews(t *testing.T, c *pgx.Conn, sharding string) string {
	nodetest.Exec(t, c, "CREATE TABLE e (k int) WITH (append_only"+sharding+")",
		"CREATE MATERIALIZED VIEW slow AS SELECT k, count(*) AS n FROM e GROUP BY k",
		"CREATE MATERIALIZED VIEW quick AS SELECT k, sum(k) AS n FROM e GROUP BY k",
		"INSERT INTO e SELECT generate_series(1, 10)")
	return nodetest.Text(t, c, "SELECT 'slow'::regclass::oid")
}

// expectSum waits until each member answers queries, and reads a view there.
func expectSum(t *testing.T, view string, want int, members ...*nodetest.Member) {
	t.Helper()
	for _, m := range members {
		var c *pgx.Conn
		nodetest.Until(t, "a connection to the "+m.String(), func() bool {
			c, _ = pgx.Connect(t.Context(), m.DSN())
			return c != nil
		})
		nodetest.Exec(t, c, fixture.ReadsLatest)
		nodetest.Until(t, "all shards to answer", func() bool {
			_, err := c.Exec(t.Context(), "TABLE e")
			return err == nil
		})
		nodetest.Expect(t, c, "SELECT sum(n) FROM "+view, strconv.Itoa(want))
		fixture.MustSucceed(t, c.Close(t.Context()))
	}
}

func isReady(t *testing.T, m *nodetest.Member) bool {
	response, err := http.Get("http://" + m.HTTP + "/readyz")
	fixture.MustSucceed(t, err)
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

func TestRestartedClusterServesBeforeItsSlowView(t *testing.T) {
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Variant: holdsViews})
	leader := cluster.Leader(t)
	members := append(cluster.Others(leader), leader)
	restartBehindView(t, members, "", func() *nodetest.Member { return cluster.Leader(t) })
}

func startHeldShards(t *testing.T, shards ...string) *nodetest.Sharded {
	cluster := nodetest.NewSharded(t, kafkatest.Borrow(t))
	cluster.Variant = holdsViews
	for _, shard := range shards {
		cluster.Add(t, shard)
	}
	cluster.Await(t)
	return cluster
}

func TestRestartedShardsServeBeforeTheirSlowView(t *testing.T) {
	cluster := startHeldShards(t, "1/2", "2/2")
	restartBehindView(t, cluster.Nodes, ", shard_key = 'k'", func() *nodetest.Member { return cluster.Writer(t) })
}

func TestQueriesAvoidAReplicaThatLoadsItsState(t *testing.T) {
	cluster := startHeldShards(t, "1/2", "2/2", "2/2")
	coordinator, loading := cluster.Nodes[0], cluster.Nodes[2]
	id := createViews(t, cluster.Connect(t), ", shard_key = 'k', partitions = 4")
	expectSum(t, "slow", 10, cluster.Nodes...)
	loading.Stop(t)
	cluster.Await(t)
	defer holdView(t, id, loading)()
	loading.Start(t)
	expectSum(t, "quick", 55, loading)
	nodetest.Until(t, "the coordinator to know the replica", func() bool {
		return slices.ContainsFunc(coordinator.Status().Members, func(m httpapi.ClusterMember) bool { return m.Role == "joining" })
	})
	c := coordinator.Connect(t)
	nodetest.Exec(t, c, "SET statement_timeout = '20s'")
	for range 30 {
		nodetest.Expect(t, c, "SELECT sum(n) FROM slow", "10")
	}
}

// restartBehindView restarts all members twice while one view cannot load its state: after a shutdown, and after a kill.
func restartBehindView(t *testing.T, members []*nodetest.Member, sharding string, awaitWriter func() *nodetest.Member) {
	id := createViews(t, awaitWriter().Connect(t), sharding)
	expectSum(t, "slow", 10, members...)
	for round, end := range []func(*nodetest.Member){
		func(m *nodetest.Member) { m.Stop(t) },
		func(m *nodetest.Member) { m.Kill() },
	} {
		for _, m := range members {
			end(m)
		}
		release := holdView(t, id, members...)
		for _, m := range members {
			m.Start(t)
		}
		writer := awaitWriter()
		c := writer.Connect(t)
		nodetest.Exec(t, c, "INSERT INTO e SELECT generate_series(1, 10)")
		expectSum(t, "quick", 55*(round+2), members...)
		nodetest.Eventually(t, c, "SELECT name FROM miracledb_views WHERE state <> 'live'", "slow")
		for _, m := range members {
			if ready := isReady(t, m); ready != (m == writer) {
				t.Errorf("the %v is ready: %v, and the writer is the %v", m, ready, writer)
			}
		}
		release()
		for _, m := range members {
			m.Await(t)
		}
		expectSum(t, "slow", 10*(round+2), members...)
	}
}
