package external

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// cluster sends the log's requests to the Kafka cluster, each to the responsible broker.
type cluster struct {
	client *kgo.Client
	admin  *kadm.Client
	// poller has the fetches that wait for news: a broker answers the requests of a connection in order.
	poller *kgo.Client
	// byID is set when fetches name topics by the cluster's ids, so that none reads a topic that was created again.
	byID bool
	// implicit is set when partitions join a transaction by being produced to, and each transaction has an epoch of its
	// own (KIP-890 part 2: transaction.version 2).
	implicit bool

	mu struct {
		sync.Mutex
		leaders map[string]map[int32]int32 // by topic and partition
	}
}

// place is a partition by its topic's name in the cluster.
type place struct {
	topic     string
	partition int32
}

const (
	// transactionVersion is the feature level from which on KIP-890 part 2 holds.
	transactionVersion = 2
	// requestTimeout bounds how long a cluster's fault is waited out before it is an error.
	requestTimeout = 30 * time.Second
	retryPause     = 25 * time.Millisecond
	// answerTime is how long a broker may be silent before it counts as failed.
	answerTime = 10 * time.Second
	// fetchBytes limits one fetch of a partition, and responseBytes the whole response.
	fetchBytes    = 4 << 20
	responseBytes = 16 << 20
	// fetchByID is the first version of Fetch that names topics by id.
	fetchByID = 13
)

// connect reaches the cluster and learns what it can do. Errors: Unavailable, Denied.
func connect(ctx context.Context, brokers []string, security Security) (*cluster, error) {
	opts := append([]kgo.Opt{kgo.SeedBrokers(brokers...), kgo.ClientID("miracledb"), kgo.RetryTimeout(requestTimeout),
		kgo.BrokerMaxReadBytes(1 << 30), kgo.MetadataMinAge(retryPause)}, security.options()...) // a topic that was just made or removed is asked for again at once
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.AddPartitionsToTxn), 3) // from 4 on it is between brokers
	client, err := kgo.NewClient(append(opts, kgo.MaxVersions(versions))...)
	if err != nil {
		return nil, errs.New(errs.Invalid, "--brokers: %w", err)
	}
	resp, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, client)
	client.Close()
	if err != nil {
		return nil, security.refused(err)
	}
	c := &cluster{}
	for _, f := range resp.FinalizedFeatures {
		c.implicit = c.implicit || f.Name == "transaction.version" && f.MaxVersionLevel >= transactionVersion
	}
	// The highest request versions to use. Produce 12 and EndTxn 5 switch on the implicit transactions.
	produce, end, fetch := int16(11), int16(4), int16(fetchByID-1)
	for _, k := range resp.ApiKeys {
		if k.ApiKey == int16(kmsg.Fetch) && k.MaxVersion >= fetchByID {
			c.byID, fetch = true, fetchByID
		}
	}
	versions.SetMaxKeyVersion(int16(kmsg.Fetch), fetch)
	if c.implicit {
		produce, end = 12, 5
	}
	versions.SetMaxKeyVersion(int16(kmsg.Produce), produce)
	versions.SetMaxKeyVersion(int16(kmsg.EndTxn), end)
	if c.client, err = kgo.NewClient(append(opts, kgo.MaxVersions(versions))...); err != nil {
		return nil, err
	}
	if c.poller, err = kgo.NewClient(c.client.Opts()...); err != nil {
		c.client.Close()
		return nil, err
	}
	c.admin = kadm.NewClient(c.client)
	c.mu.leaders = map[string]map[int32]int32{}
	return c, nil
}

// id returns the cluster's own id. Errors: Unavailable.
func (c *cluster) id(ctx context.Context) (string, error) {
	all, err := c.admin.BrokerMetadata(ctx)
	if err != nil {
		return "", errs.New(errs.Unavailable, "the Kafka cluster does not report its id: %w", err)
	}
	return all.Cluster, nil
}

// leader returns the broker that leads a partition.
func (c *cluster) leader(ctx context.Context, at place) (int32, error) {
	c.mu.Lock()
	id, ok := c.mu.leaders[at.topic][at.partition]
	c.mu.Unlock()
	if ok {
		return id, nil
	}
	all, err := c.metadata(ctx, at.topic)
	if err != nil {
		return 0, err
	}
	if err := all[at.topic].err; err != nil {
		return 0, fmt.Errorf("topic %s: %w", at.topic, err)
	}
	if id, ok = all[at.topic].leaders[at.partition]; !ok {
		return 0, fmt.Errorf("%s partition %d: %w", at.topic, at.partition, kerr.LeaderNotAvailable)
	}
	return id, nil
}

