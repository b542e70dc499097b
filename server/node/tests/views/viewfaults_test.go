package views_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// faultOf returns all texts of the 55000 with which a query fails.
func faultOf(t *testing.T, c *pgx.Conn, query string) string {
	t.Helper()
	_, err := nodetest.TextErr(t.Context(), c, query)
	var e *pgconn.PgError
	if !errors.As(err, &e) || e.Code != "55000" {
		t.Fatalf("%s: %v, want 55000", query, err)
	}
	return e.Message + " " + e.Detail + " " + e.Hint
}

func wantFault(t *testing.T, c *pgx.Conn, query, part string) {
	t.Helper()
	if got := faultOf(t, c, query); !strings.Contains(got, part) {
		t.Fatalf("%s: %q, want %q in it", query, got, part)
	}
}

func wantPage(t *testing.T, s *nodetest.Server, path, part string) {
	t.Helper()
	answer, err := http.Get("http://" + s.HTTP + path)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if page, _ := io.ReadAll(answer.Body); !strings.Contains(string(page), part) {
		t.Errorf("%s lacks %s", path, part)
	}
}

func TestFaultsReachEveryReader(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text)", "INSERT INTO t SELECT i, '1' FROM generate_series(1, 6000) i", "CREATE TABLE copy (n int)",
		"CREATE MATERIALIZED VIEW m AS SELECT id, v::int n FROM t", "CREATE VIEW plain AS TABLE m", "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM plain",
		"CREATE MATERIALIZED VIEW parity AS SELECT id > 0 AS k, sum(n) FROM m GROUP BY 1", "CREATE PUBLICATION totals FOR TABLE parity WITH (topic = 'parity_changes')")
	fixture.WantRows(t, c, "SELECT sum(n) FROM m", "6000") // makes the mirror
	good := s.Log.End()
	nodetest.Exec(t, c, "UPDATE t SET v = 'heavy' WHERE id = 7", "REFRESH MATERIALIZED VIEW m")
	bad := s.Log.End()
	const cause = `"heavy", in row (id)=(7) of "t"`
	for _, query := range []string{"SELECT sum(n) FROM m", "SELECT * FROM m WHERE id = 1", "TABLE plain", "TABLE total", "TABLE parity", "SELECT verify_view('m')",
		"INSERT INTO copy SELECT n FROM m", "SELECT * FROM changes('total', follow => false)"} {
		wantFault(t, c, query, cause)
	}
	nodetest.Exec(t, c, "BEGIN ISOLATION LEVEL REPEATABLE READ")
	wantFault(t, c, "TABLE total", cause)
	nodetest.Exec(t, c, "ROLLBACK", fmt.Sprintf("SET miracledb.as_of = '%v'", good))
	fixture.WantRows(t, c, "TABLE total", "6000")
	nodetest.Exec(t, c, "RESET miracledb.as_of")
	fixture.WantRows(t, c, "SELECT name, state, faults FROM miracledb_views ORDER BY 1", "m|failing|1\nparity|failing|0\ntotal|failing|0")
	wantPage(t, s, "/v1/health", `view \"total\" has an error`)
	wantPage(t, s, "/metrics", `miracledb_view_faults{database="miracledb",relation="public.m"} 1`)
	wantPage(t, s, "/metrics", `miracledb_view_failing{database="miracledb",relation="public.total"} 1`)

	for _, change := range []string{"UPDATE t SET v = '2' WHERE id = 8", "UPDATE t SET v = '11' WHERE id = 7", "DELETE FROM t WHERE id = 9"} {
		nodetest.Exec(t, c, change, "REFRESH MATERIALIZED VIEW m")
	}
	fixture.WantRows(t, c, "SELECT sum(n) FROM m", "6010")
	// No sum of the time in between, which lacked a row, is anybody's to see.
	fixture.WantRows(t, c, fmt.Sprintf("SELECT _op, sum FROM changes('total', since => '%v', follow => false)", good),
		"delete|6000\ninsert|6011\ndelete|6011\ninsert|6010")
	nodetest.Exec(t, c, fmt.Sprintf("SET miracledb.as_of = '%v'", bad))
	wantFault(t, c, "TABLE total", cause)
	nodetest.Exec(t, c, "RESET miracledb.as_of")
	nodetest.Eventually(t, c, "SELECT DISTINCT substring(_value FROM '(?:5999|6010)') FROM parity_changes WHERE _value ~ '5999|6010'", "6010")
}

