package session_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestStoredExpressionsAgreeWithTheSessionsZone(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET TIME ZONE 'Europe/Berlin'",
		"CREATE FUNCTION by_cast(d date) RETURNS numeric IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN extract(epoch FROM d::timestamptz); END$$",
		"CREATE FUNCTION by_variable(d date) RETURNS numeric IMMUTABLE LANGUAGE plpgsql AS $$DECLARE z timestamptz := d; BEGIN RETURN extract(epoch FROM z); END$$",
		"CREATE FUNCTION by_call(d date) RETURNS numeric IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN extract(epoch FROM to_timestamp(d::text, 'YYYY-MM-DD')); END$$",
		"CREATE FUNCTION by_epoch(s int) RETURNS date IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN to_timestamp(s)::date; END$$",
		"CREATE FUNCTION by_callee(d date) RETURNS numeric IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN by_cast(d); END$$")
	const midnight = "1772319600"
	for expression, want := range map[string]string{
		"age(b, a)": "1 mon", "by_epoch(id + " + midnight + ")": "2026-03-01",
		"by_cast(d)": midnight, "by_variable(d)": midnight, "by_call(d)": midnight, "by_callee(d)": midnight,
	} {
		nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, a timestamptz, b timestamptz, d date)", "INSERT INTO t VALUES (1, '2026-03-01', '2026-04-01', '2026-03-01')",
			"CREATE INDEX ON t ("+expression+")", "CREATE MATERIALIZED VIEW v AS SELECT "+expression+" AS x FROM t")
		nodetest.Expect(t, c, "SELECT count(*) FROM t WHERE "+expression+" = '"+want+"'", "1")
		nodetest.Expect(t, c, "SELECT count(*) FROM v WHERE x = '"+want+"'", "1")
		nodetest.Exec(t, c, "DROP TABLE t CASCADE")
	}
}

func TestIndexOnAFunctionThatReadsTheZoneServesUTC(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE FUNCTION day(s int) RETURNS date IMMUTABLE LANGUAGE plpgsql AS $$DECLARE z timestamptz := to_timestamp(s); BEGIN RETURN z::date; END$$",
		"CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t SELECT generate_series(0, 999) * 86400", "CREATE INDEX days ON t (day(id))", "ANALYZE t",
		"PREPARE q AS SELECT id FROM t WHERE day(id) = '1970-01-02'")
	for _, one := range []struct {
		zone, want string
		isIndexed  bool
	}{{"UTC", "86400", true}, {"America/New_York", "172800", false}, {"Etc/UTC", "86400", true}} {
		nodetest.Exec(t, c, "SET TIME ZONE '"+one.zone+"'")
		nodetest.Expect(t, c, "EXECUTE q", one.want)
		if plan := nodetest.Text(t, c, "EXPLAIN EXECUTE q"); strings.Contains(plan, "days") != one.isIndexed {
			t.Errorf("in %s: %s", one.zone, plan)
		}
	}
}

func TestPublicationUsesThePresentOffsetOfAZone(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (z timetz, zone text) WITH (append_only)", "CREATE VIEW local AS SELECT z AT TIME ZONE zone AS z FROM e",
		"CREATE PUBLICATION p FOR TABLE local WITH (topic = 'p')", "INSERT INTO e VALUES ('10:00+00', 'Asia/Tokyo')")
	nodetest.Eventually(t, c, "SELECT _value::jsonb ->> 'z' FROM p", "19:00:00+09")
}

func TestViewsRefuseAnOffsetThatDependsOnTheDate(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (t time, z timetz, zone text) WITH (append_only)", "INSERT INTO e VALUES ('10:00', '10:00+00', 'Europe/Rome')",
		"CREATE MATERIALIZED VIEW fixed AS SELECT t::timetz AS a, z AT TIME ZONE 'UTC-2' AS b, z AT TIME ZONE interval '3 hours' AS c FROM e",
		"CREATE MATERIALIZED VIEW tokyo WITH (time_zone = 'Asia/Tokyo') AS SELECT t::timetz AS a, t::text::timetz AS b FROM e",
		"CREATE VIEW paris AS SELECT z AT TIME ZONE 'Europe/Paris' FROM e",
		"CREATE FUNCTION moved(z timetz, zone text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN z AT TIME ZONE zone; END$$",
		"CREATE TABLE x (z timetz, zone text)", "CREATE INDEX ON x (moved(z, zone))",
		"INSERT INTO x SELECT timetz '00:00+00' + i * interval '1 s', 'Europe/Rome' FROM generate_series(1, 3000) i", "ANALYZE x")
	nodetest.Expect(t, c, "SELECT count(*) FROM x WHERE moved(z, zone) = moved('00:00:05+00', 'Europe/Rome')", "1")
	nodetest.Refused(t, c, "CREATE MATERIALIZED VIEW m WITH (time_zone = 'Africa/Casablanca') AS SELECT t::timetz FROM e", "0A000")
	nodetest.Expect(t, c, "TABLE fixed", "10:00:00+00|12:00:00+02|13:00:00+03")
	nodetest.Expect(t, c, "TABLE tokyo", "10:00:00+09|10:00:00+09")
	nodetest.Exec(t, c, "SET TIME ZONE 'Europe/Berlin'", "CREATE TABLE checked (t time, z timetz, CHECK (t < z))", "INSERT INTO checked VALUES ('10:00', '20:00+00')")
	for i, query := range []string{
		"TABLE paris", "SELECT z AT TIME ZONE zone FROM e", "SELECT moved(z, zone) FROM e", "SELECT t = z FROM e", "SELECT t::text::timetz FROM e",
		"SELECT ('{' || t || '}')::timetz[] FROM e", "SELECT replace(zone, 'Europe/Rome', 'now')::timetz FROM e",
	} {
		nodetest.Refused(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, query), "0A000")
	}
}

