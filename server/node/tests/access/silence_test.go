package access_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestABodyKeepsTheValuesOfItsLiterals(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET timezone = 'Asia/Tokyo'; SET datestyle = 'ISO, DMY'; SET intervalstyle = sql_standard",
		"CREATE TABLE p (at timestamptz, d date DEFAULT '2001-01-01'); INSERT INTO p VALUES ('2020-01-01 03:00'); CREATE ROLE ann; GRANT SELECT ON p TO ann",
		"CREATE FUNCTION embargoed(t timestamptz) RETURNS bool IMMUTABLE RETURN t >= '2020-01-01 00:00'",
		"CREATE FUNCTION span() RETURNS interval RETURN interval '-1 2:00:00'", "CREATE FUNCTION born() RETURNS timestamptz RETURN 'now'::timestamptz",
		"CREATE FUNCTION added() RETURNS date BEGIN ATOMIC SELECT 'x'; INSERT INTO p (d) VALUES ('02/03/2020') RETURNING d; END",
		"CREATE FUNCTION no_row() RETURNS bool RETURN NULL::p IS NULL",
		"CREATE MATERIALIZED VIEW m AS SELECT count(*) FROM p WHERE embargoed(at)", "ALTER TABLE p ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON p USING (NOT embargoed(at))",
		"CREATE FUNCTION quoted() RETURNS date LANGUAGE sql STABLE AS $$SELECT '02/03/2020'::date$$",
		"PREPARE q AS SELECT '02/03/2020'::date::text, quoted()::text, '2020-01-01 09:00'::timestamptz::text",
		"SET timezone = UTC; SET datestyle = 'ISO, MDY'; RESET intervalstyle")
	fixture.WantOutcomes(t, c, "SELECT (TABLE m), count(*) FROM p WHERE embargoed(at)", "1|1", "SELECT added()::text, span()::text", "2020-03-02|-1 days -02:00:00",
		"SELECT count(*) WHERE born() < now() AND no_row()", "1", "EXECUTE q", "2020-03-02|2020-02-03|2020-01-01 00:00:00+00",
		"SELECT '02/03/2020'::date::text, quoted()::text, '2020-01-01 09:00'::timestamptz::text", "2020-02-03|2020-02-03|2020-01-01 09:00:00+00",
		"SET ROLE ann", "", "SELECT count(*) FROM p", "0")
}

func TestNoRepairPassesATriggerInSilence(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE FUNCTION no() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'immutable'; END$$",
		"CREATE TABLE ledger (id int PRIMARY KEY); CREATE TABLE s (id int) WITH (append_only); CREATE ROLE ann; GRANT ALL ON ledger TO ann",
		"CREATE TRIGGER t BEFORE DELETE ON ledger FOR EACH ROW EXECUTE FUNCTION no(); CREATE TRIGGER t BEFORE DELETE ON s FOR EACH ROW EXECUTE FUNCTION no()",
		"INSERT INTO s VALUES (1), (2)", "INSERT INTO ledger VALUES (1)")
	const undo, remove = "SELECT undo_transaction(table_transactions('ledger')->0->>'position')->0->>'deleted'", "SELECT remove_events('s', 'true')"
	fixture.WantOutcomes(t, c, remove, "0A000", "ALTER TABLE s DISABLE TRIGGER t", "", remove, "2", "SELECT count(*) FROM s", "0",
		"SET ROLE ann", "", undo, "0A000", "TABLE ledger", "1", "RESET ROLE", "", undo, "1",
		"SET ROLE ann", "", undo, "0", "TABLE ledger", "1") // No trigger guards an insert.
}

func TestNothingTakesTheNameOfATopicInSilence(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	for _, name := range []string{"raw", "unused"} {
		_, err := s.Database().CreateTopic(t.Context(), name, 1, nil)
		fixture.MustSucceed(t, err)
	}
	fixture.ProduceValues(t, s.Kafka, "raw", `{"id": 1}`)
	for _, statement := range []string{"CREATE VIEW raw AS SELECT 1", "CREATE OR REPLACE VIEW raw AS SELECT 1", "CREATE MATERIALIZED VIEW raw AS SELECT 1",
		"CREATE TABLE raw (id int) WITH (topic = 'other')", "CREATE TABLE raw AS SELECT 5 AS id", "SELECT 5 AS id INTO raw"} {
		fixture.WantOutcomes(t, c, statement, "42P07", "SELECT _value FROM raw", `{"id": 1}`)
	}
	nodetest.Exec(t, c, "CREATE TABLE unused AS SELECT 5 AS id", "CREATE TABLE raw WITH (topic = 'raw') AS SELECT 5 AS id")
	nodetest.Expect(t, c, "SELECT sum(id) FROM (TABLE raw UNION ALL TABLE unused) x", "11")
}

func TestWhatWouldBeIgnoredIsRefused(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	fixture.WantOutcomes(t, c, "SET miracledb.asof = '2020-01-01'", "42602", "SELECT set_config('MiracleDB.x', '', false)", "42602", "SET miracle.x = 1", "",
		"SET backslash_quote = off", "0A000", "SET backslash_quote = true", "", "SET backslash_quote = safe_encoding", "")
	nodetest.Exec(t, c, "CREATE TABLE t (v int, g int GENERATED ALWAYS AS (v * 2) STORED); CREATE TABLE u (LIKE t INCLUDING ALL, UNIQUE (v))")
	for _, name := range []string{"t", "u"} {
		fixture.WantAnswer(t, s, "", "POST /v1/append", `{"records": [{"topic": "`+name+`", "value": {"v": 1, "g": 99}}]}`, 400, "428C9")
		fixture.WantAnswer(t, s, "", "POST /v1/append", `{"records": [{"topic": "`+name+`", "value": {"v": 2}}]}`, 200, "")
	}
	if status, answer := fixture.Ask(s.HTTP, "POST", "/v1/import?table=t", "v\n9\n", "Idempotency-Key", "k"); status != 400 {
		t.Errorf("an import with a key: %d %s", status, answer)
	}
	nodetest.Expect(t, c, "TABLE t UNION ALL TABLE u", "2|4\n2|4")
}
