package session_test

import (
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The refusal under temp_file_limit = 0 proves that the rows go to disk, and connectTight that their files are closed.
func TestLargeReturningGoesToDisk(t *testing.T) {
	c := connectTight(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)")
	const wide = " RETURNING id, repeat(id::text, 20000)"
	for _, statement := range []string{"INSERT INTO t SELECT generate_series(100, 999)", "UPDATE t SET id = id", "DELETE FROM t"} {
		nodetest.Exec(t, c, "SET temp_file_limit = 0")
		nodetest.Refused(t, c, statement+wide, "53400")
		nodetest.Exec(t, c, "RESET temp_file_limit")
		nodetest.Refused(t, c, statement+wide+", 1 / (id - 999)", "22012")
		rows, err := c.Query(t.Context(), statement+wide)
		if err != nil {
			t.Fatal(err)
		}
		next := 100
		for ; rows.Next(); next++ {
			var id int
			var text string
			if err := rows.Scan(&id, &text); err != nil || id != next || len(text) != 60000 {
				t.Fatalf("%s: row %d has the id %d and %d bytes: %v", statement, next, id, len(text), err)
			}
		}
		if rows.Err() != nil || next != 1000 {
			t.Fatalf("%s: the rows end before %d: %v", statement, next, rows.Err())
		}
	}
}

func TestReturningInWithIsBounded(t *testing.T) {
	c := nodetest.StartWith(t, node.Config{Data: t.TempDir(), Memory: 256 * limit.MiB}).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)")
	nodetest.Refused(t, c, "WITH x AS (INSERT INTO t SELECT generate_series(100, 999) RETURNING repeat(id::text, 40000) r) SELECT count(r) FROM x", "53200")
	nodetest.Expect(t, c, "WITH x AS (INSERT INTO t SELECT generate_series(100, 999) RETURNING repeat(id::text, 400) r) SELECT count(r) FROM x", "900")
}
