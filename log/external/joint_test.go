package external

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// Producers with and without an epoch for each transaction write beside each other, while the log runs and while it is stopped.
func TestAForeignTransactionHasOnePosition(t *testing.T) {
	brokers := broker(t)
	in := &instance{t: t, brokers: brokers}
	l := in.start(t)
	logtest.CreateTopic(t, l, "a", 2, nil)
	logtest.CreateTopic(t, l, "b", 1, nil)
	const rounds = 12
	places := []place{{"a", 0}, {"a", 1}, {"b", 0}}
	var clients []*kgo.Client
	for i, versions := range []*kversion.Versions{kversion.Stable(), kversion.Stable(), kversion.V3_7_0()} {
		clients = append(clients, stock(t, brokers, kgo.TransactionalID(fmt.Sprint("p", i)), kgo.MaxVersions(versions),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0)))
	}
	sizeOf := func(round int) int { return 1 + (round+1)%len(places) }
	write := func(phase string) {
		var wg sync.WaitGroup
		for i, c := range clients {
			wg.Go(func() {
				for round := range rounds {
					var records []*kgo.Record
					for k := range sizeOf(round) {
						at := places[(i+round/3+k)%len(places)]
						records = append(records, &kgo.Record{Topic: at.topic, Partition: at.partition, Value: fmt.Appendf(nil, "%s%d/%d", phase, i, round)})
					}
					err := c.BeginTransaction()
					if err == nil {
						err = c.ProduceSync(t.Context(), records...).FirstErr()
					}
					if err == nil {
						err = c.EndTransaction(context.Background(), round != 5)
					}
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
	}
	write("live")
	must(t, l.CatchUp(t.Context()))
	in.Stop()
	write("backlog")
	l = in.start(t)
	must(t, l.CatchUp(t.Context()))
	appends, transactions := logtest.Effects(t, l, log.Position{}), 0
	for line := range strings.Lines(appends) {
		counts := map[string]int{}
		for value := range strings.FieldsSeq(line) {
			counts[value]++
		}
		for value, n := range counts {
			var round int
			_, err := fmt.Sscan(value[strings.Index(value, "/")+1:], &round)
			must(t, err)
			if transactions++; n != sizeOf(round) {
				t.Errorf("an append has %d of the %d records of %s", n, sizeOf(round), value)
			}
		}
	}
	if want := 2 * len(clients) * (rounds - 1); transactions != want {
		t.Errorf("%d transactions take effect, want %d", transactions, want)
	}
	in.Stop()
	if again := logtest.Effects(t, in.start(t), log.Position{}); again != appends {
		t.Errorf("a restart reads\n%swhere it was\n%s", again, appends)
	}
}
