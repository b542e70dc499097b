package session_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// seriesCase is a query over m (k, ts, v) and its rows, parted by blanks, before and after the late rows.
type seriesCase struct{ query, before, after string }

// readingsAt is an INSERT of rows (key, minute, value).
func readingsAt(rows string) string {
	return "INSERT INTO m SELECT k, timestamptz '2024-01-01 00:00Z' + n * interval '1 minute', v FROM (VALUES " + rows + ") r(k, n, v)"
}

// checkSeries asks each query of both executors and of a live view, over a table and over a stream. A query has the columns k, ts
// and x; the test compares x in the order of the other two.
func checkSeries(t *testing.T, early, late string, cases ...seriesCase) {
	c := nodetest.Start(t).Connect(t)
	for _, storage := range []string{", PRIMARY KEY (k, ts))", ") WITH (append_only, topic = 'stream')"} {
		nodetest.Exec(t, c, "DROP TABLE IF EXISTS m CASCADE", "CREATE TABLE m (k text, ts timestamptz, v float8"+storage)
		for i, s := range cases {
			nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, s.query))
		}
		for step, rows := range []string{early, late} {
			nodetest.Exec(t, c, readingsAt(rows))
			for i, s := range cases {
				want := strings.ReplaceAll([]string{s.before, s.after}[step], " ", "\n")
				want = strings.ReplaceAll(want, "_", "")
				checkRoutes(t, c, "SELECT x FROM ("+s.query+") q ORDER BY k, ts", want)
				if got := nodetest.Text(t, c, fmt.Sprintf("SELECT x FROM v%d ORDER BY k, ts", i)); got != want {
					t.Errorf("view of %s\ngives %q, want %q", s.query, got, want)
				}
			}
		}
	}
}

// checkRoutes runs a query in the row executor, and in the analytical engine unless it has a part that only the former computes.
func checkRoutes(t *testing.T, c *pgx.Conn, query, want string) {
	t.Helper()
	routes := []string{"row", "analytic"}
	if strings.Contains(query, "gapfill") || strings.Contains(query, "/* row */") {
		routes[1] = "auto"
	}
	for _, route := range routes {
		nodetest.Exec(t, c, "SET miracledb.route = '"+route+"'")
		if got, err := nodetest.TextErr(t.Context(), c, query); err != nil || got != want {
			t.Errorf("%s\nroute %s gives %.300q, %v, want %.300q", query, route, got, err, want)
		}
	}
	nodetest.Exec(t, c, "RESET miracledb.route")
}

// filled is a query of six buckets for each key.
func filled(x string) string {
	return "SELECT k, b AS ts, x FROM (SELECT k, time_bucket_gapfill('1 minute', ts) b, " + x +
		" x FROM m WHERE ts >= '2024-01-01 00:00:30Z' AND ts <= '2024-01-01 00:05Z' GROUP BY k, b) g"
}

// In the expected rows, _ is NULL.
const (
	earlyGaps = "('a', -2, 4), ('a', 1, 10), ('a', 5, 50), ('b', 2, 1)"
	lateGaps  = "('a', 2, NULL), ('a', 3, 0), ('b', 4, 2)"
)

func TestGapFillLinear(t *testing.T) {
	checkSeries(t, earlyGaps, lateGaps,
		seriesCase{filled("gap_fill(avg(v), 'linear')"), "_ 10 20 30 40 50 _ _ 1 _ _ _", "_ 10 5 0 25 50 _ _ 1 1.5 2 _"},
		seriesCase{filled("gap_fill(downsample(v, '1 minute', 'mean'), 'linear', max_gap => '2 minutes')"), "_ 10 _ _ _ 50 _ _ 1 _ _ _", "_ 10 5 0 25 50 _ _ 1 1.5 2 _"},
		seriesCase{filled("interpolate(max(v::int))"), "_ 10 20 30 40 50 _ _ 1 _ _ _", "_ 10 _ 0 25 50 _ _ 1 2 2 _"},
		seriesCase{filled("round(interpolate(avg(v::int)), 1)") + " WHERE k = 'b'", "_ _ 1.0 _ _ _", "_ _ 1.0 1.5 2.0 _"},
		seriesCase{filled("interpolate(avg(v), (SELECT (ts, v) FROM m p WHERE p.k = m.k AND ts < '2024-01-01Z' ORDER BY ts DESC LIMIT 1), " +
			"next => (timestamptz '2024-01-01 00:06Z', 5::float8))"), "8 10 20 30 40 50 _ _ 1 2 3 4", "8 10 _ 0 25 50 _ _ 1 1.5 2 3.5"},
		seriesCase{"SELECT k, time_bucket_gapfill('1 minute', ts, '-infinity', 'infinity') ts, gap_fill(sum(v), 'linear') x FROM m GROUP BY 1, 2",
			"4 6 8 10 20 30 40 50 1", "4 6 8 10 5 0 25 50 1 1.5 2"})
}

