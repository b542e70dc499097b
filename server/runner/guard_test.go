package runner_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

const small = node.LeastMemory

// beside creates a table t with a view that must survive whatever another view does.
func beside(t *testing.T, s *nodetest.Server) *pgx.Conn {
	c := s.Connect(t)
	table(t, c, 3)
	nodetest.Exec(t, c, "SET statement_timeout = '40s'", "CREATE MATERIALIZED VIEW good AS "+sums)
	return c
}

func latest(t *testing.T, s *nodetest.Server) *pgx.Conn {
	c := s.Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = latest", "SET statement_timeout = '40s'")
	return c
}

// stoppedAlone checks that the view bad has stopped with an alarm, and that the view good is still maintained.
func stoppedAlone(t *testing.T, s *nodetest.Server, c *pgx.Conn, reason string) {
	t.Helper()
	nodetest.Exec(t, c, "UPDATE t SET v = v + 1 WHERE id = 1")
	equals(t, c, "good", sums)
	fails(t, c, "TABLE bad", "55000")
	if got := nodetest.Text(t, c, "SELECT state, state_bytes, error FROM miracledb_views WHERE name = 'bad'"); !strings.HasPrefix(got, "stopped|0|") || !strings.Contains(got, reason) {
		t.Errorf("the view is %q, want it stopped by %q", got, reason)
	}
	answer, err := http.Get("http://" + s.HTTP + "/v1/health")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if health, _ := io.ReadAll(answer.Body); !strings.Contains(string(health), `view \"bad\" has stopped`) {
		t.Errorf("no alarm in %s", health)
	}
}

func TestBadViewStopsAlone(t *testing.T) {
	const one, many = "INSERT INTO t VALUES (100, 0, 0)", "INSERT INTO t SELECT i, 0, 0 FROM generate_series(100, 3000) i"
	const panics, memory = "zk_verify('panic', id >= 100)", "out of memory"
	for name, bad := range map[string]struct{ query, change, reason string }{
		"panic in a step":            {"SELECT id FROM t WHERE " + panics, one, "internal error: asked for"},
		"panic in a parallel step":   {"SELECT id FROM t WHERE " + panics, many, "internal error: asked for"},
		"panic in a group":           {"SELECT id, " + panics + ", sum(v) OVER (PARTITION BY k ORDER BY " + panics + ") FROM t", one, "internal error: asked for"},
		"panic in a recomputation":   {"SELECT id, random() < 2 FROM t WHERE " + panics, one, "internal error: asked for"},
		"cycle":                      {"WITH RECURSIVE r(n) AS (SELECT id FROM t UNION ALL SELECT n FROM r WHERE n = 100) SELECT count(*) FROM r", one, "has not ended"},
		"recursion that grows":       {"WITH RECURSIVE r(s) AS (SELECT 'x' FROM t WHERE id = 100 UNION SELECT s || s FROM r) SELECT count(*) FROM r", one, memory},
		"recursion that branches":    {"WITH RECURSIVE r(n) AS (SELECT id FROM t WHERE id = 100 UNION ALL SELECT n FROM r, generate_series(1, 1000)) SELECT count(*) FROM r", one, memory},
		"exploding join":             {"SELECT a.id, b.id AS other, lpad('', 2000 + a.v + b.v) FROM t a JOIN t b USING (k)", strings.Replace(many, "3000", "270", 1), memory},
		"join with one wide row":     {"SELECT a.id, b.wide FROM t a JOIN (SELECT DISTINCT k, repeat('x', 1000000 + k) AS wide FROM t) b USING (k)", many, memory},
		"series":                     {"SELECT id, generate_series(1, CASE id WHEN 100 THEN 2000000000 END) FROM t", one, memory},
		"series in a recomputation":  {"SELECT random() < 2, generate_series(1, CASE id WHEN 100 THEN 2000000000 END) FROM t", one, memory},
		"one huge value":             {"SELECT id, repeat('x', id / 100 * 200000000) FROM t", one, memory},
		"many large values":          {"SELECT id, lpad('x', CASE WHEN id >= 100 THEN 1000000 END) FROM t", many, memory},
		"many matches":               {"SELECT id, regexp_split_to_table(repeat('a', id / 100 * 3000000), '') FROM t", one, "one value needs"},
		"many pieces":                {"SELECT id, string_to_table(repeat('a', id / 100 * 3000000), NULL) FROM t", one, "one value needs"},
		"many members":               {"SELECT id, json_array_elements(('[' || repeat('1,', id / 100 * 1500000) || '1]')::json) FROM t", one, "one value needs"},
		"huge array":                 {"SELECT id, array_fill(id, ARRAY[id / 100 * 16000000]) FROM t", one, memory},
		"aggregate of repeated rows": {"SELECT string_agg(a.k::text, repeat(',', 100)) FROM t a, t b WHERE a.id > 0 AND b.id < 400", many, memory},
		"window over repeated rows":  {"SELECT percent_rank() OVER (ORDER BY a.k) FROM (SELECT k FROM t GROUP BY k, id) a, (SELECT 1 FROM t) b", many, memory},
	} {
		t.Run(name, func(t *testing.T) {
			config := node.Config{Data: filepath.Join(t.TempDir(), "data"), Memory: small}
			s := nodetest.StartWith(t, config)
			c := beside(t, s)
			nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW bad AS "+bad.query, bad.change)
			stoppedAlone(t, s, c, bad.reason)
			s.Stop(t)
			s = nodetest.StartWith(t, config)
			c = latest(t, s)
			nodetest.Exec(t, c, "DELETE FROM t WHERE id >= 100", "CREATE OR REPLACE MATERIALIZED VIEW bad AS "+bad.query, "TABLE bad")
			equals(t, c, "good", sums)
		})
	}
}

