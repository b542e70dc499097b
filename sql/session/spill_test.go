package session_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func spillQueries() []string {
	queries := []string{
		"SELECT id, s FROM a ORDER BY k DESC NULLS LAST, s, id",
		"SELECT id, ARRAY[k, id], ROW(s, n), interval '1 hour' * k FROM a ORDER BY n", // equal rows keep their order
		"SELECT id FROM a ORDER BY s, id LIMIT 20000 OFFSET 3",
		"SELECT id, s FROM a ORDER BY n DESC LIMIT 4000 OFFSET 3",
		"SELECT to_json(r) FROM (SELECT id, CASE WHEN k > 9 THEN ROW(a) ELSE ROW(to_timestamp(k), s) END r FROM a ORDER BY s, id OFFSET 0) mixed",
		"SELECT array_agg(DISTINCT k) FROM a",
		"SELECT DISTINCT k, s FROM a",
		"SELECT DISTINCT ON (k) k, id FROM a ORDER BY k DESC, id DESC",
		"SELECT count(DISTINCT s), sum(DISTINCT k), md5(string_agg(s, ',' ORDER BY n, id)), percentile_disc(0.3) WITHIN GROUP (ORDER BY k) FROM a",
	}
	unordered := []string{
		"SELECT k, count(*), avg(n), min(s), count(DISTINCT n), array_agg(id) FROM a GROUP BY k",
		"SELECT id % 3, array_agg(k), array_agg(DISTINCT k ORDER BY k DESC), count(DISTINCT s) FILTER (WHERE id > 9) FROM a GROUP BY 1",
		// These have few groups, whose states are large without keeping all arguments. Some grow only after others have filled the memory.
		"SELECT id % 12, max(repeat(s, 20)), min(repeat(s, 20)) FILTER (WHERE id > 5000) FROM a GROUP BY 1",
		"SELECT id % 12, last(repeat(s, 20), id) FROM a GROUP BY 1",
		"SELECT id % 12, approx_count_distinct(id) FROM a GROUP BY 1",
		"SELECT k, s, grouping(k, s), sum(id) FROM a GROUP BY CUBE (k, s)",
		"SELECT id, rank() OVER (PARTITION BY n ORDER BY k), sum(id) OVER (PARTITION BY k), lag(s) OVER (ORDER BY id) FROM a",
		"SELECT id, avg(n) OVER (), lag(s, k) OVER (ORDER BY n), row_number() OVER (), first(id, k) OVER (ORDER BY n ROWS 3 PRECEDING) FROM a", // peers keep their order
		"WITH RECURSIVE w(i) AS (SELECT 1 UNION SELECT (i + 1) % 5000 FROM w) SELECT * FROM w",
		"WITH RECURSIVE w AS (SELECT id, s FROM a UNION ALL SELECT id * 9, s FROM w WHERE id < 9000) SELECT * FROM w",
		"SELECT rate(n, t), time_weight('linear', t, id), lttb(t, id, 9) FROM (SELECT *, to_timestamp(k) t FROM a) a GROUP BY id % 2",
		"SELECT id % 2, time_bucket_gapfill(1, k, 5, 2600), locf(max(s)), gap_fill(avg(n), 'linear'), gap_fill(max(id) FILTER (WHERE k > 2000), 'backward') FROM a GROUP BY 1, 2",
		"SELECT a.id, c.* FROM a LEFT JOIN LATERAL (SELECT id, s FROM b WHERE b.n = nullif(a.n, 1) AND b.k <= a.k AND b.id <> a.id ORDER BY k DESC LIMIT 2) c ON true",
		"WITH w AS MATERIALIZED (SELECT * FROM a) SELECT max(s) FROM w UNION ALL SELECT s FROM w",
		"SELECT id, s = ANY (SELECT s FROM b WHERE id > 4004) FROM a WHERE id < 9",
	}
	for _, op := range []string{"UNION", "INTERSECT", "INTERSECT ALL", "EXCEPT", "EXCEPT ALL"} {
		unordered = append(unordered, "SELECT k FROM a "+op+" SELECT k FROM b")
	}
	for on, left := range map[string]string{
		"a.k = b.k AND a.id % 3 <> b.id % 3 AND a.s <> b.s":       "a",
		"a.id % 3 = b.id % 2 AND b.id + length(b.s) > a.id * 700": "(SELECT * FROM a WHERE id < 12) a",                        // two keys have all rows
		"b.id + 0 < 3000 - a.id * 500":                            "(SELECT id, repeat(s, 20) FROM a ORDER BY id LIMIT 11) a", // no key
	} {
		for _, kind := range []string{"LEFT", "RIGHT"} {
			unordered = append(unordered, "SELECT a.id, b.s FROM "+left+" "+kind+" JOIN b ON "+on)
		}
		for _, not := range []string{"", "NOT"} {
			unordered = append(unordered, "SELECT id FROM "+left+" WHERE "+not+" EXISTS (SELECT FROM (SELECT * FROM b LIMIT 9999) b WHERE "+on+")") // LIMIT rules out lookups
		}
	}
	for _, q := range append(unordered, "SELECT a.id, b.s FROM a JOIN b USING (k)", "SELECT a.id, b.s FROM a FULL JOIN b USING (k)") {
		queries = append(queries, "SELECT count(*), sum(hashtext(q::text)) FROM ("+q+") q")
	}
	return queries
}

