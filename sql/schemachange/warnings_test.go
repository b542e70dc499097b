package schemachange_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// connectWithWarnings returns a connection, and a function that runs a statement on it and fails unless there is one warning for each text.
func connectWithWarnings(t *testing.T) (*pgx.Conn, func(statement string, want ...string)) {
	config, err := pgx.ParseConfig(nodetest.Start(t).DSN())
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { got = append(got, n.Message) }
	c, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(t.Context()) })
	return c, func(statement string, want ...string) {
		t.Helper()
		got = nil
		nodetest.Exec(t, c, statement)
		if !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%s: got the warnings %q, want %q", statement, got, want)
		}
	}
}

func TestOnlyAViewThatHadRowsHasUnsentChanges(t *testing.T) {
	c, expect := connectWithWarnings(t)
	nodetest.Exec(t, c, "CREATE TABLE s (a int) WITH (append_only)", "CREATE MATERIALIZED VIEW v AS SELECT 10 / a AS r FROM s",
		"CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')", "INSERT INTO s VALUES (0)")
	nodetest.Eventually(t, c, "SELECT state FROM miracledb_publications", "failing")
	expect("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT 10 / greatest(a, 1) AS r FROM s")
	nodetest.Eventually(t, c, "SELECT _value FROM out", `{"r":10}`)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = false)", "INSERT INTO s VALUES (2)")
	nodetest.Refused(t, c, "DROP MATERIALIZED VIEW v", "55000")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled)")
	expect("DROP MATERIALIZED VIEW v", `loses "v"`)
}

func TestPublishingATableByANullableKeyWarns(t *testing.T) {
	c, expect := connectWithWarnings(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, a int UNIQUE, b int NOT NULL UNIQUE, UNIQUE (a, b))")
	const warning = `column "a" of "t" may be NULL`
	expect("CREATE PUBLICATION single FOR TABLE t WITH (topic = 'single', key = 'a')", warning)
	expect("CREATE PUBLICATION pair FOR TABLE t WITH (topic = 'pair', key = 'b, a')", warning)
	expect("CREATE PUBLICATION with_id FOR TABLE t WITH (topic = 'with_id', key = 'a, id')")
	expect("CREATE PUBLICATION inserts FOR TABLE t WITH (topic = 'inserts', key = 'a', publish = 'insert')")
	expect("CREATE PUBLICATION envelopes FOR TABLE t WITH (topic = 'envelopes', key = 'a', format = 'debezium')")
	expect("CREATE PUBLICATION not_null FOR TABLE t WITH (topic = 'not_null', key = 'b')")
	expect("ALTER PUBLICATION not_null SET (key = 'a')", warning)
}

// Each hint must name every view whose rows would be lost by following it.
func TestHintsNameTheViewsThatCannotBeComputedAgain(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	const function = "CREATE OR REPLACE FUNCTION %s(v int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT v * %d'"
	nodetest.Exec(t, c, fmt.Sprintf(function, "f", 2), fmt.Sprintf(function, "g", 2), "CREATE TABLE dim (v int PRIMARY KEY)",
		"CREATE TABLE e (v int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1s', retention = '1 hour')",
		"CREATE MATERIALIZED VIEW minutes WITH (retention = '1 day') AS SELECT time_bucket('1 minute', ts) ts, sum(f(v)) s FROM e GROUP BY 1",
		"CREATE MATERIALIZED VIEW days AS SELECT time_bucket('1 day', ts) ts, sum(s) s FROM minutes GROUP BY 1",
		"CREATE MATERIALIZED VIEW closed WITH (emit = 'on_window_close') AS SELECT window_start, sum(g(v)) FROM tumble(e, ts, '1 day') GROUP BY 1",
		"CREATE MATERIALIZED VIEW joined AS SELECT * FROM e LEFT JOIN lookup(dim) USING (v)",
		fmt.Sprintf(function, "h", 2), "CREATE TYPE sign AS ENUM ('-', '+'); CREATE TABLE signs (s sign, v int CHECK (h(v) > 0))",
		"CREATE MATERIALIZED VIEW signed AS SELECT ts, CASE WHEN h(s::int) < 0 THEN '-'::sign END FROM days")
	for statement, want := range map[string]string{
		"ALTER FUNCTION f RENAME TO other":  `views "minutes", "days", "signed" have rows that cannot be computed again`,
		"ALTER FUNCTION g RENAME TO other":  "To keep the view, use CREATE OR REPLACE",
		"DROP FUNCTION h":                   `view "signed" has rows that cannot be computed again`,
		"DROP TYPE sign":                    `view "signed" has rows that cannot be computed again`,
		"DROP FUNCTION g":                   "windows that are still open",
		"DROP MATERIALIZED VIEW minutes":    `views "days", "signed" have rows that cannot be computed again`,
		"DROP TABLE dim":                    `view "joined" has rows that cannot be computed again`,
		"ALTER TABLE dim DROP v":            `view "joined" has rows that cannot be computed again`,
		"ALTER TABLE dim ALTER v TYPE text": `view "joined" has rows that cannot be computed again`,
		"ALTER TABLE dim ADD z serial":      `view "joined" has rows that cannot be computed again`,
	} {
		_, err := c.Exec(t.Context(), statement)
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || !strings.Contains(e.Hint, want) || strings.Contains(e.Hint, "second view") {
			t.Errorf("%s: %#v", statement, err)
		}
	}
}

func TestAdviceOnUnboundedStateFitsTheQuery(t *testing.T) {
	c, expect := connectWithWarnings(t)
	nodetest.Exec(t, c, "CREATE TABLE prices (item text PRIMARY KEY, price int)", "CREATE TABLE plain (item text) WITH (append_only)",
		"CREATE TABLE timed (item text, at timestamptz) WITH (append_only)")
	expect("CREATE MATERIALIZED VIEW a AS SELECT sum(price) FROM plain JOIN prices USING (item)", "JOIN lookup(prices)")
	expect("CREATE MATERIALIZED VIEW b AS SELECT sum(price) FROM plain JOIN lookup(prices) USING (item)")
	expect("CREATE MATERIALIZED VIEW c AS SELECT DISTINCT item FROM timed", "WHERE at > now()")
	expect("CREATE MATERIALIZED VIEW d AS SELECT DISTINCT item FROM plain", "add a column with the time")
	expect("CREATE MATERIALIZED VIEW e AS SELECT sum(price) FROM timed FULL JOIN prices USING (item)", "WHERE at > now()")
}