func TestGapFillForward(t *testing.T) {
	checkSeries(t, earlyGaps, lateGaps,
		seriesCase{filled("gap_fill(avg(v), 'forward')"), "_ 10 10 10 10 50 _ _ 1 1 1 1", "_ 10 10 0 0 50 _ _ 1 1 2 2"},
		seriesCase{filled("gap_fill(avg(v), 'forward', '1 minute')"), "_ 10 10 _ _ 50 _ _ 1 1 _ _", "_ 10 10 0 0 50 _ _ 1 1 2 2"},
		seriesCase{filled("locf(avg(v))"), "_ 10 10 10 10 50 _ _ 1 1 1 1", "_ 10 _ 0 0 50 _ _ 1 1 2 2"},
		seriesCase{filled("locf(avg(v), 7, treat_null_as_missing => true)"), "7 10 10 10 10 50 7 7 1 1 1 1", "7 10 10 0 0 50 7 7 1 1 2 2"},
		seriesCase{filled("gap_fill(avg(v), 'backward')"), "10 10 50 50 50 50 1 1 1 _ _ _", "10 10 0 0 50 50 1 1 1 2 2 _"},
		seriesCase{filled("gap_fill(avg(v), 'nearest')"), "10 10 10 10 50 50 1 1 1 1 1 1", "10 10 10 0 0 50 1 1 1 1 2 2"},
		seriesCase{filled("sum(gap_fill(count(*), 0)) OVER (PARTITION BY k ORDER BY time_bucket_gapfill('1 minute', ts))"),
			"0 1 1 1 1 2 0 0 1 1 1 1", "0 1 2 3 3 4 0 0 1 1 2 2"},
		// Without series columns the buckets are there before any row is; a row outside the range passes through.
		seriesCase{"SELECT 1 k, time_bucket_gapfill('1 minute', ts, '2024-01-01 00:04Z', '2024-01-01 00:06Z') ts, locf(max(v)) x FROM m WHERE v = 0 GROUP BY 2",
			"_ _", "0 0 0"})
}

const (
	earlyReadings = "('a', 0, 2), ('a', 2, 4), ('a', 4, 12), ('b', 1, 7)"
	lateReadings  = "('a', 1, 6), ('a', 3, NULL), ('b', 0, 1)"
)

func overTime(x string) string {
	return "SELECT k, ts, " + x + " OVER (PARTITION BY k ORDER BY ts) x FROM m"
}

func TestMovingAverage(t *testing.T) {
	checkSeries(t, earlyReadings, lateReadings,
		seriesCase{overTime("moving_avg(v, 3)"), "2 3 6 7", "2 4 4 5 8 1 4"},
		seriesCase{overTime("moving_avg(v, 1)"), "2 4 12 7", "2 6 4 _ 12 1 7"},
		seriesCase{overTime("moving_avg(v, 2, strict => true)"), "_ 3 8 _", "_ 4 5 _ _ _ 4"})
}

// A long frame slides. FILTER makes avg compute each frame anew, which gives the expected values.
func TestLongMovingAverage(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE m (i int PRIMARY KEY, v numeric)", "SET miracledb.route = 'row'",
		"CREATE MATERIALIZED VIEW live AS SELECT i, moving_avg(v::float8 / 7, 40) OVER (ORDER BY i) x FROM m")
	for _, part := range []string{"i % 97 > 0", "i % 97 = 0"} {
		nodetest.Exec(t, c, "INSERT INTO m SELECT i, CASE i WHEN 50 THEN 1e30 WHEN 150 THEN 'NaN' WHEN 250 THEN 0.125000000000000000000 "+
			"ELSE nullif(i * i % 11, 3) END FROM generate_series(1, 400) i WHERE "+part, "SELECT * FROM live")
	}
	for query, reference := range map[string]string{
		"moving_avg(v, 40) OVER (ORDER BY i) FROM m":         "avg(v) FILTER (WHERE i > 0) OVER (ORDER BY i ROWS 39 PRECEDING) FROM m",
		"moving_avg(i, 40) OVER (ORDER BY i) FROM m":         "avg(i) FILTER (WHERE i > 0) OVER (ORDER BY i ROWS 39 PRECEDING) FROM m",
		"moving_avg(v::float8, 40) OVER (ORDER BY i) FROM m": "avg(v::float8) FILTER (WHERE i > 0) OVER (ORDER BY i ROWS 39 PRECEDING) FROM m",
		"x FROM live": "moving_avg(v::float8 / 7, 40) OVER (ORDER BY i) FROM m",
	} {
		if nodetest.Text(t, c, "SELECT "+query+" ORDER BY i") != nodetest.Text(t, c, "SELECT "+reference+" ORDER BY i") {
			t.Errorf("%s differs from %s", query, reference)
		}
	}
}

