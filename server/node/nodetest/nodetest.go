// Package nodetest runs whole servers in tests: on free ports, in directories of their own.
//
// A test package that uses it has a TestMain that calls Main, because the analytical engine's child process is the test
// binary itself.
//
// StartCluster runs the members of a Raft cluster as processes, whose links a test can cut or slow.
//
// With MIRACLEDB_TEST_LOG=kafka, each server that starts on a new directory has Apache Kafka as its log, and its Kafka address
// is the broker's. kafka.txt lists the tests that cannot run so, and `make conformance-kafka` names the suites.
package nodetest

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/sql/duck"
)

// Main runs a package's tests; in the engine's child process it is the engine.
func Main(m *testing.M) {
	_ = os.Unsetenv("GOGC") // the Makefile sets it, and servers are tested with their own policy
	if duck.ChildMain() {
		return
	}
	node.Config{Memory: 16 * limit.GiB}.LimitHeap() // with Go's default, the collector takes a sixth of the tests' time
	if dir := os.Getenv(processEnv); dir != "" {
		os.Exit(serve(dir))
	}
	if spec := os.Getenv(memberEnv); spec != "" {
		if err := serveMember(spec); err != nil {
			slog.Error("the member has ended", "error", err)
			os.Exit(1)
		}
		return
	}
	code := m.Run()
	kafkatest.StopAll()
	os.Exit(code)
}

// spillEnv makes servers of tests put to disk what others hold in memory, so that any test is one of large transactions too.
const spillEnv = "MIRACLEDB_TEST_SPILL"

// DividedEnv makes the circuits of all servers take each change in pieces, partition any state, and save it after a few records.
// The servers are also ready before their views.
const DividedEnv = "MIRACLEDB_TEST_DIVIDED"

func spill(c *node.Config) {
	c.VerifyReplacedRows = true
	if os.Getenv(DividedEnv) != "" && c.Spill == (node.Spill{}) {
		c.Spill = node.Spill{Checkpoint: 20, Circuit: circuit.Sizes{Piece: 2000, Partition: 1}}
		c.RecoveryPatience = time.Nanosecond
	}
	c.RecoveryPatience = cmp.Or(c.RecoveryPatience, time.Hour) // what a test finds after a start must not depend on the machine's load
	if os.Getenv(spillEnv) != "" && c.Spill == (node.Spill{}) {
		c.Spill = node.Spill{Transaction: 1, Tick: 1, Batch: 1000, State: true}
	}
}

// IcebergEnv has node.Config.Iceberg of server processes and members, as JSON.
const IcebergEnv = "MIRACLEDB_NODETEST_ICEBERG"

func exportTo(c *node.Config) {
	_ = json.Unmarshal([]byte(os.Getenv(IcebergEnv)), &c.Iceberg) // most tests have none
}

// Server is a running node.
type Server struct {
	*node.Node
	Data            string
	Kafka, PG, HTTP string // addresses

	cancel context.CancelFunc
	done   chan error
	once   sync.Once
	exempt []string // see ExemptFromReplay
}

// Start runs a node on a new directory until the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	return StartOn(t, filepath.Join(t.TempDir(), "data"))
}

var free = node.Address{HostPort: "127.0.0.1:0", Asked: true}

// StartOn runs a node on a directory until the test ends or Stop is called.
func StartOn(t testing.TB, dir string) *Server {
	t.Helper()
	return StartWith(t, node.Config{Data: dir})
}

// StartWith runs a node with a configuration, on free ports (KafkaTLS too where there is a certificate; Kafka's where none is
// named), until the test ends or Stop is called. Data "": a new directory.
func StartWith(t testing.TB, c node.Config) *Server {
	t.Helper()
	if c.Data == "" {
		c.Data = filepath.Join(t.TempDir(), "data")
	}
	c.PG, c.HTTP = free, free
	spill(&c)
	substituted := ""
	if len(c.Brokers) == 0 {
		if substituted = brokerFor(t, c.Data); substituted != "" {
			c.Brokers = []string{substituted}
		}
	}
	if len(c.Brokers) == 0 && c.Kafka.HostPort == "" {
		c.Kafka = free
	}
	if c.TLS.Enabled() && len(c.Brokers) == 0 {
		c.KafkaTLS = free
	}
	var out io.Writer = io.Discard
	if testing.Verbose() {
		out = os.Stderr
	}
	n, err := node.Open(c,
		slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelWarn})))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{Node: n, Data: c.Data, cancel: cancel, done: make(chan error, 1)}
	go func() { s.done <- n.Run(ctx) }()
	t.Cleanup(func() { s.Stop(t) })
	select {
	case <-n.Ready():
	case err := <-s.done:
		s.done <- err
		t.Fatalf("the server ended while it started: %v", err)
	case <-time.After(3 * time.Minute):
		t.Fatal("the server is not ready after 3 minutes")
	}
	s.Kafka, s.PG, s.HTTP = n.Addresses()
	s.Kafka = cmp.Or(substituted, s.Kafka)
	return s
}

// Stop ends the node as a signal does, and fails the test when it ends badly. Before that it calls CheckReplay, so that
// every test is a test of recovery too.
func (s *Server) Stop(t testing.TB) {
	t.Helper()
	s.once.Do(func() {
		if s.sampled(t) {
			s.CheckReplay(t)
		}
		s.cancel()
		if err := <-s.done; err != nil {
			t.Errorf("the server ended with: %v", err)
		}
		if err := s.Node.Close(); err != nil {
			t.Errorf("closing the server: %v", err)
		}
	})
}

// DSN is what pgx connects with.
func (s *Server) DSN() string { return dsn(s.PG) }

func dsn(pg string) string { return "postgres://miracledb@" + pg + "/miracledb?sslmode=disable" }

// Connect opens a connection that is closed when the test ends.
func (s *Server) Connect(t testing.TB) *pgx.Conn {
	t.Helper()
	return connect(t, s.PG)
}

func connect(t testing.TB, pg string) *pgx.Conn {
	t.Helper()
	c, err := pgx.Connect(t.Context(), dsn(pg))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

// Exec runs statements that must succeed.
func Exec(t testing.TB, c *pgx.Conn, statements ...string) {
	t.Helper()
	for _, st := range statements {
		if _, err := c.Exec(t.Context(), st); err != nil {
			t.Fatalf("%s: %v", st, err)
		}
	}
}

// Text runs a query and gives its rows in psql's unaligned form: fields by |, rows by newline.
func Text(t testing.TB, c *pgx.Conn, query string) string {
	t.Helper()
	out, err := TextErr(t.Context(), c, query)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return out
}

// Eventually waits until a query gives what is wanted: what Kafka has acknowledged is durable, and soon applied.
func Eventually(t testing.TB, c *pgx.Conn, query, want string) {
	t.Helper()
	var got string
	for range 2400 { // two minutes
		if got = Text(t, c, query); got == want {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	t.Fatalf("%s gives\n%s\nwant\n%s", query, got, want)
}

// TextErr is Text for queries that may fail.
func TextErr(ctx context.Context, c *pgx.Conn, query string) (string, error) {
	results, err := c.PgConn().Exec(ctx, query).ReadAll()
	if err != nil {
		return "", err
	}
	var lines []string
	for _, r := range results {
		if r.Err != nil {
			return "", r.Err
		}
		for _, row := range r.Rows {
			fields := make([]string, len(row))
			for i, f := range row {
				fields[i] = string(f)
			}
			lines = append(lines, strings.Join(fields, "|"))
		}
	}
	return strings.Join(lines, "\n"), nil
}
