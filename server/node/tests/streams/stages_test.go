package streams_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const (
	timed = " WITH (append_only, event_time = 'ts', watermark = '1 s')"
)

func at(clock string) string { return "'2026-01-01 " + clock + "+00'" }

// Windows over a view take the same late rows as windows over its stream, although one tick of a replay has all the appends.
func TestLatenessThroughAView(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (v int, ts timestamptz)"+timed, "CREATE MATERIALIZED VIEW positive AS SELECT * FROM s WHERE v > 0",
		"CREATE MATERIALIZED VIEW direct"+final+" AS SELECT window_end::time, sum(v) FROM tumble(s, ts, '1 min') WHERE v > 0 GROUP BY window_end",
		"CREATE MATERIALIZED VIEW staged"+final+" AS SELECT window_end::time, sum(v) FROM tumble(positive, ts, '1 min') GROUP BY window_end",
		"CREATE MATERIALIZED VIEW late AS SELECT v FROM late_rows(s)",
		"CREATE MATERIALIZED VIEW late_minutes AS SELECT time_bucket('1 min', ts), sum(v) FROM late_rows(positive) GROUP BY 1")
	for _, row := range []string{"1, " + at("10:00:30"), "2, " + at("10:00:10"), "0, " + at("10:01:05"), "4, " + at("10:00:50"), "8, " + at("10:01:00"), "0, " + at("10:03:00")} {
		nodetest.Exec(t, c, "INSERT INTO s VALUES ("+row+")")
	}
	for range 2 {
		nodetest.Expect(t, c, "TABLE direct ORDER BY 1", "10:01:00|3\n10:02:00|8")
		nodetest.Expect(t, c, "TABLE staged ORDER BY 1", "10:01:00|3\n10:02:00|8")
		nodetest.Expect(t, c, "TABLE late ORDER BY 1", "2\n4\n8")
		nodetest.Expect(t, c, "SELECT sum FROM late_minutes ORDER BY 1", "6\n8")
		nodetest.Expect(t, c, "SELECT late_rows FROM miracledb_views WHERE name IN ('direct', 'staged')", "3\n3")
		p = fixture.RestartFromLog(t, p, dir)
		c = p.Connect(t)
	}
	nodetest.Refused(t, c, "SELECT * FROM late_rows(s)", "0A000")
	nodetest.Refused(t, c, "ALTER TABLE s SET (watermark = '1 ms')", "2BP01")
	nodetest.Refused(t, c, "CREATE TABLE plain (v int) WITH (append_only); CREATE MATERIALIZED VIEW none AS SELECT * FROM late_rows(plain)", "55000")
}

// A second stage gets the stored history of the first, and its watermark, when it is created.
func TestStageOverHistory(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const hours = " AS SELECT time_bucket('1 hour', minute) AS hour, sum(n) AS n FROM minutes GROUP BY 1"
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz)"+timed, "INSERT INTO s SELECT timestamptz "+at("00:00")+" + i * interval '1 s' FROM generate_series(0, 7300) i",
		"CREATE MATERIALIZED VIEW minutes"+final+" AS SELECT time_bucket('1 min', ts) AS minute, count(*) AS n FROM s GROUP BY 1",
		"CREATE MATERIALIZED VIEW hours"+final+hours,
		"CREATE TABLE t (ts timestamptz)"+timed+"; INSERT INTO t TABLE s; CREATE MATERIALIZED VIEW copied AS TABLE t; "+
			"CREATE MATERIALIZED VIEW together"+final+" AS SELECT time_bucket('1 hour', ts) AS hour, count(*) AS n FROM copied GROUP BY 1")
	nodetest.Expect(t, c, "SELECT n FROM hours", "3600\n3600")
	nodetest.Expect(t, c, "SELECT n FROM together", "3600\n3600")
}

