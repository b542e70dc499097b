package views_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestEachViewShowsItsOwnTime(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (id int) WITH (append_only)", "CREATE MATERIALIZED VIEW cheap AS SELECT count(*) FROM s",
		"CREATE MATERIALIZED VIEW costly AS SELECT id, rank() OVER (ORDER BY id) FROM s WHERE md5(repeat('x', 200000 + id)) <> ''",
		"INSERT INTO s SELECT generate_series(1, 200)", "TABLE costly")
	nodetest.Eventually(t, c, "SELECT a.cpu_time > 5 * b.cpu_time, b.cpu_time > '0' FROM miracledb_views a, miracledb_views b WHERE (a.name, b.name) = ('costly', 'cheap')", "t|t")
	nodetest.Until(t, "a step of the costly view in the last ten seconds", func() bool {
		nodetest.Exec(t, c, "INSERT INTO s SELECT generate_series(1, 50)", "TABLE costly")
		return nodetest.Text(t, c, "SELECT name, cpu_load > 0 FROM miracledb_views WHERE own_lag > '0' ORDER BY own_lag DESC LIMIT 1") == "costly|t"
	})
	for text, want := range map[string]string{
		nodetest.Text(t, c, "EXPLAIN TABLE costly"):           `filter .*\[own lag: [\d.]+ ms, CPU: [1-9]\d+\.\d+ ms\]`,
		fixture.MustAsk(t, s.HTTP, "GET", "/metrics", ""):     `(?s)view_cpu_seconds_total\{[^}]*costly"\} \d.*operator_cpu_seconds_total\{[^}]*operator="1"[^}]*costly"\} \d`,
		fixture.MustAsk(t, s.HTTP, "GET", "/v1/pipeline", ""): `"name":"costly"[^}]*"cpu_ms":[1-9][^}]*"unbounded":\["`,
	} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("no %s in\n%.3000s", want, text)
		}
	}
}

// The server's clock jumps during a step, which thus takes longer than the period over which the load is averaged.
func TestALongStepCountsAsLoad(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, "CREATE TABLE t (n int)", "CREATE MATERIALIZED VIEW slow AS SELECT count(*) FROM t, generate_series(1, n) g WHERE md5(g::text) LIKE '00%'")
	nodetest.Exec(t, c, "INSERT INTO t SELECT 200000 + g FROM generate_series(1, 20) g")
	watcher := s.Connect(t)
	nodetest.Eventually(t, watcher, "SELECT cpu_time > '20 ms' FROM miracledb_views", "t")
	now.Advance(time.Minute)
	nodetest.Expect(t, watcher, "SELECT cpu_load > 0, own_lag >= '1 min' FROM miracledb_views", "t|t")
	nodetest.Exec(t, c, "TABLE slow")
	nodetest.Expect(t, watcher, "SELECT cpu_load > 0, own_lag > '10 s' FROM miracledb_views", "t|t")
	now.Advance(time.Minute)
	nodetest.Eventually(t, watcher, "SELECT cpu_load, own_lag FROM miracledb_views", "0|00:00:00")
}

func TestNewViewReportsUnboundedState(t *testing.T) {
	t.Parallel()
	config, err := pgx.ParseConfig(nodetest.Start(t).DSN())
	fixture.MustSucceed(t, err)
	var warnings []string
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { warnings = append(warnings, n.Severity+" "+n.Message) }
	c, err := pgx.ConnectConfig(t.Context(), config)
	fixture.MustSucceed(t, err)
	defer c.Close(t.Context())
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz)"+watermarked)
	const minutes = " AS SELECT window_end, count(*) FROM tumble(s, ts, '1 min') GROUP BY 1"
	for view, unbounded := range map[string]bool{"a": true, "b WITH (emit = 'on_window_close')": false, "c WITH (retention = '1 day')": false} {
		text, verdict := nodetest.Text(t, c, "EXPLAIN CREATE MATERIALIZED VIEW "+view+minutes), "State: bounded"
		if unbounded {
			verdict = "State: unbounded"
		}
		if !strings.Contains(text, "aggregate by") || !strings.Contains(text, verdict) || strings.Contains(text, "Warning: all windows") != unbounded {
			t.Errorf("view %s:\n%s", view, text)
		}
		warnings = nil
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+view+minutes, "CREATE MATERIALIZED VIEW IF NOT EXISTS "+view+minutes)
		if n := strings.Count(strings.Join(warnings, "\n"), `WARNING the state of materialized view "a" grows without bound: all windows`); n > 1 || (n == 1) != unbounded {
			t.Errorf("view %s: %q", view, warnings)
		}
	}
	nodetest.Refused(t, c, "EXPLAIN CREATE MATERIALIZED VIEW d WITH (emit = 'on_window_close') AS SELECT count(*) FROM s", "22023")
}
