package zk

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func kafka(t *testing.T, brokers []string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

func create(t *testing.T, client *kgo.Client, topic string, partitions int32, config map[string]*string) {
	t.Helper()
	if _, err := kadm.NewClient(client).CreateTopic(t.Context(), partitions, -1, config, topic); err != nil {
		t.Fatal(err)
	}
}

func produce(t *testing.T, client *kgo.Client, topic string, partition int32, values ...string) {
	t.Helper()
	for _, v := range values {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: partition, Key: []byte("k"), Value: []byte(v)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

func deleteAll(t *testing.T, client *kgo.Client, topic string) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, -1, -1)
	done, err := kadm.NewClient(client).DeleteRecords(t.Context(), offsets)
	if err == nil {
		err = done.Error()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// auditor keeps a topic's key and root.
type auditor struct{ key, root string }

func newAuditor(t *testing.T, c *pgx.Conn, topic string) auditor {
	return auditor{nodetest.Text(t, c, "SELECT key FROM log_root('"+topic+"')"), nodetest.Text(t, c, "SELECT checkpoint FROM log_root('"+topic+"')")}
}

// audits fails unless the server's root extends the auditor's, covers so many records and has missed none.
func (a auditor) audits(t *testing.T, c *pgx.Conn, records int) {
	t.Helper()
	var out bytes.Buffer
	err := verify(&out, []byte(nodetest.Text(t, c, "SELECT log_consistency('"+a.root+"')")), a.key, nil, a.root)
	if said := out.String(); err != nil || !strings.Contains(said, fmt.Sprintf("over %d records", records)) || strings.Contains(said, "Warning") {
		t.Errorf("want %d records: %v\n%s", records, err, said)
	}
}

func TestRootsCoverRemovedRecords(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Log: broker.Options{CleanInterval: 20 * time.Millisecond}})
	c, client := s.Connect(t), kafka(t, []string{s.Kafka})
	for topic, config := range map[string]map[string]*string{
		"deleted":   nil,
		"expired":   {"retention.ms": new("1"), "segment.ms": new("1")},
		"compacted": {"cleanup.policy": new("compact"), "segment.ms": new("1"), "min.cleanable.dirty.ratio": new("0")},
	} {
		create(t, client, topic, 1, config)
		a := newAuditor(t, c, topic)
		produce(t, client, topic, 0, "a", "b", "c", "d")
		if config == nil {
			deleteAll(t, client, topic)
		}
		id, _ := s.Log.Topic(topic)
		nodetest.Until(t, "the records of "+topic+" to be removed", func() bool {
			if err := s.Runner.Checkpoint(t.Context()); err != nil { // the log keeps what the views have not saved
				t.Fatal(err)
			}
			b, err := s.Log.Bounds(log.Partition{Topic: id.ID})
			return err == nil && max(b.Start, b.Clean) == 4
		})
		produce(t, client, topic, 0, "e")
		a.audits(t, c, 5)
	}
}

func TestRootsSurviveAFailover(t *testing.T) {
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	client := kafka(t, cluster.Brokers(), kgo.TransactionalID("t"))
	create(t, client, "votes", 1, nil)
	a := newAuditor(t, cluster.Connect(t), "votes")
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		if err := client.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		produce(t, client, "votes", 0, "a", "b")
		if err := client.EndTransaction(t.Context(), end); err != nil {
			t.Fatal(err)
		}
	}
	deleteAll(t, client, "votes")
	later := newAuditor(t, cluster.Connect(t), "votes")
	cluster.Leader(t).Stop(t)
	cluster.Leader(t)
	a.audits(t, cluster.Connect(t), 4)
	later.audits(t, cluster.Connect(t), 4)
}

// A Kafka cluster removes records without asking. A server that takes over builds the same tree, or says what it lacks.
func TestRootsOverBrokers(t *testing.T) {
	cluster := kafkatest.Borrow(t)
	client := kafka(t, cluster.Brokers)
	start := func() *nodetest.Server { return nodetest.StartWith(t, node.Config{Brokers: cluster.Brokers}) }
	first := start()
	c := first.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE votes (id int) WITH (append_only)", "INSERT INTO votes VALUES (1), (2)")
	a := newAuditor(t, c, "votes")
	topic, _ := first.Log.Topic("votes")
	nodetest.Until(t, "the tree to be announced", func() bool { return first.Log.Properties().Values["zk/tree/"+topic.ID.String()] != nil })
	first.Stop(t)

	second := start()
	c = second.Connect(t)
	nodetest.Exec(t, c, "INSERT INTO votes VALUES (3)")
	a.audits(t, c, 3)
	deleteAll(t, client, "votes")
	nodetest.Until(t, "the removal to be seen", func() bool { b, _ := second.Log.Bounds(log.Partition{Topic: topic.ID}); return b.Start > 0 })
	a.audits(t, c, 3)
	nodetest.Until(t, "a lost tree to be reported", func() bool {
		_ = os.RemoveAll(filepath.Join(second.Data, "features", "zk", topic.ID.String()))
		root, _ := nodetest.TextErr(t.Context(), c, "SELECT checkpoint FROM log_root('votes')")
		return strings.Contains(root, "\nmissed ")
	})
}