func TestBadBackfillFailsItsStatement(t *testing.T) {
	c := beside(t, nodetest.StartWith(t, node.Config{Memory: small}))
	nodetest.Exec(t, c, "INSERT INTO t SELECT i, 0, 0 FROM generate_series(100, 3000) i")
	fails(t, c, "CREATE MATERIALIZED VIEW bad AS SELECT id FROM t WHERE zk_verify('panic', id = 200)", "XX000")
	fails(t, c, "CREATE MATERIALIZED VIEW bad AS SELECT string_agg(repeat(id::text, 10000), ',') FROM t", "53200")
	fails(t, c, "CREATE OR REPLACE MATERIALIZED VIEW good AS SELECT k, sum(v) AS n FROM t WHERE zk_verify('panic', id = 200) GROUP BY k", "XX000")
	fails(t, c, "CREATE MATERIALIZED VIEW bad AS WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n FROM r) SELECT count(*) FROM r", "54001")
	nodetest.Exec(t, c, "UPDATE t SET v = 9 WHERE id = 1", "CREATE MATERIALIZED VIEW fits AS SELECT max(repeat(id::text, 200)) FROM t")
	equals(t, c, "good", sums)
}

// The small view grows last, and the large one stops.
func TestLargestStateStops(t *testing.T) {
	// The result of an aggregate without groups stays in memory.
	kept := func(table string) string {
		var parts []string
		for i := 1; i <= 10; i++ {
			parts = append(parts, fmt.Sprintf("SELECT max(id || repeat('x', 450000)) AS wide FROM %s WHERE id = %d", table, i*500))
		}
		return strings.Join(parts, " UNION ALL ")
	}
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	s.ExemptFromReplay("bad") // A replay may compute it again before the other view has reached its DROP.
	c := beside(t, s)
	nodetest.Exec(t, c, "CREATE TABLE u (id int PRIMARY KEY)",
		"CREATE MATERIALIZED VIEW bad AS "+kept("t"),
		"CREATE MATERIALIZED VIEW smaller AS "+kept("u"))
	for i := 1; i <= 10; i++ {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t SELECT i, 0, 0 FROM generate_series(%d, %[1]d + 499) i", i*500), "SELECT FROM bad")
	}
	for i := 1; i <= 8; i++ {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO u SELECT generate_series(%d, %[1]d + 499)", i*500), "SELECT FROM smaller")
	}
	stoppedAlone(t, s, c, "the view's state")
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW smaller", "CREATE OR REPLACE MATERIALIZED VIEW bad AS "+kept("t"))
	answers(t, c, "SELECT max(length(wide)) FROM bad", "450004")
}

// endless compares 10^10 pairs in one step, in constant memory.
const endless = "SELECT count(*) FROM u a JOIN u b ON a.id + b.id < 0"

func stall(t *testing.T, s *nodetest.Server) *pgx.Conn {
	c := beside(t, s)
	nodetest.Exec(t, c, "CREATE TABLE u (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW bad AS "+endless, "INSERT INTO u SELECT generate_series(1, 100000)")
	return c
}

