package session_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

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

func TestViewsRefuseThePresentOffsetOfAZone(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (t time, z timetz) WITH (append_only)", "INSERT INTO e VALUES ('10:00', '10:00+00')",
		"CREATE MATERIALIZED VIEW fixed AS SELECT t::timetz AS a, z AT TIME ZONE 'UTC-2' AS b, z AT TIME ZONE interval '3 hours' AS c FROM e",
		"CREATE VIEW paris AS SELECT z AT TIME ZONE 'Europe/Paris' FROM e")
	nodetest.Expect(t, c, "TABLE fixed", "10:00:00+00|12:00:00+02|13:00:00+03")
	nodetest.Refused(t, c, "CREATE MATERIALIZED VIEW a AS TABLE paris", "0A000")
	nodetest.Refused(t, c, "CREATE MATERIALIZED VIEW by_column AS SELECT z AT TIME ZONE t::text FROM e", "0A000")
	nodetest.Refused(t, c, "CREATE MATERIALIZED VIEW b WITH (time_zone = 'Asia/Tokyo') AS SELECT t::timetz FROM e", "0A000")
	nodetest.Exec(t, c, "SET TIME ZONE 'Europe/Berlin'")
	nodetest.Refused(t, c, "CREATE MATERIALIZED VIEW c AS SELECT t = z FROM e", "0A000")
}

func TestViewWarnsThatItReadsDatesInAnotherOrder(t *testing.T) {
	t.Parallel()
	config := nodetest.Start(t).Connect(t).Config()
	var notices []string
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { notices = append(notices, n.Message) }
	c, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(context.Background()) }()
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, s text)")
	for _, one := range []struct {
		order, expression string
		warns             bool
	}{
		{"DMY", "s::date", true},
		{"YMD", "s::timestamptz[]", true},
		{"MDY", "s::date", false},
		{"DMY", "to_date(s, 'DD/MM/YYYY')", false},
		{"DMY", "date '01/02/2026' + id", false},
	} {
		notices = nil
		nodetest.Exec(t, c, "SET DateStyle = 'ISO, "+one.order+"'", "CREATE MATERIALIZED VIEW v AS SELECT "+one.expression+" FROM t", "DROP MATERIALIZED VIEW v")
		if slices.ContainsFunc(notices, func(n string) bool { return strings.Contains(n, "DateStyle") }) != one.warns {
			t.Errorf("%s under %s: %q", one.expression, one.order, notices)
		}
	}
}