// Every operator gives the same rows from disk as from memory. temp_file_limit = 0 proves that it did spill.
func TestSpill(t *testing.T) {
	roomy, tight := nodetest.Start(t).Connect(t), connectTight(t)
	setup := []string{"SET miracledb.route = 'row'",
		"CREATE TABLE a (id int PRIMARY KEY, k int, n numeric, s text)", "CREATE TABLE b (LIKE a INCLUDING ALL)",
		"INSERT INTO a SELECT i, nullif(i * 7919 % 2500, 7), i % 13 / 4.0, repeat(md5((i % 4000)::text), 8) FROM generate_series(1, 6000) i",
		"INSERT INTO b SELECT id, k * 2, n, s FROM a WHERE id <= 5000"}
	nodetest.Exec(t, roomy, setup...)
	nodetest.Exec(t, tight, setup...)
	for _, q := range spillQueries() {
		if got, want := nodetest.Text(t, tight, q), nodetest.Text(t, roomy, q); got != want {
			t.Errorf("%s\nspilled   %.200q\nin memory %.200q", q, got, want)
		}
		nodetest.Exec(t, tight, "SET temp_file_limit = 0")
		if _, err := tight.Exec(t.Context(), q); code(err) != "53400" {
			t.Errorf("%s\nwithout temporary files: %v, want 53400", q, err)
		}
		nodetest.Exec(t, tight, "RESET temp_file_limit")
	}
}

// connectTight starts a server whose queries spill at once. No temporary file may be open at the test's end.
func connectTight(t *testing.T) *pgx.Conn {
	dir := t.TempDir()
	c := nodetest.StartWith(t, node.Config{Data: dir, Spill: node.Spill{Query: 8 * limit.KiB}}).Connect(t)
	t.Cleanup(func() {
		descriptors, _ := filepath.Glob("/proc/self/fd/*")
		for _, fd := range descriptors {
			if target, _ := os.Readlink(fd); strings.HasPrefix(target, filepath.Join(dir, "spill")) {
				t.Errorf("%s is still open", target)
			}
		}
	})
	return c
}

// A query without an end stops at temp_file_limit and at statement_timeout.
func TestRunawaySpill(t *testing.T) {
	c := connectTight(t)
	nodetest.Exec(t, c, "SET miracledb.route = 'row'")
	for _, q := range []string{
		"WITH RECURSIVE w(i) AS (SELECT 1 UNION SELECT i + 1 FROM w) SELECT count(*) FROM w",
		"WITH RECURSIVE w(i) AS (SELECT 1 UNION ALL SELECT d FROM w, generate_series(1, 9) d) SELECT count(*) FROM w",
		"SELECT count(*) OVER () FROM generate_series(1, 1e15)",
		"DECLARE c SCROLL CURSOR FOR SELECT generate_series(1, 1e15); MOVE ALL c",
	} {
		for setting, state := range map[string]string{"temp_file_limit = '1MB'": "53400", "statement_timeout = 100": "57014"} {
			nodetest.Exec(t, c, "BEGIN", "SET LOCAL "+setting)
			nodetest.Refused(t, c, q, state)
			nodetest.Exec(t, c, "ROLLBACK")
		}
	}
}

// Only a result that is itself too large is refused.
func TestCollectedLimit(t *testing.T) {
	c := connectTight(t)
	const large = " FROM repeat('x', 1000000) s, generate_series(1, 1100) i" // the rows share one text
	nodetest.Expect(t, c, "SELECT length(last(s, i))"+large, "1000000")
	nodetest.Refused(t, c, "SELECT (SELECT cardinality(ARRAY(SELECT s"+large+" WHERE i > n))) FROM generate_series(0, 0) n", "54000")
}

// A cursor goes back to its rows on disk while it still reads new ones, and after its transaction.
func TestCursorOnDisk(t *testing.T) {
	c := connectTight(t)
	nodetest.Exec(t, c, "BEGIN", "DECLARE c SCROLL CURSOR WITH HOLD FOR SELECT repeat(i || ' ', 20000) FROM generate_series(1, 400) i")
	fetch := func(i int) {
		if got := nodetest.Text(t, c, fmt.Sprint("FETCH ABSOLUTE ", i, " c")); !strings.HasPrefix(got, fmt.Sprint(i, " ")) {
			t.Fatalf("row %d is %.20q", i, got)
		}
	}
	for _, i := range []int{150, 131, 300, 160, 1} {
		fetch(i)
	}
	nodetest.Exec(t, c, "COMMIT")
	fetch(400)
	nodetest.Exec(t, c, "CLOSE c")
}

// A series makes its rows as they are read.
func TestLongSeries(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	for q, want := range map[string]string{
		"SELECT i FROM generate_series(1, 1000000000000) i OFFSET 5000 LIMIT 1":                     "5001",
		"SELECT count(*) FROM generate_series(9223372036854775800, 9223372036854775807, 7)":         "2",
		"SELECT count(*) FROM generate_series(-9223372036854775800, -9223372036854775807, -5)":      "2",
		"SELECT generate_series(1, 1e15) OFFSET 5000 LIMIT 1":                                       "5001",
		"SELECT i FROM (VALUES (1e15)) v(n), generate_series(1, n) i OFFSET 5000 LIMIT 1":           "5001",
		"SELECT n FROM generate_series(now(), '9999-01-01', '1 s') WITH ORDINALITY g(t, n) LIMIT 1": "1",
		"SELECT count(*) FROM generate_series(1, NULL::int)":                                        "0",
	} {
		if got := nodetest.Text(t, c, q); got != want {
			t.Errorf("%s: %s, want %s", q, got, want)
		}
	}
	if _, err := c.Exec(t.Context(), "SELECT * FROM generate_series(1, 2, 0)"); code(err) != "22023" {
		t.Errorf("a step of 0: %v", err)
	}
}
