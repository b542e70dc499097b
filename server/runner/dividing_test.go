package runner_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The state of the view is on disk, and the change of its rows is larger than the room for a step.
func TestLargeUpdateStopsNoView(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, note text)", "CREATE MATERIALIZED VIEW v AS SELECT note, count(*) FROM t GROUP BY 1",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(count) AS n, sum(length(note)) FROM v")
	for from := 0; from < 16_000; from += 1000 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t SELECT i, repeat(md5(i::text), 64) FROM generate_series(%d, %[1]d + 999) i", from), "TABLE total")
	}
	nodetest.Exec(t, c, "UPDATE t SET note = note || 'x' WHERE id < 4000")
	answers(t, c, "TABLE total", "16000|32772000")
	answers(t, c, "SELECT count(*), sum(length(note)) FROM v", "16000|32772000")
	evicted(t, c, "v")
	answers(t, c, "SELECT max(backfill_rows) FROM miracledb_views", "0")
}

// The windows that one event closes are several times the memory of a step, and their reader needs them with their watermarks.
func TestChainOfFinalViewsTakesALargeChange(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	const final = "CREATE MATERIALIZED VIEW %s WITH (emit = 'on_window_close') AS %s"
	nodetest.Exec(t, c, "CREATE TABLE s (k int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 second')",
		fmt.Sprintf(final, "minutes", "SELECT window_start AS minute, k, repeat(count(*)::text, 1000) AS note FROM tumble(s, ts, '1 minute') GROUP BY 1, 2"),
		fmt.Sprintf(final, "hours", "SELECT window_start, count(*), sum(length(note)) FROM tumble(minutes, minute, '1 hour') GROUP BY 1"),
		"INSERT INTO s SELECT generate_series(1, 40000), '2026-01-01 00:00:30Z'", "TABLE hours", "INSERT INTO s VALUES (0, '2026-01-01 02:00Z')")
	answers(t, c, "SELECT count, sum FROM hours", "40000|40000000")
}

func TestFirstRowOfALargeRunningTotalChanges(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int, note text)",
		"CREATE MATERIALIZED VIEW v AS SELECT sum(total + length(note)) FROM (SELECT note, sum(n) OVER (ORDER BY id) AS total FROM t) totals")
	for from := 0; from < 40_000; from += 4000 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t SELECT i, 0, repeat(md5(i::text), 50) FROM generate_series(%d, %[1]d + 3999) i", from), "TABLE v")
	}
	nodetest.Exec(t, c, "UPDATE t SET n = 1 WHERE id = 0")
	answers(t, c, "TABLE v", "64040000")
	answers(t, c, "SELECT backfill_rows FROM miracledb_views", "0")
}

// One row gets partners that together are several times the views' memory.
func TestSuddenFanOutStopsNoView(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE a (id int PRIMARY KEY, k int, note text); CREATE TABLE b (id int PRIMARY KEY, k int)",
		"INSERT INTO b SELECT generate_series(1, 12000), 1", "INSERT INTO a VALUES (1, 0, repeat('x', 10000))",
		"CREATE MATERIALIZED VIEW v AS SELECT count(*), sum(ascii(note || b.id)) FROM a FULL JOIN b ON a.k = b.k", "UPDATE a SET k = 1")
	answers(t, c, "TABLE v", "12000|1440000")
	nodetest.Exec(t, c, "UPDATE a SET note = 'y'")
	answers(t, c, "TABLE v", "12000|1452000")
	answers(t, c, "SELECT backfill_rows FROM miracledb_views", "12001")
}

// The server writes checkpoints of partitioned state in the background all the time. After a kill the views are restored, not computed.
func TestKillsAmongBackgroundCheckpoints(t *testing.T) {
	t.Setenv(nodetest.DividedEnv, "1")
	t.Setenv(nodetest.SteadyEnv, "1")
	dir := filepath.Join(t.TempDir(), "data")
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	table(t, c, 300)
	nodetest.Exec(t, c, "CREATE TABLE e (id int) WITH (append_only)")
	queries := []string{"SELECT v % 50 AS g, max(id), count(DISTINCT k) FROM t GROUP BY 1", "SELECT t.id, v, count(e.id) FROM t LEFT JOIN e ON e.id = v % 300 AND e.id <> k GROUP BY 1, 2",
		"SELECT DISTINCT ON (v % 20) id, v FROM t ORDER BY v % 20, id", "SELECT id FROM e WHERE id % 2 = 0", "SELECT count, sum(v) FROM v1 GROUP BY 1"}
	for i, q := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, q))
	}
	random, rounds := rand.New(rand.NewPCG(4, 6)), 3
	if testenv.Conformance() {
		rounds = 30
	}
	write := func() {
		nodetest.Exec(t, c, fmt.Sprintf("UPDATE t SET v = v + 7 WHERE id %% 60 = %d; INSERT INTO e VALUES (%d)", random.IntN(60), random.IntN(300)))
	}
	for range rounds {
		seen := map[string]bool{}
		nodetest.Until(t, "two more checkpoints", func() bool {
			write()
			if found, _ := filepath.Glob(filepath.Join(dir, "circuits", "*", "manifest.json")); len(found) == 1 {
				seen[found[0]] = true
			}
			return len(seen) == 3
		})
		for range random.IntN(30) {
			write()
		}
		p = p.Restart(t).Await(t)
		c = p.Connect(t)
		nodetest.Exec(t, c, "SET miracledb.read = latest", "UPDATE t SET v = v + 1")
		for i, q := range queries {
			equals(t, c, fmt.Sprint("v", i), q)
		}
		answers(t, c, "SELECT max(backfill_rows) FROM miracledb_views", "0")
	}
}

