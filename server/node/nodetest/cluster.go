package nodetest

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv/seeded"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/maintain"
)

// patience bounds every wait for a cluster. It is for loaded machines: no test measures time by it.
const patience = 2 * time.Minute

// Until waits for a condition, and fails the test after two minutes.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	for until := time.Now().Add(patience); !holds(); time.Sleep(25 * time.Millisecond) {
		if time.Now().After(until) {
			t.Fatalf("waited %v in vain for %s", patience, what)
		}
	}
}

// ClusterOptions describe a cluster. The zero value is three voters on new directories.
type ClusterOptions struct {
	Voters int
	// Data are the directories of the first members.
	Data    []string
	Variant Variant
}

// Cluster is a Raft cluster of real processes. Its methods are called by the test's goroutine, but for DSN, Brokers and those that change links.
type Cluster struct {
	// Members are in the order of their joining.
	Members []*Member

	options ClusterOptions
	dir     string
	network *network
	// subnet is the cluster's own part of the loopback network, so that nobody takes the ports of a member that is down.
	subnet string
}

// StartCluster returns once all members vote and answer queries. The first one leads. When the test ends, links heal, members start again, and Check runs.
func StartCluster(t testing.TB, o ClusterOptions) *Cluster {
	t.Helper()
	network, err := openNetwork()
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{options: o, dir: t.TempDir(), network: network, subnet: seeded.Subnet()}
	t.Cleanup(func() { c.end(t) })
	c.Add(t, false).Await(t)
	for range cmp.Or(o.Voters, 3) - 1 {
		c.Add(t, false)
	}
	for _, m := range c.Members {
		m.Await(t)
		Until(t, "all members to vote", func() bool {
			members := m.View().Members
			return len(members) == len(c.Members) && !slices.ContainsFunc(members, func(m log.Member) bool { return !m.Voter })
		})
	}
	return c
}

// Add launches a member that joins the others, with --follow if it only follows. It does not wait until that is ready.
func (c *Cluster) Add(t testing.TB, follows bool) *Member {
	t.Helper()
	i := len(c.Members)
	s := memberSpec{Data: filepath.Join(c.dir, fmt.Sprint("data", i+1)), Messages: filepath.Join(c.dir, fmt.Sprint("messages", i+1)),
		Proxy: c.network.ln.Addr().String(), Follow: follows, Variant: c.options.Variant}
	if i < len(c.options.Data) {
		s.Data = c.options.Data[i]
	}
	for _, other := range c.Members {
		s.Join = append(s.Join, other.Cluster)
	}
	m := newMember(t, s, fmt.Sprint(c.subnet, i+1))
	c.network.change(func() { c.network.mu.members[m.Cluster] = true })
	m.Start(t)
	c.Members = append(c.Members, m)
	return m
}

// Move kills all members, and starts them on new addresses. Each has those before it in --join.
func (c *Cluster) Move(t testing.TB) {
	t.Helper()
	old := c.Members
	killAll(t, old)
	c.Members, c.subnet = nil, seeded.Subnet()
	for _, m := range old {
		c.Add(t, m.spec.Follow)
	}
}

// newMember returns a member free ports of a host.
func newMember(t testing.TB, s memberSpec, host string) *Member {
	t.Helper()
	var reserved []net.Listener
	for _, address := range []*string{&s.Cluster, &s.Kafka, &s.PG, &s.PGLeader, &s.HTTP, &s.Control} {
		ln, err := net.Listen("tcp", host+":0")
		if err != nil {
			t.Fatal(err)
		}
		*address, reserved = ln.Addr().String(), append(reserved, ln)
	}
	for _, ln := range reserved {
		_ = ln.Close()
	}
	return &Member{Process: &Process{Kafka: s.Kafka, PG: s.PG, HTTP: s.HTTP, dir: s.Data}, Data: s.Data, Cluster: s.Cluster, spec: s}
}

// Leader waits for a member that takes writes, and that a majority confirms.
func (c *Cluster) Leader(t testing.TB) *Member {
	t.Helper()
	return awaitLeader(t, c.Members)
}

func awaitLeader(t testing.TB, members []*Member) (leader *Member) {
	t.Helper()
	Until(t, "a leader", func() bool {
		i := slices.IndexFunc(members, func(m *Member) bool {
			return m.Running() && m.View().Leads && get(m.spec.Control, "/confirm", probePatience, nil) == nil && get(m.HTTP, "/readyz?leader", probePatience, nil) == nil
		})
		if i >= 0 {
			leader = members[i]
		}
		return i >= 0
	})
	return leader
}

