package runner_test

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

func TestVerifyView(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	table(t, c, 20)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW m AS "+sums, "CREATE TABLE n (id int PRIMARY KEY, x numeric)",
		"CREATE MATERIALIZED VIEW spelled AS SELECT x, count(*) FROM n GROUP BY x", "INSERT INTO n VALUES (2, 1.0)", "TABLE spelled", "INSERT INTO n VALUES (1, 1.00)")
	answers(t, c, "SELECT verify_view('m'), verify_view('spelled'), verify_view(NULL) IS NULL", "t|t|t")
	rel, _ := s.Catalog.Current().Lookup("public", "m")
	wrong := row.Row{row.NewInt(1), row.NewInt(-1)}
	if err := s.Views.Stage(rel.ID, rel.Since, []heap.Edit{{Key: rows.Key(nil, rel, wrong), Row: rows.Encode(wrong)}}); err != nil {
		t.Fatal(err)
	}
	s.ExemptFromReplay("m")
	nodetest.Exec(t, c, "DELETE FROM n")
	answers(t, c, "SELECT verify_view('m')", "f")
	fails(t, c, "SELECT verify_view('t')", "42809")
	fails(t, c, "SELECT verify_view('nothing')", "42P01")
	fails(t, c, "BEGIN; CREATE MATERIALIZED VIEW late AS TABLE t; SELECT verify_view('late')", "55000")
}

func TestRightsOnViews(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	table(t, c, 4)
	nodetest.Exec(t, c, "CREATE ROLE ann", "GRANT CREATE ON SCHEMA public TO ann", "CREATE MATERIALIZED VIEW secret AS SELECT 1 AS a")
	for kind, name := range map[string]string{"VIEW": "plain", "MATERIALIZED VIEW": "shared"} {
		replace := "CREATE OR REPLACE " + kind + " " + name + " AS SELECT "
		nodetest.Exec(t, c, "RESET ROLE", replace+"1 AS a", "GRANT SELECT ON "+name+" TO ann", replace+"2 AS a", replace+"3 AS a, 4 AS b", "SET ROLE ann")
		fails(t, c, replace+"5 AS a, 6 AS b", "42501")
		answers(t, c, "TABLE "+name, "3|4")
	}
	answers(t, c, "SELECT name, verify_view(name::text::regclass) FROM miracledb_views", "shared|t")
	fails(t, c, "SELECT verify_view('secret')", "42501")
}

func TestReplaceKeepsReadersRight(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	table(t, c, 4)
	const query = "SELECT id, 12 / v AS q FROM t"
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW m AS "+query, "CREATE MATERIALIZED VIEW copy AS SELECT * FROM m", "UPDATE t SET v = 0", "REFRESH MATERIALIZED VIEW copy")
	answers(t, c, "SELECT name, state, error LIKE '%division by zero%' FROM miracledb_views", "m|failing|t\ncopy|failing|t")
	nodetest.Exec(t, c, "UPDATE t SET v = 6", "CREATE OR REPLACE MATERIALIZED VIEW m AS "+query)
	equals(t, c, "copy", query)
	fails(t, c, "CREATE OR REPLACE MATERIALIZED VIEW m AS SELECT 1 AS id, v AS q FROM t", "2BP01")
	nodetest.Exec(t, c, "BEGIN", "CREATE OR REPLACE MATERIALIZED VIEW m AS SELECT id, 0 AS q FROM t")
	answers(t, c, "SELECT sum(q) FROM m", "0")
	nodetest.Exec(t, c, "ROLLBACK")
	equals(t, c, "m", query)
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW m AS SELECT id, v AS q, k FROM t", "DELETE FROM t WHERE id = 1")
	equals(t, c, "copy", "SELECT id, v FROM t")
}

func TestStatusOfViews(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	table(t, c, 4)
	held, open := gate(t, 9999)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW m AS "+sums, "CREATE MATERIALIZED VIEW slow AS SELECT id FROM t WHERE "+held,
		"INSERT INTO t SELECT i, i % 9, i FROM generate_series(5, 2000) i") // enough to step the two side by side
	equals(t, c, "m", sums)
	equals(t, c, "slow", "SELECT id FROM t")
	nodetest.Eventually(t, c, "SELECT class, rows, state_entries, state_bytes > 0, rows_per_second > 0 FROM miracledb_views WHERE name = 'm'", "incremental|9|9|t|t")
	text := nodetest.Text(t, c, "EXPLAIN TABLE m")
	if !regexp.MustCompile(`aggregate .*\[state: 9 entries.*\n.*scan t.*\[[1-9]\d+\.\d rows/s\]`).MatchString(text) {
		t.Error(text)
	}
	nodetest.Exec(t, c, "INSERT INTO t VALUES (9999, 0, 0)")
	nodetest.Eventually(t, c, "SELECT name, lag > '100 ms' FROM miracledb_views ORDER BY 1", "m|f\nslow|t")
	open()
	nodetest.Eventually(t, c, "SELECT max(lag) FROM miracledb_views", "00:00:00")
}

func TestViewLagsInItsFirstStepAfterAStart(t *testing.T) {
	config := node.Config{Data: t.TempDir(), RecoveryPatience: time.Millisecond}
	s := nodetest.StartWith(t, config)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (n int)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t", "TABLE v")
	id := findRelation(t, s, "v")
	s.Stop(t)
	var held heldViews
	held.hold(id)
	defer held.open()
	var isLoaded atomic.Bool
	config.BeforeStep = func(ctx context.Context, id delta.RelationID) {
		if isLoaded.Swap(true) {
			held.wait(ctx, id)
		}
	}
	c := nodetest.StartWith(t, config).Connect(t)
	nodetest.Eventually(t, c, "SELECT name FROM miracledb_views WHERE lag > '500 ms'", "v")
}

// After the crash only the journal has the view's rows. They become readable in a step of the replay that no input of the view asks for.
func TestStatusDuringAReplayHidesNoRows(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (n int) WITH (append_only)", "CREATE MATERIALIZED VIEW v AS SELECT n FROM e WHERE n > 0",
		"CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t")
	if err := s.Runner.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, c, "INSERT INTO e VALUES (1), (2)")
	for i := range 10 { // Each read ends a tick of the replay.
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t VALUES (%d)", i), "TABLE total")
	}
	if err := s.Views.Flush(); err != nil {
		t.Fatal(err)
	}
	crashed := filepath.Join(t.TempDir(), "crashed")
	if out, err := exec.Command("cp", "-a", s.Data, crashed).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	// The changes that wait for total fill the buffer, which halts the replay.
	total, _ := s.Catalog.Current().Lookup("public", "total")
	held, release := context.WithCancel(t.Context())
	defer release()
	s = nodetest.StartWith(t, node.Config{Data: crashed, RecoveryPatience: time.Nanosecond, Spill: node.Spill{Changes: 1, Backlog: 1},
		BeforeStep: func(_ context.Context, id delta.RelationID) {
			if id == total.ID {
				<-held.Done()
			}
		}})
	time.Sleep(200 * time.Millisecond)
	s.Runner.Status()
	release()
	answers(t, s.Connect(t), "SELECT sum(n) FROM v", "3")
}
