package sql_test

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// largeRows is how many rows a transaction needs to be put on disk, and to be applied as a tick of its own.
const largeRows = 150_000

// numbers is a COPY's input: rows from 1 to n.
func numbers(n int) *strings.Reader {
	var b strings.Builder
	text := strings.Repeat("a transaction that is too large for memory ", 10)
	for i := 1; i <= n; i++ {
		fmt.Fprintf(&b, "%d\t%d\t%s\n", i, i%10, text)
	}
	return strings.NewReader(b.String())
}

// A server that is killed during a COPY, its commit or what follows of it has all rows or none: in the table, in views and in the column
// store, and the log alone gives the same. What was acknowledged is there.
func TestKillDuringLargeCopy(t *testing.T) {
	for _, kill := range []time.Duration{400 * time.Millisecond, -1, -2, 50 * time.Millisecond, 900 * time.Millisecond, 1500 * time.Millisecond}[:testenv.Repeats(3, 3, 6)] {
		t.Run(fmt.Sprint(kill), func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "data")
			p := nodetest.StartProcess(t, dir)
			c := p.Connect(t)
			nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, kind int, v text)", "CREATE INDEX ON t (kind)",
				"INSERT INTO t SELECT -g, g % 10, 'small' FROM generate_series(1, 1000) g",
				"CREATE MATERIALIZED VIEW kinds AS SELECT kind, count(*) AS n, sum(id) AS s FROM t GROUP BY kind",
				"CREATE MATERIALIZED VIEW threes AS SELECT id, v FROM t WHERE kind = 3")
			done := make(chan error, 1)
			go func() {
				_, err := c.PgConn().CopyFrom(context.Background(), numbers(largeRows), "COPY t FROM STDIN")
				done <- err
			}()
			acknowledged := false
			if kill >= 0 {
				time.Sleep(kill * 4)
			} else { // as soon as it is answered, or while the views follow
				if err := <-done; err != nil {
					t.Fatal(err)
				}
				acknowledged = true
				time.Sleep(time.Duration(-1-int(kill)) * 700 * time.Millisecond)
			}
			p.Kill()
			p = nodetest.StartProcess(t, dir)
			check := func() {
				t.Helper()
				c := p.Connect(t)
				n := wholeOrNot(t, c)
				if acknowledged && n == 0 {
					t.Fatal("an acknowledged COPY is gone")
				}
				t.Logf("%d rows of the COPY", n)
			}
			check()
			p = fixture.RestartFromLog(t, p, dir)
			check()
		})
	}
}

// wholeOrNot gives the rows of the COPY in t: all or none. Everything that follows of them must agree.
func wholeOrNot(t *testing.T, c *pgx.Conn) int {
	t.Helper()
	n := 0
	if got := nodetest.Text(t, c, "SELECT count(*) FROM t WHERE id > 0"); got != "0" {
		if got != fmt.Sprint(largeRows) {
			t.Fatalf("%s rows of a COPY of %d", got, largeRows)
		}
		n = largeRows
	}
	for _, route := range []string{"row", "analytic"} {
		nodetest.Exec(t, c, "SET miracledb.route = "+route)
		for _, q := range []string{
			"SELECT count(*) FROM t",
			"SELECT sum(n) FROM kinds",
			"SELECT 10 * count(*) FROM threes",
		} {
			if got := nodetest.Text(t, c, q); got != fmt.Sprint(n+1000) {
				t.Fatalf("%s by route %s gives %s, want %d", q, route, got, n+1000)
			}
		}
	}
	nodetest.Exec(t, c, "SET miracledb.route = auto")
	if got := nodetest.Text(t, c, "SELECT count(*) FROM t WHERE kind = 3 AND id % 10 = 3"); got != fmt.Sprint(n/10) {
		t.Fatalf("by the index: %s rows, want %d", got, n/10)
	}
	return n
}

