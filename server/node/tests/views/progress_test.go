package views_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const replaceFinal = "CREATE OR REPLACE MATERIALIZED VIEW %s WITH (emit = 'on_window_close') AS %s"

// insert adds an event with a key for each of some seconds after newYear, in a transaction of its own.
func (p *pipeline) insert(k int, seconds ...int) {
	p.t.Helper()
	for _, second := range seconds {
		p.exec(fmt.Sprintf("INSERT INTO s VALUES (%d, %s)", k, fixture.Timestamptz(newYear.Add(time.Duration(second)*time.Second))))
	}
}

func (p *pipeline) loseCheckpoint() {
	p.s.Stop(p.t)
	p.dir = fixture.CopyWithout(p.t, p.dir, "circuits/*/*.circuit")
	p.start()
}

// expectInexact checks which views fail because their rows may be wrong.
func (p *pipeline) expectInexact(views string) {
	p.t.Helper()
	nodetest.Eventually(p.t, p.c, "SELECT name FROM miracledb_views WHERE error LIKE '%rows may be wrong%' ORDER BY 1", views)
}

// resumedQueries have $mark in a condition that always holds, and $more where they may gain a column.
var resumedQueries = [][2]string{
	{"clean", "SELECT k, ts $more FROM s WHERE k <> $mark"},
	{"days", "SELECT window_start::date d, window_start::time t, count(*) n $more FROM tumble(s, ts, '10 s') WHERE k <> $mark GROUP BY window_start"},
	{"unnamed", "SELECT count(*) n $more FROM hop(s, ts, '10 s', '30 s') WHERE k <> $mark GROUP BY window_start"},
	{"middle", "SELECT window_end ts, count(*) n $more FROM tumble(clean, ts, '10 s') WHERE k <> $mark GROUP BY 1"},
	{"upper", "SELECT window_start, sum(n) n $more FROM tumble(middle, ts, '40 s') WHERE n <> $mark GROUP BY 1"},
	{"visits", "SELECT k, window_start, window_end, count(*) n $more FROM session(clean, ts, '12 s', k) WHERE k <> $mark GROUP BY 1, 2, 3"},
	{"totals", "SELECT ts, count(*) OVER (ORDER BY ts) n, lead(ts) OVER (PARTITION BY k ORDER BY ts) $more FROM s WHERE k <> $mark"},
	{"alone", "SELECT a.ts, b.ts partner $more FROM s a LEFT JOIN clean b ON b.k = a.k AND b.ts BETWEEN a.ts + interval '1 s' AND a.ts + interval '9 s' WHERE a.k <> $mark"},
	{"twos", "SELECT * $more FROM s MATCH_RECOGNIZE (ORDER BY ts MEASURES a.ts AS x, b.ts AS y PATTERN (a b) DEFINE b AS k <> 0) WHERE extract(year FROM x) <> $mark"},
	{"nested", "SELECT window_start, array_agg(ROW(k, 1)::pair ORDER BY ts) $more FROM tumble(s, ts, '20 s') WHERE k <> $mark GROUP BY 1"},
	{"named", "SELECT window_start, name, count(*) $more FROM tumble(s, ts, '20 s') JOIN lookup(names) USING (k) WHERE k <> $mark GROUP BY 1, 2"},
}

func (p *pipeline) defineResumed(mark int, more string) {
	p.t.Helper()
	for i, q := range resumedQueries {
		statement := replaceFinal
		if i == 0 {
			statement = "CREATE OR REPLACE MATERIALIZED VIEW %s AS %s"
		}
		p.exec(fmt.Sprintf(statement, q[0], strings.NewReplacer("$mark", fmt.Sprint(-mark), "$more", more).Replace(q[1])))
	}
}

