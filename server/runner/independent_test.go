package runner_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/views/catalog"
)

const readsIndependent = "SET miracledb.read = latest; SET statement_timeout = '40s'"

// createSlowView creates the table holds, and a view of it whose step for a row waits while the file of that name exists.
func createSlowView(t *testing.T, c *pgx.Conn, columns string) {
	nodetest.Exec(t, c, "CREATE TABLE holds (path text PRIMARY KEY)", "CREATE MATERIALIZED VIEW slow AS SELECT "+columns+" FROM holds WHERE zk_verify(path, true)")
}

// holdSlowView commits statements in a tick at which that view waits until open is called.
func holdSlowView(t *testing.T, c *pgx.Conn, statements string) (open func()) {
	condition, open := gate(t, 0)
	nodetest.Exec(t, c, "INSERT INTO holds VALUES ('"+strings.Split(condition, "'")[1]+"'); "+statements)
	return open
}

// heldViews keeps some views from taking steps, as node.Config.BeforeStep.
type heldViews struct{ ids sync.Map }

func (h *heldViews) hold(id delta.RelationID) { h.ids.Store(id, true) }
func (h *heldViews) open()                    { h.ids.Clear() }

func (h *heldViews) wait(ctx context.Context, id delta.RelationID) {
	for _, held := h.ids.Load(id); held && clock.Sleep(ctx, time.Millisecond); _, held = h.ids.Load(id) {
	}
}

func waits(t *testing.T, c *pgx.Conn, query string) {
	t.Helper()
	nodetest.Exec(t, c, "SET statement_timeout = 150")
	fails(t, c, query, "57014")
	nodetest.Exec(t, c, "ROLLBACK", "SET statement_timeout = '40s'")
}

// findLagging returns the views that the studio's list shows as half a second behind.
func findLagging(t *testing.T, s *nodetest.Server) (names []string) {
	answer, err := http.Get("http://" + s.HTTP + "/v1/schema")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	var schema struct {
		Relations []struct {
			Name string
			Lag  int64 `json:"lag_ms"`
		}
	}
	if err := json.NewDecoder(answer.Body).Decode(&schema); err != nil {
		t.Fatal(err)
	}
	for _, r := range schema.Relations {
		if r.Lag >= 500 {
			names = append(names, r.Name)
		}
	}
	slices.Sort(names)
	return names
}

