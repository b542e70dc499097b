package sql_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A commit releases its locks before it is durable. The slow disk keeps it so while the next holder of the lock reads.
func TestLockHolderSeesThePreviousCommit(t *testing.T) {
	var isSlow atomic.Bool
	disk := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if isSlow.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			time.Sleep(20 * time.Millisecond)
		}
		return nil
	}))
	s := nodetest.StartWith(t, node.Config{Host: node.Host{FS: disk}})
	first, second, monitor := s.Connect(t), s.Connect(t), s.Connect(t)
	nodetest.Exec(t, first, "CREATE TABLE mutex (id int PRIMARY KEY, n int)", "INSERT INTO mutex VALUES (1, 0)",
		"CREATE TABLE counter (id int PRIMARY KEY, n int)", "INSERT INTO counter VALUES (1, 0)", "CREATE TABLE events (n int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM counter",
		"CREATE FUNCTION read() RETURNS int STABLE LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT n FROM counter); END$$")
	isSlow.Store(true)
	defer isSlow.Store(false)
	const write = "UPDATE counter SET n = n + 1; INSERT INTO events SELECT n FROM counter"
	for _, lock := range []string{"SELECT FROM mutex FOR UPDATE", "UPDATE mutex SET n = 1 WHERE id = 1", "INSERT INTO mutex VALUES (1) ON CONFLICT (id) DO UPDATE SET n = 1"} {
		for _, test := range []struct{ write, read string }{
			{write, "SELECT n FROM counter WHERE id = 1"},
			{write, "SELECT sum(n) FROM counter"},
			{write, "SELECT a.n FROM counter a JOIN counter b USING (id)"},
			{write, "SET LOCAL miracledb.route = analytic; SELECT sum(n) FROM counter"},
			{write, "SELECT max(n) FROM events"},
			{write, "TABLE total"},
			{write, "SELECT read()"},
			{write, "UPDATE mutex SET n = 2 RETURNING (SELECT n FROM counter)"},
			{write + ", generate_series(1, 20000)", "SELECT n FROM counter WHERE id = 1"}, // A large commit is acknowledged only once it is applied.
		} {
			nodetest.Exec(t, first, "BEGIN", lock, test.write)
			want := nodetest.Text(t, first, "SELECT n FROM counter")
			got := make(chan string)
			go func() {
				results, err := second.PgConn().Exec(t.Context(), "BEGIN; "+lock+"; "+test.read+"; ROLLBACK").ReadAll()
				if err != nil {
					got <- err.Error()
					return
				}
				got <- string(results[len(results)-2].Rows[0][0])
			}()
			nodetest.Eventually(t, monitor, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
			_, err := first.Exec(t.Context(), "COMMIT")
			fixture.MustSucceed(t, err)
			if read := <-got; read != want {
				t.Errorf("%s; %s: %s, want %s", lock, test.read, read, want)
			}
		}
	}
}

// The second transaction builds on a commit that is not durable, and may yet fail. Its client must not learn the value before that is known.
func TestResultWaitsForTheCommitThatItBuildsOn(t *testing.T) {
	var isHeld atomic.Bool
	disk := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		for isHeld.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			time.Sleep(time.Millisecond)
		}
		return nil
	}))
	s := nodetest.StartWith(t, node.Config{Host: node.Host{FS: disk}})
	first, second := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, first, "CREATE TABLE counter (id int PRIMARY KEY, n int)", "INSERT INTO counter VALUES (1, 0)", "BEGIN", "UPDATE counter SET n = 99")
	isHeld.Store(true)
	defer isHeld.Store(false)
	committed := make(chan error, 1)
	go func() {
		_, err := first.Exec(t.Context(), "COMMIT")
		committed <- err
	}()
	const update = "UPDATE counter SET n = n + 1 WHERE id = 1"
	nodetest.Exec(t, second, "BEGIN", update, "SET statement_timeout = 200", "SAVEPOINT s")
	nodetest.Refused(t, second, update+" RETURNING n", "57014")
	nodetest.Exec(t, second, "ROLLBACK TO s")
	nodetest.Refused(t, second, "SELECT n FROM counter WHERE id = 1", "57014")
	isHeld.Store(false)
	fixture.MustSucceed(t, <-committed)
	nodetest.Exec(t, second, "ROLLBACK TO s", "RESET statement_timeout")
	nodetest.Expect(t, second, "SELECT n FROM counter WHERE id = 1", "100")
}
