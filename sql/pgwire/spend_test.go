package pgwire_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/pgwire"
)

func connectAs(t testing.TB, s *nodetest.Server, user string) *pgx.Conn {
	t.Helper()
	c, err := pgx.Connect(t.Context(), "postgres://"+user+"@"+s.PG+"/miracledb?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

func stateOf(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return fmt.Sprint(err)
}

// owe puts a role far into debt.
func owe(t *testing.T, c *pgx.Conn) {
	t.Helper()
	nodetest.Exec(t, c, "BEGIN;"+strings.Repeat("SELECT 1;", 3000)+"COMMIT")
	nodetest.Refused(t, c, "SELECT 1", "53400")
	if err := c.PgConn().ExecParams(t.Context(), "SELECT 1", nil, nil, nil, nil).Read().Err; stateOf(err) != "53400" {
		t.Errorf("a query of the extended protocol: %v", err)
	}
}

// A script has the same effect over the rate as without one, in the simple and the extended protocol.
func TestScriptOverTheRate(t *testing.T) {
	s := nodetest.Start(t)
	root := s.Connect(t)
	nodetest.Exec(t, root, "CREATE TABLE t (id int PRIMARY KEY, tenant text)", "CREATE USER app SUPERUSER", "ALTER ROLE app SET miracledb.statements_per_second = 40")
	nodetest.Refused(t, root, "ALTER ROLE app SET miracledb.statements_per_second = 'abc'", "22023")
	c := connectAs(t, s, "app")
	nodetest.Exec(t, c, "SET statement_timeout = '1min'", "BEGIN;"+strings.Repeat("SELECT 1;", 50)+"COMMIT")
	for i := range 8 {
		for _, statement := range []string{fmt.Sprintf("SELECT set_config('app.tenant', '%d', false)", i),
			fmt.Sprintf("WITH w AS (INSERT INTO t VALUES (%d, current_setting('app.tenant'))) SELECT 1", i), "BEGIN", "SELECT 1", "DELETE FROM t", "ROLLBACK"} {
			var err error
			if i%2 == 0 {
				_, err = c.Exec(t.Context(), statement)
			} else {
				err = c.PgConn().ExecParams(t.Context(), statement, nil, nil, nil, nil).Read().Err
			}
			if err != nil {
				t.Fatalf("%s: %v", statement, err)
			}
		}
	}
	var batch pgconn.Batch
	batch.ExecParams("SELECT 1", nil, nil, nil, nil)
	batch.ExecParams("INSERT INTO t VALUES (8, '8')", nil, nil, nil, nil)
	nodetest.Exec(t, c, "BEGIN;"+strings.Repeat("SELECT 1;", 50)+"COMMIT")
	if _, err := c.PgConn().ExecBatch(t.Context(), &batch).ReadAll(); err != nil {
		t.Errorf("a batch that begins with a query: %v", err)
	}
	nodetest.Expect(t, root, "SELECT count(*) FROM t WHERE id::text = tenant", "9")
}

func TestResetsAndCancelsPass(t *testing.T) {
	s := nodetest.Start(t)
	root := s.Connect(t)
	nodetest.Exec(t, root, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)", "CREATE USER app SUPERUSER", "ALTER ROLE app SET miracledb.statements_per_second = 2")
	c := connectAs(t, s, "app")
	nodetest.Exec(t, c, "SET app.tenant = 'first'")
	owe(t, c)
	nodetest.Exec(t, c, "SELECT pg_advisory_unlock_all(); CLOSE ALL; UNLISTEN *; RESET ALL; DEALLOCATE ALL; SET SESSION AUTHORIZATION DEFAULT", "DISCARD ALL", "BEGIN")
	waiting := func(statement string, release func()) error {
		done := make(chan error, 1)
		go func() { _, err := c.Exec(t.Context(), statement); done <- err }()
		nodetest.Eventually(t, root, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'RateLimit'", "1")
		release()
		return <-done
	}
	if err := waiting("DELETE FROM t", func() { _ = c.PgConn().CancelRequest(t.Context()) }); stateOf(err) != "57014" {
		t.Errorf("a canceled wait: %v", err)
	}
	if status := c.PgConn().TxStatus(); status != 'E' {
		t.Errorf("the transaction's status is %c", status)
	}
	nodetest.Exec(t, c, "COMMIT")
	lift := func() { nodetest.Exec(t, root, "ALTER ROLE app RESET miracledb.statements_per_second") }
	if err := waiting("INSERT INTO t VALUES (2)", lift); err != nil {
		t.Errorf("after the limit was lifted: %v", err)
	}
	nodetest.Expect(t, c, "SELECT count(*), current_setting('app.tenant') FROM t", "2|")
}

func TestAddressOverItsRate(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE USER loader", "CREATE USER ann")
	s.Limit(access.Limits{Address: 20})
	owe(t, connectAs(t, s, "loader"))
	if _, err := pgx.Connect(t.Context(), "postgres://loader@"+s.PG+"/miracledb?sslmode=prefer"); stateOf(err) != "53300" || !strings.Contains(err.Error(), "20 requests a second") {
		t.Errorf("a connection of the debtor: %v", err)
	}
	nodetest.Expect(t, connectAs(t, s, "ann"), "SELECT current_user", "ann")
}

func TestSuperusersKeepSessions(t *testing.T) {
	s := nodetest.Start(t)
	root := s.Connect(t)
	nodetest.Exec(t, root, "CREATE USER app")
	open := 1
	for ; ; open++ {
		session, err := s.Database().Open(t.Context(), sql.Options{User: "app"})
		if err != nil {
			break
		}
		defer func() { _ = session.Close() }()
	}
	nodetest.Expect(t, root, "SHOW max_connections", fmt.Sprint(open+3))
	if _, err := pgx.Connect(t.Context(), "postgres://app@"+s.PG+"/miracledb"); stateOf(err) != "53300" {
		t.Errorf("one more of the application: %v", err)
	}
	nodetest.Expect(t, connectAs(t, s, "miracledb"), "SELECT 1", "1")
}

func TestSilentSocketsGiveWay(t *testing.T) {
	s := nodetest.Start(t)
	relay := func(context.Context, pgwire.Origin) (net.Conn, error) { return net.Dial("tcp", s.PG) }
	t.Run("local", func(t *testing.T) { silentSocketsGiveWay(t, pgwire.Options{Database: s.Database(), MaxConnections: 3}) })
	t.Run("relayed", func(t *testing.T) { silentSocketsGiveWay(t, pgwire.Options{Relay: relay, MaxConnections: 3}) })
}

func silentSocketsGiveWay(t *testing.T, o pgwire.Options) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	serving.Go(func() { _ = pgwire.New(o).Serve(ctx, ln) })
	defer serving.Wait()
	defer stop()
	small := &nodetest.Server{PG: ln.Addr().String()}
	first := connectAs(t, small, "miracledb")
	nodetest.Exec(t, first, "SELECT 1")
	for range 10 {
		dial(t, small)
	}
	nodetest.Expect(t, connectAs(t, small, "miracledb"), "SELECT 1", "1")
	nodetest.Expect(t, first, "SELECT 1", "1")
}

// reader starts a server with a table, and returns a function that reads a row by key as ann and tells how long that took.
func reader(t testing.TB) (*nodetest.Server, func() time.Duration) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t SELECT generate_series(1, 1000)", "CREATE USER flood", "CREATE USER ann",
		"GRANT ALL ON t TO public")
	c := connectAs(t, s, "ann")
	return s, func() time.Duration {
		time.Sleep(10 * time.Millisecond) // within ann's share of the limits
		began, id := time.Now(), 0
		if err := c.QueryRow(t.Context(), "SELECT id FROM t WHERE id = $1", 7).Scan(&id); err != nil || id != 7 {
			t.Fatalf("%d, %v", id, err)
		}
		return time.Since(began)
	}
}

