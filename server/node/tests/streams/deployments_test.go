package streams_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// deployment is a database that runs generated chains.
type deployment struct {
	writer *pgx.Conn
	// brokers take Kafka records, in the deployments where their addresses stay.
	brokers []string
	// sharding ends the options of each stream.
	sharding string
	// interrupt ends the writer, and returns a connection to its successor.
	interrupt func() *pgx.Conn
	// second returns a connection to a server that has computed the views by itself.
	second func() *pgx.Conn
}

var deployments = map[string]func(*testing.T) deployment{
	"kill": func(t *testing.T) deployment {
		dir := t.TempDir()
		p := nodetest.StartProcess(t, dir)
		return deployment{writer: p.Connect(t), second: func() *pgx.Conn { return fixture.RestartFromLog(t, p, dir).Connect(t) },
			interrupt: func() *pgx.Conn {
				p.Kill()
				p = nodetest.StartProcess(t, dir)
				return p.Connect(t)
			}}
	},
	"restore": func(t *testing.T) deployment {
		s, repo := nodetest.Start(t), fixture.NewRepo(t)
		restore := func() *pgx.Conn {
			fixture.BackUp(t, s, repo)
			s.Stop(t)
			s = nodetest.StartOn(t, fixture.MustRestore(t, repo, time.Time{}))
			return s.Connect(t)
		}
		return deployment{writer: s.Connect(t), interrupt: restore, second: restore}
	},
	"failover": func(t *testing.T) deployment {
		c := nodetest.StartCluster(t, nodetest.ClusterOptions{})
		first := c.Leader(t)
		return deployment{writer: c.Connect(t), brokers: c.Brokers(), interrupt: func() *pgx.Conn { first.Kill(); return c.Connect(t) },
			second: func() *pgx.Conn {
				c.Check(t)
				return first.Connect(t)
			}}
	},
	"brokers": func(t *testing.T) deployment {
		brokers, dir := kafkatest.Borrow(t).Brokers, filepath.Join(t.TempDir(), "writer")
		p := nodetest.StartProcess(t, dir, brokers...)
		return deployment{writer: p.Connect(t), brokers: brokers,
			second: func() *pgx.Conn {
				return nodetest.StartFollower(t, filepath.Join(t.TempDir(), "follower"), brokers...).Connect(t)
			},
			interrupt: func() *pgx.Conn {
				p.Kill()
				return nodetest.StartProcess(t, dir, brokers...).Connect(t)
			}}
	},
	"shards": func(t *testing.T) deployment {
		c := nodetest.StartSharded(t, "1/2", "2/2")
		restart := func() *pgx.Conn {
			c.Writer(t).Restart(t)
			c.Await(t)
			return c.Connect(t)
		}
		return deployment{writer: c.Connect(t), brokers: c.Kafka.Brokers, sharding: ", partitions = 4, shard_key = 'k'", interrupt: restart, second: restart}
	},
}

// create runs a definition, and reports whether it has succeeded. Only shards may refuse it, and their error must name them.
func (d *deployment) create(t *testing.T, statement string) bool {
	t.Helper()
	_, err := d.writer.Exec(t.Context(), statement)
	if err != nil && (d.sharding == "" || !strings.Contains(fixture.ErrorText(err), "shard")) {
		t.Fatalf("%s: %s", statement, fixture.ErrorText(err))
	}
	return err == nil
}

// eachSeed runs a test for the seeds of the flags. By default that is one seed, and so many in the conformance suite.
func eachSeed(t *testing.T, conformance uint64, test func(*testing.T, *rand.Rand)) {
	count := *seeds
	if testenv.Conformance() && count == 0 {
		count = conformance
	}
	for seed := *firstSeed; seed < *firstSeed+max(count, 1); seed++ {
		t.Run(fmt.Sprint("seed_", seed), func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}