func TestFaultsShowRowsToTheirReadersOnly(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text); CREATE TABLE hidden (LIKE t INCLUDING ALL); CREATE TABLE o (id int PRIMARY KEY, v text)",
		"CREATE VIEW shown AS TABLE hidden; ALTER TABLE hidden ENABLE ROW LEVEL SECURITY; CREATE POLICY few ON hidden USING (id < 5)",
		"CREATE MATERIALIZED VIEW alone AS SELECT sum(v::int) FROM t; CREATE MATERIALIZED VIEW secured AS SELECT sum(v::int) FROM shown",
		"CREATE MATERIALIZED VIEW joined AS SELECT sum((t.v || o.v)::int) FROM t JOIN o USING (id)",
		"CREATE MATERIALIZED VIEW whole AS WITH RECURSIVE r(n) AS (SELECT v::int FROM o UNION SELECT n FROM r) TABLE r",
		"CREATE USER viewer PASSWORD 'secret'; CREATE USER partial PASSWORD 'secret'; CREATE USER reader PASSWORD 'secret'",
		"GRANT SELECT ON alone, secured, joined, whole, shown TO viewer, partial, reader; GRANT SELECT ON t, hidden TO partial, reader",
		"GRANT SELECT (id) ON o TO partial; GRANT SELECT ON o TO reader; ALTER USER reader BYPASSRLS",
		"INSERT INTO t VALUES (4711, 'classified'); INSERT INTO hidden TABLE t; INSERT INTO o TABLE t", "REFRESH MATERIALIZED VIEW alone")
	for user, sees := range map[string]string{"viewer": "", "partial": "alone", "reader": "alone secured joined whole"} {
		c := fixture.ConnectAs(t, s, user)
		for _, view := range []string{"alone", "secured", "joined", "whole"} {
			for _, text := range []string{faultOf(t, c, "TABLE "+view), faultOf(t, c, "SELECT * FROM changes('"+view+"', follow => false)"),
				nodetest.Text(t, c, "SELECT error FROM miracledb_views WHERE name = '"+view+"'"),
				nodetest.Text(t, c, "SELECT error, key FROM miracledb_view_faults WHERE name = '"+view+"'")} {
				shown := strings.Contains(text, "classified") || strings.Contains(text, "4711")
				if shown != strings.Contains(sees, view) || !strings.Contains(text, "invalid input syntax") {
					t.Errorf("%s is told of %s: %s", user, view, text)
				}
			}
		}
	}
}

// Views, their faults and their indexes agree with the tables after every change, across kills, replacements and changes of indexes.
func TestFaultsAndIndexesFollowRandomChanges(t *testing.T) {
	t.Parallel()
	p := nodetest.StartProcess(t, t.TempDir())
	c := p.Connect(t)
	views := map[string]string{
		"keyed":   "SELECT id, k, 12 / v q FROM t",
		"keyless": "SELECT k, v q FROM t",
		"grouped": "SELECT k, 12 / sum(v) q FROM t GROUP BY k",
		"stacked": "SELECT k, max(q) q FROM keyed GROUP BY k",
		"whole":   "WITH RECURSIVE r(k, q) AS (SELECT k, 12 / v FROM t WHERE k = 1 UNION SELECT k, q FROM r) TABLE r",
	}
	order := []string{"keyed", "keyless", "grouped", "stacked", "whole"}
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int, v int); CREATE INDEX by_k ON t (k)",
		"CREATE MATERIALIZED VIEW aside WITH (on_fault = 'skip') AS SELECT id, 12 / v q FROM t",
		"CREATE MATERIALIZED VIEW single AS SELECT k, v FROM t; CREATE UNIQUE INDEX ON single (k) WHERE v = 2")
	for _, name := range order {
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+name+" AS "+views[name], fmt.Sprintf("CREATE INDEX %s_q ON %[1]s (q); CREATE INDEX ON %[1]s ((k + 1), q) WHERE q > 1", name))
	}
	rng, failures := rand.New(rand.NewPCG(3, 4)), 0
	for round := range 60 {
		id, name := rng.IntN(6), order[rng.IntN(len(order))]
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t VALUES (%d, %d, %d) ON CONFLICT (id) DO UPDATE SET k = excluded.k, v = excluded.v; DELETE FROM t WHERE id = %d",
			id, rng.IntN(3), rng.IntN(5)-1, rng.IntN(12)))
		switch {
		case round%20 == 9:
			p = p.Restart(t).Await(t)
			c = p.Connect(t)
		case round == 33:
			nodetest.Exec(t, c, "DROP INDEX by_k")
		case round%7 == 0:
			nodetest.Exec(t, c, fmt.Sprintf("DROP INDEX %s_q; CREATE INDEX %[1]s_q ON %[1]s (q, k)", name), fmt.Sprintf("DROP INDEX %s_q", name), fmt.Sprintf("CREATE INDEX %s_q ON %[1]s (q)", name),
				fmt.Sprintf("CREATE OR REPLACE MATERIALIZED VIEW aside WITH (on_fault = 'skip') AS SELECT id, 12 / v q FROM t WHERE id < %d", 100+round))
		}
		nodetest.Exec(t, c, "SET miracledb.read = latest")
		wantSame(t, c, "SELECT key FROM miracledb_view_faults WHERE name = 'aside'", "SELECT '(id)=(' || id || ')' FROM t WHERE v = 0")
		for _, name := range order {
			query := strings.Replace(views[name], "FROM keyed", "FROM ("+views["keyed"]+") keyed", 1)
			if _, err := nodetest.TextErr(t.Context(), c, query); err != nil {
				wantFault(t, c, "TABLE "+name, "division by zero")
				failures++
				continue
			}
			for _, where := range []string{"true", "q > -99", "q = 12", "k + 1 = 2 AND q > 1"} {
				wantSame(t, c, "SELECT * FROM "+name+" WHERE "+where, "SELECT * FROM ("+query+") x WHERE "+where)
			}
		}
		wantSame(t, c, "TABLE aside", "SELECT id, 12 / v FROM t WHERE v <> 0")
		if nodetest.Text(t, c, "SELECT count(*) > count(DISTINCT k) FROM t WHERE v = 2") == "t" {
			wantFault(t, c, "TABLE single", "duplicate key")
		} else {
			wantSame(t, c, "SELECT * FROM single WHERE v = 2", "SELECT k, v FROM t WHERE v = 2")
		}
	}
	if failures < 20 || failures > 220 {
		t.Errorf("%d of 300 reads failed, so the test compares little", failures)
	}
}

