package postgres_test

import (
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestPgbenchWhileBothSidesAreKilled(t *testing.T) {
	t.Setenv(nodetest.DefaultLogEnv, "1")
	t.Run("15", func(t *testing.T) { killBothSides(t, installed(t, logical...), 1) })
	t.Run("newer", func(t *testing.T) {
		killBothSides(t, testenv.PostgresOf(t, testenv.NewerPostgresBin(t), logical...), 2)
	})
}

func killBothSides(t *testing.T, pg *testenv.PostgresServer, seed uint64) {
	bin, err := testenv.PostgresBin()
	testenv.Need(t, "pgbench", err)
	pgbench := func(args ...string) *exec.Cmd {
		return exec.CommandContext(t.Context(), filepath.Join(bin, "pgbench"), append(args, pg.DSN())...)
	}
	dir := filepath.Join(t.TempDir(), "data")
	server := nodetest.StartProcess(t, dir)
	p := &pair{T: t, dsn: pg.DSN(), here: server.Connect(t)}
	p.there = p.connect(p.dsn)
	p.must(pgbench("-i", "-q").Run())
	p.source("CREATE PUBLICATION p FOR TABLE pgbench_branches, pgbench_tellers")
	p.local(p.create())
	p.ready()
	p.source("ALTER PUBLICATION p ADD TABLE pgbench_accounts, pgbench_history") // these are copied under load and kills
	p.local("ALTER SUBSCRIPTION s DISABLE", "ALTER SUBSCRIPTION s REFRESH PUBLICATION",
		"CREATE MATERIALIZED VIEW moved AS SELECT tid, sum(delta) FROM pgbench_history GROUP BY tid",
		"CREATE PUBLICATION tellers FOR TABLE pgbench_tellers WITH (topic = 'tellers', format = 'debezium')",
		"CREATE PUBLICATION history FOR TABLE pgbench_history WITH (topic = 'history', format = 'debezium')", "ALTER SUBSCRIPTION s ENABLE")

	random, rounds := rand.New(rand.NewPCG(seed, 0)), 4
	if testenv.Conformance() {
		rounds = 90
	}
	for _, round := range random.Perm(rounds) {
		before := p.text(p.there, "SELECT count(*) FROM pgbench_history")
		load := pgbench("-n", "-c", "3", "-R", "400", "-T", "600")
		p.must(load.Start())
		p.await(p.there, "SELECT count(*) > "+before+" FROM pgbench_history", "t")
		p.shows("state", "streaming")
		time.Sleep(time.Duration(random.IntN(800)) * time.Millisecond)
		p.await(p.here, "SELECT (SELECT sum(tbalance) FROM pgbench_tellers) = (SELECT sum(bbalance) FROM pgbench_branches)", "t")
		killsServer, killsSource := round%3 != 0, round%3 != 1
		if killsServer {
			server.Kill()
		}
		if killsSource {
			pg.Kill()
			p.must(pg.Restart())
			p.there = p.connect(p.dsn)
		}
		if killsServer {
			server = nodetest.StartProcess(t, dir)
			p.here = server.Connect(t)
		}
		_ = load.Process.Kill() // it has ended by itself if the source was killed
		_ = load.Wait()
	}
	p.await(p.there, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'", "0")
	p.ready()
	p.equal("pgbench_history", "pgbench_branches", "pgbench_tellers", "pgbench_accounts")
	p.await(p.here, "TABLE moved", p.text(p.there, "SELECT tid, sum(delta) FROM pgbench_history GROUP BY tid"))
	// The history lists every change of a teller, so it says what both publications must have.
	p.await(p.here, "SELECT a->>'tid', a->>'aid', a->>'delta' FROM (SELECT _value::json->'after' AS a FROM history) h",
		p.text(p.there, "SELECT tid, aid, delta FROM pgbench_history"))
	p.await(p.here, `SELECT * FROM (SELECT v->'after'->>'tid', (v->'after'->>'tbalance')::int - (v->'before'->>'tbalance')::int AS delta
		FROM (SELECT _value::json AS v FROM tellers) t) d WHERE delta <> 0`, p.text(p.there, "SELECT tid, delta FROM pgbench_history WHERE delta <> 0"))
}

// A full disk refuses some transactions of a backlog and takes the next ones.
func TestFullDiskLeavesNoGap(t *testing.T) {
	t.Parallel()
	var left atomic.Int32 // every third of so many writes fails
	var c node.Config
	c.Log.FS = vfs.WithErrors(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		writes := op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileWriteAt
		if writes && strings.Contains(op.Path, "/journal/") && left.Add(-1)%3 == 1 {
			return syscall.ENOSPC
		}
		return nil
	}))
	p := pairWith(t, testenv.Postgres(t, logical...), c)
	p.source("CREATE TABLE t (id serial)")
	p.subscribe()
	left.Store(24)
	for left.Load() > 0 {
		p.source("DO $$ BEGIN FOR i IN 1..2000 LOOP INSERT INTO t DEFAULT VALUES; COMMIT; END LOOP; END $$")
		p.equal("t")
	}
}
