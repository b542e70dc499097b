package runner_test

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql/expr"
)

// TestMain adds zk_verify(path, wait), under the name of a feature that is not linked in. In a circuit it waits while the file exists, or panics
// if the path is "panic" or an existing file of that name.
func TestMain(m *testing.M) {
	expr.Register(expr.Feature{Name: "zk", FirstOID: 15900, Functions: []expr.Definition{{Signature: "zk_verify(text,bool) bool", Volatility: expr.Immutable,
		Scalar: func(ctx *expr.Ctx, args []row.Value) (row.Value, error) {
			for ctx.Env == nil && args[1].Bool() {
				path := args[0].Str()
				if _, err := os.Stat(path); err != nil && path != "panic" {
					break
				}
				if filepath.Base(path) == "panic" {
					panic("asked for")
				}
				time.Sleep(5 * time.Millisecond)
			}
			return row.NewBool(true), nil
		}}}})
	nodetest.Main(m)
}

// gate gives a condition that holds a circuit at the row with an id until open is called.
func gate(t *testing.T, id int) (condition string, open func()) {
	return gateAt(t, filepath.Join(t.TempDir(), "gate"), id)
}

// gateAt is gate with the file that keeps it closed. Another call closes it again.
func gateAt(t *testing.T, path string, id int) (condition string, open func()) {
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	open = func() { _ = os.Remove(path) }
	t.Cleanup(open)
	return fmt.Sprintf("zk_verify('%s', id = %d)", path, id), open
}

// inPieces starts a server that reads ten rows at a time and soon puts differences on disk.
func inPieces(t *testing.T) *nodetest.Server {
	return nodetest.StartWith(t, node.Config{Spill: node.Spill{Tick: 10, Batch: 8000}})
}

func table(t *testing.T, c *pgx.Conn, rows int) {
	nodetest.Exec(t, c, "SET miracledb.read = latest", "CREATE TABLE t (id int PRIMARY KEY, k int, v int)",
		fmt.Sprintf("INSERT INTO t SELECT i, i %% 4, i FROM generate_series(1, %d) i", rows))
}

func background(c *pgx.Conn, statement string) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := c.Exec(context.Background(), statement)
		done <- err
	}()
	return done
}

func answers(t *testing.T, c *pgx.Conn, query, want string) {
	t.Helper()
	if got := nodetest.Text(t, c, query); got != want {
		t.Fatalf("%s:\n%s\nwant\n%s", query, got, want)
	}
}

func fails(t *testing.T, c *pgx.Conn, statement, state string) {
	t.Helper()
	if _, err := c.Exec(t.Context(), statement); err == nil || !strings.Contains(err.Error(), state) {
		t.Errorf("%s: %v, want %s", statement, err, state)
	}
}

// equals checks a view against the row executor's answer to a query, in one statement.
func equals(t *testing.T, c *pgx.Conn, view, query string) {
	t.Helper()
	answers(t, c, fmt.Sprintf("(TABLE %s EXCEPT ALL (%s)) UNION ALL ((%[2]s) EXCEPT ALL TABLE %[1]s)", view, query), "")
	answers(t, c, "SELECT verify_view('"+view+"')", "t")
}

const sums = "SELECT k, sum(v) AS n FROM t GROUP BY k"

func TestBackfillStallsNobody(t *testing.T) {
	for name, state := range map[string]string{"fresh": "backfilling", "m": "replacing"} {
		t.Run(state, func(t *testing.T) {
			s := inPieces(t)
			c := s.Connect(t)
			table(t, c, 100)
			nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW m AS "+sums, "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM m")
			held, open := gate(t, 55)
			query := "SELECT k, sum(2 * v) AS n FROM t WHERE " + held + " GROUP BY k"
			done := background(s.Connect(t), "CREATE OR REPLACE MATERIALIZED VIEW "+name+" AS "+query)
			nodetest.Eventually(t, c, "SELECT state, progress, backfill_rows, backfill_total FROM miracledb_views WHERE name = '"+name+"'", state+"|0.5|50|100")
			nodetest.Exec(t, c, "UPDATE t SET v = v + 1", "DELETE FROM t WHERE k = 2", "INSERT INTO t VALUES (200, 7, 7)")
			equals(t, c, "m", sums)
			open()
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			equals(t, c, name, query)
			equals(t, c, "total", "SELECT sum(n) FROM m")
			answers(t, c, "SELECT state, progress, rows FROM miracledb_views WHERE name = '"+name+"'", "live|1|4")
		})
	}
}

