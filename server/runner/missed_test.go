package runner_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// groupsWithHistory are views whose stored groups cannot be computed again. %s stands for a condition.
var groupsWithHistory = map[string]string{
	"lookup":         "SELECT p.kind, count(*) AS n, sum(p.price) AS total, max(e.id) AS last FROM e JOIN lookup(prices) p ON p.id = e.item WHERE %s GROUP BY 1",
	"one group":      "SELECT count(*) AS n, sum(p.price) AS total FROM e LEFT JOIN lookup(prices) p ON p.id = e.item WHERE %s",
	"tier":           "SELECT e.at::date AS day, e.item, count(*) AS n, min(e.id) AS first FROM e WHERE %s GROUP BY 1, 2",
	"tier of a view": "SELECT e.at::date AS day, count(*) AS n FROM passed e WHERE %s GROUP BY 1",
	"two streams":    "SELECT e.at::date AS day, count(*) AS n FROM (TABLE e UNION ALL TABLE f) e WHERE %s GROUP BY 1",
}

// addEvents inserts the events with some ids into both streams. They fall on a day of which some events have expired, and on later days.
func addEvents(t *testing.T, c *pgx.Conn, from, to int) {
	t.Helper()
	for _, stream := range []string{"f", "e"} {
		nodetest.Exec(t, c, fmt.Sprintf(
			"INSERT INTO %s SELECT i, nullif(i %% 7, 0), '2024-01-01'::timestamptz + least(i / 20, i %% 3) * interval '1 day' FROM generate_series(%d, %d) i", stream, from, to))
	}
}

// createTwins creates the views v and twin from one query, and v with a further condition. The first ten events have then expired, and the
// prices have changed since they were looked up.
func createTwins(t *testing.T, c *pgx.Conn, query, condition string) {
	t.Helper()
	nodetest.Exec(t, c, "CREATE TABLE e (id int, item int, at timestamptz) WITH (append_only)", "CREATE TABLE f (LIKE e) WITH (append_only)",
		"CREATE MATERIALIZED VIEW passed AS TABLE e",
		"CREATE TABLE prices (id int PRIMARY KEY, kind int, price int)", "INSERT INTO prices SELECT i, nullif(i % 3, 0), i FROM generate_series(1, 5) i",
		"CREATE MATERIALIZED VIEW v AS "+fmt.Sprintf(query, condition), "CREATE MATERIALIZED VIEW twin AS "+fmt.Sprintf(query, "true"),
		"CREATE MATERIALIZED VIEW above AS SELECT sum(n) FROM v")
	addEvents(t, c, 1, 10)
	const retain = "ALTER TABLE e SET (retention = '%s'); ALTER TABLE f SET (retention = '%[1]s'); ALTER MATERIALIZED VIEW passed SET (retention = '%[1]s')"
	nodetest.Exec(t, c, fmt.Sprintf(retain, "1 ms"))
	nodetest.Eventually(t, c, "SELECT count(*) FROM (TABLE e UNION ALL TABLE f UNION ALL TABLE passed) u", "0")
	nodetest.Exec(t, c, fmt.Sprintf(retain, "1 day"), "UPDATE prices SET price = price + 100")
	addEvents(t, c, 11, 30)
}

const twinsDiffer = "(TABLE v EXCEPT ALL TABLE twin) UNION ALL (TABLE twin EXCEPT ALL TABLE v)"

func wantTwins(t *testing.T, c *pgx.Conn) {
	t.Helper()
	nodetest.Eventually(t, c, "SELECT state FROM miracledb_views WHERE name = 'v'", "live")
	answers(t, c, twinsDiffer, "")
	answers(t, c, "TABLE above", nodetest.Text(t, c, "SELECT sum(n) FROM twin"))
}

// The view stops amid an append that it takes in several parts, and misses further appends.
func TestStoppedGroupsTakeTheEventsThatTheyMissed(t *testing.T) {
	for name, query := range groupsWithHistory {
		for _, remedy := range []string{"restart", "same query", "other query"} {
			t.Run(name+"/"+remedy, func(t *testing.T) {
				t.Parallel()
				config := node.Config{Data: t.TempDir(), Spill: node.Spill{Tick: 20}}
				s := nodetest.StartWith(t, config)
				c, trigger := latest(t, s), filepath.Join(t.TempDir(), "panic")
				condition := fmt.Sprintf("zk_verify('%s', e.id = 100)", trigger)
				createTwins(t, c, query, condition)
				fixture.MustSucceed(t, os.WriteFile(trigger, nil, 0o600))
				addEvents(t, c, 31, 120)
				nodetest.Eventually(t, c, "SELECT state FROM miracledb_views WHERE name = 'v'", "stopped")
				addEvents(t, c, 121, 150)
				fixture.MustSucceed(t, os.Remove(trigger))
				switch remedy {
				case "restart":
					s.Stop(t)
					c = latest(t, nodetest.StartWith(t, config))
				case "same query":
					nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v AS "+fmt.Sprintf(query, condition))
				case "other query":
					nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v AS "+fmt.Sprintf(query, "e.id > 0"))
				}
				wantTwins(t, c)
				addEvents(t, c, 151, 160)
				wantTwins(t, c)
			})
		}
	}
}

