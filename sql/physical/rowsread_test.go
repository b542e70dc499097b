package physical_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// wholesale is a small version of TPC-C's schema. Each large table has 12,000 rows or more.
func wholesale(t *testing.T) *pgx.Conn {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, strings.Split(`CREATE TABLE district (w int, d int, next int, PRIMARY KEY (w, d))
CREATE TABLE customer (w int, d int, c int, last varchar(16), first text, credit char(2), since timestamp, tags text[], info jsonb, PRIMARY KEY (w, d, c))
CREATE TABLE orders (w int, d int, o int, c int, entered timestamptz NOT NULL, carrier int, state text, priority int, PRIMARY KEY (w, d, o))
CREATE TABLE line (w int, d int, o int, n int, item int, amount numeric(6,2), PRIMARY KEY (w, d, o, n))
CREATE TABLE stock (w int, item int, quantity int, PRIMARY KEY (w, item))
INSERT INTO district SELECT w, d, 1201 FROM generate_series(1, 2) w, generate_series(1, 5) d
INSERT INTO customer SELECT w, d, c, 'Name' || c % 400, md5(c::text), CASE WHEN c = 7 THEN 'BC' ELSE 'GC' END, timestamp '2024-01-01' + (c * 10 + w * 5 + d) * interval '1 hour', ARRAY['t' || c, 'all'], jsonb_build_object('ref', c) FROM district, generate_series(1, 1200) c
INSERT INTO orders SELECT w, d, o, o * 7 % 1200 + 1, timestamptz '2024-01-01 00:00Z' + (o * 10 + w * 5 + d) * interval '1 minute', CASE WHEN o < 1199 THEN o % 10 END, CASE WHEN o = 600 THEN 'open' ELSE 'done' END, o % 3 FROM district, generate_series(1, 1200) o
INSERT INTO line SELECT w, d, o, n, (o * 13 + n * 31 + d * 977) % 6000, n FROM orders, generate_series(1, 2) n
INSERT INTO stock SELECT w, i, i % 90 FROM generate_series(1, 2) w, generate_series(0, 5999) i
CREATE INDEX ON customer (w, d, last, first)
CREATE INDEX ON customer (lower(first))
CREATE INDEX ON customer (credit)
CREATE INDEX ON customer (since)
CREATE INDEX ON customer USING gin (tags)
CREATE INDEX ON customer USING gin (info)
CREATE INDEX ON orders (state)
CREATE UNIQUE INDEX ON orders (w, d, c, o)
CREATE INDEX ON orders (entered)
CREATE INDEX ON orders (carrier)
CREATE INDEX ON orders (priority DESC, entered) WHERE state = 'done'
CREATE INDEX ON line (item)
CREATE INDEX ON stock (item) WHERE quantity IN (3, 4) OR quantity > 88
CREATE VIEW totals AS SELECT w, d, o, sum(amount) AS total FROM line GROUP BY w, d, o
CREATE VIEW events AS SELECT entered AS at, o AS id FROM orders UNION ALL SELECT entered, -o FROM orders WHERE priority = 1
CREATE MATERIALIZED VIEW sold AS SELECT item, count(*) AS lines, max(o) AS last FROM line GROUP BY item
CREATE INDEX ON sold (last)`, "\n")...)
	return c
}

