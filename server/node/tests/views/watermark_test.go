package views_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const watermarked = " WITH (append_only, event_time = 'ts', watermark = '5 s')"

// A row counts in a window if that was open when the row's append came. A replay, which cuts its ticks elsewhere, agrees.
func TestFinalWindows(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (id int, k int, ts timestamptz, v int, mark timestamptz)"+watermarked,
		"CREATE VIEW mark AS SELECT coalesce(max(ts) - interval '5 s', '-infinity') FROM s")
	queries := []string{
		"SELECT k, window_end, count(*), count(DISTINCT v) kinds, last(v, ts) FROM tumble(s, ts, '10 s') %s GROUP BY 1, 2",
		"SELECT k, window_start, window_end, avg(v), max(v), approx_percentile(v, 0.5) FROM hop(s, ts, '4 s', '10 s') %s GROUP BY 1, 2, 3",
		"SELECT window_end, count(DISTINCT v) FROM hop(s, ts, '5 s', '10 s') %s GROUP BY 1",
		"SELECT window_end, max(n) FROM (SELECT k, window_end, count(*) n FROM tumble(s, ts, '7 s') %s GROUP BY 1, 2) x GROUP BY 1",
	}
	for i, q := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d WITH (emit = 'on_window_close') AS "+q, i, ""))
	}
	const sessions = "SELECT k, window_start, window_end, count(*) FROM session((SELECT * FROM s WHERE ts >= mark), ts, '2 s', k) GROUP BY 1, 2, 3"
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW visits WITH (emit = 'on_window_close') AS "+sessions)
	check := func() {
		t.Helper()
		for i, q := range queries {
			wantSame(t, c, fmt.Sprintf("TABLE v%d", i), fmt.Sprintf(q, "WHERE window_end > mark AND window_end <= (TABLE mark)"))
		}
		wantSame(t, c, "TABLE visits", sessions+" HAVING window_end <= (TABLE mark)")
	}
	r := &readings{Rand: rand.New(rand.NewPCG(7, 8)), from: newYear, seconds: 20}
	for step := range 40 {
		r.from = r.from.Add(3 * time.Second)
		nodetest.Exec(t, c, "INSERT INTO s SELECT id, k, ts::timestamptz, v, (TABLE mark) FROM ("+r.values()+") x (id, k, ts, v)")
		if step%15 == 14 {
			p.Kill()
			p = nodetest.StartProcess(t, dir)
			c = p.Connect(t)
		}
		check()
	}
	c = fixture.RestartFromLog(t, p, dir).Connect(t)
	check()
	nodetest.Eventually(t, c, "SELECT max(state_entries) < 40, count(warning), min(watermark) = (TABLE mark), min(late_rows) = (SELECT count(*) FROM s WHERE ts < mark) FROM miracledb_views", "t|0|t|t")
}

func TestWatermarkEdges(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const minutes = " AS SELECT date_trunc('minute', ts) w, count(*) FROM s GROUP BY 1"
	const final = " WITH (emit = 'on_window_close')"
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamp)"+watermarked, "CREATE TABLE t (LIKE s)",
		"INSERT INTO s VALUES ('2026-01-01 10:01:05')", "INSERT INTO s VALUES ('2026-01-01 10:00:01')", // the past has no late rows
		"CREATE MATERIALIZED VIEW closed"+final+minutes, "CREATE MATERIALIZED VIEW open"+minutes,
		"INSERT INTO s VALUES ('2999-01-01'), ('infinity'), ('-infinity'), (NULL), ('1999-01-01'), ('2026-01-01 10:02:04.999999')")
	fixture.WantRows(t, c, "TABLE closed", "2026-01-01 10:00:00|1")
	nodetest.Exec(t, c, "INSERT INTO s VALUES ('2026-01-01 10:02:05'), ('2026-01-01 10:01:00')")
	fixture.WantRows(t, c, "TABLE closed ORDER BY 1", "2026-01-01 10:00:00|1\n2026-01-01 10:01:00|2")
	nodetest.Eventually(t, c, "SELECT warning FROM miracledb_views WHERE name = 'open'",
		`all windows of stream "s" are kept: the watermark on "ts" bounds them in a view WITH (emit = 'on_window_close')`)
	nodetest.Exec(t, c, "ALTER MATERIALIZED VIEW open SET (emit = 'on_window_close')")
	fixture.WantRows(t, c, "SELECT max(w) FROM open", "2026-01-01 10:01:00")
	wantStates(t, c, map[string]string{
		"CREATE MATERIALIZED VIEW x" + final + " AS SELECT count(*) FROM s":                                 "22023",
		"CREATE MATERIALIZED VIEW x" + final + " AS SELECT window_end FROM tumble(t, ts, '1 s') GROUP BY 1": "22023",
		"CREATE TABLE x (ts timestamp) WITH (append_only, event_time = 'ts', watermark = '-1 s')":           "22023",
		"ALTER TABLE s SET (watermark = '1 sec')":                                                           "2BP01",
	})
}