// A view that passes a watermark on follows the stream's options. Without the watermark, it offers none.
func TestChangedWatermark(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const minutes = "CREATE MATERIALIZED VIEW minutes" + final + " AS SELECT time_bucket('1 min', ts), count(*) FROM second GROUP BY 1"
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz)"+timed, "CREATE MATERIALIZED VIEW first AS TABLE s", "CREATE MATERIALIZED VIEW second AS TABLE first",
		"ALTER TABLE s SET (watermark = '1 hour')", minutes, "INSERT INTO s VALUES ("+at("10:00")+"), ("+at("10:30")+"), ("+at("11:02")+")")
	nodetest.Expect(t, c, "SELECT count(*) FROM minutes", "1")
	nodetest.Refused(t, c, "ALTER TABLE s RESET (watermark)", "2BP01")
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW minutes", "ALTER TABLE s RESET (watermark)")
	nodetest.Refused(t, c, minutes, "22023")
}

// The clock closes the windows of a second stage, and of a join with a stream that has never had a record.
func TestIdleStreams(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	for _, stream := range []string{"jobs", "answers"} {
		nodetest.Exec(t, c, "CREATE TABLE "+stream+" (job int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s', idle_timeout = '10 s')")
	}
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW copied AS TABLE jobs",
		"CREATE MATERIALIZED VIEW minutes"+final+" AS SELECT time_bucket('1 min', ts), count(*) FROM copied GROUP BY 1",
		"CREATE MATERIALIZED VIEW answered AS TABLE answers", "CREATE MATERIALIZED VIEW relayed AS TABLE answered",
		"CREATE MATERIALIZED VIEW hours"+final+" AS SELECT time_bucket('1 hour', ts) AS ts, count(*) FROM answers GROUP BY 1",
		"CREATE MATERIALIZED VIEW both_kinds"+final+" AS SELECT time_bucket('1 hour', ts), count(*) FROM (SELECT ts FROM hours UNION ALL SELECT ts FROM copied) u GROUP BY 1")
	var alarms []string
	for _, jobs := range []string{"jobs", "copied"} {
		for _, answers := range []string{"answers", "relayed"} {
			alarms = append(alarms, "TABLE "+jobs+"_"+answers)
			nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+jobs+"_"+answers+final+" AS SELECT job FROM "+jobs+" j WHERE NOT EXISTS "+
				"(SELECT FROM "+answers+" a WHERE a.job = j.job AND a.ts BETWEEN j.ts AND j.ts + interval '5 min')")
		}
	}
	nodetest.Exec(t, c, "CREATE VIEW unanswered AS "+strings.Join(alarms, " UNION ALL "))
	now.Advance(time.Hour)
	nodetest.Exec(t, c, "INSERT INTO jobs VALUES (1, "+at("10:00")+")")
	now.Advance(2 * time.Minute)
	nodetest.Eventually(t, c, "SELECT count, (SELECT count(*) FROM unanswered) FROM minutes", "1|0")
	now.Advance(4 * time.Minute)
	nodetest.Eventually(t, c, "TABLE unanswered", "1\n1\n1\n1")

	// The first answer is late in every replay, and the hour that it opens is not.
	nodetest.Exec(t, c, "INSERT INTO answers VALUES (1, "+at("10:01")+")")
	now.Advance(2 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count FROM both_kinds", "2")
	s.CheckReplay(t)
}

// An event time that falls back when the clocks change makes no row late.
func TestClockChanges(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET TIME ZONE 'Europe/Berlin'", "CREATE TABLE s (ts timestamptz)"+timed)
	times := []string{"ts + interval '1 day'", "ts - interval '1 day'", "ts::timestamp", "(ts::timestamp + interval '1 day')::timestamptz"}
	for i, e := range times {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW shifted%d AS SELECT %s AS ts FROM s", i, e),
			fmt.Sprintf("CREATE MATERIALIZED VIEW counted%d%s AS SELECT window_start, count(*) FROM tumble(shifted%[1]d, ts, '5 min') GROUP BY 1", i, final))
	}
	for _, day := range []string{"03-29", "03-30", "03-31", "10-25", "10-26", "10-27"} {
		for minute := 0; minute < 200; minute += 25 {
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s VALUES (timestamptz '2025-%s 00:00+00' + interval '%d min')", day, minute))
		}
	}
	nodetest.Exec(t, c, "INSERT INTO s VALUES ('2025-10-27 03:01+00')")
	for i := range times {
		nodetest.Expect(t, c, fmt.Sprint("SELECT sum(count) FROM counted", i), "48")
	}
}

