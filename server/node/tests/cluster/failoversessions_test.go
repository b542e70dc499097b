package cluster_test

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

var _ = onFailover("sequences", func(t *testing.T, f *failover) {
	c := f.Connect(t)
	nodetest.Exec(t, c, "CREATE SEQUENCE tickets; CREATE SEQUENCE placed", "SELECT setval('placed', 500)")
	for _, draws := range []string{"1", "100"} { // each follower reads the counter before its last change too
		nodetest.Exec(t, c, "SELECT nextval('tickets') FROM generate_series(1, "+draws+")")
		for _, m := range f.Others(f.old) {
			nodetest.Expect(t, m.Connect(t), fixture.ReadsLatest+"; SELECT last_value >= "+draws+" FROM tickets", "t")
		}
	}
	f.fail()
	nodetest.Expect(t, f.Connect(t), "SELECT nextval('tickets') > 101, nextval('placed')", "t|501")
})

var _ = onFailover("unlogged tables", func(t *testing.T, f *failover) {
	const query = fixture.ReadsLatest + "; SELECT relpersistence, (TABLE unlogged) FROM pg_class WHERE relname = 'unlogged'"
	nodetest.Exec(t, f.Connect(t), "CREATE UNLOGGED TABLE unlogged AS SELECT 1 AS n")
	nodetest.Expect(t, f.Others(f.old)[0].Connect(t), query, "p|1")
	f.fail()
	nodetest.Expect(t, f.Connect(t), query, "u|1")
})

var _ = onFailover("sessions", func(t *testing.T, f *failover) {
	c := f.Connect(t)
	nodetest.Exec(t, c, "CREATE TYPE shade AS ENUM ('dark'); CREATE TABLE held (id int PRIMARY KEY, s shade)", "INSERT INTO held VALUES (1, 'dark')",
		"BEGIN; ALTER TYPE shade ADD VALUE 'undone'; ROLLBACK", "CREATE TEMP TABLE scratch AS SELECT 1; SELECT pg_advisory_lock(7); LISTEN news",
		"BEGIN; DELETE FROM held; INSERT INTO held VALUES (2, 'dark'); NOTIFY news, 'undone'")
	var readers []*pgx.Conn
	for _, m := range f.Others(f.old) {
		readers = append(readers, m.Connect(t))
		nodetest.Exec(t, readers[len(readers)-1], fixture.ReadsLatest, "DECLARE kept CURSOR WITH HOLD FOR TABLE held")
	}
	f.fail()
	c = f.Connect(t)
	nodetest.Expect(t, c, "SELECT pg_try_advisory_lock(7); TABLE held FOR UPDATE NOWAIT; SELECT enum_range(NULL::shade)", "t\n1|dark\n{dark}")
	nodetest.Exec(t, c, "CREATE TEMP TABLE scratch (n int)", "ALTER TYPE shade ADD VALUE 'light'", "INSERT INTO held VALUES (2, 'light')", "LISTEN news", "NOTIFY news, 'done'")
	if n, err := c.WaitForNotification(t.Context()); err != nil || n.Payload != "done" {
		t.Errorf("notified of %v, %v", n, err)
	}
	for i, m := range f.Others(f.old) {
		if m == f.Leader(t) {
			wantTerminated(t, readers[i])
		} else {
			nodetest.Expect(t, readers[i], "FETCH kept; SELECT s FROM held WHERE id = 2", "1|dark\nlight")
		}
	}
})

var _ = onFailover("large load", func(t *testing.T, f *failover) {
	c, committed, follower := f.Connect(t), make(chan error, 1), f.Others(f.old)[0]
	loading := func(m *nodetest.Member) bool {
		return slices.ContainsFunc(m.View().Topics, func(name string) bool { return strings.HasPrefix(name, "__loading-") })
	}
	f.failAfter(func() {
		_, err := c.Exec(t.Context(), "BEGIN; CREATE TABLE loaded AS SELECT n, md5(n::text) FROM generate_series(1, 20000) n")
		for _, m := range f.Others(f.old) {
			f.Slow(m, f.old, 700*time.Millisecond)
		}
		go func() {
			if err == nil {
				_, err = c.Exec(t.Context(), "COMMIT")
			}
			committed <- err
		}()
		for len(committed) == 0 && !loading(follower) {
			time.Sleep(5 * time.Millisecond)
		}
	})
	err, c := <-committed, f.Connect(t)
	if nodetest.OutcomeOf(err) == nodetest.Failed || loading(f.Leader(t)) {
		t.Errorf("the commit has ended with %v, and the topics are %q", err, f.Leader(t).View().Topics)
	}
	if nodetest.Text(t, c, "SELECT to_regclass('loaded')") == "" && err != nil {
		nodetest.Exec(t, c, "CREATE TABLE loaded AS SELECT n, md5(n::text) FROM generate_series(1, 20000) n")
	} else {
		t.Log("the load has outrun the kill")
	}
	nodetest.Expect(t, c, "SELECT count(*) FROM loaded", "20000")
})

