package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A member that computed the view again would count the late events. In the second round the view is replaced before the member can ask.
func TestMemberTakesAFinalViewFromTheOthers(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	nodetest.Exec(t, cluster.Connect(t), eventsTable, "CREATE "+closedView, eventAt(1), eventAt(5), eventAt(1))
	for round, m := range cluster.Others(cluster.Leader(t)) {
		awaitSound(t, cluster)
		m.Stop(t)
		files, _ := filepath.Glob(filepath.Join(m.Data, "circuits/*/*.circuit"))
		if len(files) != 1 {
			t.Fatalf("the checkpoint has %q", files)
		}
		fixture.MustSucceed(t, os.Remove(files[0]))
		c := cluster.Connect(t)
		nodetest.Exec(t, c, eventAt(10+10*round), eventAt(15+10*round), eventAt(10+10*round))
		if round == 1 {
			nodetest.Exec(t, c, "CREATE OR REPLACE "+closedView+" HAVING count(*) > 0")
		}
		m.Start(t)
		nodetest.Until(t, "the repair", func() bool { return strings.Contains(m.Messages(), "replaced the damaged data") })
		awaitSound(t, cluster)
		nodetest.Expect(t, m.Connect(t), "SELECT count(*), max(count) FROM closed", fmt.Sprintf("%d|1", 3+2*round))
	}
}
