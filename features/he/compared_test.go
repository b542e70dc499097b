package he_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// comparisons use the column x of the relation r as plain bytes.
var comparisons = []string{
	"SELECT id FROM r WHERE x = 't'",
	"SELECT id FROM r WHERE x <> 't' AND id > 0",
	"SELECT id FROM r WHERE x BETWEEN 'a' AND 'z'",
	"SELECT id FROM r WHERE x IN ('t', 'f')",
	"SELECT id FROM r WHERE 't' IN (x, 'f')",
	"SELECT id FROM r WHERE (id, x) > (1, 't')",
	"SELECT id FROM r WHERE x IS DISTINCT FROM 't'",
	"SELECT id FROM r WHERE coalesce(x, 'f') = 't'",
	"SELECT id FROM r WHERE 't'::bytea IN (SELECT x FROM r)",
	"SELECT id FROM r WHERE 't' = (SELECT x FROM r i WHERE i.id = r.id)",
	"SELECT id FROM r WHERE EXISTS (SELECT FROM r i WHERE r.x = 't')",
	"SELECT r.id FROM r, LATERAL (SELECT r.x AS y) l WHERE y = 't'",
	"SELECT CASE x WHEN 't' THEN 1 END FROM r",
	"SELECT nullif(x, 't'), 1 AS n FROM r",
	"SELECT greatest(x, 't') FROM r",
	"SELECT id FROM r ORDER BY x",
	"SELECT id, x FROM r ORDER BY 2 DESC LIMIT 1",
	"SELECT count(*) FROM r GROUP BY x",
	"SELECT count(*) FROM r GROUP BY ROLLUP (x)",
	"SELECT count(DISTINCT x) FROM r",
	"SELECT count(*) FILTER (WHERE x = 't') FROM r",
	"SELECT array_agg(id ORDER BY x) FROM r",
	"SELECT DISTINCT * FROM r",
	"SELECT DISTINCT ON (x) id FROM r",
	"SELECT rank() OVER (ORDER BY x) FROM r",
	"SELECT count(*) OVER (PARTITION BY x) FROM r",
	"SELECT x FROM r UNION SELECT x FROM r",
	"SELECT 't'::bytea EXCEPT SELECT x FROM r",
	"SELECT a.id FROM r a JOIN r b USING (x)",
	"SELECT a.id FROM r a LEFT JOIN r b ON a.x < b.x",
	"WITH w AS MATERIALIZED (SELECT 'f'::bytea AS y UNION ALL SELECT x FROM r) SELECT 1 AS n FROM w WHERE y = 't'",
	"SELECT id FROM (SELECT id, lag(x) OVER (ORDER BY id) AS y FROM r) l WHERE y = 't'",
	"SELECT id FROM r, unnest(ARRAY[x]) y WHERE y = 't'",
	"SELECT id FROM r ORDER BY row(x, id)",
	"SELECT id FROM r ORDER BY ARRAY[x]",
	"SELECT id FROM r ORDER BY x::text",
	"SELECT id FROM r ORDER BY x || ''",
	"SELECT id FROM r ORDER BY to_jsonb(x)",
	"SELECT id FROM r ORDER BY upper(format('%s', x))",
	"SELECT id FROM r WHERE concat(x) = 't'",
	"SELECT id FROM (SELECT id, to_jsonb(x) AS y FROM r) l WHERE y = 'true'",
	"SELECT id FROM r GROUP BY id ORDER BY array_agg(x)",
}

// rowsOnly matches the comparisons that DuckDB is not given.
var rowsOnly = regexp.MustCompile(`(?i)array|row\(|::text|to_jsonb|format\(|concat\(`)

// harmless statements use x without comparing its bytes by accident.
var harmless = []string{
	"SELECT id, x FROM r WHERE x IS NOT NULL ORDER BY id",
	"SELECT count(x), count(DISTINCT md5(x)) FROM r",
	"SELECT id FROM r WHERE encode(x, 'hex') = '00' OR length(x) > 1 ORDER BY he_key(x)",
	"SELECT x FROM r UNION ALL SELECT x FROM r",
	"SELECT x::text, to_jsonb(x), row(x, id) FROM r WHERE length(x::text) > 1 ORDER BY sha256(x)",
	"SELECT id FROM r WHERE to_jsonb(r)->>'id' = '1'",
}

