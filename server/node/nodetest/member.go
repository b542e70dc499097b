package nodetest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
)

// memberEnv makes the test binary a member of a Cluster. It has a memberSpec as JSON.
const memberEnv = "MIRACLEDB_NODETEST_MEMBER"

type memberSpec struct {
	Data, Messages                    string
	Cluster, Kafka, PG, HTTP, Control string
	PGLeader                          string
	Proxy                             string
	Join                              []string
	Follow                            bool
	Variant                           Variant
	// Those of a sharded cluster.
	Brokers []string
	Name    string
	Shard   log.Shard `json:",omitzero"`
	// Lake is the Iceberg catalog, unless the Variant names another.
	Lake string
	// Cert, Key and Authority are the files of TLS between the nodes.
	Cert, Key, Authority string
}

// Variant names a change of the members' configuration.
type Variant string

var variants = map[Variant]func(*node.Config){"": exportTo}

// NewVariant is called in the declaration of a package-level variable, so that the members' processes run it too.
func NewVariant(name string, configure func(*node.Config)) Variant {
	if variants[Variant(name)] != nil {
		panic("nodetest: two variants are named " + name)
	}
	variants[Variant(name)] = configure
	return Variant(name)
}

// FirstViewIsSlow delays each step of the first view that takes one.
var FirstViewIsSlow = NewVariant("first view is slow", func(c *node.Config) {
	var first atomic.Uint32
	c.BeforeStep = func(ctx context.Context, id delta.RelationID) {
		if first.CompareAndSwap(0, uint32(id)) || first.Load() == uint32(id) {
			clock.Sleep(ctx, 500*time.Millisecond)
		}
	}
})

// Member is one process of a Cluster. Its addresses stay the same over restarts.
type Member struct {
	*Process
	// Data is its directory, and Cluster its --cluster.
	Data, Cluster string

	spec    memberSpec
	retired bool
}

func (m *Member) String() string { return "member at " + m.Cluster }

// LeaderDSN names the member's --pg-leader.
func (m *Member) LeaderDSN() string { return dsn(m.spec.PGLeader) }

// ConnectToLeader opens a connection to the member's --pg-leader, which is closed when the test ends.
func (m *Member) ConnectToLeader(t testing.TB) *pgx.Conn {
	t.Helper()
	return connect(t, m.spec.PGLeader)
}

// Start launches a member that is not running, and does not wait until it is ready.
func (m *Member) Start(t testing.TB) {
	t.Helper()
	if m.Running() {
		t.Fatalf("the %v is running", m)
	}
	spec, err := json.Marshal(m.spec)
	if err != nil {
		t.Fatal(err)
	}
	m.spawn(t, memberEnv+"="+string(spec))
}

// Restart kills the member and starts it again.
func (m *Member) Restart(t testing.TB) {
	t.Helper()
	m.Kill()
	m.Start(t)
}

// Running reports whether the process has not ended.
func (m *Member) Running() bool {
	select {
	case <-m.done:
		return false
	default:
		return m.done != nil
	}
}

// Stop ends the member in order, and fails the test if it ends badly.
func (m *Member) Stop(t testing.TB) {
	t.Helper()
	m.Signal(syscall.SIGTERM)
	if code := m.Wait(t); code != 0 {
		t.Errorf("the %v has ended with status %d", m, code)
	}
}

// Signal sends a signal, such as SIGSTOP and SIGCONT.
func (m *Member) Signal(s syscall.Signal) { _ = m.cmd.Process.Signal(s) }

// Wait waits for the process to end, and returns its exit status.
func (m *Member) Wait(t testing.TB) int {
	t.Helper()
	Until(t, "the end of the "+m.String(), func() bool { return !m.Running() })
	return m.cmd.ProcessState.ExitCode()
}

// Retire kills a member for good: Check leaves it out.
func (m *Member) Retire() {
	m.Kill()
	m.retired = true
}

// Await waits until the member answers queries.
func (m *Member) Await(t testing.TB) {
	t.Helper()
	Until(t, "the "+m.String(), func() bool {
		if !m.Running() {
			t.Fatalf("the %v has ended", m)
		}
		return get(m.HTTP, "/readyz", probePatience, nil) == nil
	})
}

// Messages is what the member has logged in all its runs.
func (m *Member) Messages() string {
	b, _ := os.ReadFile(m.spec.Messages)
	return string(b)
}

