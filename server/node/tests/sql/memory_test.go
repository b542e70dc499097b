package sql_test

import (
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestATextWhoseTreesCannotFitIsRefused(t *testing.T) {
	t.Parallel()
	c := nodetest.StartWith(t, node.Config{Memory: 256 * limit.MiB}).Connect(t)
	insert := func(rows int) string { return "INSERT INTO t VALUES " + strings.Repeat("('1'),", rows-1) + "('1')" }
	nodetest.Exec(t, c, "CREATE TABLE t (s text)", insert(20_000), "INSERT INTO t VALUES ('"+strings.Repeat("x", 4<<20)+"')")
	nodetest.Refused(t, c, insert(900_000), "53200")
	nodetest.Expect(t, c, "SELECT count(*) FROM t", "20001")
}

// This test measures the heap of the process, and so must not run beside others.
func TestIdleSessionsKeepNoLargeMessage(t *testing.T) {
	const sessions, size = 12, 8 << 20
	s, parameter := nodetest.Start(t), strings.Repeat("x", size)
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // The first only empties the pools.
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	for range sessions {
		result := s.Connect(t).PgConn().ExecParams(t.Context(), "SELECT length($1::text)", [][]byte{[]byte(parameter)}, nil, nil, nil).Read()
		if result.Err != nil || string(result.Rows[0][0]) != "8388608" {
			t.Fatal(result.Err, result.Rows)
		}
	}
	if kept := heap() - before; kept > sessions*size/2 {
		t.Errorf("%d idle sessions keep %v", sessions, limit.Bytes(kept))
	}
}

// Each of these commits needs a sixth of the memory for commits.
func TestCommitsThatTakeTurnsAllSucceed(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Memory: 256 * limit.MiB})
	c, sessions := s.Connect(t), make([]*pgx.Conn, 20)
	nodetest.Exec(t, c, "CREATE TABLE t (s text); CREATE MATERIALIZED VIEW total AS SELECT sum(length(s)) FROM t")
	for i := range sessions {
		sessions[i] = s.Connect(t)
		nodetest.Exec(t, sessions[i], "BEGIN", "INSERT INTO t SELECT repeat('x', 1000) FROM generate_series(1, 1000)")
	}
	var commits sync.WaitGroup
	for _, session := range sessions {
		commits.Go(func() {
			if _, err := session.Exec(t.Context(), "COMMIT"); err != nil {
				t.Error(err)
			}
		})
	}
	commits.Wait()
	nodetest.Expect(t, c, "TABLE total", "20000000")
}
