package runner_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
)

// wide is 1,024 characters that depend on a number.
func wide(number string) string { return "repeat(md5((" + number + ")::text), 32)" }

func evicted(t *testing.T, c *pgx.Conn, view string) {
	t.Helper()
	nodetest.Eventually(t, c, "SELECT state, state_disk_bytes > 0, error FROM miracledb_views WHERE name = '"+view+"'", "live|t|")
}

// A join of many rows with few holds twice the views' memory, and over ten times in the long suite. One view grows to that size, and in
// the short suite another is created at it. They stay equal to their query through changes of both sides and kills.
func TestJoinBeyondMemory(t *testing.T) {
	const perBudget = 48_000 // rows whose notes alone are more than the views' memory
	rows, views := 2*perBudget, []string{"grown", "filled"}
	if testenv.Conformance() {
		rows, views = 10*perBudget, views[:1]
		t.Setenv(nodetest.SteadyEnv, "1") // the random flushes would take most of the time
	}
	owners := rows / 30 // the last ones have no user at first
	t.Setenv(nodetest.DefaultLogEnv, "1")
	t.Setenv(nodetest.LeastMemoryEnv, "1")
	p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"))
	c := p.Connect(t)
	const query = "SELECT u.region, count(*) AS n, sum(length(o.note) + length(u.name)) AS length, sum(ascii(o.note || u.name)) AS first " +
		"FROM orders o LEFT JOIN users u ON u.id = o.owner AND o.note <> u.name GROUP BY 1"
	nodetest.Exec(t, c, "CREATE TABLE users (id int PRIMARY KEY, region int, name text)", "CREATE TABLE orders (id int PRIMARY KEY, owner int, note text)",
		fmt.Sprintf("INSERT INTO users SELECT i, i %% 7, 'u' || i FROM generate_series(0, %d) i", owners*9/10), "CREATE MATERIALIZED VIEW grown AS "+query)
	for from := 0; from < rows; from += 3000 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO orders SELECT i, i %% %d, %s FROM generate_series(%d, %[3]d + 2999) i", owners, wide("i"), from))
	}
	for _, view := range views[1:] {
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+view+" AS "+query)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for round := range 3 {
		for range 10 {
			order, user := rng.IntN(rows), rng.IntN(owners)
			nodetest.Exec(t, c, fmt.Sprintf("UPDATE orders SET note = 'x', owner = %d WHERE id BETWEEN %d AND %[2]d + 20", user, order),
				fmt.Sprintf("DELETE FROM orders WHERE id BETWEEN %d + 15 AND %[1]d + 30", order),
				fmt.Sprintf("INSERT INTO users VALUES (%d, 8, 'x') ON CONFLICT (id) DO UPDATE SET region = users.region + 1", user),
				fmt.Sprintf("DELETE FROM users WHERE id = %d", rng.IntN(owners)))
		}
		p = p.Restart(t).Await(t)
		c = p.Connect(t)
		nodetest.Exec(t, c, "SET miracledb.read = latest", "SET miracledb.route = row", "UPDATE users SET name = name || "+strconv.Itoa(round)+" WHERE id % 300 = 1 AND id < 9000")
		want := nodetest.Text(t, c, query+" ORDER BY 1")
		for _, view := range views {
			answers(t, c, "TABLE "+view+" ORDER BY 1", want)
			evicted(t, c, view)
		}
	}
}

// Views that are each small beside the pool fill it together. They leave room for each other's steps, and for a check.
func TestManyViewsBeyondMemory(t *testing.T) {
	t.Setenv(nodetest.DefaultLogEnv, "1")
	t.Setenv(nodetest.LeastMemoryEnv, "1")
	c := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data")).Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = latest", "CREATE TABLE o (id int PRIMARY KEY, u int, g int, note text); CREATE TABLE u (id int PRIMARY KEY, name text)")
	queries := []string{"SELECT o.id, note, name FROM o LEFT JOIN u ON o.u = u.id", "SELECT g, min(note), count(DISTINCT note) FROM o GROUP BY g",
		"SELECT id, lag(note) OVER (PARTITION BY u ORDER BY id) FROM o", "SELECT note FROM o WHERE id % 2 = 0 EXCEPT SELECT name FROM u",
		"SELECT id, note FROM o WHERE NOT EXISTS (SELECT FROM u WHERE u.id = o.u)"}
	for i, q := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, q))
	}
	nodetest.Exec(t, c, "INSERT INTO u SELECT i, md5(i::text) FROM generate_series(1, 9000) i")
	for from := 0; from < 40_000; from += 2000 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO o SELECT i, i %% 10000, i %% 7000, repeat(md5(i::text), 5) FROM generate_series(%d, %[1]d + 1999) i", from),
			"SELECT FROM v0 LIMIT 1")
	}
	nodetest.Expect(t, c, "SELECT string_agg(DISTINCT state, ','), bool_or(state_disk_bytes > 0), string_agg(error, '; ') FROM miracledb_views", "live|t|")
	for i := range queries {
		nodetest.Expect(t, c, fmt.Sprintf("SELECT check_relation('v%d')", i), "[]")
	}
}