func TestComparingCiphertextsIsRefused(t *testing.T) {
	u, c := newUser(t), nodetest.Start(t).Connect(t)
	a, b, n := u.encrypt(t, "keys", "compare", "1"), u.encrypt(t, "keys", "compare", "2"), u.encrypt(t, "keys", "sum", "3")
	nodetest.Exec(t, c, "SET miracledb.read = latest", "CREATE TABLE t (id int PRIMARY KEY, a bytea, b bytea, n bytea, plain bytea)",
		fmt.Sprintf("INSERT INTO t VALUES (1, '%s', '%s', '%s', 't'), (2, '%[2]s', '%[1]s', '%[3]s', 'f')", a, b, n))
	refused := func(statement string) {
		t.Helper()
		_, err := c.Exec(t.Context(), statement)
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "42804" || !strings.Contains(e.Message, "encrypted") {
			t.Errorf("%s: %v", statement, err)
		}
	}
	for i, source := range []struct {
		definition string
		known      bool // by the definition alone
	}{
		{"CREATE VIEW r AS SELECT id, he_lt(a, b) AS x FROM t", true},
		{"CREATE MATERIALIZED VIEW r AS SELECT id, he_sum(n) AS x FROM t GROUP BY id", true},
		{"CREATE TABLE r (id int, x bytea CHECK (he_key(x) <> '')); INSERT INTO r SELECT id, a FROM t", true},
		{"CREATE DOMAIN secret AS bytea CHECK (he_key(VALUE) <> ''); CREATE TABLE r (id int, x secret); INSERT INTO r SELECT id, a FROM t", true},
		{"CREATE TABLE r (id int, n bytea, x bytea GENERATED ALWAYS AS (he_add(n, n)) STORED); INSERT INTO r SELECT id, n FROM t", true},
		{"CREATE TABLE r AS SELECT id, he_eq(a, b) AS x FROM t", false},
		{"CREATE VIEW r AS SELECT id, n AS x FROM t", false},
		{"CREATE TABLE r AS SELECT id, n AS x FROM t; CREATE INDEX ON r (x)", false},
	} {
		t.Log(source.definition)
		nodetest.Exec(t, c, fmt.Sprintf("CREATE SCHEMA s%d; SET search_path = s%[1]d, public", i), source.definition)
		for _, executor := range []string{"row", "analytic"} {
			nodetest.Exec(t, c, "SET miracledb.route = "+executor)
			for _, q := range comparisons {
				if executor == "row" || !source.known && !rowsOnly.MatchString(q) {
					refused(q)
				}
			}
		}
		nodetest.Exec(t, c, "RESET miracledb.route")
		nodetest.Exec(t, c, harmless...)
		for _, q := range comparisons {
			if source.known {
				refused("CREATE MATERIALIZED VIEW v AS " + q)
			}
		}
	}
	for _, statement := range []string{
		"SELECT id FROM t WHERE a < b",
		"SELECT id FROM t WHERE he_lt(a, b)::text = 't'",
		"EXPLAIN SELECT id FROM t ORDER BY he_lt(a, b)",
		"DELETE FROM t WHERE he_lt(a, b) = 't'",
		"UPDATE t SET id = CASE WHEN a < b THEN 3 ELSE 4 END",
		"WITH gone AS (DELETE FROM t WHERE a = b RETURNING id) SELECT * FROM gone",
		"MERGE INTO t USING (SELECT 1 AS k) s ON id = k WHEN MATCHED AND he_eq(a, b) = 't' THEN DELETE",
		"COPY (SELECT id FROM t ORDER BY n) TO STDOUT",
		"CREATE TABLE copy AS SELECT DISTINCT n FROM t",
		"CREATE VIEW v AS SELECT id FROM t WHERE he_lt(a, b) = 't'",
		"CREATE INDEX ON t (he_lt(a, b))",
		"CREATE INDEX ON t (id) WHERE he_lt(a, b) = 't'",
		"CREATE INDEX ON s2.r (x)",
		"ALTER TABLE t ADD CHECK (he_lt(a, b) = 't')",
		"CREATE POLICY p ON t USING (he_lt(a, b) = 't')",
	} {
		refused(statement)
	}
	nodetest.Exec(t, c, "SELECT id, a FROM t GROUP BY id", "SELECT * FROM verify_view('s1.r')")

	// Other bytes are compared as before, in both executors.
	nodetest.Exec(t, c, "CREATE VIEW public.bytes AS SELECT id, plain AS x FROM t")
	for _, executor := range []string{"row", "analytic"} {
		nodetest.Exec(t, c, "SET miracledb.route = "+executor)
		expect(t, executor, nodetest.Text(t, c, "SELECT min(id) FROM bytes WHERE x < 't' GROUP BY x ORDER BY x"), "2")
	}
	nodetest.Exec(t, c, "RESET miracledb.route", "CREATE SCHEMA plain; SET search_path = plain, public", "CREATE VIEW r AS SELECT * FROM bytes")
	nodetest.Exec(t, c, comparisons...)
}