// Others lists the running members but one.
func (c *Cluster) Others(m *Member) []*Member {
	return slices.DeleteFunc(slices.Clone(c.Members), func(other *Member) bool { return other == m || !other.Running() })
}

// DSN names all members, and asks for the one that takes writes. libpq reads it too.
func (c *Cluster) DSN() string {
	var hosts []string
	for _, m := range c.Members {
		hosts = append(hosts, m.PG)
	}
	return dsn(strings.Join(hosts, ",")) + "&target_session_attrs=read-write&connect_timeout=10"
}

// Brokers are the Kafka addresses of all members.
func (c *Cluster) Brokers() (addresses []string) {
	for _, m := range c.Members {
		addresses = append(addresses, m.Kafka)
	}
	return addresses
}

// Connect opens a connection to the leader, which is closed when the test ends.
func (c *Cluster) Connect(t testing.TB) (conn *pgx.Conn) {
	t.Helper()
	Until(t, "a connection to the leader", func() bool {
		conn, _ = pgx.Connect(t.Context(), c.Leader(t).DSN())
		return conn != nil
	})
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// Cut stops the bytes that go from one member to another, whichever has opened the connection.
func (c *Cluster) Cut(from, to *Member) { c.setLink(from, to, link{cut: true}) }

// Slow delays the bytes that go from one member to another.
func (c *Cluster) Slow(from, to *Member, delay time.Duration) {
	c.setLink(from, to, link{delay: delay})
}

func (c *Cluster) setLink(from, to *Member, l link) {
	c.network.change(func() { c.network.mu.links[direction{from.Cluster, to.Cluster}] = l })
}

// Isolate cuts both directions between a member and all others. Clients still reach it.
func (c *Cluster) Isolate(m *Member) {
	c.network.change(func() {
		for other := range c.network.mu.members {
			c.network.mu.links[direction{m.Cluster, other}], c.network.mu.links[direction{other, m.Cluster}] = link{cut: true}, link{cut: true}
		}
	})
}

// Heal ends all cuts and delays.
func (c *Cluster) Heal() { c.network.change(func() { clear(c.network.mu.links) }) }

// Check heals the links, starts the members that are down, and fails the test unless all have the same rows in every relation at one Position.
func (c *Cluster) Check(t testing.TB) {
	t.Helper()
	c.Heal()
	members := slices.DeleteFunc(slices.Clone(c.Members), func(m *Member) bool { return m.retired })
	if len(members) == 0 {
		return
	}
	for _, m := range members {
		if !m.Running() {
			if m.cmd.ProcessState.ExitCode() > 0 {
				t.Errorf("the %v has ended with %v", m, m.cmd.ProcessState)
			}
			m.Start(t)
		}
		m.Signal(syscall.SIGCONT)
	}
	digests := make([][]maintain.Checked, len(members))
	Until(t, "the digests of all members", func() bool {
		for _, m := range members {
			m.Await(t)
		}
		var at string
		err := get(c.Leader(t).spec.Control, "/check", patience, &at)
		for i := 0; i < len(members) && err == nil; i++ {
			err = get(members[i].spec.Control, "/digests?at="+at, patience, &digests[i])
		}
		if err != nil {
			t.Logf("checking again: %v", err)
		}
		return err == nil
	})
	for i, m := range members {
		if !slices.Equal(digests[i], digests[0]) {
			only := func(a, b []maintain.Checked) []maintain.Checked {
				return slices.DeleteFunc(slices.Clone(a), func(d maintain.Checked) bool { return slices.Contains(b, d) })
			}
			t.Errorf("the %v has %+v, and the %v has %+v", m, only(digests[i], digests[0]), members[0], only(digests[0], digests[i]))
		}
	}
}

// killAll also shows what the members have logged if the test has failed.
func killAll(t testing.TB, members []*Member) {
	for _, m := range members {
		m.Kill()
		if t.Failed() {
			messages := m.Messages()
			t.Logf("the %v has logged:\n%s", m, messages[max(0, len(messages)-6000):])
		}
	}
}

func (c *Cluster) end(t testing.TB) {
	defer c.network.close()
	defer killAll(t, c.Members)
	if !t.Failed() && !t.Skipped() {
		c.Check(t)
	}
}
