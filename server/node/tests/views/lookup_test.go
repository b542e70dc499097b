package views_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Each event carries the rate that the table had when it was inserted.
func TestTemporalJoins(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE rates (k int PRIMARY KEY, rate int)", "CREATE TABLE names (k int PRIMARY KEY, name text)",
		"CREATE TABLE s (id int, k int, seen int) WITH (append_only)", "INSERT INTO names VALUES (0, 'a'), (1, 'b'), (2, 'c')",
		"INSERT INTO s VALUES (-1, 1, 7)", "INSERT INTO rates VALUES (1, 7)")
	queries := map[string]string{
		"SELECT id, rate FROM s JOIN lookup(rates) r ON r.k = s.k":                                                                               "SELECT id, seen FROM s WHERE seen IS NOT NULL",
		"SELECT id, rate FROM s LEFT JOIN lookup(public.rates) USING (k)":                                                                        "SELECT id, seen FROM s",
		"SELECT id, rate FROM s LEFT JOIN lookup(rates) r ON r.k = s.k AND rate > id % 10":                                                       "SELECT id, CASE WHEN seen > id % 10 THEN seen END FROM s",
		"SELECT name, sum(rate) FROM s, lookup(rates) r, names n WHERE s.k = r.k AND n.k = r.k GROUP BY 1":                                       "SELECT name, sum(seen) FROM s JOIN names USING (k) WHERE seen IS NOT NULL GROUP BY 1",
		"SELECT id, name, rate FROM s JOIN lookup(rates) USING (k) JOIN lookup(names) USING (k)":                                                 "SELECT id, name, seen FROM s JOIN names USING (k) WHERE seen IS NOT NULL",
		"SELECT id FROM s WHERE NOT EXISTS (SELECT FROM lookup(rates) r WHERE r.k = s.k)":                                                        "SELECT id FROM s WHERE seen IS NULL",
		"WITH e AS (TABLE s) SELECT id, rate FROM e JOIN lookup(rates) USING (k) UNION ALL SELECT id, -rate FROM e JOIN lookup(rates) USING (k)": "SELECT id, x FROM s, unnest(ARRAY[seen, -seen]) x WHERE x IS NOT NULL",
	}
	oracles := map[string]string{}
	for q, oracle := range queries {
		name := fmt.Sprint("v", len(oracles))
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+name+" AS "+q)
		oracles["TABLE "+name] = oracle
	}
	check := func() {
		t.Helper()
		for view, oracle := range oracles {
			wantSame(t, c, view, oracle)
		}
	}
	r := rand.New(rand.NewPCG(23, 24))
	for step := range 150 {
		k := r.IntN(4)
		change := fmt.Sprintf("INSERT INTO rates VALUES (%d, %d) ON CONFLICT (k) DO UPDATE SET rate = excluded.rate", k, r.IntN(10))
		event := fmt.Sprintf("INSERT INTO s SELECT %d, nullif(%d, 3), (SELECT rate FROM rates WHERE k = nullif(%[2]d, 3))", step, k)
		nodetest.Exec(t, c, []string{change, event, event, change + "; " + event, fmt.Sprint("DELETE FROM rates WHERE k = ", k)}[r.IntN(5)])
		if step%60 == 59 {
			p.Kill()
			p = nodetest.StartProcess(t, dir)
			c = p.Connect(t)
			check()
		}
	}
	check()
	c = fixture.RestartFromLog(t, p, dir).Connect(t)
	check()
	// One view joins the events with names in the ordinary way. It sums them first, so its state is bounded.
	nodetest.Expect(t, c, "SELECT count(*) FILTER (WHERE state_entries > 8), count(warning) FROM miracledb_views", "1|0")
}

func TestMisplacedLookups(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const view = "CREATE MATERIALIZED VIEW x AS "
	nodetest.Exec(t, c, "CREATE TABLE rates (k int PRIMARY KEY, rate int)", "CREATE TABLE s (k int, ts timestamptz) WITH (append_only)",
		"CREATE MATERIALIZED VIEW v AS SELECT s.k, rate FROM s JOIN lookup(rates) USING (k) WHERE ts > now() - interval '1 h'")
	wantStates(t, c, map[string]string{
		"SELECT * FROM s JOIN lookup(rates) USING (k)":                                                  "0A000",
		"CREATE VIEW x AS SELECT rate FROM s JOIN lookup(rates) USING (k)":                              "0A000",
		view + "SELECT rate, random() FROM s JOIN lookup(rates) USING (k)":                              "0A000",
		view + "SELECT rate FROM lookup(rates)":                                                         "42P17",
		view + "SELECT rate FROM lookup(rates) JOIN s USING (k)":                                        "42P17",
		view + "SELECT rate FROM s FULL JOIN lookup(rates) USING (k)":                                   "42P17",
		view + "SELECT a.rate FROM rates a JOIN lookup(rates) b USING (k)":                              "42P17",
		view + "SELECT rate FROM (SELECT k, count(*) FROM s GROUP BY 1) x JOIN lookup(rates) USING (k)": "42P17",
		view + "SELECT 1 FROM s a JOIN lookup(s) b USING (k)":                                           "42809",
		view + "SELECT 1 FROM s JOIN lookup(rates, 1) USING (k)":                                        "42883",
		"SELECT verify_view('v')":                                                                       "55000",
		"ALTER TABLE rates ALTER rate TYPE bigint":                                                      "0A000",
	})
}

