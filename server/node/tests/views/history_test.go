package views_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// warningsOf runs statements in a new session and returns their warnings.
func warningsOf(t *testing.T, s *nodetest.Server, statements ...string) string {
	t.Helper()
	config, err := pgx.ParseConfig(s.DSN())
	if err != nil {
		t.Fatal(err)
	}
	var texts []string
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { texts = append(texts, n.Message) }
	c, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(context.Background()) }()
	nodetest.Exec(t, c, statements...)
	return strings.Join(texts, "\n")
}

// withoutCheckpoints restarts a server that has lost the state of its views.
func withoutCheckpoints(t *testing.T, s *nodetest.Server, now clock.Clock) (*nodetest.Server, *pgx.Conn) {
	s.Stop(t)
	files, _ := filepath.Glob(filepath.Join(s.Data, "circuits", "*", "*.circuit"))
	for _, file := range files {
		if err := os.Truncate(file, 20); err != nil {
			t.Fatal(err)
		}
	}
	return fixture.StartAt(t, s.Data, now)
}

func TestSpellingsOfABucketKeepHistory(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, dir, now)
	nodetest.Exec(t, c, "CREATE TABLE s (at timestamptz, v int) WITH (append_only)", "CREATE TABLE ever (LIKE s)",
		"CREATE MATERIALIZED VIEW hourly AS SELECT time_bucket('1 h', at) AS at, sum(v) v FROM s GROUP BY 1", "CREATE VIEW plain AS TABLE hourly")
	var queries []string
	for _, bucket := range []string{"date_trunc('day', at)", "date_trunc('day', at, 'Europe/Berlin')", "date_trunc('day', at AT TIME ZONE 'Europe/Berlin')",
		"date_trunc('month', at AT TIME ZONE 'America/New_York') AT TIME ZONE 'America/New_York'", "at::date", "date(at)", "(at AT TIME ZONE 'Asia/Tokyo')::date",
		"date_bin('6 h', at, '2000-01-01')", "time_bucket('1 week', at)", "to_char(at, 'YYYY-MM')", `to_char(at, 'IYYY-"W"IW')`, "to_char(at, 'DD.MM.YYYY')",
		"to_char(at, 'YYYYMMDD')::int", "left(at::text, 7)", "extract(year FROM at)::int * 100 + extract(month FROM at)::int",
		"floor(extract(epoch FROM at) / 86400)", "to_timestamp(floor(extract(epoch FROM at) / 86400) * 86400)", "extract(epoch FROM at)::bigint / 86400",
		"extract(epoch FROM at)::bigint - extract(epoch FROM at)::bigint %% 86400", "timestamptz 'epoch' + floor(extract(epoch FROM at) / 7200) * interval '2 h'",
		"make_date(extract(year FROM at)::int, extract(month FROM at)::int, 1)", "date_trunc('month', at) + interval '1 month'"} {
		queries = append(queries, "SELECT "+bucket+" b, sum(v) FROM %s GROUP BY 1")
	}
	queries = append(queries,
		"SELECT extract(year FROM at) y, extract(month FROM at) m, sum(v) FROM %s GROUP BY 1, 2",
		"SELECT to_char(date_trunc('day', at), 'Dy DD Mon YYYY') b, sum(v) FROM %s GROUP BY date_trunc('day', at) HAVING sum(v) > 3",
		"SELECT b, sum(v) FROM (SELECT date_part('year', at) b, v FROM %s WHERE v > 0) x GROUP BY 1",
		"WITH d AS (SELECT at::date b, sum(v) v FROM %s GROUP BY 1) SELECT b, v, sum(v) OVER (ORDER BY b) total FROM d",
		"SELECT at::date b, sum(v) FROM (TABLE %[1]s UNION ALL TABLE %[1]s) x GROUP BY ROLLUP (1)",
		"SELECT max(v) FROM (SELECT sum(v) v FROM %s GROUP BY at::date) x",
		"SELECT DISTINCT at::date FROM %s")
	for i, q := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS ", i)+fmt.Sprintf(q, []string{"hourly", "plain"}[i%2]))
	}
	insert := func(step string) {
		rows := " SELECT at, 1 + extract(day FROM at) FROM generate_series(timestamptz '2023-12-20', '2024-04-05', '" + step + "') at"
		nodetest.Exec(t, c, "INSERT INTO s"+rows+"; INSERT INTO ever"+rows)
	}
	insert("31 h")
	if w := warningsOf(t, s, "ALTER MATERIALIZED VIEW hourly SET (retention = '30 days')"); w != "" {
		t.Error(w)
	}
	nodetest.Eventually(t, c, "SELECT count(*) FROM hourly", "0")
	s.Stop(t)
	_, c = fixture.StartAt(t, dir, now)
	insert("53 h")
	for i, q := range queries {
		wantSame(t, c, fmt.Sprint("TABLE v", i), fmt.Sprintf(q, "ever"))
	}
}

