package nodetest

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/seeded"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
)

// processEnv makes the test binary a server, which a test can kill.
const processEnv = "MIRACLEDB_NODETEST_SERVER"

func serve(dir string) int {
	c := node.Config{Data: dir, Kafka: free, PG: free, HTTP: free, MCPWrites: true,
		Log: broker.Options{JournalFileSize: 256 * limit.KiB, SegmentSize: limit.MiB}} // many checkpoints and files
	if os.Getenv(DefaultLogEnv) != "" {
		c.Log = broker.Options{}
	}
	if os.Getenv(LeastMemoryEnv) != "" {
		c.Memory = node.LeastMemory
	}
	if ahead, err := time.ParseDuration(os.Getenv(AheadEnv)); err == nil {
		c.Log.Clock, c.Log.CleanInterval = Ahead(ahead), 20*time.Millisecond
	}
	if address := os.Getenv(KafkaEnv); address != "" {
		c.Kafka = node.Address{HostPort: address, Asked: true}
	}
	if same := strings.Fields(os.Getenv(addressesEnv)); len(same) == 3 {
		c.Kafka.HostPort, c.PG.HostPort, c.HTTP.HostPort = same[0], same[1], same[2]
	}
	if b := os.Getenv(brokersEnv); b != "" {
		c.Brokers, c.Kafka, c.Follow = strings.Split(b, ","), node.Address{}, os.Getenv(followEnv) != ""
	}
	spill(&c)
	exportTo(&c)
	n, err := node.Open(c, slog.New(slog.NewTextHandler(os.Stderr, nil)))
	if err != nil {
		slog.Error("opening", "error", err)
		return 1
	}
	go func() {
		<-n.Ready()
		k, p, h := n.Addresses()
		name := filepath.Join(dir, "addresses")
		if err := os.WriteFile(name+".new", []byte(k+"\n"+p+"\n"+h), 0o644); err == nil {
			_ = os.Rename(name+".new", name)
		}
	}()
	if os.Getenv(SteadyEnv) == "" {
		go flush(n)
	}
	if err := n.Run(context.Background()); err != nil {
		slog.Error("running", "error", err)
		return 1
	}
	return 0
}

// DefaultLogEnv gives the log of a server process its default sizes. The small ones refuse a record batch over 128 KiB.
const DefaultLogEnv = "MIRACLEDB_NODETEST_DEFAULT_LOG"

// LeastMemoryEnv gives a server process the smallest memory budget.
const LeastMemoryEnv = "MIRACLEDB_NODETEST_LEAST_MEMORY"

// brokersEnv makes the server process run over a Kafka cluster.
const brokersEnv = "MIRACLEDB_NODETEST_BROKERS"

// followEnv makes it a read replica there.
const followEnv = "MIRACLEDB_NODETEST_FOLLOW"

// KafkaEnv is the address that a server process serves Kafka at: clients find it there again after a kill.
const KafkaEnv = "MIRACLEDB_NODETEST_KAFKA"

// addressesEnv has the Kafka, PostgreSQL and HTTP addresses of a server process that is restarted.
const addressesEnv = "MIRACLEDB_NODETEST_ADDRESSES"

// SteadyEnv keeps a server process from flushing its stores at random, so that a kill leaves them at the last checkpoint.
const SteadyEnv = "MIRACLEDB_NODETEST_STEADY"

// flush flushes the stores one by one at random, so that a kill finds each at another Position.
func flush(n *node.Node) {
	longestPause := 80 * time.Millisecond
	if testenv.Conformance() {
		longestPause = 20 * time.Millisecond
	}
	<-n.Ready()
	for {
		time.Sleep(time.Duration(seeded.For("flushes").Int64N(int64(longestPause))))
		var err error
		switch seeded.For("flushes").IntN(3) {
		case 0:
			err = n.Tables.Flush()
		case 1:
			err = n.Views.Flush()
		case 2:
			err = n.Columnar.Flush()
		}
		if err != nil {
			slog.Error("flushing", "error", err)
		}
	}
}

