package kafkatest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// patience bounds each action, on a machine under load.
const patience = 3 * time.Minute

// Cluster is a connection to Kafka brokers. Its methods fail the test on an error.
type Cluster struct {
	Brokers []string
	Admin   *kadm.Client
	t       testing.TB
	client  *kgo.Client
}

// Connect returns a connection that is closed when the test ends.
func Connect(t testing.TB, brokers ...string) *Cluster {
	t.Helper()
	c := &Cluster{Brokers: brokers, t: t}
	c.client = c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	c.Admin = kadm.NewClient(c.client)
	return c
}

// Client returns a client that is closed when the test ends.
func (c *Cluster) Client(options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	k, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.Brokers...), kgo.ProducerLinger(0), kgo.MetadataMinAge(10 * time.Millisecond)}, options...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(k.Close)
	return k
}

// Until repeats an action until it succeeds.
func (c *Cluster) Until(action func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for err := action(ctx); err != nil; err = action(ctx) {
		time.Sleep(20 * time.Millisecond)
		if ctx.Err() != nil {
			c.t.Fatal(err)
		}
	}
}

// Empty deletes all topics but Kafka's own.
func (c *Cluster) Empty() {
	c.t.Helper()
	c.Until(func(ctx context.Context) error {
		topics, err := c.Admin.ListTopics(ctx)
		if err != nil || len(topics) == 0 {
			return err
		}
		_, err = c.Admin.DeleteTopics(ctx, topics.Names()...)
		return cmp.Or(err, fmt.Errorf("topics %v are not deleted", topics.Names()))
	})
}

// Delete deletes a topic.
func (c *Cluster) Delete(topic string) {
	c.t.Helper()
	c.Until(func(ctx context.Context) error {
		_, err := c.Admin.DeleteTopic(ctx, topic)
		if all, _ := c.Admin.ListTopics(ctx); errors.Is(err, kerr.UnknownTopicOrPartition) && !all.Has(topic) {
			return nil
		}
		return cmp.Or(err, fmt.Errorf("topic %s is not deleted", topic))
	})
	c.client.PurgeTopicsFromClient(topic)
}

// Create creates a topic with settings of the form name=value.
func (c *Cluster) Create(topic string, partitions int32, settings ...string) {
	c.t.Helper()
	config := map[string]*string{}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		config[name] = &value
	}
	c.Until(func(ctx context.Context) error {
		if _, err := c.Admin.CreateTopic(ctx, partitions, -1, config, topic); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		ends, err := c.Admin.ListEndOffsets(ctx, topic)
		return cmp.Or(err, ends.Error())
	})
}

// Set changes settings of a topic, each of the form name=value.
func (c *Cluster) Set(topic string, settings ...string) {
	c.t.Helper()
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		c.Until(func(ctx context.Context) error {
			_, err := c.Admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: name, Value: &value}}, topic)
			return err
		})
		c.AwaitSetting(topic, name, value)
	}
}

// AwaitSetting waits until a setting of a topic has a value.
func (c *Cluster) AwaitSetting(topic, name, value string) {
	c.t.Helper()
	c.Until(func(context.Context) error {
		if got := c.Setting(topic, name); got != value {
			return fmt.Errorf("%s of topic %s is %s, not %s", name, topic, got, value)
		}
		return nil
	})
}

// Setting returns one setting of a topic.
func (c *Cluster) Setting(topic, name string) (value string) {
	c.t.Helper()
	c.Until(func(ctx context.Context) error {
		all, err := c.Admin.DescribeTopicConfigs(ctx, topic)
		if err != nil {
			return err
		}
		for _, v := range all[0].Configs {
			if v.Key == name {
				value = v.MaybeValue()
			}
		}
		return all[0].Err
	})
	return value
}

// Cut removes the records of a partition below an offset, as retention does; -1 removes all.
func (c *Cluster) Cut(topic string, partition int32, below int64) {
	c.t.Helper()
	c.Until(func(ctx context.Context) error {
		var offsets kadm.Offsets
		offsets.AddOffset(topic, partition, below, -1)
		done, err := c.Admin.DeleteRecords(ctx, offsets)
		return cmp.Or(err, done.Error())
	})
}

// Send produces records to the partitions that they name, and waits until all are acknowledged.
func (c *Cluster) Send(records ...*kgo.Record) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := c.client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
}

// Produce sends one record to partition 0. An empty key or value is null.
func (c *Cluster) Produce(topic, key, value string) {
	c.t.Helper()
	r := &kgo.Record{Topic: topic}
	if key != "" {
		r.Key = []byte(key)
	}
	if value != "" {
		r.Value = []byte(value)
	}
	c.Send(r)
}

// Read returns the committed records of a topic, by partition and offset. It waits for open transactions.
func (c *Cluster) Read(topic string) (records []*kgo.Record) {
	c.t.Helper()
	c.Until(func(ctx context.Context) error {
		starts, err1 := c.Admin.ListStartOffsets(ctx, topic)
		ends, err2 := c.Admin.ListEndOffsets(ctx, topic)
		if err := cmp.Or(err1, err2, starts.Error(), ends.Error()); err != nil {
			return err
		}
		unread := map[int32]int64{}
		for p, end := range ends[topic] {
			if end.Offset > starts[topic][p].Offset {
				unread[p] = end.Offset
			}
		}
		k := c.Client(kgo.ConsumeTopics(topic), kgo.KeepControlRecords(), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(50*time.Millisecond))
		defer k.Close()
		for records = nil; len(unread) > 0 && ctx.Err() == nil; {
			k.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				if !r.Attrs.IsControl() {
					records = append(records, r)
				}
				if r.Offset+1 >= unread[r.Partition] {
					delete(unread, r.Partition)
				}
			})
		}
		return ctx.Err()
	})
	slices.SortStableFunc(records, func(a, b *kgo.Record) int { return cmp.Compare(a.Partition, b.Partition) })
	return records
}