// A replacement that adds a column gives the view another id, under which the groups must know where they had stopped.
func TestStoppedGroupsGainAColumn(t *testing.T) {
	query := groupsWithHistory["tier"]
	c, trigger := latest(t, nodetest.Start(t)), filepath.Join(t.TempDir(), "panic")
	createTwins(t, c, query, fmt.Sprintf("zk_verify('%s', e.id = 40)", trigger))
	fixture.MustSucceed(t, os.WriteFile(trigger, nil, 0o600))
	addEvents(t, c, 31, 60)
	nodetest.Eventually(t, c, "SELECT state FROM miracledb_views WHERE name = 'v'", "stopped")
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v AS "+strings.Replace(fmt.Sprintf(query, "true"), " FROM", ", max(e.id) FROM", 1))
	answers(t, c, "SELECT day, item, n, first FROM v ORDER BY 1, 2", nodetest.Text(t, c, "TABLE twin ORDER BY 1, 2"))
}

// The view needs no help after it has met a damaged file of its state, and counts the events with which it met that file.
func TestGroupsOutliveDamagedState(t *testing.T) {
	for _, name := range []string{"lookup", "tier"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := node.Config{Data: t.TempDir(), Spill: node.Spill{State: true}}
			s := nodetest.StartWith(t, config)
			c := latest(t, s)
			createTwins(t, c, groupsWithHistory[name], "true")
			id := nodetest.Text(t, c, "SELECT 'v'::regclass::oid FROM v LIMIT 1")
			s.Stop(t)
			paths, _ := filepath.Glob(filepath.Join(s.Data, "circuits", "*", id+"*.store", "*.sst"))
			if len(paths) == 0 {
				t.Fatal("the checkpoint has no state on disk")
			}
			for _, path := range paths {
				b, err := os.ReadFile(path)
				fixture.MustSucceed(t, err)
				b[4] ^= 1
				fixture.MustSucceed(t, os.WriteFile(path, b, 0o600))
			}
			s = nodetest.StartWith(t, config)
			c = latest(t, s)
			addEvents(t, c, 31, 60)
			_, _ = nodetest.TextErr(t.Context(), c, "TABLE v") // This waits for the step that meets the damage, after which reads fail for a moment.
			wantTwins(t, c)
			if _, health := fixture.Ask(s.HTTP, "GET", "/v1/health", ""); !strings.Contains(health, "is damaged") {
				t.Errorf("no alarm in %s", health)
			}
		})
	}
}

func TestCoarserTiersTakeTheEventsThatATierHasMissed(t *testing.T) {
	query := groupsWithHistory["tier"]
	c, trigger := latest(t, nodetest.Start(t)), filepath.Join(t.TempDir(), "panic")
	createTwins(t, c, query, fmt.Sprintf("zk_verify('%s', e.id = 40)", trigger))
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW months AS SELECT date_trunc('month', day::timestamp) AS month, sum(n) AS n FROM v GROUP BY 1",
		"CREATE MATERIALIZED VIEW years AS SELECT date_trunc('year', month), sum(n) FROM months GROUP BY 1")
	fixture.MustSucceed(t, os.WriteFile(trigger, nil, 0o600))
	addEvents(t, c, 31, 60)
	nodetest.Eventually(t, c, "SELECT state FROM miracledb_views WHERE name = 'v'", "stopped")
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v AS "+fmt.Sprintf(query, "true"))
	answers(t, c, "SELECT sum FROM years", "60")
}

// The rows of grouping sets cannot be continued, and lookup cannot be repeated.
func TestReplacementWarnsIfTheViewStaysStopped(t *testing.T) {
	const view = "MATERIALIZED VIEW v AS SELECT k, count(*) FROM e JOIN lookup(p) USING (k) GROUP BY ROLLUP (k)"
	s := nodetest.Start(t)
	nodetest.Exec(t, latest(t, s), "CREATE TABLE p (k int PRIMARY KEY)", "INSERT INTO p VALUES (1)", "CREATE TABLE e (k int) WITH (append_only)",
		"CREATE "+view, "INSERT INTO e VALUES (1)", "TABLE v")
	s.Stop(t)
	s = nodetest.StartOn(t, fixture.CopyWithout(t, s.Data, "circuits/*/*.circuit"))
	config, err := pgx.ParseConfig(s.DSN())
	fixture.MustSucceed(t, err)
	var warnings string
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { warnings += n.Message }
	c, err := pgx.ConnectConfig(t.Context(), config)
	fixture.MustSucceed(t, err)
	defer func() { _ = c.Close(t.Context()) }()
	nodetest.Exec(t, c, "CREATE OR REPLACE "+view)
	if !strings.Contains(warnings, `"v" is stopped`) {
		t.Errorf("the warnings are %q", warnings)
	}
	answers(t, c, "SELECT state, error LIKE '%read by lookup%' FROM miracledb_views", "stopped|t")
	nodetest.Exec(t, c, "CREATE OR REPLACE "+strings.Replace(view, " AS ", " WITH (discard_expired) AS ", 1))
	answers(t, c, "TABLE v ORDER BY 1", "1|1\n|1")
}
