package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// askDirectly sends a request such as "POST /path" to one origin, follows no redirect, and returns the status and the body.
func askDirectly(transport http.RoundTripper, origin, route, body string, headers ...string) string {
	method, path, _ := strings.Cut(route, " ")
	r, _ := http.NewRequest(method, origin+path, strings.NewReader(body))
	r.Close = true
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(r)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	answer, _ := io.ReadAll(response.Body)
	return fmt.Sprintf("%d %s", response.StatusCode, answer)
}

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in: %.600s", part, text)
		}
	}
}

func inBackground(f func() string) <-chan string {
	result := make(chan string, 1)
	go func() { result <- f() }()
	return result
}

func stateInBackground(t *testing.T, c *pgx.Conn, statement string) <-chan string {
	return inBackground(func() string {
		_, err := c.Exec(t.Context(), statement)
		return fixture.StateOfError(err)
	})
}

func TestFollowerTakesWrites(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 1}) // a sole voter keeps the lead on an overloaded machine
	leader, follower, admin := cluster.Leader(t), cluster.Add(t, true), cluster.Connect(t)
	follower.Await(t)
	ask := func(route, body string, headers ...string) string {
		return askDirectly(nil, "http://"+follower.HTTP, route, body, headers...)
	}
	const sleeping = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'INSERT%pg_sleep%'"

	wantParts(t, ask("POST /registry/subjects/s/versions", `{"schema": "\"string\""}`), `200 {"id":1`)
	wantParts(t, ask("GET /registry/subjects", ""), `200 ["s"]`)
	wantParts(t, ask("POST /v1/import?file=big.csv", "n,text\n"+strings.Repeat("1,"+strings.Repeat("x", 999)+"\n", 3000)), "200 ")
	wantParts(t, ask("POST /v1/query", `{"sql": "SELECT count(*), pg_is_in_recovery() AS follows FROM big"}`), `"count":"3000","follows":true`)
	wantParts(t, ask("POST /v1/query", `{"sql": "SELECT 1; CREATE TABLE t (n int PRIMARY KEY)"}`, "Accept", "application/x-ndjson"), "200 ", "CREATE TABLE")
	wantParts(t, ask("POST /v1/query", `{"sql": "INSERT INTO t VALUES (1)"}`, "Origin", "http://"+follower.HTTP), "200 ")
	wantParts(t, ask("POST /v1/query", `{"sql": "INSERT INTO t VALUES (1)"}`), "409 ", "23505")
	wantParts(t, ask("POST /v1/query", `{"sql": "INSERT INTO t VALUES (9)"}`, "Origin", "http://other.example"), "403 ")
	slow := inBackground(func() string {
		return ask("POST /v1/query", `{"sql": "INSERT INTO t SELECT 9 FROM pg_sleep(300)", "id": "slow"}`)
	})
	nodetest.Eventually(t, admin, sleeping, "1")
	wantParts(t, ask("DELETE /v1/query/slow", ""), "204 ")
	wantParts(t, <-slow, "57014")

	// The follower does not have the table yet.
	cluster.Slow(leader, follower, 200*time.Millisecond)
	nodetest.Exec(t, admin, "CREATE TABLE fresh (n int)")
	wantParts(t, ask("POST /v1/query", `{"sql": "INSERT INTO fresh VALUES (1)"}`), "200 ")
	cluster.Heal()

	standby, relayed := follower.Connect(t), follower.ConnectToLeader(t)
	nodetest.Refused(t, standby, "INSERT INTO t VALUES (2)", "25006")
	nodetest.Expect(t, relayed, "INSERT INTO t VALUES (2) RETURNING pg_is_in_recovery()", "f")
	canceled := stateInBackground(t, relayed, "INSERT INTO t SELECT 9 FROM pg_sleep(300)")
	nodetest.Eventually(t, admin, sleeping, "1")
	fixture.MustSucceed(t, relayed.PgConn().CancelRequest(t.Context()))
	wantParts(t, <-canceled, "57014")
	abandoned := stateInBackground(t, relayed, "INSERT INTO t SELECT 9 FROM pg_sleep(300)")
	nodetest.Eventually(t, admin, sleeping, "1")
	_ = relayed.PgConn().Conn().Close()
	<-abandoned
	nodetest.Eventually(t, admin, sleeping, "0")

	written := nodetest.Text(t, admin, "SELECT pg_current_wal_lsn()")
	nodetest.Eventually(t, standby, "SELECT pg_last_wal_replay_lsn() >= '"+written+"', now() - pg_last_xact_replay_timestamp() < '10 min'", "t|t")
	nodetest.Refused(t, standby, "SELECT pg_current_wal_lsn()", "55000")
	nodetest.Eventually(t, admin, "SELECT application_name, state, sync_state, pg_current_wal_lsn() - replay_lsn, pg_last_wal_replay_lsn() IS NULL FROM pg_stat_replication",
		"member 2|streaming|async|0|t")
	nodetest.Expect(t, cluster.Connect(t), "CREATE ROLE plain LOGIN; SET ROLE plain; SELECT count(*), count(client_addr), count(replay_lsn) FROM pg_stat_replication", "1|0|0")

	// A leader that hangs holds no client, and a request of which it has committed a part is not sent again.
	nodetest.Exec(t, admin, "CREATE TABLE once (n int)")
	slow = inBackground(func() string {
		return ask("POST /v1/query", `{"sql": "INSERT INTO once VALUES (1); COMMIT;INSERT INTO t SELECT 9 FROM pg_sleep(300)"}`)
	})
	relayed = follower.ConnectToLeader(t)
	abandoned = stateInBackground(t, relayed, "INSERT INTO t SELECT 9 FROM pg_sleep(300)")
	nodetest.Eventually(t, admin, sleeping, "2")
	leader.Signal(syscall.SIGSTOP)
	wantParts(t, <-slow, "503 ", "08007")
	if <-abandoned; !relayed.IsClosed() {
		t.Error("the session outlasts its leader")
	}

	// Without a leader, a superuser still reads.
	fixture.AwaitStatus(t, follower.HTTP, "/readyz", http.StatusServiceUnavailable)
	wantParts(t, ask("POST /registry/subjects/s/versions", `{"schema": "\"int\""}`), "503 ", "was not run")
	wantParts(t, ask("POST /v1/query", `{"sql": "SET miracledb.read = session; SET miracledb.max_age = 0; SELECT sum(n) FROM t"}`), `"sum":"3"`)
	nodetest.Refused(t, follower.Connect(t), "SET miracledb.read = session; TABLE t", "57P03")
	nodetest.Expect(t, follower.Connect(t), "SET miracledb.read = session; SET miracledb.max_age = 0; SELECT sum(n) FROM t", "3")
	_, err := pgx.Connect(t.Context(), follower.DSN()+"&user=plain")
	wantParts(t, fixture.StateOfError(err), "57P03")
	leader.Signal(syscall.SIGCONT)
	nodetest.Expect(t, cluster.Connect(t), "SELECT sum(n), (SELECT count(*) FROM once) FROM t", "3|1")
}

