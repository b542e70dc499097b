package session_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A statement that shares the plan of its shape has the result that it has with a comment, which makes it be planned by itself.
func TestShapesChangeNoResult(t *testing.T) {
	s := nodetest.Start(t)
	shaped, plain := s.Connect(t), s.Connect(t)
	for i, c := range []*pgx.Conn{shaped, plain} {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE SCHEMA s%d; SET search_path = s%[1]d", i), "CREATE VIEW one AS SELECT 1 AS id",
			"CREATE TABLE t (id bigint PRIMARY KEY, a int CHECK (a <> 3), s smallint, n numeric(3,1), x text)", "CREATE VIEW v AS SELECT a AS id, id AS a FROM t")
	}
	statements := []string{"INSERT INTO t VALUES (?, ?, ?, ?, ?) RETURNING *", "INSERT INTO t (id, a) VALUES (?,?);  ", "INSERT INTO t VALUES (?, ?, ?)", "SELECT * FROM t WHERE id = ?",
		"  SELECT a, x FROM t WHERE id=? AND a = ?", "UPDATE t SET a = a + ? WHERE id = ? RETURNING a", "UPDATE t SET a = a - ? WHERE id = ?", "UPDATE t SET a = a +? WHERE id = ?",
		"UPDATE t SET s = ? WHERE id = ?", "UPDATE t SET id = ? WHERE id = ?", "DELETE FROM t WHERE id = ? RETURNING *", "SELECT a FROM t WHERE x = ?", "SELECT nope FROM t WHERE id = ?",
		"SELECT id, a FROM t WHERE id = ? ORDER BY ?", "SELECT id FROM v WHERE id = ?", "SELECT id FROM one WHERE id = ?", "SELECT a FROM t WHERE id = ?and a = ?", "BEGIN", "END", "ROLLBACK",
		"ALTER TABLE t ALTER a TYPE bigint", "ALTER TABLE t ALTER a TYPE int", "SELECT * FROM t ORDER BY id"}
	values := strings.Fields("1 1 2 2 3 4 -1 -2 0 007 40000 999999999 -999999999 2147483648 1.5")
	answer := func(c *pgx.Conn, text string) string {
		results, err := c.PgConn().Exec(t.Context(), text).ReadAll()
		out := fmt.Sprint(err)
		for _, r := range results {
			out += fmt.Sprintf(" %s %q", r.CommandTag, r.Rows)
			for _, f := range r.FieldDescriptions {
				out += fmt.Sprint(" ", f.Name, f.DataTypeOID)
			}
		}
		return out
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 800 {
		text := statements[random.IntN(len(statements))]
		for strings.Contains(text, "?") {
			text = strings.Replace(text, "?", values[random.IntN(len(values))], 1)
		}
		if strings.HasPrefix(text, "ALTER") { // two open transactions cannot both change the catalog
			answer(shaped, "END")
			answer(plain, "END")
		}
		if got, want := answer(shaped, text), answer(plain, text+" /**/"); got != want {
			t.Fatalf("%s\n got %s\nwant %s", text, got, want)
		}
	}
	nodetest.Exec(t, shaped, "ROLLBACK", "DELETE FROM t", "INSERT INTO t VALUES (77, 5)")
	nodetest.Exec(t, plain, "ROLLBACK")
	answer(shaped, "SELECT a FROM t WHERE id = 1")
	if _, err := shaped.Prepare(t.Context(), "named", "SELECT a FROM t WHERE id = 77"); err != nil {
		t.Fatal(err)
	}
	nodetest.Expect(t, shaped, "EXECUTE named", "5")
	answer(shaped, "SELECT a FROM t WHERE id = 12345")
	nodetest.Eventually(t, plain, fmt.Sprint("SELECT query FROM pg_stat_activity WHERE pid = ", shaped.PgConn().PID()), "SELECT a FROM t WHERE id = 12345")
}
