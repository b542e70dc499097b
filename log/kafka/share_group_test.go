package kafka

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/share"
)

// shortLocks has the records of share groups come back soon.
func shortLocks(o *Options) {
	o.Share = share.Limits{Deliveries: 5, Locks: 2000, Lock: 2 * time.Second}
}

// fromStart has a share group begin where the log does. More settings are NAME=VALUE.
func fromStart(t testing.TB, p *peer, group string, more ...string) {
	t.Helper()
	if c := p.setGroup(group, append(more, shareReset+"=earliest")...); c != 0 {
		t.Fatal(code(c))
	}
}

// setGroup changes settings of a group, NAME=VALUE, and gives the code.
func (p *peer) setGroup(group string, settings ...string) int16 {
	p.t.Helper()
	q := kmsg.NewPtrIncrementalAlterConfigsRequest()
	q.Version = 1
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	q.Resources = append(q.Resources, r)
	return p.ask(q).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
}

// Several consumers share one partition: each record is worked on by one of them, what one releases another gets, and what is rejected
// nobody.
func TestShareFranz(t *testing.T) {
	l, catalog := newLog(t)
	address := serve(t, l, catalog, quick)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err := catalog.CreateTopic(ctx, "t", 1, nil); err != nil {
		t.Fatal(err)
	}
	fromStart(t, dial(t, address), "g")
	const n = 1000
	producer := franz(t, address, kgo.DefaultProduceTopic("t"), kgo.ProducerBatchMaxBytes(2000))
	for i := range n {
		producer.Produce(ctx, kgo.StringRecord(fmt.Sprint(i)), nil)
	}
	if err := producer.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	type delivery struct {
		value string
		count int32
		last  bool
	}
	got := make(chan delivery, 10*n)
	for range 3 {
		c := franz(t, address, kgo.ShareGroup("g"), kgo.ConsumeTopics("t"), kgo.ShareMaxRecords(50))
		go func() {
			for ctx.Err() == nil {
				c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
					// Every tenth is released once, every hundredth rejected.
					released := r.Offset%10 == 3 && r.DeliveryCount() == 1
					switch {
					case released:
						r.Ack(kgo.AckRelease)
					case r.Offset%100 == 7:
						r.Ack(kgo.AckReject)
					default:
						r.Ack(kgo.AckAccept)
					}
					got <- delivery{string(r.Value), r.DeliveryCount(), !released}
				})
			}
		}()
	}
	counts := map[string]int32{}
	for done := 0; done < n; {
		select {
		case d := <-got:
			if counts[d.value]++; counts[d.value] != d.count {
				t.Fatalf("%s came for the %d. time and is said to for the %d.", d.value, counts[d.value], d.count)
			}
			if d.last {
				done++
			}
		case <-ctx.Done():
			t.Fatalf("%d of %d", done, n)
		}
	}
	var twice []string
	for value, n := range counts {
		if n == 2 {
			twice = append(twice, value)
		}
	}
	if slices.Sort(twice); len(twice) != n/10 {
		t.Errorf("%d came twice: %q", len(twice), twice)
	}
}

// javaSharer gives Kafka's own share consumer, testdata/ShareClient.java.
func javaSharer(t *testing.T) func(address, topic, group string, more ...string) []shareDelivery {
	t.Helper()
	jars, classes := testenv.KafkaJars(t), t.TempDir()
	run(t, nil, testenv.Javac(t), "-nowarn", "-cp", jars, "-d", classes, "testdata/ShareClient.java")
	return func(address, topic, group string, more ...string) (got []shareDelivery) {
		t.Helper()
		out := run(t, nil, testenv.Java(t), append(testenv.JavaArgs(t, jars+":"+classes, "ShareClient", address, topic, group), more...)...)
		if err := json.Unmarshal([]byte(out[len(out)-1]), &got); err != nil {
			t.Fatalf("%v in %q", err, out)
		}
		return got
	}
}

// shareDelivery is a value with how often it was delivered, as the program prints it.
type shareDelivery [2]any

