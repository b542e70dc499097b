package sql_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A statement that reads several keys of one table sees each commit whole.
func TestReadsOfSeveralKeysSeeOneState(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	writer, reader := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, writer, "CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 0), (2, 0)")
	const waits = "pg_advisory_xact_lock(id)::text IS NOT NULL" // after the first row is read
	for _, q := range []string{
		"SELECT sum(v) FROM t WHERE id IN (1, 2) AND " + waits,
		"SELECT sum((SELECT v FROM t WHERE id = i AND " + waits + ")) FROM generate_series(1, 2) i",
		"SELECT sum(v) FROM (VALUES (1), (2)) k (i) LEFT JOIN t ON id = i AND " + waits,
	} {
		nodetest.Exec(t, writer, "SELECT pg_advisory_lock(1)")
		var reading sync.WaitGroup
		reading.Go(func() { answers(t, reader, q, "0") })
		nodetest.Eventually(t, writer, "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'SELECT sum%'", "1")
		nodetest.Exec(t, writer, "UPDATE t SET v = v + 2 * id - 3", "SELECT pg_advisory_unlock(1)")
		reading.Wait()
	}
}

// Statements on one primary key do not wait for the heap.
func TestOneKeyNeedsNoHeap(t *testing.T) {
	t.Parallel()
	s := startLazy(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 0)")
	for range 20 {
		nodetest.Exec(t, c, "UPDATE t SET v = v + 1 WHERE id = 1", "SELECT v FROM t WHERE id = 1")
		if s.Node.Log.End().Sequence-s.Node.Tables.Position().Sequence > 2 {
			return
		}
	}
	t.Error("the statements waited for the heap")
}

// More open cursors than the analytical engine has places make nobody wait.
func TestOpenCursorsBlockNoQuery(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT generate_series(1, 6000) id", "BEGIN")
	for i := range 64 {
		nodetest.Exec(t, c, fmt.Sprintf("DECLARE c%d CURSOR FOR SELECT to_hex(id) FROM t", i))
	}
	other := s.Connect(t)
	nodetest.Exec(t, other, "SET statement_timeout = '10s'")
	answers(t, other, "SELECT count(*) FROM t", "6000")
	answers(t, c, "MOVE 6000 IN c63; FETCH c63", "")
}

// statement_timeout ends a cursor's query, whether DECLARE or FETCH does the work.
func TestTimeoutEndsCursor(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	for _, q := range []string{"SELECT count(*) FROM generate_series(1, 1000000000000)", "SELECT i FROM generate_series(1, 1000000000000) i WHERE i < 0"} {
		nodetest.Exec(t, c, "BEGIN", "SET LOCAL statement_timeout = 200")
		answers(t, c, "DECLARE c CURSOR FOR "+q+"; FETCH c", "57014")
		nodetest.Exec(t, c, "ROLLBACK")
	}
}

// A column that the column store's snapshot lacks has its default, on every route.
func TestColumnNewerThanSnapshot(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c, other := s.Connect(t), s.Connect(t)
	for _, with := range []string{"", "WITH (append_only)"} {
		for _, adds := range []bool{true, false} {
			nodetest.Exec(t, c, "DROP TABLE IF EXISTS t", "CREATE TABLE t (id int) "+with, "INSERT INTO t SELECT generate_series(1, 6000)",
				"INSERT INTO t VALUES (0)", "BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT 1")
			adder := other
			if adds {
				adder = c
			}
			nodetest.Exec(t, adder, "ALTER TABLE t ADD x int DEFAULT 1")
			answers(t, c, "SELECT sum(x) FROM t", "6001")
			answers(t, c, "SELECT to_hex(sum(x)) FROM t", "1771")
			answers(t, c, "SET LOCAL miracledb.route = 'row'; SELECT sum(x), max(id) FROM t", "6001|6000")
			answers(t, c, "SELECT * FROM t WHERE id = 5", "5|1")
			nodetest.Exec(t, c, "ROLLBACK")
		}
	}
}

func TestActivityOfARenamedRoleStaysHidden(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	admin, stranger := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, admin, "CREATE ROLE alice LOGIN; CREATE ROLE stranger")
	alice := fixture.ConnectAs(t, s, "alice")
	nodetest.Exec(t, alice, "SELECT 'secret'")
	nodetest.Exec(t, admin, "ALTER ROLE alice RENAME TO bob")
	nodetest.Exec(t, stranger, "SET SESSION AUTHORIZATION stranger")
	query := fmt.Sprintf("SELECT usename || ' ' || query FROM pg_stat_activity WHERE pid = %d", alice.PgConn().PID())
	nodetest.Expect(t, stranger, query, "bob <insufficient privilege>")
}

func TestAFunctionKeepsItsRowTypeWhenTheFormatChanges(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int) WITH (format = 'avro')",
		"CREATE FUNCTION twice(r t) RETURNS int LANGUAGE sql AS 'SELECT r.n * 2'",
		"ALTER TABLE t SET (format = 'json')", "INSERT INTO t VALUES (1, 4)")
	nodetest.Expect(t, c, "SELECT twice(t) FROM t", "8")
}
