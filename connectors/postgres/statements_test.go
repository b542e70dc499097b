package postgres_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
)

const oneTable = "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a'); CREATE PUBLICATION p FOR TABLE t"

func TestReplicationSlotCreate(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		const slots = "SELECT slot_name, plugin, temporary, active FROM pg_replication_slots"
		p.source(oneTable)
		p.local(p.create())
		p.ready()
		p.await(p.there, slots, "s|pgoutput|f|t")
		p.await(p.here, "SELECT subname, pid IS NOT NULL, received_lsn IS NOT NULL FROM pg_stat_subscription", "s|t|t")
		p.await(p.here, "SELECT srrelid::regclass, srsubstate FROM pg_subscription_rel", "t|r")
		p.await(p.here, "SELECT tablename FROM pg_tables WHERE tablename !~ '^(pg|sql)_'", "t")
		p.local("ALTER SUBSCRIPTION s DISABLE", "ALTER SUBSCRIPTION s RENAME TO r", "CREATE ROLE boss SUPERUSER", "ALTER SUBSCRIPTION r OWNER TO boss")
		p.await(p.there, slots, "s|pgoutput|f|f")
		p.await(p.here, "SELECT subname, subowner::regrole, subenabled, subslotname, subpublications FROM pg_subscription", "r|boss|f|s|{p}")
		p.refused("DROP OWNED BY boss", "55006", "DROP SUBSCRIPTION")
		p.local("DROP SUBSCRIPTION r", "DROP SUBSCRIPTION IF EXISTS r")
		p.await(p.there, slots, "")
		p.equal("t")

		p.source("CREATE TABLE u (n int); INSERT INTO u VALUES (1); CREATE PUBLICATION q FOR TABLE u",
			"SELECT pg_create_logical_replication_slot('made', 'pgoutput')", "INSERT INTO t VALUES (2, 'b')")
		p.local("CREATE DATABASE other")
		p.here = p.connect(strings.Replace(p.server.DSN(), "/miracledb?", "/other?", 1))
		p.local(p.create()+"WITH (connect = false, slot_name = 'made')", "ALTER SUBSCRIPTION s REFRESH PUBLICATION WITH (copy_data = false)", "ALTER SUBSCRIPTION s ENABLE")
		p.await(p.here, "TABLE t", "2|b")
		p.local("ALTER SUBSCRIPTION s ADD PUBLICATION q", "ALTER SUBSCRIPTION s DROP PUBLICATION p")
		p.source("INSERT INTO t VALUES (3, 'c'); INSERT INTO u VALUES (2)")
		p.equal("u")
		p.await(p.here, "TABLE t", "2|b")
	})
}

// withPassword gives the source a role app that logs in with a password, and makes subscriptions use it.
func withPassword(t *testing.T, password string) (*pair, *testenv.PostgresServer) {
	t.Parallel()
	pg := installed(t, "wal_level=logical", "max_replication_slots=1")
	p := pairWith(t, pg.DSN(), node.Config{})
	p.must(os.WriteFile(filepath.Join(pg.Dir, "data", "pg_hba.conf"), []byte("host all app 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n"), 0o600))
	p.source("CREATE ROLE app LOGIN PASSWORD '"+password+"'", "SELECT pg_reload_conf()")
	p.await(p.there, "SELECT pg_conf_load_time() > pg_postmaster_start_time()", "t")
	p.dsn = strings.Replace(p.dsn, "postgres@", "app:"+password+"@", 1)
	return p, pg
}

