package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A replaced view has the rows of its new query, whatever shape the old one's had; what reads it does too, or it is not replaced.
func TestReplacedViews(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	const (
		keyed = "SELECT v, count(*) AS n FROM t GROUP BY v"
		bag   = "SELECT v, id::bigint AS n FROM t UNION ALL SELECT v, 0 FROM t"
	)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 1), (2, 1)",
		"CREATE MATERIALIZED VIEW m AS "+keyed, "CREATE VIEW named AS SELECT * FROM m",
		"CREATE VIEW plain AS SELECT id FROM t", "CREATE VIEW over AS SELECT * FROM plain", "CREATE MATERIALIZED VIEW follows AS SELECT * FROM over")
	check := func(query string) {
		t.Helper()
		nodetest.Exec(t, c, "SET miracledb.read = 'latest'")
		want := fixture.SortLines(nodetest.Text(t, c, query))
		for _, v := range []string{"m", "named"} {
			if got := fixture.SortLines(nodetest.Text(t, c, "SELECT * FROM "+v)); got != want {
				t.Errorf("%s has\n%s\nwant\n%s", v, got, want)
			}
		}
	}
	for _, query := range []string{bag, keyed, bag} {
		nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW m AS "+query)
		check(query)
		nodetest.Exec(t, c, "UPDATE t SET v = v + 1 WHERE id = 1")
		check(query)
	}
	for statement, says := range map[string]string{
		"CREATE OR REPLACE MATERIALIZED VIEW m AS SELECT v, n FROM named": "infinite recursion",
		"DROP MATERIALIZED VIEW m": "other objects depend on it",
		"CREATE OR REPLACE MATERIALIZED VIEW m AS SELECT v::text, 0::bigint AS n FROM t": "cannot change the type of column v",
	} {
		if _, err := c.Exec(t.Context(), statement); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, want %q", statement, err, says)
		}
	}
	nodetest.Exec(t, c, "CREATE OR REPLACE VIEW plain AS SELECT id + 1 AS id FROM t", "INSERT INTO t VALUES (3, 1)")
	c = fixture.RestartFromLog(t, p, dir).Connect(t)
	check(bag)
	nodetest.Expect(t, c, "TABLE follows ORDER BY 1", "2\n3\n4")
}

// The old query stops for memory, and again when it is replaced by itself. With more memory it would not stop, so the replay must stop it.
func TestReplayRepeatsTheStopsOfAFinalView(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Memory: 128 * limit.MiB})
	c := s.Connect(t)
	define := func(value string) {
		nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW f WITH (emit = 'on_window_close') AS "+
			"SELECT window_start, sum("+value+") AS x FROM tumble(e, ts, '1 min') GROUP BY 1")
	}
	insert := func(minute, n int, state string) {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO e VALUES ('2026-01-01 00:0%d:10', %d)", minute, n))
		_, _ = nodetest.TextErr(t.Context(), c, "TABLE f") // This waits for the step, and fails if the view has stopped.
		nodetest.Eventually(t, c, "SELECT state FROM miracledb_views", state)
	}
	const costly, rows, want = "length(md5(repeat('a', n)))", "SELECT string_agg(x::text, ',' ORDER BY window_start) FROM f", "32,-1,-9000000,-1,-1"
	nodetest.Exec(t, c, "CREATE TABLE e (ts timestamptz, n int) WITH (append_only, event_time = 'ts', watermark = '1 second')")
	define(costly)
	insert(0, 1, "live")
	insert(1, 1, "live")
	insert(2, 9_000_000, "stopped")
	insert(3, 1, "stopped")
	define(costly)
	insert(4, 1, "stopped")
	define("-n")
	insert(5, 1, "live")
	if got := nodetest.Text(t, c, rows); got != want {
		t.Fatalf("the original has %s, want %s", got, want)
	}
	s.Stop(t)
	for _, store := range datadir.StoreFolders {
		if err := os.RemoveAll(filepath.Join(s.Data, store)); err != nil {
			t.Fatal(err)
		}
	}
	c = nodetest.StartWith(t, node.Config{Data: s.Data, Memory: limit.GiB}).Connect(t)
	if got := nodetest.Text(t, c, rows); got != want {
		t.Errorf("the replay gives %s, want %s", got, want)
	}
}

// With less memory the old query stops, and the new one would get events that it never had.
func TestAViewFailsIfOnlyTheReplayHasStoppedIt(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Memory: limit.GiB})
	define := func(value string) string {
		return "CREATE OR REPLACE MATERIALIZED VIEW f WITH (emit = 'on_window_close') AS SELECT window_start, sum(" + value + ") AS x FROM tumble(e, ts, '1 min') GROUP BY 1"
	}
	insert := func(minute, n int) string {
		return fmt.Sprintf("INSERT INTO e VALUES ('2026-01-01 00:0%d:10', %d)", minute, n)
	}
	const rows, want = "SELECT string_agg(x::text, ',' ORDER BY window_start) FROM f", "32,32,32,-1"
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (ts timestamptz, n int) WITH (append_only, event_time = 'ts', watermark = '1 second')", define("length(md5(repeat('a', n)))"),
		insert(0, 1), insert(1, 1), insert(2, 9_000_000), insert(3, 1), "TABLE f", define("-n"), insert(4, 1))
	nodetest.Expect(t, c, rows, want)
	replay := func(memory limit.Bytes, want string) {
		s.Stop(t)
		for _, store := range datadir.StoreFolders {
			fixture.MustSucceed(t, os.RemoveAll(filepath.Join(s.Data, store)))
		}
		s = nodetest.StartWith(t, node.Config{Data: s.Data, Memory: memory})
		fixture.WantOutcomes(t, s.Connect(t), rows, want)
	}
	replay(128*limit.MiB, "55000")
	replay(limit.GiB, want)
}
