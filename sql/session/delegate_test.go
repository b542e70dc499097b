package session_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

const (
	routeWhole = "analytical engine"
	routeCut   = "analytical engine and row executor"
	routeRows  = "row executor"
)

// sameAsByRows checks the route of queries, and that their answers are those of the row executor alone.
func sameAsByRows(t *testing.T, c *pgx.Conn, route string, queries ...string) {
	t.Helper()
	for _, q := range queries {
		nodetest.Exec(t, c, "SET miracledb.route = 'row'")
		want := nodetest.Text(t, c, q)
		nodetest.Exec(t, c, "RESET miracledb.route")
		if got := nodetest.Text(t, c, q); got != want {
			t.Errorf("%s\ngot  %.300q\nwant %.300q", q, got, want)
		}
		if plan := nodetest.Text(t, c, "EXPLAIN "+q); !strings.HasPrefix(plan, "Route: "+route+" (") {
			t.Errorf("%s\n%s\nwant route %s", q, plan, route)
		}
	}
}

// initcap, to_hex, array_agg and unnest stand for what DuckDB has no rule for.
func TestCutPlans(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE big (id int PRIMARY KEY, k int, n numeric(9,2), s text, code char(4), tags int[])", "CREATE TABLE small (k int PRIMARY KEY, name text)",
		"INSERT INTO big SELECT i, nullif(i % 50, 49), i / 7.0, 'Word ' || i % 90, 'é' || i % 12, ARRAY[i % 3, 7] FROM generate_series(1, 6000) i",
		"INSERT INTO small SELECT i, 'name ' || i FROM generate_series(0, 60) i")
	sameAsByRows(t, c, routeCut,
		"SELECT initcap(s), avg(n) FROM big GROUP BY s ORDER BY 1",
		"SELECT k, array_agg(id ORDER BY id) FROM big WHERE n < 30 GROUP BY k ORDER BY k",
		"SELECT id FROM big WHERE to_hex(k) <> '0' AND 100 / k > 30 AND n < 50 ORDER BY 1",
		"SELECT b.id, name FROM big b JOIN small USING (k) WHERE initcap(name || s) LIKE '%1word 1' ORDER BY 1",
		"SELECT name, count(b.id) FROM small m LEFT JOIN big b ON to_hex(b.k) = m.k::text GROUP BY 1 ORDER BY 1",
		"SELECT count(*), sum(y.n) FROM big x JOIN big y ON y.id = length(to_hex(x.id))",
		"SELECT tag, sum(n) FROM big, unnest(tags) tag GROUP BY 1 ORDER BY 1",
		"SELECT initcap(name) FROM small WHERE length(to_hex(k)) * k > (SELECT avg(k) FROM big) ORDER BY 1",
		"SELECT id, (SELECT initcap(name) FROM small WHERE small.k = big.k) FROM big WHERE n < 3 ORDER BY 1",
		"WITH w AS (SELECT k, sum(n) n FROM big GROUP BY k) SELECT to_hex(k) FROM w WHERE n = (SELECT max(n) FROM w)",
		"SELECT to_hex(1 + (random() * 0)::int) FROM (SELECT sum(n) FROM big) q",
		"SELECT time_bucket_gapfill(5, k, 0, 80), locf(max(n)) FROM big WHERE k >= 0 GROUP BY 1 ORDER BY 1",
		"SELECT k FROM big ORDER BY k FETCH FIRST 2 ROWS WITH TIES",
		"SELECT relname, (SELECT count(*) FROM big) FROM pg_class WHERE relname = 'big'")
	sameAsByRows(t, c, routeWhole,
		"SELECT count(*), (SELECT avg(n) FROM big) FROM big WHERE n > (SELECT avg(n) FROM big WHERE k > 3)",
		"SELECT count(*) FROM big b JOIN small m USING (k) WHERE n < (SELECT 0.2 * avg(n) FROM big WHERE k = m.k)",
		"SELECT k FROM small m WHERE (SELECT count(*) FROM big WHERE k = m.k) = 0 ORDER BY 1",
		"SELECT count(*) FROM (SELECT sum(n) FROM big) q",
		"SELECT code, count(*) FROM big WHERE code = 'é1' OR code IN ('é10     ', 'é2', 'é11 x') GROUP BY 1 ORDER BY 1",
		"SELECT count(*) FROM big WHERE code <> 'é1 ' AND code::char(6) <> 'é2' AND code = code::char(9)")
	sameAsByRows(t, c, routeRows, "SELECT initcap(s) FROM big WHERE id < 4", "SELECT initcap(s) FROM big WHERE n = 1 FOR UPDATE")
	nodetest.Exec(t, c, "BEGIN", "UPDATE small SET name = 'mine' WHERE k < 5")
	sameAsByRows(t, c, routeCut, "SELECT name, count(*) FROM big JOIN small USING (k) GROUP BY 1 ORDER BY 1")
	nodetest.Exec(t, c, "DELETE FROM big WHERE id < 9")
	sameAsByRows(t, c, routeRows, "SELECT to_hex(count(*)) FROM big")
}