// No view is large enough for an eviction, and the stores of all would not fit either.
func TestMoreViewsThanTheMemoryHasStores(t *testing.T) {
	const views, keys = 24, 2500
	t.Setenv(nodetest.DefaultLogEnv, "1")
	t.Setenv(nodetest.LeastMemoryEnv, "1")
	t.Setenv(nodetest.SteadyEnv, "1")
	p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"))
	c := p.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (k text, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 second')")
	for i := range views {
		nodetest.Exec(t, c, fmt.Sprintf(`CREATE MATERIALIZED VIEW v%d WITH (emit = 'on_window_close') AS
			SELECT md5(k), window_start, count(*) AS n FROM tumble(s, ts, '1 hour') GROUP BY k, 2`, i))
	}
	for from := 0; from < 2*keys; from += 500 {
		if from == keys {
			p = p.Restart(t).Await(t)
			c = p.Connect(t)
		}
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s SELECT %s, '2026-01-01Z' FROM generate_series(%d, %[2]d + 499) i", wide("i"), from%keys))
	}
	nodetest.Exec(t, c, "INSERT INTO s VALUES ('last', '2026-01-02Z')")
	for i := range views {
		nodetest.Expect(t, c, fmt.Sprintf("SELECT count(*), min(n), max(n) FROM v%d", i), fmt.Sprint(keys, "|2|2"))
	}
}

// The events have expired, so only the checkpoints have the groups. Each state is larger than the views' memory after the restart.
func TestRestartWithLessMemory(t *testing.T) {
	const keys = 40_000
	config := node.Config{Data: t.TempDir(), Memory: limit.GiB}
	s := nodetest.StartWith(t, config)
	c := s.Connect(t)
	insert := func(count int) string {
		return fmt.Sprintf("INSERT INTO s SELECT %s, '2026-01-01Z' FROM generate_series(1, %d) i", wide("i"), count)
	}
	nodetest.Exec(t, c, "CREATE TABLE s (k text, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 second')",
		"CREATE MATERIALIZED VIEW groups AS SELECT md5(k), count(*) AS n FROM s GROUP BY k",
		"CREATE MATERIALIZED VIEW sessions WITH (emit = 'on_window_close') AS SELECT md5(k), window_end, count(*) AS n FROM session(s, ts, '1 hour', k) GROUP BY k, window_start, 2",
		insert(keys), "ALTER TABLE s SET (retention = '1 second')")
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	s.Stop(t)
	config.Memory = node.LeastMemory
	c = nodetest.StartWith(t, config).Connect(t)
	nodetest.Exec(t, c, insert(200), "INSERT INTO s VALUES ('last', '2026-01-02Z')")
	nodetest.Expect(t, c, "SELECT count(*), sum(n) FROM groups", fmt.Sprint(keys+1, "|", keys+201))
	nodetest.Expect(t, c, "SELECT count(*), sum(n) FROM sessions", fmt.Sprint(keys, "|", keys+200))
}

// An idle view holds most of the pool. It moves to disk for another view's large step, within a tick or in a backfill.
func TestAStepEvictsOtherViews(t *testing.T) {
	const (
		view = "CREATE MATERIALIZED VIEW large AS SELECT count(*), sum(ascii(note || b.id)) FROM a JOIN b ON a.k = b.k"
		rows = "INSERT INTO b SELECT generate_series(1, 15000), 1" // partners of one row, so a fill cannot split the step
	)
	for name, statements := range map[string][]string{"tick": {view, rows}, "backfill": {rows, view}} {
		t.Run(name, func(t *testing.T) {
			whole := node.Spill{Circuit: circuit.Sizes{Piece: limit.GiB}} // in pieces the step would need no room
			c := latest(t, nodetest.StartWith(t, node.Config{Data: filepath.Join(t.TempDir(), "data"), Memory: node.LeastMemory, Spill: whole}))
			nodetest.Exec(t, c, "CREATE TABLE a (id int PRIMARY KEY, k int, note text); CREATE TABLE b (id int PRIMARY KEY, k int); CREATE TABLE n (id int PRIMARY KEY)",
				"INSERT INTO a SELECT 1, 1, "+wide("1"),
				"CREATE MATERIALIZED VIEW idle AS SELECT count(DISTINCT "+wide("id")+") FROM n")
			for from := 0; from < 14_000; from += 500 {
				nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO n SELECT generate_series(%d, %[1]d + 499)", from), "TABLE idle")
			}
			answers(t, c, "SELECT state_disk_bytes FROM miracledb_views", "0")
			nodetest.Exec(t, c, statements...)
			answers(t, c, "SELECT count FROM large", "15000")
			nodetest.Exec(t, c, "DELETE FROM n WHERE id < 10")
			answers(t, c, "TABLE idle", "13990")
			evicted(t, c, "idle")
		})
	}
}

// The inputs are small, and what a join or a function makes of them is several times the views' memory.
func TestFillWithLargeFanOut(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, "CREATE TABLE a (id int PRIMARY KEY, k int, note text); CREATE TABLE b (id int PRIMARY KEY, k int)",
		"INSERT INTO a SELECT i, 1, "+wide("i")+" FROM generate_series(1, 200) i", "INSERT INTO b SELECT i, 1 FROM generate_series(1, 600) i")
	for _, from := range []string{"a JOIN b ON a.k = b.k", "b JOIN a ON a.k = b.k", "b LEFT JOIN a ON a.k = b.k", "a JOIN a b ON a.k = b.k", "a, generate_series(1, 600 * a.k) b(id)"} {
		query := "SELECT count(*), sum(length(a.note || b.id)) FROM " + from
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW v AS "+query)
		answers(t, c, "TABLE v", nodetest.Text(t, c, query))
		nodetest.Exec(t, c, "DROP MATERIALIZED VIEW v")
	}
}