func TestARetentionNamesTheViewsThatItChanges(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (at timestamptz, v int) WITH (append_only)", "CREATE TABLE d (v bigint PRIMARY KEY)",
		"CREATE MATERIALIZED VIEW hourly AS SELECT time_bucket('1 h', at) AS at, sum(v) v FROM s GROUP BY 1", "CREATE VIEW plain AS TABLE hourly")
	losing := []string{"SELECT at, sum(v) OVER (ORDER BY at) FROM hourly", "SELECT sum(v) FROM plain", "SELECT at FROM hourly JOIN d USING (v)",
		"SELECT extract(hour FROM at), sum(v) FROM hourly GROUP BY 1", "SELECT at::date, count(*) FROM v2 GROUP BY 1"}
	for i, q := range losing {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, q))
	}
	altered := warningsOf(t, s, "ALTER MATERIALIZED VIEW hourly SET (retention = '30 days')")
	for i, q := range losing {
		created := warningsOf(t, s, fmt.Sprintf("CREATE MATERIALIZED VIEW w%d AS %s", i, q))
		if !strings.Contains(altered, fmt.Sprintf(`"v%d" loses the rows that expire from "hourly"`, i)) || !strings.Contains(created, fmt.Sprintf(`"w%d" loses`, i)) {
			t.Errorf("%s: ALTER says %q, CREATE %q", q, altered, created)
		}
	}
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW whole AS SELECT count(*) FROM s WHERE random() < 2")
	w := warningsOf(t, s, "ALTER TABLE s SET (retention = '1 day')")
	if !strings.Contains(w, `"whole" loses`) || strings.Contains(w, "\n") {
		t.Error(w)
	}
}

func TestBucketsMustNest(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (at timestamptz, v int) WITH (append_only)")
	const week, hour, day = "date_trunc('week', at)", "time_bucket('1 h', at)", "at::date"
	for i, pair := range []struct {
		fine, coarse string
		nests        bool
	}{
		{week, "date_trunc('month', at)", false}, {week, "time_bucket('1 month', at)", false}, {week, "extract(year FROM at)", false},
		{week, "to_char(at, 'YYYY-MM')", false}, {week, "to_char(at, 'Mon YYYY')", false}, {week, "time_bucket('10 days', at)", false},
		{week, "time_bucket('2 weeks', at)", true}, {week, "extract(isoyear FROM at)", true}, {week, day, true},
		{hour, "time_bucket('90 min', at)", false}, {hour, "date_trunc('day', at, 'Asia/Kolkata')", false}, {hour, "date_bin('2 h', at, '2000-01-01 00:30')", false},
		{hour, "date_trunc('day', at, 'Europe/Berlin')", true}, {hour, "date_trunc('month', at AT TIME ZONE 'Australia/Sydney')", true}, {hour, hour, true},
		{"time_bucket('7 min', at)", hour, false}, {hour + " + interval '1 h'", day, true},
		{day, "date_trunc('month', at)", true}, {day, "time_bucket('1 week', at)", true}, {"time_bucket('1 week', at::date)", "time_bucket('1 month', at)", false},
		{"date_trunc('day', at, 'Europe/Berlin')", "date_trunc('month', at)", false}, {"date_trunc('day', at, 'Europe/Berlin')", "date_trunc('month', at, 'Europe/Berlin')", true},
		{"date_trunc('month', at)", "date_trunc('quarter', at)", true}, {"time_bucket('2 months', at)", "date_trunc('quarter', at)", false},
	} {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW f%d AS SELECT %s AS at, sum(v) v FROM s GROUP BY 1", i, pair.fine))
		coarse := fmt.Sprintf("CREATE MATERIALIZED VIEW c%d AS SELECT %s AS at, sum(v) FROM f%[1]d GROUP BY 1", i, pair.coarse)
		if _, err := c.Exec(t.Context(), coarse); (err == nil) != pair.nests || err != nil && !strings.Contains(err.Error(), "42P17") {
			t.Errorf("%s over %s: %v", pair.coarse, pair.fine, err)
		}
	}
}