// TestRowsRead checks that everyday statements read about as many rows as they need.
func TestRowsRead(t *testing.T) {
	c := wholesale(t)
	statements := []struct {
		most int64
		text string
		args []any
	}{
		{100, "SELECT count(DISTINCT s.item) FROM line l, stock s WHERE l.w = $1 AND l.d = $2 AND l.o < $3 AND l.o >= $3 - 20 AND s.w = $1 AND s.item = l.item AND quantity < 15", []any{1, 2, 900}},
		{2, "SELECT last, next FROM customer k, district t WHERE t.w = $1 AND k.w = t.w AND k.d = t.d AND t.d = 3 AND c = 9", []any{1}},
		{3, "SELECT c FROM customer WHERE w = 1 AND d = 2 AND last = 'Name7' ORDER BY first", nil},
		{3, "SELECT min(o), max(o) FROM orders WHERE w = 1 AND d = 2", nil},
		{2, "SELECT o FROM orders WHERE w = 1 AND d = 2 AND c = 8 ORDER BY o DESC LIMIT 1", nil},
		{40, "SELECT o FROM orders WHERE (w, d, o) > (1, 5, 1195) ORDER BY w, d, o LIMIT 20", nil},
		{40, "SELECT o FROM orders WHERE ($1::int IS NULL OR o > $1) AND w = 1 AND d = 1 ORDER BY o LIMIT 20", []any{500}},
		{40, "SELECT o FROM orders WHERE (w, d, o) < (2, 4, 1100) ORDER BY w DESC, d DESC, o DESC LIMIT 20", nil},
		{40, "SELECT o FROM orders WHERE w = 1 AND (d, o) > (1, 700) ORDER BY d, o LIMIT 20", nil},
		{20, "SELECT o FROM orders WHERE NOT (carrier IS NOT NULL OR w <> 1)", nil},
		{20, "SELECT c FROM customer WHERE tags @> ARRAY['all'] AND credit = 'BC'", nil},
		{20, strings.Repeat("SELECT a.* FROM stock a JOIN (", 9) + "SELECT * FROM stock WHERE w = 1 AND item = 5" + strings.Repeat(") b USING (w, item) ORDER BY a.w LIMIT 5", 9), nil},
		{40, "SELECT o FROM orders WHERE d IN (2, 3) AND w IN (1, 2) AND o IN (5, 6)", nil},
		{3, "SELECT c FROM orders WHERE (w, d, o) IN ((1, 1, 1), (2, 2, 2), (1, 5, 77))", nil},
		{40, "SELECT o FROM orders WHERE carrier IS NULL OR state = 'open'", nil},
		{40, "SELECT o FROM orders WHERE state = $1 AND entered > '2024-01-09 08:00Z'", []any{"done"}},
		{10, "SELECT o FROM orders WHERE state = $1 AND entered > '2024-01-02'", []any{"open"}},
		{20, "SELECT o FROM orders WHERE state = $1 ORDER BY priority DESC, entered LIMIT 5 FOR UPDATE SKIP LOCKED", []any{"done"}},
		{40, "SELECT o FROM orders ORDER BY entered DESC NULLS LAST, c LIMIT 20", nil},
		{40, "SELECT o FROM orders WHERE carrier > 0 ORDER BY carrier DESC NULLS LAST LIMIT 20", nil},
		{70, "SELECT o, last FROM orders JOIN customer USING (w, d, c) ORDER BY entered DESC LIMIT 20", nil},
		{70, "SELECT o, total FROM orders LEFT JOIN totals USING (w, d, o) WHERE state = 'open'", nil},
		{120, "SELECT w, d, o, count(*) FROM line GROUP BY w, d, o ORDER BY w, d, o LIMIT 20", nil},
		{120, "SELECT id FROM events ORDER BY at DESC LIMIT 10", nil},
		{20, "SELECT last FROM customer JOIN orders USING (w, d, c) JOIN line USING (w, d, o) WHERE item = 44", nil},
		{20, "SELECT c FROM orders k WHERE EXISTS (SELECT FROM line l WHERE (l.w, l.d, l.o) = (k.w, k.d, k.o) AND item = 44)", nil},
		{30, "SELECT c FROM orders k WHERE state = 'open' AND NOT EXISTS (SELECT FROM line l WHERE (l.w, l.d, l.o) = (k.w, k.d, k.o))", nil},
		{70, "SELECT c FROM customer WHERE lower(first) LIKE $1", []any{"c4c%"}},
		{30, "SELECT c FROM customer WHERE since >= timestamptz '2024-03-01 00:00Z' AND since < date '2024-03-02'", nil},
		{0, "SELECT count(*) FROM orders WHERE entered > date '5874897-12-31'", nil},
		{10, "SELECT c FROM customer WHERE credit = 'BC'", nil},
		{20, "SELECT c FROM customer WHERE tags @> ARRAY['all', 't9'] OR info @> '{\"ref\": 5}'", nil},
		{20, "SELECT c FROM customer WHERE tags @> ARRAY['all'] ORDER BY w, d, c LIMIT 5", nil},
		{20, "SELECT c FROM customer WHERE tags @> ARRAY['t1100'] ORDER BY w, d, c LIMIT 5", nil},
		{70, "SELECT c FROM customer WHERE lower(first) ~ '^c4c.'", nil},
		{70, "SELECT item, quantity FROM sold JOIN stock USING (item) WHERE w = 1 ORDER BY last DESC LIMIT 10", nil},
		{5, "UPDATE stock s SET quantity = v.n FROM (VALUES (1, 5, 1), (2, 6, 2)) v (w, item, n) WHERE (s.w, s.item) = (v.w, v.item)", nil},
		{30, "DELETE FROM line l USING orders k WHERE (l.w, l.d, l.o) = (k.w, k.d, k.o) AND state = 'open'", nil},
		{20, "DELETE FROM stock WHERE w = 1 AND item IN (SELECT item FROM stock WHERE w = 1 ORDER BY item LIMIT 5 FOR UPDATE SKIP LOCKED)", nil},
		{20, "DELETE FROM stock WHERE (w, item) IN (SELECT w, item FROM stock ORDER BY w, item LIMIT 5 FOR UPDATE SKIP LOCKED)", nil},
		{10, "SELECT w FROM stock WHERE quantity IN (4, 3) ORDER BY item LIMIT 3", nil},
		{10, "SELECT w FROM stock WHERE quantity = ANY ($1) ORDER BY item LIMIT 3", []any{[]int{3, 89}}},
		{10, "SELECT w FROM stock WHERE quantity = $1 OR quantity > $2 ORDER BY item LIMIT 3", []any{4, 88}},
		{30, "DELETE FROM stock WHERE ctid IN (SELECT ctid FROM stock WHERE w = 2 LIMIT 10)", nil},
		{30, "DELETE FROM stock WHERE ctid = ANY (ARRAY(SELECT ctid FROM stock WHERE w = 2 LIMIT 10 FOR UPDATE SKIP LOCKED))", nil},
		{30, "WITH batch AS (SELECT ctid FROM stock WHERE w = 2 LIMIT 10 FOR UPDATE) DELETE FROM stock USING batch WHERE stock.ctid = batch.ctid", nil},
		{5, "UPDATE stock SET quantity = 0 WHERE ctid = (SELECT ctid FROM stock WHERE quantity = 3 ORDER BY item LIMIT 1 FOR UPDATE SKIP LOCKED)", nil},
		{40, "SELECT * FROM (SELECT o, row_number() OVER (ORDER BY entered DESC) n FROM orders) s WHERE n <= 20", nil},
		{70, "SELECT * FROM (SELECT o, rank() OVER (ORDER BY entered) n FROM orders) s WHERE n BETWEEN $1 AND $2", []any{11, 20}},
		{40, "SELECT o, lag(c) OVER e, lead(c, 2) OVER e FROM orders WINDOW e AS (ORDER BY entered) ORDER BY entered LIMIT $1 OFFSET $2", []any{10, 10}},
		{40, "SELECT o, sum(c) OVER (PARTITION BY w, d ORDER BY o) FROM orders ORDER BY w, d, o LIMIT 20", nil},
		{40, "SELECT o, row_number() OVER () FROM orders LIMIT 20", nil},
		{250, "SELECT count(*) FROM stock s JOIN line l ON l.item BETWEEN s.item AND s.item + 2 WHERE s.w = 1 AND s.item < 15", nil},
		{150, "SELECT count(b.c) FROM orders a JOIN orders b ON b.entered > a.entered - interval '5 minutes' AND b.entered <= a.entered WHERE a.state = 'open'", nil},
		{2, "MERGE INTO stock s USING (SELECT 2 AS w, 77 AS item) v ON (s.w, s.item) = (v.w, v.item) WHEN MATCHED THEN UPDATE SET quantity = 0", nil},
	}
	for _, writes := range []string{"SELECT 1", "UPDATE orders SET c = 1 WHERE o = 3; UPDATE customer SET first = 'x' WHERE c = 3; UPDATE stock SET quantity = 1 WHERE item = 4000"} {
		for _, s := range statements {
			nodetest.Exec(t, c, "BEGIN", writes)
			if a := nodetest.Analyze(t, c, s.text, s.args...); a.RowsRead > s.most || a.Executor != "row executor" {
				t.Errorf("after %.10s: %s\nhas read %d rows in the %s, want at most %d: %+v", writes, s.text, a.RowsRead, a.Executor, s.most, a.Plan.Scans())
			}
			nodetest.Exec(t, c, "ROLLBACK")
		}
	}
}