// Each transaction fits into memory, and all of them in one step do not. The deletes are few enough for one tick, after which the
// view is computed again.
func TestReplayStopsNoView(t *testing.T) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data"), Memory: node.LeastMemory}
	s := nodetest.StartWith(t, config)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE a (id int PRIMARY KEY, k int, note text); CREATE TABLE b (id int PRIMARY KEY, k int)",
		"INSERT INTO a SELECT i, 1, "+wide("i")+" FROM generate_series(1, 40) i",
		"CREATE MATERIALIZED VIEW large AS SELECT count(*), sum(ascii(note || b.id)) FROM a JOIN b ON a.k = b.k",
		"CREATE MATERIALIZED VIEW over AS SELECT sum(count) FROM large")
	replay := func(statement string, times int, want string) {
		earlier := t.TempDir()
		s.Stop(t)
		copyFolder(t, config.Data, earlier, "circuits", "views")
		s = nodetest.StartWith(t, config)
		c := latest(t, s)
		for i := range times {
			nodetest.Exec(t, c, fmt.Sprintf(statement, i), "TABLE over")
		}
		s.Stop(t)
		copyFolder(t, earlier, config.Data, "circuits", "views")
		s = nodetest.StartWith(t, config)
		answers(t, latest(t, s), "TABLE over", want)
	}
	replay("INSERT INTO b SELECT 150 * %d + i, 1 FROM generate_series(1, 150) i", 12, "72000")
	replay("DELETE FROM a WHERE id = %d + 1", 39, "1800")
}

// The result of a full join is too large to be computed again, so a replay must keep its steps small. Their memory is that of the
// join's output, which is gone when a step ends.
func TestReplayBoundsItsSteps(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE a (id int PRIMARY KEY, k int, note text); CREATE TABLE b (id int PRIMARY KEY, k int)",
		"INSERT INTO a SELECT i, (i > 20)::int, "+wide("i")+" FROM generate_series(1, 85) i",
		"CREATE MATERIALIZED VIEW large AS SELECT count(*), sum(ascii(note || b.id)) FROM a FULL JOIN b ON a.k = b.k")
	for i := range 60 { // the first half has 20 partners for each row, the second 65
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO b SELECT 50 * %d + i, %d FROM generate_series(1, 50) i", i, i/30), "TABLE large")
	}
	answers(t, c, "SELECT count FROM large", "127500")
	s.CheckReplay(t)
}