func TestBadInput(t *testing.T) {
	p, pg := withPassword(t, "right")
	p.refused(strings.Replace(p.create(), "right", "wrong", 1), "08006", "correct the password")
	p.refused(strings.Replace(p.create(), p.dsn, testenv.Postgres(t), 1), "55000", "On the source: ALTER SYSTEM SET wal_level = logical")
	p.refused(strings.Replace(p.create(), "sslmode=disable", "sslmode=perhaps", 1), "42601", "invalid connection string")
	p.refused(p.create(), "42704", `On the source: CREATE PUBLICATION "p"`)
	p.source(oneTable, "CREATE PUBLICATION nothing")
	p.refused(p.create(), "08006", `On the source: ALTER ROLE "app" REPLICATION`)
	p.source("ALTER ROLE app REPLICATION")
	p.refused(p.create(), "42501", `GRANT SELECT ON "public"."t" TO "app"`)
	p.source("GRANT SELECT ON t TO app")
	p.refused(p.create()+"WITH (create_slot = false)", "42704", "On the source: SELECT pg_create_logical_replication_slot('s'")
	p.refused(p.create()+"WITH (colour = 1)", "42601", "copy_data")
	p.refused(p.create()+"WITH (enabled = perhaps)", "42601", "Boolean")
	p.refused(p.create()+"WITH (slot_name = 'a b')", "42602", "lower case")
	p.refused("BEGIN;"+p.create(), "25001", "transaction block")
	p.local("ROLLBACK", "CREATE ROLE ann", "SET ROLE ann")
	p.refused(p.create(), "42501", "superuser")
	p.local("RESET ROLE")
	for columns, why := range map[string]string{"(id int PRIMARY KEY)": `lacks column "v"`, "(id int PRIMARY KEY, v date)": "type date here and text",
		"(id int, v text PRIMARY KEY)": "primary key", "(id int, v text, w int NOT NULL)": `column "w"`, "AS SELECT 1 AS id, 'a' AS v": "TRUNCATE"} {
		p.local("CREATE TABLE t " + columns)
		p.refused(p.create(), "55000", why)
		p.local("DROP TABLE t")
	}
	p.await(p.there, "SELECT count(*) FROM pg_replication_slots", "0")
	p.source("SELECT pg_create_logical_replication_slot('s', 'pgoutput', false, true)")
	p.refused(p.create(), "42710", "create_slot = false")
	p.refused(p.create()+"WITH (create_slot = false)", "55000", "two_phase")
	p.refused(p.create()+"WITH (slot_name = another)", "53400", "max_replication_slots")
	p.source("SELECT pg_drop_replication_slot('s')")
	p.local(p.create())
	p.equal("t")
	p.refused(p.create(), "42710", `subscription "s" already exists`)
	p.local("ALTER SUBSCRIPTION s SET PUBLICATION nothing")
	p.noticed(`no tables On the source: ALTER PUBLICATION "nothing" ADD TABLE`)

	pg.Kill()
	const detach = `ALTER SUBSCRIPTION "s" DISABLE; ALTER SUBSCRIPTION "s" SET (slot_name = NONE); DROP SUBSCRIPTION "s";`
	p.refused("DROP SUBSCRIPTION s", "08006", detach)
	p.shows("error", "could not connect%")
	p.local(detach)
	p.await(p.here, "TABLE pg_subscription", "")
}

// http gives the answer to a GET, or to the POST of a query.
func (p *pair) http(path, query string) string {
	method := http.MethodGet
	if query != "" {
		method = http.MethodPost
	}
	body, _ := json.Marshal(map[string]string{"sql": query})
	request, err := http.NewRequest(method, "http://"+p.server.HTTP+path, bytes.NewReader(body))
	p.must(err)
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	p.must(err)
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	p.must(err)
	return string(body)
}

func TestPasswordIsShownNowhere(t *testing.T) {
	p, _ := withPassword(t, "hunter2")
	p.source(oneTable, "ALTER ROLE app SUPERUSER")
	p.http("/v1/query", strings.Replace(p.create(), "CONNECTION", "", 1))
	p.http("/v1/query", p.create())
	p.local("CREATE USER ann PASSWORD 'x'") // the audit begins with the first password
	p.text(p.connect(p.server.DSN()), "ALTER SUBSCRIPTION s CONNECTION /* it's new */ $x$"+p.dsn+"&password=hunter2$x$")
	p.await(p.here, "SELECT count(*) FROM __audit WHERE _value LIKE '%SUBSCRIPTION%'", "1")
	shown := p.text(p.here, "TABLE pg_subscription; TABLE pg_stat_activity; TABLE miracledb_subscriptions") + p.http("/v1/history", "")
	for at, end := (log.Position{}), p.server.Log.End(); at.Less(end); { // every topic
		entries, err := p.server.Log.ReadFrom(t.Context(), at, 1<<20)
		p.must(err)
		for _, e := range entries {
			at = e.Position
			for _, b := range e.Batches {
				shown += string(b.Batch)
			}
		}
	}
	if i := strings.Index(shown, "hunter2"); i >= 0 || !strings.Contains(shown, `"connection":"postgres://app@127.0.0.1`) || !strings.Contains(shown, "syntax error") {
		t.Errorf("the password is at %d, or the catalog or the history is missing: %q", i, shown)
	}
	p.replay()
	p.source("INSERT INTO t VALUES (2)")
	p.equal("t")
}

