package shards_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// expectEqualReplicas runs `cluster check`.
func expectEqualReplicas(t *testing.T, c *nodetest.Sharded) {
	t.Helper()
	var answer string
	nodetest.Until(t, "a check of all members", func() bool { // one that has stopped is listed for a moment
		_, answer = askNode(t, c.Running()[0], "POST", "/v1/cluster/check", "{}")
		return strings.Contains(answer, `"skipped":[]`)
	})
	if !strings.Contains(answer, `"equal":true`) {
		t.Errorf("the check gives %s", answer)
	}
}

// expectEnd checks that a node ends by itself, and what it says.
func expectEnd(t *testing.T, m *nodetest.Member, message string) {
	t.Helper()
	if status := m.Wait(t); status == 0 || !strings.Contains(m.Messages(), message) {
		t.Errorf("the %v has ended with status %d, and has not said %q:\n%s", m, status, message, m.Messages())
	}
}

// insertUntil inserts one row after another into both relations, through whichever node writes, and returns the acknowledged ones.
func insertUntil(ctx context.Context, nodes []*nodetest.Member) (acknowledged []string) {
	for i := 0; ctx.Err() == nil; i++ {
		attempt, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		if conn, err := pgx.Connect(attempt, nodes[i%len(nodes)].DSN()); err == nil {
			if _, err = conn.Exec(attempt, fmt.Sprintf("INSERT INTO orders VALUES (%d); INSERT INTO events VALUES (%[1]d, 'sql')", i)); err == nil {
				acknowledged = append(acknowledged, fmt.Sprint(i))
			}
			_ = conn.Close(attempt)
		}
		cancel()
		time.Sleep(20 * time.Millisecond)
	}
	return acknowledged
}

var acceptLoss = nodetest.NewVariant("accept loss", func(c *node.Config) { c.Cluster.AcceptLoss = true })

