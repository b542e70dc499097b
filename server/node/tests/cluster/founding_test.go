package cluster_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestFirstStartNamesTheViewsThatWouldStop(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	alone := nodetest.StartProcess(t, data)
	nodetest.Exec(t, alone.Connect(t), "CREATE TABLE t AS SELECT 1 AS n", "CREATE MATERIALIZED VIEW steady AS TABLE t",
		"CREATE MATERIALIZED VIEW dice AS SELECT n, random() FROM t", "CREATE VIEW plain AS SELECT n, gen_random_uuid() FROM t", "CREATE MATERIALIZED VIEW ids AS TABLE plain")
	alone.Kill()
	refusal := fmt.Sprint(fixture.OpenAndClose(node.Config{Data: data, ClusterAddress: testenv.FreeAddress(t)}))
	if wantParts(t, refusal, "public.dice", "public.ids", "gen_random_uuid"); strings.Contains(refusal, "steady") {
		t.Error(refusal)
	}
	alone = nodetest.StartProcess(t, data)
	nodetest.Exec(t, alone.Connect(t), "TABLE dice", "DROP MATERIALIZED VIEW dice, ids")
	alone.Kill()
	fixture.MustSucceed(t, fixture.OpenAndClose(node.Config{Data: data, ClusterAddress: testenv.FreeAddress(t)}))
}

// The first member has no --join, and the second names only the first.
func TestAllMembersMove(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	nodetest.Exec(t, cluster.Connect(t), "CREATE TABLE t AS SELECT 1 AS n")
	cluster.Move(t)
	nodetest.Expect(t, cluster.Connect(t), "UPDATE t SET n = n + 1 RETURNING n", "2")
}