// Tiers lose their state, and are replaced, while buckets are partly expired and get more rows. All their aggregates merge.
func TestTiersContinueTheirRows(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, "CREATE TABLE ever (id int PRIMARY KEY, k int, ts timestamptz, v int)", "CREATE TABLE s (LIKE ever) WITH (append_only, retention = '40 s')")
	createTiers(t, c, "s")
	nodetest.Exec(t, c, "ALTER MATERIALIZED VIEW s_1s SET (retention = '2 min')")
	r := &readings{Rand: rand.New(rand.NewPCG(25, 26)), seconds: 100}
	for step := range 30 {
		now.Advance(time.Duration(r.IntN(20)) * time.Second)
		r.from = now.Now().Add(-90 * time.Second)
		rows := r.values()
		const known = " SELECT id, k, ts::timestamptz, v FROM (%s) x (id, k, ts, v) WHERE v IS NOT NULL AND ts IS NOT NULL"
		nodetest.Exec(t, c, "INSERT INTO s"+fmt.Sprintf(known, rows), "INSERT INTO ever"+fmt.Sprintf(known, rows))
		filter := fmt.Sprintf(" WHERE k IS DISTINCT FROM %d", 100+step)
		switch step % 10 {
		case 3:
			s, c = withoutCheckpoints(t, s, now)
		case 5:
			nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW s_1s WITH (retention = '2 min') AS "+tierQuery("s"+filter, "1 s", "k", true))
		case 7:
			nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW s_1m AS "+tierQuery("s_1s"+filter, "1 min", "k", false))
		case 9:
			s.Stop(t)
			s, c = fixture.StartAt(t, s.Data, now)
		}
		wantSame(t, c, "TABLE s_1s", tierOracle("ever WHERE ts >= "+fixture.Timestamptz(now.Now().Add(-2*time.Minute)), "1 s", "k"))
		wantSame(t, c, "TABLE s_1m", tierOracle("ever", "1 min", "k"))
		wantSame(t, c, "TABLE s_1h", tierOracle("ever", "1 h", "k / 2"))
	}
}