func TestViewFailsOnCiphertextsThatArriveLater(t *testing.T) {
	u, c := newUser(t), nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = latest", "CREATE TABLE e (id int PRIMARY KEY, s bytea)",
		"CREATE MATERIALIZED VIEW first AS SELECT id FROM e ORDER BY s LIMIT 1",
		"CREATE MATERIALIZED VIEW wrapped AS SELECT id FROM e ORDER BY s::text LIMIT 1",
		"CREATE MATERIALIZED VIEW ranked AS SELECT id FROM (SELECT id, row_number() OVER (ORDER BY s) AS n FROM e) r WHERE n = 1",
		"INSERT INTO e VALUES (1, 'b'), (2, 'a')", fmt.Sprintf("INSERT INTO e VALUES (3, '%s')", u.encrypt(t, "keys", "sum", "3")))
	views := []string{"first", "wrapped", "ranked"}
	for _, view := range views {
		if got, err := nodetest.TextErr(t.Context(), c, "SELECT * FROM "+view); err == nil || !strings.Contains(err.Error(), "encrypted") {
			t.Errorf("%s: %s, %v", view, got, err)
		}
	}
	nodetest.Exec(t, c, "DELETE FROM e WHERE id = 3")
	for _, view := range views {
		expect(t, view, nodetest.Text(t, c, "SELECT * FROM "+view), "2")
	}
}

// A view of either kind checks every value that it compares, and works as before over other bytes.
func TestViewsCheckWhatTheyCompare(t *testing.T) {
	u, c := newUser(t), nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = latest", "CREATE TABLE r (id int PRIMARY KEY, x bytea)", "INSERT INTO r VALUES (1, 't'), (2, 'f')")
	views := map[string]string{}
	for i, q := range comparisons {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE VIEW plain%d AS %s", i, q))
		views[fmt.Sprint("plain", i)] = q
		if i%3 != 0 && !testenv.Conformance() {
			continue
		}
		if _, err := c.Exec(t.Context(), fmt.Sprintf("CREATE MATERIALIZED VIEW live%d AS TABLE plain%[1]d", i)); err != nil {
			t.Errorf("%s: %v", q, err)
		} else if !strings.Contains(q, "r ORDER BY") || strings.Contains(q, "LIMIT") { // a materialized view has no order
			views[fmt.Sprint("live", i)] = q
		}
	}
	const byKey = "SELECT id, x FROM r GROUP BY id" // x depends on the key and is not compared
	nodetest.Exec(t, c, "CREATE VIEW by_key AS "+byKey, "CREATE MATERIALIZED VIEW live_by_key AS TABLE by_key",
		fmt.Sprintf("UPDATE r SET x = '%s'", u.encrypt(t, "keys", "sum", "3")), "TABLE by_key", "TABLE live_by_key")
	for view, q := range views {
		if _, err := nodetest.TextErr(t.Context(), c, "TABLE "+view); err == nil || !strings.Contains(err.Error(), "encrypted") {
			t.Errorf("%s AS %s: %v", view, q, err)
		}
	}
	nodetest.Exec(t, c, "UPDATE r SET x = CASE id WHEN 1 THEN 't' ELSE 'f' END::bytea")
	sorted := func(query string) string {
		return strings.Join(slices.Sorted(strings.SplitSeq(nodetest.Text(t, c, query), "\n")), " ")
	}
	for view, q := range views {
		expect(t, view+" AS "+q, sorted("TABLE "+view), sorted(q))
	}
}