// Kafka's own share consumer accepts and releases, and goes on where it was after a restart of the server.
func TestShareJava(t *testing.T) {
	consume := javaSharer(t)
	l, catalog := newLog(t)
	address := serve(t, l, catalog)
	ctx := context.Background()
	if _, err := catalog.CreateTopic(ctx, "t", 1, nil); err != nil {
		t.Fatal(err)
	}
	fromStart(t, dial(t, address), "g")
	producer := franz(t, address, kgo.DefaultProduceTopic("t"))
	for i := range 100 {
		if err := producer.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(i))).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	got := consume(address, "t", "g", "60", "3")
	got = append(got, consume(serve(t, l, catalog), "t", "g", "40")...)
	seen := map[any]bool{}
	for _, d := range got {
		seen[d[0]] = true
	}
	if len(got) != 100 || len(seen) != 100 {
		t.Errorf("%d records, %d of them different: %v", len(got), len(seen), got)
	}
}

// shareCommand is kafka-share-groups.sh.
func shareCommand(t *testing.T, address string, args ...string) string {
	t.Helper()
	args = append([]string{"--bootstrap-server", address, "--timeout", "120000"}, args...)
	return strings.Join(java(t, nil, "org.apache.kafka.tools.consumer.group.ShareGroupCommand", args...), "\n")
}

// Kafka's tools list, describe, move and delete share groups, and change their settings.
func TestShareTools(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("make conformance")
	}
	l, catalog := newLog(t)
	address := serve(t, l, catalog, quick)
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	for _, topic := range []string{"orders", "t"} {
		if _, err := catalog.CreateTopic(ctx, topic, 1, nil); err != nil {
			t.Fatal(err)
		}
	}
	franzClient("franz").produce(t, address, "none", "orders")
	configs := func(args ...string) string {
		return strings.Join(java(t, nil, "org.apache.kafka.tools.ConfigCommand", append([]string{"--bootstrap-server", address, "--entity-type", "groups", "--entity-name", "g"}, args...)...), "\n")
	}
	if out := configs("--alter", "--add-config", "share.auto.offset.reset=earliest,share.record.lock.duration.ms=20000"); !strings.Contains(out, "Completed") {
		t.Error(out)
	}
	if out := configs("--describe"); !strings.Contains(out, "share.auto.offset.reset=earliest") || !strings.Contains(out, "share.record.lock.duration.ms=20000") {
		t.Error(out)
	}
	got := java(t, nil, "org.apache.kafka.tools.consumer.ConsoleShareConsumer", "--bootstrap-server", address, "--topic", "orders", "--group", "g",
		"--max-messages", fmt.Sprint(records), "--timeout-ms", "120000")
	if len(got) != records {
		t.Errorf("%d records", len(got))
	}
	h := shareMember(t, address, "h", "m")
	h.run([]string{"produce", "x", "y", "z"})
	h.says("fetch h m 0", "ok, t/0 0-2 for the 1. time")
	h.says("ack h m - 1-2=1,3", "ok")
	states := strings.Join(java(t, nil, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", address, "--topic", "__share_group_state", "--from-beginning",
		"--formatter", "org.apache.kafka.tools.consumer.group.share.ShareGroupStateMessageFormatter", "--timeout-ms", "3000"), "")
	for _, want := range []string{fmt.Sprintf(`"startOffset":%d,"deliveryCompleteCount":0`, records), `"startOffset":0,"deliveryCompleteCount":2`,
		`"stateBatches":[{"firstOffset":0,"lastOffset":0,"deliveryState":0,"deliveryCount":1},{"firstOffset":1,"lastOffset":2,"deliveryState":2,"deliveryCount":0}]`} { // what is rejected is as done as what is accepted
		if !strings.Contains(states, want) {
			t.Errorf("no %s in what Kafka reads: %s", want, states)
		}
	}
	member := franz(t, address, kgo.ShareGroup("g"), kgo.ConsumeTopics("orders"))
	p := dial(t, address)
	for d := (kmsg.ShareGroupDescribeResponseGroup{}); len(d.Members) == 0; {
		poll, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		member.PollFetches(poll)
		cancel()
		q := kmsg.NewPtrShareGroupDescribeRequest()
		q.Version, q.GroupIDs = 1, []string{"g"}
		d = p.ask(q).(*kmsg.ShareGroupDescribeResponse).Groups[0]
	}
	expect := func(want string, args ...string) {
		t.Helper()
		if out := strings.Join(strings.Fields(shareCommand(t, address, args...)), " "); !strings.Contains(out, want) {
			t.Errorf("%q: no %q in %s", args, want, out)
		}
	}
	expect("g", "--list")
	expect("g orders 0 "+fmt.Sprint(records)+" 0", "--describe", "--group", "g")
	expect("kgo 1 orders:0", "--describe", "--group", "g", "--members")
	expect("Stable 1", "--describe", "--group", "g", "--state")
	member.Close()
	expect("g orders 0 0", "--reset-offsets", "--group", "g", "--topic", "orders", "--to-earliest", "--execute")
	expect(fmt.Sprint("g orders 0 0 ", records), "--describe", "--group", "g")
	expect("orders Successful", "--delete-offsets", "--group", "g", "--topic", "orders")
	expect("g orders 0 0", "--reset-offsets", "--group", "g", "--topic", "orders", "--to-earliest", "--execute")
	expect("was successful", "--delete", "--group", "g")
	if out := shareCommand(t, address, "--list"); strings.TrimSpace(out) != "h" {
		t.Error(out)
	}
}