// Statistics follow the rows without ANALYZE, and a prepared statement follows its parameters.
func TestPlansFollowData(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, a int, b int)", "CREATE INDEX by_a ON t (a)", "CREATE INDEX by_b ON t (b)",
		"INSERT INTO t SELECT i, CASE WHEN i > 100 THEN 0 ELSE i END, i % 50 FROM generate_series(1, 3000) i", "PREPARE q(int) AS SELECT * FROM t WHERE a = $1 AND b = 7")
	index := func(a int) string {
		return nodetest.Analyze(t, c, fmt.Sprintf("EXECUTE q(%d)", a)).Plan.Scans()[0].Index
	}
	for range 2 {
		if common, rare := index(0), index(7); common != "by_b" || rare != "by_a" {
			t.Fatalf("a common value is found by %s, a rare one by %s", common, rare)
		}
	}
	nodetest.Exec(t, c, "UPDATE t SET a = 7 WHERE a = 0")
	nodetest.Until(t, "new statistics", func() bool { return index(7) == "by_b" && index(0) == "by_a" })
}

// A join whose left side is far larger than its estimate stops looking rows up, and one that is far smaller builds no hash table.
func TestJoinsAdapt(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int)", "CREATE INDEX ON t (k)", "INSERT INTO t SELECT i, i % 1000 FROM generate_series(1, 4000) i", "SET miracledb.route = row")
	const many, few = " FROM t l LEFT JOIN t r ON r.k = l.id WHERE l.id - l.id = 0", " FROM t l LEFT JOIN t r ON r.k = l.id WHERE abs(l.id) <> abs(l.id + (l.id = 5)::int)"
	nodetest.Expect(t, c, "SELECT count(*), count(r.id), sum(r.id)"+many, "6997|3996|7992000")
	scans := nodetest.Analyze(t, c, "SELECT r.id"+many).Plan.Scans()
	if len(scans) != 3 || scans[1].Loops > 1000 || scans[2].Read != 4000 {
		t.Errorf("many left rows: %+v", scans)
	}
	if a := nodetest.Analyze(t, c, "SELECT r.id"+few); a.Plan.Rows != 4 || a.RowsRead != 4004 {
		t.Errorf("one left row: %+v", a)
	}
}

