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
		"CREATE FUNCTION by_callee(d date) RETURNS numeric IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN by_cast(d); END$$")
	const midnight = "1772319600"
	for expression, want := range map[string]string{"age(b, a)": "1 mon", "by_cast(d)": midnight, "by_variable(d)": midnight, "by_call(d)": midnight, "by_callee(d)": midnight} {
		nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, a timestamptz, b timestamptz, d date)", "INSERT INTO t VALUES (1, '2026-03-01', '2026-04-01', '2026-03-01')",
			"CREATE INDEX ON t ("+expression+")", "CREATE MATERIALIZED VIEW v AS SELECT "+expression+" AS x FROM t")
		nodetest.Expect(t, c, "SELECT count(*) FROM t WHERE "+expression+" = '"+want+"'", "1")
		nodetest.Expect(t, c, "SELECT count(*) FROM v WHERE x = '"+want+"'", "1")
		nodetest.Exec(t, c, "DROP TABLE t CASCADE")
	}
}

func TestViewsRefuseThePresentOffsetOfAZone(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (t time, z timetz) WITH (append_only)", "INSERT INTO e VALUES ('10:00', '10:00+00')",
		"CREATE MATERIALIZED VIEW fixed AS SELECT t::timetz AS a, z AT TIME ZONE 'UTC-2' AS b, z AT TIME ZONE interval '3 hours' AS c FROM e",
		"CREATE VIEW paris AS SELECT z AT TIME ZONE 'Europe/Paris' FROM e")
	nodetest.Expect(t, c, "TABLE fixed", "10:00:00+00|12:00:00+02|13:00:00+03")
	nodetest.Refused(t, c, "CREATE MATERIALIZED VIEW a AS TABLE paris", "0A000")
	nodetest.Refused(t, c, "CREATE PUBLICATION p FOR TABLE paris WITH (topic = 'p')", "22023")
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