// Functions that format values leave a view a stream, and give what they give in a query.
func TestFormattingKeepsAStream(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "SET TIME ZONE 'Asia/Kolkata'", "CREATE TYPE mood AS ENUM ('sad')", "CREATE TABLE s (k int, m mood, doc jsonb, ts timestamptz)"+timed)
	queries := []string{
		"SELECT to_jsonb(s), row_to_json(s)::text, jsonb_build_object('m', m, 'at', ts), json_build_array(k, doc)::text FROM s",
		"SELECT concat(k, m, ts), concat_ws('-', k, m), format('%s %L', ts, m), array_to_string(ARRAY[ts], ','), quote_nullable(ts) FROM s",
		"SELECT to_date(doc->>'day', 'YYYY-MM-DD'), make_timestamptz(2026, k, 1, 0, 0, 0), convert_from(convert_to(m::text, 'UTF8'), 'UTF8') FROM s",
		"SELECT k, r.day FROM s, jsonb_to_record(doc) r (day timestamptz)",
	}
	for i, query := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, query))
	}
	for _, change := range []string{"SELECT", "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'", "ALTER TABLE s ADD extra int DEFAULT 3"} {
		nodetest.Exec(t, c, change, `INSERT INTO s VALUES (1, enum_first(NULL::mood), '{"day": "2026-02-03"}', `+at("10:00")+"), (NULL, NULL, NULL, NULL)")
		for i, query := range queries {
			if v, _ := s.Node.Catalog.Current().Lookup("public", fmt.Sprint("v", i)); !v.AppendOnly {
				t.Fatalf("%s is not append-only", query)
			}
			nodetest.Expect(t, c, fmt.Sprintf("TABLE v%d ORDER BY 1", i), nodetest.Text(t, c, query+" ORDER BY 1"))
		}
	}
}

func TestExplainOfTemporalViews(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (k int, ts timestamptz)"+timed, "CREATE TABLE t (k int PRIMARY KEY)")
	for query, want := range map[string]string{"SELECT k FROM s JOIN lookup(t) USING (k)": "lookup", "SELECT k FROM late_rows(s)": "late"} {
		if got := nodetest.Text(t, c, "EXPLAIN CREATE MATERIALIZED VIEW v AS "+query); !strings.Contains(got, want) {
			t.Errorf("the circuit of %s lacks %q:\n%s", query, want, got)
		}
		nodetest.Refused(t, c, "EXPLAIN ANALYZE "+query, "0A000")
	}
}

// Closed windows keep the values that a joined table had when they closed.
func TestFinalRowsJoinedWithATable(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const windows = "(SELECT shop, window_end, count(*) FROM tumble(s, ts, '1 min') GROUP BY 1, 2) w"
	nodetest.Exec(t, c, "CREATE TABLE s (shop int, ts timestamptz)"+timed, "CREATE TABLE shops (shop int PRIMARY KEY, region text)", "INSERT INTO shops VALUES (1, 'north')",
		"CREATE MATERIALIZED VIEW l"+final+" AS SELECT region, count FROM "+windows+" LEFT JOIN shops USING (shop)",
		"CREATE MATERIALIZED VIEW r"+final+" AS SELECT region, count FROM shops RIGHT JOIN "+windows+" ON w.shop = shops.shop AND count > length(region) - 9",
		"INSERT INTO s VALUES (1, "+at("10:00")+"), (1, "+at("10:05")+"), (1, "+at("10:05")+")", "UPDATE shops SET region = 'south'", "INSERT INTO s VALUES (1, "+at("10:10")+")")
	nodetest.Expect(t, c, "TABLE l ORDER BY 2", "north|1\nsouth|2")
	nodetest.Expect(t, c, "TABLE r ORDER BY 2", "north|1\nsouth|2")
}

