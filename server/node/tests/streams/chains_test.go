package streams_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of TestChains")
	seeds     = flag.Uint64("seeds", 0, "the number of seeds of TestChains")
)

// stage is a query over the relations $in and $b. Both have the columns id, k, v and ts, and so has its result.
type stage struct {
	query string
	// decided replaces query in the batch, if the view must hold back some of its rows for as long as no later row comes.
	decided string
	// final is set if the query waits for the watermark, and last if its result has no event time.
	final, last bool
}

const (
	byTime   = "PARTITION BY k ORDER BY ts, id, v"
	withLead = "id, k, (lead(v) OVER (" + byTime + ") + sum(v) OVER (PARTITION BY k ORDER BY ts))::int AS v, ts"
	near     = "y.k = x.k AND y.ts BETWEEN x.ts - interval '2 s' AND x.ts + interval '3 s'"
)

var stages = []stage{
	{query: "SELECT id, k, v, ts FROM $in x WHERE v IS DISTINCT FROM 3"},
	{query: "SELECT id, k, v + 1 AS v, ts + interval '1.5 s' AS ts FROM $in x"},
	{query: "SELECT * FROM $in x UNION ALL SELECT * FROM $b y"},
	{query: "SELECT id, k, w AS v, ts FROM $in x, unnest(ARRAY[v, 7]) w"},
	{query: "SELECT min(id) AS id, k, sum(v)::int AS v, window_end AS ts FROM tumble($in, ts, '4 s') GROUP BY k, window_end", final: true},
	{query: "SELECT max(id) AS id, k, count(*)::int AS v, window_start AS ts FROM hop($in, ts, '2 s', '6 s') GROUP BY k, window_start, window_end", final: true},
	{query: "SELECT min(id) AS id, k, count(v)::int AS v, window_end AS ts FROM session($in, ts, '2 s', k) GROUP BY k, window_start, window_end", final: true},
	{query: "SELECT min(id) AS id, 0 AS k, max(v) AS v, ts FROM $in x GROUP BY ts", final: true},
	{query: "SELECT id, k, lag(v, 2, 0) OVER (" + byTime + ") AS v, ts FROM $in x", final: true},
	{query: "SELECT id, k, (sum(v) OVER (PARTITION BY k ORDER BY ts) % 50)::int AS v, ts FROM $in x", final: true},
	{query: "SELECT id, k, (avg(v) FILTER (WHERE id % 2 = 0) OVER w * 10 + max(v) OVER w + rank() OVER w + count(v) OVER w)::int AS v, ts FROM $in x WINDOW w AS (PARTITION BY k ORDER BY ts)", final: true},
	{query: "SELECT id, k, (dense_rank() OVER (ORDER BY ts) + first_value(v) OVER (" + byTime + "))::int AS v, ts FROM $in x", final: true},
	{query: "SELECT id, k, sum(v) OVER (PARTITION BY k ORDER BY ts RANGE interval '5 s' PRECEDING)::int AS v, ts FROM $in x", final: true},
	{query: "SELECT id, k, count(*) OVER (PARTITION BY k ORDER BY ts RANGE BETWEEN interval '1 s' PRECEDING AND interval '4 s' FOLLOWING)::int AS v, ts FROM $in x", final: true},
	{query: "SELECT id, k, min(v) OVER (" + byTime + " ROWS BETWEEN 3 PRECEDING AND 1 PRECEDING) AS v, ts FROM $in x", final: true},
	{query: "SELECT id, k, row_number() OVER (PARTITION BY k, time_bucket('7 s', ts) ORDER BY ts, id, v)::int AS v, ts FROM $in x", final: true},
	{query: "SELECT id, k, v, window_end AS ts FROM (SELECT *, row_number() OVER (PARTITION BY window_end ORDER BY v DESC, id, k) AS n FROM tumble($in, ts, '5 s')) x WHERE n <= 2", final: true},
	{query: "SELECT DISTINCT ON (k, v % 3) id, k, v, ts FROM $in x ORDER BY k, v % 3, ts, id, v", final: true},
	{query: "SELECT min(id) AS id, coalesce(k, 0) AS k, count(*)::int AS v, window_end AS ts FROM tumble($in, ts, '4 s') GROUP BY window_end, ROLLUP (k)", final: true},
	{query: "SELECT DISTINCT 0 AS id, k, v % 2 AS v, window_end AS ts FROM tumble($in, ts, '4 s')", final: true},
	{query: "SELECT DISTINCT ON (k, window_start) id, k, v, window_end AS ts FROM session($in, ts, '2 s', k) ORDER BY k, window_start, v, id", final: true},
	{query: "SELECT 0 AS id, k, 1 AS v, ts FROM deduplicate($in, ts, '3 s', k)", final: true},
	{query: "SELECT x.id, x.k, y.v, x.ts FROM $in x LEFT JOIN LATERAL (SELECT v FROM $b y WHERE k = x.k AND ts <= x.ts ORDER BY ts DESC LIMIT 1) y ON true", final: true},
	{query: "SELECT x.id, x.k, y.v, x.ts FROM $in x JOIN LATERAL (SELECT v FROM $b y WHERE k = x.k AND ts < x.ts ORDER BY ts DESC, id LIMIT 1) y ON true", final: true},
	{query: "SELECT x.id, x.k, y.v, x.ts FROM $in x JOIN $b y ON " + near, final: true},
	{query: "SELECT x.id, x.k, y.v, y.ts FROM $in x JOIN $b y ON " + near, final: true},
	{query: "SELECT x.id, x.k, y.v, x.ts FROM $in x LEFT JOIN $b y ON " + near + " AND y.v > x.v", final: true},
	{query: "SELECT y.id, y.k, x.v, y.ts FROM $in x RIGHT JOIN $b y ON " + near + " AND y.v > 6", final: true},
	{query: "SELECT * FROM $in x WHERE NOT EXISTS (SELECT FROM $b y WHERE " + near + " AND y.v = 1)", final: true},
	{query: "SELECT * FROM $in x WHERE EXISTS (SELECT FROM $b y WHERE " + near + ")", final: true},
	{query: "SELECT x.id, y.k, x.v + y.v AS v, coalesce(x.ts, y.ts) AS ts FROM $in x FULL JOIN $b y ON " + near + " AND y.v > 6", final: true, last: true},
	{query: "SELECT " + withLead + " FROM $in x", final: true, last: true,
		decided: "SELECT id, k, v, ts FROM (SELECT " + withLead + ", lead(true) OVER (" + byTime + ") AS has_next FROM $in x) x WHERE has_next"},
	{query: "SELECT x.id, x.k, y.v, x.ts FROM $in x JOIN LATERAL (SELECT v FROM $b y WHERE k = x.k AND ts >= x.ts ORDER BY ts LIMIT 1) y ON true", final: true, last: true},
}