// Policies do not keep a role from using an index, and estimates do not tell it about hidden rows.
func TestIndexesBelowPolicies(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, team int, secret text)", "INSERT INTO t SELECT i, i % 2, CASE WHEN i % 2 = 1 THEN 'hidden' ELSE i::text END FROM generate_series(1, 2000) i",
		"CREATE ROLE reader", "GRANT SELECT ON t TO reader", "ALTER TABLE t ENABLE ROW LEVEL SECURITY", "CREATE POLICY even ON t USING (team = 0)", "SET ROLE reader")
	// The number of rows read is hidden below a policy, so the plan has to show the search by key.
	for _, condition := range []string{"id = 8", "id = (SELECT 8) AND (id = 8 OR id = 9)"} {
		query := "SELECT * FROM t WHERE " + condition
		nodetest.Expect(t, c, query, "8|0|8")
		plan := nodetest.Text(t, c, "EXPLAIN ANALYZE "+query)
		if !strings.Contains(plan, "Index Scan using t_pkey") || !strings.Contains(plan, "Index Cond: (t.id = ") {
			t.Errorf("%s has the plan\n%s", query, plan)
		}
	}
	nodetest.Expect(t, c, "SELECT count(*) FROM t WHERE (secret = 'hidden' AND id = 1 / (SELECT 0)) OR id = 8", "1")
	nodetest.Expect(t, c, "SELECT count(*) FROM t WHERE id = 7 AND secret::int > 0", "0")
	shown := func(guess string) string {
		return fmt.Sprint(nodetest.Analyze(t, c, "SELECT * FROM t WHERE secret = '"+guess+"'").Plan)
	}
	if right, wrong := shown("hidden"), shown("absent"); right != wrong {
		t.Errorf("the plan of a hidden value is\n%s\nand that of another\n%s", right, wrong)
	}
}

