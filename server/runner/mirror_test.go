package runner_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// largeViews makes a view with a key, one with many equal rows, and one that a replay computes differently.
func largeViews(t *testing.T, c *pgx.Conn) []string {
	table(t, c, 7000)
	nodetest.Exec(t, c, "CREATE TABLE s (k int, v int) WITH (append_only)", "CREATE VIEW top AS SELECT 1", // for write
		"CREATE MATERIALIZED VIEW keyed AS SELECT id, max(v) AS v FROM t GROUP BY id",
		"CREATE MATERIALIZED VIEW bag AS SELECT k, v % 7 AS v FROM t",
		"CREATE MATERIALIZED VIEW chance AS SELECT id, CASE WHEN id < 50 THEN random() END AS v FROM t")
	return []string{"keyed", "bag", "chance"}
}

// sameInColumns checks that both executors read the same rows of views in one version.
func sameInColumns(t *testing.T, c *pgx.Conn, views ...string) {
	t.Helper()
	for _, view := range views {
		query := "TABLE " + view + " ORDER BY 1, 2"
		nodetest.Exec(t, c, "BEGIN ISOLATION LEVEL REPEATABLE READ", "SET LOCAL miracledb.route = analytic")
		got := nodetest.Text(t, c, query)
		nodetest.Exec(t, c, "SET LOCAL miracledb.route = 'row'")
		if want := nodetest.Text(t, c, query); got != want {
			t.Fatalf("%s has %d bytes as columns and %d as rows:\n%.300s\nwant\n%.300s", view, len(got), len(want), got, want)
		}
		nodetest.Exec(t, c, "COMMIT")
	}
}

func wantMirrors(t *testing.T, s *nodetest.Server, want int) {
	t.Helper()
	held, err := s.Versions.Acquire(t.Context(), s.Log.End())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Release()
	stored, err := s.Mirrors.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer stored.Close()
	for _, id := range stored.Relations() {
		if _, ok := held.Value.Mirror(id); !ok {
			t.Fatalf("the version lacks mirror %d", id)
		}
	}
	if got := len(stored.Relations()); got != want {
		t.Fatalf("%d mirrors, want %d", got, want)
	}
}

func TestMirrorsFollowWritesAndDefinitions(t *testing.T) {
	s := inPieces(t)
	c := s.Connect(t)
	largeViews(t, c)
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW chance", "TABLE keyed", "SELECT v FROM keyed WHERE id = 1")
	wantMirrors(t, s, 0)
	defer write(s.Connect(t), 1)()
	for _, statement := range []string{
		"SELECT 1",
		"UPDATE t SET v = v / 2 WHERE id > 4000",
		"DELETE FROM t WHERE id > 6500",
		"CREATE OR REPLACE MATERIALIZED VIEW keyed AS SELECT id, min(v % 5000) AS v FROM t GROUP BY id",
		"CREATE OR REPLACE MATERIALIZED VIEW bag AS SELECT k, v % 5 AS v FROM t",
		"CREATE OR REPLACE MATERIALIZED VIEW bag AS SELECT k, v, 1 AS file_index FROM t",
	} {
		nodetest.Exec(t, c, statement)
		sameInColumns(t, c, "keyed", "bag")
		wantMirrors(t, s, 2)
	}
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW bag")
	// No version waits for the task of a dropped view.
	nodetest.Until(t, "the mirror to be dropped", func() bool {
		stored, err := s.Mirrors.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer stored.Close()
		return len(stored.Relations()) < 2
	})
	wantMirrors(t, s, 1)
	for range 3 {
		nodetest.Exec(t, c, "UPDATE t SET v = v + 1 WHERE id > 600")
	}
	wantMirrors(t, s, 0) // no query has read it meanwhile
	sameInColumns(t, c, "keyed")
	wantMirrors(t, s, 1)
}

