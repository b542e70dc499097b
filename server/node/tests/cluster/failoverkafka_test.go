package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func clusterClient(t *testing.T, brokers []string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(brokers...), kgo.RetryTimeout(2 * time.Minute), kgo.MetadataMinAge(100 * time.Millisecond)}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// committedValues reads n committed records of a topic.
func committedValues(t *testing.T, brokers []string, topic string, n int) (values []string) {
	t.Helper()
	c := clusterClient(t, brokers, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for len(values) < n {
		if c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) }); ctx.Err() != nil {
			t.Fatalf("%s has %d committed records, want %d", topic, len(values), n)
		}
	}
	return values
}

// throughFailover runs one of the programs in testdata, which write numbers in transactions and read them in a group.
func throughFailover(t *testing.T, f *failover, topic string, command ...string) {
	admin := kadm.NewClient(clusterClient(t, f.Brokers()))
	if _, err := admin.CreateTopic(t.Context(), 1, 3, nil, topic); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], append(command[1:], strings.Join(f.Brokers(), ","), topic)...)
	var out, messages bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &messages
	input, err := cmd.StdinPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	grows := func() {
		first := int64(-1)
		nodetest.Until(t, "records of "+topic, func() bool {
			ends, _ := admin.ListCommittedOffsets(ctx, topic)
			end, ok := ends.Lookup(topic, 0)
			if ok = ok && end.Err == nil; ok && first < 0 {
				first = end.Offset
			}
			return ok && end.Offset > first+12 || len(ended) > 0
		})
	}
	grows()
	f.fail()
	grows()
	_ = input.Close()
	var written, read int
	if err := <-ended; err != nil {
		t.Fatalf("%v\n%s", err, messages.Bytes()[max(0, messages.Len()-4000):])
	}
	if _, err := fmt.Sscan(out.String(), &written, &read); err != nil || written != read {
		t.Fatalf("it has written and read %q: %v", out.String(), err)
	}
	for i, value := range committedValues(t, f.Brokers(), topic, written) {
		if value != strconv.Itoa(i) {
			t.Fatalf("record %d is %s", i, value)
		}
	}
}

var _ = onFailover("Java client", func(t *testing.T, f *failover) {
	throughFailover(t, f, "java", append([]string{testenv.Java(t)}, testenv.JavaArgs(t, testenv.KafkaJars(t), "testdata/Failover.java")...)...)
})

var _ = onFailover("librdkafka", func(t *testing.T, f *failover) {
	throughFailover(t, f, "librdkafka", testenv.PythonVenv(t, testenv.PythonKafka...), "testdata/failover_test.py")
})

// A transaction that is open at the failover commits afterwards, with the group's offsets, and an idle one still times out.
var _ = onFailover("Kafka transactions and groups", func(t *testing.T, f *failover) {
	ctx, brokers := t.Context(), f.Brokers()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	plain := clusterClient(t, brokers)
	admin := kadm.NewClient(plain)
	_, err := admin.CreateTopics(ctx, 1, -1, nil, "kin", "kout")
	must(err)
	for _, v := range []string{"0", "1", "2"} {
		must(plain.ProduceSync(ctx, &kgo.Record{Topic: "kin", Value: []byte(v)}).FirstErr())
	}
	var offsets kadm.Offsets
	offsets.AddOffset("kin", 0, 2, -1)
	must(admin.CommitAllOffsets(ctx, "kgroup", offsets))
	open := clusterClient(t, brokers, kgo.TransactionalID("kopen"), kgo.TransactionTimeout(10*time.Minute))
	idle := clusterClient(t, brokers, kgo.TransactionalID("kidle"), kgo.TransactionTimeout(3*time.Second))
	must(errors.Join(open.BeginTransaction(), open.ProduceSync(ctx, &kgo.Record{Topic: "kout", Value: []byte("before")}).FirstErr()))

	f.failAfter(func() {
		if err := errors.Join(idle.BeginTransaction(), idle.ProduceSync(ctx, &kgo.Record{Topic: "kout", Value: []byte("never")}).FirstErr()); err != nil {
			t.Error(err)
		}
	})
	must(errors.Join(open.ProduceSync(ctx, &kgo.Record{Topic: "kout", Value: []byte("after")}).FirstErr(), open.EndTransaction(ctx, kgo.TryCommit)))
	if got := committedValues(t, brokers, "kout", 2); !slices.Equal(got, []string{"before", "after"}) {
		t.Errorf("committed are %q", got)
	}
	member := clusterClient(t, brokers, kgo.ConsumerGroup("kgroup"), kgo.ConsumeTopics("kin"))
	within, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if got := member.PollFetches(within).Records(); len(got) != 1 || string(got[0].Value) != "2" {
		t.Errorf("the group continues with %d records", len(got))
	}
})

// A share group does not get again what it has acknowledged.
var _ = onFailover("share groups", func(t *testing.T, f *failover) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	plain := clusterClient(t, f.Brokers(), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("kshared"))
	q, earliest := kmsg.NewPtrIncrementalAlterConfigsRequest(), "earliest"
	q.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "kshare",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: &earliest}}}}
	if _, err := q.RequestWith(ctx, plain); err != nil {
		t.Fatal(err)
	}
	for _, value := range []string{"before", "after"} {
		if err := plain.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
			t.Fatal(err)
		}
		member := clusterClient(t, f.Brokers(), kgo.ShareGroup("kshare"), kgo.ConsumeTopics("kshared"))
		got := member.PollFetches(ctx).Records()
		if len(got) != 1 || string(got[0].Value) != value {
			t.Fatalf("the group gets %d records, want only %q", len(got), value)
		}
		got[0].Ack(kgo.AckAccept)
		if err := member.FlushAcks(ctx); err != nil {
			t.Fatal(err)
		}
		if member.Close(); value == "before" {
			f.fail()
		}
	}
})

