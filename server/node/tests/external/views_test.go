package external_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Views whose rows depend on the order of records are the same after a kill, on a new directory and on a restored one.
func TestOrderedViewsOverKafka(t *testing.T) {
	t.Parallel()
	s, repo := startOverKafka(t, "CREATE TABLE prices (item int PRIMARY KEY, price int)",
		"CREATE TABLE sold (item int, n int, ts timestamptz) WITH (append_only, partitions = 2, event_time = 'ts', watermark = '1 second', idle_timeout = '1 hour')",
		"CREATE MATERIALIZED VIEW revenue AS SELECT sum(price) FROM sold JOIN lookup(prices) USING (item)",
		"CREATE MATERIALIZED VIEW shares WITH (on_fault = 'skip') AS SELECT sum(12 / n) FROM sold",
		"CREATE MATERIALIZED VIEW closed WITH (emit = 'on_window_close') AS SELECT window_start, count(*) FROM tumble(sold, ts, '1 minute') GROUP BY 1"), fixture.NewRepo(t)
	sell := func(partition int32, n, minute int) {
		s.kafka.Send(&kgo.Record{Topic: "sold", Partition: partition, Value: fmt.Appendf(nil, `{"item":1,"n":%d,"ts":"2026-01-01T10:%02d:30Z"}`, n, minute)})
		s.CatchUp(t)
	}
	const all = `SELECT (SELECT sum FROM revenue), (SELECT sum FROM shares), (SELECT count(*) FROM miracledb_view_faults),
		(SELECT string_agg(count::text, ' ' ORDER BY window_start) FROM closed)`
	s.exec("INSERT INTO prices VALUES (1, 1)")
	sell(0, 1, 0)
	sell(1, 0, 0)
	fixture.BackUp(t, s.Server, repo)
	s.kafka.Produce("prices", "1", `{"price":10}`)
	s.CatchUp(t)
	sell(0, 2, 5)
	s.expect(all, "12|18|1|") // partition 1 holds the watermark back
	s.exec("UPDATE prices SET price = price * 10")
	sell(1, 3, 0)
	sell(1, 4, 5)
	const want = "212|25|1|3"
	s.expect(all, want)
	f := s.follower()
	f.start()
	f.expect(all, want)
	f.Stop(t)
	for _, folder := range []string{"views", "columnar", "circuits"} { // as after a stop while it caught up
		if err := os.RemoveAll(filepath.Join(f.config.Data, folder)); err != nil {
			t.Fatal(err)
		}
	}
	f.start()
	f.expect(all, want)
	f.Stop(t)
	s.Stop(t)

	s.newDirectory()
	for range 2 {
		p := nodetest.StartProcess(t, s.config.Data, s.config.Brokers...)
		nodetest.Expect(t, p.Connect(t), all, want)
		p.Kill()
	}
	s.config.Data = fixture.MustRestore(t, repo, time.Time{})
	s.start()
	s.expect(all, want)
}

// A tier whose events the cluster has removed keeps its stored rows when it is replaced, and when its checkpoint is damaged. No new
// directory can compute them.
func TestTierResumesOverKafka(t *testing.T) {
	t.Parallel()
	const tier = "MATERIALIZED VIEW hours AS SELECT time_bucket('1 hour', ts), downsample(%s, '1 hour', 'sum') AS total FROM cpu GROUP BY 1"
	s := startOverKafka(t, "CREATE TABLE cpu (ts timestamptz, v int) WITH (append_only, event_time = 'ts', retention = '1 day')", "CREATE "+fmt.Sprintf(tier, "12 / v"))
	s.ExemptFromReplay("cpu")
	s.kafka.Produce("cpu", "", `{"ts":"2020-01-01T10:00:00Z","v":1}`)
	s.expect("SELECT total FROM hours", "12")
	s.exec("ALTER TABLE cpu SET (retention = '1 second')")
	nodetest.Eventually(t, s.sql, "SELECT count(*) FROM cpu", "0")
	s.kafka.Cut("cpu", 0, -1)
	s.exec("ALTER TABLE cpu SET (retention = '1 day')")
	s.kafka.Produce("cpu", "", `{"ts":"`+time.Now().Format(time.RFC3339)+`","v":0}`)
	nodetest.Refused(t, s.sql, "SELECT total FROM hours", "55000")
	replace := "CREATE OR REPLACE " + fmt.Sprintf(tier, "12 / (v + 2)")
	nodetest.Refused(t, s.sql, replace, "55000") // The stored groups may lack rows on which the query has failed.
	s.exec(strings.Replace(replace, " AS SELECT", " WITH (discard_expired) AS SELECT", 1))
	s.expect("SELECT total FROM hours ORDER BY time_bucket", "12\n6")
	s.Stop(t)
	checkpoints, _ := filepath.Glob(filepath.Join(s.config.Data, "circuits", "*", "*.circuit"))
	if len(checkpoints) != 1 || os.Truncate(checkpoints[0], 20) != nil {
		t.Fatalf("the checkpoints: %v", checkpoints)
	}
	s.kafka.Produce("cpu", "", `{"ts":"2020-01-01T10:30:00Z","v":1}`)
	s.start()
	s.ExemptFromReplay("cpu")
	s.expect("SELECT total FROM hours ORDER BY time_bucket", "16\n6")
	s.Stop(t)
	if s.newDirectory(); !strings.Contains(s.refusal(), `"cpu"`) {
		t.Errorf("a new directory: %q", s.refusal())
	}
}