func TestEarlierRootIsTheAuditors(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int)", "INSERT INTO t VALUES (1)")
	monday := newAuditor(t, c, "t")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (2)")
	tuesday := newAuditor(t, c, "t")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (3)")
	since := nodetest.Text(t, c, "SELECT log_consistency('"+tuesday.root+"')")
	for _, proof := range []string{since, tuesday.root} {
		if err := verify(new(bytes.Buffer), []byte(proof), monday.key, nil, monday.root); err == nil {
			t.Errorf("Monday's root is confirmed by %s", proof)
		}
	}
	monday.audits(t, c, 3)

	claim := func(proof string) string { return fmt.Sprintf("zk_claim('%s', '%s')", proof, monday.key) }
	if got := nodetest.Text(t, c, "SELECT "+claim(since)+` @> '{"topic": "t", "records": 0, "complete": false, "partitions": [{"size": 3, "earlier": {"size": 2}}]}'`); got != "t" {
		t.Errorf("zk_claim returns %s", nodetest.Text(t, c, "SELECT "+claim(since)))
	}
	if got := code(t, c, "SELECT "+claim(strings.Replace(monday.root, "\n1\n", "\n2\n", 1))); got != "22023" {
		t.Errorf("zk_claim of a forged root: SQLSTATE %s", got)
	}
}

func TestAddedPartitionsAreCovered(t *testing.T) {
	s := nodetest.Start(t)
	c, client := s.Connect(t), kafka(t, []string{s.Kafka})
	create(t, client, "gifts", 1, nil)
	newAuditor(t, c, "gifts")
	admin := kadm.NewClient(client)
	if _, err := admin.UpdatePartitions(t.Context(), 2, "gifts"); err != nil {
		t.Fatal(err)
	}
	produce(t, kafka(t, []string{s.Kafka}), "gifts", 1, "a", "b")
	var offsets kadm.Offsets
	offsets.AddOffset("gifts", 1, 1, -1)
	if done, err := admin.DeleteRecords(t.Context(), offsets); err != nil || done.Error() != nil {
		t.Fatal(err, done)
	}
	if got := nodetest.Text(t, c, "SELECT records FROM log_root('gifts') WHERE partition = 1"); got != "2" {
		t.Errorf("the root of the new partition covers %s records, want 2", got)
	}
}

func TestRemovalBeforeTheFirstRootIsNotComplete(t *testing.T) {
	s := nodetest.Start(t)
	c, client := s.Connect(t), kafka(t, []string{s.Kafka})
	create(t, client, "gifts", 1, nil)
	produce(t, client, "gifts", 0, "a", "b")
	deleteAll(t, client, "gifts")
	produce(t, client, "gifts", 0, "c")
	claim := "zk_claim(log_proof('gifts', 0, 0, 9)::text, key)"
	if nodetest.Text(t, c, "SELECT "+claim+` @> '{"complete": false, "missed": 2}' FROM log_root('gifts')`) != "t" {
		t.Error(nodetest.Text(t, c, "SELECT "+claim+" FROM log_root('gifts')"))
	}
}

func TestAddedPartitionsAreCoveredInACluster(t *testing.T) {
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	client := kafka(t, cluster.Brokers())
	create(t, client, "gifts", 1, nil)
	newAuditor(t, cluster.Connect(t), "gifts")
	admin, leader := kadm.NewClient(client), cluster.Leader(t)
	if _, err := admin.UpdatePartitions(t.Context(), 2, "gifts"); err != nil {
		t.Fatal(err)
	}
	follower := cluster.Others(leader)[0].Connect(t)
	nodetest.Until(t, "the new partition's tree to begin", func() bool { // a follower cannot begin one
		got, _ := nodetest.TextErr(t.Context(), follower, "SELECT count(*) FROM log_root('gifts')")
		return got == "2"
	})
	produce(t, kafka(t, cluster.Brokers()), "gifts", 1, "a", "b")
	var offsets kadm.Offsets
	offsets.AddOffset("gifts", 1, 1, -1)
	if done, err := admin.DeleteRecords(t.Context(), offsets); err != nil || done.Error() != nil {
		t.Fatal(err, done)
	}
	leader.Stop(t)
	cluster.Leader(t)
	if got := nodetest.Text(t, cluster.Connect(t), "SELECT records, checkpoint LIKE '%missed%' FROM log_root('gifts') WHERE partition = 1"); got != "2|f" {
		t.Errorf("records, and whether some were missed: %s", got)
	}
}