// Views that are disturbed after each round of events end with the rows of views that are not. A late event of each round would join two sessions.
func TestViewsGoOnFromTheirProgress(t *testing.T) {
	t.Parallel()
	disturbances := map[string]func(p *pipeline, round int, events func()){
		"replacement": func(p *pipeline, round int, events func()) {
			p.defineResumed(round, ", 1 AS more")
			events()
		},
		"lost checkpoint": func(p *pipeline, _ int, events func()) {
			p.loseCheckpoint()
			events()
		},
		"events in the replacing transaction": func(p *pipeline, round int, events func()) {
			p.exec("BEGIN")
			events()
			p.defineResumed(round, "")
			p.exec("COMMIT")
		},
		"replacement without views": func(p *pipeline, round int, events func()) {
			p.s.Stop(p.t)
			p.s = nodetest.StartWith(p.t, node.Config{Data: p.dir, WithoutViews: true, Log: broker.Options{Clock: p.now}})
			p.c = p.s.Connect(p.t)
			events()
			p.defineResumed(round, "")
			p.stopFor(0)
		},
	}
	play := func(p *pipeline, disturb func(*pipeline, int, func())) {
		p.exec("CREATE TYPE pair AS (a int, b int)", "CREATE TABLE names (k int PRIMARY KEY, name text)", "INSERT INTO names VALUES (1, 'one')")
		p.defineResumed(1, "")
		for round := 2; round < 5; round++ {
			at := round * 100
			p.insert(1, at-40, at, at+20, at+27, at+10)
			p.exec("TABLE upper")
			disturb(p, round, func() { p.insert(1, at+24, at+31, at+50) })
			p.exec("TABLE upper")
		}
		p.insert(1, 1000)
	}
	for name, disturb := range disturbances {
		t.Run(name, func(t *testing.T) {
			p := startPipeline(t, "partitions = 1")
			plain := newPipeline(t, "partitions = 1")
			play(p, disturb)
			play(plain, func(_ *pipeline, _ int, events func()) { events() })
			for _, q := range resumedQueries {
				rows := "SELECT (to_jsonb(v) - 'more')::text FROM " + q[0] + " v ORDER BY 1"
				nodetest.Expect(t, p.c, rows, nodetest.Text(t, plain.c, rows))
			}
			p.s.CheckReplay(t)
		})
	}
}

func TestAReplacementKeepsWhatRowsWaitFor(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	const join = "SELECT a.ts FROM s a LEFT JOIN s b ON b.k = a.k AND b.ts BETWEEN a.ts AND a.ts + interval '%d s'"
	p.insert(1, 0, 100, 200, 300)
	for i, query := range []string{
		"SELECT count(*) FROM tumble(s, ts, '%d s') GROUP BY window_start",
		"SELECT count(*) FROM hop(s, ts, '1 s', '%d0 s') GROUP BY window_start",
		"SELECT count(*) FROM session(s, ts, '%d s', k) GROUP BY k, window_start",
		"SELECT lead(k, %d) OVER (ORDER BY ts) FROM s",
		"SELECT * FROM s MATCH_RECOGNIZE (ORDER BY ts MEASURES count(*) AS n PATTERN (a+) WITHIN interval '%d s' DEFINE a AS k > 0)",
		join,
	} {
		p.exec(fmt.Sprintf(replaceFinal, fmt.Sprint("v", i), fmt.Sprintf(query, 1)))
		nodetest.Refused(t, p.c, fmt.Sprintf(replaceFinal, fmt.Sprint("v", i), fmt.Sprintf(query, 2)), "55000")
	}
	p.exec(fmt.Sprintf(replaceFinal, "v1", "SELECT count(*), count(DISTINCT k) kinds, window_end FROM hop(s, ts, '1 s', '10 s') GROUP BY window_end"))
}