// shareMember makes a script's peer with a member of a group that begins where the log does.
func shareMember(t *testing.T, address, group, member string) *shareScript {
	t.Helper()
	s := &shareScript{beside: &beside{peer: dial(t, address), ids: map[string][16]byte{}}, epochs: map[string]int32{}}
	s.ids["t"] = s.metadata("t").TopicID
	fromStart(t, s.peer, group)
	s.run([]string{"join", group, member, "t"})
	return s
}

func (s *shareScript) says(request, want string) {
	s.t.Helper()
	if got := strings.Join(s.run(strings.Fields(request)), ", "); got != want {
		s.t.Errorf("%s: %s, want %s", request, got, want)
	}
}

// The records of a member whose connection ends are others' at once, and those of one that is silent when their locks end; who waits for
// records gets them then.
func TestShareMemberDies(t *testing.T) {
	l, catalog := newLog(t)
	address := serve(t, l, catalog, shortLocks)
	if _, err := catalog.CreateTopic(t.Context(), "t", 1, nil); err != nil {
		t.Fatal(err)
	}
	a, b, c := shareMember(t, address, "g", "a"), shareMember(t, address, "g", "b"), shareMember(t, address, "g", "c")
	a.run([]string{"produce", "x", "y"})
	a.says("fetch g a 0", "ok, t/0 0-1 for the 1. time")
	b.says("fetch g b 0", "ok, t/0")
	waited := func(s *shareScript, request, want string) time.Duration {
		t.Helper()
		began := time.Now()
		s.wait = time.Minute
		s.says(request, want)
		return time.Since(began)
	}
	go func() {
		time.Sleep(50 * time.Millisecond)
		a.conn.Close()
	}()
	if took := waited(b, "fetch g b -", "ok, t/0 0-1 for the 2. time"); took > 1500*time.Millisecond {
		t.Errorf("after %v", took)
	}
	// b says nothing more.
	if took := waited(c, "fetch g c 0", "ok, t/0 0-1 for the 3. time"); took < time.Second || took > 30*time.Second {
		t.Errorf("after %v", took)
	}
	b.says("ack g b - 0-1=1", "INVALID_RECORD_STATE")
	c.says("ack g c - 0-1=1", "ok")
}