var _ = onFailover("subscription", func(t *testing.T, f *failover) {
	dsn := testenv.Postgres(t, "wal_level=logical")
	source, err := pgx.Connect(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = source.Close(t.Context()) }()
	const insert, rows = "INSERT INTO mirrored SELECT 1 FROM generate_series(1, 10)", "SELECT count(*) FROM mirrored" // without a key, so that repeats show
	nodetest.Exec(t, source, "CREATE TABLE mirrored (n int); ALTER TABLE mirrored REPLICA IDENTITY FULL; CREATE PUBLICATION p FOR TABLE mirrored", insert)
	c := f.Connect(t)
	nodetest.Exec(t, c, "CREATE SUBSCRIPTION mirror CONNECTION '"+dsn+"' PUBLICATION p")
	nodetest.Eventually(t, c, rows, "10")
	nodetest.Exec(t, c, "INSERT INTO mirrored VALUES (0)")
	nodetest.Expect(t, c, "SELECT verify_subscription('mirror')", "f")
	nodetest.Expect(t, f.Others(f.old)[0].Connect(t), fixture.ReadsLatest+"; SELECT DISTINCT state FROM miracledb_subscriptions", "standby")
	f.failAfter(func() {
		for range 20 {
			if _, err := source.Exec(t.Context(), insert); err != nil {
				t.Error(err)
			}
		}
	})
	nodetest.Exec(t, source, insert, "INSERT INTO mirrored VALUES (2)")
	c = f.Connect(t)
	nodetest.Eventually(t, c, "SELECT max(n) FROM mirrored", "2")
	nodetest.Expect(t, c, rows, "222")
	nodetest.Expect(t, c, "SELECT table_differs FROM miracledb_subscriptions", "t")
	nodetest.Exec(t, c, "SELECT resync_table('mirrored')")
	nodetest.Eventually(t, c, rows, "221")
	nodetest.Exec(t, c, "DROP SUBSCRIPTION mirror")
})

var _ = onFailover("properties, audit and history", func(t *testing.T, f *failover) {
	follower := f.Others(f.old)[0]
	nodetest.Exec(t, f.Connect(t), "CREATE USER ann PASSWORD 'secret'")
	var token struct{ Token string }
	if err := json.Unmarshal([]byte(fixture.MustAsk(t, follower.HTTP, "POST", "/v1/tokens", `{"role": "ann", "expires": "1h"}`)), &token); err != nil {
		t.Fatal(err)
	}
	asAnn := []string{"Authorization", "Bearer " + token.Token}
	fixture.MustAsk(t, f.old.HTTP, "PUT", "/v1/saved/mine", `{"sql": "SELECT 'saved'"}`, asAnn...)
	fixture.MustAsk(t, follower.HTTP, "POST", "/registry/subjects/kept-value/versions", `{"schema": "\"long\""}`)
	nodetest.Exec(t, follower.Connect(t), fixture.ReadsLatest+"; SELECT 1")
	fixture.MustAsk(t, follower.HTTP, "POST", "/v1/query", `{"sql": "SELECT 'before'"}`, asAnn...)
	if history := fixture.MustAsk(t, follower.HTTP, "GET", "/v1/history", "", asAnn...); !strings.Contains(history, "before") {
		t.Errorf("a follower's own history: %s", history)
	}
	f.fail()
	follower = f.Others(f.Leader(t))[0]
	follower.Await(t)
	fixture.MustAsk(t, follower.HTTP, "POST", "/v1/query", `{"sql": "SELECT 'after'"}`, asAnn...)
	if status, _ := fixture.Ask(follower.HTTP, "POST", "/v1/login", `{"user": "ann", "password": "wrong"}`); status != http.StatusUnauthorized {
		t.Errorf("a wrong password: %d", status)
	}
	fixture.MustAsk(t, follower.HTTP, "POST", "/v1/login", `{"user": "ann", "password": "secret"}`)
	fixture.MustAsk(t, follower.HTTP, "POST", "/registry/subjects/kept-value/versions", `{"schema": "\"double\""}`)
	for _, m := range []*nodetest.Member{follower, f.Leader(t)} {
		nodetest.Exec(t, m.Connect(t), fixture.ReadsLatest+"; SELECT 1")
		answers := fixture.MustAsk(t, m.HTTP, "GET", "/v1/history", "", asAnn...) + fixture.MustAsk(t, m.HTTP, "GET", "/v1/saved/mine", "", asAnn...) +
			fixture.MustAsk(t, m.HTTP, "GET", "/registry/subjects/kept-value/versions", "")
		for _, want := range []string{"before", "after", "saved", "[1,2]"} {
			if !strings.Contains(answers, want) {
				t.Errorf("%q is missing in %s", want, answers)
			}
		}
	}
	nodetest.Until(t, "the follower's refusal in the leader's audit", func() bool {
		_, records := fixture.Ask(f.Leader(t).HTTP, "GET", "/v1/topics/"+node.AuditTopic+"/records", "")
		return strings.Contains(records, "refusal")
	})
})

// One repository takes backups from any member, and restores into a single node.
var _ = onFailover("backups", func(t *testing.T, f *failover) {
	repo, follower := "file://"+t.TempDir(), f.Others(f.old)[0]
	backUp := func(m *nodetest.Member) {
		t.Helper()
		if answer := fixture.MustAsk(t, m.HTTP, "POST", "/v1/backups", `{"repo": "`+repo+`"}`); !strings.Contains(answer, `"backup":`) {
			t.Fatal(answer)
		}
	}
	nodetest.Exec(t, f.Connect(t), "CREATE TABLE saved AS SELECT 1 AS n; CREATE MATERIALIZED VIEW saved_sum AS SELECT sum(n) FROM saved")
	backUp(f.old)
	nodetest.Exec(t, f.Connect(t), "INSERT INTO saved VALUES (2)")
	backUp(follower)
	f.fail()
	nodetest.Exec(t, f.Connect(t), "INSERT INTO saved VALUES (4)")
	follower = f.Others(f.Leader(t))[0]
	follower.Await(t)
	backUp(follower)
	store, err := backup.Open(repo)
	dir := filepath.Join(t.TempDir(), "data")
	if err == nil {
		_, err = node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: store, Data: dir, Target: backup.Target{Latest: true}})
	}
	if err != nil {
		t.Fatal(err)
	}
	restored := nodetest.StartProcess(t, dir)
	nodetest.Expect(t, restored.Connect(t), "INSERT INTO saved VALUES (8); COMMIT; TABLE saved_sum", "15")
})
