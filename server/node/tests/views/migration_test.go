package views_test

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// expand writes out the abbreviations of these tests.
var expand = strings.NewReplacer("$create", "CREATE MATERIALIZED VIEW", "$replace", "CREATE OR REPLACE MATERIALIZED VIEW").Replace

// migration is a list of transactions that leaves the view v with the rows want.
type migration struct {
	name         string
	transactions []string
	want         string
}

// checkMigrations runs each migration on a server of its own, and reads the view there and after a restart.
func checkMigrations(t *testing.T, list []migration) {
	for _, m := range list {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			s := nodetest.Start(t)
			c := s.Connect(t)
			nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, a int NOT NULL, b int NOT NULL, label text)", "INSERT INTO t VALUES (1, 10, 20, 'x')")
			for _, text := range m.transactions {
				nodetest.Exec(t, c, expand(text))
			}
			nodetest.Expect(t, c, "SELECT * FROM v ORDER BY 1", m.want)
			s.Stop(t)
			nodetest.Expect(t, nodetest.StartOn(t, s.Data).Connect(t), "SELECT * FROM v ORDER BY 1", m.want)
		})
	}
}

func TestReplacementWithTheSameTextAndAnotherMeaning(t *testing.T) {
	t.Parallel()
	checkMigrations(t, []migration{
		{"another column takes the name", []string{"$create v AS SELECT sum(a) FROM t",
			"ALTER TABLE t RENAME a TO old; ALTER TABLE t RENAME b TO a; $replace v AS SELECT sum(a) FROM t; ALTER TABLE t DROP old",
			"INSERT INTO t VALUES (2, 500)"}, "520"},
		{"a rename follows the replacement", []string{"$create v AS SELECT sum(a) FROM t",
			"$replace v AS SELECT sum(b) FROM t; ALTER TABLE t RENAME a TO old; ALTER TABLE t RENAME b TO a"}, "20"},
		{"a plain view changes meanwhile", []string{"CREATE VIEW p AS SELECT id, a FROM t", "$create v AS SELECT id, a FROM p",
			"$replace v AS SELECT id, 0 AS a FROM t; CREATE OR REPLACE VIEW p AS SELECT id, b AS a FROM t; $replace v AS SELECT id, a FROM p"}, "1|20"},
		{"a label is renamed", []string{"CREATE TYPE e AS ENUM ('x'); CREATE TABLE u (m e PRIMARY KEY); INSERT INTO u VALUES ('x')",
			"$create v AS SELECT m::text FROM u", "ALTER TYPE e RENAME VALUE 'x' TO 'z'; $replace v AS SELECT m::text FROM u"}, "z"},
		{"a whole row gets a column", []string{"$create v AS SELECT to_jsonb(t) -> 'c' FROM t",
			"ALTER TABLE t ADD c int DEFAULT 5; $replace v AS SELECT to_jsonb(t) -> 'c' FROM t"}, "5"},
	})
}

func TestReplacementAfterAnErasureInOneTransaction(t *testing.T) {
	t.Parallel()
	checkMigrations(t, []migration{{"same query", []string{"CREATE TABLE s (k text) WITH (append_only, key = 'k'); INSERT INTO s VALUES ('secret'), ('other')",
		"$create v AS SELECT k, count(*) FROM s GROUP BY k", "BEGIN; SELECT erase_key('s', 'secret'); $replace v AS SELECT k, count(*) FROM s GROUP BY k; COMMIT"}, "other|1"}})
}

func TestLookupKeepsItsRowsThroughSeveralStatements(t *testing.T) {
	t.Parallel()
	const from = " FROM s JOIN lookup(t) USING (id) GROUP BY id"
	after := func(transaction string) []string {
		return []string{"CREATE TABLE s (id int, unread int) WITH (append_only)", "$create v AS SELECT id, sum(a)" + from,
			"INSERT INTO s VALUES (1)", "UPDATE t SET a = 1000", transaction, "INSERT INTO s VALUES (1)"}
	}
	// The new columns are NULL in a group with earlier rows.
	const wider = "$replace v AS SELECT id, sum(a), max(b)"
	checkMigrations(t, []migration{
		{"wider twice", after(wider + from + "; " + wider + ", min(b)" + from), "1|1010||"},
		{"wider, then changed", after(wider + from + "; " + wider + strings.Replace(from, "GROUP", "WHERE id > 0 GROUP", 1)), "1|1010|"},
	})
}