// Job queues lock rows in a condition or a subquery below a LIMIT, and unlock only those that they get.
func TestLimitLocksNoFurtherRows(t *testing.T) {
	server := nodetest.Start(t)
	c, other := server.Connect(t), server.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE jobs (id int PRIMARY KEY, queue int)", "INSERT INTO jobs SELECT i, i % 3 FROM generate_series(1, 300) i")
	nodetest.Exec(t, other, "SELECT pg_advisory_lock(i) FROM generate_series(1, 4) i")
	for _, query := range []string{
		"SELECT id FROM jobs WHERE pg_try_advisory_xact_lock(id) LIMIT 1",
		"WITH c AS MATERIALIZED (SELECT id FROM jobs ORDER BY id) SELECT id FROM c WHERE pg_try_advisory_xact_lock(id) LIMIT 1",
		"SELECT id FROM (SELECT id FROM jobs ORDER BY id + 0 LIMIT 100) x WHERE pg_try_advisory_xact_lock(id) LIMIT 1",
	} {
		nodetest.Exec(t, c, "BEGIN")
		nodetest.Expect(t, c, query, "5")
		nodetest.Expect(t, c, "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()", "1")
		nodetest.Exec(t, c, "ROLLBACK")
	}
	for _, query := range []string{
		"WITH c AS (SELECT id FROM jobs ORDER BY id FOR UPDATE SKIP LOCKED) SELECT * FROM c LIMIT 2",
		"SELECT x.id FROM generate_series(0, 2) q, LATERAL (SELECT id FROM jobs WHERE queue = q ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) x LIMIT 2",
	} {
		nodetest.Exec(t, c, "BEGIN", query)
		nodetest.Expect(t, other, "SELECT count(*) FROM (SELECT FROM jobs FOR UPDATE SKIP LOCKED) x", "298")
		nodetest.Exec(t, c, "ROLLBACK")
	}
}

