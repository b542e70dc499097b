package views_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const (
	createStream = "CREATE TABLE e (k int, data jsonb) WITH (append_only)"
	createScale  = "CREATE OR REPLACE FUNCTION scale(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS "
)

func TestViewsFollowAReplacedPlainView(t *testing.T) {
	t.Parallel()
	const plain, replaced = "CREATE VIEW p AS SELECT id, a FROM t", "CREATE OR REPLACE VIEW p AS "
	checkMigrations(t, []migration{
		{"an upcast", []string{createStream, `INSERT INTO e VALUES (1, '{"euros": 12}')`, "CREATE VIEW p AS SELECT k, (data->>'euros')::int * 100 AS cents FROM e",
			"$create v AS SELECT k, sum(cents) FROM p GROUP BY k", `INSERT INTO e VALUES (1, '{"cents": 1}')`,
			replaced + "SELECT k, coalesce((data->>'cents')::int, (data->>'euros')::int * 100) AS cents FROM e", `INSERT INTO e VALUES (1, '{"cents": 350}')`}, "1|1551"},
		{"another table, through a second view", []string{plain, "CREATE VIEW q AS TABLE p", "$create v AS TABLE q", "CREATE TABLE u AS SELECT 5 AS id, 6 AS a",
			replaced + "TABLE u; DROP TABLE t", "INSERT INTO u VALUES (7, 8)"}, "5|6\n7|8"},
		{"the key is lost", []string{plain, "$create m AS TABLE p", "$create v AS SELECT id, count(*) FROM m GROUP BY id",
			replaced + "SELECT id, a FROM t UNION ALL SELECT id, b FROM t", "INSERT INTO t VALUES (2, 0, 0)"}, "1|2\n2|2"},
		{"rows can be retracted", []string{createStream, "INSERT INTO e VALUES (1), (1)", "CREATE VIEW p AS SELECT k, 1::bigint AS n FROM e", "$create v AS TABLE p",
			replaced + "SELECT k, count(*) AS n FROM e GROUP BY k", "INSERT INTO e VALUES (1)"}, "1|3"},
		{"a new column", []string{plain, "$create v AS TABLE p", replaced + "SELECT id, a, b FROM t", "UPDATE t SET a = 11"}, "1|11"},
		{"two views that read each other", []string{plain, "$create m AS TABLE p", "$create v AS SELECT m.a, p.a AS pa FROM m JOIN p USING (id)",
			replaced + "SELECT id, b AS a FROM t"}, "20|20"},
		{"a rollback", []string{plain, "$create v AS TABLE p", "BEGIN; SAVEPOINT s;" + replaced + "SELECT id, b AS a FROM t; ROLLBACK TO s; COMMIT"}, "1|10"},
	})
}

func TestViewsFollowFunctionsAndTypes(t *testing.T) {
	t.Parallel()
	const (
		mood   = "CREATE TYPE mood AS ENUM ('x')"
		latest = "$create v WITH (on_fault = 'skip') AS SELECT m::mood, count(*) FROM (SELECT k, max(data->>'m') AS m FROM e GROUP BY k) l GROUP BY 1"
		early  = `INSERT INTO e VALUES (1, '{"m": "x"}'), (2, '{"m": "y"}')`
	)
	checkMigrations(t, []migration{
		{"a body", []string{createScale + "'BEGIN RETURN n * 2; END'", "$create v AS SELECT sum(scale(a)) FROM t", createScale + "'BEGIN RETURN n * 3; END'",
			"INSERT INTO t VALUES (2, 1, 1)"}, "33"},
		{"a callee under a plain view", []string{createScale + "'BEGIN RETURN n * 2; END'", "CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN scale($1) + 1",
			"CREATE VIEW p AS SELECT f(a) FROM t", "$create v AS TABLE p", createScale + "'BEGIN RETURN n * 3; END'"}, "31"},
		{"a fold's step", []string{"CREATE FUNCTION step(int, int) RETURNS int IMMUTABLE RETURN $1 + $2",
			"CREATE AGGREGATE fold(int) (SFUNC = step, STYPE = int, INITCOND = '1')", "$create v AS SELECT fold(a ORDER BY id) FROM t",
			"CREATE OR REPLACE FUNCTION step(int, int) RETURNS int IMMUTABLE RETURN $1 * $2", "INSERT INTO t VALUES (2, 3, 0)"}, "30"},
		{"a label that an event has had", []string{mood, createStream, latest, early, "ALTER TYPE mood ADD VALUE 'y'", "ALTER TYPE mood ADD VALUE 'z'",
			`INSERT INTO e VALUES (2, '{"m": "z"}')`}, "x|1\nz|1"},
		{"a label on which the view fails", []string{mood, createStream, "$create v AS SELECT (data->>'m')::mood FROM e", early, "ALTER TYPE mood ADD VALUE 'y'"}, "x\ny"},
		{"a label in a function", []string{mood, createStream, "CREATE FUNCTION f(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1::mood; END'",
			"$create v AS SELECT f(data->>'m') FROM e", early, "ALTER TYPE mood ADD VALUE 'y'"}, "x\ny"},
		{"labels are exchanged in a composite", []string{"CREATE TYPE mood AS ENUM ('x', 'y'); CREATE TYPE pair AS (m mood)", createStream, early,
			"$create v AS SELECT k, (jsonb_populate_record(NULL::pair, data)).m FROM e",
			"ALTER TYPE mood RENAME VALUE 'x' TO 'z'; ALTER TYPE mood RENAME VALUE 'y' TO 'x'; ALTER TYPE mood RENAME VALUE 'z' TO 'y'"}, "1|x\n2|y"},
	})
}

