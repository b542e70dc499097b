package runner_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// holdLargeUpdate commits a large update of the table big, which stays behind until finish is called.
func holdLargeUpdate(t *testing.T, config node.Config) (s *nodetest.Server, c *pgx.Conn, finish func()) {
	var slow heldViews
	config.BeforeStep = slow.wait
	s = nodetest.StartWith(t, config)
	t.Cleanup(slow.open)
	c = latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE big (id int PRIMARY KEY, n int)", "CREATE INDEX ON big (n)", "INSERT INTO big SELECT i, 0 FROM generate_series(1, 999) i",
		"CREATE TABLE child (id int PRIMARY KEY, big int REFERENCES big) WITH (partitions = 1)", "CREATE TABLE small (id int PRIMARY KEY)",
		"CREATE TABLE events (id int) WITH (append_only)", "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM big",
		"CREATE MATERIALIZED VIEW children AS SELECT count(*) FROM child", "CREATE MATERIALIZED VIEW other AS SELECT count(*) FROM small")
	saveCheckpoint(t, s)
	big, _ := s.Catalog.Current().Lookup("public", "big")
	slow.hold(big.ID)
	writer, committed := s.Connect(t), make(chan error, 1)
	go func() {
		_, err := writer.Exec(context.Background(), "UPDATE big SET n = 1; INSERT INTO big VALUES (1000, 1); INSERT INTO events VALUES (1)")
		committed <- err
	}()
	nodetest.Eventually(t, c, "TABLE events", "1")
	nodetest.Exec(t, c, "INSERT INTO small VALUES (1)")
	// The first child needs a row of the update, and the second has no parent.
	if _, err := produce(t.Context(), s, "child", []string{`{"id":1,"big":1000}`, `{"id":2,"big":1001}`}); err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, c, "INSERT INTO small VALUES (2)", "CREATE TABLE later (id serial)", "INSERT INTO later DEFAULT VALUES", "ALTER TABLE small ADD x int")
	answers(t, c, "SELECT count, (SELECT max(id) FROM small) FROM other", "2|2")
	return s, c, func() {
		slow.open()
		if err := <-committed; err != nil {
			t.Fatal(err)
		}
	}
}

func expectLargeUpdate(t *testing.T, c *pgx.Conn) {
	t.Helper()
	for _, route := range []string{"row", "analytic"} {
		nodetest.Exec(t, c, "SET miracledb.route = '"+route+"'")
		answers(t, c, "SELECT sum(n) FROM big; SELECT count(*) FROM big WHERE n = 1; SELECT sum(id) FROM child", "1000\n1000\n1")
	}
	nodetest.Exec(t, c, "RESET miracledb.route")
	answers(t, c, "SELECT *, (SELECT count(*) FROM child__rejected) FROM total, children, other", "1000|1|2|1")
}

func TestLargeCommitDelaysNoOtherRelation(t *testing.T) {
	for name, spill := range map[string]node.Spill{"in memory": {Tick: 50}, "on disk": {Tick: 50, Transaction: 4096, Batch: 4096}} {
		t.Run(name, func(t *testing.T) {
			s, c, finish := holdLargeUpdate(t, node.Config{Spill: spill})
			for _, query := range []string{"TABLE big", "SELECT n FROM big WHERE id = 1", "TABLE total", "TABLE child", "INSERT INTO big VALUES (0, 0)",
				"UPDATE big SET n = 2 WHERE id = 0", "SET LOCAL miracledb.route = analytic; SELECT sum(n) FROM big"} {
				waits(t, c, query)
			}
			// This snapshot is taken while the table is behind, and is read after a later change.
			meanwhile := s.Connect(t)
			answers(t, meanwhile, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE other", "2")
			finish()
			expectLargeUpdate(t, c)
			nodetest.Exec(t, c, "UPDATE big SET n = 7 WHERE id < 3", "DELETE FROM child")
			answers(t, c, "TABLE total", "1012")
			expectLargeUpdate(t, meanwhile)
		})
	}
}

func TestLargeProducedBatchDelaysNoOtherRelation(t *testing.T) {
	var slow heldViews
	disk := vfs.NewCrashableMem()
	s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}, BeforeStep: slow.wait, Spill: node.Spill{Commit: 50}})
	t.Cleanup(slow.open)
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE big (id int PRIMARY KEY, u int UNIQUE) WITH (partitions = 1)", "CREATE TABLE small (id int PRIMARY KEY)",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(u) FROM big", "INSERT INTO small VALUES (1)")
	saveCheckpoint(t, s)
	answers(t, c, "TABLE small", "1")
	big, _ := s.Catalog.Current().Lookup("public", "big")
	slow.hold(big.ID)
	var values []string
	for id := range 101 { // The last record repeats the value of the first.
		values = append(values, fmt.Sprintf(`{"id":%d,"u":%d}`, id, id%100))
	}
	if _, err := produce(t.Context(), s, "big", values); err != nil {
		t.Fatal(err)
	}
	answers(t, c, "INSERT INTO small VALUES (2); SELECT count(*) FROM small", "2")
	waits(t, c, "TABLE big")
	crashed := flushAndCopy(t, s, disk)
	slow.open()
	for _, c := range []*pgx.Conn{c, latest(t, nodetest.StartOn(t, crashed))} {
		answers(t, c, "SELECT *, (SELECT count(*) FROM big), (SELECT count(*) FROM big__rejected) FROM total", "4950|100|1")
	}
}

func TestCrashWhileATableIsBehind(t *testing.T) {
	disk := vfs.NewCrashableMem()
	s, _, finish := holdLargeUpdate(t, node.Config{Data: "/data", Host: node.Host{FS: disk}, Spill: node.Spill{Tick: 50}})
	crashed := flushAndCopy(t, s, disk)
	finish()
	recovered := nodetest.StartOn(t, crashed)
	if n := len(recovered.Tables.Omissions()); n != 2 {
		t.Errorf("the heap has %d omissions, want 2", n)
	}
	expectLargeUpdate(t, latest(t, recovered))
	recovered.Stop(t)
	if left := nodetest.StartOn(t, crashed).Tables.Omissions(); len(left) > 0 {
		t.Errorf("omissions after the replay: %v", left)
	}
}

func TestReplayOfALargeAppendHasItsCascades(t *testing.T) {
	disk, spill := vfs.NewCrashableMem(), node.Spill{Tick: 50}
	s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}, Spill: spill})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE) WITH (partitions = 1)", "INSERT INTO p VALUES (0, 0)",
		"CREATE TABLE child (id int PRIMARY KEY, u int REFERENCES p (u) ON UPDATE CASCADE)", "INSERT INTO child VALUES (0, 0)",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(u) FROM child")
	saveCheckpoint(t, s)
	var values []string
	for id := range 99 {
		values = append(values, fmt.Sprintf(`{"id":%d,"u":%d}`, id, id+7))
	}
	if _, err := produce(t.Context(), s, "p", values); err != nil {
		t.Fatal(err)
	}
	answers(t, c, "TABLE total", "7")
	if err := s.Tables.Flush(); err != nil {
		t.Fatal(err)
	}
	recovered := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk.CrashClone(vfs.CrashCloneCfg{})}, Spill: spill})
	answers(t, latest(t, recovered), "TABLE total", "7")
}