func TestSlowViewDelaysNoOtherRelation(t *testing.T) {
	for name, columns := range map[string]string{"incremental": "count(*)", "recomputed": "count(*), random() < 2"} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Tick: 50}})
			c, other := beside(t, s), latest(t, s)
			createSlowView(t, c, columns)
			nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM good", "CREATE MATERIALIZED VIEW above AS SELECT count FROM slow",
				"CREATE MATERIALIZED VIEW ratios AS SELECT id, 60 / v FROM t", "CREATE MATERIALIZED VIEW bad AS SELECT id FROM t WHERE zk_verify('panic', v = 0)",
				"CREATE INDEX ON good (n)", "CREATE UNIQUE INDEX ON good (k)", "CREATE TABLE big (id int PRIMARY KEY)",
				"CREATE MATERIALIZED VIEW size AS SELECT count(*) FROM big", "CREATE ROLE nobody", readsIndependent)
			subscriber := nodetest.Subscribe(t, s.HTTP, "good")
			early := s.Connect(t)
			nodetest.Exec(t, early, "SET miracledb.read = session")
			open := holdSlowView(t, c, "UPDATE t SET v = 10 * v")
			answers(t, c, "TABLE total", "60")
			then := s.Log.End()
			nodetest.Exec(t, other, "INSERT INTO big SELECT generate_series(1, 99)", "UPDATE t SET v = 0 WHERE id = 1", "DELETE FROM t WHERE id = 2")
			answers(t, c, "SELECT k, n, v, sum FROM good JOIN t USING (k), total ORDER BY k DESC", "3|30|30|30\n1|0|0|30")
			answers(t, c, "SELECT k FROM good WHERE n = 30; SELECT n FROM good WHERE k = 1; SELECT n FROM good WHERE k = 2", "3\n0")
			fails(t, c, "SET LOCAL ROLE nobody; TABLE good", "42501")
			for _, query := range []string{"TABLE slow", "TABLE above", "SELECT * FROM good, above", "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE slow"} {
				waits(t, c, query)
			}
			answers(t, c, "SELECT name, waits_for FROM miracledb_views WHERE lag > '100 ms' ORDER BY 1", "above|slow\nslow|")
			if got := findLagging(t, s); !slices.Equal(got, []string{"above", "slow"}) {
				t.Errorf("/v1/schema says that these views lag: %v", got)
			}
			answers(t, other, "TABLE size", "99")
			answers(t, early, "SELECT count FROM slow", "0") // a session that has seen nothing newer need not wait
			fails(t, c, "TABLE ratios", "division by zero")
			subscriber.Await(t, s.HTTP)
			nodetest.Exec(t, other, "ALTER TABLE t ADD w int", "CREATE MATERIALIZED VIEW late AS SELECT max(n) FROM good", "CREATE INDEX ON late (max)")
			answers(t, c, "TABLE late", "30")
			// A transaction has its snapshot before the slow view does, and later writes stay out of it.
			answers(t, other, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE size", "99")
			nodetest.Exec(t, c, "INSERT INTO holds VALUES ('/nowhere'); DELETE FROM big WHERE id = 1")
			answers(t, c, "TABLE size", "98")
			open()
			answers(t, c, "SELECT * FROM above, total, size", "2|30|98")
			answers(t, other, "SELECT * FROM above, total, size", "1|30|99")
			nodetest.Exec(t, other, "COMMIT")
			stoppedAlone(t, s, c, "asked for")
			answers(t, c, "TABLE ratios ORDER BY 1", "1|60\n3|2")
			subscriber.Await(t, s.HTTP)
			answers(t, c, fmt.Sprintf("SET miracledb.as_of = '%v'; TABLE total", then), "60")
		})
	}
}

// A slow view keeps the events waiting, so they exceed the memory for changes. Each view has a twin that is as slow.
func TestIndependentReadsOfEvents(t *testing.T) {
	var slow heldViews
	s := nodetest.StartWith(t, node.Config{Memory: small, BeforeStep: slow.wait, Spill: node.Spill{Changes: 64 * limit.KiB}})
	c := s.Connect(t)
	nodetest.Exec(t, c, createEvents, readsIndependent)
	queries := []string{"AS SELECT id, site FROM e WHERE k = 1 AND id % 9 = 0", "AS SELECT site, count(*) FROM e WHERE k = 2 GROUP BY 1",
		"WITH (emit = 'on_window_close') AS SELECT time_bucket('1 minute', ts), k, count(*) FROM e GROUP BY 1, 2"}
	for i, q := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d %s; CREATE MATERIALIZED VIEW twin%[1]d %[2]s", i, q))
	}
	for i := range queries {
		twin, _ := s.Catalog.Current().In(catalog.DatabaseID).Lookup("public", fmt.Sprint("twin", i))
		slow.hold(twin.ID)
	}
	open, early := slow.open, make([]string, len(queries))
	for round := range 12 {
		if _, err := produce(t.Context(), s, "e", events(round*9000, 9000)); err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(queries) && round%4 == 3; i++ {
			early[i] = nodetest.Text(t, c, fmt.Sprintf("TABLE v%d ORDER BY 1, 2", i))
		}
	}
	open()
	nodetest.Exec(t, c, "SET miracledb.read = latest")
	for i := range queries {
		answers(t, c, fmt.Sprintf("SELECT count(*) > 0 FROM v%d; TABLE v%[1]d ORDER BY 1, 2", i), "t\n"+early[i])
		answers(t, c, fmt.Sprintf("TABLE twin%d ORDER BY 1, 2", i), early[i])
	}
}