func (s stage) over(in, b string) string {
	return strings.NewReplacer("$in", in, "$b", b).Replace(s.query)
}

const (
	start = "2026-01-01 10:00:00+00"
	// Late events are a day older than the others. The events that end the test are later than this.
	compared = " WHERE ts < timestamptz '" + start + "' + interval '30 min'"
	onTime   = " WHERE ts > timestamptz '" + start + "' - interval '1 hour'"
	final    = " WITH (emit = 'on_window_close')"
)

// checked is a materialized view and the plain view that computes its rows in one batch.
type checked struct {
	name, batch, text string
	final             bool
	// replacement gives the view another text of the same query.
	replacement string
}

func replacing(view, query string) string {
	return "CREATE OR REPLACE MATERIALIZED VIEW " + view + " AS SELECT * FROM (" + query + ") again"
}

// createChain creates a view for each stage, and one view of all stages together.
func createChain(t *testing.T, d *deployment, name string, chain []stage) (views []checked) {
	view, batch, nested, text, stored := "a", "a", "a", "", true
	for i, s := range chain {
		next, options, b := fmt.Sprintf("%s_%d", name, i), "", "b"
		if s.final {
			batch, b, options = "(SELECT * FROM "+batch+onTime+")", "(SELECT * FROM b"+onTime+")", final
		}
		text += "\n" + s.over(view, "b")
		oracle := stage{query: cmp.Or(s.decided, s.query)}
		nodetest.Exec(t, d.writer, "CREATE VIEW "+next+"_batch AS "+oracle.over(batch, b))
		if stored = stored && d.create(t, "CREATE MATERIALIZED VIEW "+next+options+" AS "+s.over(view, "b")); stored {
			views = append(views, checked{next, next + "_batch", text, s.final, replacing(next+options, s.over(view, "b"))})
		}
		view, batch, nested = next, next+"_batch", "("+s.over(nested, "b")+")"
	}
	if chain[len(chain)-1].final && d.create(t, "CREATE MATERIALIZED VIEW "+name+final+" AS "+nested) {
		views = append(views, checked{name, batch, nested, true, replacing(name+final, nested)})
	}
	return views
}

