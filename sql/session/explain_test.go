package session_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func explainTables(t *testing.T) *pgx.Conn {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY, name text)", "CREATE TABLE c (id int PRIMARY KEY, p int, v int)", "CREATE INDEX by_p ON c (p)",
		"INSERT INTO p SELECT i, 'É' || i FROM generate_series(1, 100) i", "INSERT INTO c SELECT i, i % 100, i FROM generate_series(1, 1000) i")
	return c
}

// scanCounts has "index or table: rows x loops, removed, read" for each scan.
func scanCounts(a nodetest.Analysis) string {
	var list []string
	for _, n := range a.Plan.Scans() {
		name := n.Relation
		if n.Index != "" {
			name = n.Index
		}
		list = append(list, fmt.Sprintf("%s: %dx%d -%d read %d", name, n.Rows, n.Loops, n.Removed, n.Read))
	}
	return strings.Join(list, "; ")
}

func TestExplainAnalyzeCounts(t *testing.T) {
	c := explainTables(t)
	nodetest.Exec(t, c, "BEGIN", "PREPARE byp(int) AS SELECT * FROM c WHERE p = $1")
	for _, x := range [][2]string{
		{"SELECT v FROM c WHERE id = 7", "c_pkey: 1x1 -0 read 1"},
		{"SELECT v FROM c WHERE id = 7 AND v = 8", "c_pkey: 0x1 -1 read 1"},
		{"SELECT v FROM c WHERE id = 7 FOR UPDATE", "c_pkey: 1x1 -0 read 1"},
		{"SELECT v FROM c WHERE id IN (1, 2, 5000)", "c_pkey: 2x1 -0 read 2"},
		{"SELECT sum(v) FROM c WHERE v % 10 = 0", "c: 100x1 -900 read 1000"},
		{"SELECT * FROM c WHERE p = 3 AND v > 500", "by_p: 5x1 -5 read 10"},
		{"SELECT v FROM c WHERE id > 990 AND v % 2 = 0 ORDER BY id", "c_pkey: 5x1 -5 read 10"},
		{"SELECT name FROM c JOIN p ON p.id = c.v / 10 WHERE c.p = 3 AND c.v > 100", "by_p: 9x1 -1 read 10; p_pkey: 1x9 -0 read 9"},
		{"SELECT (SELECT max(v) FROM c WHERE c.p = p.id AND random() < 2) FROM p WHERE id <= 4", "p_pkey: 4x1 -0 read 4; by_p: 10x4 -0 read 40"},
		{"SELECT * FROM c WHERE v % 2 = 0 LIMIT 0", "c: 0x0 -0 read 0"},
		{"EXECUTE byp(4)", "by_p: 10x1 -0 read 10"},
		{"UPDATE c SET v = 0 WHERE p = 5 AND v < 300", "by_p: 3x1 -7 read 10"},
		{"WITH gone AS (DELETE FROM c WHERE p = 6 RETURNING id) INSERT INTO p SELECT id + 1000, '' FROM gone", "by_p: 10x1 -0 read 10"},
		{"SELECT * FROM c WHERE p = 6", "by_p: 0x1 -0 read 0"},
	} {
		a := nodetest.Analyze(t, c, x[0])
		if got := scanCounts(a); got != x[1] {
			t.Errorf("%s:\n got %s\nwant %s", x[0], got, x[1])
		}
		read := int64(0)
		for _, n := range a.Plan.Scans() {
			read += n.Read
		}
		if a.RowsRead != read {
			t.Errorf("%s: %d rows read in all, %d by its scans", x[0], a.RowsRead, read)
		}
	}
	if a := nodetest.Analyze(t, c, "SELECT v + 1 FROM c WHERE id = $1", 9); a.Plan.Type != "Index Scan" || a.Plan.Rows != 1 || a.Plan.Estimate < 1 {
		t.Errorf("the root of a read by key: %+v", a.Plan)
	}
	if a := nodetest.Analyze(t, c, "DELETE FROM c WHERE p = 9 RETURNING id"); a.Plan.Type != "ModifyTable" || a.Plan.Rows != 10 {
		t.Errorf("the root of a DELETE: %+v", a.Plan)
	}
	if text := nodetest.Text(t, c, "EXPLAIN ANALYZE CREATE TABLE copied AS TABLE p"); !strings.HasPrefix(text, "Utility: ") || !strings.Contains(text, "Rows Read: 110") {
		t.Error(text)
	}
	text := nodetest.Text(t, c, "EXPLAIN (ANALYZE, COSTS off, TIMING off, SUMMARY off) SELECT * FROM c WHERE p = 3 AND v > 500")
	want := "Index Scan using by_p on c (actual rows=5 loops=1)\n  Index Cond: (c.p = 3)\n  Filter: (c.v > 500)\n  Rows Removed by Filter: 5\n  Rows Read: 10\n  Index Searches: 1"
	if !strings.HasSuffix(text, want) {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}
}