// A start resumes the mirrors that are not ahead of the heap.
func TestMirrorsOutlastRestarts(t *testing.T) {
	start := func(dir string) *nodetest.Server {
		s := nodetest.StartOn(t, dir)
		s.ExemptFromReplay("chance")
		return s
	}
	s := start(t.TempDir())
	c, earlier := s.Connect(t), t.TempDir()
	views := largeViews(t, c)
	sameInColumns(t, c, views...)
	s.Stop(t)
	copyFolder(t, s.Data, earlier, "views", "circuits", "columnar/views")
	s = start(s.Data)
	wantMirrors(t, s, 3)
	nodetest.Exec(t, s.Connect(t), "UPDATE t SET v = 1 WHERE id < 90", "DELETE FROM t WHERE id < 30", "TABLE bag", "INSERT INTO t VALUES (1, 9, 9)", "TABLE bag")
	restart := func(mirrors int, behind ...string) {
		s.Stop(t)
		copyFolder(t, earlier, s.Data, behind...)
		s = start(s.Data)
		wantMirrors(t, s, mirrors)
		sameInColumns(t, s.Connect(t), views...)
	}
	restart(3, "circuits", "columnar/views")
	restart(0, "circuits", "views")
	s.Stop(t)
	segments, _ := filepath.Glob(filepath.Join(s.Data, "columnar", "views", "segments", "*.parquet"))
	for _, path := range segments {
		b, _ := os.ReadFile(path)
		b[len(b)/3] ^= 1
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s = start(s.Data)
	wantMirrors(t, s, 0) // the damaged ones are dropped, and made again
	sameInColumns(t, s.Connect(t), views...)
	wantMirrors(t, s, 3)
	s.Stop(t)
	for seed := range testenv.Repeats(2, 2, 4) {
		p := nodetest.StartProcess(t, s.Data)
		stop := write(p.Connect(t), seed)
		time.Sleep(30 * time.Millisecond)
		if seed%2 == 1 {
			stop()
			sameInColumns(t, p.Connect(t), views...)
		}
		p.Kill()
		stop()
	}
}

func copyFolder(t *testing.T, from, to string, names ...string) {
	for _, name := range names {
		if err := os.RemoveAll(filepath.Join(to, name)); err != nil {
			t.Fatal(err)
		}
		if err := os.CopyFS(filepath.Join(to, name), os.DirFS(filepath.Join(from, name))); err != nil {
			t.Fatal(err)
		}
	}
}

// Segments hold a tier's hidden states and all kinds of values, and lose the buckets that expire.
func TestMirrorsOfTiersAndTypes(t *testing.T) {
	now := clock.NewManual(time.Now())
	s := nodetest.StartWith(t, node.Config{Log: broker.Options{Clock: now}})
	c := s.Connect(t)
	const types = `SELECT v, ts, v / 7.0 AS a, v::numeric(30, 2) AS "A", md5(v::text)::uuid, ARRAY[v], to_jsonb(v),
		v * interval '1 h' AS span, nullif(v, 5)::real, 'high'::mood, v > 9 AS yes, NULL AS nothing, 'x'::char(3), 'x'::bytea FROM r`
	insert := "INSERT INTO r SELECT now() - i * interval '1 s', i FROM generate_series(1, %d) i"
	nodetest.Exec(t, c, "CREATE TABLE r (ts timestamptz, v int) WITH (append_only)", "CREATE TYPE mood AS ENUM ('low', 'high')", fmt.Sprintf(insert, 9000),
		"CREATE MATERIALIZED VIEW tier WITH (retention = '3 h') AS SELECT time_bucket('1 s', ts) AS ts, downsample(v, '1 s', 'mean') AS v FROM r GROUP BY 1",
		"CREATE TABLE other (n int)", "CREATE MATERIALIZED VIEW types AS "+types+" LEFT JOIN other ON n = v",
		// This view is append-only, so it needs no mirror. With to_jsonb it would be recomputed.
		"CREATE MATERIALIZED VIEW events AS "+strings.Replace(types, "to_jsonb(v)", "v::text::jsonb AS j", 1))
	sameInColumns(t, c, "tier", "types", "events")
	past := s.Log.End()
	for range 2 {
		if err := s.Mirrors.Flush(); err != nil {
			t.Fatal(err)
		}
		now.Advance(40 * time.Minute)
		nodetest.Exec(t, c, fmt.Sprintf(insert, 100))
		sameInColumns(t, c, "tier", "types")
		wantMirrors(t, s, 2)
	}
	answers(t, c, "SELECT count(*) < 6500 FROM tier", "t")
	answers(t, c, fmt.Sprintf("SET miracledb.as_of = '%s'; SELECT count(*) FROM types", past), "9000")
}

// A stalled view holds up only the scan that needs its next version. That scan still gets a mirror.
func TestFirstScanPassesAStalledMaintainer(t *testing.T) {
	s := nodetest.Start(t)
	writer := s.Connect(t)
	table(t, writer, 7000)
	condition, open := gate(t, 0)
	nodetest.Exec(t, writer, "CREATE MATERIALIZED VIEW slow AS SELECT id, k FROM t WHERE "+condition)
	reader := s.Connect(t)
	nodetest.Exec(t, reader, "SET statement_timeout = '20s'", "TABLE slow LIMIT 1", "SET miracledb.read = session")
	nodetest.Exec(t, writer, "INSERT INTO t VALUES (0, 1, 0)", "SELECT k FROM t WHERE id = 0", "SELECT pg_sleep(0.1)")
	own := background(writer, "SELECT sum(k) FROM slow")
	for range 2 {
		answers(t, reader, "SELECT sum(k) FROM slow", "10500")
	}
	open()
	if err := <-own; err != nil {
		t.Fatal(err)
	}
	wantMirrors(t, s, 1)
}

// Without a copy by column the analytical engine needs all rows in memory, which the number of rows alone does not bound.
func TestWideRowsGetNoImage(t *testing.T) {
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	const query = "SELECT count(*), sum(length(v)) FROM wide"
	nodetest.Exec(t, c, "CREATE TEMPORARY TABLE wide (id int PRIMARY KEY, v text)", "SET miracledb.route = analytic")
	for i, want := range []string{"Executor: analytical engine", "too large for an image"} {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO wide SELECT %d + i, repeat('x', 1000) FROM generate_series(1, 3000) i", 3000*i))
		if plan := nodetest.Text(t, c, "EXPLAIN ANALYZE "+query); !strings.Contains(plan, want) {
			t.Errorf("the plan lacks %q:\n%s", want, plan)
		}
	}
	answers(t, c, query, "6000|6000000")
}