// The event at 14 s joins the others into one session, which is open. Without it the first has closed, and its event would be in no row.
func TestAReplacementKeepsTheNeighboursOfOpenEvents(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.exec("CREATE VIEW plain AS SELECT * FROM s", "CREATE FUNCTION counts(ts timestamptz) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN true; END'")
	p.insert(1, -100, -90, 7, 14, 21, 28)
	const (
		always  = "ts IS NOT NULL"
		without = "extract(second FROM ts AT TIME ZONE 'UTC') <> 14"
		visits  = "SELECT count(*) AS n $more FROM session($in, ts, '10 s', k) GROUP BY k, window_start"
	)
	for i, query := range []string{
		"WITH e AS (SELECT * FROM s WHERE $if) " + strings.ReplaceAll(visits, "$in", "e"),
		"SELECT lead(k) OVER (PARTITION BY k ORDER BY ts) $more FROM s WHERE $if",
		"SELECT * $more FROM s MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES count(*) AS n PATTERN (a b) DEFINE b AS $if)",
		"SELECT a.ts $more FROM s a LEFT JOIN (SELECT * FROM s WHERE $if) b ON b.k = a.k AND b.ts BETWEEN a.ts AND a.ts + interval '9 s'",
		"SELECT ts $more FROM s a WHERE EXISTS (SELECT FROM s WHERE $if AND k = a.k AND ts BETWEEN a.ts AND a.ts + interval '9 s')",
		"SELECT DISTINCT ON (k) ts $more FROM s WHERE $if ORDER BY k, ts",
		"SELECT a.ts, b.ts AS next $more FROM s a LEFT JOIN LATERAL (SELECT ts FROM s WHERE $if AND k = a.k AND ts > a.ts ORDER BY ts LIMIT 1) b ON true",
	} {
		define := func(condition, more string) string {
			return fmt.Sprintf(replaceFinal, fmt.Sprint("v", i), strings.NewReplacer("$if", condition, "$more", more).Replace(query))
		}
		p.exec(define(always, ""))
		nodetest.Refused(t, p.c, define(without, ""), "55000")
		p.exec(define(always, ", 1 AS more"), strings.Replace(define(without, ", 1 AS more"), "emit", "discard_expired, emit", 1))
	}

	const pairs, third = "SELECT a.ts FROM s a JOIN s b ON b.ts BETWEEN a.ts AND a.ts + interval '9 s'", " JOIN s c ON c.ts BETWEEN a.ts AND a.ts + interval '9 s'"
	p.exec(fmt.Sprintf(replaceFinal, "pairs", pairs), fmt.Sprintf(replaceFinal, "pairs", pairs+" WHERE b.k > 0"))
	nodetest.Refused(t, p.c, fmt.Sprintf(replaceFinal, "pairs", pairs+third), "55000")

	p.exec("CREATE VIEW called AS SELECT * FROM s WHERE counts(ts)")
	for in, change := range map[string]string{
		"plain":  "CREATE OR REPLACE VIEW plain AS SELECT * FROM s WHERE " + without,
		"called": "CREATE OR REPLACE FUNCTION counts(ts timestamptz) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN " + without + "; END$$",
	} {
		p.exec(fmt.Sprintf(replaceFinal, "over_"+in, strings.NewReplacer("$in", in, "$more", "").Replace(visits)))
		nodetest.Refused(t, p.c, change, "55000")
		p.exec("BEGIN", "SELECT reprocess('over_"+in+"')", change, "COMMIT")
	}
	p.insert(1, 500)
	nodetest.Expect(t, p.c, "SELECT (SELECT sum(n) FROM over_plain), (SELECT sum(n) FROM over_called)", "5|5")
}