// generateChains returns chains of two to four stages, in which every stage occurs.
func generateChains(r *rand.Rand) (chains [][]stage) {
	for left := r.Perm(len(stages)); len(left) > 0; {
		var chain []stage
		for length := 2 + r.IntN(3); len(chain) < length && len(left) > 0; {
			if chain, left = append(chain, stages[left[0]]), left[1:]; chain[len(chain)-1].last {
				break
			}
		}
		chains = append(chains, chain)
	}
	return chains
}

// events writes events that are out of order by less than the watermark allows, and some that are a day late.
type events struct {
	*rand.Rand
	id     int
	second int
}

func (e *events) insert(stream string, late bool) string {
	var rows []string
	for range 1 + e.IntN(6) {
		v, at := fmt.Sprint(e.IntN(10)), time.Duration(2*e.second+e.IntN(8))*time.Second/2
		if e.IntN(10) == 0 {
			v = "NULL"
		}
		if e.id++; late && e.IntN(8) == 0 {
			at -= 24 * time.Hour
		}
		rows = append(rows, fmt.Sprintf("(%d, %d, %s, timestamptz '%s' + interval '%d ms')", e.id, e.IntN(3), v, start, at.Milliseconds()))
	}
	return "INSERT INTO " + stream + " VALUES " + strings.Join(rows, ", ")
}

// flush gives each key of both streams events that are so much later that all earlier rows become final.
func flush(t *testing.T, c *pgx.Conn) {
	for hour := 1; hour <= 3; hour++ {
		for _, stream := range []string{"a", "b"} {
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO %s SELECT 0, k, v, timestamptz '%s' + interval '%d hours' FROM generate_series(0, 2) k, unnest(ARRAY[1, 8]) v", stream, start, hour))
		}
	}
}

// Every stage of a generated chain equals the batch query over the rows that were not late. It never retracts a row, and its state does
// not grow with the events. That holds in each deployment, also on a server that divides the log into other ticks.
func TestChains(t *testing.T) {
	t.Parallel()
	for name, deploy := range deployments {
		t.Run(name, func(t *testing.T) {
			count := uint64(20)
			if name != "kill" {
				if count = 2; !testenv.Conformance() {
					t.Skip("make conformance: it repeats the chains in another deployment")
				}
			}
			eachSeed(t, count, func(t *testing.T, r *rand.Rand) { testChains(t, r, deploy(t), generateChains) })
		})
	}
}

// Rows that are a little late count or not by the exact watermark of their append, which a replay must find within its larger ticks.
func TestChainsJudgeLateRowsAlikeInAReplay(t *testing.T) {
	t.Parallel()
	eachSeed(t, 10, func(t *testing.T, r *rand.Rand) {
		s, e := nodetest.Start(t), &events{Rand: r}
		c := s.Connect(t)
		for _, name := range []string{"a", "b"} {
			nodetest.Exec(t, c, "CREATE TABLE raw_"+name+" (id int, k int, v int, ts timestamptz)"+timed, "CREATE MATERIALIZED VIEW "+name+" AS TABLE raw_"+name)
		}
		// A stored union makes every append a tick, so the other chains get their rows before it exists.
		union, windows := stages[2], stages[4]
		others := slices.DeleteFunc(generateChains(r), func(chain []stage) bool { return slices.Contains(chain, union) })
		for round, chains := range [][][]stage{others, {{union, windows}}} {
			for i, chain := range chains {
				createChain(t, &deployment{writer: c}, fmt.Sprint("chain", round, "_", i), chain)
			}
			for range 80 {
				e.second += r.IntN(8) - 3
				nodetest.Exec(t, c, e.insert(fixture.Choose(r, "raw_a", "raw_b"), false))
			}
		}
		s.CheckReplay(t)
	})
}

