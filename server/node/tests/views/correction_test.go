package views_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A view that is corrected ends with the rows of one that has had the corrected query from the start.
func TestACorrectionGivesTheRowsOfTheCorrectQuery(t *testing.T) {
	const (
		shares  = "(SELECT ts, 100 / $k AS n FROM s) a"
		partner = " b.ts BETWEEN a.ts AND a.ts + interval '9 s'"
	)
	queries := map[string]string{
		"pairs":     "SELECT a.*, b.k FROM " + shares + " JOIN other b ON" + partner,
		"outer":     "SELECT a.*, b.k FROM " + shares + " FULL JOIN other b ON b.k = a.n / 100 AND" + partner,
		"alone":     "SELECT a.* FROM " + shares + " WHERE NOT EXISTS (SELECT FROM other b WHERE b.k = a.n AND" + partner + ")",
		"exists":    "SELECT a.* FROM " + shares + " WHERE EXISTS (SELECT FROM other b WHERE b.k = a.n / 100 AND" + partner + ")",
		"projected": "SELECT a.ts, j / $k FROM s a JOIN (SELECT k j, ts FROM other) b ON" + partner,
		"sessions":  "SELECT window_start, sum(100 / $k) FROM session(s, ts, '1 min') GROUP BY window_start, window_end",
		"filtered":  "SELECT window_start, sum(100 / $k) FROM session(s, ts, '1 min') WHERE k < 4 GROUP BY window_start, window_end",
		"pattern":   "SELECT * FROM s MATCH_RECOGNIZE (ORDER BY ts MEASURES a.ts AS x, b.ts AS y PATTERN (a b) DEFINE a AS 100 / $k > 0, b AS 100 / $k > 0)",
		"first":     "SELECT DISTINCT ON (k) ts, 100 / $k FROM s ORDER BY k, ts",
		"totals":    "SELECT ts, 100 / $k, sum(k) OVER (ORDER BY ts) FROM s",
		"results":   "SELECT window_start, 100 / $k FROM tumble(s, ts, '1 min') GROUP BY 1, k",
	}
	p := startPipeline(t, "partitions = 1")
	p.exec("CREATE MATERIALIZED VIEW other AS TABLE s")
	define := func(prefix, divisor string) {
		for name, query := range queries {
			statement := fmt.Sprintf(replaceFinal, prefix+name, strings.ReplaceAll(query, "$k", divisor))
			if slices.Contains([]string{"outer", "alone", "exists", "pattern"}, name) { // The divisor decides about partners and matches.
				statement = strings.Replace(statement, "emit", "discard_expired, emit", 1)
			}
			p.exec(statement)
		}
	}
	define("right_", "greatest(k, 1)")
	define("v_", "k")
	p.insert(1, 0, 1, 100, 201)
	p.insert(0, 205, 206)
	p.insert(1, 209)
	p.insert(4, 270, 400)
	p.loseCheckpoint()
	for round, divisor := range []string{"greatest(k, 1)", "greatest(1, k)"} {
		define("v_", divisor)
		p.insert(5, 500+100*round)
		for name := range queries {
			const rows = "SELECT v::text FROM %s v ORDER BY 1"
			got, want := nodetest.Text(t, p.c, fmt.Sprintf(rows, "v_"+name)), nodetest.Text(t, p.c, fmt.Sprintf(rows, "right_"+name))
			if got != want {
				t.Errorf("%s after correction %d:\n%s\nwant:\n%s", name, round, got, want)
			}
		}
	}
	p.expectInexact("")
	p.s.CheckReplay(t)
}

func TestAnEventOfAClosedWindowCannotFail(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	const summed = "SELECT window_start, sum(%s) n FROM tumble(s, ts, '1 min') GROUP BY 1"
	p.exec(fmt.Sprintf(replaceFinal, "summed", fmt.Sprintf(summed, "k")))
	p.insert(0, 10)
	p.insert(2, 70)
	p.exec(fmt.Sprintf(replaceFinal, "summed", fmt.Sprintf(summed, "10 / k")))
	p.insert(0, 20)
	p.insert(1, 150)
	p.expect("summed", "0 5|1")
	p.insert(0, 121) // This one is late too, but its window is open.
	nodetest.Refused(t, p.c, "TABLE summed", "55000")
	p.exec(fmt.Sprintf(replaceFinal, "summed", fmt.Sprintf(summed, "10 / greatest(k, 1)")))
	p.insert(1, 200)
	p.expect("summed", "0 5 20|2")
	p.expectInexact("")
}

func TestSessionsGainACondition(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	const visits = "SELECT k, window_start, window_end, count(*) n FROM session(s, ts, '1 min', k) %s GROUP BY 1, 2, 3"
	for i, condition := range []string{"", "WHERE true", "WHERE ts IS NOT NULL", ""} {
		p.exec(fmt.Sprintf(replaceFinal, "visits", fmt.Sprintf(visits, condition)))
		p.insert(1, 200*i, 200*i+100)
	}
	p.expect("visits", "1 1 1 1 1 1 1|0")
}

func TestExpiredEventsThatNoOperatorKeepsAllowAReplacement(t *testing.T) {
	p := startPipeline(t, "partitions = 1, retention = '1 hour'")
	const ordered = "SELECT k, ts FROM s %s ORDER BY ts"
	p.exec(fmt.Sprintf(replaceFinal, "ordered", fmt.Sprintf(ordered, "")))
	p.insert(1, 0)
	p.stopFor(3 * time.Hour)
	nodetest.Eventually(t, p.c, "SELECT count(*) FROM s", "0")
	p.insert(2, 100)
	p.exec(fmt.Sprintf(replaceFinal, "ordered", fmt.Sprintf(ordered, "WHERE true")))
	p.insert(3, 200)
	nodetest.Expect(t, p.c, "SELECT k FROM ordered ORDER BY 1", "1\n2")
	p.expectInexact("")
}