// A careless planner takes exponential time or memory for these, because conditions and sort keys grow at each level.
func TestDeepQueriesArePlanned(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "CREATE INDEX ON t (v)", "INSERT INTO t SELECT i, i % 10 + 1 FROM generate_series(1, 200) i")
	for _, level := range []string{
		"SELECT greatest(id, id + 0) AS id, v FROM (?) s",
		"SELECT id + id - id AS id, max(v) AS v FROM (SELECT s.id, t.v FROM (?) s JOIN t ON t.id = s.id) s WHERE v > 0 OR id < 0 GROUP BY 1",
		"SELECT s.id, s.v FROM t JOIN (SELECT id + v - v AS id, v + id - id AS v FROM (?) s) s ON t.id = s.id",
	} {
		query := "SELECT id, v FROM t"
		for range 40 {
			query = strings.Replace(level, "?", query, 1)
		}
		nodetest.Expect(t, c, "SELECT * FROM ("+query+") s ORDER BY id LIMIT 1", "1|2")
		nodetest.Expect(t, c, "SELECT max(id) FROM ("+query+") s", "200")
	}
}

// A date or timestamp bounds an index on a finer type exactly, also where a cast would fail.
func TestBoundsOfOtherTimeTypes(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET timezone = 'America/Sao_Paulo'", "CREATE TABLE t (ts timestamp, at timestamptz)", "CREATE INDEX ON t (ts)", "CREATE INDEX ON t (at)",
		"INSERT INTO t SELECT x, x FROM generate_series(timestamp '2018-11-01', '2018-11-07', '30 minutes') x",
		"INSERT INTO t SELECT x::timestamp, x::timestamptz FROM unnest('{-infinity,4714-11-24 00:00Z BC,294246-12-31 23:59:59.999999Z,infinity}'::text[]) x")
	for _, value := range []string{"date '2018-11-04'", "date '294247-01-01'", "date '5874897-12-31'", "date '4714-11-24 BC'", "date 'infinity'", "date '-infinity'",
		"timestamp '2018-11-04 00:30'", "timestamp '294246-12-31 23:59:59'"} {
		for _, column := range []string{"ts", "at"} {
			for _, op := range []string{"<", "<=", "=", ">=", ">"} {
				cond := column + " " + op + " " + value
				want := nodetest.Text(t, c, "SELECT count(*) FILTER (WHERE "+cond+") FROM t")
				query := "SELECT count(*) FROM (SELECT FROM t WHERE " + cond + " ORDER BY " + column + " LIMIT 1000) s"
				if got, read := nodetest.Text(t, c, query), nodetest.Analyze(t, c, query).RowsRead; got != want || op == "=" && fmt.Sprint(read) != want {
					t.Errorf("%s: %s rows of %d read, want %s", cond, got, read, want)
				}
			}
		}
	}
}

// 02:30 does not exist on that day, and is a later instant than 03:10. So a search among sorted local times cannot use an instant.
func TestSeekByInstant(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET timezone = 'Europe/Berlin'", "CREATE TABLE t (ts timestamp)",
		"INSERT INTO t SELECT timestamp '2024-03-31 02:30' FROM generate_series(1, 9) UNION ALL VALUES (timestamp '2024-03-31 03:10'), ('2024-03-31 01:00')")
	nodetest.Expect(t, c, `SELECT DISTINCT (SELECT ts FROM t WHERE ts <= at ORDER BY ts DESC LIMIT 1)::text
		FROM generate_series(timestamptz '2024-03-31 01:15Z', '2024-03-31 01:20Z', '10 seconds') at`, "2024-03-31 03:10:00")
}

// The row that is nearest in local time fails the tolerance, and an earlier one meets it.
func TestToleranceByInstant(t *testing.T) {
	const query = `SELECT r.ts::text FROM l LEFT JOIN LATERAL (SELECT ts FROM r WHERE r.k = l.k AND r.ts <= l.ts AND r.ts >= l.since ORDER BY ts DESC LIMIT 1) r ON true`
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET timezone = 'Europe/Berlin'", "CREATE TABLE l (k int, ts timestamp, since timestamptz)", "CREATE TABLE r (k int, ts timestamp)",
		"CREATE MATERIALIZED VIEW v AS "+query,
		"INSERT INTO l VALUES (1, '2024-03-31 03:20', '2024-03-31 01:20Z')", "INSERT INTO r VALUES (1, '2024-03-31 02:30'), (1, '2024-03-31 03:10')")
	nodetest.Expect(t, c, query, "2024-03-31 02:30:00")
	nodetest.Eventually(t, c, "TABLE v", "2024-03-31 02:30:00")
}

