package runner_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A replay applies both inserts in one tick, so the view has no state between them.
func TestPastOfAViewWithinAReplayedTickIsRefused(t *testing.T) {
	config, earlier := node.Config{Data: filepath.Join(t.TempDir(), "data")}, t.TempDir()
	s := nodetest.StartWith(t, config)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t")
	s.Stop(t)
	copyFolder(t, config.Data, earlier, "circuits", "views")
	s = nodetest.StartWith(t, config)
	nodetest.Exec(t, s.Connect(t), "INSERT INTO t VALUES (1)")
	between := fmt.Sprintf("SET miracledb.as_of = '%v'", s.Log.End())
	time.Sleep(1100 * time.Millisecond)
	nodetest.Exec(t, s.Connect(t), "INSERT INTO t VALUES (2)")
	s.Stop(t)
	copyFolder(t, earlier, config.Data, "circuits", "views")
	c := latest(t, nodetest.StartWith(t, config))
	answers(t, c, "TABLE v", "2")
	answers(t, c, between+"; TABLE t", "1")
	fails(t, c, "TABLE v", "72000")
}

func TestSlowViewDelaysNoRevokeOnAnotherView(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{})
	c, reader := beside(t, s), s.Connect(t)
	createSlowView(t, c, "count(*)")
	nodetest.Exec(t, c, "CREATE ROLE ann", "GRANT SELECT ON good TO ann", readsIndependent)
	nodetest.Exec(t, reader, readsIndependent, "SET ROLE ann", "TABLE good")
	defer holdSlowView(t, c, "")()
	nodetest.Exec(t, c, "REVOKE SELECT ON good FROM ann", "COMMENT ON MATERIALIZED VIEW good IS 'private'")
	fails(t, reader, "TABLE good", "42501")
}
