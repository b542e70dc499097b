package raft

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

	"go.uber.org/goleak"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/journal"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testNode is a Node over loopback whose machine is the list of its payloads.
type testNode struct {
	*Node
	t        testing.TB
	opts     Options
	stored   image
	discards bool // payloads
	cancel   func()
	ended    chan struct{}
	err      error

	mu struct {
		sync.Mutex
		image
		state    State
		report   Report
		behind   log.Member
		warnings []string
		gate     chan struct{} // Apply waits until it is closed
	}
}

// image is a machine's state with its checkpoint.
type image struct {
	Checkpoint
	payloads []string
}

func newTestNode(t testing.TB) *testNode {
	n := &testNode{t: t}
	n.opts = Options{
		Journal: journal.Options{FS: vfs.NewMem(), Dir: "journal", FileSize: 64 * limit.KiB}, Machine: n, Tick: 25 * time.Millisecond,
		Self:   log.Member{Addresses: log.Addresses{Cluster: testenv.FreeAddress(t)}, Level: 1, Version: "1.0"},
		Report: func() (r Report) { n.with(func() { r = n.mu.report }); return r },
		Behind: func(leader log.Member) { n.with(func() { n.mu.behind = leader }) },
		Warn:   func(err error) { n.with(func() { n.mu.warnings = append(n.mu.warnings, err.Error()) }) },
	}
	t.Cleanup(func() { n.stop() })
	return n
}

func (n *testNode) with(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *testNode) Apply(entries []Entry) error {
	var gate chan struct{}
	if n.with(func() { gate = n.mu.gate }); gate != nil {
		<-gate
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range entries {
		if n.mu.Index++; e.Index != n.mu.Index {
			return fmt.Errorf("entry %d in place of %d", e.Index, n.mu.Index)
		}
		if len(e.Payload) > 0 && !n.discards {
			n.mu.payloads = append(n.mu.payloads, string(e.Payload))
		}
	}
	return nil
}

func (n *testNode) Changed(s State) { n.with(func() { n.mu.state = s }) }

func (n *testNode) state() (s State) {
	n.with(func() { s = n.mu.state })
	return s
}

func (n *testNode) payloads() (p []string) {
	n.with(func() { p = slices.Clone(n.mu.payloads) })
	return p
}

func (n *testNode) address() string { return n.opts.Self.Addresses.Cluster }

func (n *testNode) listen() {
	n.t.Helper()
	l, err := net.Listen("tcp", n.address())
	must(n.t, err)
	n.opts.Self.Addresses.Cluster = l.Addr().String()
	n.opts.Peers, err = peers.Open(peers.Options{Listener: l})
	must(n.t, err)
}

func (n *testNode) open() (err error) {
	n.with(func() { n.mu.image, n.mu.state = image{n.stored.Checkpoint, slices.Clone(n.stored.payloads)}, State{} })
	n.opts.From = n.stored.Checkpoint
	n.Node, err = Open(n.opts)
	return err
}

func (n *testNode) start() *testNode {
	n.t.Helper()
	if n.opts.Peers == nil {
		n.listen()
	}
	must(n.t, n.open())
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.ended = cancel, make(chan struct{})
	go func() {
		defer close(n.ended)
		var serving sync.WaitGroup
		serving.Go(func() { n.opts.Peers.Run(ctx) })
		n.err = n.Run(ctx)
		cancel()
		serving.Wait()
	}()
	return n
}

func (n *testNode) stop() error {
	if n.cancel != nil {
		n.cancel()
		<-n.ended
		n.cancel = nil
		must(n.t, n.Close())
	}
	if n.opts.Peers != nil {
		n.opts.Peers.Close()
		n.opts.Peers = nil
	}
	return n.err
}

// refused waits until Run ends by itself with an error that says what to do.
func (n *testNode) refused(want error, hint string) {
	n.t.Helper()
	select {
	case <-n.ended:
	case <-within(n.t).Done():
		n.t.Fatalf("the node runs on; want %v", want)
	}
	wantError(n.t, n.stop(), want, hint)
}

func wantError(t testing.TB, err, want error, text string) {
	t.Helper()
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || want != nil && !errors.Is(err, want) || !strings.Contains(e.Error()+"\n"+e.Hint, text) {
		t.Fatalf("got %v (%+v); want %v with %q", err, e, want, text)
	}
}

// checkpoint stores the machine's state and releases the journal before it.
func (n *testNode) checkpoint() image {
	n.with(func() { n.stored = image{n.Checkpoint(n.mu.Index), slices.Clone(n.mu.payloads)} })
	for _, remove := range n.Release(n.stored.Checkpoint) {
		must(n.t, remove())
	}
	return n.stored
}

func (n *testNode) found() *testNode {
	n.listen()
	n.stored = image{Checkpoint: Found(journal.Place{}, 0, n.opts.Self)}
	return n.start()
}

func (n *testNode) ask(through *testNode, nonce string) (Admission, error) {
	if n.opts.Peers == nil {
		n.listen()
	}
	return Join(within(n.t), n.opts.Peers, []string{through.address()}, n.opts.Self, nonce)
}

func (n *testNode) join(through *testNode) *testNode {
	n.t.Helper()
	a, err := n.ask(through, fmt.Sprintf("%p", n))
	must(n.t, err)
	n.stored = through.checkpoint()
	n.stored.Checkpoint, err = Admitted(a.ID, n.stored.Checkpoint)
	must(n.t, err)
	return n.start()
}

// write proposes payloads and waits until this node has applied them.
func (n *testNode) write(payloads ...string) {
	n.t.Helper()
	for _, p := range payloads {
		must(n.t, n.Propose(within(n.t), n.state().Term, [][]byte{[]byte(p)}))
	}
	eventually(n.t, "the write is applied", func() bool { return slices.Contains(n.payloads(), payloads[len(payloads)-1]) })
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("still not true: %s", what)
		}
	}
}

