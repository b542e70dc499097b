package txntest_test

import (
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql/txn/txntest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

func TestScripts(t *testing.T) {
	files, _ := filepath.Glob("../testdata/*.txt")
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) { txntest.Play(t, nodetest.Start(t).DSN(), file) })
	}
}

// TestLargeTransactions runs scripts whose transactions go to disk after a few dozen rows.
func TestLargeTransactions(t *testing.T) {
	n := nodetest.StartWith(t, node.Config{Data: t.TempDir(), Spill: node.Spill{Transaction: 16 * limit.KiB}})
	txntest.Play(t, n.DSN(), "../testdata/large/spilled.txt")
}

// TestWriteBuffer expects the same answers from a buffer in memory, from one that is partly on disk, and from one that keeps nothing in memory.
func TestWriteBuffer(t *testing.T) {
	for _, size := range []limit.Bytes{64 * limit.MiB, limit.MiB, 16 * limit.KiB, 1} {
		t.Run(size.String(), func(t *testing.T) {
			n := nodetest.StartWith(t, node.Config{Data: t.TempDir(), Spill: node.Spill{Transaction: size, Tick: 2000}})
			txntest.Play(t, n.DSN(), "../testdata/large/buffer.txt")
		})
	}
}

// TestWriteBufferOnPostgres shows that those answers are PostgreSQL's.
func TestWriteBufferOnPostgres(t *testing.T) {
	txntest.Play(t, testenv.Postgres(t), "../testdata/large/buffer.txt")
}
