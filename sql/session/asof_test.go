package session_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

var asOfQueries = []string{
	"SELECT l.id, q.ts FROM l LEFT JOIN LATERAL (SELECT * FROM r WHERE k = l.k AND ts <= l.ts ORDER BY ts DESC LIMIT 1) q ON true",
	"SELECT l.id, q.* FROM l, LATERAL (SELECT id, id + l.id FROM r WHERE l.k = k AND l.ts > ts ORDER BY ts DESC, id LIMIT 1) q WHERE q.id % 2 = 0",
	"SELECT l.id, q.* FROM l LEFT JOIN LATERAL (SELECT id, 5 FROM r WHERE ts >= l.ts AND id % 3 = 0 ORDER BY ts, id DESC LIMIT 1) q ON q.id > 90",
	"SELECT l.id, q.ts FROM l, LATERAL (SELECT ts FROM r WHERE k = l.k AND ts < l.ts ORDER BY ts DESC LIMIT 1) q WHERE q.ts < '2024-01-01 00:30'",
	"SELECT id, (SELECT ts FROM r WHERE k = l.k AND ts < l.ts AND ts > l.ts - interval '3 minutes' ORDER BY ts DESC LIMIT 1) FROM l WHERE isfinite(ts)",
	"SELECT id, (SELECT id FROM r WHERE k = l.k AND ts > l.ts ORDER BY ts, id LIMIT 1), (SELECT ts FROM r WHERE k = l.k ORDER BY ts LIMIT 1) FROM l",
	"SELECT l.id, q.id FROM l LEFT JOIN LATERAL (SELECT id FROM r WHERE k = l.k ORDER BY ts DESC, id DESC LIMIT 1) q ON true",
	"SELECT l.id, q.id FROM l, LATERAL (SELECT id FROM r WHERE k = l.k ORDER BY ts DESC NULLS LAST, id LIMIT 2) q",
	"SELECT l.id, q.id /* row */ FROM l, LATERAL (SELECT id FROM r WHERE k = l.k AND ts <= l.ts AND id <> l.id ORDER BY ts DESC, id LIMIT 2 OFFSET 1) q",
	"SELECT id, k FROM r WHERE k IN (3, 1, NULL, 3) AND k < 4 AND ts > '2024-01-01 00:04' AND ts <= '2024-01-01 00:36' AND id >= 5",
	"SELECT DISTINCT ON (k) k, ts, id FROM r ORDER BY k, ts DESC, id DESC",
	"SELECT DISTINCT ON (k) k, ts FROM r ORDER BY k DESC, ts",
	"SELECT DISTINCT ON (k, id % 2) k, ts FROM r WHERE id > 20 ORDER BY k, id % 2, ts DESC NULLS LAST",
}

// As-of joins and latest rows give PostgreSQL's answers: with NULLs, ties, infinities and most rows in one key, with and without an index.
func TestAsOfJoins(t *testing.T) {
	postgres, err := pgx.Connect(t.Context(), testenv.Postgres(t))
	if err != nil {
		t.Fatal(err)
	}
	defer postgres.Close(t.Context())
	c := nodetest.Start(t).Connect(t)
	const rows = `SELECT i id, CASE WHEN i % 10 > 0 THEN 3 ELSE nullif(i % 7, 0) END k, CASE i WHEN 11 THEN 'infinity' WHEN 12 THEN '-infinity'
		ELSE timestamp '2024-01-01' + nullif(i * i % 101, 100) * interval '1 minute' END ts FROM generate_series(1, 400) i`
	for _, r := range []struct{ key, with, where string }{
		{"", " WITH (append_only, topic = 'stream')", ""},
		{", PRIMARY KEY (k, ts, id)", "", " AND k IS NOT NULL AND ts IS NOT NULL"},
		{", PRIMARY KEY (k, id)", "", " AND k IS NOT NULL"},
	} {
		for conn, with := range map[*pgx.Conn]string{postgres: "", c: r.with} {
			nodetest.Exec(t, conn, "DROP TABLE IF EXISTS l, r", "CREATE TABLE l AS "+rows, "CREATE TABLE r (id int, k int, ts timestamp"+r.key+")"+with,
				"INSERT INTO r SELECT * FROM l WHERE id < 300 AND k IS DISTINCT FROM 5"+r.where)
		}
		for _, q := range asOfQueries {
			q = "SELECT * FROM (" + q + ") q ORDER BY 1, 2"
			checkRoutes(t, c, q, nodetest.Text(t, postgres, q))
		}
	}
}

// A join that looked at all pairs would have ten billion of them here, and meet the timeout on any machine.
func TestAsOfJoinIsNotQuadratic(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (k int, n bigint) WITH (append_only)", "INSERT INTO s SELECT 1, generate_series(1, 100000)", "SET statement_timeout = '60s'")
	const before = "(SELECT n FROM s WHERE k = l.k AND n < l.n ORDER BY n DESC LIMIT 1)"
	checkRoutes(t, c, "SELECT sum(l.n - r.n) FROM s l, LATERAL "+before+" r", "99999")
	checkRoutes(t, c, "SELECT sum(n - "+before+") FROM s l", "99999")
	checkRoutes(t, c, "SELECT count(*) /* row */ FROM s l, LATERAL "+strings.Replace(before, "LIMIT 1", "LIMIT 2", 1)+" r", "199997")
}

func TestLatestRowsUseTheKey(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE m (k int, n int, PRIMARY KEY (k, n))", "INSERT INTO m SELECT i % 2, i FROM generate_series(1, 12000) i",
		"CREATE TABLE keys AS SELECT generate_series(0, 1) k")
	for _, q := range []string{"SELECT DISTINCT ON (k) n FROM m ORDER BY k, n DESC",
		"SELECT n FROM keys, LATERAL (SELECT n FROM m WHERE k = keys.k ORDER BY n DESC LIMIT 1) q ORDER BY k"} {
		if plan := nodetest.Text(t, c, "EXPLAIN "+q); !strings.HasPrefix(plan, "Route: row executor") || !strings.Contains(plan, "Index Scan using m_pkey") {
			t.Errorf("%s:\n%s", q, plan)
		}
		checkRoutes(t, c, q, "12000\n11999")
	}
}