// startCluster returns voters by id. prepare changes each node before it starts.
func startCluster(t *testing.T, size int, prepare ...func(*testNode)) []*testNode {
	t.Helper()
	t.Parallel()
	var nodes []*testNode
	for i := range size {
		n := newTestNode(t)
		for _, f := range prepare {
			f(n)
		}
		if nodes = append(nodes, n); i == 0 {
			n.found()
		} else {
			n.join(nodes[0])
		}
	}
	awaitVoters(t, size, nodes...)
	return nodes
}

func awaitVoters(t testing.TB, voters int, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, fmt.Sprintf("%d voters", voters), func() bool {
			return len(slices.DeleteFunc(slices.Clone(n.state().Members), func(m log.Member) bool { return !m.Voter })) == voters
		})
	}
}

func leaderOf(t testing.TB, nodes ...*testNode) (leader *testNode) {
	t.Helper()
	eventually(t, "a node leads", func() bool {
		i := slices.IndexFunc(nodes, func(n *testNode) bool { return n.state().Leads })
		if i >= 0 {
			leader = nodes[i]
		}
		return i >= 0
	})
	return leader
}

// wantPayloads checks that Confirm alone brings each node up to date.
func wantPayloads(t *testing.T, want []string, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		must(t, n.Confirm(within(t)))
		if got := n.payloads(); !slices.Equal(got, want) {
			t.Fatalf("member %d has %d payloads, want %d: %.200q", n.state().Self, len(got), len(want), got)
		}
	}
}

func TestThreeNodes(t *testing.T) {
	nodes := startCluster(t, 3)
	first, large := leaderOf(t, nodes...), strings.Repeat("x", 3<<20)
	first.write("a", large, "b")
	wantPayloads(t, []string{"a", large, "b"}, nodes...)
	term := first.state().Term
	wantError(t, nodes[1].Propose(within(t), term, [][]byte{{1}}), log.ErrNotLeader, "")
	wantError(t, first.Propose(within(t), term-1, [][]byte{{1}}), log.ErrNotLeader, "")

	must(t, first.stop())
	if first.state().Leads {
		t.Fatal("a stopped node leads")
	}
	second := leaderOf(t, nodes[1:]...)
	if second.state().Term <= term {
		t.Fatalf("term %d follows %d", second.state().Term, term)
	}
	second.write("c")
	first.start()
	wantPayloads(t, []string{"a", large, "b", "c"}, nodes...)

	must(t, nodes[2].Transfer(within(t), 1))
	leaderOf(t, first).write("d")
	for _, n := range nodes {
		must(t, n.stop())
	}
	for _, n := range nodes {
		n.start()
	}
	wantPayloads(t, []string{"a", large, "b", "c", "d"}, nodes...)
}