func TestAChangeThatAViewCannotFollowIsRefused(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE USER ann PASSWORD 'secret'; GRANT CREATE ON SCHEMA public TO ann; CREATE TABLE secret AS SELECT 'classified' AS word")
	ann := fixture.ConnectAs(t, s, "ann")
	nodetest.Exec(t, ann, "CREATE TABLE t AS SELECT 1 AS n", createScale+"'BEGIN RETURN n; END'", "CREATE VIEW p AS SELECT scale(n) AS n FROM t",
		"CREATE MATERIALIZED VIEW v AS TABLE p", "CREATE UNIQUE INDEX ON v (n)")
	for statement, state := range map[string]string{
		"CREATE OR REPLACE VIEW p AS SELECT n / 0 AS n FROM t":              "22012",
		"CREATE OR REPLACE VIEW p AS SELECT word::int AS n FROM secret":     "42501",
		"CREATE OR REPLACE VIEW p AS SELECT pg_backend_pid() AS n FROM t":   "2BP01",
		"CREATE OR REPLACE VIEW p AS TABLE t UNION ALL TABLE t":             "23505",
		"CREATE OR REPLACE VIEW p AS SELECT n FROM v":                       "42P17",
		createScale + "'BEGIN RETURN (SELECT max(t.n) FROM public.t); END'": "2BP01",
		"ALTER FUNCTION scale VOLATILE":                                     "2BP01",
	} {
		nodetest.Refused(t, ann, statement, state)
	}
	nodetest.Expect(t, ann, "BEGIN; CREATE OR REPLACE VIEW p AS SELECT 2 * n AS n FROM t; TABLE v; ROLLBACK", "2")
	nodetest.Exec(t, c, "ALTER MATERIALIZED VIEW v OWNER TO miracledb")
	nodetest.Refused(t, ann, "CREATE OR REPLACE VIEW p AS SELECT 2 * n AS n FROM t", "42501")
	nodetest.Expect(t, c, "TABLE v", "1")
}

// startWithExpiredSale returns a session of a database whose view totals is the only place that has a sale of 100.
func startWithExpiredSale(t *testing.T) (*nodetest.Server, *pgx.Conn, *clock.Manual) {
	now := clock.NewManual(time.Now())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('x'); CREATE TABLE shops (id int PRIMARY KEY, name varchar(9)); INSERT INTO shops VALUES (1, 'x')",
		"CREATE TABLE sales (shop int, cents int NOT NULL, unused int) WITH (append_only, retention = '1 hour')", createScale+"'BEGIN RETURN n; END'",
		"CREATE VIEW p AS SELECT shop, scale(cents) AS cents FROM sales",
		"CREATE MATERIALIZED VIEW totals AS SELECT name::mood, sum(cents) AS cents FROM p JOIN shops ON id = shop GROUP BY 1", "INSERT INTO sales VALUES (1, 100)")
	now.Advance(3 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM sales", "0")
	return s, c, now
}