var impatientFollowers = nodetest.NewVariant("impatient followers", func(c *node.Config) { c.MaxAge = 2 * time.Second })

// A follower that is cut off may have old passwords and an old leader, so it tells Kafka clients nothing.
func TestStaleFollowerClosesKafkaConnections(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Variant: impatientFollowers})
	follower := cluster.Others(cluster.Leader(t))[0]
	broker := clusterClient(t, []string{follower.Kafka}).SeedBrokers()[0]
	answers := func() bool {
		_, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), broker)
		return err == nil
	}
	nodetest.Until(t, "an answer", answers)
	cluster.Isolate(follower)
	nodetest.Until(t, "a closed connection", func() bool { return !answers() })
	cluster.Heal()
	nodetest.Until(t, "an answer after the healing", answers)
}

// errorCodes lists the codes anywhere in a response, but for 0.
func errorCodes(v reflect.Value) (codes []int16) {
	switch v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			codes = append(codes, errorCodes(v.Index(i))...)
		}
	case reflect.Struct:
		if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() != 0 {
			codes = append(codes, int16(code.Int()))
		}
		for i := range v.NumField() {
			codes = append(codes, errorCodes(v.Field(i))...)
		}
	}
	return slices.Compact(codes)
}

// followerAnswers has every request that the server takes. The code 0 stands for the leader's answer.
var followerAnswers = map[int16]string{
	kerr.NotLeaderForPartition.Code: "Produce Fetch ListOffsets OffsetForLeaderEpoch DeleteRecords DescribeProducers ShareFetch ShareAcknowledge",
	kerr.NotCoordinator.Code: `OffsetCommit OffsetFetch JoinGroup Heartbeat LeaveGroup SyncGroup DescribeGroups DeleteGroups OffsetDelete ConsumerGroupHeartbeat
		ConsumerGroupDescribe ShareGroupHeartbeat ShareGroupDescribe DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets
		InitProducerID AddPartitionsToTxn AddOffsetsToTxn EndTxn TxnOffsetCommit DescribeTransactions`,
	0: `ApiVersions SASLHandshake SASLAuthenticate Metadata FindCoordinator DescribeCluster ListGroups ListTransactions DescribeLogDirs ElectLeaders
		DescribeACLs CreateACLs DeleteACLs DescribeConfigs AlterConfigs IncrementalAlterConfigs DescribeClientQuotas AlterClientQuotas
		DescribeUserSCRAMCredentials AlterUserSCRAMCredentials CreateTopics CreatePartitions DeleteTopics
		ListPartitionReassignments DescribeQuorum ListConfigResources`,
}

// A follower sends clients to the leader, or answers as the leader does.
var _ = onFailover("Kafka requests to a follower", func(t *testing.T, f *failover) {
	ctx, versions := t.Context(), kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.ApiVersions), 2) // later ones need the client's name
	leader := clusterClient(t, []string{f.old.Kafka}, kgo.MaxVersions(versions)).SeedBrokers()[0]
	follower := clusterClient(t, []string{f.Others(f.old)[0].Kafka}, kgo.MaxVersions(versions)).SeedBrokers()[0]
	create := func(b *kgo.Broker, name string) log.Topic {
		q := &kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
		a, err := q.RequestWith(ctx, b)
		if err != nil || len(a.Brokers) != 3 || a.Topics[0].ErrorCode != 0 {
			t.Fatalf("the metadata of a new topic: %+v, %v", a, err)
		}
		if p := a.Topics[0].Partitions[0]; p.Leader != int32(f.old.View().Self) || len(p.ISR) != 3 || p.LeaderEpoch != int32(f.old.View().Term) {
			t.Fatalf("its partition is %+v", p)
		}
		return log.Topic{Name: name, ID: a.Topics[0].TopicID}
	}
	ask := func(b *kgo.Broker, key int16, topic log.Topic) []int16 {
		q := kmsg.RequestForKey(key)
		fixture.AimRequest(reflect.ValueOf(q).Elem(), "", topic, logtest.Batch(t, 1, "v"))
		if q, ok := q.(*kmsg.DeleteTopicsRequest); ok {
			q.Topics[0].TopicID = [16]byte{}
		}
		a, err := b.Request(ctx, q)
		if err != nil {
			t.Fatalf("%s: %v", kmsg.NameForKey(key), err)
		}
		return errorCodes(reflect.ValueOf(a).Elem())
	}
	served, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, follower)
	if err != nil {
		t.Fatal(err)
	}
	for _, api := range served.ApiKeys {
		name, want := kmsg.NameForKey(api.ApiKey), []int16{-1}
		if strings.HasPrefix(name, "SASL") {
			continue // they end the connection
		}
		for code, names := range followerAnswers {
			if slices.Contains(strings.Fields(names), name) {
				if want = []int16{code}; code == 0 {
					want = ask(leader, api.ApiKey, create(leader, "kleader"))
				}
			}
		}
		if got := ask(follower, api.ApiKey, create(follower, "kfollower")); !slices.Equal(got, want) {
			t.Errorf("%s: the follower answers %v, want %v", name, got, want)
		}
	}
	if a, err := (&kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1}).RequestWith(ctx, follower); err != nil || a.ErrorCode != 0 {
		t.Errorf("a producer id from the follower: %+v, %v", a, err)
	}
})