func TestExplainAnalyzeExecutors(t *testing.T) {
	c := explainTables(t)
	nodetest.Exec(t, c, "SET miracledb.route = analytic")
	a := nodetest.Analyze(t, c, "SELECT p, count(*) FROM c GROUP BY p")
	if a.Executor != "analytical engine" || a.Plan.Executor != a.Executor || a.Plan.Rows != 100 || a.RowsRead != 1000 || len(a.Fallbacks) != 0 {
		t.Errorf("in the engine: %+v", a)
	}
	const beyond = "SELECT count(DISTINCT lower(name)) FROM p"
	a = nodetest.Analyze(t, c, beyond)
	if len(a.Fallbacks) != 1 || a.Plan.Executor != "row executor" || a.Plan.Scans()[0].Rows != 100 {
		t.Errorf("after a fallback: %+v", a)
	}
	if text := nodetest.Text(t, c, "EXPLAIN ANALYZE "+beyond); len(a.Fallbacks) == 0 || !strings.Contains(text, "Fallback: "+a.Fallbacks[0]) {
		t.Errorf("no fallback in\n%s", text)
	}
}

// The counted run of each kind of node returns as many rows as the query, in both executors.
func TestExplainAnalyzeRootRows(t *testing.T) {
	c := explainTables(t)
	for _, route := range []string{"auto", "row"} {
		nodetest.Exec(t, c, "SET miracledb.route = "+route, "INSERT INTO c SELECT i, i % 100, i FROM generate_series(1001, 6000) i ON CONFLICT DO NOTHING")
		for _, q := range []string{
			"SELECT 1", "VALUES (1), (2)", "SELECT generate_series(1, 3)", "SELECT * FROM generate_series(1, 5) g WHERE g > 2",
			"SELECT DISTINCT ON (p) p, id FROM c ORDER BY p, id DESC", "SELECT p, count(*) FROM c GROUP BY ROLLUP (p) HAVING sum(v) > 180000",
			"SELECT initcap(p::text), count(*) FROM c GROUP BY p", "SELECT id FROM p UNION ALL SELECT p FROM c EXCEPT SELECT 1",
			"SELECT rank() OVER (ORDER BY v), sum(v) OVER () FROM c ORDER BY 1 LIMIT 7 OFFSET 2", "SELECT * FROM c ORDER BY id DESC LIMIT 3",
			"WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 9) SELECT * FROM r",
			"SELECT * FROM p FULL JOIN c ON c.p = p.id AND c.v < p.id + 100", "SELECT * FROM p WHERE id NOT IN (SELECT p FROM c)",
			"SELECT * FROM p, LATERAL (SELECT * FROM c WHERE c.v % 100 = p.id ORDER BY v LIMIT 2) l", "SELECT * FROM pg_class WHERE relname = 'c'",
		} {
			want := nodetest.Text(t, c, "SELECT count(*) FROM ("+q+") q")
			if a := nodetest.Analyze(t, c, q); fmt.Sprint(a.Plan.Rows) != want || a.Plan.Loops != 1 {
				t.Errorf("%s, %s: want %s rows, got %+v", route, q, want, a.Plan)
			}
			nodetest.Text(t, c, "EXPLAIN (FORMAT JSON) "+q)
			t.Log(nodetest.Text(t, c, "EXPLAIN ANALYZE "+q))
		}
	}
}

func TestIndexDefinitionHasCollation(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE t (a text, b text COLLATE "C")`, `CREATE INDEX i ON t (a COLLATE "C" text_pattern_ops DESC, b COLLATE "C", b COLLATE "default", lower(a) COLLATE "POSIX")`)
	nodetest.Expect(t, c, "SELECT pg_get_indexdef('i'::regclass)", `CREATE INDEX i ON public.t USING btree (a COLLATE "C" text_pattern_ops DESC, b, b COLLATE "default", lower(a) COLLATE "POSIX")`)
}