// files returns the sizes of the files of the views' checkpoint, by inode.
func files(t *testing.T, s *nodetest.Server) map[uint64]int64 {
	t.Helper()
	if err := s.Runner.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	sizes, held := map[uint64]int64{}, t.TempDir()
	err := filepath.Walk(filepath.Join(s.Data, "circuits"), func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Name() == "scratch" {
			return filepath.SkipDir
		}
		if err != nil || info.IsDir() {
			return err
		}
		inode := info.Sys().(*syscall.Stat_t).Ino
		sizes[inode] = info.Size()
		return os.Link(path, filepath.Join(held, strconv.FormatUint(inode, 10))) // so the number is not used again
	})
	if err != nil {
		t.Fatal(err)
	}
	return sizes
}

func TestCheckpointWritesWhatChanged(t *testing.T) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data")}
	s := nodetest.StartWith(t, config)
	c := latest(t, s)
	const query = "SELECT note, count(*) FROM t GROUP BY 1 HAVING count(*) > 1"
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, note text)", "INSERT INTO t SELECT i, "+wide("i")+" FROM generate_series(1, 30000) i",
		"CREATE MATERIALIZED VIEW v AS "+query, "TABLE v")
	before := files(t, s)
	for i := range 3 {
		if i == 2 {
			s.Stop(t)
			s = nodetest.StartWith(t, config)
			c = latest(t, s)
		}
		nodetest.Exec(t, c, fmt.Sprintf("UPDATE t SET note = %s WHERE id = %d", wide("7"), 9000*i+10), "INSERT INTO t SELECT max(id) + 1, 'new' FROM t", "TABLE v")
		after := files(t, s)
		var all, written int64
		for inode, size := range after {
			if all += size; before[inode] == 0 {
				written += size
			}
		}
		if before = after; all < int64(20*limit.MiB) || written > all/6 {
			t.Fatalf("round %d: a checkpoint of %d bytes wrote %d", i, all, written)
		}
		equals(t, c, "v", query)
	}
	answers(t, c, "SELECT backfill_rows FROM miracledb_views", "0") // it was restored, not computed
}

// A tier's buckets expire from disk, and the coarser tier keeps them. Its state is restored, since its input is gone.
func TestEvictedTiersExpire(t *testing.T) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data"), Spill: node.Spill{State: true}}
	start := func(ahead time.Duration) (*nodetest.Server, *pgx.Conn) {
		config.Log.Clock, config.Log.CleanInterval = nodetest.Ahead(ahead), 20*time.Millisecond
		s := nodetest.StartWith(t, config)
		return s, latest(t, s)
	}
	s, c := start(0)
	nodetest.Exec(t, c, "CREATE TABLE e (at timestamptz, host int, n int) WITH (append_only, retention = '1 hour')",
		"CREATE MATERIALIZED VIEW hours WITH (retention = '5 hours') AS SELECT host, time_bucket('1 hour', at) AS at, sum(n) AS n FROM e GROUP BY 1, 2",
		"CREATE MATERIALIZED VIEW days AS SELECT time_bucket('1 day', at) AS at, sum(n) AS n FROM hours GROUP BY 1",
		"INSERT INTO e SELECT now() + h * interval '10 hours', host, 1 FROM generate_series(0, 1) h, generate_series(1, 50) host", "TABLE days")
	s.Stop(t)
	s, c = start(8 * time.Hour)
	evicted(t, c, "hours")
	nodetest.Eventually(t, c, "SELECT count(*), (SELECT count(*) FROM e) FROM hours", "50|0")
	nodetest.Exec(t, c, "INSERT INTO e SELECT at, host, 10 FROM hours", "INSERT INTO e VALUES (now(), 1, 1000)")
	answers(t, c, "SELECT count(*), sum(n) FROM hours", "50|550")
	answers(t, c, "SELECT sum(n) FROM days", "1600")
	s.Stop(t)
	_, c = start(20 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM hours", "0")
	answers(t, c, "SELECT sum(n) FROM days", "1600")
}