func TestAReprocessedViewTakesAnyQuery(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	const windows = "SELECT window_start AS ts, count(*) AS n FROM tumble(s, ts, '%d s') GROUP BY 1"
	p.exec(fmt.Sprintf(replaceFinal, "lower", fmt.Sprintf(windows, 10)), "CREATE PUBLICATION sent FOR TABLE lower WITH (topic = 'out', key = 'ts')",
		fmt.Sprintf(replaceFinal, "upper", "SELECT window_start, count(*) AS n FROM tumble(lower, ts, '60 s') GROUP BY 1"))
	p.insert(1, 0, 10, 20, 30, 100, 200)
	const published = "SELECT string_agg(n, ' ' ORDER BY _key) FROM (SELECT DISTINCT ON (_key) _key, _value::json->>'n' AS n FROM out ORDER BY _key, _offset DESC) last"
	nodetest.Eventually(t, p.c, published, "1 1 1 1 1")
	p.exec("BEGIN", "SELECT reprocess('lower')", fmt.Sprintf(replaceFinal, "lower", fmt.Sprintf(windows, 20)), "COMMIT")
	p.insert(1, 300)
	nodetest.Expect(t, p.c, "SELECT n FROM lower ORDER BY ts", "2\n2\n1\n1")
	nodetest.Expect(t, p.c, "SELECT n FROM upper ORDER BY window_start", "2\n1\n1")
	nodetest.Eventually(t, p.c, published, "2 2 1 1")
	p.exec("BEGIN", "SELECT reprocess('upper')", fmt.Sprintf(replaceFinal, "upper", "SELECT avg(n)::float8 AS n FROM tumble(lower, ts, '80 s') GROUP BY window_start"), "COMMIT")
	nodetest.Expect(t, p.c, "SELECT min(n), max(n) FROM upper", "1|2")
	p.s.CheckReplay(t)
}

func TestACorrectedQueryComputesTheFailingEvents(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	define := func(share string) {
		p.exec("CREATE OR REPLACE MATERIALIZED VIEW shares AS SELECT ts, "+share+" AS share FROM s",
			"CREATE OR REPLACE MATERIALIZED VIEW priced AS SELECT price * "+share+" AS share FROM copied LEFT JOIN lookup(prices) USING (k)",
			fmt.Sprintf(replaceFinal, "summed", "SELECT window_start, count(*) n, sum("+share+") FROM tumble(s, ts, '1 min') GROUP BY 1"))
	}
	p.exec("CREATE TABLE prices (k int PRIMARY KEY, price int)", "INSERT INTO prices VALUES (0, 1), (1, 1)", "CREATE MATERIALIZED VIEW copied AS SELECT k FROM s")
	define("6 / k")
	p.count("closed", "shares")
	p.insert(1, 0, 70)
	p.exec("BEGIN")
	p.insert(0, 80, 80)
	p.insert(1, 90, 130)
	p.exec("COMMIT")
	p.insert(1, 190)
	p.stopFor(time.Minute)
	nodetest.Refused(t, p.c, "TABLE closed", "55000")
	// The first replacement looks the failing events up in the present table.
	for _, share := range []string{"6 / (k + 2)", "6 / (k + 3)"} {
		define(share)
		nodetest.Expect(t, p.c, "SELECT string_agg(share::text, ' ' ORDER BY ts) FROM shares", "6 6 3 3 6 6 6")
		nodetest.Expect(t, p.c, "SELECT string_agg(share::text, ' ' ORDER BY share) FROM priced", "3 3 6 6 6 6 6")
		p.expect("closed", "1 4 1|0")
		p.expect("summed", "1 4 1|0")
		p.expectInexact("")
	}
	p.s.CheckReplay(t)
}

func TestAReplacementCannotLoseARunningTotal(t *testing.T) {
	p := startPipeline(t, "partitions = 1, retention = '1 hour'")
	const total = "SELECT sum(k) OVER (ORDER BY ts) AS n FROM s"
	p.exec(fmt.Sprintf(replaceFinal, "totals", total))
	p.insert(1, 0, 100)
	p.stopFor(3 * time.Hour)
	p.insert(1, 200)
	nodetest.Eventually(t, p.c, "SELECT count(*) <= 1 FROM s", "t")
	nodetest.Refused(t, p.c, fmt.Sprintf(replaceFinal, "totals", total+" WHERE true"), "55000")
	p.insert(1, 300)
	nodetest.Eventually(t, p.c, "SELECT max(n) FROM totals", "3")
}

func TestSkippingAFailingEventLetsItsWindowClose(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.exec(fmt.Sprintf(replaceFinal, "summed", "SELECT window_start, sum(1 / k) n FROM tumble(s, ts, '1 min') GROUP BY 1"))
	p.insert(0, 10)
	p.insert(1, 20, 70, 130)
	p.exec("ALTER MATERIALIZED VIEW summed SET (on_fault = 'skip')")
	p.expect("summed", "1 1|0")
}

