package postgres_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// logical are the settings of a source. It streams all but small transactions.
var logical = []string{"wal_level=logical", "logical_decoding_work_mem=64kB", "max_prepared_transactions=4", "timezone=UTC"}

// patience bounds every wait; no test depends on how long one takes.
const patience = 90 * time.Second

// pair is a source and a server.
type pair struct {
	*testing.T
	dsn         string
	server      *nodetest.Server
	there, here *pgx.Conn
	notices     []string
}

func newPair(t *testing.T) *pair {
	t.Parallel()
	return pairWith(t, testenv.Postgres(t, logical...), node.Config{})
}

func pairWith(t *testing.T, dsn string, c node.Config) *pair {
	p := &pair{T: t, dsn: dsn}
	p.there = p.connect(dsn)
	p.start(c)
	return p
}

// onEachVersion runs a test against PostgreSQL 15 and a newer one.
func onEachVersion(t *testing.T, test func(*pair)) {
	t.Parallel()
	t.Run("15", func(t *testing.T) { test(newPair(t)) })
	t.Run("newer", func(t *testing.T) {
		t.Parallel()
		test(pairWith(t, testenv.PostgresOf(t, testenv.NewerPostgresBin(t), logical...).DSN(), node.Config{}))
	})
}

// installed starts a source whose processes and files the test can reach.
func installed(t *testing.T, settings ...string) *testenv.PostgresServer {
	bin, err := testenv.PostgresBin()
	testenv.Need(t, "PostgreSQL 15", err)
	return testenv.PostgresOf(t, bin, settings...)
}

func (p *pair) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *pair) connect(dsn string) *pgx.Conn {
	config, err := pgx.ParseConfig(dsn)
	p.must(err)
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { p.notices = append(p.notices, n.Message+" "+n.Hint) }
	c, err := pgx.ConnectConfig(p.Context(), config)
	p.must(err)
	p.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

func (p *pair) start(c node.Config) {
	p.server = nodetest.StartWith(p, c)
	p.here = p.connect(p.server.DSN())
}

func (p *pair) source(statements ...string) {
	p.Helper()
	nodetest.Exec(p.T, p.there, statements...)
}

func (p *pair) local(statements ...string) {
	p.Helper()
	nodetest.Exec(p.T, p.here, statements...)
}

func (p *pair) create() string {
	return "CREATE SUBSCRIPTION s CONNECTION '" + p.dsn + "' PUBLICATION p "
}

// subscribe publishes all tables and waits for their copy.
func (p *pair) subscribe(clauses ...string) {
	p.Helper()
	p.source("CREATE PUBLICATION p FOR ALL TABLES")
	p.local(p.create() + strings.Join(clauses, " "))
	p.ready()
}

func (p *pair) ready() {
	p.Helper()
	p.await(p.here, "SELECT DISTINCT state, table_state FROM miracledb_subscriptions", "streaming|ready")
}

func (p *pair) text(c *pgx.Conn, query string) string {
	p.Helper()
	return nodetest.Text(p.T, c, query)
}

func sorted(text string) []string { return slices.Sorted(strings.SplitSeq(text, "\n")) }

// await waits until a query gives the rows of want, in any order.
func (p *pair) await(c *pgx.Conn, query, want string) {
	p.Helper()
	wanted := sorted(want)
	for began := time.Now(); ; time.Sleep(5*time.Millisecond + time.Since(began)/8) {
		text, err := nodetest.TextErr(p.Context(), c, query)
		got := sorted(text)
		if err == nil && slices.Equal(got, wanted) {
			return
		}
		if time.Since(began) > patience {
			i := 0
			for i < min(len(got), len(wanted))-1 && got[i] == wanted[i] {
				i++
			}
			p.Fatalf("%s: error %v, %d rows, want %d; first difference:\n got %.2000s\nwant %.2000s\n%s", query, err, len(got), len(wanted), got[i], wanted[i],
				p.text(p.here, "SELECT * FROM miracledb_subscriptions"))
		}
	}
}

// equal waits until tables have the source's rows.
func (p *pair) equal(tables ...string) {
	p.Helper()
	for _, table := range tables {
		p.await(p.here, "SELECT * FROM "+table, p.text(p.there, "SELECT * FROM "+table))
	}
}

// shows waits until a column of miracledb_subscriptions matches a pattern of LIKE.
func (p *pair) shows(column, pattern string) {
	p.Helper()
	p.await(p.here, "SELECT bool_and("+column+" LIKE $$"+pattern+"$$) FROM miracledb_subscriptions", "t")
}

// refused wants a statement to fail with a SQLSTATE, and with advice in its message or hint.
func (p *pair) refused(statement, state, advice string) {
	p.Helper()
	_, err := p.here.Exec(p.Context(), statement)
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != state || !strings.Contains(e.Message+" "+e.Hint, advice) {
		p.Errorf("%s gives %#v, want %s with %q", statement, err, state, advice)
	}
}

func (p *pair) noticed(text string) {
	p.Helper()
	if all := strings.Join(p.notices, "\n"); !strings.Contains(all, text) {
		p.Errorf("no notice has %q:\n%s", text, all)
	}
}

// toasted is a text that PostgreSQL stores out of line, made from a column id.
const toasted = "(SELECT string_agg(md5(id || '/' || n), '') FROM generate_series(1, 150) n)"