func TestReplaceKeepsWhatCannotBeComputed(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	const hourly = "CREATE OR REPLACE MATERIALIZED VIEW hourly AS SELECT date_trunc('%s', at) AS at, %s FROM s GROUP BY 1"
	const shown = "SELECT string_agg(to_char(at, 'HH24') || ',' || %s || ')', ' ' ORDER BY at) FROM hourly"
	insert := func(hour, v int) string {
		return fmt.Sprintf("INSERT INTO s VALUES ('2024-01-01 %d:30Z', %d)", hour, v)
	}
	nodetest.Exec(t, c, "CREATE TABLE s (at timestamptz, v int) WITH (append_only, retention = '1 day')", fmt.Sprintf(hourly, "hour", "sum(v)"),
		"CREATE MATERIALIZED VIEW daily AS SELECT at::date, sum(sum) FROM hourly GROUP BY 1", insert(10, 1), insert(11, 2), "TABLE daily")
	now.Advance(48 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	nodetest.Exec(t, c, insert(11, 3), insert(12, 4))

	if w := warningsOf(t, s, fmt.Sprintf(hourly, "hour", "sum(10 * v)")); !strings.Contains(w, "keeps the rows that cannot be computed") {
		t.Error(w)
	}
	nodetest.Exec(t, c, insert(11, 1), insert(9, 1))
	nodetest.Expect(t, c, fmt.Sprintf(shown, "sum"), "09,10) 10,1) 11,15) 12,40)")
	nodetest.Expect(t, c, "SELECT sum FROM daily", "66")

	nodetest.Exec(t, c, fmt.Sprintf(hourly, "hour", "sum(10 * v), count(*)"), insert(12, 1), insert(10, 1))
	s.Stop(t)
	_, c = fixture.StartAt(t, s.Data, now)
	nodetest.Expect(t, c, fmt.Sprintf(shown, "concat(sum, ',', count)"), "09,10,) 10,11,) 11,15,) 12,50,2)")
	nodetest.Expect(t, c, "SELECT sum FROM daily", "86")
	wantStates(t, c, map[string]string{
		fmt.Sprintf(hourly, "day", "sum(v), count(*)"):             "55000",
		fmt.Sprintf(hourly, "hour", "count(v) sum, count(*)"):      "55000",
		fmt.Sprintf(hourly, "hour", "sum(v), count(*), v") + ", v": "55000",
	})
}

func TestWarningsOfRowsThatStay(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (at timestamptz, v int) WITH (append_only, retention = '1 day')")
	for _, aggregate := range []string{"sum", "avg"} { // No event has expired, so no group stays.
		const days = "CREATE OR REPLACE MATERIALIZED VIEW %s_days AS SELECT at::date, %[1]s(%s) FROM s GROUP BY 1"
		nodetest.Exec(t, c, fmt.Sprintf(days, aggregate, "v"))
		if w := warningsOf(t, s, fmt.Sprintf(days, aggregate, "2 * v")); !strings.Contains(w, "keeps the rows that cannot be computed") {
			t.Errorf("%s: %q", aggregate, w)
		}
	}
	nodetest.Exec(t, c, "CREATE TABLE e (k int) WITH (append_only, key = 'k')", "CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM e")
	if w := warningsOf(t, s, "SELECT erase_key('e', 1)"); w != "" {
		t.Error(w)
	}
	nodetest.Exec(t, c, "INSERT INTO e VALUES (2)", "CREATE MATERIALIZED VIEW recent WITH (retention = '1 day') AS TABLE e")
	if _, err := c.Exec(t.Context(), "SELECT erase_key('e', 2)"); !strings.Contains(fmt.Sprint(err), "cannot be computed again: public.recent (") {
		t.Errorf("the erasure does not name the view that would keep the key: %v", err)
	}
}

func TestANewColumnFreezesNoPresentBucketOfACoarserTier(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	_, c := fixture.StartAt(t, t.TempDir(), now)
	const minutes = "CREATE OR REPLACE MATERIALIZED VIEW minutes WITH (retention = '3 days') AS SELECT time_bucket('1 min', at) m, count(*) n%s FROM s GROUP BY 1"
	const coarser = "CREATE MATERIALIZED VIEW %s AS SELECT date_trunc('%[1]s', m), sum(n), avg(n) FROM minutes GROUP BY 1"
	insert := func() string { return "INSERT INTO s VALUES (" + fixture.Timestamptz(now.Now()) + ", 1)" }
	nodetest.Exec(t, c, "CREATE TABLE s (at timestamptz, v int) WITH (append_only, retention = '1 day')", fmt.Sprintf(minutes, ""),
		fmt.Sprintf(coarser, "century"), fmt.Sprintf(coarser, "hour"), insert(), fmt.Sprintf(minutes, ", min(v)"), insert())
	nodetest.Expect(t, c, "SELECT sum FROM century", "2")

	now.Advance(96 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	nodetest.Refused(t, c, fmt.Sprintf(minutes, ", min(v), max(v)"), "55000")
	nodetest.Exec(t, c, insert())
	nodetest.Expect(t, c, "SELECT sum FROM century", "3")

	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW century", fmt.Sprintf(minutes, ", min(v), max(v)"), insert())
	nodetest.Expect(t, c, "SELECT sum FROM hour ORDER BY 1", "2\n2")
}

func TestRefusalsDoNotAdviseToLoseHistory(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const function = "CREATE OR REPLACE FUNCTION scaled(v int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT v * %d'"
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('sad')", fmt.Sprintf(function, 2),
		"CREATE TABLE s (at timestamptz, v int, m mood) WITH (append_only, retention = '1 day')", "CREATE VIEW plain AS SELECT at FROM s",
		"CREATE MATERIALIZED VIEW days AS SELECT at::date, count(*) FROM plain GROUP BY 1",
		"CREATE MATERIALIZED VIEW sums AS SELECT at::date, sum(scaled(v)), max(m::text) FROM s GROUP BY 1")
	for _, change := range []string{"DROP VIEW plain", "ALTER FUNCTION scaled RENAME TO other", "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'"} {
		_, err := c.Exec(t.Context(), change)
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || !strings.Contains(e.Hint, "cannot be computed again") {
			t.Errorf("%s: %#v", change, err)
		}
	}
}

func TestAnInputWithoutRowsHasNotExpired(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const options = " WITH (append_only, retention = '1 day')"
	nodetest.Exec(t, c, "CREATE TABLE s (at timestamptz, v int)"+options, "CREATE TABLE unused (LIKE s)"+options,
		"CREATE MATERIALIZED VIEW filtered WITH (retention = '1 day') AS SELECT * FROM s WHERE v < 0", "INSERT INTO s VALUES (now(), 1)")
	for _, input := range []string{"unused", "filtered"} {
		const days = "CREATE OR REPLACE MATERIALIZED VIEW %s_days AS SELECT at::date, sum(%s) FROM (TABLE s UNION ALL TABLE %[1]s) x GROUP BY 1"
		nodetest.Exec(t, c, fmt.Sprintf(days, input, "v"), fmt.Sprintf(days, input, "10 * v"))
		nodetest.Expect(t, c, "SELECT sum FROM "+input+"_days", "10")
	}
}

func TestARoundedSumIsNotContinued(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	_, c := fixture.StartAt(t, t.TempDir(), now)
	const define = "CREATE OR REPLACE MATERIALIZED VIEW %s AS SELECT at::date, %s FROM s %s GROUP BY 1"
	const insert = "INSERT INTO s VALUES ('2024-01-01', 0.44, 1)"
	sums := map[string]string{"whole": "sum(price)::int", "tenths": "sum(price)::numeric(9, 1)", "cents": "sum(price)::numeric(9, 2)", "items": "sum(n)::int"}
	nodetest.Exec(t, c, "CREATE TABLE s (at timestamptz, price numeric(5, 2), n bigint) WITH (append_only, retention = '1 day')")
	for name, sum := range sums {
		nodetest.Exec(t, c, fmt.Sprintf(define, name, sum, ""))
	}
	nodetest.Exec(t, c, insert)
	now.Advance(48 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	for name, sum := range sums {
		if replace := fmt.Sprintf(define, name, sum, "WHERE n > 0"); name == "whole" || name == "tenths" {
			nodetest.Refused(t, c, replace, "55000")
		} else {
			nodetest.Exec(t, c, replace)
		}
	}
	nodetest.Exec(t, c, insert)
	nodetest.Expect(t, c, "SELECT (SELECT sum FROM cents), (SELECT sum FROM items), (SELECT sum FROM tenths)", "0.88|2|0.9")
}

func TestOtherViewsContinueTheirRows(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	insert := func(minute int) string {
		return fmt.Sprintf("INSERT INTO s VALUES ('2024-01-01 10:%02d:30Z', %[1]d)", minute)
	}
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz, v int)"+watermarked, "ALTER TABLE s SET (retention = '1 day')", fmt.Sprintf(fixture.CreateFinal, "closed", fixture.ByMinutes),
		"CREATE MATERIALIZED VIEW valid AS SELECT * FROM s WHERE v > 0", "CREATE MATERIALIZED VIEW days AS SELECT ts::date, count(*) FROM valid GROUP BY 1",
		"CREATE MATERIALIZED VIEW means AS SELECT date_trunc('minute', ts) ts, avg(v)::int FROM s GROUP BY 1",
		"CREATE MATERIALIZED VIEW running AS SELECT ts::date, sum(sum(v)) OVER (ORDER BY ts::date) FROM s GROUP BY 1", insert(1), insert(2), "TABLE days")
	now.Advance(48 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	nodetest.Exec(t, c, insert(3))
	_, c = withoutCheckpoints(t, s, now)
	nodetest.Exec(t, c, insert(4), "INSERT INTO s VALUES ('2024-01-01 10:01:00Z', 99)")
	nodetest.Expect(t, c, "SELECT count FROM days", "5")
	nodetest.Refused(t, c, "TABLE means", "55000")   // Its first minute cannot take the last event.
	nodetest.Refused(t, c, "TABLE running", "55000") // Its rows depend on each other.
	nodetest.Exec(t, c, "SET miracledb.read = stale", "CREATE TABLE saved AS TABLE running")
	nodetest.Expect(t, c, "SELECT (SELECT sum(n) FROM closed), (SELECT sum(avg) FROM means), (SELECT sum FROM saved)", "3|10|6")
}

func TestATierOfAnotherDatabaseIsReplaced(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE DATABASE other")
	config, err := pgx.ParseConfig(s.DSN())
	if err != nil {
		t.Fatal(err)
	}
	config.Database = "other"
	c, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(context.Background()) }()
	const tier = "CREATE OR REPLACE MATERIALIZED VIEW tier AS SELECT ts::date, sum(%s) FROM s GROUP BY 1"
	nodetest.Exec(t, c, expiringStream, fmt.Sprintf(tier, "v"), "INSERT INTO s (v) VALUES (4)", fmt.Sprintf(tier, "2 * v"))
	nodetest.Expect(t, c, "SELECT sum FROM tier", "8")
}

