package session_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestStatStatements(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE EXTENSION pg_stat_statements", "CREATE TABLE t (id int PRIMARY KEY)", "CREATE ROLE app PASSWORD 'hush'", "GRANT ALL ON t TO app",
		"INSERT INTO t VALUES (1), (2)", "insert into t values (3), (-4)", "PREPARE p AS DELETE FROM t WHERE id = $1", "EXECUTE p(1)", "EXECUTE p(1)",
		"SELECT pg_sleep(0.02)", "SELECT pg_sleep(0)", "TABLE t")
	nodetest.Refused(t, c, "INSERT INTO t VALUES (2), (3)", "23505")
	if _, err := c.Exec(t.Context(), "INSERT INTO t VALUES ($1), ($2)", 5, 6); err != nil {
		t.Fatal(err)
	}
	if _, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader("7\n8\n9\n"), "COPY t FROM STDIN"); err != nil {
		t.Fatal(err)
	}
	nodetest.Expect(t, c, "SELECT query, calls, rows FROM pg_stat_statements WHERE query ~ '^(INSERT|DELETE|COPY|TABLE)' ORDER BY 1",
		"COPY t FROM STDIN|1|3\nDELETE FROM t WHERE id = $1|2|1\nINSERT INTO t VALUES ($1), ($2)|3|6\nTABLE t|1|3")
	nodetest.Expect(t, c, `SELECT max_exec_time >= 20, abs(total_exec_time - min_exec_time - max_exec_time) < 1e-6, abs(stddev_exec_time - (max_exec_time - mean_exec_time)) < 1e-6
		FROM pg_stat_statements WHERE query = 'SELECT pg_sleep($1)'`, "t|t|t")
	nodetest.Expect(t, c, "SELECT count(*) FROM pg_stat_statements WHERE query LIKE '%hush%'", "0")

	nodetest.Exec(t, c, "SET ROLE app", "SELECT id FROM t")
	nodetest.Expect(t, c, "SELECT DISTINCT query, queryid IS NULL FROM pg_stat_statements ORDER BY 2", "SELECT id FROM t|f\n<insufficient privilege>|t")
	nodetest.Refused(t, c, "SELECT pg_stat_statements_reset()", "42501")
	nodetest.Refused(t, c, "SET log_min_duration_statement = 0", "42501")
	nodetest.Exec(t, c, "RESET ROLE", "SELECT pg_stat_statements_reset('app'::regrole::oid, 0, 0)")
	nodetest.Expect(t, c, "SELECT count(*) FILTER (WHERE userid = 'app'::regrole::oid), count(*) > 5 FROM pg_stat_statements", "0|t")

	var many strings.Builder
	for i := range 5300 {
		fmt.Fprintf(&many, "SELECT 1 AS c%d;", i)
	}
	nodetest.Exec(t, c, many.String())
	nodetest.Expect(t, c, "SELECT count(*) <= 5000, count(*) FILTER (WHERE query LIKE 'INSERT%'), (SELECT dealloc FROM pg_stat_statements_info) FROM pg_stat_statements", "t|1|2")
	nodetest.Exec(t, c, "SELECT pg_stat_statements_reset()")
	nodetest.Expect(t, c, "SELECT query FROM pg_stat_statements", "SELECT pg_stat_statements_reset()")
}

func TestLocksShowWhoWaits(t *testing.T) {
	s := nodetest.Start(t)
	c, holder, waiter := s.Connect(t), s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 0)")
	pids := fmt.Sprintf("%d|%d|{%[2]d}|", waiter.PgConn().PID(), holder.PgConn().PID())
	for _, x := range [][3]string{
		{"UPDATE t SET v = 1", "DELETE FROM t WHERE id = 1 AND v = 0", "transactionid|ShareLock|ExclusiveLock|-"},
		{"INSERT INTO t VALUES (2, 0)", "INSERT INTO t VALUES (2, 0) ON CONFLICT DO NOTHING", "transactionid|ShareLock|ExclusiveLock|-"},
		{"TABLE t", "BEGIN; LOCK t; COMMIT", "relation|AccessExclusiveLock|AccessShareLock|t"},
		{"LOCK t", "TABLE t", "relation|AccessShareLock|AccessExclusiveLock|t"},
		{"SELECT pg_advisory_xact_lock(3, 4)", "SELECT pg_advisory_xact_lock_shared(3, 4)", "advisory|ShareLock|ExclusiveLock|3 4 2"},
	} {
		nodetest.Exec(t, holder, "BEGIN", x[0])
		done := make(chan error)
		go func() {
			_, err := waiter.Exec(t.Context(), x[1])
			done <- err
		}()
		nodetest.Eventually(t, c, `SELECT w.pid, h.pid, pg_blocking_pids(w.pid), a.wait_event, w.mode, h.mode,
				coalesce(w.relation::regclass::text, w.classid || ' ' || w.objid || ' ' || w.objsubid, '-')
			FROM pg_locks w JOIN pg_stat_activity a USING (pid) JOIN pg_locks h ON h.granted AND h.locktype = w.locktype
				AND h.relation IS NOT DISTINCT FROM w.relation AND h.transactionid IS NOT DISTINCT FROM w.transactionid AND h.objid IS NOT DISTINCT FROM w.objid
			WHERE NOT w.granted AND w.waitstart IS NOT NULL AND a.wait_event_type = 'Lock'`, pids+x[2])
		nodetest.Exec(t, holder, "COMMIT")
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, c, "SELECT count(*) FROM pg_locks", "0")
	}
}