func TestAGroupClosesWithItsFirstWindow(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamp)"+watermarked)
	queries := []string{
		"SELECT ts::date, window_end, count(*) FROM tumble(s, ts, '1 min') GROUP BY 1, 2",
		"SELECT window_end, ts::date, count(*) FROM hop(s, ts, '1 min', '2 min') GROUP BY 1, 2",
		"SELECT window_end, max(n) FROM (SELECT ts::date, window_end, count(*) n FROM tumble(s, ts, '1 min') GROUP BY 1, 2) x GROUP BY 1",
	}
	for i, q := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d WITH (emit = 'on_window_close') AS %s", i, q))
	}
	for _, at := range []string{"01 10:00:10", "01 10:01:10", "01 10:05:10", "02 10:00:10", "02 10:03:10"} {
		nodetest.Exec(t, c, "INSERT INTO s VALUES ('2026-01-"+at+"')")
		for i, q := range queries {
			wantSame(t, c, fmt.Sprintf("TABLE v%d", i), q+" HAVING window_end < '2026-01-"+at+"'")
		}
	}
}

// A large transaction reaches the views in parts. It is one append all the same, so its old rows are not late.
func TestWatermarkWaitsForAllParts(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	var config node.Config
	config.Log.Clock, config.Spill.Transaction = now, limit.MiB
	c := nodetest.StartWith(t, config).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz)"+watermarked, "ALTER TABLE s SET (retention = '1 min')",
		"CREATE MATERIALIZED VIEW closed WITH (emit = 'on_window_close') AS SELECT window_end, count(*) FROM tumble(s, ts, '1 h') GROUP BY 1",
		"INSERT INTO s SELECT "+fixture.Timestamptz(newYear)+" - i * interval '1 s' FROM generate_series(1, 30 * 3600) i")
	fixture.WantRows(t, c, "SELECT count(*), min(count), (SELECT count(*) FROM s) FROM closed", "29|3600|108000")
	now.Advance(time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
}

func TestClosedWindowsOutlastTheirCheckpoint(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE s (ts timestamp)"+watermarked,
		"CREATE MATERIALIZED VIEW closed WITH (emit = 'on_window_close') AS SELECT date_trunc('minute', ts) w, count(*) FROM s GROUP BY 1",
		"INSERT INTO s VALUES ('2026-01-01 10:00')", "INSERT INTO s VALUES ('2026-01-01 10:05')", "INSERT INTO s VALUES ('2026-01-01 10:00')", "TABLE closed")
	s.Stop(t)
	c := nodetest.StartOn(t, fixture.CopyWithout(t, s.Data, "circuits/*/*.circuit")).Connect(t)
	nodetest.Exec(t, c, "INSERT INTO s VALUES ('2026-01-01 10:00'), ('2026-01-01 10:09')")
	fixture.WantRows(t, c, "TABLE closed ORDER BY 1", "2026-01-01 10:00:00|1\n2026-01-01 10:05:00|1")
	nodetest.Eventually(t, c, "SELECT state, late_rows, warning FROM miracledb_views", "live|2|")
}
