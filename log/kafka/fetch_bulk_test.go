package kafka

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker/brokertest"
	"github.com/miracledb/miracledb/log/record"
)

// A large SQL commit is shown to read_uncommitted consumers only once it has committed. Producers' transactions are shown at once.
func TestBulkIsHiddenUntilItCommits(t *testing.T) {
	o := brokertest.InMemory()
	o.FS, o.Dir, o.TailBytes = vfs.Default, t.TempDir(), 1 // so that fetches can send files
	l := brokertest.Start(t, o)
	catalog := logCatalog{l}
	address := serve(t, l, catalog, quick)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	topic, err := catalog.CreateTopic(ctx, "t", 1, nil)
	must(err)
	padding := strings.Repeat(" ", 200_000)
	begin := func(value string) log.Bulk {
		k, err := l.BeginBulk(ctx)
		must(err)
		for range 2 {
			must(k.Write(ctx, []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch(t, 0, value+padding)}}))
		}
		must(k.Flush(ctx))
		return k
	}
	reader := dial(t, address)
	expect := func(want string) {
		t.Helper()
		var values []string
		for offset, end := int64(0), latestOf(reader, "t", readUncommitted); ; {
			got := reader.ask(fetchRequest("t", offset, 0)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
			if got.ErrorCode != 0 || got.HighWatermark != end {
				t.Fatalf("code %d, high watermark %d, latest offset %d", got.ErrorCode, got.HighWatermark, end)
			}
			if len(got.RecordBatches) == 0 {
				if shown := strings.Join(values, " "); shown != want || offset != end {
					t.Fatalf("got %q up to %d, want %q up to %d", shown, offset, want, end)
				}
				return
			}
			for b, err := range record.Batches(got.RecordBatches) {
				must(err)
				var it record.Iterator
				for must(it.Reset(b)); !b.Control() && it.Next(); {
					values = append(values, strings.TrimSpace(string(it.Record().Value)))
				}
				offset = b.LastOffset() + 1
			}
		}
	}
	producer := &txnPeer{peer: dial(t, address), id: "p"}
	send := func(value string) {
		if code := producer.add("t", 0) + producer.produce(9, "t", 0, value); code != 0 {
			t.Fatal(code)
		}
	}
	if code := producer.init(4); code != 0 {
		t.Fatal(code)
	}
	send("before")
	canceled := begin("canceled")
	send("between")
	expect("before")
	must(canceled.Abort(ctx))
	expect("before between")

	committed := begin("committed")
	if code := producer.end(3, false); code != 0 {
		t.Fatal(code)
	}
	expect("before between")
	ticket, err := committed.Commit(log.Append{Txn: 1})
	must(err)
	must(ticket.Wait(ctx))
	expect("before between committed committed")

	open := begin("open")
	defer func() { must(open.Abort(ctx)) }()
	fromStart(t, reader, "g")
	for _, options := range [][]kgo.Opt{{kgo.ConsumeTopics("t")}, {kgo.ConsumeTopics("t"), kgo.ShareGroup("g")}} {
		var values []string
		want := []string{"before", "between", "committed", "committed"}
		for client := franz(t, address, options...); len(values) < len(want) && ctx.Err() == nil; {
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, strings.TrimSpace(string(r.Value))) })
		}
		if !slices.Equal(values, want) {
			t.Errorf("a client with %d options got %q", len(options), values)
		}
	}
}