func TestTierKeepsItsRowsThroughSeveralStatements(t *testing.T) {
	t.Parallel()
	const head, from = "$replace v AS SELECT date_trunc('day', ts) AS day, sum(n)", " FROM s GROUP BY 1; "
	for name, transaction := range map[string]string{
		"wider twice":       head + ", count(*)" + from + head + ", count(*), max(n)" + from + "ALTER MATERIALIZED VIEW v RENAME TO w",
		"wider and renamed": head + ", count(*)" + from + "ALTER MATERIALIZED VIEW v RENAME TO w",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			now := clock.NewManual(fixture.NextHour())
			_, c := fixture.StartAt(t, t.TempDir(), now)
			nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz, n int) WITH (append_only, retention = '1 hour')", expand(head+from),
				"INSERT INTO s VALUES ('2020-01-01', 5)")
			nodetest.Until(t, "the event to expire", func() bool {
				now.Advance(time.Hour)
				return nodetest.Text(t, c, "SELECT count(*) FROM s") == "0"
			})
			nodetest.Exec(t, c, expand(transaction))
			nodetest.Expect(t, c, "SELECT sum FROM w", "5")
		})
	}
}

func TestViewFollowsWhatItsCircuitHasAssumed(t *testing.T) {
	t.Parallel()
	const counted = " WITH (on_fault = 'skip') AS SELECT label::e, count(*) FROM t GROUP BY 1"
	checkMigrations(t, []migration{
		{"NOT IN", []string{"$create v AS SELECT count(*) FROM t WHERE a NOT IN (SELECT b FROM t)", "ALTER TABLE t ALTER b DROP NOT NULL",
			"INSERT INTO t VALUES (2, 2, NULL)"}, "0"},
		{"a new label", []string{"CREATE TYPE e AS ENUM ('x')", "$create v" + counted, "INSERT INTO t VALUES (2, 0, 0, 'y'), (3, 0, 0, 'y')", "TABLE v",
			"ALTER TYPE e ADD VALUE 'y'", "DELETE FROM t WHERE id = 2"}, "x|1\ny|1"},
		{"a new label below a plain view", []string{"CREATE TYPE e AS ENUM ('x')", "CREATE VIEW p AS SELECT id, label::e FROM t",
			"$create v WITH (on_fault = 'skip') AS TABLE p", "INSERT INTO t VALUES (2, 0, 0, 'y')", "TABLE v", "ALTER TYPE e ADD VALUE 'y'"}, "1|x\n2|y"},
		{"a new label in a document", []string{"CREATE TYPE e AS ENUM ('x')",
			"$create v WITH (on_fault = 'skip') AS SELECT m FROM t, jsonb_to_record(jsonb_build_object('m', label)) r (m e)",
			"INSERT INTO t VALUES (2, 0, 0, 'y')", "TABLE v", "ALTER TYPE e ADD VALUE 'y'"}, "x\ny"},
		{"a new label in a function", []string{"CREATE TYPE mood AS ENUM ('x')",
			"CREATE FUNCTION f(s text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN s::mood::text; END'",
			"$create v WITH (on_fault = 'skip') AS SELECT f(label) FROM t", "INSERT INTO t VALUES (2, 0, 0, 'y')", "TABLE v", "ALTER TYPE mood ADD VALUE 'y'"}, "x\ny"},
		{"a domain loses its constraint", []string{"CREATE DOMAIN e AS text CONSTRAINT short CHECK (length(VALUE) = 1)", "$create v" + counted,
			"ALTER DOMAIN e DROP CONSTRAINT short", "INSERT INTO t VALUES (2, 0, 0, 'yy')"}, "x|1\nyy|1"},
		{"a label in a record", []string{"CREATE TYPE e AS ENUM ('x', 'y'); CREATE TYPE pair AS (m e, n int)",
			"CREATE TABLE u (id int PRIMARY KEY, p pair DEFAULT '(x,1)' CHECK (p <> '(x,9)'::pair))", "INSERT INTO u VALUES (1, '(x,1)'), (2, '(y,1)')",
			`CREATE VIEW v AS SELECT id FROM u WHERE p = '(x,1)'::pair AND p = ANY ('{"(x,1)"}'::pair[])`,
			"ALTER TYPE e RENAME VALUE 'x' TO 'z'", "ALTER TYPE e RENAME VALUE 'y' TO 'x'", "INSERT INTO u (id) VALUES (3)"}, "1\n3"},
	})
}