func TestStoredExpressionsAgreeWithTheSessionsDateOrder(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TYPE dated AS (d date)",
		"CREATE FUNCTION by_cast(s text) RETURNS numeric IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN extract(month FROM s::date); END$$",
		"CREATE FUNCTION by_variable(s text) RETURNS numeric IMMUTABLE LANGUAGE plpgsql AS $$DECLARE d timestamp := s; BEGIN RETURN extract(month FROM d); END$$",
		"CREATE FUNCTION by_name(s text) RETURNS numeric IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN extract(month FROM date(s)); END$$",
		"CREATE FUNCTION inlined(s text) RETURNS numeric IMMUTABLE RETURN extract(month FROM s::date)")
	for _, expression := range []string{
		"by_cast(s)", "by_variable(s)", "by_name(s)", "inlined(s)", "extract(month FROM s::timestamptz)", "extract(month FROM (('{' || s || '}')::date[])[1])",
		"extract(month FROM (jsonb_populate_record(NULL::dated, jsonb_build_object('d', s))).d)",
	} {
		nodetest.Exec(t, c, "SET DateStyle = DMY", "CREATE TABLE t (id int PRIMARY KEY, s text)", "INSERT INTO t VALUES (1, '01/02/2026')",
			"CREATE MATERIALIZED VIEW v AS SELECT "+expression+" AS x FROM t", "CREATE MATERIALIZED VIEW m WITH (date_order = 'mdy') AS SELECT "+expression+" AS x FROM t")
		if !strings.HasPrefix(expression, "extract") {
			nodetest.Exec(t, c, "CREATE INDEX ON t ("+expression+")")
		}
		nodetest.Expect(t, c, "SELECT id FROM t WHERE "+expression+" = 2", "1")
		nodetest.Exec(t, c, "SET DateStyle = MDY", "INSERT INTO t VALUES (2, '03/04/2026')", "ALTER TABLE t RENAME id TO n", "ALTER TABLE t ALTER n TYPE bigint")
		nodetest.Expect(t, c, "SELECT x FROM v ORDER BY 1", "2\n4")
		nodetest.Expect(t, c, "SELECT x FROM m ORDER BY 1", "1\n3")
		nodetest.Expect(t, c, "SELECT reloptions FROM pg_class WHERE relname = 'v'", "{date_order=dmy}")
		nodetest.Exec(t, c, "BEGIN", "REFRESH MATERIALIZED VIEW v")
		nodetest.Expect(t, c, "SELECT x FROM v ORDER BY 1", "2\n4")
		nodetest.Exec(t, c, "ROLLBACK", "DROP TABLE t CASCADE")
	}
}

func TestViewKeepsOnlyTheSettingsThatItReads(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET DateStyle = DMY", "CREATE TABLE t (id int PRIMARY KEY, s text)",
		"CREATE MATERIALIZED VIEW v AS SELECT to_date(s, 'DD/MM/YYYY') AS a FROM t", "CREATE MATERIALIZED VIEW literal AS SELECT date '01/02/2026' + id AS b FROM t")
	nodetest.Expect(t, c, "SELECT reloptions IS NULL FROM pg_class WHERE relname = 'v'", "t")
	nodetest.Expect(t, c, "SELECT reloptions FROM pg_class WHERE relname = 'literal'", "{date_order=dmy}") // A replacement must read it alike.
	nodetest.Refused(t, c, "CREATE MATERIALIZED VIEW w WITH (date_order = 'ydm') AS TABLE t", "22023")
	nodetest.Refused(t, c, "ALTER MATERIALIZED VIEW v SET (date_order = 'dmy')", "0A000")
	nodetest.Exec(t, c, "BEGIN", "CREATE MATERIALIZED VIEW w WITH (date_order = 'ymd') AS SELECT s::date FROM t")
	nodetest.Refused(t, c, "TABLE w", "0A000")
	for _, setting := range []string{"IntervalStyle = iso_8601", "bytea_output = escape", "extra_float_digits = 0"} {
		const create = "CREATE MATERIALIZED VIEW w AS SELECT concat(s::bytea, id * interval '1 s', sqrt(id)) FROM t"
		nodetest.Exec(t, c, "ROLLBACK", "BEGIN", "SET "+setting)
		nodetest.Refused(t, c, create, "0A000")
		nodetest.Exec(t, c, "ROLLBACK", "BEGIN", create, "SET "+setting)
		nodetest.Refused(t, c, "TABLE w", "0A000")
	}
}