// A value that DuckDB cannot compute may come after many rows.
func TestLateDecline(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE words (id int PRIMARY KEY, s text)", "CREATE TABLE times (n int PRIMARY KEY)", "INSERT INTO times SELECT generate_series(1, 20)",
		"INSERT INTO words SELECT i, CASE i WHEN 12000 THEN 'É' ELSE 'A' END FROM generate_series(1, 12000) i")
	for q, want := range map[string]int64{"SELECT lower(s || n) FROM words, times": 240000, "SELECT lower(s) FROM words": 12000} {
		if tag, err := c.Exec(t.Context(), q); err != nil || tag.RowsAffected() != want {
			t.Errorf("%s: %v, %v, want %d rows", q, tag, err, want)
		}
	}
}

// Files that are left out by a query's bounds have none of its rows.
func TestBoundedScans(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE m (id int PRIMARY KEY, n int, at timestamptz, local timestamp)")
	for _, span := range []string{"-3000, 0", "1, 2500"} { // a segment; then a tail and open rows
		if err := s.Columnar.Flush(); err != nil {
			t.Fatal(err)
		}
		nodetest.Exec(t, c, "INSERT INTO m SELECT i, nullif(i, 7), at, at FROM generate_series("+span+") i, LATERAL (SELECT timestamptz '2020-01-01Z' + i * interval '1 hour' AS at) q",
			"SET miracledb.route = 'analytic'", "SELECT count(*) FROM m", "RESET miracledb.route")
	}
	for _, cond := range []string{"n <= -3000", "n < -3000", "n = 0", "0 <= n", "1 > n", "n >= 2500", "n BETWEEN 2048 AND 2049", "n < 0 OR n > 2400", "n < 5000000000",
		"at >= '2020-01-01'", "at > date '2020-01-02'", "local <= timestamptz '2020-01-01 01:00+01'", "at < now() - interval '1 day'",
		"n > 2400 AND -n IN (SELECT n FROM m WHERE n < 0)"} {
		sameAsByRows(t, c, routeWhole, "SELECT count(*), sum(id) FROM m WHERE "+cond)
	}
	nodetest.Exec(t, c, "SET timezone = 'Asia/Tokyo'")
	sameAsByRows(t, c, routeWhole, "SELECT count(*) FROM m WHERE at >= date '2020-01-01' AND at < now() - interval '1 day'")
}

// The engine sees a view's rows after changes of any size, and an older snapshot keeps its own.
func TestEngineFollowsViews(t *testing.T) {
	s := nodetest.Start(t)
	c, old := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int, v int)", "INSERT INTO t SELECT i, i / 2, i % 5 / 4 FROM generate_series(1, 12000) i",
		"CREATE MATERIALIZED VIEW keyed AS SELECT k, max(v) v FROM t GROUP BY k", "CREATE MATERIALIZED VIEW bag AS SELECT k, v FROM t")
	queries := []string{"SELECT count(*), sum(k), sum(k * v) FROM keyed", "SELECT count(*), sum(k), sum(k * v) FROM bag"}
	sameAsByRows(t, c, routeRows, "SELECT k + 1 FROM keyed LIMIT 3", "TABLE bag")
	older := s.Connect(t) // than the mirrors
	nodetest.Exec(t, older, "BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT FROM t WHERE id = 1")
	defer sameAsByRows(t, older, routeWhole, queries...)
	nodetest.Exec(t, c, "DELETE FROM t WHERE id > 11990", "TABLE bag LIMIT 1")
	nodetest.Exec(t, old, "BEGIN ISOLATION LEVEL REPEATABLE READ")
	sameAsByRows(t, old, routeWhole, queries...)
	random := rand.New(rand.NewPCG(1, 2))
	for step := range 30 {
		from := random.IntN(3000)
		nodetest.Exec(t, c, fmt.Sprintf("UPDATE t SET v = (v + 1) %% 3 WHERE id BETWEEN %d AND %d", from, from+1<<random.IntN(11)),
			fmt.Sprintf("DELETE FROM t WHERE id BETWEEN %d AND %d", from, from+2), fmt.Sprintf("INSERT INTO t VALUES (%d, %d, 1)", -step, from*3))
		sameAsByRows(t, c, routeWhole, queries...)
	}
	sameAsByRows(t, old, routeWhole, queries...)
}

// A join builds its hash table from the side that distinct counts show to be smaller. Its rows come in the order of the other side.
func TestDistinctCountsChooseTheBuildSide(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE sales (item int, buyer int, name varchar(9), flag int) WITH (append_only)", "CREATE TABLE items (id int) WITH (append_only)",
		"INSERT INTO sales SELECT i, i / 3, i / 3, (i / 3 = 7)::int FROM generate_series(1, 100000) i",
		"INSERT INTO items SELECT generate_series(3000, 1, -1)")
	flushColumns(t, s, c, "sales, items WHERE id = item")
	const bySales, byItems = "21\n22\n23", "23\n22\n21"
	for filter, want := range map[string]string{"buyer = 7": byItems, "'7' = name": byItems, "flag = 1": bySales} {
		if got := nodetest.Text(t, c, "SELECT id FROM sales JOIN items ON id = item WHERE "+filter); got != want {
			t.Errorf("%s: %q, want %q", filter, got, want)
		}
	}
}
