package access_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The memory of the engine's process does not grow with the width of the rows that a query returns.
func TestWideRowsWithinEngineMemory(t *testing.T) {
	const engineMiB, mostMiB = 24, 60
	// The rows repeat one value, so that the size of their files says nothing about their width.
	insert := func(rows, width int) string {
		return fmt.Sprintf("INSERT INTO t SELECT n, repeat('x', %d) FROM generate_series(1, %d) n", width, rows)
	}
	for name, c := range map[string]struct {
		statements []string
		rows       int
	}{
		"2 kB":               {[]string{insert(50_000, 2000)}, 50_000},
		"20 kB among narrow": {[]string{insert(5000, 20_000), insert(50_000, 1)}, 55_000},
		"a wide default":     {[]string{insert(6000, 1), "ALTER TABLE t ADD wide text DEFAULT repeat('x', 20000)"}, 6000},
	} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.StartWith(t, node.Config{Data: t.TempDir(), Memory: 128 * limit.MiB, EngineMemory: engineMiB * limit.MiB})
			s.ExemptFromReplay("t")
			conn := s.Connect(t)
			nodetest.Exec(t, conn, "CREATE TABLE t (id int, pad text) WITH (append_only)")
			nodetest.Exec(t, conn, c.statements...)
			nodetest.Expect(t, conn, "SELECT count(*) FROM t", fmt.Sprint(c.rows))
			if err := s.Columnar.Flush(); err != nil {
				t.Fatal(err)
			}
			nodetest.Exec(t, conn, "INSERT INTO t VALUES (0)", "SET miracledb.route = analytic")
			completed := s.Engine.Completed()
			nodetest.Expect(t, conn, "SELECT min(id) FROM t", "0")
			if s.Engine.Completed() == completed {
				t.Fatal("the engine does not read the narrow column")
			}
			before, grown, seen := anonymous(t, s.Engine.PID()), 0, 0
			rows, _ := conn.Query(t.Context(), "SELECT * FROM t WHERE id > 0")
			for ; rows.Next(); seen++ {
				if seen%500 == 0 {
					grown = max(grown, anonymous(t, s.Engine.PID())-before)
				}
			}
			t.Logf("the engine grew by %d MiB", grown)
			if rows.Err() != nil || seen != c.rows || grown > mostMiB {
				t.Errorf("%d of %d rows with %d MiB, of at most %d: %v", seen, c.rows, grown, mostMiB, rows.Err())
			}
		})
	}
}