// An index on bytes is used, and the values that it reaches are checked.
func TestIndexesCheckWhatTheyCompare(t *testing.T) {
	u, c := newUser(t), nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE r (id bytea PRIMARY KEY, x bytea, n int)", "CREATE INDEX ON r (x)", "CREATE INDEX ON r (substr(x, 2))",
		"CREATE INDEX ON r (n) WHERE x > 'z'", "INSERT INTO r SELECT ('k' || i)::bytea, ('v' || i)::bytea, i FROM generate_series(1, 2000) i",
		"CREATE ROLE reader", "GRANT SELECT ON r TO reader", "ALTER TABLE r ENABLE ROW LEVEL SECURITY", "CREATE POLICY positive ON r USING (n > 0)")
	for _, q := range []string{"SELECT n FROM r WHERE id = 'k7'", "SELECT n FROM r WHERE x IN ('v7', 'v8')", "SELECT n FROM r ORDER BY x LIMIT 1",
		"SELECT n FROM r WHERE substr(x, 2) = '7'", "SELECT n FROM r WHERE x > 'z'", "SELECT b.n FROM r a JOIN r b USING (x) WHERE a.id = 'k7'",
		"UPDATE r SET n = 7 WHERE id = 'k7'"} {
		if a := nodetest.Analyze(t, c, q); a.RowsRead > 5 {
			t.Errorf("%s has read %d rows", q, a.RowsRead)
		}
	}
	one, two := u.encrypt(t, "keys", "sum", "1"), u.encrypt(t, "keys", "sum", "2")
	insert := "INSERT INTO r VALUES ('secret', '" + one + "', 0)"
	nodetest.Refused(t, c, insert, "42804")
	nodetest.Exec(t, c, "DROP INDEX r_substr_idx, r_n_idx", insert)
	for _, q := range []string{"SELECT n FROM r ORDER BY x LIMIT 1", "SELECT n FROM r WHERE x > 'z'", "SELECT n FROM r WHERE x = '" + two + "'",
		"SELECT n FROM r WHERE substr(x, 2) > 'A'", "SELECT n FROM r WHERE x IN ('a', '" + one + "')"} {
		nodetest.Refused(t, c, q, "42804")
	}
	nodetest.Exec(t, c, "SET ROLE reader")
	nodetest.Expect(t, c, "SELECT count(*) FROM r WHERE x < 'a'", "0") // no error tells about the hidden row
	plan := nodetest.Text(t, c, "EXPLAIN ANALYZE SELECT n FROM r WHERE id = 'k7'")
	if !strings.Contains(plan, "Index Scan using r_pkey") || !strings.Contains(plan, "Index Cond: (r.id = ") {
		t.Errorf("below a policy, the plan is\n%s", plan)
	}
}

func TestDecryptKeepsTheRest(t *testing.T) {
	u := newUser(t)
	u.mustSQL(t, fmt.Sprintf("CREATE TABLE t (n bytea, other bytea); INSERT INTO t VALUES ('%s', 'ab')", u.encrypt(t, "keys", "sum", "42")))
	for query, want := range map[string]string{
		"SELECT 'none', he_sum(n) FROM t WHERE false":              "none|",
		"SELECT other, n FROM t":                                   `\x6162|42`,
		"COPY t TO STDOUT":                                         "42\t" + `\\x6162`,
		"SELECT to_json(ARRAY[n]) FROM t":                          `["42"]`,
		"COPY (SELECT json_build_object('n', n) FROM t) TO STDOUT": `{"n" : "42"}`,
	} {
		expect(t, query, u.reads(t, query), want)
	}
	if out, err := u.miracledb(t, u.mustSQL(t, "SET bytea_output = escape; SELECT n FROM t"), "he", "decrypt", "--keys", "keys"); err == nil {
		t.Errorf("the escape format reads %.40q", out)
	}
	expect(t, "NULL among values", u.must(t, u.must(t, "1\n\n2\n", "he", "encrypt", "--keys", "keys", "--for", "compare", "--per-line", "1"),
		"he", "decrypt", "--keys", "keys"), "1\n\n2\n")
}