// Events of one time keep the order in which they arrived.
func TestTiesKeepTheirOrder(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (step text, ts timestamptz)"+timed,
		"CREATE MATERIALIZED VIEW steps"+final+" AS SELECT lag(step) OVER (ORDER BY ts) || '>' || step FROM s",
		"INSERT INTO s SELECT step, "+at("10:00")+" FROM unnest(ARRAY['opened', 'paid', 'closed', 'archived']) step", "INSERT INTO s VALUES ('', "+at("11:00")+")")
	nodetest.Expect(t, c, "SELECT * FROM steps s (text) WHERE text IS NOT NULL ORDER BY 1", "closed>archived\nopened>paid\npaid>closed")
}

// The key of a view is what its query makes unique.
func TestKeysOfViews(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (k int, v int, ts timestamptz)"+timed)
	for query, want := range map[string][]int{
		"SELECT DISTINCT ON (k) v, k FROM s ORDER BY k, ts DESC":                                                    {1},
		"SELECT k, v FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY ts DESC) n FROM s) x WHERE n = 1":   {0},
		"SELECT k, v, n FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY v DESC) n FROM s) x WHERE n < 4": {0, 2},
		"SELECT k, v FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY v DESC) n FROM s) x WHERE n < 4":    nil,
		"SELECT k, v FROM (SELECT *, rank() OVER (PARTITION BY k ORDER BY v DESC) n FROM s) x WHERE n = 1":          nil,
		"SELECT window_end, count(*) FROM tumble(s, ts, '1 min') GROUP BY window_start, window_end":                 {0},
		"SELECT window_end, count(*) FROM hop(s, ts, '1 min', '5 min') GROUP BY window_start, window_end":           {0},
		"SELECT window_end, count(*) FROM session(s, ts, '1 min') GROUP BY window_start, window_end, k":             nil,
		"SELECT window_end, count(*) FROM tumble(s, ts, '1 min') GROUP BY window_start, window_end, k":              nil,
	} {
		nodetest.Exec(t, c, "DROP MATERIALIZED VIEW IF EXISTS v", "CREATE MATERIALIZED VIEW v AS "+query)
		if v, _ := s.Node.Catalog.Current().Lookup("public", "v"); !slices.Equal(v.Key, want) {
			t.Errorf("%s has the key %v, want %v", query, v.Key, want)
		}
	}
}

func TestWarningsOfGrowth(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (id int, ts timestamptz)"+timed, "CREATE MATERIALIZED VIEW clean AS SELECT * FROM s WHERE id > 0",
		"CREATE MATERIALIZED VIEW seconds"+final+" AS SELECT time_bucket('1 s', ts) AS second, count(*) FROM s GROUP BY 1")
	for definition, want := range map[string]string{
		"AS SELECT DISTINCT id, ts FROM s":                                                   "DISTINCT keeps",
		"AS SELECT DISTINCT ON (id) * FROM s ORDER BY id, ts":                                "first rows of each key keeps",
		"AS SELECT DISTINCT ON (id) * FROM s ORDER BY id, ts DESC":                           "",
		"AS SELECT id, lag(ts) OVER (ORDER BY ts) FROM clean":                                "the watermark frees them",
		"AS SELECT second FROM seconds a JOIN seconds b USING (second)":                      "frees them",
		final + " AS SELECT second FROM seconds a JOIN seconds b USING (second)":             "",
		final + " AS SELECT DISTINCT ON (id) * FROM s ORDER BY id, ts":                       "use deduplicate()",
		final + " AS SELECT * FROM deduplicate(s, ts, '1 hour', id)":                         "",
		final + " AS SELECT string_agg(id::text, '') OVER (ORDER BY ts) FROM clean":          "string_agg keeps all rows",
		final + " AS SELECT sum(n) FROM (SELECT count(*) n FROM clean GROUP BY ts) instants": "not final",
	} {
		nodetest.Exec(t, c, "DROP MATERIALIZED VIEW IF EXISTS v", "CREATE MATERIALIZED VIEW v "+definition)
		if got := nodetest.Text(t, c, "SELECT coalesce(warning, '') FROM miracledb_views WHERE name = 'v'"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s warns %q, want %q", definition, got, want)
		}
	}
}