// flood sends reads, writes and long transactions from ann's address as fast as the server answers, until stop is called.
func flood(t testing.TB, s *nodetest.Server) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var flooding sync.WaitGroup
	statements := []string{"SELECT count(*) FROM t", "UPDATE t SET id = id WHERE id = 7", "BEGIN;" + strings.Repeat("SELECT 1;", 500) + "COMMIT"}
	var conns []*pgx.Conn
	for range 2 * len(statements) {
		conns = append(conns, connectAs(t, s, "flood"))
	}
	for i, c := range conns {
		flooding.Go(func() {
			for ctx.Err() == nil && !c.IsClosed() {
				_, _ = c.Exec(ctx, statements[i%len(statements)])
			}
		})
	}
	return func() { cancel(); flooding.Wait() }
}

var floodLimits = map[string]access.Limits{"no limit": {}, "user rate": {User: 400}, "address rate": {Address: 400}}

func TestReadsBesideFlood(t *testing.T) {
	for name, limits := range floodLimits {
		t.Run(name, func(t *testing.T) {
			s, read := reader(t)
			s.Limit(limits)
			defer flood(t, s)()
			for range 60 {
				read()
			}
		})
	}
}

// BenchmarkBesideFlood reports the latency of one user's reads by key, on an idle server and while another user floods it. Clients and server are one process.
func BenchmarkBesideFlood(b *testing.B) {
	for name, limits := range floodLimits {
		b.Run(name, func(b *testing.B) {
			s, read := reader(b)
			s.Limit(limits)
			measure := func(phase string) {
				times := make([]time.Duration, 300)
				for i := range times {
					times[i] = read()
				}
				slices.Sort(times)
				b.ReportMetric(float64(times[len(times)/2].Microseconds()), phase+"-p50-µs")
				b.ReportMetric(float64(times[len(times)*99/100].Microseconds()), phase+"-p99-µs")
			}
			measure("idle")
			defer flood(b, s)()
			measure("flood")
			b.ReportMetric(0, "ns/op")
		})
	}
}