func TestDefinitionCancelsStep(t *testing.T) {
	for _, statement := range []string{"DROP MATERIALIZED VIEW bad", "DROP TABLE u CASCADE", "CREATE OR REPLACE MATERIALIZED VIEW bad AS SELECT count(*) FROM u"} {
		t.Run(statement, func(t *testing.T) {
			s := nodetest.Start(t)
			c, writer := stall(t, s), s.Connect(t)
			ctx, cancel := context.WithCancel(t.Context())
			written := make(chan struct{})
			go func() { // more ticks than normally wait for the views
				defer close(written)
				for i := 100; ctx.Err() == nil; i++ {
					_, _ = writer.Exec(ctx, "INSERT INTO t VALUES ($1, 1, 1)", i)
					_, _ = writer.Exec(ctx, "SELECT max(id) FROM t")
				}
			}()
			nodetest.Eventually(t, s.Connect(t), "SELECT count(*) > 150 FROM t", "t")
			nodetest.Exec(t, c, statement)
			cancel()
			<-written
			equals(t, c, "good", sums)
			if strings.HasPrefix(statement, "CREATE") {
				answers(t, c, "TABLE bad", "100000")
			}
		})
	}
}

func TestStopAndRepairBehindStep(t *testing.T) {
	for _, repair := range []string{"DROP MATERIALIZED VIEW bad", "CREATE OR REPLACE MATERIALIZED VIEW bad AS SELECT count(*) FROM u"} {
		s := nodetest.Start(t)
		stall(t, s)
		s.Stop(t)
		s = nodetest.StartWith(t, node.Config{Data: s.Data, WithoutViews: true})
		c := latest(t, s)
		fails(t, c, "TABLE good", "55000")
		answers(t, c, "SELECT DISTINCT state, error FROM miracledb_views", "stopped|the server was started with --without-views")
		answers(t, c, "SELECT count(*) FROM u", "100000")
		nodetest.Exec(t, c, repair, "UPDATE t SET v = v + 5", "CREATE MATERIALIZED VIEW later AS SELECT sum(n) FROM good")
		s.Stop(t)
		s = nodetest.StartOn(t, s.Data)
		c = latest(t, s)
		equals(t, c, "good", sums)
		answers(t, c, "TABLE later", "21")
		if strings.HasPrefix(repair, "CREATE") {
			answers(t, c, "TABLE bad", "100000")
		}
	}
}

func TestTiersOutlastRepair(t *testing.T) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data")}
	start := func(ahead time.Duration, without bool) (*nodetest.Server, *pgx.Conn) {
		config.Log.Clock, config.Log.CleanInterval, config.WithoutViews = nodetest.Ahead(ahead), 20*time.Millisecond, without
		s := nodetest.StartWith(t, config)
		return s, latest(t, s)
	}
	s, c := start(0, false)
	nodetest.Exec(t, c, "CREATE TABLE e (at timestamptz, n int) WITH (append_only, retention = '1 hour')",
		"CREATE MATERIALIZED VIEW hours WITH (retention = '5 hours') AS SELECT time_bucket('1 hour', at) AS at, sum(n) AS n FROM e GROUP BY 1",
		"CREATE MATERIALIZED VIEW days AS SELECT time_bucket('1 day', at) AS at, sum(n) AS n FROM hours GROUP BY 1",
		"INSERT INTO e VALUES (now(), 1)", "TABLE days")
	s.Stop(t)
	s, c = start(2*time.Hour, false)
	nodetest.Eventually(t, c, "SELECT count(*) FROM e", "0")
	s.Stop(t)
	for i, n := range []int{10, 100} {
		s, c = start(time.Duration(4+4*i)*time.Hour, true)
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO e VALUES (now() + interval '%d hours', %d)", 4+4*i, n))
		time.Sleep(300 * time.Millisecond) // the cleaner and expiry get their turns
		s.Stop(t)
	}
	_, c = start(11*time.Hour, false)
	nodetest.Exec(t, c, "INSERT INTO e VALUES (now() + interval '11 hours', 1000)")
	answers(t, c, "SELECT sum(n) FROM days", "1111")
	answers(t, c, "SELECT sum(n) FROM hours", "1100")
	nodetest.Eventually(t, c, "SELECT sum(n) FROM e", "1000")
}

// A view stops for a reason that a replay does not meet, and the server crashes when the heap has gone on without the view.
func TestCrashAfterStopLosesNoChange(t *testing.T) {
	s := nodetest.Start(t)
	c, trigger := beside(t, s), filepath.Join(t.TempDir(), "panic")
	nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW bad AS SELECT id FROM t WHERE zk_verify('%s', id = 100)", trigger))
	s.Stop(t)
	s = nodetest.StartOn(t, s.Data)
	c = latest(t, s)
	if err := os.WriteFile(trigger, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, c, "INSERT INTO t VALUES (100, 0, 0)")
	stoppedAlone(t, s, c, "asked for")
	crashed := filepath.Join(t.TempDir(), "crashed")
	if err := s.Views.Flush(); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-a", s.Data, crashed).CombinedOutput(); err != nil || os.Remove(trigger) != nil {
		t.Fatalf("%v: %s", err, out)
	}
	equals(t, latest(t, nodetest.StartOn(t, crashed)), "bad", "SELECT id FROM t")
}

