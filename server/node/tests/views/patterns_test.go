package views_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestPatternsRespectPrivileges(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	admin := s.Connect(t)
	const runs = "SELECT * FROM t MATCH_RECOGNIZE (ORDER BY id MEASURES string_agg(note, '') AS notes PATTERN (A+) DEFINE A AS %s)"
	nodetest.Exec(t, admin, "CREATE USER ann PASSWORD 'secret'; CREATE USER bob PASSWORD 'secret'",
		"CREATE TABLE t (id int PRIMARY KEY, owner text, note text, salary int)",
		"INSERT INTO t VALUES (1, 'ann', 'a', 1), (2, 'eve', 'hidden', 1), (3, 'ann', 'b', 1)",
		"GRANT SELECT (id, note) ON t TO ann", "ALTER TABLE t ENABLE ROW LEVEL SECURITY", "CREATE POLICY own ON t USING (owner = current_user)")
	ann := fixture.ConnectAs(t, s, "ann")
	fixture.WantRows(t, ann, fmt.Sprintf(runs, "1 / (id - 2) <> 0"), "ab") // the hidden row neither ends the run nor fails
	fixture.WantRows(t, ann, "SELECT id FROM t MATCH_RECOGNIZE (ORDER BY id ALL ROWS PER MATCH PATTERN (A)) ORDER BY 1", "1\n3")
	for _, query := range []string{fmt.Sprintf(runs, "PREV(A.salary) > 0"), fmt.Sprintf(runs, "A IS NOT NULL"), fmt.Sprintf(runs, "sum(salary) > 0"),
		"SELECT * FROM t MATCH_RECOGNIZE (ORDER BY id ALL ROWS PER MATCH PATTERN (A))",
		"SELECT n FROM t MATCH_RECOGNIZE (PARTITION BY salary ORDER BY id MEASURES count(*) AS n PATTERN (A))"} {
		nodetest.Refused(t, ann, query, "42501")
	}
	nodetest.Refused(t, fixture.ConnectAs(t, s, "bob"), fmt.Sprintf(runs, "true"), "42501")
}

func TestRunawayPatternStopsOnlyItsView(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t",
		"CREATE MATERIALIZED VIEW runaway AS SELECT * FROM t MATCH_RECOGNIZE (ORDER BY id MEASURES id AS last PATTERN ((A | B)+ C) DEFINE C AS id < A.id)",
		"INSERT INTO t SELECT generate_series(1, 60)")
	fixture.WantRows(t, c, "TABLE total", "60")
	nodetest.Refused(t, c, "TABLE runaway", "55000")
	if got := nodetest.Text(t, c, "SELECT state, error FROM miracledb_views WHERE name = 'runaway'"); !strings.HasPrefix(got, "stopped|") || !strings.Contains(got, "backtracks too much") {
		t.Errorf("the view is %s", got)
	}
}

// A final view has the matches that the query finds among the rows that were not late. It emits each once, also across a crash.
func TestFinalMatches(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (id int, k int, ts timestamptz, v int, mark timestamptz)"+watermarked,
		"CREATE VIEW mark AS SELECT coalesce(max(ts) - interval '5 s', '-infinity') FROM s", "CREATE VIEW timely AS SELECT * FROM s WHERE ts >= mark")
	queries := []string{
		"SELECT * FROM %s MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES A.id AS a, LAST(ts) AS at, sum(v) AS total PATTERN (A B+) WITHIN '4 s' DEFINE B AS v > PREV(v))",
		"SELECT id, n, label FROM %s MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts, id MEASURES MATCH_NUMBER() AS n, CLASSIFIER() AS label ALL ROWS PER MATCH WITH UNMATCHED ROWS " +
			"AFTER MATCH SKIP TO NEXT ROW PATTERN ((^ | A) B*? C) WITHIN '3 s' DEFINE A AS v > PREV(v, 2), C AS v < FIRST(v))",
		"SELECT time_bucket('6 s', at), count(*) FROM %s MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES A.ts AS at PATTERN (A B*) WITHIN '5 s' DEFINE B AS v >= A.v) GROUP BY 1",
	}
	for i, q := range queries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d WITH (emit = 'on_window_close') AS "+q, i, "s"))
	}
	rng, emitted := rand.New(rand.NewPCG(1, 2)), make([][]string, len(queries))
	for step := range 24 {
		var rows []string
		for i := range 8 {
			rows = append(rows, fmt.Sprintf("(%d, %d, %d, %d)", 8*step+i, rng.IntN(3), 2*step+rng.IntN(10), rng.IntN(5)))
		}
		nodetest.Exec(t, c, "INSERT INTO s SELECT id, nullif(k, 0), '2026-01-01'::timestamptz + second * interval '1 s', v, (TABLE mark) FROM (VALUES "+
			strings.Join(rows, ", ")+") x (id, k, second, v)")
		if step == 12 {
			p.Kill()
			p = nodetest.StartProcess(t, dir)
			c = p.Connect(t)
		}
		for i := range queries {
			now := strings.Split(nodetest.Text(t, c, fmt.Sprintf("TABLE v%d", i)), "\n")
			if gone := slices.IndexFunc(emitted[i], func(r string) bool { return r != "" && !slices.Contains(now, r) }); gone >= 0 {
				t.Fatalf("v%d has retracted %s", i, emitted[i][gone])
			}
			emitted[i] = now
		}
	}
	nodetest.Exec(t, c, "INSERT INTO s VALUES (-1, -1, '2026-01-01 01:00')") // it moves the watermark, and is not among the timely rows
	for i, q := range queries {
		if wantSame(t, c, fmt.Sprintf("TABLE v%d", i), fmt.Sprintf(q, "timely")); len(emitted[i]) < 4 {
			t.Errorf("v%d had only %q before the end", i, emitted[i])
		}
	}
	nodetest.Eventually(t, c, "SELECT state_entries, warning, late_rows > 0 FROM miracledb_views WHERE name = 'v0'", "1||t")
}

func TestPatternsThatNoWatermarkBounds(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz, v int)"+watermarked)
	const final, view = "WITH (emit = 'on_window_close')", "CREATE MATERIALIZED VIEW v %s AS SELECT * FROM s MATCH_RECOGNIZE (ORDER BY %s MEASURES v AS v PATTERN %s)"
	for statement, want := range map[string]string{
		fmt.Sprintf(view, "", "ts", "(A B) WITHIN '1 s'"):   "MATCH_RECOGNIZE keeps rows",
		fmt.Sprintf(view, final, "ts", "(A+ B)"):            "add WITHIN",
		fmt.Sprintf(view, final, "ts", "(A B)"):             "State: bounded",
		fmt.Sprintf(view, final, "ts", "(A+) WITHIN '1 s'"): "State: bounded",
	} {
		if got := nodetest.Text(t, c, "EXPLAIN "+statement); !strings.Contains(got, want) {
			t.Errorf("%s: no %q in\n%s", statement, want, got)
		}
	}
	wantStates(t, c, map[string]string{fmt.Sprintf(view, final, "v", "(A)"): "22023", fmt.Sprintf(view, final, "ts DESC", "(A)"): "22023", fmt.Sprintf(view, final, "ts", "(A $)"): "22023"})
}