// One row of a small table changes every row of a view that is larger than the views' memory.
func TestUpdateOfAllRowsStopsNoView(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, "CREATE TABLE a (k int PRIMARY KEY, note text); CREATE TABLE b (id int PRIMARY KEY, k int)",
		"INSERT INTO a VALUES (1, repeat('x', 10000))", "CREATE MATERIALIZED VIEW v AS SELECT id, note FROM b JOIN a USING (k)",
		"INSERT INTO b SELECT generate_series(1, 2500), 1", "TABLE v LIMIT 1", "INSERT INTO b SELECT generate_series(2501, 5000), 1", "TABLE v LIMIT 1",
		"UPDATE a SET note = note || 'y'", "SET miracledb.route = row")
	answers(t, c, "SELECT count(*), min(length(note)) FROM v", "5000|10001")
	answers(t, c, "SELECT backfill_rows FROM miracledb_views", "1")
}

// Every pair of the joins is a piece of its own, and their input comes from operators that reorder a change.
func TestOperatorsAfterPiecesOfAJoin(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Spill: node.Spill{Circuit: circuit.Sizes{Piece: 50, Partition: 1}}}))
	table(t, c, 12)
	nodetest.Exec(t, c, "CREATE FUNCTION step(s int, n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN n - s; END'",
		"CREATE AGGREGATE fold(int) (SFUNC = step, STYPE = int, INITCOND = 0)",
		"CREATE VIEW pairs AS SELECT b.k, g + b.v AS n FROM (SELECT g FROM t, generate_series(k, v % 5) g) a FULL JOIN t b ON g = b.k")
	queries := []string{"SELECT k, min(n), max(n), count(DISTINCT n), fold(n ORDER BY n) FROM pairs GROUP BY k", "SELECT DISTINCT n FROM pairs",
		"SELECT DISTINCT ON (k) k, n FROM pairs ORDER BY k, n", "SELECT id, n FROM t LEFT JOIN pairs ON n = id", "SELECT k, rank() OVER (PARTITION BY k ORDER BY n) FROM pairs"}
	for i, q := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, q))
	}
	for round := range 4 {
		nodetest.Exec(t, c, fmt.Sprintf("UPDATE t SET k = (k + id) %% 5, v = v + 3 WHERE id %% 3 <> %d; DELETE FROM t WHERE id = %[1]d", round))
		for i, q := range queries {
			equals(t, c, fmt.Sprint("v", i), q)
		}
	}
}

func TestFanOutOfATableFunctionStopsNoView(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, "CREATE TABLE d (id int PRIMARY KEY, k int, note text)", "INSERT INTO d SELECT generate_series(1, 500), 0, repeat('x', 2000)",
		"CREATE MATERIALIZED VIEW v AS SELECT count(*), max(length(note || i)) FROM d, generate_series(1, k) i", "UPDATE d SET k = 100")
	answers(t, c, "TABLE v", "50000|2003")
	nodetest.Exec(t, c, "UPDATE d SET k = 1")
	answers(t, c, "SELECT v.*, backfill_rows FROM v, miracledb_views", "500|2001|500")
}

// The change is small, but its partners are on disk and exceed the views' memory.
func TestWideningExpressionStopsNoView(t *testing.T) {
	const query = "SELECT count(*), sum(length(p)) FROM (SELECT DISTINCT id, repeat(p, 140) AS p FROM e) e"
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, "CREATE TABLE e (id int, p text) WITH (append_only)", "CREATE MATERIALIZED VIEW early AS "+query,
		"INSERT INTO e SELECT i, md5(i::text) FROM generate_series(1, 12000) i", "CREATE MATERIALIZED VIEW late AS "+query)
	answers(t, c, "SELECT * FROM early, late", "12000|53760000|12000|53760000")
}

func TestUpdateWithEvictedPartnersStopsNoView(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, "CREATE TABLE d (k int PRIMARY KEY, w int)", "CREATE TABLE e (k int, note text) WITH (append_only)",
		"CREATE MATERIALIZED VIEW v AS SELECT count(*), sum(length(note || w)) FROM e LEFT JOIN d USING (k)", "INSERT INTO d SELECT generate_series(1, 500), 9")
	for round := range 14 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO e SELECT generate_series(1, 500), repeat(md5('%d'), 250)", round), "TABLE v")
	}
	evicted(t, c, "v")
	nodetest.Exec(t, c, "UPDATE d SET w = w + 1")
	answers(t, c, "SELECT v.*, backfill_rows FROM v, miracledb_views", "7000|56014000|0")
}