// A change that is too large to encode at once retracts a key in one piece and inserts it in another.
func TestLargeChangeInPieces(t *testing.T) {
	c := beside(t, nodetest.StartWith(t, node.Config{Memory: small}))
	const keyed, unkeyed = "SELECT id, v, repeat('x', 200) AS wide FROM t", "SELECT v / 2 AS half, repeat('x', 200) AS wide FROM t"
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW keyed AS "+keyed, "CREATE MATERIALIZED VIEW unkeyed AS "+unkeyed,
		"INSERT INTO t SELECT i, 0, i FROM generate_series(4, 10000) i", "TABLE good")
	for _, change := range []string{"SELECT 1", "UPDATE t SET v = v + 3001", "DELETE FROM t WHERE id > 6000"} {
		nodetest.Exec(t, c, change)
		for view, query := range map[string]string{"keyed": keyed, "unkeyed": unkeyed} {
			equals(t, c, view, query)
		}
		answers(t, c, "SELECT sum(v) FROM keyed", nodetest.Text(t, c, "SELECT sum(v) FROM t")) // through a mirror
	}
}

// A group of a tier outgrows the memory, and cannot move to disk. Its rows can be read only as stale, and a leaner query continues them.
func TestAStoppedTierResumes(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c := latest(t, s)
	const tier = "CREATE OR REPLACE MATERIALIZED VIEW tier AS SELECT at::date, count(*), length(split_part(string_agg(%s, ',' ORDER BY id), ',', 1)) FROM s GROUP BY 1"
	nodetest.Exec(t, c, "CREATE TABLE s (at timestamptz, id int) WITH (append_only, retention = '1 ms')", fmt.Sprintf(tier, "id || repeat('x', 4000)"),
		"CREATE MATERIALIZED VIEW copy AS TABLE tier", "INSERT INTO s VALUES ('2024-01-01', 1)", "TABLE tier")
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	nodetest.Exec(t, c, "ALTER TABLE s SET (retention = '1 day')")
	for i := range 40 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s SELECT '2024-01-02', generate_series(%d, %[1]d + 499)", i*500))
		_, _ = nodetest.TextErr(t.Context(), c, "TABLE tier") // This only waits for the view.
	}
	fails(t, c, "TABLE copy", "55000")
	nodetest.Exec(t, c, "SET miracledb.read = stale")
	answers(t, c, "SELECT state, (SELECT count FROM copy ORDER BY at LIMIT 1) FROM miracledb_views WHERE name = 'tier'", "stopped|1")
	nodetest.Exec(t, c, "SET miracledb.read = latest")
	fails(t, c, fmt.Sprintf(tier, "id::text"), "55000") // The stored row of the first day cannot take further events.
	nodetest.Exec(t, c, strings.Replace(fmt.Sprintf(tier, "id::text"), " AS ", " WITH (discard_expired) AS ", 1), "INSERT INTO s VALUES ('2024-01-02', 1)")
	answers(t, c, "TABLE copy ORDER BY 1", "2024-01-01|1|4001\n2024-01-02|20001|1")
}

func TestViewResumesOnceItsCycleIsDeleted(t *testing.T) {
	for name, step := range map[string]string{"incremental": "", "recomputed": "ORDER BY b LIMIT 1"} {
		t.Run(name, func(t *testing.T) {
			c := latest(t, nodetest.Start(t))
			nodetest.Exec(t, c, "CREATE TABLE edges (a int PRIMARY KEY, b int)", "INSERT INTO edges VALUES (1, 2)",
				"CREATE MATERIALIZED VIEW v AS WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL (SELECT b FROM r JOIN edges ON a = n "+step+")) SELECT count(*) FROM r",
				"INSERT INTO edges VALUES (2, 1)")
			fails(t, c, "TABLE v", "55000")
			nodetest.Exec(t, c, "UPDATE edges SET b = 3 WHERE a = 2")
			nodetest.Until(t, "the view to resume", func() bool {
				_, err := c.Exec(t.Context(), "TABLE v")
				return err == nil
			})
			answers(t, c, "TABLE v", "3")
		})
	}
}