func TestTotalsOfExpiredEventsOutliveAChangeOfNames(t *testing.T) {
	t.Parallel()
	s, c, now := startWithExpiredSale(t)
	nodetest.Exec(t, c, "ALTER TABLE sales RENAME cents TO amount", "ALTER TABLE sales ADD note text", "ALTER TABLE sales DROP unused", "ALTER TABLE sales RENAME TO sold",
		"ALTER TABLE sold ALTER amount DROP NOT NULL", "ALTER TYPE mood ADD VALUE 'y'", "ALTER TYPE mood RENAME TO kind", "ALTER VIEW p RENAME TO q",
		"CREATE OR REPLACE VIEW q AS SELECT s.shop, public.scale(s.amount) AS cents FROM sold s", "COMMENT ON FUNCTION scale IS 'none'", "INSERT INTO sold VALUES (1, 1)")
	nodetest.Expect(t, c, "TABLE totals", "x|101")
	s.Stop(t)
	_, c = fixture.StartAt(t, s.Data, now)
	nodetest.Expect(t, c, "TABLE totals", "x|101")
	nodetest.Exec(t, c, "INSERT INTO shops VALUES (2, 'y')", "INSERT INTO sold VALUES (1, 1), (2, 5)")
	nodetest.Expect(t, c, "TABLE totals ORDER BY 1", "x|102\ny|5")
}

func TestTotalsOfExpiredEventsAreLostOnlyOnRequest(t *testing.T) {
	t.Parallel()
	_, c, _ := startWithExpiredSale(t)
	const counted = " AS SELECT name::mood, sum(cents) AS cents, count(*) FROM p JOIN shops ON id = shop GROUP BY 1"
	for _, statement := range []string{"CREATE OR REPLACE MATERIALIZED VIEW totals" + counted, createScale + "'BEGIN RETURN -n; END'",
		"CREATE OR REPLACE VIEW p AS SELECT shop, cents FROM sales", "ALTER TYPE mood RENAME VALUE 'x' TO 'z'"} {
		nodetest.Refused(t, c, statement, "55000")
	}
	nodetest.Exec(t, c, "INSERT INTO sales VALUES (1, 1)")
	nodetest.Expect(t, c, "TABLE totals", "x|101")
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW totals WITH (discard_expired)"+counted)
	nodetest.Expect(t, c, "SELECT totals.*, reloptions FROM totals, pg_class WHERE relname = 'totals'", "x|1|1|")
}

func TestAReplacementCannotReadLessHistory(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(time.Now())
	_, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only, retention = '1 hour'); CREATE DOMAIN d AS int; CREATE TYPE other AS ENUM ('x')",
		createScale+"'BEGIN RETURN n::d; END'", "CREATE MATERIALIZED VIEW archive AS TABLE s", "CREATE VIEW p AS TABLE archive", "CREATE VIEW q AS TABLE s",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM p", "CREATE MATERIALIZED VIEW direct AS SELECT sum(scale(n)) FROM q", "INSERT INTO s VALUES (11)")
	nodetest.Refused(t, c, "CREATE OR REPLACE VIEW q AS SELECT n::d::int AS n FROM s", "55000")
	now.Advance(3 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	nodetest.Refused(t, c, "CREATE OR REPLACE VIEW p AS TABLE s", "55000")
	nodetest.Exec(t, c, "ALTER TYPE other RENAME VALUE 'x' TO 'y'")
	nodetest.Expect(t, c, "SELECT * FROM total, direct", "11|11")
}

func TestAPlainViewCannotMoveClosedWindows(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	const bucketed = "CREATE OR REPLACE VIEW p AS SELECT time_bucket('1 %s', ts) AS window_start FROM s WHERE k IS DISTINCT FROM %d"
	p.exec(fmt.Sprintf(bucketed, "minute", 0), fmt.Sprintf(fixture.CreateFinal, "closed", "SELECT window_start, count(*) AS n FROM p GROUP BY 1"))
	p.insert(1, 10, 70)
	nodetest.Refused(t, p.c, fmt.Sprintf(bucketed, "hour", 0), "55000")
	p.exec(fmt.Sprintf(bucketed, "minute", 2))
	p.insert(2, 75)
	p.insert(1, 80, 200)
	p.expect("closed", "1 2|0")
}

func TestKeptRowsAreComputedAgainOnceNothingNeedsThem(t *testing.T) {
	t.Parallel()
	const filtered = "$replace m AS SELECT k FROM e WHERE k > 1"
	published := func(then string) []string {
		return []string{createStream, "INSERT INTO e VALUES (1), (2), (3)", "$create m AS SELECT k FROM e", "$create v AS SELECT sum(k) FROM m",
			"CREATE PUBLICATION feed FOR TABLE m WITH (topic = 'out')", "$replace m WITH (discard_expired) AS SELECT k FROM e WHERE k > 1", "DROP PUBLICATION feed", then}
	}
	checkMigrations(t, []migration{{"another query", published("$replace m AS SELECT k FROM e WHERE k > 2"), "3"}, {"the same query", published(filtered), "5"}})
}
