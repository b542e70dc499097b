package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Each trigger has run exactly once, whichever node has applied its rows, and goes on firing on the next leader and in a restored copy.
var _ = onFailover("functions and triggers", func(t *testing.T, f *failover) {
	nodetest.Exec(t, f.Connect(t), "CREATE SCHEMA own", "CREATE TYPE own.pair AS (n int, twice int)",
		"CREATE FUNCTION own.push(digits int, digit int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 10 * digits + digit; END'",
		"CREATE AGGREGATE own.digits(int) (SFUNC = own.push, STYPE = int, INITCOND = '0')",
		"CREATE TABLE own.t (n int PRIMARY KEY, p own.pair)", "CREATE UNIQUE INDEX ON own.t (own.push(0, n % 10))", "CREATE TABLE own.fired (n int)",
		"CREATE FUNCTION own.note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO own.fired VALUES (NEW.n); NEW.p := (NEW.n, 2 * NEW.n); RETURN NEW; END'",
		"CREATE TRIGGER note BEFORE INSERT ON own.t FOR EACH ROW EXECUTE FUNCTION own.note()",
		"CREATE MATERIALIZED VIEW own.history AS SELECT own.digits(n ORDER BY n) FROM own.fired",
		"CREATE PROCEDURE own.put(digit int) BEGIN ATOMIC INSERT INTO own.t VALUES (digit); END", "CALL own.put(1)")
	const state = "SELECT (TABLE own.history), sum((p).twice) FROM own.t"
	f.fail()
	nodetest.Exec(t, f.Connect(t), "CALL own.put(2)")
	follower := f.Others(f.Leader(t))[0]
	follower.Await(t)
	nodetest.Eventually(t, follower.Connect(t), state, "12|6")

	repo := "file://" + t.TempDir()
	fixture.MustAsk(t, follower.HTTP, "POST", "/v1/backups", `{"repo": "`+repo+`"}`)
	store, err := backup.Open(repo)
	fixture.MustSucceed(t, err)
	restored := nodetest.StartProcess(t, fixture.MustRestore(t, store, time.Time{})).Connect(t)
	nodetest.Exec(t, restored, "CALL own.put(3)")
	for statement, code := range map[string]string{"CALL own.put(11)": "23505", "DROP TABLE own.t": "2BP01"} {
		if _, err := restored.Exec(t.Context(), statement); err == nil || !strings.Contains(err.Error(), code) {
			t.Errorf("%s: %v, want %s", statement, err, code)
		}
	}
	nodetest.Expect(t, restored, state, "123|12")
})
