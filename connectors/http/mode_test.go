package http_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Whatever a request for reading says, nothing changes; a dry run tells what would be, and undoes it.
func TestQueryModes(t *testing.T) {
	s := nodetest.Start(t)
	query := func(sql, more string) (int, string) {
		text, _ := json.Marshal(sql)
		return do(t, s, "POST", "/v1/query", `{"sql":`+string(text)+more+`}`)
	}
	const state = `SELECT (SELECT count(*) FROM t) rows, (SELECT sum(id) FROM t) ids, last_value, is_called FROM q`
	if status, body := query(`CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE SEQUENCE q`, ""); status != 200 {
		t.Fatal(body)
	}
	_, before := query(state, "")
	for _, text := range []string{
		`INSERT INTO t VALUES (2)`, `COMMIT; INSERT INTO t VALUES (2)`, `SELECT 1; COMMIT; DELETE FROM t`, `BEGIN READ WRITE; DELETE FROM t; COMMIT`,
		`SET transaction_read_only = off; DELETE FROM t`, `/* SELECT */ DELETE FROM t`, `WITH x AS (DELETE FROM t RETURNING *) SELECT * FROM x`,
		`SELECT nextval('q')`, `SELECT (SELECT nextval('q'))`, `SELECT 1 WHERE EXISTS (SELECT WHERE setval('q', 9) > 0)`, `SELECT * FROM (SELECT nextval('q')) x`,
		`SELECT * FROM generate_series(1, nextval('q'))`, `SELECT 1 ORDER BY nextval('q')`, `SELECT count(*) FILTER (WHERE nextval('q') > 0) FROM t`,
		`VALUES (nextval('q'))`, `SELECT 1 LIMIT nextval('q')`,
		`SELECT * FROM t FOR UPDATE`, `SELECT id INTO u FROM t`, `CREATE TABLE u (a int)`, `CREATE VIEW u AS SELECT 1`, `DROP TABLE t`, `TRUNCATE t`, `COPY t FROM STDIN`,
		`EXPLAIN ANALYZE DELETE FROM t`, `PREPARE p AS DELETE FROM t; EXECUTE p`, `DECLARE c CURSOR FOR SELECT nextval('q'); FETCH c`, `NOTIFY x`, `SELECT pg_notify('x', '')`,
		`SELECT set_config('statement_timeout', '0', false)`, `SELECT pg_terminate_backend(1)`, `SELECT pg_advisory_lock(1)`, `CREATE DATABASE u`, `VACUUM`,
		`REFRESH MATERIALIZED VIEW t`, `MERGE INTO t USING (SELECT 1 x) s ON id = x WHEN MATCHED THEN DELETE`, `DO $$ BEGIN END $$`, `LOCK TABLE t`,
	} {
		if status, body := query(text, `,"read_only":true`); status == 200 {
			t.Errorf("%s: %s", text, body)
		}
		if _, after := query(state, ""); after != before {
			t.Fatalf("%s changed something: %s", text, after)
		}
	}
	for _, text := range []string{`SELECT * FROM t`, `EXPLAIN SELECT * FROM t`, `SHOW timezone`, `SELECT random() < 2`, `WITH RECURSIVE r(n) AS (SELECT 1 UNION SELECT n + 1 FROM r WHERE n < 5) SELECT n FROM r`} {
		if status, body := query(text, `,"read_only":true`); status != 200 {
			t.Errorf("%s: %s", text, body)
		}
	}

	if status, body := query(`INSERT INTO t VALUES (2), (3); DELETE FROM t WHERE id = 1; SELECT count(*) n FROM t`, `,"dry_run":true`); status != 200 || !strings.Contains(body, `{"n":"2"}`) {
		t.Error("dry run:", body)
	}
	for _, text := range []string{`INSERT INTO t VALUES (1)`, `DELETE FROM t; COMMIT`, `DROP TABLE t`, `SELECT nextval('q')`} {
		if status, body := query(text, `,"dry_run":true`); status == 200 {
			t.Errorf("dry run of %s: %s", text, body)
		}
	}
	if _, after := query(state, ""); after != before {
		t.Errorf("a dry run changed something: %s", after)
	}
}