// AheadEnv is how far the clock of a server process's log is ahead of the machine's; with it the log is cleaned all the time.
const AheadEnv = "MIRACLEDB_NODETEST_AHEAD"

// Ahead is a clock that is ahead of the machine's.
type Ahead time.Duration

// Now: see clock.Clock.
func (a Ahead) Now() time.Time { return time.Now().Add(time.Duration(a)) }

// Process is a node in a process of its own.
type Process struct {
	Kafka, PG, HTTP string
	dir             string
	broker          string // see brokerFor
	cmd             *exec.Cmd
	done            chan struct{} // closed when the process has ended
}

// StartProcess runs a node on a directory, over a Kafka cluster where brokers are named, in a process of its own, so that it
// can be killed. Its stores are flushed one by one at random.
func StartProcess(t testing.TB, dir string, brokers ...string) *Process {
	t.Helper()
	return Launch(t, dir, brokers...).Await(t)
}

// StartFollower is StartProcess for a read replica over a Kafka cluster.
func StartFollower(t testing.TB, dir string, brokers ...string) *Process {
	t.Helper()
	return launch(t, dir, brokersEnv+"="+strings.Join(brokers, ","), followEnv+"=1").Await(t)
}

// Await waits until the process is ready, and learns its addresses.
func (p *Process) Await(t testing.TB) *Process {
	t.Helper()
	for range 3600 {
		if b, err := os.ReadFile(filepath.Join(p.dir, "addresses")); err == nil {
			f := strings.Split(string(b), "\n")
			p.Kafka, p.PG, p.HTTP = cmp.Or(p.broker, f[0]), f[1], f[2]
			return p
		}
		select {
		case <-p.done:
			t.Fatal("the server process ended while it started")
		case <-time.After(50 * time.Millisecond):
		}
	}
	t.Fatal("the server process is not ready after 3 minutes")
	return nil
}

// Launch is StartProcess that does not wait until the node is ready; its addresses are not known.
func Launch(t testing.TB, dir string, brokers ...string) *Process {
	t.Helper()
	substituted := ""
	if len(brokers) == 0 {
		substituted = brokerFor(t, dir)
	}
	p := launch(t, dir, brokersEnv+"="+substituted+strings.Join(brokers, ","))
	p.broker = substituted
	return p
}

// Restart kills a process that was started without brokers, and launches it again at the same addresses. It does not wait until it is ready.
func (p *Process) Restart(t testing.TB) *Process {
	t.Helper()
	p.Kill()
	next := launch(t, p.dir, addressesEnv+"="+p.Kafka+" "+p.PG+" "+p.HTTP, brokersEnv+"="+p.broker)
	next.Kafka, next.PG, next.HTTP, next.broker = p.Kafka, p.PG, p.HTTP, p.broker
	return next
}

func launch(t testing.TB, dir string, env ...string) *Process {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	_ = os.Remove(filepath.Join(dir, "addresses"))
	p := &Process{dir: dir}
	p.spawn(t, append(env, processEnv+"="+dir)...)
	t.Cleanup(p.Kill)
	return p
}

// spawn runs the test binary, which ends at the latest with the test's process.
func (p *Process) spawn(t testing.TB, env ...string) {
	t.Helper()
	cmd, done := exec.Command(os.Args[0]), make(chan struct{})
	cmd.Env = append(os.Environ(), env...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p.cmd, p.done = cmd, done
	go func() {
		_ = cmd.Wait()
		close(done)
	}()
}

// Kill ends the process with SIGKILL, the engine's with it, and waits.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill()
	<-p.done
}

// Pid is the server's process.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// DSN is what pgx connects with.
func (p *Process) DSN() string { return dsn(p.PG) }

// Connect opens a connection that is closed when the test ends.
func (p *Process) Connect(t testing.TB) *pgx.Conn {
	t.Helper()
	return connect(t, p.PG)
}
