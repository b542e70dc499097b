package bus_test

import (
	"bufio"
	"io"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestChangesThroughCopy(t *testing.T) {
	s := nodetest.Start(t)
	c, follower := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, g text)", "INSERT INTO t VALUES (1, 'a')", "CREATE MATERIALIZED VIEW v AS SELECT g, count(*) n FROM t GROUP BY g")
	r, w := io.Pipe()
	go func() {
		_, err := follower.PgConn().CopyTo(t.Context(), w, "COPY (SELECT * FROM changes('v', snapshot => true)) TO STDOUT")
		w.CloseWithError(err)
	}()
	lines := bufio.NewScanner(r)
	var tokens []string
	for _, step := range [][2]string{{"SELECT 1", "snapshot\ta\t1\t\\N"}, {"INSERT INTO t VALUES (2, 'a')", "update\ta\t2\t" + `{"g":"a","n":1}`}, {"DELETE FROM t", "delete\ta\t2\t\\N"}} {
		nodetest.Exec(t, c, step[0])
		lines.Scan()
		token, got, _ := strings.Cut(lines.Text(), "\t")
		if tokens = append(tokens, token); got != step[1] {
			t.Fatalf("after %s: %q, %v", step[0], got, lines.Err())
		}
	}
	if _, err := c.Exec(t.Context(), "SELECT pg_cancel_backend($1)", follower.PgConn().PID()); err != nil {
		t.Fatal(err)
	}
	if lines.Scan() || !strings.Contains(lines.Err().Error(), "57014") {
		t.Fatalf("after the cancel: %q, %v", lines.Text(), lines.Err())
	}
	s.Stop(t)
	var ops string
	err := nodetest.StartOn(t, s.Data).Connect(t).QueryRow(t.Context(), "SELECT string_agg(_op, ' ') FROM changes('v', since => $1, follow => false)", tokens[0]).Scan(&ops)
	if err != nil || ops != "update delete" {
		t.Errorf("since the first token, after a restart: %q, %v", ops, err)
	}
}

func TestChangesThroughCursor(t *testing.T) {
	s := nodetest.Start(t)
	c, follower := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (x int)", "INSERT INTO t VALUES (9)", "CREATE ROLE reader", "GRANT SELECT ON t TO reader")
	const declare = "ROLLBACK; BEGIN; DECLARE c CURSOR FOR SELECT _op, x FROM changes('t') WHERE x > 0"
	nodetest.Exec(t, follower, "SET ROLE reader", declare)
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)", "UPDATE t SET x = 2 WHERE x = 1", "DELETE FROM t WHERE x = 2", "INSERT INTO t VALUES (0)")
	nodetest.Expect(t, follower, "FETCH c", "insert|1")
	nodetest.Expect(t, follower, "FETCH 100 c", "update|2\ndelete|2")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (3)", "INSERT INTO t VALUES (4)")
	nodetest.Expect(t, follower, "FETCH ALL c", "insert|3\ninsert|4")
	nodetest.Exec(t, follower, declare)
	nodetest.Refused(t, follower, "SET LOCAL statement_timeout = 50; FETCH c", "57014")
	for _, end := range [][2]string{{"ALTER TABLE t ADD y int", "55000"}, {"REVOKE SELECT ON t FROM reader", "42501"}} {
		nodetest.Exec(t, follower, declare)
		nodetest.Exec(t, c, end[0], "INSERT INTO t VALUES (5)")
		nodetest.Refused(t, follower, "FETCH c", end[1])
	}
}

func TestChangesRefused(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (x int, y int)", "CREATE VIEW plain AS SELECT 1", "CREATE ROLE reader", "GRANT SELECT (x) ON t TO reader",
		"CREATE TABLE guarded (x int)", "GRANT SELECT ON guarded TO reader", "ALTER TABLE guarded ENABLE ROW LEVEL SECURITY", "SET statement_timeout = '20s'")
	for statement, state := range map[string]string{
		"SELECT * FROM changes('none')":                                                   "42P01",
		"SELECT * FROM changes('plain')":                                                  "42809",
		"SELECT * FROM changes()":                                                         "22023",
		"SELECT * FROM changes('t', since => 'x')":                                        "22023",
		"SELECT * FROM changes('t', '1/999999')":                                          "22023",
		"SELECT * FROM changes('t', until => '1/1')":                                      "42883",
		"SELECT _rowid FROM changes('t')":                                                 "42703",
		"SELECT count(*) FROM changes('t')":                                               "0A000",
		"SELECT * FROM changes('t') ORDER BY x LIMIT 1":                                   "0A000",
		"INSERT INTO t SELECT x FROM changes('t')":                                        "0A000",
		"DECLARE c CURSOR WITH HOLD FOR SELECT * FROM changes('t')":                       "0A000",
		"CREATE MATERIALIZED VIEW v AS SELECT x FROM changes('t')":                        "0A000",
		"WITH c AS (SELECT * FROM changes('t')) SELECT * FROM c":                          "0A000",
		"CREATE POLICY p ON t USING (EXISTS (SELECT FROM changes('t', follow => false)))": "0A000",
		"SELECT 1 IN (SELECT x FROM changes('t'))":                                        "0A000",
		"SET LOCAL ROLE reader; SELECT x FROM changes('t')":                               "42501",
		"SET LOCAL ROLE reader; SELECT * FROM changes('guarded')":                         "42501",
	} {
		nodetest.Refused(t, c, statement, state)
	}
}

func TestEmptySnapshotHasAToken(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (n int PRIMARY KEY)", "CREATE TABLE e (n int NOT NULL) WITH (append_only)", "CREATE MATERIALIZED VIEW v AS SELECT n + 0 AS n FROM t")
	tokens := map[string]string{}
	for _, name := range []string{"t", "e", "v"} {
		snapshot := "FROM changes('" + name + "', snapshot => true, follow => false)"
		nodetest.Expect(t, c, "SELECT _op, n IS NULL "+snapshot, "empty|t")
		tokens[name] = nodetest.Text(t, c, "SELECT _token "+snapshot)
	}
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)", "INSERT INTO e VALUES (1)")
	for name, token := range tokens {
		nodetest.Expect(t, c, "SELECT _op, n FROM changes('"+name+"', since => '"+token+"', follow => false)", "insert|1")
		nodetest.Expect(t, c, "SELECT _op FROM changes('"+name+"', snapshot => true, follow => false)", "snapshot")
	}
}
