package streams_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Partition 1 is ten minutes behind partition 0. No event is late in any deployment, although transactions commit out of order, the writer
// changes, and the watermark is raised.
func TestPunctualEventsCount(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"failover", "brokers", "shards"} {
		t.Run(name, func(t *testing.T) {
			if !testenv.Conformance() {
				t.Skip("make conformance: the simulation has these rules for one node and for a cluster")
			}
			d := deployments[name](t)
			c := d.writer
			nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz) WITH (append_only, partitions = 2, event_time = 'ts', watermark = '5 s', idle_timeout = '1 hour')",
				"CREATE MATERIALIZED VIEW closed"+final+" AS "+fixture.ByMinutes)
			connect := func(options ...kgo.Opt) *kgo.Client {
				return fixture.NewKafkaClient(t, d.brokers[0], append(options, kgo.SeedBrokers(d.brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
			}
			send := func(client *kgo.Client, minute int) {
				for partition, at := range []int{minute + 10, minute} {
					value := fmt.Appendf(nil, `{"ts": "2026-01-01T10:%02d:30Z"}`, at)
					fixture.MustSucceed(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "s", Partition: int32(partition), Value: value}).FirstErr())
				}
			}
			expect := func(minutes int) {
				t.Helper()
				nodetest.Eventually(t, c, "SELECT string_agg(n::text, ''), (SELECT late_rows FROM miracledb_views) FROM closed", strings.Repeat("1", minutes)+"|0")
			}
			plain, first := connect(), connect(kgo.TransactionalID("first"), kgo.TransactionTimeout(10*time.Minute))
			send(plain, 0)
			fixture.MustSucceed(t, first.BeginTransaction())
			send(first, 1)
			send(plain, 2)
			send(plain, 3)
			fixture.MustSucceed(t, first.EndTransaction(t.Context(), kgo.TryCommit))
			expect(3)
			c = d.interrupt()
			send(plain, 4)
			expect(4)
			nodetest.Exec(t, c, "ALTER TABLE s SET (watermark = '65 s')")
			send(plain, 6)
			expect(5)
			send(plain, 5)
			send(plain, 8)
			expect(7)
		})
	}
}