func TestTierSetsAnEventAside(t *testing.T) {
	t.Parallel()
	dir, now, repo := t.TempDir(), clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, dir, now)
	nodetest.Exec(t, c, expiringStream, "CREATE MATERIALIZED VIEW tier AS SELECT time_bucket('1 h', ts) ts, sum(100 / v) n FROM s GROUP BY 1", "INSERT INTO s (v) VALUES (4)")
	now.Advance(48 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	nodetest.Exec(t, c, "INSERT INTO s (v) VALUES (0), (0), (5)")
	wantFault(t, c, "TABLE tier", "division by zero")
	s.Stop(t)
	s, c = fixture.StartAt(t, dir, now)
	wantFault(t, c, "TABLE tier", "division by zero")
	nodetest.Exec(t, c, "ALTER MATERIALIZED VIEW tier SET (on_fault = 'skip')", "INSERT INTO s (v) VALUES (10), (0)")
	fixture.WantRows(t, c, "SELECT n, (SELECT faults FROM miracledb_views), (SELECT sqlstate || ' ' || rows FROM miracledb_view_faults) FROM tier", "55|3|22012 3")
	wantPage(t, s, "/v1/health", "has set failing rows aside")
	nodetest.Exec(t, c, "ALTER MATERIALIZED VIEW tier RESET (on_fault)")
	wantFault(t, c, "TABLE tier", "3 faults")
	fixture.BackUp(t, s, repo)
	_, c = fixture.StartAt(t, fixture.MustRestore(t, repo, time.Time{}), now)
	wantFault(t, c, "TABLE tier", "3 faults")
}

// A row that an earlier release could compute fails only when it is retracted. Removing its fault leaves the same state.
func TestViewIsComputedAgainWhenAnUnknownFaultIsRetracted(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "CREATE MATERIALIZED VIEW m AS SELECT id, 12 / v FROM t",
		"INSERT INTO t VALUES (1, 0), (2, 3)", "REFRESH MATERIALIZED VIEW m")
	view, _ := s.Catalog.Current().Lookup("public", "m")
	it := s.Views.Scan(version.FaultsOf(view.ID), nil, nil, false)
	if !it.Next() {
		t.Fatal("the view has no fault")
	}
	key := bytes.Clone(it.Key())
	if err := errors.Join(it.Close(), s.Views.Stage(version.FaultsOf(view.ID), s.Log.End(), []heap.Edit{{Key: key, Weight: -1}})); err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, c, "DELETE FROM t WHERE id = 1")
	nodetest.Eventually(t, c, "SELECT state, faults, backfill_rows FROM miracledb_views", "live|0|1")
	fixture.WantRows(t, c, "TABLE m", "2|4")
}