func TestLeadLag(t *testing.T) {
	checkSeries(t, earlyReadings, lateReadings,
		seriesCase{overTime("lead(v, 1)"), "4 12 _ _", "6 4 _ 12 _ 7 _"},
		seriesCase{overTime("lag(v)"), "_ 2 4 _", "_ 2 6 4 _ _ 1"},
		seriesCase{overTime("lag(v, 2, -1)"), "-1 -1 2 -1", "-1 -1 2 6 4 -1 -1"})
}

func TestSeriesAggregates(t *testing.T) {
	of := func(x string) string { return "SELECT k, 0 ts, " + x + " x FROM m GROUP BY k" }
	checkSeries(t, earlyReadings, lateReadings+", ('a', 9, NULL)",
		seriesCase{of("rate(v, ts) * 60"), "2.5 _", "4 6"},
		seriesCase{of("rate(v, ts) FILTER (WHERE v <> 6) * 60"), "2.5 _", "2.5 6"},
		seriesCase{of("delta(v, ts)"), "10 0", "10 6"},
		seriesCase{of("time_weight('linear', ts, v)"), "5.5 _", "6.25 4"},
		seriesCase{of("time_weight('LOCF', ts, v)"), "3 _", "4 1"},
		seriesCase{of("(candlestick(ts, v)).open"), "2 7", "2 1"},
		seriesCase{"SELECT k, ts, (x).high - (x).low x FROM (" + of("candlestick(ts, v)") + ") c", "10 0", "10 6"},
		seriesCase{of("/* row */ candlestick(ts, v, 2)::text"), "(2,12,2,12,6,6) (7,7,7,7,2,7)", "(2,12,2,12,8,6) (1,7,1,7,4,4)"},
		seriesCase{of("/* row */ lttb(ts, 20 - v, 3) -> 1 ->> 'time'"), "2024-01-01T00:02:00+00:00 _", "2024-01-01T00:02:00+00:00 2024-01-01T00:01:00+00:00"},
		seriesCase{overTime("/* row */ 60 * rate(v, ts)"), "_ 1 2.5 _", "_ 4 4 4 4 4 _ 6"})
}

// Filled views equal their queries after each of many random inserts, updates and deletes, and after a restart.
func TestGapFillFollowsChanges(t *testing.T) {
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	queries := []string{
		"SELECT k, time_bucket_gapfill(3, n, 5, 40) b, gap_fill(sum(v), 'linear') l, locf(min(v)), count(*) FROM m GROUP BY 1, 2",
		"SELECT 0 k, time_bucket_gapfill(2, n) b, gap_fill(max(v), 'nearest', 4) FROM m WHERE n BETWEEN 10 AND 30 GROUP BY 2 HAVING count(*) < 3",
	}
	nodetest.Exec(t, c, "CREATE TABLE m (id int PRIMARY KEY, k int, n int, v int)", "CREATE MATERIALIZED VIEW v0 AS "+queries[0], "CREATE MATERIALIZED VIEW v1 AS "+queries[1])
	rng := rand.New(rand.NewPCG(1, 2))
	for step := range 60 {
		for i, q := range queries {
			if got, want := nodetest.Text(t, c, fmt.Sprintf("TABLE v%d ORDER BY 1, 2", i)), nodetest.Text(t, c, q+" ORDER BY 1, 2"); got != want {
				t.Fatalf("step %d, %s:\n%s\nwant\n%s", step, q, got, want)
			}
		}
		if step == 30 {
			s.Stop(t)
			c = nodetest.StartOn(t, dir).Connect(t)
		}
		nodetest.Exec(t, c, fmt.Sprintf("DELETE FROM m WHERE id IN (%[1]d, %[2]d); INSERT INTO m VALUES (%[1]d, nullif(%[3]d, 0), nullif(%[4]d, 0), nullif(%[5]d, 0))",
			rng.IntN(25), rng.IntN(40), rng.IntN(3), rng.IntN(16)*3, rng.IntN(6)*7))
	}
	if plan := nodetest.Text(t, c, "EXPLAIN TABLE v0"); !strings.Contains(plan, "recompute affected groups") {
		t.Errorf("the view is not filled by series:\n%s", plan)
	}
}