// Each step holds several copies of its input outside the pool.
func TestLargeStepsTakeTurnsInLittleMemory(t *testing.T) {
	var mu sync.Mutex
	var starts []time.Time
	var isLoading atomic.Bool
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory, BeforeStep: func(ctx context.Context, _ delta.RelationID) {
		if isLoading.Load() {
			mu.Lock()
			starts = append(starts, time.Now())
			mu.Unlock()
			clock.Sleep(ctx, time.Second)
		}
	}})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE e (text text) WITH (append_only)")
	for _, name := range []string{"a", "b", "c"} {
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+name+" AS SELECT count(text) FROM e")
	}
	nodetest.Exec(t, c, "INSERT INTO e VALUES (NULL)", "SELECT FROM a, b, c")
	isLoading.Store(true)
	nodetest.Exec(t, c, "INSERT INTO e SELECT "+wide("i")+" FROM generate_series(1, 3000) i")
	answers(t, c, "SELECT * FROM a, b, c", "3000|3000|3000")
	isLoading.Store(false)
	mu.Lock()
	defer mu.Unlock()
	if gap := starts[2].Sub(starts[0]); gap < time.Second {
		t.Errorf("the third step began %v after the first, which was still running", gap)
	}
}

// Whichever file of a checkpoint is damaged or missing, the view is right or says that it has stopped, and a restart repairs it.
func TestDamagedEvictedState(t *testing.T) {
	const query = "SELECT a.id, count(DISTINCT b.id) FROM t a JOIN t b ON a.id / 3 = b.id / 3 GROUP BY 1"
	config := node.Config{Data: filepath.Join(t.TempDir(), "data"), Spill: node.Spill{State: true}}
	s := nodetest.StartWith(t, config)
	nodetest.Exec(t, latest(t, s), "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t SELECT generate_series(1, 300)", "CREATE MATERIALIZED VIEW v AS "+query, "TABLE v")
	for i, pattern := range []string{"*.packs/*.pack", "*.store/*.sst", "*.store/MANIFEST*", "*.store/marker.manifest*", "*.store/*.sst"} {
		s.Stop(t)
		paths, _ := filepath.Glob(filepath.Join(s.Data, "circuits", "*", pattern))
		if len(paths) == 0 {
			t.Fatalf("no %s", pattern)
		}
		for _, path := range paths {
			b, err := os.ReadFile(path)
			if err = errors.Join(err, os.Remove(path)); err == nil && i < 3 && len(b) > 0 {
				b[len(b)/8] ^= 1
				err = os.WriteFile(path, b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		s = nodetest.StartWith(t, config)
		c := latest(t, s)
		nodetest.Exec(t, c, "UPDATE t SET id = id + 1000")
		if _, err := nodetest.TextErr(t.Context(), c, "TABLE v"); err != nil {
			if !strings.Contains(err.Error(), "55000") {
				t.Fatal(err)
			}
			s.Stop(t)
			s = nodetest.StartWith(t, config)
			c = latest(t, s)
		}
		equals(t, c, "v", query)
	}
}

func TestMissingFileOfACheckpointIsReported(t *testing.T) {
	s := nodetest.Start(t)
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE e (k int) WITH (append_only)", "CREATE MATERIALIZED VIEW v AS SELECT k, count(*) FROM e GROUP BY k",
		"INSERT INTO e VALUES (1)", "ALTER TABLE e SET (retention = '1 second')")
	nodetest.Eventually(t, c, "SELECT count(*) FROM e", "0")
	s.Stop(t)
	dir := filepath.Join(s.Data, "circuits")
	paths, _ := filepath.Glob(filepath.Join(dir, "*", "*.circuit"))
	if len(paths) != 1 || os.Remove(paths[0]) != nil {
		t.Fatalf("the checkpoint has %v", paths)
	}
	if err := checkpoint.FindDamage(vfs.Default, dir); !errs.Is(err, errs.Corrupt) {
		t.Errorf("the damage is %v", err)
	}
	c = latest(t, nodetest.StartOn(t, s.Data))
	nodetest.Exec(t, c, "INSERT INTO e VALUES (1)")
	answers(t, c, "TABLE v", "1|2")
}

func TestDamagedManifestIsReported(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, latest(t, s), "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t", "INSERT INTO t VALUES (1)")
	s.Stop(t)
	dir := filepath.Join(s.Data, "circuits")
	paths, _ := filepath.Glob(filepath.Join(dir, "*", "manifest.json"))
	if len(paths) != 1 {
		t.Fatalf("the manifests are %v", paths)
	}
	whole, err := os.ReadFile(paths[0])
	if err != nil {
		t.Fatal(err)
	}
	check := func(text []byte) (isDamaged, isUsed bool) {
		if err := os.WriteFile(paths[0], text, 0o600); err != nil {
			t.Fatal(err)
		}
		isUsed, err := checkpoint.Exists(vfs.Default, dir)
		if err != nil {
			t.Fatal(err)
		}
		return errs.Is(checkpoint.FindDamage(vfs.Default, dir), errs.Corrupt), isUsed
	}
	for bit := range 8 * len(whole) {
		flipped := slices.Clone(whole)
		flipped[bit/8] ^= 1 << (bit % 8)
		if isDamaged, isUsed := check(flipped); !isDamaged || isUsed {
			t.Fatalf("%q is reported: %v, and used: %v", flipped, isDamaged, isUsed)
		}
	}
	released := whole[:bytes.IndexByte(whole, '\n')+1]
	if isDamaged, isUsed := check(released); isDamaged || !isUsed {
		t.Errorf("a manifest without a checksum is reported: %v, and used: %v", isDamaged, isUsed)
	}
	if isDamaged, isUsed := check(bytes.Replace(released, []byte(`"epoch":1`), []byte(`"epoch":3`), 1)); !isDamaged || isUsed {
		t.Errorf("a manifest of another position is reported: %v, and used: %v", isDamaged, isUsed)
	}
	if err := os.Mkdir(filepath.Join(dir, "1-1"), 0o700); err != nil {
		t.Fatal(err)
	}
	if isDamaged, isUsed := check(whole); isDamaged || !isUsed {
		t.Errorf("the rest of an older checkpoint is reported: %v, and the newer one is used: %v", isDamaged, isUsed)
	}
	if err := os.Remove(paths[0]); err != nil {
		t.Fatal(err)
	}
	if err := checkpoint.FindDamage(vfs.Default, dir); !errs.Is(err, errs.Corrupt) {
		t.Errorf("a missing manifest is reported as %v", err)
	}
}

// One append changes more groups of a tier than fit into memory. Some of them have expired, and live on in the coarser tier.
func TestLargeChangeOfATier(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, "CREATE TABLE e (k text, at timestamptz) WITH (append_only)",
		"CREATE MATERIALIZED VIEW minutes WITH (retention = '30 days') AS SELECT k, time_bucket('1 minute', at) AS at, count(*) AS n FROM e GROUP BY 1, 2",
		"CREATE MATERIALIZED VIEW days AS SELECT time_bucket('1 day', at) AS at, sum(n) AS n FROM minutes GROUP BY 1")
	const load = `INSERT INTO e SELECT repeat(md5(i::text), 32), '%s'::timestamptz - CASE WHEN i %% 30 = 0 THEN interval '60 days' ELSE '0' END
		FROM generate_series(1, 30000) i`
	for round, now := 1, time.Now().Format(time.RFC3339); round <= 2; round++ {
		nodetest.Exec(t, c, fmt.Sprintf(load, now))
		answers(t, c, "SELECT count(*), sum(n) FROM minutes", fmt.Sprint("29000|", 29000*round))
		answers(t, c, "SELECT min(n), max(n) FROM days", fmt.Sprint(1000*round, "|", 29000*round))
	}
}

