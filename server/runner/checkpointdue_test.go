package runner_test

import (
	"context"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
)

// A restart would repeat the step, although it has only one record.
func TestSlowStepCausesCheckpoint(t *testing.T) {
	t.Parallel()
	var delay atomic.Int64
	s := nodetest.StartWith(t, node.Config{Data: t.TempDir(), Spill: node.Spill{CheckpointInterval: time.Hour},
		BeforeStep: func(ctx context.Context, _ delta.RelationID) { clock.Sleep(ctx, time.Duration(delay.Swap(0))) }})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t")
	saveCheckpoint(t, s)
	saved, err := checkpoint.FindPosition(vfs.Default, filepath.Join(s.Data, "circuits"))
	if err != nil {
		t.Fatal(err)
	}
	delay.Store(int64(2 * time.Second))
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	nodetest.Until(t, "the next checkpoint", func() bool {
		newest, err := checkpoint.FindPosition(vfs.Default, filepath.Join(s.Data, "circuits"))
		return err == nil && saved.Less(newest)
	})
}
