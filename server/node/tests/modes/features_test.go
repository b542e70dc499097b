package modes_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const (
	createTable  = "CREATE TABLE @ (id int PRIMARY KEY, v text)"
	createStream = "CREATE TABLE @ (k text NOT NULL, n int, ts timestamptz) " +
		"WITH (append_only, partitions = 4, event_time = 'ts', watermark = '0 seconds'" + shardedByK + ")"
	fillStream   = "INSERT INTO @ SELECT 'k' || i % 8, i, timestamptz '2026-01-01 00:00Z' + i * interval '1 second' FROM generate_series(0, 79) i"
	createTotals = "CREATE MATERIALIZED VIEW @_totals AS SELECT k, sum(n) AS n FROM @ GROUP BY k"
	// passFirstMinute moves the watermark of every partition.
	passFirstMinute = "INSERT INTO @ SELECT 'k' || i, 0, '2026-01-01 00:01:30Z' FROM generate_series(0, 63) i"

	ofShardedRelations = "not supported for sharded relation"
)

var features = []feature{
	{name: "transactions", run: func(x *trial) {
		x.write(createTable, "CREATE INDEX ON @ (v)", "INSERT INTO @ VALUES (1, 'a'), (2, 'b')",
			"BEGIN", "UPDATE @ SET v = 'c' WHERE id = 1", "SAVEPOINT s", "DELETE FROM @", "ROLLBACK TO s", "COMMIT")
		x.expect("1", "SELECT id FROM @ WHERE v = 'c'")
		x.expect("2", "SELECT count(*) FROM @")
	}},
	{name: "serializable reads", run: func(x *trial) {
		x.write("CREATE TABLE @ (k int) WITH (append_only)", "CREATE TABLE @_notes (n int)")
		c := x.writer.Connect(x.t)
		for range 5 {
			for value, outcome := range map[string]string{`{"k": 1}`: "40001", `{"k": 2}`: ""} {
				nodetest.Exec(x.t, c, "BEGIN ISOLATION LEVEL SERIALIZABLE", x.expand("INSERT INTO @_notes SELECT count(*) FROM @ WHERE k = 1"))
				x.produce("", value)
				fixture.WantOutcomes(x.t, c, "COMMIT", outcome)
			}
		}
	}},
	{name: "aggregates before a join", run: func(x *trial) {
		x.write("CREATE TABLE @ (k int, n int) WITH (append_only)", "CREATE TABLE @_d (k int PRIMARY KEY, g int)", "INSERT INTO @_d VALUES (1, 1), (2, 2)",
			"CREATE MATERIALIZED VIEW @_v AS SELECT g, sum(n), max(n) FROM @ JOIN @_d USING (k) GROUP BY g", "INSERT INTO @ VALUES (1, 1), (1, 2), (2, 4), (3, 8)",
			"UPDATE @_d SET g = 1")
		x.expect("1|7|4", "SELECT * FROM @_v")
	}},
	{name: "independent reads", run: func(x *trial) {
		x.write(createTable, "CREATE MATERIALIZED VIEW @_count AS SELECT count(*) FROM @",
			"CREATE MATERIALIZED VIEW @_slow AS SELECT count(*) FROM @ a JOIN @ b ON a.id + b.id < 4", "INSERT INTO @ SELECT generate_series(1, 2000)",
			"DELETE FROM @ WHERE id = 2")
		x.expect("1999", "TABLE @_count")
		x.expect("1999|1", "SELECT * FROM @_count, @_slow")
	}},
	{name: "reads of other connections", run: readsOfOtherConnections},
	{name: "snapshots of transactions", run: snapshotsOfTransactions},
	{name: "logins", run: loginsAfterChangesOfRoles},
	{name: "binary keys", run: binaryKeys},
	{name: "keys with two readings", run: keysWithTwoReadings},
	{name: "refusing faults", refusals: map[string]string{kafkaFollower: "not supported with --brokers", shards: "not supported with --brokers"}, run: func(x *trial) {
		x.write("CREATE TABLE @ (n int) WITH (append_only, on_fault = 'refuse')")
	}},
	{name: "replication slots", refusals: map[string]string{shards: "a sharded cluster has no replication slots"}, run: func(x *trial) {
		x.write("SELECT pg_create_logical_replication_slot('@', 'pgoutput')")
		x.await("reserved", "SELECT wal_status FROM pg_replication_slots")
		x.write("SELECT pg_drop_replication_slot('@')")
	}},
	{name: "sequences", run: func(x *trial) {
		x.write("CREATE TABLE @ (id serial PRIMARY KEY)", "INSERT INTO @ DEFAULT VALUES", "INSERT INTO @ DEFAULT VALUES")
		x.expect("1\n2", "SELECT id FROM @ ORDER BY id")
	}},
	{name: "migrations", run: func(x *trial) {
		x.write(createTable, "INSERT INTO @ VALUES (1, '7')", "ALTER TABLE @ ALTER v TYPE int USING v::int", "ALTER TABLE @ ADD w int DEFAULT 3")
		x.expect("10", "SELECT v + w FROM @")
	}},
	{name: "kept topics", run: func(x *trial) {
		x.write(createTable, "INSERT INTO @ VALUES (1, 'deleted')", "DROP TABLE @", createTable, "INSERT INTO @ VALUES (2, 'kept')",
			"ALTER TABLE @ SET (keep_topic)", "DROP TABLE @", createTable, "DROP TABLE @", "DROP TABLE IF EXISTS @", createTable)
		x.await("kept", "SELECT v FROM @")
		x.write("DROP TABLE @", "DROP FOREIGN TABLE @", createTable)
		x.expect("0", "SELECT count(*) FROM @")
	}},
	{name: "truncate", run: func(x *trial) {
		x.write(createTable, "INSERT INTO @ VALUES (1, 'a'), (2, 'b')", "CREATE MATERIALIZED VIEW @_count AS SELECT count(*) FROM @",
			"BEGIN", "TRUNCATE @", "INSERT INTO @ VALUES (2, 'c')", "COMMIT")
		x.expect("2|c|1", "SELECT * FROM @, @_count")
	}},
	{name: "triggers", run: func(x *trial) {
		x.write(createTable, "CREATE FUNCTION @_mark() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.v := NEW.v || '!'; RETURN NEW; END$$",
			"ALTER TABLE @ SET (triggers = 'sql_only')",
			"CREATE TRIGGER mark BEFORE INSERT ON @ FOR EACH ROW EXECUTE FUNCTION @_mark()", "INSERT INTO @ VALUES (1, 'sql')")
		x.produce("2", `{"id": 2, "v": "record"}`)
		x.request(x.writer, "POST /v1/append", `{"records": [{"topic": "@", "value": {"id": 3, "v": "http"}}]}`, "position")
		x.await("sql!\nrecord\nhttp!", "SELECT v FROM @ ORDER BY id")
	}},
	{name: "functions in views", run: func(x *trial) {
		x.write(createStream, "CREATE FUNCTION @_step(s int, n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n - s; END'",
			"CREATE AGGREGATE @_fold(int) (SFUNC = @_step, STYPE = int, INITCOND = 0)",
			"CREATE MATERIALIZED VIEW @_states AS SELECT k, @_fold(n ORDER BY n) AS s FROM @ GROUP BY k", fillStream)
		x.expect("320", "SELECT sum(s) FROM @_states")
		x.expect("3080|40", "SELECT sum(@_step(1, n)), @_fold(n ORDER BY n) FROM @")
	}},
	{name: "produced rows", run: func(x *trial) {
		x.write(createTable)
		x.produce("1", `{"id": 1, "v": "old"}`, "1", `{"id": 1, "v": "new"}`)
		x.await("1|new", "TABLE @")
	}},
	{name: "copies and writes by key", run: func(x *trial) {
		x.write(createStream, strings.Replace(createTable, "@", "@_t", 1), "INSERT INTO @_t SELECT i, 'a' FROM generate_series(1, 6000) i", "UPDATE @_t SET v = 'bb' WHERE id = 7", "DELETE FROM @_t WHERE id = 8")
		x.copyIn("COPY @ FROM STDIN", strings.Repeat("a\t1\t2026-01-01\nb\t2\t2026-01-01\n", 1000))
		x.expect("3000", "SELECT sum(n) FROM @")
		x.expect("5999|6000", "SELECT count(*), sum(length(v)) FROM @_t")
		x.copyIn("COPY @_t FROM STDIN", "0\tc\n-1\td\n")
		x.expect("-1|d\n0|c", "SELECT * FROM @_t WHERE id < 1 ORDER BY id")
	}},
	{name: "produced events", run: func(x *trial) {
		x.write(createStream)
		x.produce("a", `{"k": "a", "n": 1, "ts": "2026-01-01T00:00:00Z"}`, "b", `{"k": "b", "n": "none"}`, "c", `{"k": "c", "n": 2, "ts": "2026-01-01T00:00:00Z"}`)
		x.await("3|1", "SELECT sum(n), (SELECT count(*) FROM @__rejected) FROM @")
	}},
	{name: "appends over http", run: func(x *trial) {
		x.write(createStream)
		x.request(x.writer, "POST /v1/append", `{"records": [{"topic": "@", "key": "a", "value": {"k": "a", "n": 5, "ts": "2026-01-01T00:00:00Z"}}]}`, "position")
		x.expect("a|5", "SELECT k, n FROM @")
	}},
	{name: "writes through a follower", refusals: map[string]string{kafkaFollower: "needs the leader"}, run: func(x *trial) {
		x.request(x.reader, "POST /v1/query", `{"sql": "CREATE TABLE @ AS SELECT pg_current_wal_lsn() AS lsn"}`, "SELECT 1")
		x.expect("t", "SELECT coalesce(pg_last_wal_replay_lsn(), pg_current_wal_lsn()) > lsn FROM @")
	}},
	{name: "hidden columns of streams", run: func(x *trial) {
		x.write(createStream, fillStream)
		x.expect("80|80|1", "SELECT count(DISTINCT _offset * 4 + _partition), count(_timestamp), count(DISTINCT _position) FROM @")
	}},
	{name: "keyed streams", refusals: map[string]string{kafkaFollower: "not supported with --brokers", shards: "not supported with --brokers"}, run: func(x *trial) {
		x.write("CREATE TABLE @ (k text, n int) WITH (append_only, key = 'k')", "INSERT INTO @ VALUES ('a', 1)")
		x.produce("a", `{"n": 2}`)
		x.await("1|1\n2|2", "SELECT n, _revision FROM @ WHERE k = 'a' ORDER BY 2")
	}},
	{name: "erasure", refusals: map[string]string{kafkaFollower: "not supported with --brokers", shards: "not supported with --brokers"}, run: func(x *trial) {
		x.write(createTable, "INSERT INTO @ VALUES (1, 'a'), (2, 'b')", "SELECT erase_key('@', 1)")
		x.expect("2|1", "SELECT id, erasures('@')->0->>'rows' FROM @")
	}},
	{name: "restatement", refusals: map[string]string{kafkaFollower: "not supported with --brokers", shards: "not supported with --brokers"}, run: func(x *trial) {
		x.write(createStream, createTotals, fillStream, "ALTER TABLE @ ALTER n TYPE int USING n * 2", "SELECT remove_events('@', 'n = 2')", "SELECT reprocess('@_totals')")
		x.expect("79|6318|6318", "SELECT count(*), sum(n), (SELECT sum(n) FROM @_totals) FROM @")
	}},
	{name: "views of streams", run: func(x *trial) {
		x.write(createStream, createTotals, "CREATE MATERIALIZED VIEW @_all AS SELECT count(*) FROM @", fillStream)
		x.expect("8|3160|80", "SELECT count(*), sum(n), (TABLE @_all) FROM @_totals")
	}},
	{name: "views over merged views", run: func(x *trial) {
		x.write(createStream, "CREATE MATERIALIZED VIEW @_parity AS SELECT n % 2 AS odd, count(*) FROM @ GROUP BY 1",
			"CREATE MATERIALIZED VIEW @_most AS SELECT max(count) FROM @_parity", fillStream)
		x.expect("40", "TABLE @_most")
	}},
	{name: "final windows", run: func(x *trial) {
		x.write(createStream, fmt.Sprintf(fixture.CreateFinal, "@_minutes", "SELECT k, window_start, count(*) FROM tumble(@, ts, '1 minute') GROUP BY 1, 2"), fillStream, passFirstMinute)
		x.await("60", "SELECT sum(count) FROM @_minutes")
	}},
	{name: "final windows over all keys", run: func(x *trial) {
		x.write(createStream, fmt.Sprintf(fixture.CreateFinal, "@_minutes", "SELECT window_start, count(*) FROM tumble(@, ts, '1 minute') GROUP BY 1"))
		x.subscribe("@_minutes", func() { x.write(fillStream, passFirstMinute) }, `"60"`)
	}},
	{name: "final window functions", run: func(x *trial) {
		x.write(createStream, fmt.Sprintf(fixture.CreateFinal, "@_steps", "SELECT k, n - lag(n) OVER (PARTITION BY k ORDER BY ts) AS step FROM @"), fillStream, passFirstMinute)
		x.await("72|8", "SELECT count(step), max(step) FROM @_steps")
	}},
	{name: "chains of final views", run: func(x *trial) {
		x.write(createStream, "CREATE MATERIALIZED VIEW @_even AS SELECT * FROM @ WHERE n % 2 = 0",
			fmt.Sprintf(fixture.CreateFinal, "@_tens", "SELECT k, window_start AS ts, count(*) FROM tumble(@_even, ts, '10 seconds') GROUP BY 1, 2"),
			fmt.Sprintf(fixture.CreateFinal, "@_minutes", "SELECT k, window_start, sum(count) FROM tumble(@_tens, ts, '1 minute') GROUP BY 1, 2"), fillStream, passFirstMinute)
		x.await("30", "SELECT sum(sum) FROM @_minutes")
	}},
	{name: "views that select by one column", run: func(x *trial) {
		x.write(createStream, "CREATE MATERIALIZED VIEW @_one AS SELECT sum(n) FROM @ WHERE k = 'k1'",
			"CREATE MATERIALIZED VIEW @_two AS SELECT sum(n) FROM @ WHERE k IN ('k1', 'k2')", fillStream)
		x.expect("370|750", "SELECT * FROM @_one, @_two")
	}},
	{name: "late rows", run: func(x *trial) {
		x.write(createStream, "CREATE MATERIALIZED VIEW @_late AS SELECT * FROM late_rows(@)", passFirstMinute)
		// On shards a row is late only after the writer has announced the watermark, which the first late row shows.
		nodetest.Until(x.t, "the watermark", func() bool {
			return x.sharding == "" || x.write("INSERT INTO @ VALUES ('k2', 0, '2026-01-01 00:00:01Z')", "SELECT count(*) > 0 FROM @_late") != "f"
		})
		x.write("INSERT INTO @ VALUES ('k1', 7, '2026-01-01 00:00:01Z')")
		x.await("7", "SELECT n FROM @_late WHERE k <> 'k2'")
	}},
	{name: "subscriptions to tables", run: func(x *trial) {
		x.write(createTable)
		x.subscribe("@", func() { x.write("INSERT INTO @ VALUES (1, 'changed')") }, "changed")
	}},
	{name: "subscriptions to views of streams", run: func(x *trial) {
		x.write(createStream, createTotals)
		x.subscribe("@_totals", func() { x.write(fillStream) }, `"k7"`)
	}},
	{name: "logins of pages", run: func(x *trial) {
		x.expect("1", "SELECT 1") // the reader has caught up
		login, err := http.Post("http://"+x.writer.HTTP+"/v1/login", "application/json", strings.NewReader(`{"user": "miracledb"}`))
		fixture.MustSucceed(x.t, err)
		defer login.Body.Close()
		cookie, _, _ := strings.Cut(login.Header.Get("Set-Cookie"), ";")
		if me := fixture.MustAsk(x.t, x.reader.HTTP, "GET", "/v1/me", "", "Cookie", cookie); !strings.Contains(me, "session") {
			x.t.Errorf("the reader takes the writer's cookie for %s", me)
		}
	}},
	{name: "live queries of tables", run: func(x *trial) {
		x.write(createTable, "CREATE VIEW @_pairs AS SELECT count(*) FROM @ a, @ b")
		x.subscribe("@_pairs", func() { x.write("INSERT INTO @ VALUES (1, 'a'), (2, 'b')") }, `{"count":"4"}`)
	}},
	{name: "live queries of views of streams", refusals: map[string]string{shards: ofShardedRelations}, run: func(x *trial) {
		x.write(createStream, createTotals, "CREATE VIEW @_keys AS SELECT DISTINCT k FROM @_totals")
		x.subscribe("@_keys", func() { x.write(fillStream) }, `"k7"`)
	}},
	{name: "policies of materialized views", run: func(x *trial) {
		x.write(createStream, "CREATE MATERIALIZED VIEW @_keys AS SELECT upper(k) AS k, count(*) FROM @ GROUP BY 1", fillStream, "CREATE ROLE @", "GRANT SELECT ON @_keys TO @",
			"ALTER MATERIALIZED VIEW @_keys ENABLE ROW LEVEL SECURITY", "CREATE POLICY p ON @_keys USING (k = 'K7' AND count > 0)")
		x.expect("K7", "SELECT FROM @_keys", "SET ROLE @", "SELECT k FROM @_keys")
	}},
	{name: "publications of tables", run: func(x *trial) {
		x.write(createTable, "CREATE PUBLICATION @ FOR TABLE @ WITH (topic = '@_out')", "INSERT INTO @ VALUES (1, 'published')")
		x.consume("@_out", "published")
	}},
	{name: "publications of views of streams", run: func(x *trial) {
		x.write(createStream, createTotals, "CREATE PUBLICATION @ FOR TABLE @_totals WITH (topic = '@_out')", fillStream)
		x.consume("@_out", `"k7"`)
	}},
	{name: "reading the past", run: func(x *trial) {
		x.write(createTable, "INSERT INTO @ VALUES (1, 'before')")
		moment := x.write("SELECT clock_timestamp() FROM pg_sleep(0.01)")
		x.write("SELECT pg_sleep(0.01)", "UPDATE @ SET v = 'after'")
		x.expect("before", "TABLE @", "SET miracledb.as_of = '"+moment+"'", "SELECT v FROM @")
	}},
	{name: "row security", run: func(x *trial) {
		x.write(createStream, fillStream, "CREATE ROLE @", "GRANT SELECT ON @ TO @", "ALTER TABLE @ ENABLE ROW LEVEL SECURITY", "CREATE POLICY p ON @ USING (n < 10)")
		x.expect("10", "TABLE @", "SET ROLE @", "SELECT count(*) FROM @")
	}},
	{name: "watermarks through views", run: func(x *trial) {
		x.write(createStream, "CREATE MATERIALIZED VIEW @_even AS SELECT n, ts FROM @ WHERE n % 2 = 0",
			"CREATE MATERIALIZED VIEW @_minutes WITH (emit = 'on_window_close') AS SELECT window_start, count(*) FROM tumble(@_even, ts, '1 minute') GROUP BY 1",
			fillStream, passFirstMinute)
		x.await("30", "SELECT count FROM @_minutes")
	}},
	{name: "backups", run: func(x *trial) {
		x.request(x.reader, "POST /v1/backups", fmt.Sprintf(`{"repo": %q}`, "file://"+x.t.TempDir()), `"backup":`)
	}},
	{name: "branches", refusals: map[string]string{kafkaFollower: "--brokers cannot be branched", shards: "--brokers cannot be branched"}, run: func(x *trial) {
		x.request(x.reader, "POST /v1/branches", fmt.Sprintf(`{"data": %q}`, filepath.Join(x.t.TempDir(), "branch")), `"position"`)
	}},
	{name: "health and metrics", run: func(x *trial) {
		x.request(x.reader, "GET /v1/health", "", `"ready":true`)
		x.request(x.reader, "GET /metrics", "", "miracledb_log_sequence")
	}},
	{name: "cluster check", refusals: map[string]string{oneNode: "not a member", kafkaFollower: "not a member"}, run: func(x *trial) {
		x.request(x.reader, "POST /v1/cluster/check", "", `"equal":true`)
	}},
}