// A replaced tier merges changes into its stored percentiles, which works only if the deletes of an expired bucket reach it together with
// the rows that cancel them.
func TestTierExpiresDuringALargeChange(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory, Spill: node.Spill{Tick: 100, Circuit: circuit.Sizes{Piece: 2000}}}))
	const days = `MATERIALIZED VIEW days AS SELECT time_bucket('1 day', at) AS at, approx_percentile(p, 0.5) AS p
		FROM minutes WHERE k <> %d GROUP BY 1`
	day := time.Now().UTC().AddDate(0, 0, -10).Truncate(24 * time.Hour)
	retentionFrom := func(hour time.Duration) string {
		return fmt.Sprintf("ALTER MATERIALIZED VIEW minutes SET (retention = '%d seconds')", int(time.Since(day.Add(hour*time.Hour)).Seconds()))
	}
	insert := func(hour time.Duration, value, rows int) string {
		return fmt.Sprintf("INSERT INTO e SELECT i, '%s', %d FROM generate_series(1, %d) i", day.Add(hour*time.Hour).Format(time.RFC3339), value, rows)
	}
	nodetest.Exec(t, c, "CREATE TABLE e (k int, at timestamptz, v float8) WITH (append_only)",
		"CREATE MATERIALIZED VIEW minutes AS SELECT k, time_bucket('1 minute', at) AS at, approx_percentile(v, 0.5) AS p FROM e GROUP BY 1, 2",
		fmt.Sprintf("CREATE "+days, -1), insert(1, 1000, 1), insert(5, 1, 3), insert(9, 1000, 4), retentionFrom(3))
	nodetest.Eventually(t, c, "SELECT count(*) FROM minutes", "7")
	nodetest.Exec(t, c, fmt.Sprintf("CREATE OR REPLACE "+days, -2), "BEGIN", retentionFrom(7), insert(48, 1, 2000), "COMMIT")
	answers(t, c, "SELECT count(*) FROM minutes", "2004")
	answers(t, c, "SELECT p > 500 FROM days ORDER BY at", "t\nf")
}