func TestSeriesBadInput(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE m (k text, ts timestamptz, v float8)", readingsAt(earlyReadings))
	const day = "time_bucket_gapfill('1 day', ts, '2024-01-01', '2024-01-03')"
	for state, lists := range map[string][]string{
		"22023": {"time_bucket('0', ts)", "time_bucket('-1 month', ts)", "time_bucket(0, 5)", "time_bucket('1 day', ts, 'Mars/Olympus')",
			"time_bucket_gapfill('1 day', ts) @", "time_bucket_gapfill(NULL, ts, now(), now()) @", "time_bucket_gapfill('1 hour', ts::date, '2024-01-01', '2024-01-02') @",
			day + ", gap_fill(avg(v), 'cubic') @", day + ", gap_fill(avg(v), 'forward', '-1 day') @", "moving_avg(v, 0) OVER ()", "moving_avg(v, NULL) OVER ()",
			"time_weight('cubic', ts, v)", "lttb(ts, v, 2)"},
		"0A000": {"time_bucket('1 month 1 day', ts)", "time_bucket('1 day 1 hour', ts, 'UTC')", day, day + "::date @", "locf(v)", "k, locf(avg(v)) @",
			day + ", avg(locf(v)) @", day + ", locf(locf(avg(v))) @", day + ", locf(rank() OVER ()) @", day + " @, time_bucket_gapfill(1, 1, 1, 1)",
			day + " @ HAVING locf(avg(v)) > 0", "time_bucket_gapfill('1 day', ts, ts, now()) @", "moving_avg(v, v::int) OVER ()", "lttb(ts, v, v::int)"},
		"22008": {"time_bucket('1 year', timestamp '4714-11-25 BC')", "time_bucket('2000000000 days', ts)", "time_bucket('1 day', ts, origin => 'infinity')",
			"time_bucket('1 day', date '5000000-01-01')"},
		"22003": {"time_bucket(10, -2147483647)", "time_bucket(10, -9223372036854775807)"},
		"54000": {"time_bucket_gapfill('1 ms', ts, '1970-01-01', '2100-01-01') @"},
		"42804": {day + ", interpolate(max(k)) @", day + ", gap_fill(avg(v), 0, 5) @", day + ", interpolate(avg(v), (1, 2, 3)) @"},
		"42883": {"time_bucket('1 day')", "time_bucket('1 day', ts, zone => 'UTC')", "delta(k, ts)", "rate(ts, v)", "candlestick(v, ts)", "moving_avg(k, 2) OVER ()"},
		"42809": {"moving_avg(v, 2)", "time_bucket('1 day', ts) OVER ()"},
		"42P20": {"moving_avg(v, 2) OVER (ROWS 5 PRECEDING)"},
	} {
		for _, list := range lists {
			query := "SELECT " + list + " FROM m"
			if strings.Contains(list, "@") { // @ stands for the grouping
				query = "SELECT " + strings.Replace(list, "@", "FROM m GROUP BY 1", 1)
			}
			if _, err := nodetest.TextErr(t.Context(), c, query); code(err) != state {
				t.Errorf("%s: %v, want %s", query, err, state)
			}
		}
	}
	if _, err := c.Exec(t.Context(), "CREATE MATERIALIZED VIEW v AS SELECT time_bucket('0', ts) FROM m WHERE v < 0"); code(err) != "22023" {
		t.Errorf("a view of buckets without width: %v", err)
	}
}

// Over many rows the analytical engine makes the buckets, and the row executor fills them. Arguments may be parameters.
func TestGapFillOverAnalyticalEngine(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE m WITH (append_only) AS SELECT to_timestamp(i) ts, i::float8 v FROM generate_series(0, 10799) i WHERE i / 3600 <> 1")
	const query = `SELECT string_agg(x::text, ' ' ORDER BY b) FROM (SELECT b, moving_avg(x, $4) OVER (ORDER BY b) x FROM
		(SELECT time_bucket_gapfill($1, ts) b, gap_fill(min(v), 'linear', $5) x FROM m WHERE ts >= $2 AND ts < $3 GROUP BY 1) g) q`
	args := []any{time.Hour, time.Unix(0, 0), time.Unix(4*3600, 0), 2, 2 * time.Hour}
	var got string
	if err := c.QueryRow(t.Context(), query, args...).Scan(&got); err != nil || got != "0 1800 5400 7200" {
		t.Errorf("%q, %v", got, err)
	}
	if err := c.QueryRow(t.Context(), "EXPLAIN "+query, args...).Scan(&got); err != nil || !strings.Contains(got, "analytical engine") {
		t.Errorf("%q, %v", got, err)
	}
}
