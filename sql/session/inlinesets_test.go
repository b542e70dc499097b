package session_test

import (
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql/txn/txntest"
)

func TestInlinedSets(t *testing.T) {
	const script = "testdata/inlinesets.txt"
	txntest.Play(t, nodetest.Start(t).DSN(), script)
	t.Run("PostgreSQL", func(t *testing.T) { txntest.Play(t, testenv.Postgres(t), script) })
}
