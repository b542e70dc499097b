package studio_test

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// browserScript returns a function that runs a script with the path of Chromium and the given arguments.
func browserScript(t *testing.T, name string) func(args ...string) {
	if testing.Short() {
		t.Skip("starts a browser")
	}
	chromium := testenv.Chromium(t)
	node, modules := testenv.NodeModules(t, testenv.Playwright...)
	script, err := filepath.Abs(name)
	if err != nil {
		t.Fatal(err)
	}
	return func(args ...string) {
		cmd := exec.CommandContext(t.Context(), node, append([]string{script, chromium}, args...)...)
		cmd.Dir = modules
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("the browser: %v\n%s", err, out)
		}
	}
}

// TestClusterPage watches two failures in Chromium: testdata/cluster.mjs.
func TestClusterPage(t *testing.T) {
	script := browserScript(t, "testdata/cluster.mjs")
	single, c := nodetest.Start(t), nodetest.StartCluster(t, nodetest.ClusterOptions{})
	leader, follower := c.Members[0], c.Members[2]
	script("http://"+single.HTTP, "http://"+follower.HTTP, strconv.Itoa(follower.Pid()), strconv.Itoa(leader.Pid()))
}