// View is what a member knows of its cluster.
type View struct {
	Term, Self, Leader uint64
	Leads              bool
	Members            []log.Member
	End                log.Position
	Topics             []string
}

// View is zero while the member does not answer.
func (m *Member) View() (v View) {
	_ = get(m.spec.Control, "/view", probePatience, &v)
	return v
}

// probePatience bounds a request whose member may be frozen or between two terms.
const probePatience = 2 * time.Second

var prober = &http.Transport{DisableKeepAlives: true}

func get(address, path string, patience time.Duration, into any) error {
	resp, err := (&http.Client{Transport: prober, Timeout: patience}).Get("http://" + address + path)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	switch {
	case err == nil && resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s", resp.Status, body)
	case err == nil && into != nil:
		return json.Unmarshal(body, into)
	}
	return err
}

// serveMember is the main function of a member's process.
func serveMember(text string) error {
	var spec memberSpec
	if err := json.Unmarshal([]byte(text), &spec); err != nil {
		return err
	}
	messages, err := os.OpenFile(spec.Messages, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	slog.SetDefault(slog.New(slog.NewTextHandler(messages, nil)))
	at := func(address string) node.Address { return node.Address{HostPort: address, Asked: true} }
	c := node.Config{Data: spec.Data, Kafka: at(spec.Kafka), PG: at(spec.PG), HTTP: at(spec.HTTP), MCPWrites: true,
		ClusterAddress: spec.Cluster, Join: spec.Join, Follow: spec.Follow, ClusterDial: dialThrough(spec.Proxy, spec.Cluster)}
	if spec.Brokers != nil {
		c.Brokers, c.Cluster.Name, c.Shard, c.Kafka, c.ClusterDial = spec.Brokers, spec.Name, spec.Shard, node.Address{}, nil
	}
	if spec.Brokers == nil && !spec.Shard.IsZero() {
		c.Shard, c.ClusterDial = spec.Shard, nil
	} else {
		c.PGLeader = at(spec.PGLeader)
	}
	c.ClusterTLS.Cert, c.ClusterTLS.Key, c.ClusterTLS.ClientCA = spec.Cert, spec.Key, spec.Authority
	c.Iceberg.Catalog = spec.Lake
	spill(&c)
	variants[spec.Variant](&c)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	err = node.Serve(ctx, c, slog.Default(), func(n *node.Node) error { return runMember(ctx, n, spec.Control) })
	if err != nil {
		slog.Error("ended", "error", err, "hint", errs.HintOf(err))
	}
	return err
}

func runMember(ctx context.Context, n *node.Node, control string) error {
	ln, err := net.Listen("tcp", control)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: controls(n)}
	go func() { _ = server.Serve(ln) }()
	return errors.Join(n.Run(ctx), server.Close())
}

// controls answers the test's process.
func controls(n *node.Node) http.Handler {
	mux, l := http.NewServeMux(), n.Log.(log.Replicated)
	for path, answer := range map[string]func(*http.Request) (any, error){
		"/view": func(*http.Request) (any, error) {
			role, _ := l.Role()
			v := View{role.Term, role.Self, role.Leader.ID, role.Leads, l.Members(), n.Log.End(), nil}
			for _, topic := range n.Log.Topics() {
				v.Topics = append(v.Topics, topic.Name)
			}
			return v, nil
		},
		"/confirm": func(r *http.Request) (any, error) { return l.Confirm(r.Context()) },
		"/stored": func(r *http.Request) (any, error) {
			at, err := l.Confirm(r.Context())
			if err != nil {
				return nil, err
			}
			held, err := n.Versions.Acquire(r.Context(), at)
			if err != nil {
				return nil, err
			}
			defer func() { _ = held.Release() }()
			rel, ok := held.Value.Catalog.Lookup("public", r.FormValue("relation"))
			if !ok {
				return nil, errors.New("there is no such relation")
			}
			stored, err := held.Value.Columns(r.Context(), rel.ID)
			if stored == nil {
				return 0, err
			}
			return stored.Rows, nil
		},
		"/check": func(r *http.Request) (any, error) {
			at, err := n.Runner.Check(r.Context())
			return at.String(), err
		},
		"/digests": func(r *http.Request) (any, error) {
			at, err := delta.ParsePosition(r.FormValue("at"))
			if err != nil {
				return nil, err
			}
			return n.Runner.DigestsAt(r.Context(), at)
		},
	} {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			if v, err := answer(r); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			} else {
				_ = json.NewEncoder(w).Encode(v)
			}
		})
	}
	return mux
}
