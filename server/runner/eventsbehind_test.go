package runner_test

import (
	"bytes"
	"context"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/views/catalog"
)

var eventSpills = map[string]node.Spill{"in memory": {Tick: 50}, "on disk": {Tick: 50, Transaction: 4096, Batch: 4096}}

// execLater runs a statement in a session of its own. The result waits for it.
func execLater(t *testing.T, s *nodetest.Server, statement string) (await func()) {
	c, ended := s.Connect(t), make(chan error, 1)
	go func() {
		_, err := c.Exec(context.Background(), statement)
		ended <- err
	}()
	return func() {
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
	}
}

// holdManyEvents commits 300 events to the keyed stream ledger, which stays behind until finish is called.
func holdManyEvents(t *testing.T, config node.Config) (s *nodetest.Server, c *pgx.Conn, finish func()) {
	var slow heldViews
	config.BeforeStep = slow.wait
	s = nodetest.StartWith(t, config)
	t.Cleanup(slow.open)
	c = latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE ledger (k int, id int, tags text[]) WITH (append_only, key = 'k', event_id = 'id', tags = 'tags')",
		"CREATE TABLE small (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW total AS SELECT count(*), max(_revision) FROM ledger",
		"CREATE MATERIALIZED VIEW other AS SELECT count(*) FROM small", "INSERT INTO ledger VALUES (0, 0)")
	saveCheckpoint(t, s)
	ledger := findLedger(s)
	slow.hold(ledger)
	conditional := s.Connect(t)
	nodetest.Exec(t, conditional, "BEGIN", "SELECT expect_no_events('ledger', '{a}', NULL)", "INSERT INTO small VALUES (0)")
	await := execLater(t, s, "INSERT INTO ledger SELECT i % 3, i, '{a}' FROM generate_series(1, 300) i")
	nodetest.Until(t, "the stream to fall behind", func() bool { return s.Tables.IsBehind(ledger) })
	var committing sync.WaitGroup
	committing.Go(func() { fails(t, conditional, "COMMIT", "23505") })
	nodetest.Exec(t, c, "INSERT INTO small VALUES (1)")
	answers(t, c, "TABLE other", "1")
	return s, c, func() {
		slow.open()
		await()
		committing.Wait()
	}
}

func expectManyEvents(t *testing.T, c *pgx.Conn) {
	t.Helper()
	answers(t, c, "TABLE total; SELECT count(*) FROM ledger WHERE tags @> '{a}'", "301|101\n300")
	nodetest.Exec(t, c, "INSERT INTO ledger VALUES (1, 1, '{a}')", "INSERT INTO ledger VALUES (1, 301)")
	answers(t, c, "SELECT _revision FROM ledger WHERE id = 301", "101")
	nodetest.Exec(t, c, "SET miracledb.route = analytic")
	answers(t, c, "SELECT count(*) FROM ledger", "302")
}

func TestManyEventsDelayNoOtherRelation(t *testing.T) {
	for name, spill := range eventSpills {
		t.Run(name, func(t *testing.T) {
			_, c, finish := holdManyEvents(t, node.Config{Spill: spill})
			for _, query := range []string{"SELECT FROM ledger WHERE k = 1", "SELECT FROM ledger WHERE id = 1", "INSERT INTO ledger VALUES (9, 1)",
				"SELECT expect_no_events('ledger', '{a}', NULL)"} {
				waits(t, c, query)
			}
			finish()
			expectManyEvents(t, c)
		})
	}
}

func TestCrashWhileAKeyedStreamIsBehind(t *testing.T) {
	for name, spill := range eventSpills {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewCrashableMem()
			s, _, finish := holdManyEvents(t, node.Config{Data: "/data", Host: node.Host{FS: disk}, Spill: spill})
			crashed := flushAndCopy(t, s, disk)
			finish()
			expectManyEvents(t, latest(t, nodetest.StartOn(t, crashed)))
		})
	}
}