func testChains(t *testing.T, r *rand.Rand, d deployment, generate func(*rand.Rand) [][]stage) {
	c, e := d.writer, &events{Rand: r}
	for _, stream := range []string{"a", "b"} {
		nodetest.Exec(t, c, "CREATE TABLE "+stream+" (id int, k int, v int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '5 s'"+d.sharding+")")
	}
	write := func(steps int, late bool) {
		for range steps {
			e.second += r.IntN(4)
			nodetest.Exec(t, c, e.insert("a", late), e.insert("b", late))
		}
	}
	write(8, false)
	var views []checked
	for i, chain := range generate(r) {
		views = append(views, createChain(t, &d, fmt.Sprint("chain", i), chain)...)
	}
	if len(views) < 5 {
		t.Fatalf("only %d views were accepted", len(views))
	}
	write(20, true)
	for _, v := range views {
		copyRows(t, c, v.name, v.name+"_early")
	}
	for _, v := range views {
		if v.final && nodetest.Text(t, c, "SELECT count(*) FROM "+v.name) != "0" { // A view without rows would start again, and count the late events.
			d.create(t, v.replacement)
		}
	}
	write(3, true)
	c = d.interrupt()
	write(20, true)
	flush(t, c)
	checkChains(t, c, views)
	checkChains(t, d.second(), views)
}

// copyRows copies a view into a new table. It uses small commits, because the tests' servers have journal files so small that they refuse
// the batches of a large one.
func copyRows(t *testing.T, c *pgx.Conn, view, table string) {
	nodetest.Exec(t, c, "CREATE TEMPORARY TABLE numbered AS SELECT *, row_number() OVER () / 500 AS piece FROM "+view, "CREATE TABLE "+table+" AS TABLE "+view+" WITH NO DATA")
	for piece := range strings.FieldsSeq(nodetest.Text(t, c, "SELECT DISTINCT piece FROM numbered")) {
		nodetest.Exec(t, c, "INSERT INTO "+table+" SELECT id, k, v, ts FROM numbered WHERE piece = "+piece)
	}
	nodetest.Exec(t, c, "DROP TABLE numbered")
}

// A stage keeps the event time of its rows whether its input is a view or a subquery.
func TestRanksByBucketOfAWindowsEndAreFinal(t *testing.T) {
	t.Parallel()
	find := func(part string) stage {
		return stages[slices.IndexFunc(stages, func(s stage) bool { return strings.Contains(s.query, part) })]
	}
	ranks, first := find("time_bucket('7 s', ts)"), find("DISTINCT ON (k, v % 3)")
	chains := [][]stage{{find("FROM session("), ranks, first}, {find("FROM tumble("), ranks, first}, {find("interval '1.5 s'"), ranks, first}}
	testChains(t, rand.New(rand.NewPCG(1, 0)), deployments["kill"](t), func(*rand.Rand) [][]stage { return chains })
}

func checkChains(t *testing.T, c *pgx.Conn, views []checked) {
	t.Helper()
	nodetest.Exec(t, c, fixture.ReadsLatest)
	difference := func(a, b string) string {
		return nodetest.Text(t, c, fmt.Sprintf("(SELECT * FROM %s) EXCEPT ALL (SELECT * FROM %s) ORDER BY 4, 1 LIMIT 3", a, b))
	}
	for _, v := range views {
		got, want := v.name+compared, v.batch+compared
		if extra, missing := difference(got, want), difference(want, got); extra+missing != "" {
			t.Errorf("%s: %s\nhas too much:\n%s\nand lacks:\n%s", v.name, v.text, extra, missing)
		}
		if gone := difference(v.name+"_early", v.name); gone != "" {
			t.Errorf("%s: %s\nhas retracted:\n%s", v.name, v.text, gone)
		}
		state := nodetest.Text(t, c, "SELECT state_entries, warning FROM miracledb_views WHERE name = '"+v.name+"' AND (state_entries > 250 OR warning LIKE '%not final%')")
		if state != "" {
			t.Errorf("%s: %s\nkeeps entries, or is not final: %s", v.name, v.text, state)
		}
	}
}