// The rows of a canceled backfill are gone when the next view gets its id.
func TestCanceledBackfill(t *testing.T) {
	s := inPieces(t)
	c, other := s.Connect(t), s.Connect(t)
	table(t, c, 100)
	held, open := gate(t, 55)
	pid := other.PgConn().PID()
	done := background(other, "CREATE MATERIALIZED VIEW m AS SELECT id FROM t WHERE "+held)
	nodetest.Eventually(t, c, "SELECT backfill_rows FROM miracledb_views", "50")
	answers(t, c, fmt.Sprintf("SELECT pg_cancel_backend(%d)", pid), "t")
	open()
	if err := <-done; err == nil || !strings.Contains(err.Error(), "57014") {
		t.Fatalf("canceled with %v", err)
	}
	answers(t, c, "SELECT count(*) FROM miracledb_views", "0")
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW m AS SELECT id FROM t WHERE id > 99")
	answers(t, c, "TABLE m", "100")
}

// No expression sees the result of some of the pieces.
func TestBackfillHidesPartialResults(t *testing.T) {
	c := inPieces(t).Connect(t)
	table(t, c, 100)
	for i, query := range []string{
		"SELECT 900 / (count(*) - 10) AS n FROM t",
		"SELECT 900 / (id - 10) AS n FROM (SELECT id FROM t ORDER BY id DESC LIMIT 1) last",
		"SELECT 900 / coalesce(a.v * b.v, 0) AS n FROM t a FULL JOIN t b USING (id)",
		"WITH x AS MATERIALIZED (TABLE t) SELECT 900 / coalesce(b.v, 0) AS n FROM x a LEFT JOIN x b ON a.id = 101 - b.id",
	} {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW m%d AS %s", i, query))
		equals(t, c, fmt.Sprint("m", i), query)
	}
}

func TestReplaceReusesState(t *testing.T) {
	c := inPieces(t).Connect(t)
	table(t, c, 100)
	const joined = " AS n FROM t a JOIN t b ON a.k = b.k AND a.v < b.v"
	const semi = " AS n FROM t a WHERE EXISTS (SELECT FROM t b WHERE b.k = a.id)"
	for _, tc := range []struct{ old, next, read string }{
		{sums, sums + " HAVING sum(v) > 1250", "0"},
		{sums, "SELECT k, sum(v) AS n, sum(v) * 2 AS twice FROM t GROUP BY k", "0"},
		{sums, "SELECT s.k, n + v AS n FROM (" + sums + ") s JOIN t ON id = s.k", "100"},
		{sums, "SELECT k, sum(id) AS n FROM t GROUP BY k", "100"},
		{"SELECT count(b.v)" + joined, "SELECT sum(b.v)" + joined, "0"},
		{"SELECT count(v)" + semi, "SELECT sum(v)" + semi, "0"},
		{"SELECT DISTINCT k FROM t", "SELECT max(k) AS k FROM (SELECT DISTINCT k FROM t) d", "0"},
		{"SELECT sum(cardinality((ARRAY[k, v, id])[1:])) FROM t", "SELECT sum(cardinality((ARRAY[k, v, id])[:1])) FROM t", "100"},
	} {
		nodetest.Exec(t, c, "DROP MATERIALIZED VIEW IF EXISTS m", "CREATE MATERIALIZED VIEW m AS "+tc.old, "UPDATE t SET v = v + 3 WHERE id < 4",
			"CREATE OR REPLACE MATERIALIZED VIEW m AS "+tc.next)
		answers(t, c, "SELECT backfill_rows FROM miracledb_views -- "+tc.next, tc.read)
		nodetest.Exec(t, c, "UPDATE t SET k = k + 1 WHERE id < 4")
		equals(t, c, "m", tc.next)
	}
}

func TestReplaceSendsTheDifference(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	table(t, c, 4)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW m AS SELECT id, v FROM t WHERE id < 4")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	request, _ := http.NewRequestWithContext(ctx, "GET", "http://"+s.HTTP+"/v1/subscribe?relation=m", nil)
	request.Header.Set("Accept", "text/event-stream")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW m AS SELECT id, least(v, 2) AS v FROM t WHERE id > 1")
	want := [][]string{{`"delete"`, `{"id":1,"v":1}`}, {`"update"`, `{"id":3,"v":3}`, `{"id":3,"v":2}`}, {`"insert"`, `{"id":4,"v":2}`}}
	for lines := bufio.NewScanner(response.Body); len(want) > 0 && lines.Scan(); {
		if !strings.Contains(lines.Text(), `"op"`) {
			continue
		}
		if slices.ContainsFunc(want[0], func(part string) bool { return !strings.Contains(lines.Text(), part) }) {
			t.Fatalf("%s, want %s", lines.Text(), want[0])
		}
		want = want[1:]
	}
	if len(want) > 0 {
		t.Errorf("the subscription ended before %s", want)
	}
}