// The leader sees a follower's client with its own role, address and TLS state. Each member has another certificate.
func TestForwardingKeepsTheClient(t *testing.T) {
	t.Parallel()
	authority := testenv.NewAuthority(t)
	configure := func(name string, join ...string) node.Config {
		files := certs.Options{ClientCA: authority.File}
		files.Cert, files.Key = authority.Issue(pkix.Name{CommonName: name})
		free := node.Address{HostPort: "127.0.0.1:0"}
		return node.Config{Data: t.TempDir(), PG: free, HTTP: free, Kafka: free, Secure: true, TLS: files, ClusterTLS: files, ClusterAddress: testenv.FreeAddress(t),
			PGLeader: node.Address{HostPort: testenv.FreeAddress(t), Asked: true}, Join: join, Follow: join != nil, BootstrapUser: "miracledb", BootstrapPassword: "a long password"}
	}
	first := configure("first")
	second, misrouted := configure("second", first.ClusterAddress), configure("misrouted", first.ClusterAddress)
	first.ClusterDial = func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", second.ClusterAddress)
	}
	nodetest.StartWith(t, first)
	follower := nodetest.StartWith(t, second)
	wantParts(t, fmt.Sprint(fixture.OpenAndClose(misrouted)), "cannot connect back")

	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 7)}}
	run := func(options, statement string) string {
		config, err := pgx.ParseConfig("postgres://" + second.PGLeader.HostPort + "/miracledb?sslrootcert=" + authority.File + "&" + options)
		fixture.MustSucceed(t, err)
		config.DialFunc = dialer.DialContext
		c, err := pgx.ConnectConfig(t.Context(), config)
		if err != nil {
			return err.Error()
		}
		defer func() { _ = c.Close(t.Context()) }()
		return nodetest.Text(t, c, statement)
	}
	const admin = "user=miracledb&password=a%20long%20password"
	const whoAmI = "INSERT INTO seen SELECT concat_ws(' ', current_user, client_addr, ssl) FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) WHERE pid = pg_backend_pid() RETURNING *"
	wantParts(t, run(admin+"&sslmode=verify-full&channel_binding=require",
		"CREATE TABLE seen (who text); CREATE USER ann PASSWORD 'secret'; GRANT SELECT, INSERT ON seen TO ann; "+whoAmI), "miracledb 127.0.0.7 t")
	wantParts(t, run(admin+"&sslmode=disable", whoAmI), "28000")
	wantParts(t, run("user=ann&password=wrong&sslmode=require", whoAmI), "28P01")
	cert, key := authority.Issue(pkix.Name{CommonName: "ann"})
	wantParts(t, run("user=ann&sslmode=require&sslcert="+cert+"&sslkey="+key, whoAmI), "ann 127.0.0.7 t")
	wantParts(t, run("user=miracledb&sslmode=require&sslcert="+cert+"&sslkey="+key, whoAmI), "28P01")

	transport := &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: &tls.Config{RootCAs: authority.Pool()}}
	ask := func(prefix, statement string, headers ...string) string {
		return askDirectly(transport, prefix+follower.HTTP, "POST /v1/query", fmt.Sprintf(`{"sql": %q}`, statement), headers...)
	}
	wantParts(t, ask("https://miracledb:a%20long%20password@", "CREATE TABLE later ()"), "200 ") // the follower then has the role
	wantParts(t, ask("https://ann:secret@", whoAmI), "ann 127.0.0.7 t")
	wantParts(t, ask("https://ann:secret@", whoAmI, "X-Forwarded-For", "192.0.2.5"), "ann 192.0.2.5 t")
	wantParts(t, ask("https://ann:secret@", "DROP TABLE seen"), "403 ")
	wantParts(t, ask("https://", whoAmI), "401 ")
	wantParts(t, ask("http://ann:secret@", whoAmI), "28000")
}