// The window has closed when its result fails. A query with other aggregates cannot tell which result that was, and a reader has passed it.
func TestAResultThatHasFailedMayBeLost(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	define := func(view, divisor string) {
		p.exec(fmt.Sprintf(replaceFinal, view, "SELECT window_start ts, 1 / "+divisor+" n FROM tumble(s, ts, '1 min') GROUP BY 1"))
	}
	corrections := map[string]string{"same": "nullif(sum(k), 0)", "awaited": "nullif(sum(k), 0)", "other": "sum(k + 1)"}
	for view := range corrections {
		define(view, "sum(k)")
	}
	p.count("closed", "awaited")
	p.insert(1, 10)
	p.insert(0, 70, 130)
	for view, divisor := range corrections {
		define(view, divisor)
	}
	nodetest.Expect(t, p.c, "SELECT count(*) FROM same", "2")
	nodetest.Refused(t, p.c, "TABLE other", "55000")
	p.expectInexact("awaited\nclosed\nother") // The corrected row of awaited is late for closed.
	p.exec("SET miracledb.read = stale")
	nodetest.Expect(t, p.c, "SELECT (SELECT count(*) FROM awaited), count(*) FROM other", "2|1")
}

// The event has rows from the other side of the join already.
func TestAFailedEventOfASelfJoinIsLost(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	define := func(divisor string) {
		p.exec(fmt.Sprintf(replaceFinal, "paired", "SELECT a.* FROM (SELECT k, ts, 1 / "+divisor+" AS n FROM s) a "+
			"LEFT JOIN s b ON b.k = a.k + 5 AND b.ts BETWEEN a.ts AND a.ts + interval '9 s'"))
	}
	define("k")
	p.insert(1, 10, 100)
	p.insert(0, 130)
	p.insert(1, 300)
	define("greatest(k, 1)")
	p.loseCheckpoint()
	define("greatest(1, k)")
	nodetest.Refused(t, p.c, "TABLE paired", "55000")
	p.expectInexact("paired")
}

func TestAReplacementUndoesAWrongClock(t *testing.T) {
	p := startPipeline(t, "idle_timeout = '2 s', max_future = '1 day'")
	define := func(mark string) {
		const minutes = "SELECT window_start, count(*) n FROM tumble(%s, ts, '1 min') WHERE k <> %s GROUP BY 1"
		p.exec("CREATE OR REPLACE MATERIALIZED VIEW clean AS SELECT * FROM s WHERE k <> "+mark,
			fmt.Sprintf(replaceFinal, "closed", fmt.Sprintf(minutes, "s", mark)), fmt.Sprintf(replaceFinal, "chained", fmt.Sprintf(minutes, "clean", mark)))
	}
	define("-1")
	now := p.present()
	p.insert(1, now, now+1, now+9*3600)
	p.now.Advance(2 * time.Minute)
	p.insert(1, now+2, now+70, now+71, now+72)
	p.expect("closed", "2 1|4")
	p.exec("ALTER TABLE s SET (max_future = '10 minutes')")
	define("-2")
	p.insert(1, now+73, now+130)
	p.expect("closed", "2 4 1|4")
	p.expect("chained", "2 4 1|4")
	p.s.CheckReplay(t)
}

func TestRowsThatAreNotFinalAreComputedAgain(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	const total = "SELECT sum(n) * %d AS n, max(window_start) FROM (" + fixture.ByMinutes + ") m"
	p.exec(fmt.Sprintf(replaceFinal, "total", fmt.Sprintf(total, 1)))
	p.insert(1, 0, 70)
	p.loseCheckpoint()
	p.insert(1, 130, 190)
	nodetest.Expect(t, p.c, "SELECT n FROM total", "3")
	p.exec(fmt.Sprintf(replaceFinal, "total", fmt.Sprintf(total, 10)))
	p.insert(1, 250)
	nodetest.Expect(t, p.c, "SELECT n FROM total", "40")
}

