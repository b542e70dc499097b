package session_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// randomWrite changes rows of t. next is above every id so far.
func randomWrite(r *rand.Rand, next *int) string {
	from := r.IntN(*next)
	some := fmt.Sprintf("id BETWEEN %d AND %d", from, from+[]int{0, 5, 60}[r.IntN(3)])
	switch r.IntN(9) {
	case 0, 1:
		*next += 1 + r.IntN(80)
		return fmt.Sprintf("INSERT INTO t SELECT g, nullif(g %% 11, 3), g, g %% 7 FROM generate_series(%d, %d) g ON CONFLICT DO NOTHING", max(from, *next-150), *next)
	case 2:
		return "DELETE FROM t WHERE " + some
	case 3:
		return fmt.Sprintf("UPDATE t SET k = k + 1 WHERE k >= %d", 6+r.IntN(9))
	case 4:
		return "UPDATE t SET u = -u WHERE " + some
	case 5:
		return fmt.Sprintf("UPDATE t SET p = %d WHERE %s", r.IntN(7), some)
	case 6:
		return fmt.Sprintf("UPDATE p SET id = id + 100 WHERE id %% 100 = %[1]d; UPDATE p SET id = %[1]d WHERE id %% 100 = %[1]d", r.IntN(7))
	}
	return fmt.Sprintf("UPDATE t SET k = nullif((id + %d) %% 11, 3) WHERE %s", r.IntN(11), some)
}

func randomOrderedRead(r *rand.Rand, next int) string {
	id, k := r.IntN(next), r.IntN(11)
	q := oneOf(r, "true ORDER BY id#", fmt.Sprint("id > ", id, " ORDER BY id#"), fmt.Sprint("id <= ", id, " ORDER BY id#"),
		fmt.Sprint("k = ", k, " ORDER BY id#"), fmt.Sprint("k >= ", k, " ORDER BY k#, id#"), fmt.Sprint("k = ", k, " AND id < ", id, " ORDER BY k#, id#"),
		fmt.Sprint("u < ", id, " ORDER BY u#"), fmt.Sprint("p = 2 AND -id > ", -id, " ORDER BY -id#"), fmt.Sprint("p = ", k%7, " ORDER BY id#"))
	return "SELECT id, k, u, p FROM t WHERE " + strings.ReplaceAll(q, "#", oneOf(r, "", " DESC")) + oneOf(r, " LIMIT 1", " LIMIT 20", "")
}

// Reads by key and by index give PostgreSQL's rows after a transaction's own writes: in memory, on disk and partly on disk, with savepoints,
// cursors and indexes that the transaction creates.
func TestOrderedReadsOfOwnWrites(t *testing.T) {
	postgres, err := pgx.Connect(t.Context(), testenv.Postgres(t, "jit=off"))
	if err != nil {
		t.Fatal(err)
	}
	defer postgres.Close(t.Context())
	conns := []*pgx.Conn{postgres}
	for _, spill := range []limit.Bytes{0, 40_000} {
		conns = append(conns, nodetest.StartWith(t, node.Config{Data: t.TempDir(), Spill: node.Spill{Transaction: spill}}).Connect(t))
	}
	var history []string // of the transaction
	run := func(statements ...string) {
		history = append(history, statements...)
		for _, c := range conns {
			nodetest.Exec(t, c, statements...)
		}
	}
	compare := func(q string) {
		want := nodetest.Text(t, postgres, q)
		for i, c := range conns[1:] {
			if got := nodetest.Text(t, c, q); got != want {
				t.Fatalf("server %d: %s;\n%s\n%.500s\nwant\n%.500s", i, strings.Join(history, ";\n"), q, got, want)
			}
		}
	}
	run("SET miracledb.route = 'row'", "CREATE TABLE p (id int PRIMARY KEY)", "INSERT INTO p SELECT generate_series(0, 6)",
		"CREATE TABLE t (id int PRIMARY KEY, k int, u int UNIQUE, p int REFERENCES p ON UPDATE CASCADE)",
		"CREATE INDEX ON t (k, id)", "CREATE INDEX ON t ((-id)) WHERE p = 2", "INSERT INTO t SELECT g, g % 11, g, g % 7 FROM generate_series(1, 300, 2) g")
	next := 300
	for seed := range testenv.Repeats(3, 3, 8) {
		r := rand.New(rand.NewPCG(seed, 0))
		history = nil
		run("BEGIN", "SAVEPOINT s")
		for step := range 30 {
			switch r.IntN(12) {
			case 0:
				run("SAVEPOINT s")
			case 1:
				run("ROLLBACK TO s")
			case 2:
				run("DECLARE c CURSOR FOR " + randomOrderedRead(r, next))
				compare(oneOf(r, "FETCH 2 c", "SELECT 1"))
				run(randomWrite(r, &next))
				compare(randomOrderedRead(r, next))
				compare("FETCH ALL c")
				run("CLOSE c")
			case 3:
				if step%2 == 0 {
					run("DROP INDEX IF EXISTS later", "CREATE INDEX later ON t "+oneOf(r, "(p, id)", "(k, id) WHERE p = 2", "(u)"))
				}
			default:
				run(randomWrite(r, &next))
			}
			compare(randomOrderedRead(r, next))
			compare(randomOrderedRead(r, next))
		}
		compare("SELECT count(*), sum(id * k), sum(u) FROM t")
		run(oneOf(r, "COMMIT", "ROLLBACK"))
	}
}

// A small statement after many writes checks a deferrable constraint against the transaction's rows and the stored ones.
func TestDeferrableUniqueAfterOwnWrites(t *testing.T) {
	for _, spill := range []limit.Bytes{0, 4000} {
		c := nodetest.StartWith(t, node.Config{Spill: node.Spill{Transaction: spill}}).Connect(t)
		nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE DEFERRABLE)", "INSERT INTO t VALUES (0, 0)",
			"BEGIN", "INSERT INTO t SELECT g, g FROM generate_series(1, 200) g", "UPDATE t SET u = 3 - u WHERE id IN (1, 2)",
			"UPDATE t SET u = NULL WHERE id IN (7, 8)", "INSERT INTO t VALUES (300, 7)", "SAVEPOINT s")
		for _, statement := range []string{"UPDATE t SET u = 1 WHERE id = 150", "INSERT INTO t VALUES (301, 0)", "INSERT INTO t VALUES (301, 8), (302, 8)"} {
			nodetest.Refused(t, c, statement, "23505")
			nodetest.Exec(t, c, "ROLLBACK TO s")
		}
		nodetest.Exec(t, c, "UPDATE t SET u = 8 WHERE id = 150", "COMMIT")
		nodetest.Expect(t, c, "SELECT count(*), count(DISTINCT u) FROM t", "202|200")
	}
}