func TestGapsAreRefused(t *testing.T) {
	t.Parallel()
	pg := installed(t, logical...)
	p := pairWith(t, pg.DSN(), node.Config{})
	p.source(oneTable)
	pause := func() {
		p.equal("t")
		p.local("ALTER SUBSCRIPTION s DISABLE")
		p.await(p.there, "SELECT active FROM pg_replication_slots", "f")
	}
	fails := func(pattern string) {
		p.Helper()
		p.local("ALTER SUBSCRIPTION s ENABLE")
		p.shows("state || ': ' || error || hint", "disabled: "+pattern+"DROP SUBSCRIPTION%")
	}
	offline := func(script string) {
		pg.Kill()
		cmd := exec.Command("sh", "-c", script)
		cmd.Dir = pg.Dir
		p.must(cmd.Run())
		p.must(pg.Restart())
		p.there = p.connect(p.dsn)
	}
	p.local(p.create() + "WITH (disable_on_error)")
	pause()
	p.source("INSERT INTO t VALUES (2)", "SELECT pg_replication_slot_advance('s', pg_current_wal_lsn())")
	fails("%ahead of the subscription%")
	p.source("SELECT pg_drop_replication_slot('s')")
	fails("%no longer exists%")

	p.local("DROP SUBSCRIPTION s", "TRUNCATE t", p.create()+"WITH (disable_on_error)")
	offline("cp -a data backup")
	p.source("INSERT INTO t SELECT generate_series(3, 3000)")
	pause()
	offline("rm -r data && mv backup data")
	fails("%restored to an older state: it has%")
	p.source("INSERT INTO t SELECT generate_series(10001, 20000)") // its WAL passes our position
	fails("%restored to an older state: it lacks%")
	p.await(p.here, "SELECT max(id) FROM t", "3000")
}

func TestRetainedWAL(t *testing.T) {
	p := newPair(t)
	p.source(oneTable)
	p.local(p.create() + "WITH (wal_alarm_mb = 1)")
	p.ready()
	const noise = "SELECT pg_logical_emit_message(true, 'noise', repeat('x', 3000000))"
	open := p.connect(p.dsn + "&application_name=forgetful")
	p.text(open, "BEGIN; INSERT INTO t VALUES (2)")
	end := p.text(p.there, noise)
	p.shows("alarm", "%retains%forgetful%pg_terminate_backend%")
	p.text(open, "ROLLBACK")
	p.await(p.there, "CHECKPOINT; SELECT restart_lsn > '"+end+"' FROM pg_replication_slots", "t") // though t is idle
	p.await(p.here, "SELECT alarm, lag_bytes, lag_seconds FROM miracledb_subscriptions", "|0|0")
	p.source("ALTER PUBLICATION p DROP TABLE t")
	p.local("ALTER SUBSCRIPTION s DISABLE")
	p.source(noise)
	p.shows("alarm", `%held by subscription "s" (disabled)%no longer publishes public.t%`)
	p.await(p.here, "SELECT lag_bytes >= 3000000, lag_seconds > 0 FROM miracledb_subscriptions", "t|t")
	if health := p.http("/v1/health", ""); !strings.Contains(health, "MiB of WAL on the source") {
		t.Errorf("no alarm in %s", health)
	}
	p.local("CREATE USER ann PASSWORD 'x'", "SET ROLE ann")
	p.await(p.here, "SELECT state, alarm, subconninfo FROM miracledb_subscriptions, pg_subscription", "disabled||")
	p.server.HTTP = "ann:x@" + p.server.HTTP
	if health := p.http("/v1/health", ""); strings.Contains(health, "MiB of WAL") || !strings.Contains(health, "needs attention") {
		t.Errorf("a role that is no superuser reads %s", health)
	}
}
