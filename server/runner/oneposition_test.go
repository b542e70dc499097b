package runner_test

import (
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestStableFunctionReadsThePositionOfItsStatement(t *testing.T) {
	for name, query := range map[string]string{
		"view":            "TABLE total",
		"stream":          "SELECT count(*) FROM events",
		"table by column": "SELECT sum(n) FROM t WHERE id < 10",
	} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.Start(t)
			c, other := s.Connect(t), s.Connect(t)
			const write = "UPDATE t SET n = n + 1; INSERT INTO events VALUES (1)"
			nodetest.Exec(t, other, "CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE TABLE events (id int) WITH (append_only)",
				"CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM t", "INSERT INTO t VALUES (1, 0)", write,
				"CREATE FUNCTION read() RETURNS bigint STABLE SET miracledb.route = "+routeFor(name)+" LANGUAGE plpgsql AS $$BEGIN RETURN ("+query+"); END$$")
			nodetest.Exec(t, c, "BEGIN", "DECLARE z NO SCROLL CURSOR FOR SELECT n FROM t UNION ALL SELECT read()")
			answers(t, c, "FETCH z", "1")
			nodetest.Exec(t, other, write, "TABLE total")
			answers(t, c, "FETCH z", "1")
			answers(t, c, "SELECT read()", "2")
		})
	}
}

func routeFor(name string) string {
	if name == "table by column" {
		return "analytic"
	}
	return "row"
}

// The view is behind, and lacks a row that another session has committed. Nothing may be decided on the table's state before that row.
func TestWriterThatReadsAViewSeesAllCommits(t *testing.T) {
	for _, statement := range []string{
		"INSERT INTO copy SELECT count(*) FROM t, above",
		"WITH counted AS (INSERT INTO copy SELECT count(*) FROM t, above) SELECT",
		"DO $$DECLARE n int; BEGIN PERFORM pg_advisory_xact_lock(1); SELECT count(*) INTO n FROM t, above; INSERT INTO copy VALUES (n); END$$",
	} {
		t.Run(statement, func(t *testing.T) {
			s := nodetest.Start(t)
			c := s.Connect(t)
			nodetest.Exec(t, c, "CREATE TABLE copy (n int)")
			open := holdChain(t, s.Connect(t))
			waits(t, c, statement)
			open()
			nodetest.Exec(t, c, statement)
			answers(t, c, "TABLE copy", "2")
		})
	}
}

// A replacement cancels the step in which the view would have reached the transaction's snapshot.
func TestSnapshotThatAReplacedViewNeverReachedIsRetried(t *testing.T) {
	for _, view := range []string{"slow", "above"} {
		t.Run(view, func(t *testing.T) {
			s := nodetest.Start(t)
			c, reader := s.Connect(t), s.Connect(t)
			open := holdChain(t, c)
			nodetest.Exec(t, reader, "BEGIN ISOLATION LEVEL REPEATABLE READ", "TABLE t")
			replaced := background(c, "CREATE OR REPLACE MATERIALIZED VIEW slow AS SELECT id, v FROM t")
			nodetest.Eventually(t, s.Connect(t), "SELECT count(*) FROM pg_matviews WHERE definition LIKE '%zk_verify%'", "0")
			time.Sleep(time.Second) // The watchdog cancels the step meanwhile.
			open()
			fixture.MustSucceed(t, <-replaced)
			fails(t, reader, "TABLE "+view, "40001")
		})
	}
}

// The statement waits for a table lock, whose holder then commits. Neither its query nor its function may read the state before that commit.
func TestStableFunctionSharesTheSnapshotOfAWrite(t *testing.T) {
	for _, statement := range []string{"INSERT INTO copy SELECT n, read() FROM t", "DROP TABLE copy; CREATE TABLE copy AS SELECT n, read() FROM t"} {
		t.Run(statement, func(t *testing.T) {
			s := nodetest.Start(t)
			c, holder := s.Connect(t), s.Connect(t)
			nodetest.Exec(t, holder, "CREATE TABLE t (n int)", "INSERT INTO t VALUES (1)", "CREATE TABLE copy (n int, read int)",
				"CREATE FUNCTION read() RETURNS int STABLE LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT n FROM t); END$$", "BEGIN; LOCK t")
			done := background(c, statement)
			nodetest.Eventually(t, s.Connect(t), "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
			nodetest.Exec(t, holder, "UPDATE t SET n = 2; COMMIT")
			fixture.MustSucceed(t, <-done)
			answers(t, c, "TABLE copy", "2|2")
		})
	}
}

func TestStableFunctionOfACursorReadsNoReplacedView(t *testing.T) {
	s := nodetest.Start(t)
	c, other := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, other, "CREATE TABLE t (n int)", "INSERT INTO t VALUES (1)", "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM t",
		"CREATE FUNCTION read() RETURNS bigint STABLE LANGUAGE plpgsql AS $$BEGIN RETURN (TABLE total); END$$")
	nodetest.Exec(t, c, "BEGIN", "DECLARE z NO SCROLL CURSOR FOR SELECT n FROM t UNION ALL SELECT read()")
	nodetest.Exec(t, other, "UPDATE t SET n = 2", "DROP MATERIALIZED VIEW total", "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM t")
	fails(t, c, "FETCH ALL z", "40001")
}

// Another session commits between the two calls, while the first is waiting for its advisory lock.
func TestStableFunctionsOfOneStatementAgree(t *testing.T) {
	for _, statement := range []string{
		"CALL store(read_and_wait(), read())",
		"DO $$DECLARE pair int[]; BEGIN pair := ARRAY[read_and_wait(), read()]; CALL store(pair[1], pair[2]); END$$",
		"DO $$DECLARE a int; b int; BEGIN SELECT read_and_wait(), read() INTO a, b FROM locked FOR UPDATE; CALL store(a, b); END$$",
	} {
		t.Run(statement, func(t *testing.T) {
			s := nodetest.Start(t)
			c, holder := s.Connect(t), s.Connect(t)
			nodetest.Exec(t, holder, "CREATE TABLE t (n int)", "INSERT INTO t VALUES (1)", "CREATE TABLE locked AS TABLE t", "CREATE TABLE pairs (a int, b int)",
				"CREATE FUNCTION read() RETURNS int STABLE LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT n FROM t); END$$",
				"CREATE FUNCTION read_and_wait() RETURNS int STABLE LANGUAGE plpgsql AS $$DECLARE n int := read(); BEGIN PERFORM pg_advisory_lock(1); RETURN n; END$$",
				"CREATE PROCEDURE store(int, int) LANGUAGE plpgsql AS $$BEGIN COMMIT; INSERT INTO pairs VALUES ($1, $2 + 10 * read()); END$$", "SELECT pg_advisory_lock(1)")
			done := background(c, statement)
			nodetest.Eventually(t, holder, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
			nodetest.Exec(t, holder, "UPDATE t SET n = 2", "SELECT pg_advisory_unlock(1)")
			fixture.MustSucceed(t, <-done)
			answers(t, c, "TABLE pairs", "1|21")
		})
	}
}