func TestDateOrderReachesTimesAndInitialStates(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET DateStyle = DMY", "CREATE TABLE t (s text)", "INSERT INTO t VALUES ('13/07/2023 10:00 Europe/Paris')",
		"CREATE MATERIALIZED VIEW a AS SELECT s::timetz FROM t", "CREATE MATERIALIZED VIEW b AS SELECT s::time FROM t",
		"CREATE FUNCTION later(d date, s text) RETURNS date IMMUTABLE RETURN d + 1", "CREATE AGGREGATE days(text) (sfunc = later, stype = date, initcond = '01/02/2003')")
	nodetest.Expect(t, c, "SELECT (TABLE a), (TABLE b), days(s) FROM t", "10:00:00+02|10:00:00|2003-02-02")
}

func TestRowThatPassedACheckInAnotherDateOrderSurvivesAReplay(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE FUNCTION is_date(s text) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN s::date IS NOT NULL; END$$",
		"CREATE TABLE t (s text CHECK (is_date(s)))", "SET DateStyle = DMY", "INSERT INTO t VALUES ('13/02/2026')",
		"CREATE MATERIALIZED VIEW v AS SELECT max(s::date) FROM t")
	nodetest.Expect(t, c, "TABLE v", "2026-02-13")
	s.CheckReplay(t)
	s.Stop(t)
	c = nodetest.StartOn(t, dir).Connect(t)
	nodetest.Exec(t, c, "SET DateStyle = DMY", "INSERT INTO t VALUES ('14/02/2026')")
	nodetest.Expect(t, c, "SELECT count(*), (TABLE v) FROM t", "2|2026-02-14")
}

func TestDefinitionsRefuseSettingsThatTheyCannotKeep(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (s text) WITH (append_only)", "CREATE VIEW days AS SELECT s::date FROM e", "CREATE VIEW texts AS TABLE e",
		"CREATE PUBLICATION earlier FOR TABLE days WITH (topic = 'earlier')", "SET DateStyle = DMY", "CREATE PUBLICATION plain FOR TABLE texts WITH (topic = 'plain')",
		"CREATE FUNCTION moved(z timetz) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN z AT TIME ZONE 'Asia/Tokyo'; END$$",
		"CREATE FUNCTION day(s text) RETURNS date IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN s::date; END$$",
		"CREATE TABLE g (z timetz, t timestamptz, local timestamp, s text, f float8, d date GENERATED ALWAYS AS (local::date) STORED)")
	generated := func(typ, value string) string {
		return "ALTER TABLE g ADD x " + typ + " GENERATED ALWAYS AS (" + value + ") STORED"
	}
	for statement, state := range map[string]string{
		generated("date", "t::date"):                  "42P17",
		generated("date", "t"):                        "42P17",
		generated("date", "s::date"):                  "42P17",
		generated("date", "day(s)"):                   "42P17",
		generated("text", "t::text"):                  "42P17",
		generated("text", "moved(z)"):                 "42P17",
		generated("bool", "t IS DISTINCT FROM local"): "42P17",
		"ALTER TABLE g ALTER local TYPE timestamptz":  "42P17",
		"CREATE TEMPORARY TABLE h (t timestamptz, d date GENERATED ALWAYS AS (t::date) STORED)": "42P17",
		"ALTER TABLE g ADD CHECK ((z AT TIME ZONE 'Asia/Tokyo')::time > '10:00')":               "0A000",
		"CREATE PUBLICATION a FOR TABLE days WITH (topic = 'a')":                                "0A000",
		"CREATE PUBLICATION b FOR TABLE e WHERE (s::date > '2026-01-01') WITH (topic = 'b')":    "0A000",
		"CREATE OR REPLACE VIEW texts AS SELECT s, s::date AS d FROM e":                         "2BP01",
	} {
		nodetest.Refused(t, c, statement, state)
	}
	for _, statement := range []string{
		generated("date", "(t AT TIME ZONE 'Asia/Tokyo')::date"), generated("bool", "t > '01/02/2026'"), generated("text", "f::text"), generated("time", "z::time"),
		"ALTER TABLE g ADD CHECK (z > '10:00+00')", "ALTER TABLE g ADD CHECK ((z AT TIME ZONE interval '9 hours')::time > '10:00')",
		"CREATE PUBLICATION c FOR TABLE e WHERE (s > 'a') WITH (topic = 'c')", "ALTER TABLE e ADD n int", "ALTER PUBLICATION earlier SET (enabled = false)",
	} {
		nodetest.Exec(t, c, "BEGIN", statement, "ROLLBACK")
	}
}