func TestLocalDatesPassOnTheirWatermark(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.exec(fmt.Sprintf(replaceFinal, "days", "SELECT (ts AT TIME ZONE 'Europe/Paris')::date d, count(*) n FROM s GROUP BY 1"),
		fmt.Sprintf(replaceFinal, "months", "SELECT date_trunc('month', d) window_start, sum(n) n FROM days GROUP BY 1"))
	const day = 86400
	p.insert(1, 0, day, 30*day)
	p.expect("months", "|0")
	p.insert(1, 32*day)
	p.expect("months", "3|0")
}

func TestAPatternFailsEarlyOnlyWhereItsSearchWould(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.exec(fmt.Sprintf(replaceFinal, "found", "SELECT * FROM s MATCH_RECOGNIZE (ORDER BY ts MEASURES b.k AS k PATTERN (a b) DEFINE a AS 1 / k = 1, b AS k = 0)"))
	p.insert(1, 10)
	p.insert(0, 11)
	p.insert(2, 100)
	nodetest.Expect(t, p.c, "TABLE found", "0")
}

// An event that would have been late counts, because the view has not closed its window.
func TestAResumedViewCountsTheEventsOfItsOpenWindows(t *testing.T) {
	for _, last := range []int{200, 100} {
		t.Run(fmt.Sprint(last), func(t *testing.T) {
			t.Parallel()
			c := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}).Connect(t)
			const sized = "SELECT window_start, count(DISTINCT repeat('x', %s)) FROM tumble(s, ts, '1 min') GROUP BY 1"
			nodetest.Exec(t, c, fixture.ReadsLatest, "CREATE TABLE s (size int, ts timestamptz)"+watermarked, fmt.Sprintf(replaceFinal, "sized", fmt.Sprintf(sized, "size")),
				"INSERT INTO s VALUES (1, to_timestamp(0)), (1, to_timestamp(100))", "TABLE sized",
				"INSERT INTO s SELECT 1000000 + i, to_timestamp(190) FROM generate_series(1, 1000) i", fmt.Sprintf("INSERT INTO s VALUES (1, to_timestamp(%d))", last))
			nodetest.Eventually(t, c, "SELECT state FROM miracledb_views", "stopped")
			nodetest.Exec(t, c, fmt.Sprintf(replaceFinal, "sized", fmt.Sprintf(sized, "least(size, 1)")))
			nodetest.Expect(t, c, "SELECT count(*) FROM sized", "2")
			nodetest.Eventually(t, c, "SELECT state FROM miracledb_views", "live")
		})
	}
}

func TestACorrectionCannotLoseHeldWindows(t *testing.T) {
	p := startPipeline(t, "partitions = 1, retention = '1 hour'")
	define := func(divisor string) string {
		return fmt.Sprintf(replaceFinal, "summed", "SELECT window_start, sum(1 / "+divisor+") n FROM tumble(s, ts, '1 min') GROUP BY 1")
	}
	p.exec(define("k"))
	p.insert(0, 2)
	p.insert(1, 3, 100, 200)
	p.stopFor(3 * time.Hour)
	nodetest.Eventually(t, p.c, "SELECT count(*) FROM s", "0")
	p.insert(1, 300)
	nodetest.Refused(t, p.c, define("greatest(k, 1)"), "55000")
	p.exec("ALTER MATERIALIZED VIEW summed SET (on_fault = 'skip')", define("abs(k)"), "ALTER MATERIALIZED VIEW summed RESET (on_fault)")
	p.expect("summed", "1 1 1|0")

	// The expired events do not stand in the way of a later correction.
	p.insert(0, 310)
	p.insert(1, 400)
	p.exec(define("greatest(k, 1)"))
	p.expect("summed", "1 1 1 2|0")
}

func TestACorrectedEventWithoutATimeIsNoGap(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	const summed = "SELECT time_bucket('1 min', ts) window_start, sum(1 / %s) n FROM s GROUP BY 1"
	p.exec(fmt.Sprintf(replaceFinal, "summed", fmt.Sprintf(summed, "k")))
	p.insert(1, 1, 100)
	p.exec("INSERT INTO s VALUES (0, NULL), (0, 'infinity')", fmt.Sprintf(replaceFinal, "summed", fmt.Sprintf(summed, "greatest(k, 1)")))
	p.insert(1, 200)
	p.expect("summed", "1 1|0")
	p.expectInexact("")
}

func TestANewViewOfSessionsHoldsOnlyTheOpenOnes(t *testing.T) {
	t.Parallel()
	c := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE hits (who text, at timestamptz) WITH (append_only, event_time = 'at', watermark = '1 second')",
		"INSERT INTO hits SELECT md5(g::text), timestamptz '2026-01-01Z' + h * interval '1 hour' FROM generate_series(1, 150) h, generate_series(1, 1000) g ORDER BY h",
		"CREATE MATERIALIZED VIEW visits WITH (emit = 'on_window_close') AS SELECT who, window_start, count(*) FROM session(hits, at, '10 minutes', who) GROUP BY 1, 2")
	nodetest.Expect(t, c, "SELECT count(*) FROM visits", "149000")
	nodetest.Expect(t, c, "SELECT state_disk_bytes FROM miracledb_views", "0")
}