// The rows that a replaced tier keeps of expired input are several times its memory. They take late events, survive a restart, and expire.
func TestReplacedTierBeyondMemory(t *testing.T) {
	testenv.OnlyInConformance(t)
	config := node.Config{Data: filepath.Join(t.TempDir(), "data"), Memory: node.LeastMemory}
	start := func(ahead time.Duration) (*nodetest.Server, *pgx.Conn) {
		config.Log.Clock, config.Log.CleanInterval = nodetest.Ahead(ahead), 20*time.Millisecond
		s := nodetest.StartWith(t, config)
		return s, latest(t, s)
	}
	const hours = `MATERIALIZED VIEW hours WITH (retention = '10 hours') AS SELECT k, time_bucket('1 hour', at) AS at, sum(n) AS n
		FROM e WHERE n <> %d GROUP BY 1, 2`
	now := time.Now().Format(time.RFC3339)
	insert := func(rows, hoursLater int) string {
		return fmt.Sprintf("INSERT INTO e SELECT %s, '%s'::timestamptz + interval '%d hours', 1 FROM generate_series(1, %d) i", wide("i"), now, hoursLater, rows)
	}
	s, c := start(0)
	nodetest.Exec(t, c, "CREATE TABLE e (k text, at timestamptz, n int) WITH (append_only, retention = '1 hour')", fmt.Sprintf("CREATE "+hours, -1),
		"CREATE MATERIALIZED VIEW days AS SELECT time_bucket('1 day', at) AS at, sum(n) AS n FROM hours GROUP BY 1", insert(25000, 0), "TABLE days")
	s.Stop(t)
	s, c = start(3 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM e", "0")
	nodetest.Exec(t, c, fmt.Sprintf("CREATE OR REPLACE "+hours, -2), insert(100, 0), insert(25000, 9))
	answers(t, c, "SELECT count(*), sum(n), max(n) FROM hours", "50000|50100|2")
	s.Stop(t)
	s, c = start(4 * time.Hour)
	nodetest.Exec(t, c, insert(10, 0))
	answers(t, c, "SELECT count(*), sum(n), max(n) FROM hours", "50000|50110|3")
	s.Stop(t)
	_, c = start(13 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*), sum(n) FROM hours", "25000|25000")
	answers(t, c, "SELECT sum(n) FROM days", "50110")
}

// The expired buckets that a tier with DISTINCT keeps are several times the memory. A new coarser tier gets them, and later ones expire.
func TestNewTierOverHiddenRowsBeyondMemory(t *testing.T) {
	testenv.OnlyInConformance(t)
	const keys, width = 4000, 30_000
	config := node.Config{Data: filepath.Join(t.TempDir(), "data"), Memory: node.LeastMemory}
	start := func(ahead time.Duration) (*nodetest.Server, *pgx.Conn) {
		config.Log.Clock, config.Log.CleanInterval = nodetest.Ahead(ahead), 20*time.Millisecond
		s := nodetest.StartWith(t, config)
		return s, latest(t, s)
	}
	s, c := start(0)
	nodetest.Exec(t, c, "CREATE TABLE e (k int, at timestamptz) WITH (append_only)", fmt.Sprintf(`CREATE MATERIALIZED VIEW hours WITH (retention = '2 hours')
		AS SELECT k, time_bucket('1 hour', at) AS at, count(DISTINCT at) AS n, max(repeat(k::text, %d / 4)) AS text FROM e GROUP BY 1, 2`, width))
	for from := 1000; from < 1000+keys; from += 50 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO e SELECT i, now() - interval '1 day' FROM generate_series(%d, %d) i", from, from+49), "TABLE hours")
	}
	nodetest.Exec(t, c, "INSERT INTO e VALUES (1, now())", "TABLE hours")
	saveCheckpoint(t, s)
	growth := watchHeap(t)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW days AS SELECT time_bucket('1 day', at) AS at, sum(n) AS n FROM hours GROUP BY 1")
	answers(t, c, "SELECT sum(n) FROM days", fmt.Sprint(keys+1))
	if growth() > keys*width/2 {
		t.Errorf("the heap grew by %v", growth())
	}
	s.Stop(t)
	_, c = start(5 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM hours", "0")
	answers(t, c, "SELECT sum(n) FROM days", fmt.Sprint(keys+1))
}

// The tiers over a replaced tier are computed again side by side, and each gets all of its hidden buckets.
func TestTiersTakeHiddenRowsTogether(t *testing.T) {
	const hours = `MATERIALIZED VIEW hours WITH (retention = '2 hours')
		AS SELECT k, time_bucket('1 hour', at) AS at, count(DISTINCT at) AS n FROM e WHERE k > %d GROUP BY 1, 2`
	for _, isEvicted := range []bool{false, true} {
		c := latest(t, nodetest.StartWith(t, node.Config{Spill: node.Spill{State: isEvicted, Circuit: circuit.Sizes{Piece: 20_000}}}))
		nodetest.Exec(t, c, "CREATE TABLE e (k int, at timestamptz) WITH (append_only)",
			"INSERT INTO e SELECT i, now() - interval '1 day' FROM generate_series(1, 5000) i", fmt.Sprintf("CREATE "+hours, 0))
		for i := range 4 {
			nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW days%d AS SELECT time_bucket('1 day', at) AS at, sum(n) AS n FROM hours GROUP BY 1", i))
		}
		for least := 1; least <= 4; least++ {
			nodetest.Exec(t, c, fmt.Sprintf("CREATE OR REPLACE "+hours, least))
			for i := range 4 {
				answers(t, c, fmt.Sprint("SELECT sum(n) FROM days", i), fmt.Sprint(5000-least))
			}
		}
	}
}

// A tier with DISTINCT keeps its expired buckets, also those that it has continued from stored rows. Each new coarser tier gets them.
func TestNewTiersOverHiddenStoredRows(t *testing.T) {
	for _, isEvicted := range []bool{false, true} {
		config := node.Config{Data: filepath.Join(t.TempDir(), "data"), Spill: node.Spill{State: isEvicted}}
		const hours = "MATERIALIZED VIEW hours %s AS SELECT time_bucket('1 hour', at) AS at, count(DISTINCT k) AS n FROM e WHERE k <> %d GROUP BY 1"
		s := nodetest.StartWith(t, config)
		nodetest.Exec(t, latest(t, s), "CREATE TABLE e (k int, at timestamptz) WITH (append_only, retention = '1 hour')", fmt.Sprintf("CREATE "+hours, "", -1),
			"INSERT INTO e SELECT i, now() FROM generate_series(1, 5) i", "TABLE hours")
		s.Stop(t)
		config.Log.Clock, config.Log.CleanInterval = nodetest.Ahead(5*time.Hour), 20*time.Millisecond
		c := latest(t, nodetest.StartWith(t, config))
		nodetest.Eventually(t, c, "SELECT count(*) FROM e", "0")
		nodetest.Exec(t, c, fmt.Sprintf("CREATE OR REPLACE "+hours, "WITH (discard_expired)", -2), "ALTER MATERIALIZED VIEW hours SET (retention = '2 hours')")
		nodetest.Eventually(t, c, "SELECT count(*) FROM hours", "0")
		for _, name := range []string{"days", "dates"} {
			nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+name+" AS SELECT time_bucket('1 day', at) AS at, sum(n) AS n FROM hours GROUP BY 1")
			answers(t, c, "SELECT sum(n) FROM "+name, "5")
		}
	}
}
