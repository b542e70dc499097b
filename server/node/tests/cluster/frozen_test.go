package cluster_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// The producer waits for a leader that hangs, whether or not another member takes over meanwhile.
func TestAFrozenLeaderIsNoSilence(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{1, 3} {
		t.Run(fmt.Sprint(voters), func(t *testing.T) {
			t.Parallel()
			cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: voters})
			const event = "INSERT INTO s VALUES (to_timestamp(0))"
			leader := cluster.Leader(t)
			nodetest.Exec(t, cluster.Connect(t), "CREATE TABLE s (ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s', idle_timeout = '6 s')",
				fmt.Sprintf(fixture.CreateFinal, "closed", "SELECT window_start, count(*) n FROM tumble(s, ts, '1 s') GROUP BY 1"), event)
			leader.Signal(syscall.SIGSTOP)
			time.Sleep(11 * time.Second)
			leader.Signal(syscall.SIGCONT)
			nodetest.Until(t, "the frozen member to learn its role", func() bool { return voters == 1 || cluster.Leader(t) != leader })
			c := cluster.Leader(t).ConnectToLeader(t)
			nodetest.Exec(t, c, event)
			nodetest.Eventually(t, c, "SELECT n FROM closed", "2")
		})
	}
}
