package studio_test

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// TestClusterPage watches two failures in Chromium: testdata/cluster.mjs.
func TestClusterPage(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a browser")
	}
	chromium := testenv.Chromium(t)
	node, modules := testenv.NodeModules(t, testenv.Playwright...)
	script, err := filepath.Abs("testdata/cluster.mjs")
	if err != nil {
		t.Fatal(err)
	}
	single, c := nodetest.Start(t), nodetest.StartCluster(t, nodetest.ClusterOptions{})
	leader, follower := c.Members[0], c.Members[2]
	cmd := exec.CommandContext(t.Context(), node, script, chromium, "http://"+single.HTTP, "http://"+follower.HTTP, strconv.Itoa(follower.Pid()), strconv.Itoa(leader.Pid()))
	cmd.Dir = modules
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("the browser: %v\n%s", err, out)
	}
}