// The slow view is always a few ticks behind the others, so checkpoints are cut while the views are at different Positions. Concurrent readers compare each view
// with its query. After a kill the views are restored, not computed.
func TestKillsAmongIndependentReads(t *testing.T) {
	t.Setenv(nodetest.DividedEnv, "1")
	t.Setenv(nodetest.SteadyEnv, "1")
	dir := filepath.Join(t.TempDir(), "data")
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	table(t, c, 60)
	queries := []string{"SELECT v % 9 AS g, max(id), count(DISTINCT k) FROM t GROUP BY 1", "SELECT nullif(v % 3, 0), k FROM t",
		"SELECT t.id, count FROM t LEFT JOIN v0 ON g = id", "SELECT DISTINCT ON (v % 20) id, v FROM t ORDER BY v % 20, id", "SELECT k, count(nullif) FROM v1 GROUP BY 1"}
	var checks []string
	for i, q := range queries {
		if nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, q)); i == 0 {
			createSlowView(t, c, "count(*)")
		}
		checks = append(checks, fmt.Sprintf("(TABLE v%d EXCEPT ALL (%s)) UNION ALL ((%[2]s) EXCEPT ALL TABLE v%[1]d)", i, q))
	}
	random, rounds := rand.New(rand.NewPCG(4, 7)), 1
	if testenv.Conformance() {
		rounds = 20
	}
	for range rounds {
		var readers sync.WaitGroup
		var ended atomic.Bool
		for _, check := range checks {
			reader := p.Connect(t)
			nodetest.Exec(t, reader, readsIndependent)
			readers.Go(func() {
				for !ended.Load() {
					if got, err := nodetest.TextErr(t.Context(), reader, check); got != "" || err != nil {
						t.Errorf("%s: %s, %v", check, got, err)
						return
					}
				}
			})
		}
		nodetest.Exec(t, c, readsIndependent)
		var opens []func()
		seen := map[string]bool{}
		nodetest.Until(t, "two more checkpoints", func() bool {
			opens = append(opens, holdSlowView(t, c, fmt.Sprintf("UPDATE t SET v = v + %d WHERE id %% 12 = %d", random.IntN(9), random.IntN(12))))
			if answers(t, c, checks[random.IntN(len(checks))], ""); len(opens) > 3 {
				opens[len(opens)-4]()
			}
			if found, _ := filepath.Glob(filepath.Join(dir, "circuits", "*", "manifest.json")); len(found) == 1 {
				seen[found[0]] = true
			}
			return len(seen) == 3
		})
		ended.Store(true)
		readers.Wait()
		p.Kill()
		for _, open := range opens {
			open()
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

// The events that a view lacks are in files, so nothing else may keep them in memory.
func TestViewThatIsBehindKeepsNoEventsInMemory(t *testing.T) {
	var slow heldViews
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory, BeforeStep: slow.wait})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE e (note text) WITH (append_only)", "CREATE MATERIALIZED VIEW v AS SELECT count(note) FROM e")
	v, _ := s.Catalog.Current().Lookup("public", "v")
	slow.hold(v.ID)
	liveAfter := func(megabytes int) limit.Bytes {
		for range megabytes {
			nodetest.Exec(t, c, "INSERT INTO e SELECT repeat(md5(i::text), 32) FROM generate_series(1, 1000) i")
		}
		nodetest.Exec(t, c, "SELECT FROM e LIMIT 1")
		// A merge of column segments holds a row group for a while. Events that are kept would be in every sample.
		least := uint64(math.MaxUint64)
		for range 15 {
			var stats runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&stats)
			least = min(least, stats.HeapAlloc)
			time.Sleep(200 * time.Millisecond)
		}
		return limit.Bytes(least)
	}
	before := liveAfter(30)
	if grown := liveAfter(120) - before; grown > 40*limit.MiB {
		t.Errorf("the heap has grown by %v", grown)
	}
	slow.open()
	answers(t, c, "TABLE v", "150000")
}