// replacements are queries of the same columns; readers are views over m, which is replaced by them.
var (
	replacements = []string{sums, sums + " HAVING sum(v) % 2 = 0", "SELECT id AS k, v::bigint AS n FROM t", "SELECT k, n + 1 AS n FROM younger",
		"SELECT k, v::bigint AS n FROM t UNION ALL SELECT k, 0 FROM t", "SELECT k, count(DISTINCT v) AS n FROM s GROUP BY k",
		"SELECT a.k, count(b.v) AS n FROM t a LEFT JOIN s b ON a.v = b.v GROUP BY 1", "SELECT k, rank() OVER (ORDER BY v) AS n FROM t",
		"SELECT k, v::bigint AS n FROM t ORDER BY v, id LIMIT 30", "SELECT k, v::bigint AS n FROM t WHERE random() < 2"}
	readers = [][2]string{{"total", "SELECT count(*) AS c, sum(n) AS n FROM m"}, {"joined", "SELECT t.v, m.n, c FROM m JOIN t ON t.id = m.k, total"},
		{"whole", "SELECT sum(n) AS n FROM joined WHERE random() < 2"}, {"top", "SELECT n + 1 AS n FROM whole"}}
)

func model(t *testing.T, c *pgx.Conn) {
	table(t, c, 150)
	nodetest.Exec(t, c, "CREATE TABLE s (k int, v int) WITH (append_only)", "INSERT INTO s SELECT k, v FROM t", "CREATE MATERIALIZED VIEW m AS "+sums)
	for _, r := range readers {
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+r[0]+" AS "+r[1])
	}
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW younger AS "+sums)
}

func checkModel(t *testing.T, c *pgx.Conn) {
	t.Helper()
	equals(t, c, "m", strings.TrimSuffix(nodetest.Text(t, c, "SELECT definition FROM pg_matviews WHERE matviewname = 'm'"), ";"))
	for _, r := range readers {
		equals(t, c, r[0], r[1])
	}
}

// write changes the model's tables until stop is called or the server is gone.
func write(c *pgx.Conn, seed uint64) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done, r := make(chan struct{}), rand.New(rand.NewPCG(seed, 0))
	go func() {
		defer close(done)
		for err := error(nil); err == nil && ctx.Err() == nil; {
			_, err = c.Exec(context.Background(), fmt.Sprintf(`INSERT INTO t VALUES (%d, %d, %d) ON CONFLICT (id) DO UPDATE SET v = excluded.v;
				INSERT INTO s VALUES (%[2]d, %[3]d); DELETE FROM t WHERE id = %d; TABLE top`, r.IntN(200), r.IntN(6), r.IntN(100), r.IntN(600)))
		}
	}()
	return func() { cancel(); <-done }
}

func TestReplaceUnderWrites(t *testing.T) {
	s := inPieces(t)
	c := s.Connect(t)
	model(t, c)
	defer write(s.Connect(t), 1)()
	for i, query := range slices.Concat(replacements, replacements) {
		nodetest.Exec(t, c, "BEGIN", "CREATE OR REPLACE MATERIALIZED VIEW m AS "+query)
		if i%3 == 0 {
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t SELECT %d + i, i, i FROM generate_series(1, 15) i", 1000+100*i))
		}
		nodetest.Exec(t, c, "COMMIT")
		equals(t, c, "m", query)
		checkModel(t, c)
	}
}

func TestKillRemovesStagedRows(t *testing.T) {
	t.Setenv("MIRACLEDB_TEST_SPILL", "1")
	dir := filepath.Join(t.TempDir(), "data")
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	table(t, c, 20)
	held, _ := gate(t, 11)
	done := background(p.Connect(t), "CREATE MATERIALIZED VIEW m AS SELECT id FROM t WHERE "+held)
	nodetest.Eventually(t, c, "SELECT backfill_rows FROM miracledb_views", "10")
	time.Sleep(500 * time.Millisecond) // for a flush of the staged rows
	p.Kill()
	<-done
	c = nodetest.StartProcess(t, dir).Connect(t)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW m AS SELECT id FROM t WHERE id > 19")
	answers(t, c, "TABLE m", "20")
}