// The analytical engine takes long to plan a long condition, so the row executor answers it by an index.
func TestLongConditionsUseIndexes(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, owner int)", "INSERT INTO t SELECT i, i / 10 FROM generate_series(1, 50000) i", "CREATE INDEX ON t (owner)")
	var keys, alternatives []string
	for i := range 4000 {
		keys = append(keys, fmt.Sprint(1+i*7))
	}
	for i := range 500 {
		alternatives = append(alternatives, fmt.Sprintf("(owner = %d AND id > %d)", 1+i, 10*i+14))
	}
	list := strings.Join(keys, ", ")
	for cond, rows := range map[string]string{"id IN (" + list + ")": "4000", strings.Join(alternatives, " OR "): "2500"} {
		query := "SELECT count(owner) FROM t WHERE " + cond
		if a, got := nodetest.Analyze(t, c, query), nodetest.Text(t, c, query); a.Executor != "row executor" || a.RowsRead > 5000 || got != rows {
			t.Errorf("%.40s: the %s has read %d rows and counted %s", cond, a.Executor, a.RowsRead, got)
		}
	}
	nodetest.Exec(t, c, "SET miracledb.route = row")
	nodetest.Expect(t, c, "SELECT count(*) FILTER (WHERE id IN ("+list+")), count(*) FILTER (WHERE nullif(id, 2) NOT IN ("+list+")), "+
		"count(*) FILTER (WHERE id NOT IN (NULL, "+list+")) FROM t", "4000|45999|0")
}

// A session finds a row by a ctid that it has read, and scans for any other.
func TestRowsByPlace(t *testing.T) {
	server := nodetest.Start(t)
	c, other := server.Connect(t), server.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (name text, day date, n int, PRIMARY KEY (name, day))", "CREATE TABLE bare (n int)", "CREATE TABLE numbers (n int PRIMARY KEY)",
		"INSERT INTO t SELECT 'n' || i % 7, date '2024-01-01' + i, i FROM generate_series(1, 500) i", "INSERT INTO bare SELECT i % 100 FROM generate_series(1, 500) i",
		"INSERT INTO numbers VALUES (1)")
	place := func(c *pgx.Conn, n int) string {
		return "'" + nodetest.Text(t, c, fmt.Sprintf("SELECT ctid FROM t WHERE n = %d", n)) + "'"
	}
	known, unknown := place(c, 5), place(other, 6)
	if a := nodetest.Analyze(t, c, "SELECT n FROM t WHERE ctid = "+known); a.RowsRead != 1 || a.Plan.Rows != 1 {
		t.Errorf("by a known ctid: %+v", a)
	}
	nodetest.Expect(t, c, "SELECT n FROM t WHERE ctid IN ("+known+", "+unknown+", NULL, "+known+") AND n > 0 ORDER BY n", "5\n6")
	nodetest.Expect(t, c, "SELECT n FROM t WHERE ctid IN ("+known+", "+unknown+", "+known+") AND n > 5", "6")
	nodetest.Expect(t, c, "SELECT n FROM t WHERE ctid = "+known+" OR ctid = "+unknown+" ORDER BY n", "5\n6")
	nodetest.Expect(t, c, "SELECT count(*) FROM t WHERE ctid = (SELECT ctid FROM numbers)", "0")
	nodetest.Exec(t, other, "UPDATE t SET name = 'moved' WHERE n = 5")
	nodetest.Expect(t, c, "SELECT count(*) FROM t WHERE ctid = "+known, "0")
	nodetest.Exec(t, c, "BEGIN", "INSERT INTO bare VALUES (7)", "DELETE FROM bare WHERE ctid IN (SELECT ctid FROM bare WHERE n = 7 OFFSET 1)", "COMMIT")
	nodetest.Expect(t, c, "SELECT count(*), count(*) FILTER (WHERE n = 7) FROM bare", "496|1")
}

