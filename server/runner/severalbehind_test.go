package runner_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// finishes fails unless a statement ends. A commit cannot be canceled, so statement_timeout would not do.
func finishes(t *testing.T, s *nodetest.Server, statement string) {
	t.Helper()
	c, ended := s.Connect(t), make(chan error, 1)
	go func() {
		_, err := c.Exec(t.Context(), statement)
		ended <- err
	}()
	select {
	case err := <-ended:
		if err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	case <-time.After(30 * time.Second):
		t.Fatalf("%s waits for another relation", statement)
	}
}

func TestLargeCommitsOfUnrelatedRelationsOvertake(t *testing.T) {
	for name, spill := range map[string]node.Spill{"in memory": {Tick: 50}, "on disk": {Tick: 50, Transaction: 4096, Batch: 4096}} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewCrashableMem()
			s, c, finish := holdLargeUpdate(t, node.Config{Data: "/data", Host: node.Host{FS: disk}, Spill: spill})
			kinds := []string{"(id int PRIMARY KEY, n int UNIQUE)", "(id int, n int) WITH (append_only)", "(id int, n int) WITH (append_only, key = 'id')"}
			const totals = "SELECT sum(n), (TABLE total%d) FROM r%[1]d"
			for i, kind := range kinds {
				for _, statement := range []string{"CREATE TABLE r%d " + kind, "CREATE MATERIALIZED VIEW total%d AS SELECT sum(n) FROM r%[1]d",
					"INSERT INTO r%d SELECT i, i FROM generate_series(1, 500) i", "ALTER TABLE r%d ADD x int",
					"INSERT INTO r%d SELECT i, i FROM generate_series(501, 1000) i"} {
					finishes(t, s, fmt.Sprintf(statement, i))
				}
				answers(t, c, fmt.Sprintf(totals, i), "500500|500500")
			}
			waits(t, c, "TABLE total")
			crashed := flushAndCopy(t, s, disk)
			finish()
			expectLargeUpdate(t, c)
			recovered := latest(t, nodetest.StartOn(t, crashed))
			expectLargeUpdate(t, recovered)
			for i := range kinds {
				answers(t, recovered, fmt.Sprintf(totals, i), "500500|500500")
			}
		})
	}
}

func TestDefinitionWaitsAloneForARelationThatIsBehind(t *testing.T) {
	s, c, finish := holdLargeUpdate(t, node.Config{Spill: node.Spill{Tick: 50}})
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('fine')")
	const mood = "ALTER TYPE mood ADD VALUE 'sad'"
	await := execLater(t, s, "COMMENT ON TABLE child IS 'later'")
	waits(t, c, "TABLE total")
	finishes(t, s, "INSERT INTO events VALUES (2); SELECT count(*) FROM other")
	answers(t, c, "SELECT count(*) FROM events", "2")
	waits(t, c, mood)
	finish()
	await()
	nodetest.Exec(t, c, mood)
	answers(t, c, "SELECT obj_description('child'::regclass)", "later")
	expectLargeUpdate(t, c)
}

// These commits fit in memory, but take too long for other relations to wait.
func TestSlowCommitFallsBehind(t *testing.T) {
	for name, slow := range map[string]struct {
		table       string
		rows, width int
	}{
		"many rows":   {"(id int PRIMARY KEY, note text UNIQUE)", 10_000, 8},
		"wide rows":   {"(id int PRIMARY KEY, note text)", 20, 300_000},
		"many events": {"(id int, note text) WITH (append_only)", 70_000, 8},
		"wide events": {"(id int, note text) WITH (append_only)", 20, 300_000},
		"keyed":       {"(id int, note text) WITH (append_only, key = 'id')", 10_000, 8},
	} {
		t.Run(name, func(t *testing.T) {
			var held heldViews
			disk := vfs.NewCrashableMem()
			s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}, Memory: 4 << 30, BeforeStep: held.wait})
			t.Cleanup(held.open)
			c := latest(t, s)
			nodetest.Exec(t, c, "CREATE TABLE ledger "+slow.table, "CREATE TABLE small (id int PRIMARY KEY)",
				"CREATE MATERIALIZED VIEW total AS SELECT sum(length(note)) FROM ledger")
			held.hold(findLedger(s))
			await := execLater(t, s, fmt.Sprintf("INSERT INTO ledger SELECT i, lpad(i::text, %d) FROM generate_series(1, %d) i", slow.width, slow.rows))
			nodetest.Until(t, "the relation to fall behind", func() bool { return isBehind(t, s) })
			finishes(t, s, "INSERT INTO small VALUES (1); TABLE small")
			waits(t, c, "TABLE total")
			crashed := flushAndCopy(t, s, disk)
			held.open()
			await()
			const query = "SELECT count(*), (TABLE total) FROM ledger"
			want := fmt.Sprintf("%d|%d", slow.rows, slow.rows*slow.width)
			answers(t, c, query, want)
			answers(t, latest(t, nodetest.StartOn(t, crashed)), query, want)
		})
	}
}

