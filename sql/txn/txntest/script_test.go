package txntest_test

import (
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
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