// A large transaction reaches the views in parts. Its events see all that it has done to the table.
func TestTemporalJoinOfALargeTransaction(t *testing.T) {
	t.Parallel()
	var config node.Config
	config.Spill.Transaction = limit.MiB
	c := nodetest.StartWith(t, config).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE rates (k int PRIMARY KEY, rate int)", "CREATE TABLE s (k int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW v AS SELECT count(*) events, sum(rate) FROM s LEFT JOIN lookup(rates) USING (k)",
		"INSERT INTO s SELECT generate_series(1, 70000); INSERT INTO rates SELECT generate_series(1, 40000), 1", "UPDATE rates SET rate = 2 WHERE k < 10")
	fixture.WantRows(t, c, "SELECT *, (SELECT sum(rate) FROM rates) FROM v", "70000|40000|40009")
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT count(*) events, sum(10 * rate) FROM s LEFT JOIN lookup(rates) USING (k)",
		"INSERT INTO s VALUES (1)")
	fixture.WantRows(t, c, "TABLE v", "70001|40020")
}

// A replacement does not join old events with today's table. Those of an open window have no stored row, so the statement must accept that they are.
func TestReplacedTemporalJoin(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const view = "MATERIALIZED VIEW v AS SELECT item, sum(price)%s FROM s JOIN lookup(p) USING (item) GROUP BY 1"
	const final = "MATERIALIZED VIEW f WITH (emit = 'on_window_close') AS SELECT window_start, sum(price)%s FROM tumble(s, ts, '1 day') JOIN lookup(p) USING (item) GROUP BY 1"
	nodetest.Exec(t, c, "CREATE TABLE p (item text PRIMARY KEY, price int)", "CREATE TABLE s (item text, ts timestamptz)"+watermarked, "INSERT INTO p VALUES ('jam', 9)",
		"CREATE "+fmt.Sprintf(view, ""), "CREATE "+fmt.Sprintf(final, ""), "INSERT INTO s VALUES ('tea', '2026-01-01'), ('jam', '2026-01-01')",
		"INSERT INTO p VALUES ('tea', 3)", "UPDATE p SET price = 100 WHERE item = 'jam'", "CREATE OR REPLACE "+fmt.Sprintf(view, ", max(price)"))
	nodetest.Expect(t, c, "SELECT item, sum FROM v", "jam|9")
	nodetest.Exec(t, c, "INSERT INTO s VALUES ('tea', '2026-01-01'), ('jam', '2026-01-01')")
	nodetest.Expect(t, c, "SELECT item, sum FROM v ORDER BY 1", "jam|109\ntea|3")
	nodetest.Refused(t, c, "CREATE OR REPLACE "+fmt.Sprintf(final, ", count(*)"), "55000")
	nodetest.Exec(t, c, accepting("CREATE OR REPLACE "+fmt.Sprintf(final, ", count(*)")), "INSERT INTO s VALUES ('tea', '2026-01-03')")
	nodetest.Expect(t, c, "SELECT sum, count FROM f", "206|4")
}

// Running the view's query in the transaction would join the old event with the new rate.
func TestRefreshKeepsWhatEventsHaveLookedUp(t *testing.T) {
	t.Parallel()
	c := nodetest.StartWith(t, node.Config{}).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE rates (k int PRIMARY KEY, rate int); INSERT INTO rates VALUES (1, 7)",
		"CREATE TABLE s (k int) WITH (append_only)", "CREATE MATERIALIZED VIEW priced AS SELECT rate FROM s JOIN lookup(rates) USING (k)",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(rate) FROM priced", "INSERT INTO s VALUES (1)")
	for _, view := range []string{"priced", "total"} {
		nodetest.Exec(t, c, "BEGIN", "UPDATE rates SET rate = 8", "REFRESH MATERIALIZED VIEW "+view)
		nodetest.Expect(t, c, "TABLE "+view, "7")
		nodetest.Exec(t, c, "ROLLBACK")
	}
}

// Equal rows leave a join as one row with a weight, and a stream has to repeat them in several pieces.
func TestAnEventThatMatchesManyRowsReachesAFinalView(t *testing.T) {
	t.Parallel()
	c := nodetest.StartWith(t, node.Config{}).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int); INSERT INTO t SELECT i, 1 FROM generate_series(1, 1000) i",
		"CREATE TABLE s (k int, at timestamptz) WITH (append_only, event_time = 'at', watermark = '1 second')",
		"CREATE MATERIALIZED VIEW repeated AS SELECT at FROM s JOIN lookup(t) USING (k)",
		"CREATE MATERIALIZED VIEW hours WITH (emit = 'on_window_close') AS SELECT date_trunc('hour', at), count(*) FROM repeated GROUP BY 1",
		"INSERT INTO s SELECT 1, timestamptz '2026-01-01 00:00Z' + i * interval '1 minute' FROM generate_series(0, 199) i")
	nodetest.Expect(t, c, "SELECT count(*) FROM repeated", "200000")
	nodetest.Expect(t, c, "SELECT sum(count) FROM hours", "180000")
}