// described is the cluster's metadata of a topic.
type described struct {
	id         log.TopicID // zero where the cluster has no ids
	partitions int32
	replicas   int
	leaders    map[int32]int32
	err        error
}

// metadata describes topics, and notes their leaders. Without names it describes all.
func (c *cluster) metadata(ctx context.Context, names ...string) (map[string]described, error) {
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	out := map[string]described{}
	for _, t := range resp.Topics {
		d := described{id: t.TopicID, partitions: int32(len(t.Partitions)), leaders: map[int32]int32{}, err: kerr.ErrorForCode(t.ErrorCode)}
		for _, p := range t.Partitions {
			d.replicas = len(p.Replicas)
			if p.Leader >= 0 {
				d.leaders[p.Partition] = p.Leader
			}
		}
		if t.Topic != nil {
			out[*t.Topic], c.mu.leaders[*t.Topic] = d, d.leaders
		}
	}
	return out, nil
}

// find describes one topic, waiting faults out. One that does not exist has no partitions. Errors: Denied, Unavailable.
func (c *cluster) find(ctx context.Context, name string) (d described, err error) {
	err = c.retry(ctx, func() error {
		all, err := c.metadata(ctx, name)
		if d = all[name]; err != nil || errors.Is(d.err, kerr.UnknownTopicOrPartition) {
			return err
		}
		return d.err
	})
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return d, deniedError(name)
	}
	return d, err
}

// forget drops what is known of the leaders of topics, one of which may have moved. Without topics it drops all.
func (c *cluster) forget(topics ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(topics) == 0 {
		clear(c.mu.leaders)
	}
	for _, name := range topics {
		delete(c.mu.leaders, name)
	}
}

// retry calls f until it returns no retriable error, for requestTimeout. Leaders are asked for again after each error.
func (c *cluster) retry(ctx context.Context, f func() error) error {
	for until := time.Now().Add(requestTimeout); ; {
		err := f()
		var final finalError
		if errors.As(err, &final) {
			return final.error
		}
		if err == nil || !retriable(err) {
			return err
		}
		c.forget()
		if !clock.Sleep(ctx, retryPause) {
			return canceled(ctx)
		}
		if time.Now().After(until) {
			return errs.New(errs.Unavailable, "the Kafka cluster has failed for %v: %w", requestTimeout, err)
		}
	}
}

// finalError ends retry, whatever the error inside.
type finalError struct{ error }

func retriable(err error) bool {
	var network *net.OpError
	if errors.As(err, &network) && network.Op == "dial" {
		return true // of a broker that has gone, whose partitions others lead by now
	}
	return kerr.IsRetriable(err) || errors.Is(err, kerr.ConcurrentTransactions) || errors.Is(err, errSilent) ||
		kgo.IsRetryableBrokerErr(err)
}

// produced is where a batch went.
type produced struct {
	base       int64
	appendTime int64 // Unix milliseconds, -1: the batch keeps its own times
	err        error
}

// produce writes one batch to each of the partitions, all at once.
func (c *cluster) produce(ctx context.Context, txn string, batches map[place][]byte) (map[place]produced, error) {
	byBroker := map[int32]map[string][]kmsg.ProduceRequestTopicPartition{}
	for at, batch := range batches {
		broker, err := c.leader(ctx, at)
		if err != nil {
			return map[place]produced{at: {err: err}}, err
		}
		if byBroker[broker] == nil {
			byBroker[broker] = map[string][]kmsg.ProduceRequestTopicPartition{}
		}
		p := kmsg.NewProduceRequestTopicPartition()
		p.Partition, p.Records = at.partition, batch
		byBroker[broker][at.topic] = append(byBroker[broker][at.topic], p)
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	out, first := map[place]produced{}, error(nil)
	for broker, topics := range byBroker {
		req := kmsg.NewPtrProduceRequest()
		req.Acks, req.TimeoutMillis = -1, int32(requestTimeout.Milliseconds())
		if txn != "" {
			req.TransactionID = &txn
		}
		for name, ps := range topics {
			t := kmsg.NewProduceRequestTopic()
			t.Topic, t.Partitions = name, ps
			req.Topics = append(req.Topics, t)
		}
		wg.Go(func() {
			resp, err := c.client.Broker(int(broker)).Request(ctx, req)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				first = errors.Join(first, err)
				return
			}
			for _, t := range resp.(*kmsg.ProduceResponse).Topics {
				for _, p := range t.Partitions {
					out[place{t.Topic, p.Partition}] = produced{p.BaseOffset, p.LogAppendTime, kerr.ErrorForCode(p.ErrorCode)}
				}
			}
		})
	}
	wg.Wait()
	return out, first
}

// close closes the connections.
func (c *cluster) close() {
	c.client.Close()
	c.poller.Close()
}