// Statements whose changes go to disk leave what those leave whose changes stay in memory: in tables, indexes and views.
func TestLargeStatements(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Transaction: 100 * limit.KiB, Tick: 1000, Batch: 100 * limit.KiB}})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE a (id int PRIMARY KEY, kind int, v text UNIQUE)",
		"CREATE MATERIALIZED VIEW kinds AS SELECT kind, count(*) AS n, sum(id) AS s FROM a GROUP BY kind")
	for _, step := range []struct{ do, ask, want string }{
		{"INSERT INTO a SELECT g, g % 7, 'row ' || g FROM generate_series(1, 20000) g", "SELECT count(*) FROM a", "20000"},
		{"INSERT INTO a SELECT id + 20000, kind, v || '+' FROM a", "SELECT sum(n) || ' ' || sum(s) FROM kinds", "40000 800020000"},
		{"UPDATE a SET kind = kind + 1, v = v || '!'", "SELECT max(kind) || ' ' || count(*) FILTER (WHERE v LIKE '%!') FROM a", "7 40000"},
		{"UPDATE a SET id = -id WHERE id % 2 = 0", "SELECT sum(s) FROM kinds", "-20000"},
		{"CREATE TABLE b AS SELECT * FROM a WHERE kind < 5", "SELECT count(*) - (SELECT count(*) FROM a WHERE kind < 5) FROM b", "0"},
		{"ALTER TABLE b ADD PRIMARY KEY (id)", "SELECT count(*) FROM b WHERE id = 1", "1"},
		{"CREATE UNIQUE INDEX bv ON b (v)", "SELECT id FROM b WHERE v = 'row 1!'", "1"},
		{"ALTER TABLE b ALTER id TYPE bigint", "SELECT pg_typeof(id) FROM b LIMIT 1", "bigint"},
		{"CREATE TABLE child (id int PRIMARY KEY, a int REFERENCES a ON DELETE CASCADE)", "SELECT count(*) FROM child", "0"},
		{"INSERT INTO child SELECT abs(id), id FROM a", "SELECT count(*) FROM child", "40000"},
		{"DELETE FROM a WHERE kind = 3", "SELECT count(*) FROM child WHERE NOT EXISTS (SELECT FROM a WHERE a.id = child.a)", "0"},
		{"DELETE FROM a", "SELECT (SELECT count(*) FROM a) + (SELECT count(*) FROM child) + (SELECT count(*) FROM kinds)", "0"},
	} {
		nodetest.Exec(t, c, step.do)
		if got := nodetest.Text(t, c, step.ask); got != step.want {
			t.Fatalf("%s\n%s gives %s, want %s", step.do, step.ask, got, step.want)
		}
	}
	for statement, state := range map[string]string{
		"INSERT INTO b SELECT g, 1, 'x' || g % 9999 FROM generate_series(100001, 120000) g": "23505",
		"INSERT INTO child SELECT g, g FROM generate_series(1, 20000) g":                    "23503",
	} {
		if _, err := c.Exec(t.Context(), statement); err == nil || !strings.Contains(err.Error(), state) {
			t.Fatalf("%s: %v, want %s", statement, err, state)
		}
	}
	nodetest.Exec(t, c, "BEGIN", "INSERT INTO a SELECT g, 1, g FROM generate_series(1, 9000) g", "SAVEPOINT s", "UPDATE a SET kind = 2", "ROLLBACK TO s",
		"DELETE FROM a WHERE id > 5000")
	if got := nodetest.Text(t, c, "SELECT count(*) || ' ' || max(kind) FROM a"); got != "5000 1" {
		t.Fatalf("within the transaction: %s", got)
	}
	other := s.Connect(t)
	nodetest.Exec(t, other, "SET lock_timeout = 100", "INSERT INTO a VALUES (9001, 1, 'other')")
	if _, err := other.Exec(t.Context(), "INSERT INTO a VALUES (77, 1, 'in the way')"); err == nil || !strings.Contains(err.Error(), "55P03") {
		t.Fatalf("a row that a large transaction has written is not locked: %v", err)
	}
	nodetest.Exec(t, c, "COMMIT")
	if got := nodetest.Text(t, c, "SELECT count(*) || ' ' || max(kind) FROM a"); got != "5001 1" {
		t.Fatalf("after the commit: %s", got)
	}
}

// pg_stat_progress_copy tells how far a COPY is, and it can be cancelled: nothing stays of it, and the session goes on.
func TestLargeCopyIsWatchedAndCancelled(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Transaction: 100 * limit.KiB, Tick: 1000}})
	c, other := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, kind int, v text)")
	in, out := io.Pipe()
	done := make(chan error, 1)
	go func() {
		_, err := c.PgConn().CopyFrom(context.Background(), in, "COPY t FROM STDIN")
		_ = in.CloseWithError(err)
		done <- err
	}()
	_, _ = io.Copy(out, numbers(5000))
	pid := ""
	for deadline := time.Now().Add(20 * time.Second); pid == ""; time.Sleep(20 * time.Millisecond) {
		pid = nodetest.Text(t, other, "SELECT coalesce(max(pid)::text, '') FROM pg_stat_progress_copy WHERE relid = 't'::regclass AND tuples_processed > 1000 AND bytes_processed > 100000")
		if time.Now().After(deadline) {
			t.Fatal("pg_stat_progress_copy does not have the COPY")
		}
	}
	nodetest.Exec(t, other, "SELECT pg_cancel_backend("+pid+")")
	for i := 0; i < 100; i++ {
		if _, err := fmt.Fprintf(out, "%d\t1\tmore\n", 10000+i); err != nil {
			break
		}
	}
	_ = out.Close()
	if err := <-done; err == nil || !strings.Contains(err.Error(), "57014") {
		t.Fatalf("a cancelled COPY ends with %v", err)
	}
	if got := nodetest.Text(t, c, "SELECT count(*) FROM t"); got != "0" {
		t.Fatalf("%s rows of a cancelled COPY", got)
	}
}