func TestOnlyViewsThatReliedOnNotNullAreComputedAgain(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, a int NOT NULL)", "CREATE TABLE s (id int NOT NULL) WITH (append_only)",
		expand("$create v AS SELECT id, sum(a) FROM s JOIN lookup(t) USING (id) GROUP BY id"), "INSERT INTO t VALUES (1, 1)", "INSERT INTO s VALUES (1)",
		"UPDATE t SET a = 2", "ALTER TABLE t ALTER a DROP NOT NULL", "ALTER TABLE s ALTER id DROP NOT NULL")
	nodetest.Expect(t, c, "TABLE v", "1|1")
}

func TestPublishedViewIsNotComputedAgainTogetherWithNewEvents(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (id int) WITH (append_only)", "INSERT INTO s VALUES (1)", expand("$create v AS SELECT id, to_jsonb(s) FROM s"),
		"CREATE PUBLICATION p FOR TABLE v WITH (topic = 'sent')")
	nodetest.Eventually(t, c, "SELECT count(*) FROM sent", "1")
	nodetest.Refused(t, c, "ALTER TABLE s ADD b int", "2BP01")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (topic = 'keyed', key = 'id')")
	nodetest.Eventually(t, c, "SELECT count(*) FROM keyed", "1")
	nodetest.Refused(t, c, "ALTER TABLE s ADD b int; INSERT INTO s VALUES (2, 2)", "0A000")
	nodetest.Exec(t, c, "ALTER TABLE s ADD b int", "INSERT INTO s VALUES (2, 2)")
	nodetest.Eventually(t, c, "SELECT DISTINCT ON (_key) _value::jsonb->'to_jsonb'->'b' FROM keyed ORDER BY _key, _offset DESC", "null\n2")
}

func TestViewsHideWhatTheirOwnerMayNoLongerRead(t *testing.T) {
	t.Parallel()
	for hide, show := range map[string]string{
		"REVOKE SELECT ON t FROM ann":             "GRANT SELECT ON t TO ann",
		"ALTER TABLE t ENABLE ROW LEVEL SECURITY": "ALTER TABLE t DISABLE ROW LEVEL SECURITY",
	} {
		s := nodetest.Start(t)
		c := s.Connect(t)
		nodetest.Exec(t, c, "CREATE USER ann", "GRANT CREATE ON SCHEMA public TO ann", "CREATE TABLE t (id int PRIMARY KEY)", "GRANT SELECT ON t TO ann")
		ann := fixture.ConnectAs(t, s, "ann")
		nodetest.Exec(t, ann, expand("$create u AS TABLE t"), expand("$create v AS TABLE u"), expand("$create w AS TABLE v"), "TABLE w")
		nodetest.Exec(t, c, hide, "INSERT INTO t VALUES (1)")
		for _, read := range []string{"TABLE w", "SELECT * FROM changes('w', follow => false)", "$replace u AS SELECT 0 AS id", "$replace w AS SELECT 0 AS id"} {
			nodetest.Refused(t, ann, expand(read), "42501")
		}
		nodetest.Exec(t, c, show)
		nodetest.Eventually(t, ann, "TABLE w", "1")
	}
}

func TestViewThatAPolicyReadsGetsAColumnInAnotherDatabase(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	first := s.Connect(t)
	nodetest.Exec(t, first, "CREATE DATABASE other")
	config := first.Config()
	config.Database = "other"
	c, err := pgx.ConnectConfig(t.Context(), config)
	fixture.MustSucceed(t, err)
	defer func() { _ = c.Close(t.Context()) }()
	nodetest.Exec(t, c, "CREATE TABLE t (k int PRIMARY KEY)", "INSERT INTO t VALUES (1)", "CREATE VIEW allowed AS SELECT 1 AS k",
		"CREATE POLICY p ON t USING (k IN (SELECT k FROM allowed))", "CREATE OR REPLACE VIEW allowed AS SELECT 1 AS k, 2 AS z")
	nodetest.Expect(t, c, "TABLE allowed", "1|2")
}