// The subtests share one cluster, and each goes on from the one before. Its nodes use TLS, and export to Iceberg throughout.
func TestShardedCluster(t *testing.T) {
	t.Parallel()
	lake, c := startLake(t), nodetest.NewSharded(t, kafkatest.Borrow(t))
	c.Authority, c.Lake = testenv.NewAuthority(t), lake.catalog
	c.Add(t, "1/2")
	c.Add(t, "2/2")
	c.Await(t)
	k, total := c.Kafka.Client(), 0
	nodetest.Exec(t, c.Connect(t), "CREATE TABLE events (user_id int, url text) WITH (append_only, partitions = 8, shard_key = 'user_id')",
		"CREATE TABLE orders (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW per_user AS SELECT user_id, count(*) AS n FROM events GROUP BY user_id")
	produce := func(t *testing.T, n int) {
		produceUsers(t, k, "events", total, total+n)
		total += n
	}
	step := func(name string, f func(*testing.T)) {
		if !t.Run(name, f) {
			t.FailNow()
		}
	}
	aborting := c.Kafka.Client(kgo.TransactionalID("events-" + c.Name)) // so no partition's first row has offset 0
	fixture.MustSucceed(t, aborting.BeginTransaction())
	produceUsers(t, aborting, "events", 0, 100)
	fixture.MustSucceed(t, aborting.EndTransaction(t.Context(), kgo.TryAbort))
	produce(t, 3000)

	step("the shards export by day", func(t *testing.T) { testPartitionedExport(t, c, lake) })
	step("the shards export a stream", func(t *testing.T) {
		nodetest.Exec(t, c.Connect(t), "CREATE PUBLICATION lake FOR TABLE events, orders WITH (format = 'iceberg', commit_every = '300 ms')")
		lake.expect(t, c, "events")
		nodetest.Refused(t, c.Connect(t), "ALTER PUBLICATION lake ADD TABLE per_user", "0A000")
	})

	step("a node needs a certificate", func(t *testing.T) {
		conn, err := tls.Dial("tcp", c.Nodes[0].Cluster, &tls.Config{RootCAs: c.Authority.Pool()})
		fixture.MustSucceed(t, err)
		defer func() { _ = conn.Close() }()
		if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "certificate required") {
			t.Errorf("a client without a certificate gets %v", err)
		}
	})

	step("a replica is a clone", func(t *testing.T) {
		for _, shard := range []string{"1/2", "2/2"} {
			c.Add(t, shard)
		}
		c.Await(t)
		for _, m := range c.Nodes[2:] {
			if !strings.Contains(m.Messages(), "the clone has arrived") {
				t.Errorf("the %v is no clone:\n%s", m, m.Messages())
			}
		}
		expectShards(t, c, "events", total)
		if s := c.Nodes[3].Status(); len(s.Members) != 4 || s.Members[1].Shard != "1/2" || s.Members[2].Shard != "2/2" || s.Members[0].Lag == nil || s.Leader == 0 {
			t.Errorf("the status is %+v", s)
		}
	})

	step("another node writes after a pause, a kill and a stop", func(t *testing.T) {
		total += testWriterFailover(t, c, produce)
		lake.expect(t, c, "events", "orders")
	})

	var repos []string
	var before time.Time
	var rowsBefore int
	step("backups", func(t *testing.T) {
		expectShards(t, c, "events", total)
		before, rowsBefore = time.Now(), total
		produce(t, 500)
		for _, shard := range []string{"1/2", "2/2"} {
			repos = append(repos, filepath.Join(filepath.Dir(c.Nodes[0].Data), "repo"+shard[:1]))
			for _, m := range c.Holding(shard) { // either replica continues the repository
				if status, answer := askNode(t, m, "POST", "/v1/backups", fmt.Sprintf(`{"repo": %q}`, repos[len(repos)-1])); status != 200 || strings.Contains(answer, `"error"`) {
					t.Fatal(status, answer)
				}
			}
		}
		if _, answer := askNode(t, c.Holding("2/2")[0], "POST", "/v1/backups", fmt.Sprintf(`{"repo": %q}`, repos[0])); !strings.Contains(answer, "holds backups of shard 1/2") {
			t.Errorf("a backup into another shard's repository gives %s", answer)
		}
	})

	step("restored shards are read together", func(t *testing.T) {
		var dirs []string
		for _, repo := range repos {
			dirs = append(dirs, restoreShard(t, repo, backup.Target{Time: before}))
		}
		if _, err := node.Open(node.Config{Data: dirs[0]}, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "restored backup of shard 1/2") {
			t.Fatalf("one shard alone starts with %v", err)
		}
		restored := nodetest.StartRestored(t, dirs...)
		for _, m := range restored {
			conn := m.Connect(t)
			nodetest.Eventually(t, conn, "SELECT count(*), (SELECT sum(n) FROM per_user) FROM events", fmt.Sprintf("%d|%[1]d", rowsBefore))
			nodetest.Refused(t, conn, "INSERT INTO orders VALUES (-1)", "25006")
		}
		loaded := nodetest.Start(t)
		loadDump(t, restored[1].DSN(), loaded.DSN())
		nodetest.Expect(t, loaded.Connect(t), "SELECT count(*), (SELECT sum(n) FROM per_user), (SELECT 'shard_key=user_id' = ANY (reloptions) FROM pg_class WHERE relname = 'events') FROM events",
			fmt.Sprintf("%d|%[1]d|t", rowsBefore))
	})

	step("from two shards to four", func(t *testing.T) {
		old := c.Running()
		for _, m := range old[2:] {
			m.Stop(t)
		}
		nodetest.Exec(t, c.Connect(t), "ALTER TABLE events ADD note text DEFAULT 'none'")
		for i := range 4 {
			c.Add(t, fmt.Sprintf("%d/4", i+1))
			produce(t, 100)
		}
		c.Await(t)
		expectShards(t, c, "events", total)
		for _, m := range old[:2] {
			m.Stop(t)
		}
		nodetest.Exec(t, c.Connect(t), "INSERT INTO events VALUES (1, 'grown')")
		total++
		expectShards(t, c, "events", total)
		expectEqualReplicas(t, c)
		lake.expect(t, c, "events")
	})

	step("an export waits for every shard", func(t *testing.T) { testExportWithoutAShard(t, c, lake, produce) })
	step("shards keep rows until they are exported", func(t *testing.T) { testExportOfExpiringRows(t, c, lake) })

	step("the wrong shard, and expired records", func(t *testing.T) {
		expectEnd(t, c.AddOn(t, "2/2", c.Nodes[0].Data), "holds shard 1/2, and cannot become shard 2/2")
		_, err := node.Open(node.Config{Data: t.TempDir(), Brokers: c.Kafka.Brokers, Cluster: node.Cluster{Name: c.Name}, PG: fixture.AnyPort, HTTP: fixture.AnyPort}, slog.New(slog.DiscardHandler))
		if err == nil || !strings.Contains(err.Error(), "written by a sharded cluster") {
			t.Errorf("a server without --cluster starts with %v", err)
		}
		c.Kafka.Cut("events", 0, 5)
		expectEnd(t, c.Add(t, "1/7"), "lacks records from offset 0 to before 5 of partition 0")
		restored := c.AddOn(t, "1/2", restoreShard(t, repos[0], backup.Target{Latest: true}))
		restored.Await(t)
		if got, want := restored.Stored(t, "events"), c.Holding("1/4")[0].Stored(t, "events")+c.Holding("3/4")[0].Stored(t, "events"); got != want {
			t.Errorf("the restored shard has %d rows, want %d", got, want)
		}
		restored.Stop(t)

		c.Kafka.Produce("events", "", "removed before it is read")
		c.Holding("1/4")[0].Stored(t, "events")
		c.Kafka.Cut("events", 0, -1)
		restored.Start(t)
		restored.Await(t)
		awaitAlarm(t, restored, "has removed records of partition 0 of topic events")
		restored.Stop(t)
		accepting := *c
		accepting.Variant = acceptLoss
		m := accepting.AddOn(t, "1/2", restored.Data)
		defer m.Kill()
		m.Await(t)
	})
}

