package runner_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// digests returns a digest of the rows of each view v0, v1, ..., in the stored order if the view's query says "ordered".
func digests(t *testing.T, c *pgx.Conn, views []string) (list []string) {
	nodetest.Exec(t, c, "SET miracledb.route = row")
	for i, view := range views {
		order := "ORDER BY md5(v::text)"
		if strings.Contains(view, "ordered") {
			order = ""
		}
		list = append(list, nodetest.Text(t, c, fmt.Sprintf("SELECT count(*), md5(string_agg(md5(v::text), '' %s)) FROM v%d v", order, i)))
	}
	return list
}

func createViews(t *testing.T, c *pgx.Conn, views []string) {
	for i, view := range views {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d %s", i, view))
	}
}

const finalView = "WITH (emit = 'on_window_close') AS "

// Each transaction changes the table and brings events, some of them late.
func TestPiecesChangeNoLookupAndNoFinalRow(t *testing.T) {
	views := []string{
		"AS SELECT e.id AS ordered, ts, price FROM e LEFT JOIN lookup(p) p ON p.id = e.k",
		"AS SELECT e.id, a.price, b.id AS other FROM e JOIN lookup(p) a USING (k) LEFT JOIN lookup(p) b ON b.k = a.id AND b.price > e.k",
		"AS SELECT site, sum(price * g) FROM e CROSS JOIN generate_series(1, k) g JOIN lookup(p) p ON p.k = g GROUP BY 1",
		"WITH (on_fault = 'skip') AS SELECT id AS ordered, g FROM e, generate_series(1, 8 / k) g",
		"AS SELECT k, count(*) FROM e WHERE ts > now() - interval '40000 days' GROUP BY 1",
		"AS SELECT id AS ordered, g FROM late_rows(e), generate_series(1, k) g",
		"AS SELECT ordered, ts FROM v0",
		finalView + "SELECT time_bucket('3 seconds', ts), g, count(DISTINCT site), max(id) FROM e, generate_series(1, k) g GROUP BY 1, 2",
		finalView + "SELECT time_bucket('3 seconds', ts), sum(price), min(price) FROM e JOIN p USING (k) GROUP BY 1",
		finalView + "SELECT w.*, price FROM (SELECT time_bucket('3 seconds', ts), k, count(*) FROM e GROUP BY 1, 2) w JOIN p USING (k)",
		finalView + "SELECT window_start, count(*) FROM hop(e, ts, '2 seconds', '6 seconds') GROUP BY 1",
		finalView + "SELECT k, window_start, count(*) FROM session(e, ts, '2 seconds', k) GROUP BY k, window_start",
		finalView + "SELECT id AS ordered, lag(id) OVER (PARTITION BY k ORDER BY ts) FROM e",
		finalView + "SELECT a.id, b.id AS next FROM e a LEFT JOIN e b ON a.k = b.k AND b.ts > a.ts AND b.ts <= a.ts + interval '2 seconds'",
	}
	run := func(piece limit.Bytes) []string {
		c := latest(t, nodetest.StartWith(t, node.Config{Spill: node.Spill{Circuit: circuit.Sizes{Piece: piece}}}))
		nodetest.Exec(t, c, createEvents, "CREATE TABLE p (id int PRIMARY KEY, k int, price int)", "INSERT INTO p SELECT i, i % 6, i FROM generate_series(2, 20) i")
		createViews(t, c, views)
		for round := range 5 {
			nodetest.Exec(t, c, fmt.Sprintf(`UPDATE p SET price = price + id, k = (k + id) %% 7;
				INSERT INTO e SELECT i, nullif(i * i / 7 %% 10, 9), i %% 4, to_timestamp(1e9 + i / 6 - i %% 11 / 10 * 9) FROM generate_series(%d, %[1]d + 59) i`, 60*round), "TABLE v0")
		}
		answers(t, c, "SELECT count(*) FROM miracledb_views WHERE state = 'stopped'", "0")
		return digests(t, c, views)
	}
	got, want := run(120), run(limit.GiB)
	for i, view := range views {
		if got[i] != want[i] || want[i] == "0|" {
			t.Errorf("%s: %s, want %s", view, got[i], want[i])
		}
	}
}

// The events at the end of one step have partners that together exceed the views' memory. None of the views could be computed again.
func TestFanOutStopsNoLookupAndNoFinalView(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, createEvents, "CREATE TABLE d (id int PRIMARY KEY, k int, note text)", "INSERT INTO d SELECT generate_series(1, 20), 20, repeat('x', 5000)")
	createViews(t, c, []string{"AS SELECT count(note || e.id) FROM e LEFT JOIN lookup(d) d USING (k)", "AS SELECT ts, note FROM e JOIN lookup(d) d USING (k) WHERE d.id <= 10",
		finalView + "SELECT time_bucket('1 day', ts), count(note) FROM e, unnest(array_fill(repeat('x', 250 * k), ARRAY[k])) note GROUP BY 1"})
	nodetest.Exec(t, c, "INSERT INTO e SELECT i, i / 5000 * 20, '', '2001-01-01' FROM generate_series(0, 5999) i", "INSERT INTO e VALUES (0, 0, '', '2001-02-01')", "SET miracledb.route = row")
	answers(t, c, "SELECT (TABLE v0), (SELECT count(*) FROM v1), (SELECT count FROM v2)", "20000|10000|20000")
}

// The writes exceed both the bytes and the length of the queue, and a view reads them.
func TestWritesPassASlowView(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c := s.Connect(t)
	held, open := gate(t, 0)
	const query = "SELECT id % 7, sum(length(note)) FROM t GROUP BY 1"
	nodetest.Exec(t, c, createEvents, "CREATE TABLE t (id serial PRIMARY KEY, note text)", "CREATE MATERIALIZED VIEW m AS "+query,
		"CREATE MATERIALIZED VIEW seen AS SELECT count(*) FROM e JOIN lookup(t) t ON t.id = e.k AND note = 'y'",
		"CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM e WHERE "+held, "INSERT INTO e VALUES (0)")
	defer time.AfterFunc(time.Minute, func() { t.Error("the statements wait for the view"); open() }).Stop()
	for i := range 140 {
		nodetest.Exec(t, c, fmt.Sprintf(`INSERT INTO t (note) SELECT repeat('x', 5000) FROM generate_series(1, 40); INSERT INTO e VALUES (1, %d), (1, %[1]d + 3);
			UPDATE t SET note = 'y' WHERE id = %[1]d; DELETE FROM t WHERE id = %[2]d`, 3*i, 5*i))
		if err := s.Runner.WaitApplied(t.Context(), s.Log.End()); err != nil {
			t.Fatal(err)
		}
	}
	open()
	c = latest(t, s)
	equals(t, c, "m", query)
	answers(t, c, "SELECT (SELECT count(*) FROM e), (SELECT count(note) FROM t), (TABLE seen)", "281|5461|112")
}