// The view stops in the middle of a large transaction, of which it has emitted a part.
func TestAStoppedViewGoesOnWhereItStopped(t *testing.T) {
	t.Parallel()
	config := node.Config{Memory: node.LeastMemory}
	config.Spill.Transaction = limit.MiB
	c := nodetest.StartWith(t, config).Connect(t)
	const (
		sized = "CREATE OR REPLACE MATERIALIZED VIEW sized AS SELECT id, ts, repeat('x', %s) AS padding FROM s"
		load  = "INSERT INTO s SELECT i, CASE WHEN i BETWEEN 90000 AND 91000 THEN 1000000 ELSE 1 END, to_timestamp(i) FROM generate_series(%d, %d) i"
	)
	nodetest.Exec(t, c, fixture.ReadsLatest, "CREATE TABLE s (id int, size int, ts timestamptz)"+watermarked, fmt.Sprintf(sized, "size"),
		fmt.Sprintf(replaceFinal, "closed", "SELECT window_start, count(*) n FROM tumble(sized, ts, '100 s') GROUP BY 1"),
		fmt.Sprintf(load, 0, 1999), "TABLE closed", fmt.Sprintf(load, 2000, 99999), fmt.Sprintf(load, 100000, 101500))
	nodetest.Eventually(t, c, "SELECT state FROM miracledb_views WHERE name = 'sized'", "stopped")
	nodetest.Exec(t, c, fmt.Sprintf(sized, "least(size, 1)"))
	nodetest.Expect(t, c, "SELECT count(*), sum(id) FROM sized", nodetest.Text(t, c, "SELECT count(*), sum(id) FROM s"))
	nodetest.Expect(t, c, "SELECT count(*), min(n), max(n) FROM closed", "1014|100|100")
}

func TestAReplacementRemovesTheSlowerInput(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	const (
		both    = "(TABLE s UNION ALL TABLE slow) u"
		minutes = "SELECT time_bucket('1 min', ts) window_start, count(*) n FROM %s GROUP BY 1"
	)
	define := func(input string) {
		p.exec(fmt.Sprintf(replaceFinal, "closed", fmt.Sprintf(minutes, input)), fmt.Sprintf(replaceFinal, "ordered", "SELECT ts FROM "+input+" ORDER BY ts"))
	}
	p.exec("CREATE TABLE slow (LIKE s) WITH (append_only, event_time = 'ts', watermark = '5 s')")
	define(both)
	apart := func(second string) string {
		return fmt.Sprintf(replaceFinal, "apart", fmt.Sprintf(minutes+" UNION ALL "+minutes, "s", second))
	}
	p.exec(apart("slow"))
	p.produce("slow", 0, 2, 80)
	p.insert(1, 1, 130, 200, 300, 131) // The last event is behind its own stream, but its window is open.
	p.expect("closed", "2|1")
	define("s")
	p.expect("closed", "2 2 1|1")
	p.loseCheckpoint()
	define("s WHERE true")
	p.insert(1, 400)
	p.expect("closed", "2 2 1 1|1")
	nodetest.Expect(t, p.c, "SELECT count(*), count(DISTINCT ts) FROM ordered", "6|6")
	// These branches have closed different windows, which one watermark cannot stand for.
	nodetest.Refused(t, p.c, apart("s"), "55000")
	p.expectInexact("")
	p.s.CheckReplay(t)
}

func TestAReplacementCannotSwapTheSlowerSideOfAJoin(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	const join = "SELECT a.ts, b.ts partner FROM s a LEFT JOIN %s b ON b.ts BETWEEN a.ts AND a.ts + interval '5 s'"
	p.exec("CREATE TABLE dead (LIKE s)"+watermarked, "CREATE TABLE live (LIKE s)"+watermarked, fmt.Sprintf(replaceFinal, "paired", fmt.Sprintf(join, "dead")))
	p.insert(1, 1, 500, 600)
	p.produce("dead", 0, 2, 200)
	p.produce("live", 0, 501)
	nodetest.Refused(t, p.c, fmt.Sprintf(replaceFinal, "paired", fmt.Sprintf(join, "live")), "55000")
}