func restoreShard(t *testing.T, repo string, target backup.Target) string {
	t.Helper()
	store, err := backup.Open(repo)
	if err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(t.TempDir(), "restored")
	if _, err := node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: store, Data: data, Target: target}); err != nil {
		t.Fatal(err)
	}
	return data
}

// testWriterFailover returns how many rows SQL has added to events.
func testWriterFailover(t *testing.T, c *nodetest.Sharded, produce func(*testing.T, int)) (added int) {
	ctx, stop := context.WithCancel(t.Context())
	var acknowledged []string
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop()
	writing.Go(func() { acknowledged = insertUntil(ctx, c.Nodes) })
	for _, how := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL, syscall.SIGTERM} {
		old, began := c.Writer(t), time.Now()
		old.Signal(how)
		produce(t, 200)
		nodetest.Until(t, "another writer", func() bool { return c.Writer(t) != old })
		t.Logf("after %v another node writes within %v", how, time.Since(began))
		if how == syscall.SIGSTOP {
			old.Signal(syscall.SIGCONT)
			nodetest.Until(t, "the fenced writer to follow", func() bool { v := old.View(); return v.Self != 0 && !v.Leads })
		} else {
			old.Wait(t)
			old.Start(t)
		}
		c.Await(t)
	}
	stop()
	writing.Wait()
	conn := c.Connect(t)
	nodetest.Expect(t, conn, fmt.Sprintf("SELECT count(*), count(*) > 0 FROM orders WHERE id = ANY ('{%s}')", strings.Join(acknowledged, ",")), fmt.Sprint(len(acknowledged), "|t"))
	expectEqualReplicas(t, c)
	if err := conn.QueryRow(t.Context(), "SELECT count(*) FROM orders").Scan(&added); err != nil {
		t.Fatal(err)
	}
	return added
}

func TestShardOfAnOlderRelease(t *testing.T) {
	t.Parallel()
	c := nodetest.NewSharded(t, kafkatest.Borrow(t))
	s := nodetest.StartWith(t, node.Config{Brokers: c.Kafka.Brokers, Cluster: node.Cluster{Name: c.Name}})
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)")
	fixture.MustSucceed(t, s.Log.ChangeProperties(t.Context(), func(*log.Properties) (map[string][]byte, error) {
		return map[string][]byte{"kafka/sharded": []byte("1000")}, nil // as the writer of a later release leaves it
	}))
	s.Stop(t)
	expectEnd(t, c.Add(t, "1/2"), "written by a newer release")
}