func isBehind(t *testing.T, s *nodetest.Server) bool {
	columns, err := s.Columnar.DerivedSnapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = columns.Close() }()
	return columns.IsBehind(findLedger(s))
}

// The second writer waits for the first one's locks, and goes on before that commit is applied.
func TestWriterAfterASlowCommitSeesItsKeys(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: 4 << 30})
	c, observer := latest(t, s), latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE)", "CREATE TABLE e (k int) WITH (append_only, key = 'k')",
		"INSERT INTO t SELECT i, -i FROM generate_series(1, 20000) i", "BEGIN", "UPDATE t SET u = id", "INSERT INTO e VALUES (1), (1)")
	var writers []func()
	for _, statement := range []string{"INSERT INTO t VALUES (0, 5) ON CONFLICT DO NOTHING", "INSERT INTO t VALUES (-1, -7)",
		"UPDATE t SET u = u + 100000 WHERE id = 9", "INSERT INTO e VALUES (1)"} {
		writers = append(writers, execLater(t, s, statement))
	}
	nodetest.Eventually(t, observer, "SELECT count(*) FROM pg_locks WHERE NOT granted", "4")
	nodetest.Exec(t, c, "COMMIT")
	for _, await := range writers {
		await()
	}
	answers(t, c, "SELECT * FROM t WHERE u <> id ORDER BY id", "-1|-7\n9|100009")
	answers(t, c, "SELECT count(DISTINCT _revision) FROM e", "3")
}

func TestEventAfterALargeProducedBatchGetsTheNextRevision(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: 4 << 30})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE e (k int) WITH (append_only, key = 'k', partitions = 1)")
	topic, _ := s.Log.Topic("e")
	var b record.Builder
	for range 20_000 {
		b.Add(time.Now().UnixMilli(), nil, []byte(`{"k":1}`))
	}
	batch, err := b.Build()
	fixture.MustSucceed(t, err)
	_, err = s.Log.Produce(t.Context(), log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
	fixture.MustSucceed(t, err)
	_, err = produce(t.Context(), s, "e", []string{`{"k":1}`}) // The first batch is not applied yet.
	fixture.MustSucceed(t, err)
	answers(t, c, "SELECT count(*), max(_revision) FROM e", "20001|20001")
}

// Otherwise the commits would fill the queue of the background, and then hold up all relations.
func TestSlowCommitWaitsForItsStream(t *testing.T) {
	var held heldViews
	s := nodetest.StartWith(t, node.Config{Memory: 4 << 30, BeforeStep: held.wait})
	t.Cleanup(held.open)
	c := latest(t, s)
	const load = "INSERT INTO ledger SELECT repeat('x', 300000) FROM generate_series(1, 20)"
	nodetest.Exec(t, c, "CREATE TABLE ledger (note text) WITH (append_only)")
	held.hold(findLedger(s))
	nodetest.Exec(t, c, load, "INSERT INTO ledger VALUES ('small')")
	nodetest.Until(t, "the stream to fall behind", func() bool { return isBehind(t, s) })
	nodetest.Exec(t, c, "BEGIN", load)
	waits(t, c, "COMMIT")
	held.open()
	nodetest.Exec(t, c, load)
	answers(t, c, "SELECT count(*) FROM ledger", "41")
}
