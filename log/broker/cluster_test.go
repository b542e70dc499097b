package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/internal/testenv/seeded"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/log/raft"
)

// testCluster is three brokers in this process, which talk over loopback.
type testCluster struct {
	t       *testing.T
	members []*testMember
	tune    func(*Options)
}

type testMember struct {
	*Broker // nil while it is stopped
	dir     string
	address string
	stop    func()
	// cut makes the member's connections, both ways, lose all bytes.
	cut atomic.Bool
}

// lossyConn ends when one of the members at its ends is cut off.
type lossyConn struct {
	net.Conn
	lost func() bool
}

func (c lossyConn) Write(p []byte) (int, error) {
	if c.lost() {
		c.Conn.Close()
	}
	return c.Conn.Write(p)
}

func newTestCluster(t *testing.T, tune func(*Options)) *testCluster {
	c := &testCluster{t: t, tune: tune}
	subnet := seeded.Subnet()
	for i := range 3 {
		c.members = append(c.members, &testMember{dir: filepath.Join(t.TempDir(), "log"), address: fmt.Sprint(subnet, i+1, ":7400")})
	}
	t.Cleanup(c.stopAll)
	c.start(c.members[0])
	for _, m := range c.members[1:] {
		c.join(m)
		c.start(m)
	}
	c.until("three voters", func() bool {
		members := c.leader().Members()
		return len(members) == 3 && !slices.ContainsFunc(members, func(m log.Member) bool { return !m.Voter })
	})
	return c
}

func (c *testCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) until(what string, holds func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("waited in vain for %s", what)
		}
	}
}

func (m *testMember) self() log.Member {
	return log.Member{Addresses: log.Addresses{Cluster: m.address}}
}

// join gives a member a copy of the leader's files.
func (c *testCluster) join(m *testMember) {
	p, err := peers.Open(peers.Options{})
	c.must(err)
	defer p.Close()
	leader := c.leader()
	admitted, err := raft.Join(c.t.Context(), p, []string{c.members[0].address}, m.self(), m.address)
	c.must(err)
	links := filepath.Join(c.t.TempDir(), "links")
	linked, err := leader.Link(c.t.Context(), links)
	c.must(err)
	for _, f := range linked.Files {
		data, err := os.ReadFile(f.Path)
		c.must(err)
		path := filepath.Join(m.dir, strings.TrimPrefix(f.Path, links))
		c.must(os.MkdirAll(filepath.Dir(path), 0o700))
		c.must(os.WriteFile(path, data[:min(f.Size, int64(len(data)))], 0o600))
	}
	linked.Member.Checkpoint, err = raft.Admitted(admitted.ID, linked.Member.Checkpoint)
	c.must(err)
	c.must(Enlist(Options{Dir: m.dir}, linked.Member))
}

func (c *testCluster) options(m *testMember, p *peers.Peers) Options {
	o := Options{Dir: m.dir, CleanInterval: time.Hour, Rows: ByKey, Cluster: &Cluster{Peers: p, Self: m.self(), Tick: 25 * time.Millisecond}}
	if c.tune != nil {
		c.tune(&o)
	}
	return o
}

func (c *testCluster) start(m *testMember) {
	ln, err := net.Listen("tcp", m.address)
	c.must(err)
	p, err := peers.Open(peers.Options{Listener: ln, Dial: func(ctx context.Context, address string) (net.Conn, error) {
		to := c.members[slices.IndexFunc(c.members, func(m *testMember) bool { return m.address == address })]
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		return lossyConn{conn, func() bool { return m.cut.Load() || to.cut.Load() }}, nil
	}})
	c.must(err)
	b, err := Open(c.options(m, p))
	c.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	serving, stopServing := context.WithCancel(context.Background())
	ran, served := make(chan error, 1), make(chan error, 1)
	go func() { ran <- b.Run(ctx) }()
	go func() { served <- p.Run(serving) }()
	m.Broker, m.stop = b, func() {
		cancel()
		err := <-ran
		stopServing()
		if err = errors.Join(err, <-served, p.Close(), b.Close()); err != nil {
			c.t.Errorf("the end of the member at %s: %v", m.address, err)
		}
		m.Broker = nil
	}
}

func (c *testCluster) stopAll() {
	for _, m := range c.members {
		if m.Broker != nil {
			m.stop()
		}
	}
}