func TestAStoppedTierWithAFailingRowKeepsItsRows(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, expiringStream, "CREATE MATERIALIZED VIEW tier AS SELECT ts::date, max(100 / v) FROM s GROUP BY 1", "INSERT INTO s (v) VALUES (4)", "TABLE tier")
	now.Advance(48 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	nodetest.Exec(t, c, "INSERT INTO s (v) VALUES (0)")
	_, c = withoutCheckpoints(t, s, now)
	const shown = "SELECT max, (SELECT state FROM miracledb_views) FROM tier"
	nodetest.Refused(t, c, shown, "55000")
	nodetest.Exec(t, c, "SET miracledb.read = stale")
	nodetest.Expect(t, c, shown, "25|stopped")
	nodetest.Exec(t, c, fixture.ReadsLatest, "ALTER MATERIALIZED VIEW tier SET (on_fault = 'skip')", "INSERT INTO s (v) VALUES (2)")
	nodetest.Expect(t, c, shown, "50|live")
	const replace = "CREATE OR REPLACE MATERIALIZED VIEW tier AS SELECT ts::date, max(%d / nullif(v, 0)) FROM s GROUP BY 1"
	nodetest.Exec(t, c, fmt.Sprintf(replace, 100))
	nodetest.Expect(t, c, shown, "50|live")
	nodetest.Exec(t, c, "INSERT INTO s (v) VALUES (1); "+fmt.Sprintf(replace, 101))
	nodetest.Expect(t, c, shown, "101|live")
}