func TestIndexServesItsTransaction(t *testing.T) {
	server := nodetest.Start(t)
	c := server.Connect(t)
	fill := func(table string) string {
		return "INSERT INTO " + table + " SELECT i, i % 500, ARRAY[i] FROM generate_series(1, 2000) i"
	}
	const columns = " (id int PRIMARY KEY, v int, tags int[])"
	nodetest.Exec(t, c, "CREATE TABLE stored"+columns, fill("stored"), "CREATE TEMPORARY TABLE private"+columns, fill("private"))
	expect := func(query, want string) {
		t.Helper()
		if got, a := nodetest.Text(t, c, query), nodetest.Analyze(t, c, query); got != want || a.RowsRead > 10 {
			t.Errorf("%s gives %s after %d rows, want %s", query, got, a.RowsRead, want)
		}
	}
	for _, level := range []string{"READ COMMITTED", "SERIALIZABLE"} {
		for _, table := range []string{"stored", "private", "fresh"} {
			nodetest.Exec(t, c, "BEGIN ISOLATION LEVEL "+level, "CREATE TABLE fresh"+columns, fill("fresh"), "DELETE FROM "+table+" WHERE id = 7",
				"SAVEPOINT first", "CREATE INDEX new ON "+table+" (v)", "CREATE INDEX ON "+table+" USING gin (tags)")
			expect("SELECT sum(id) FROM "+table+" WHERE v = 7", "3021")
			nodetest.Exec(t, c, "UPDATE "+table+" SET v = 7 WHERE id = 8", "UPDATE "+table+" SET v = -1 WHERE id = 507")
			expect("SELECT sum(id) FROM "+table+" WHERE v = 7", "2522")
			expect("SELECT id FROM "+table+" ORDER BY v LIMIT 1", "507")
			expect("SELECT id FROM "+table+" WHERE tags @> '{9}'", "9")
			nodetest.Exec(t, c, "ROLLBACK TO first", "ALTER TABLE "+table+" ADD extra int DEFAULT 3", "CREATE INDEX new ON "+table+" ((v + extra))")
			expect("SELECT sum(id) FROM "+table+" WHERE v + extra = 11", "3032")
			nodetest.Exec(t, c, "TRUNCATE "+table, "INSERT INTO "+table+" VALUES (1, 8)")
			nodetest.Expect(t, c, "SELECT sum(id) FROM "+table+" WHERE v + extra = 11", "1")
			nodetest.Exec(t, c, "ROLLBACK")
		}
	}
}

// Each of these queries takes many seconds to plan, each in another phase.
func TestPlanningIsCanceled(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "SET statement_timeout = '100ms'")
	repeat := func(n int, format string) (text string) {
		for i := range n {
			text += fmt.Sprintf(format, i, i+1)
		}
		return text
	}
	for _, query := range []string{
		"WITH c0 AS (TABLE t)" + repeat(1900, ", c%[2]d AS (SELECT id, v + 1 AS v FROM c%[1]d)") + " TABLE c1900",
		"SELECT FROM t WHERE true" + repeat(900, " AND (id = %d OR id > %d)"),
		"SELECT FROM t t0" + repeat(1500, " JOIN t t%[2]d ON t%[2]d.id = t%[1]d.v"),
	} {
		before := cpuTime(t)
		nodetest.Refused(t, c, query, "57014")
		if used := cpuTime(t) - before; used > 2*time.Second {
			t.Errorf("%.60s: planning went on for %v of CPU time", query, used)
		}
	}
	nodetest.Exec(t, c, "RESET statement_timeout")
}

func cpuTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano())
}
