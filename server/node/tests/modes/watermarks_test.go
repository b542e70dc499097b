package modes_test

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// failingOver is a running database whose writer can be killed. connect waits for the next writer.
type failingOver struct {
	brokers  []string
	sharding string
	connect  func() *pgx.Conn
	kill     func()
}

var failovers = map[string]func(*testing.T) failingOver{
	raftCluster: func(t *testing.T) failingOver {
		c := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 3})
		return failingOver{brokers: c.Brokers(), connect: func() *pgx.Conn { return c.Connect(t) }, kill: func() {
			old := c.Leader(t)
			old.Kill()
			c.Leader(t)
			old.Start(t) // The client does not retry a commit whose coordinator refuses the connection.
			old.Await(t)
		}}
	},
	"kafka": func(t *testing.T) failingOver {
		brokers, dir := kafkatest.Borrow(t).Brokers, filepath.Join(t.TempDir(), "data")
		p := nodetest.StartProcess(t, dir, brokers...)
		return failingOver{brokers: brokers, connect: func() *pgx.Conn { return p.Connect(t) }, kill: func() {
			p.Kill()
			p = nodetest.StartProcess(t, dir, brokers...)
		}}
	},
	shards: func(t *testing.T) failingOver {
		c := nodetest.StartSharded(t, "1/2", "2/2")
		return failingOver{brokers: c.Kafka.Brokers, sharding: ", shard_key = 'k'", connect: func() *pgx.Conn { return c.Connect(t) }, kill: func() {
			writer := c.Writer(t)
			writer.Kill()
			writer.Start(t)
			c.Await(t)
		}}
	},
}

// sendEvents sends an event for each of some minutes to one of two partitions, under a key that belongs there.
func sendEvents(t *testing.T, client *kgo.Client, topic string, partition int, minutes ...int) {
	t.Helper()
	key := []byte("a")
	for kgo.StickyKeyPartitioner(nil).ForTopic(topic).Partition(&kgo.Record{Key: key}, 2) != partition {
		key[0]++
	}
	for _, minute := range minutes {
		fixture.Send(t, client, &kgo.Record{Topic: topic, Key: key, Value: fmt.Appendf(nil, `{"k": %q, "ts": "2026-01-01T10:%02d:30Z"}`, key, minute)})
	}
}

// The writer is frozen for longer than the stream's timeout and watermark together, while Kafka takes the producer's events.
func TestAFrozenWriterOverKafkaIsNoSilence(t *testing.T) {
	brokers := kafkatest.Borrow(t).Brokers
	p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"), brokers...)
	c, client := p.Connect(t), fixture.NewKafkaClient(t, brokers[0], kgo.UnknownTopicRetries(-1))
	nodetest.Exec(t, c, "CREATE TABLE frozen (ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '0 s', idle_timeout = '5 s')",
		fmt.Sprintf(fixture.CreateFinal, "seconds", "SELECT window_start, count(*) n FROM tumble(frozen, ts, '1 s') GROUP BY 1"))
	send := func(second int) {
		fixture.Send(t, client, &kgo.Record{Topic: "frozen", Value: fmt.Appendf(nil, `{"ts": "2026-01-01T10:00:%02dZ"}`, second)})
	}
	send(0)
	nodetest.Expect(t, c, "SELECT count(*) FROM frozen", "1")
	fixture.MustSucceed(t, syscall.Kill(p.Pid(), syscall.SIGSTOP))
	for second := 1; second < 8; second++ {
		send(second)
		time.Sleep(time.Second)
	}
	fixture.MustSucceed(t, syscall.Kill(p.Pid(), syscall.SIGCONT))
	nodetest.Eventually(t, c, "SELECT sum(n) FROM seconds", "8")
}

// Partition 1 is behind partition 0 in each stream: with an open transaction, without records, and with old records. Views from before those
// events, from after them, and from after the failover count all events.
func TestPartitionsHoldTheWatermarkThroughAFailover(t *testing.T) {
	streams := map[string]string{"committing": "", "unloaded": "", "skewed": ", idle_timeout = '1 day'"}
	for mode, deploy := range failovers {
		t.Run(mode, func(t *testing.T) {
			d := deploy(t)
			c := d.connect()
			var views []string
			createViews := func(suffix string) {
				for stream := range streams {
					views = append(views, stream+suffix)
					nodetest.Exec(t, c, fmt.Sprintf(fixture.CreateFinal, stream+suffix, "SELECT window_start, count(*) n FROM tumble("+stream+", ts, '1 min') GROUP BY 1"))
				}
			}
			for stream, options := range streams {
				nodetest.Exec(t, c, "CREATE TABLE "+stream+" (k text NOT NULL, ts timestamptz) "+
					"WITH (append_only, partitions = 2, event_time = 'ts', watermark = '1 s'"+options+d.sharding+")")
			}
			createViews("_first")
			plain := fixture.NewKafkaClient(t, d.brokers[0], kgo.SeedBrokers(d.brokers...), kgo.UnknownTopicRetries(-1))
			slow := fixture.NewKafkaClient(t, d.brokers[0], kgo.SeedBrokers(d.brokers...), kgo.UnknownTopicRetries(-1),
				kgo.TransactionalID("slow"), kgo.TransactionTimeout(10*time.Minute))
			fixture.MustSucceed(t, slow.BeginTransaction())
			sendEvents(t, slow, "committing", 1, 0, 1, 2)
			sendEvents(t, plain, "skewed", 1, 0)
			for stream := range streams {
				sendEvents(t, plain, stream, 0, 0, 1, 2)
				nodetest.Eventually(t, c, "SELECT count(*) >= 3 FROM "+stream, "t")
			}
			createViews("_second")
			d.kill()
			c = d.connect()
			createViews("_third")
			time.Sleep(4 * time.Second)
			fixture.MustSucceed(t, slow.EndTransaction(t.Context(), kgo.TryCommit))
			sendEvents(t, plain, "unloaded", 1, 0, 1, 2)
			sendEvents(t, plain, "skewed", 1, 1, 2)
			for _, view := range views {
				nodetest.Eventually(t, c, "SELECT count(*) FROM "+view, "2")
				nodetest.Expect(t, c, "SELECT n FROM "+view, "2\n2")
			}
		})
	}
}
