package external

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/log/record"
)

// read gives the values of a partition's records, by the Reader that everybody reads with.
func read(t *testing.T, l log.Log, p log.Partition) string {
	t.Helper()
	r, err := record.ReadCommitted(l, p)
	must(t, err)
	var out []string
	var it record.Iterator
	for r.Next(t.Context()) {
		must(t, it.Reset(r.Batch()))
		for it.Next() {
			out = append(out, string(it.Record().Value))
		}
		must(t, it.Err())
	}
	must(t, r.Err())
	return strings.Join(out, " ")
}

// A topic whose beginning the cluster has removed, before this log saw it or after, is read from where it begins now.
func TestCutTopic(t *testing.T) {
	brokers := broker(t)
	in := &instance{t: t, brokers: brokers}
	c := stock(t, brokers, kgo.AllowAutoTopicCreation())
	admin := kadm.NewClient(c)
	_, err := admin.CreateTopic(t.Context(), 1, 1, nil, "cut")
	must(t, err)
	cut := func(to int64) {
		t.Helper()
		var o kadm.Offsets
		o.AddOffset("cut", 0, to, -1)
		_, err := admin.DeleteRecords(t.Context(), o)
		must(t, err)
	}
	for i := range 5 {
		put(t, c, "cut", "k", fmt.Sprint(i))
	}
	cut(3)
	l := in.start(t)
	from := l.End()
	topic := logtest.CreateTopic(t, l, "cut", 1, map[string]string{"cleanup.policy": "delete"})
	p := log.Partition{Topic: topic.ID}
	effects(t, l, from, "3 4")
	put(t, c, "cut", "k", "5")
	effects(t, l, from, "3 4 5")
	if got := read(t, l, p); got != "3 4 5" {
		t.Errorf("%q is read", got)
	}
	cut(5)
	put(t, c, "cut", "k", "6")
	for deadline := time.Now().Add(time.Minute); read(t, l, p) != "5 6"; time.Sleep(25 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%q is read", read(t, l, p))
		}
	}
	in.Stop()
	l = in.start(t)
	if got := read(t, l, p); got != "5 6" {
		t.Errorf("after a restart %q is read", got)
	}
}

// Of a transaction into a table whose first records the cluster has removed, what is left takes effect.
func TestCutTransaction(t *testing.T) {
	brokers := broker(t)
	in := &instance{t: t, brokers: brokers}
	l := in.start(t)
	topic := logtest.CreateTopic(t, l, "cut", 1, nil)
	l.Admit(topic.ID, func(_ context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		return submit(a)
	})
	committed := make(chan int, 1)
	l.AdmitTxns(func(_ context.Context, batches []log.PartitionBatch, submit func() (*log.Ticket, error)) (*log.Ticket, error) {
		committed <- len(batches)
		return submit()
	})
	from := l.End()
	c := stock(t, brokers, kgo.TransactionalID("cut"))
	must(t, c.BeginTransaction())
	for i := range 3 {
		put(t, c, "cut", "k", fmt.Sprint(i))
	}
	bounds(t, l, log.Partition{Topic: topic.ID}, log.Bounds{End: 3})
	var o kadm.Offsets
	o.AddOffset("cut", 0, 2, -1)
	_, err := kadm.NewClient(stock(t, brokers)).DeleteRecords(t.Context(), o)
	must(t, err)
	must(t, c.EndTransaction(t.Context(), kgo.TryCommit))
	effects(t, l, from, "2")
	if n := <-committed; n != 1 {
		t.Errorf("%d batches are committed", n)
	}
}

// A table can be written whose topic has lost records that nobody here had seen.
func TestAppendBehindCut(t *testing.T) {
	brokers := broker(t)
	in := &instance{t: t, brokers: brokers}
	topic := logtest.CreateTopic(t, in.start(t), "table", 1, nil)
	in.Stop()
	c := stock(t, brokers)
	for i := range 3 {
		put(t, c, "table", "k", fmt.Sprint(i))
	}
	var o kadm.Offsets
	o.AddOffset("table", 0, 3, -1)
	_, err := kadm.NewClient(c).DeleteRecords(t.Context(), o)
	must(t, err)
	l := in.start(t)
	l.Admit(topic.ID, func(_ context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		return submit(a)
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	at, err := log.Commit(ctx, l, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: logtest.Batch(t, 1, "ours")}}})
	if err != nil || at.Offsets[0] != 3 {
		t.Errorf("%+v, %v", at, err)
	}
}