// A replacement emits no stored row again.
func TestReplacedFinalViews(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const (
		replace = "CREATE OR REPLACE MATERIALIZED VIEW "
		pairs   = " FROM s a JOIN s b ON b.v = a.v AND b.ts BETWEEN a.ts AND a.ts + interval '1 s'"
		totals  = "totals" + final + " AS SELECT ts, sum(v) OVER (ORDER BY ts)"
		copies  = " FROM (TABLE copied) x"
	)
	nodetest.Exec(t, c, "CREATE TABLE s (v int, ts timestamptz, due timestamptz)"+timed, replace+"pairs"+final+" AS SELECT a.ts, a.due"+pairs, replace+totals+" FROM s",
		replace+"copied AS TABLE s", replace+"second WITH (retention = '1 day') AS SELECT ts"+copies,
		"INSERT INTO s VALUES (1, "+at("10:00")+"), (2, "+at("10:01")+")",
		replace+"pairs"+final+" AS SELECT a.ts, a.due, a.v"+pairs, replace+totals+" FROM s", replace+"second WITH (retention = '1 day') AS SELECT ts, v"+copies)
	nodetest.Expect(t, c, "SELECT count(*) FROM pairs", "2")
	nodetest.Expect(t, c, "SELECT count(warning) FROM miracledb_views", "0")
	nodetest.Exec(t, c, replace+totals+", v FROM s", "INSERT INTO s VALUES (4, "+at("10:02")+")")
	nodetest.Expect(t, c, "SELECT sum, v FROM totals ORDER BY ts", "1|\n3|2")
}

// The stored rows do not tell how far a watermark has come: a filter, the clock or a slow partition may have decided that.
func TestVerifyViewUsesTheViewsWatermarks(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	const count = " AS SELECT window_start, count(*) AS n FROM tumble(%s, ts, '1 min') GROUP BY 1"
	nodetest.Exec(t, c, fixture.ReadsLatest, "CREATE TABLE s (v int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s', idle_timeout = '10 s', partitions = 2)",
		"CREATE MATERIALIZED VIEW positive AS SELECT * FROM s WHERE v > 0",
		"CREATE MATERIALIZED VIEW direct"+final+fmt.Sprintf(count, "s"), "CREATE MATERIALIZED VIEW staged"+final+fmt.Sprintf(count, "positive"),
		"CREATE MATERIALIZED VIEW coarse"+final+" AS SELECT time_bucket('2 min', window_start), sum(n) FROM staged GROUP BY 1",
		"CREATE MATERIALIZED VIEW previous"+final+" AS SELECT ts, lag(v) OVER (ORDER BY ts) FROM positive")
	wantVerified := func(windows string) {
		t.Helper()
		nodetest.Eventually(t, c, "SELECT count(*) FROM staged", windows)
		nodetest.Expect(t, c, "SELECT count(*) FROM miracledb_views WHERE NOT verify_view(name::text::regclass)", "0")
	}
	nodetest.Exec(t, c, "INSERT INTO s SELECT 1, timestamptz "+at("10:00")+" + i * interval '7 s' FROM generate_series(1, 50) i")
	wantVerified("5")
	nodetest.Exec(t, c, "INSERT INTO s VALUES (0, "+at("10:10")+")")
	wantVerified("6")
	nodetest.Exec(t, c, "INSERT INTO s VALUES (1, "+at("10:11")+")")
	now.Advance(5 * time.Minute)
	wantVerified("7")

	// The first partition holds the watermark back.
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	fixture.MustSucceed(t, err)
	defer client.Close()
	for partition, minute := range []int{20, 30} {
		value := fmt.Appendf(nil, `{"v": 1, "ts": "2026-01-01T10:%d:00Z"}`, minute)
		fixture.MustSucceed(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "s", Partition: int32(partition), Value: value}).FirstErr())
	}
	wantVerified("7")

	nodetest.Exec(t, c, "INSERT INTO s VALUES (1, "+at("10:00")+")")
	nodetest.Expect(t, c, "SELECT verify_view('direct'), verify_view('staged')", "f|f") // they have dropped the late row
}
