package session_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// instant is a moment between two statements.
func instant(t *testing.T, c *pgx.Conn) string {
	t.Helper()
	return nodetest.Text(t, c, "SELECT pg_sleep(0.002)::text || clock_timestamp()")
}

// state is the SQLSTATE, message and detail that a statement ends with.
func state(t *testing.T, c *pgx.Conn, statement string) string {
	t.Helper()
	_, err := c.Exec(t.Context(), statement)
	var e *pgconn.PgError
	if !errors.As(err, &e) {
		t.Fatalf("%s: %v", statement, err)
	}
	return e.Code + " " + e.Message
}

// Every relation is read as it was at each moment, whatever has become of it since, and after a restart.
func TestPast(t *testing.T) {
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text)", "CREATE INDEX by_v ON t (v)", "CREATE TABLE log (n int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW sum AS SELECT v, count(*) n FROM t GROUP BY v", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM log")
	queries := []string{"SELECT * FROM t ORDER BY id", "SELECT id FROM t WHERE v = 'b' ORDER BY 1", "SELECT v FROM t WHERE id = 1", "SELECT * FROM log ORDER BY n",
		"SELECT * FROM sum ORDER BY v", "SELECT * FROM total", "SELECT t.id, sum.n FROM t JOIN sum USING (v) ORDER BY 1", "SELECT count(*) FROM t__rejected"}
	answer := func() string {
		var out []string
		for _, q := range queries {
			out = append(out, q+"\n"+nodetest.Text(t, c, q))
		}
		return strings.Join(out, "\n")
	}
	moments, answers := []string{}, []string{}
	for i, change := range []string{"SELECT 1", "INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'b')", "INSERT INTO log VALUES (1), (1), (2)", "UPDATE t SET v = 'b' WHERE id = 1",
		"DELETE FROM t WHERE id = 2", "INSERT INTO log SELECT generate_series(1, 5000)", "INSERT INTO t SELECT i, 'c' FROM generate_series(10, 20) i", "TRUNCATE t"} {
		nodetest.Exec(t, c, change)
		answers = append(answers, answer())
		moments = append(moments, instant(t, c))
		if i == 3 {
			nodetest.Exec(t, c, "ALTER TABLE t ADD COLUMN later int DEFAULT 7", "ALTER TABLE t DROP COLUMN later")
		}
	}
	check := func() {
		t.Helper()
		for i, at := range moments {
			nodetest.Exec(t, c, fmt.Sprintf("SET miracledb.as_of = '%s'", at))
			if got := answer(); got != answers[i] {
				t.Errorf("at moment %d\ngot  %.700s\nwant %.700s", i, got, answers[i])
			}
		}
		nodetest.Exec(t, c, "RESET miracledb.as_of")
		if got := answer(); got != answers[len(answers)-1] {
			t.Errorf("the present: %.700s", got)
		}
	}
	check()
	_ = c.Close(t.Context())
	s.Stop(t)
	s = nodetest.StartOn(t, dir)
	c = s.Connect(t)
	check()
}

func TestPastRefuses(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
	early := instant(t, c)
	nodetest.Exec(t, c, "CREATE TABLE young (id int PRIMARY KEY)")
	for _, q := range []struct{ at, statement, want string }{
		{early, "INSERT INTO t VALUES (2)", "25006 cannot execute INSERT in a read-only transaction"},
		{early, "SELECT * FROM t FOR UPDATE", "25006 cannot execute SELECT FOR UPDATE in a read-only transaction"},
		{early, "SELECT * FROM young", `42P01 relation "young" did not exist at ` + early},
		{"banana", "SELECT * FROM t", `22023 miracledb.as_of: "banana" is neither a time nor a position`},
		{"2999-01-01", "SELECT * FROM t", "22023 miracledb.as_of: 2999-01-01 is in the future"},
		{"1999-01-01", "SELECT * FROM t", `72000 the past is not kept as far back as miracledb.as_of = "1999-01-01"`},
	} {
		nodetest.Exec(t, c, fmt.Sprintf("SET miracledb.as_of = '%s'", q.at))
		if got := state(t, c, q.statement); got != q.want {
			t.Errorf("%s: %s\ngot  %s\nwant %s", q.at, q.statement, got, q.want)
		}
	}
	nodetest.Exec(t, c, "SET miracledb.as_of = ''", "INSERT INTO t VALUES (2)")
}

// What is older than is kept is refused, with the earliest moment that can be read.
func TestPastIsThinned(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t SELECT i, 0 FROM generate_series(1, 60000) i")
	early := instant(t, c)
	nodetest.Exec(t, c, "UPDATE t SET n = 1")
	s.Tables.SetUndoFloor(s.Log.End())
	nodetest.Exec(t, c, "UPDATE t SET n = 2")
	late := instant(t, c)
	nodetest.Exec(t, c, "UPDATE t SET n = 3", "SET miracledb.as_of = '"+early+"'")
	_, err := c.Exec(t.Context(), "SELECT sum(n) FROM t")
	var e *pgconn.PgError
	if !errors.As(err, &e) || e.Code != "72000" || !strings.HasPrefix(e.Detail, "The earliest is 2") {
		t.Fatalf("%v %+v", err, e)
	}
	nodetest.Exec(t, c, "SET miracledb.as_of = '"+late+"'")
	if got := nodetest.Text(t, c, "SELECT sum(n) FROM t"); got != "120000" {
		t.Error(got)
	}
}