// An acknowledgement is answered when it is durable, and not before; nor is a record delivered before the group's place is.
func TestShareAnswersWhenDurable(t *testing.T) {
	l := newMemLog()
	address := serve(t, l, l)
	if _, err := l.CreateTopic(t.Context(), "t", 1, nil); err != nil {
		t.Fatal(err)
	}
	s := &shareScript{beside: &beside{peer: dial(t, address), ids: map[string][16]byte{}}, epochs: map[string]int32{}}
	s.ids["t"] = s.metadata("t").TopicID
	s.run([]string{"join", "g", "m", "t"})
	held := func(request, want string) {
		t.Helper()
		l.mu.Lock()
		l.hold = true
		l.mu.Unlock()
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.says(request, want)
		}()
		for l.waiting() == 0 {
			time.Sleep(time.Millisecond)
		}
		select {
		case <-done:
			t.Errorf("%s is answered before it is durable", request)
		case <-time.After(50 * time.Millisecond):
		}
		l.release()
		<-done
	}
	s.run([]string{"fetch", "g", "m", "0"}) // makes __share_group_state
	s.run([]string{"produce", "x", "y"})
	s.says("fetch g m -", "ok, t/0 0-1 for the 1. time")
	held("ack g m - 0=1", "ok")
	held("fetch g m - 1=2", "ok, t/0 acknowledged ok 1-1 for the 2. time")
	s.run([]string{"join", "h", "m", "t"})
	held("fetch h m 0", "ok, t/0")
}

// Who waits for records of a topic that is dropped is told so, and what the group was at there is forgotten with it.
func TestShareTopicDropped(t *testing.T) {
	l, catalog := newLog(t)
	topic, err := catalog.CreateTopic(t.Context(), "t", 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	server := open(t, l, catalog)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := shareMember(t, serveWith(t, listener, server), "g", "m")
	s.says("fetch g m 0", "ok, t/0")
	s.run([]string{"produce", "x", "y", "z"})
	s.says("fetch g m -", "ok, t/0 0-2 for the 1. time")
	s.says("ack g m - 1=1", "ok")
	if g := server.Metrics().Groups; len(g) != 1 || len(g[0].Offsets) != 1 || g[0].Offsets[0] != (GroupOffset{"t", 0, 0, 2}) {
		t.Errorf("%+v", g)
	}
	go func() {
		time.Sleep(50 * time.Millisecond)
		if err := catalog.DropTopic(context.Background(), topic); err != nil {
			t.Error(err)
		}
	}()
	s.wait = time.Minute
	s.says("fetch g m -", "ok, t/0 UNKNOWN_TOPIC_OR_PARTITION")
	s.says("beat g m -1", "ok")
	s.says("describe g", "ok Empty simple, 0 members")
	if err := server.shares.sweep(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.says("describe g", "GROUP_ID_NOT_FOUND  , 0 members")
	if again := open(t, l, catalog); len(again.shares.mu.partitions) != 0 {
		t.Errorf("%+v", again.shares.mu.partitions)
	}
}

// What is said of one partition in many places of a request is one record of its place: a short request makes no long write.
func TestSharePartitionNamedOften(t *testing.T) {
	l, catalog := newLog(t)
	if _, err := catalog.CreateTopic(t.Context(), "t", 1, nil); err != nil {
		t.Fatal(err)
	}
	s := shareMember(t, serve(t, l, catalog), "g", "m")
	s.says("fetch g m 0", "ok, t/0")
	s.run([]string{"produce", "x", "y", "z"})
	s.says("fetch g m -", "ok, t/0 0-2 for the 1. time")
	places, _ := l.Topic(log.ShareTopic)
	end := func() int64 {
		b, err := l.Bounds(log.Partition{Topic: places.ID})
		if err != nil {
			t.Fatal(err)
		}
		return b.End
	}
	before, member := end(), "m"
	group := "g"
	q := kmsg.NewPtrShareAcknowledgeRequest()
	q.Version, q.GroupID, q.MemberID, q.ShareSessionEpoch = 2, &group, &member, s.epoch([]string{"", group, member, "-"})
	accept := kmsg.ShareAcknowledgeRequestTopicPartition{AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
		{FirstOffset: 0, LastOffset: 0, AcknowledgeTypes: []int8{1}}}}
	partitions := append(make([]kmsg.ShareAcknowledgeRequestTopicPartition, 1000), accept)
	q.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: s.ids["t"], Partitions: partitions}}
	a := s.ask(q).(*kmsg.ShareAcknowledgeResponse)
	if len(a.Topics) != 1 || len(a.Topics[0].Partitions) != len(partitions) || a.Topics[0].Partitions[1000].ErrorCode != 0 {
		t.Fatalf("%+v", a)
	}
	if n := end() - before; n > 2 { // the delivery before may be recorded only now
		t.Errorf("%d records of one place", n)
	}
}