// leaderMember waits for a leader that is not cut off.
func (c *testCluster) leaderMember() (leader *testMember, handle *Broker) {
	c.t.Helper()
	c.until("a leader", func() bool {
		for _, m := range c.members {
			if m.Broker != nil && !m.cut.Load() {
				if leader, handle = m, m.leaderHandle(); handle != nil {
					return true
				}
			}
		}
		return false
	})
	return leader, handle
}

func (c *testCluster) leader() *Broker {
	c.t.Helper()
	_, handle := c.leaderMember()
	return handle
}

func (c *testCluster) other(than *testMember) *testMember {
	return c.members[slices.IndexFunc(c.members, func(m *testMember) bool { return m != than && m.Broker != nil })]
}

// describeState prints what the entries alone must decide.
func describeState(s *state) string {
	var out []string
	for p, ps := range s.partitions {
		out = append(out, fmt.Sprintf("partition %v: %d to %d, open %v", p, ps.start, ps.next, ps.open))
		for id, k := range ps.producers {
			out = append(out, fmt.Sprintf("partition %v: producer %d: %+v", p, id, *k))
		}
	}
	for _, t := range s.topics.ByID {
		out = append(out, fmt.Sprintf("topic %+v", *t))
	}
	for _, t := range s.txns {
		out = append(out, fmt.Sprintf("transaction %+v %v %v", t.txnHeader, t.partitions, t.offsets))
	}
	slices.Sort(out)
	return fmt.Sprintf("%d/%d at %d\n%s\n%v\n%v", s.epoch, s.sequence, s.time, strings.Join(out, "\n"), s.properties.Values, s.history)
}

// agree checks that all running members have the same state, on both sides of the committer, and the same appends.
func (c *testCluster) agree() {
	c.t.Helper()
	var first string
	batches := map[log.Position]string{}
	for _, m := range c.members {
		if m.Broker == nil {
			continue
		}
		_, err := m.Confirm(context.Background())
		c.must(err)
		m.durable.mu.RLock()
		got := describeState(m.durable.mu.state)
		m.durable.mu.RUnlock()
		m.sequencer.mu.Lock()
		ordered := describeState(m.sequencer.mu.state)
		m.sequencer.mu.Unlock()
		if ordered != got {
			c.t.Fatalf("the sequencer at %s has\n%s\nand its durable state is\n%s", m.address, ordered, got)
		}
		for _, e := range logtest.Entries(c.t, m, log.Position{}) {
			got += fmt.Sprintln(e.Position, e.Term, e.Index, e.Time, e.Txn)
			if e.Thinned || e.Purged {
				continue // each member deletes files in its own time, so another may still have these batches
			}
			has := fmt.Sprintln(e.Commits)
			for _, b := range e.Batches {
				has += fmt.Sprintln(b.Partition, b.BaseOffset, b.Records, crc32.ChecksumIEEE(b.Batch))
			}
			if batches[e.Position] = cmp.Or(batches[e.Position], has); has != batches[e.Position] {
				c.t.Fatalf("at %s the member at %s has\n%s\nand an earlier one has\n%s", e.Position, m.address, has, batches[e.Position])
			}
		}
		if first = cmp.Or(first, got); got != first {
			c.t.Fatalf("the member at %s has\n%.3000s\nand the first has\n%.3000s", m.address, got, first)
		}
	}
}

// clusterInstance is a cluster as one log: its leader. A restart stops all members.
type clusterInstance struct{ *testCluster }

func (i clusterInstance) Start() log.Log {
	for _, m := range i.members {
		if m.Broker == nil {
			i.start(m)
		}
	}
	return i.leader()
}

func (i clusterInstance) Stop() { i.stopAll() }

func TestContractOfThreeMembers(t *testing.T) {
	for name, tune := range map[string]func(*Options){
		"default": nil,
		"small": func(o *Options) {
			s := small(vfs.Default, o.Dir)
			o.JournalFileSize, o.SegmentSize, o.TailBytes = s.JournalFileSize, s.SegmentSize, s.TailBytes
		},
	} {
		if tune == nil && testing.Short() {
			continue
		}
		t.Run(name, func(t *testing.T) {
			logtest.Run(t, logtest.Implementation{Can: logtest.Everything, Open: func(t *testing.T) logtest.Instance {
				t.Parallel()
				c := newTestCluster(t, tune)
				t.Cleanup(func() {
					if !t.Failed() && c.members[0].Broker != nil {
						c.agree()
					}
				})
				return clusterInstance{c}
			}})
		})
	}
}
