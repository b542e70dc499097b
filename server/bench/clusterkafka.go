package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/errs"
)

// replicated is a new topic with a replica on each of at most three brokers, and a client of it.
type replicated struct {
	name   string
	client *kgo.Client
	admin  *kadm.Client
}

// retryEvery is the pause of clients that wait for a new leader. It is short so that their own back-off is not what is measured.
const retryEvery = 20 * time.Millisecond

// createReplicated takes the brokers' default replication factor. Close its client.
func createReplicated(ctx context.Context, brokers []string, partitions int32, configs map[string]*string) (*replicated, error) {
	t := &replicated{name: fmt.Sprint("bench-", rand.Uint64())}
	var err error
	// A broker that is killed, or that changes its role, may close a new connection. The client would take that for a wrong TLS setting.
	t.client, err = kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.DefaultProduceTopic(t.name), kgo.ProducerLinger(0), kgo.AllowIdempotentProduceCancellation(),
		kgo.MetadataMinAge(retryEvery), kgo.RetryBackoffFn(func(int) time.Duration { return retryEvery }), kgo.AlwaysRetryEOF())
	if err != nil {
		return nil, err
	}
	t.admin = kadm.NewClient(t.client)
	if _, err = t.admin.CreateTopic(ctx, partitions, -1, configs, t.name); err != nil {
		t.client.Close()
		return nil, err
	}
	return t, nil
}

// leaders waits until all replicas are in sync and all leaders answer, and returns the partitions by their leader's address.
func (t *replicated) leaders(ctx context.Context) (led map[string][]int32, err error) {
	err = until(ctx, "the replicas of "+t.name, func() bool {
		m, err := t.admin.Metadata(ctx, t.name)
		led = map[string][]int32{}
		if err != nil || len(m.Topics[t.name].Partitions) == 0 {
			return false
		}
		for _, p := range m.Topics[t.name].Partitions {
			i := slices.IndexFunc(m.Brokers, func(b kadm.BrokerDetail) bool { return b.NodeID == p.Leader })
			if i < 0 || len(p.ISR) < len(p.Replicas) {
				return false
			}
			address := net.JoinHostPort(m.Brokers[i].Host, fmt.Sprint(m.Brokers[i].Port))
			led[address] = append(led[address], p.Partition)
		}
		_, err = t.records(ctx)
		return err == nil
	})
	return led, err
}

func (t *replicated) records(ctx context.Context) (n int64, err error) {
	ends, err := t.admin.ListEndOffsets(ctx, t.name)
	if err != nil {
		return 0, err
	}
	ends.Each(func(o kadm.ListedOffset) { n += o.Offset })
	return n, ends.Error()
}

// has fails unless the topic has exactly the acknowledged records.
func (t *replicated) has(ctx context.Context, acknowledged int64) error {
	n, err := t.records(ctx)
	if err == nil && n != acknowledged {
		return errs.New(errs.Internal, "%d records were acknowledged, and the topic has %d", acknowledged, n)
	}
	return err
}

// produceRun sends ready-made batches to the leaders of a new topic, and returns their rate and the number of records.
func produceRun(ctx context.Context, brokers []string, records int64, configs map[string]*string, drop bool) (f Figures, sent int64, err error) {
	t, err := createReplicated(ctx, brokers, logPartitions, configs)
	if err != nil {
		return f, 0, err
	}
	defer t.client.Close()
	leaders, err := t.leaders(ctx)
	if err != nil {
		return f, 0, err
	}
	var acknowledged atomic.Int64
	g, running := errgroup.WithContext(ctx)
	began := time.Now()
	for address, partitions := range leaders {
		g.Go(func() error {
			got, err := replay(running, address, replaying{topic: t.name, partitions: logPartitions, only: partitions, recordSize: clusterRecord,
				records: max(1, records*int64(len(partitions))/logPartitions)})
			if err == nil {
				acknowledged.Add(got.records)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return f, 0, err
	}
	f.EventsPerSecond = round(float64(acknowledged.Load()) / time.Since(began).Seconds())
	if err = t.has(ctx, acknowledged.Load()); err == nil && drop {
		_, err = t.admin.DeleteTopic(ctx, t.name)
	}
	return f, acknowledged.Load(), err
}

// besideKafka gives three brokers the records and the kills that the cluster has had. That has stopped: both would not fit on one machine.
func (b *clusterBench) besideKafka(ctx context.Context) error {
	b.options.Progress("starting three Kafka brokers", 0, 0)
	cluster, err := startKafkaCluster(ctx, b.options.Jars, b.dir, clusterSize, "default.replication.factor=3\nmin.insync.replicas=2")
	if err != nil {
		return err
	}
	var brokers []string
	byAddress := map[string]*kafka{}
	for _, k := range cluster {
		defer k.close()
		brokers, byAddress[k.address] = append(brokers, k.address), k
	}
	for _, c := range []struct {
		name    string
		configs map[string]*string
	}{{"", nil}, {"produce, beside Kafka", nil}, {"produce, beside Kafka with flush.messages=1", durably}} { // the first lets the JVMs compile
		var runs []Figures
		for run := range b.options.Runs {
			b.options.Progress("producing to Kafka", int64(run), int64(b.options.Runs))
			settle()
			f, _, err := produceRun(ctx, brokers, b.options.Records, c.configs, false)
			if err != nil {
				return fmt.Errorf("producing to Kafka: %w", err)
			}
			runs = append(runs, f)
		}
		if c.name != "" {
			b.compare(c.name, b.produced, medians(runs), rate)
		}
	}
	settle()
	failovers, err := b.killLeaders(ctx, "Kafka", brokers, b.options.Runs, func(address string) (kill func(), restart func() error) {
		return byAddress[address].close, func() error { return byAddress[address].start(ctx) }
	})
	if err == nil {
		b.compare("leader killed, until a produce, beside Kafka", outages(b.failovers), outages(failovers), func(f Figures) float64 { return f.Seconds })
	}
	return err
}
