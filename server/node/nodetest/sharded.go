package nodetest

import (
	"context"
	"crypto/rand"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/internal/testenv/seeded"
	"github.com/miracledb/miracledb/log"
)

// Sharded is a sharded cluster of real processes over Apache Kafka. Starting one takes seconds, so subtests should share it.
type Sharded struct {
	// Nodes are in the order of their first start.
	Nodes []*Member
	Kafka *kafkatest.Cluster
	// Name is the database's in Kafka. Variant configures the nodes that are added from now on.
	Name    string
	Variant Variant
	// Authority, if set, gives those nodes certificates for TLS between them.
	Authority *testenv.Authority
	// Lake is their Iceberg catalog.
	Lake string

	dir, subnet string
}

// StartSharded starts a node for each shard, such as "1/2", and returns once all serve and one writes.
func StartSharded(t testing.TB, shards ...string) *Sharded {
	t.Helper()
	c := NewSharded(t, kafkatest.Borrow(t))
	for _, shard := range shards {
		c.Add(t, shard)
	}
	c.Await(t)
	return c
}

// NewSharded returns a database without nodes. Its name is new, because a consumer group outlasts members that were killed.
func NewSharded(t testing.TB, kafka *kafkatest.Cluster) *Sharded {
	c := &Sharded{Kafka: kafka, Name: "db-" + strings.ToLower(rand.Text()[:8]), dir: t.TempDir(), subnet: seeded.Subnet()}
	t.Cleanup(func() { killAll(t, c.Nodes) })
	return c
}

// Add launches a node on a new directory, and does not wait until it is ready.
func (c *Sharded) Add(t testing.TB, shard string) *Member {
	t.Helper()
	return c.AddOn(t, shard, filepath.Join(c.dir, fmt.Sprint("data", len(c.Nodes)+1)))
}

// AddOn is Add on a given directory.
func (c *Sharded) AddOn(t testing.TB, shard, data string) *Member {
	t.Helper()
	s := memberSpec{Data: data, Messages: filepath.Join(c.dir, fmt.Sprint("messages", len(c.Nodes)+1)), Variant: c.Variant, Brokers: c.Kafka.Brokers, Name: c.Name, Lake: c.Lake}
	var err error
	if s.Shard, err = log.ParseShard(shard); err != nil {
		t.Fatal(err)
	}
	host := fmt.Sprint(c.subnet, len(c.Nodes)+1)
	if c.Authority != nil {
		s.Cert, s.Key = c.Authority.Issue(pkix.Name{CommonName: host}, net.ParseIP(host))
		s.Authority = c.Authority.File
	}
	m := newMember(t, s, host)
	m.Start(t)
	c.Nodes = append(c.Nodes, m)
	return m
}

// StartRestored serves the restored backups of shards 1 to n together, and waits until each sees the others.
func StartRestored(t testing.TB, dirs ...string) (nodes []*Member) {
	t.Helper()
	subnet, messages, authority := seeded.Subnet(), t.TempDir(), testenv.NewAuthority(t) // The originals may have used TLS.
	var addresses []string
	for i, dir := range dirs {
		s := memberSpec{Data: dir, Messages: filepath.Join(messages, fmt.Sprint(i)), Follow: true, Shard: log.ShardOf(int32(i), int32(len(dirs)))}
		host := fmt.Sprint(subnet, i+1)
		s.Cert, s.Key = authority.Issue(pkix.Name{CommonName: host}, net.ParseIP(host))
		s.Authority = authority.File
		nodes = append(nodes, newMember(t, s, host))
		addresses = append(addresses, nodes[i].Cluster)
	}
	for _, m := range nodes {
		m.spec.Join = addresses
		m.Start(t)
	}
	t.Cleanup(func() { killAll(t, nodes) })
	for _, m := range nodes {
		m.Await(t)
		Until(t, "the "+m.String()+" to see all shards", func() bool { s := m.Status(); return s.Self != 0 && len(s.Warnings) == 0 })
	}
	return nodes
}

// Running lists the nodes whose processes have not ended.
func (c *Sharded) Running() []*Member {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(m *Member) bool { return !m.Running() })
}

// Holding lists the running nodes of a shard.
func (c *Sharded) Holding(shard string) []*Member {
	return slices.DeleteFunc(c.Running(), func(m *Member) bool { return m.Shard().String() != shard })
}

// Await waits until there is a writer, and every running node knows that all of them serve.
func (c *Sharded) Await(t testing.TB) {
	t.Helper()
	nodes := c.Running()
	for _, m := range nodes {
		m.Await(t)
	}
	for _, m := range nodes {
		Until(t, "the "+m.String()+" to see all others serve", func() bool {
			s, serving := m.Status(), 0
			for _, other := range s.Members {
				if other.Reachable && other.Role != "joining" && other.Age != nil {
					serving++
				}
			}
			return serving == len(nodes) && !slices.ContainsFunc(s.Warnings, func(a httpapi.Alarm) bool {
				return slices.ContainsFunc(nodes, func(m *Member) bool {
					return strings.HasPrefix(a.Message, "no member") && strings.Contains(a.Message, " "+m.Shard().String())
				})
			})
		})
	}
	c.Writer(t)
}

// Writer waits for the node that takes writes.
func (c *Sharded) Writer(t testing.TB) *Member {
	t.Helper()
	return awaitLeader(t, c.Nodes)
}

// Connect opens a connection to the writer, which is closed when the test ends.
func (c *Sharded) Connect(t testing.TB) (conn *pgx.Conn) {
	t.Helper()
	Until(t, "a connection to the writer", func() bool {
		conn, _ = pgx.Connect(t.Context(), c.Writer(t).DSN())
		return conn != nil
	})
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// Shard is the member's --shard.
func (m *Member) Shard() log.Shard { return m.spec.Shard }

// Status is the member's `cluster status`; zero while it does not answer.
func (m *Member) Status() (s httpapi.ClusterStatus) {
	_ = get(m.HTTP, "/v1/cluster", probePatience, &s)
	return s
}

// Stored waits until the member has all that was acknowledged, and returns how many rows of a table or stream its own column store has.
func (m *Member) Stored(t testing.TB, relation string) (rows int64) {
	t.Helper()
	if err := get(m.spec.Control, "/stored?relation="+relation, patience, &rows); err != nil {
		t.Fatalf("the rows of %s on the %v: %v", relation, m, err)
	}
	return rows
}