// The heap has the events, and so the erasure finds them, while the column store still lacks them.
func TestErasureWaitsForColumnsThatAreBehind(t *testing.T) {
	var slow heldViews
	holdColumns := func(ctx context.Context, id delta.RelationID) {
		if bytes.Contains(debug.Stack(), []byte("columnwriter")) {
			slow.wait(ctx, id)
		}
	}
	s := nodetest.StartWith(t, node.Config{Spill: eventSpills["on disk"], BeforeStep: holdColumns})
	t.Cleanup(slow.open)
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE ledger (k int) WITH (append_only, key = 'k')", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM ledger")
	slow.hold(findLedger(s))
	nodetest.Exec(t, c, "INSERT INTO ledger SELECT i % 3 FROM generate_series(1, 300) i")
	waits(t, c, "TABLE total")
	await := execLater(t, s, "SELECT erase_key('ledger', 1)")
	waits(t, c, "TABLE total")
	slow.open()
	await()
	answers(t, c, "TABLE total", "200")
	nodetest.Exec(t, c, "SET miracledb.route = analytic")
	answers(t, c, "SELECT count(*) FROM ledger", "200")
}

// Key 1 has 150 events. The key is used again once it is erased, and a crash comes while the erasure is being applied.
func TestLargeErasureDelaysNoOtherRelation(t *testing.T) {
	const erase = "SELECT erase_key('ledger', 1)"
	const load = "INSERT INTO ledger SELECT i % 2, i FROM generate_series(301, 500) i; "
	for name, spill := range eventSpills {
		for statement, remaining := range map[string]string{erase: "150", load + erase: "250"} {
			t.Run(name+" "+remaining, func(t *testing.T) {
				var slow heldViews
				disk := vfs.NewCrashableMem()
				s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}, Spill: spill, BeforeStep: slow.wait})
				t.Cleanup(slow.open)
				c := latest(t, s)
				nodetest.Exec(t, c, "CREATE TABLE ledger (k int, id int, v int) WITH (append_only, key = 'k', event_id = 'id')",
					"CREATE TABLE small (id int)", "CREATE MATERIALIZED VIEW other AS SELECT count(*) FROM small",
					"CREATE MATERIALIZED VIEW total AS SELECT k, count(*) FROM ledger GROUP BY k",
					"INSERT INTO ledger SELECT i % 2, i FROM generate_series(1, 300) i")
				answers(t, c, "SELECT count(*) FROM ledger", "300")
				saveCheckpoint(t, s)
				slow.hold(findLedger(s))
				await := execLater(t, s, statement)
				nodetest.Until(t, "the stream to fall behind", func() bool { return s.Tables.IsBehind(findLedger(s)) })
				nodetest.Exec(t, c, "INSERT INTO small VALUES (1)")
				answers(t, c, "TABLE other", "1")
				for _, query := range []string{"TABLE ledger", "SELECT FROM ledger WHERE k = 1", "TABLE ledger__rejected", "TABLE total"} {
					waits(t, c, query)
				}
				crashed := flushAndCopy(t, s, disk)
				slow.open()
				await()
				for _, c := range []*pgx.Conn{c, latest(t, nodetest.StartOn(t, crashed))} {
					nodetest.Exec(t, c, "INSERT INTO ledger VALUES (1, 1)")
					answers(t, c, "SELECT count(*) FROM ledger__rejected; SELECT _revision FROM ledger WHERE k = 1", "0\n1")
					for _, query := range []string{"TABLE total", "SET miracledb.route = analytic; SELECT k, count(*) FROM ledger GROUP BY k"} {
						answers(t, c, query+" ORDER BY k", "0|"+remaining+"\n1|1")
					}
				}
			})
		}
	}
}

func findLedger(s *nodetest.Server) delta.RelationID {
	all := s.Catalog.Current().Relations()
	return all[slices.IndexFunc(all, func(rel *catalog.Relation) bool { return rel.Name == "ledger" })].ID
}
