package runner_test

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/server/runner/tick"
)

// The view's state is the only record of the expired events. A stop ends its wait for disk space, which must not count as its failure.
func TestStopWhileStateWaitsForTheDisk(t *testing.T) {
	var isFull atomic.Bool
	refused := make(chan struct{}, 1)
	disk := vfs.WithErrors(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		isOfStore := strings.Contains(op.Path, filepath.Join("circuits", tick.ScratchName)) && strings.Contains(op.Path, "MANIFEST")
		if !isFull.Load() || op.Kind != errorfs.OpCreate || !isOfStore {
			return nil
		}
		select {
		case refused <- struct{}{}:
		default:
		}
		return syscall.ENOSPC
	}))
	now := clock.NewManual(fixture.NextHour())
	config := node.Config{Data: filepath.Join(t.TempDir(), "data"), Host: node.Host{FS: disk}, Memory: node.LeastMemory}
	config.Log.Clock, config.Log.CleanInterval = now, 20*time.Millisecond
	s := nodetest.StartWith(t, config)
	s.ExemptFromReplay("total")
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE e (k text) WITH (append_only, retention = '10 s')",
		"CREATE MATERIALIZED VIEW total AS SELECT count(DISTINCT k) FROM e", "INSERT INTO e VALUES ('a'), ('b')", "TABLE total")
	saveCheckpoint(t, s)
	now.Advance(time.Minute)
	nodetest.Eventually(t, c, "SELECT count(*) FROM e", "0")
	saveCheckpoint(t, s)
	isFull.Store(true)
	nodetest.Exec(t, c, "INSERT INTO e SELECT "+wide("i")+" FROM generate_series(1, 50000) i")
	<-refused
	s.Stop(t)
	isFull.Store(false)
	s = nodetest.StartWith(t, config)
	s.ExemptFromReplay("total")
	answers(t, latest(t, s), "TABLE total", "50002")
}
