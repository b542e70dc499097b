package runner_test

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

const insertBeyondMemory = "INSERT INTO u SELECT i, 10000 + i || repeat('x', 4000) FROM generate_series(1, 5000) i"

// The rows that each query computes together take, with their copies, more than the views' whole memory.
func TestWholeComputationsOutgrowMemory(t *testing.T) {
	testenv.OnlyInConformance(t)
	for name, query := range map[string]string{
		"partition":  "SELECT id, md5(wide || ntile(3) OVER (ORDER BY id)) AS x FROM u",
		"peers":      "SELECT id, md5(wide || sum(id) OVER (ORDER BY id > 5)) AS x FROM u",
		"fold":       "SELECT count(*) AS id, mode() WITHIN GROUP (ORDER BY wide) AS x FROM u",
		"recomputed": "SELECT row_number() OVER (ORDER BY id) AS id, repeat(wide, 3) AS x FROM u WHERE random() < 2",
	} {
		t.Run(name, func(t *testing.T) {
			config := node.Config{Data: filepath.Join(t.TempDir(), "data"), Memory: small}
			s := nodetest.StartWith(t, config)
			check := func(statements ...string) {
				const digest = "SELECT count(*), md5(string_agg(md5(id || x), '' ORDER BY id)) FROM "
				c := s.Connect(t)
				nodetest.Exec(t, c, statements...)
				answers(t, c, digest+"v", nodetest.Text(t, c, digest+"("+query+") q"))
			}
			check("CREATE TABLE u (id int PRIMARY KEY, wide text)", "CREATE MATERIALIZED VIEW v AS "+query, insertBeyondMemory)
			s.Stop(t)
			s = nodetest.StartWith(t, config)
			check("DELETE FROM u WHERE id = 4900")
		})
	}
}

func TestDropEndsAWaitForTemporarySpace(t *testing.T) {
	for name, query := range map[string]string{
		"rows":   "SELECT id, generate_series(1, id / 1000 * 10) || repeat('x', 1000) FROM t",
		"faults": "SELECT (id || repeat('x', 1000) || n)::int FROM t, generate_series(1, id / 1000 * 10) n",
	} {
		t.Run(name, func(t *testing.T) { dropOnAFullDisk(t, query) })
	}
}

func dropOnAFullDisk(t *testing.T, query string) {
	refused := make(chan struct{})
	noteRefusal := sync.OnceFunc(func() { close(refused) })
	disk := vfs.WithErrors(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpCreate || !strings.HasSuffix(filepath.Dir(op.Path), "spill") {
			return nil
		}
		noteRefusal()
		return syscall.ENOSPC
	}))
	s := nodetest.StartWith(t, node.Config{Data: filepath.Join(t.TempDir(), "data"), Host: node.Host{FS: disk}, Memory: small})
	c := beside(t, s)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW bad AS "+query, "INSERT INTO t SELECT i, 0, 0 FROM generate_series(1000, 2999) i")
	<-refused
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW bad")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.Runner.Checkpoint(ctx); err != nil {
		t.Errorf("a checkpoint after the DROP: %v", err)
	}
	equals(t, c, "good", sums)
}

// The stored rows are narrow, but a view gets each with the default.
func TestViewOverAWideDefault(t *testing.T) {
	c := nodetest.StartWith(t, node.Config{Memory: small}).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE u (id int PRIMARY KEY)", "INSERT INTO u SELECT generate_series(1, 5000)",
		"ALTER TABLE u ADD wide text DEFAULT '"+strings.Repeat("x", 20_000)+"'", "CREATE MATERIALIZED VIEW v AS SELECT id, md5(wide) FROM u",
		"DELETE FROM u WHERE id > 2")
	answers(t, c, "SELECT count(*) FROM v", "2")
}
