package views_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestRejectedRecordsExpireWithTheirStream(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), clock.NewManual(time.Now().Add(-3*time.Hour))
	s, c := fixture.StartAt(t, dir, now)
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only, retention = '1 hour', partitions = 3)", "CREATE TABLE ever (n int) WITH (append_only)",
		"CREATE TABLE backfilled (n int) WITH (append_only, retention = '1 hour')", "CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM s__rejected")
	_, err := s.Database().CreateTopic(t.Context(), "declared", 1, nil)
	fixture.MustSucceed(t, err)
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka)) // the timeout of a fixture's producer would count from the timestamps
	fixture.MustSucceed(t, err)
	defer producer.Close()
	produce := func(topic, value string, count int, ahead time.Duration) { // the topic goes by the timestamps, and the stream does not
		records := make([]*kgo.Record, count)
		for i := range records {
			records[i] = &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: []byte(value), Timestamp: now.Now().Add(ahead)}
		}
		fixture.Send(t, producer, records...)
	}
	produce("s", "old", 25_000, 30*time.Minute) // more than one order removes
	produce("ever", "old", 1, 0)
	produce("declared", "old", 1, 30*time.Minute)

	now.Advance(40 * time.Minute)
	produce("s", "young", 1, 45*time.Minute)
	produce("backfilled", "young", 1, -24*time.Hour)
	nodetest.Exec(t, c, "CREATE TABLE declared (n int) WITH (append_only, retention = '1 hour')")
	const counts = `SELECT (SELECT count(*) FROM s__rejected), (TABLE counted), (SELECT count(*) FROM ever__rejected),
		(SELECT count(*) FROM declared__rejected), (SELECT count(*) FROM backfilled__rejected)`
	nodetest.Eventually(t, c, counts, "25001|25001|1|1|1")
	backfilled, _ := s.Log.Topic("backfilled")
	nodetest.Until(t, "the topic to remove its record", func() bool {
		bounds, _ := s.Log.Bounds(log.Partition{Topic: backfilled.ID})
		return bounds.Start == 1
	})

	now.Advance(30 * time.Minute)
	nodetest.Eventually(t, c, counts, "1|1|1|1|1")
	nodetest.Expect(t, c, "SELECT _value FROM s__rejected", "young")

	// The copy recovers as after a crash, and its clock gives its writer no reason for an order.
	_, replayed := fixture.StartAt(t, fixture.CopyWithout(t, dir, "LOCK"), clock.NewManual(now.Now().Add(-time.Hour)))
	nodetest.Expect(t, replayed, counts, "1|1|1|1|1")

	nodetest.Until(t, "all rejected records of streams with a retention to expire", func() bool {
		now.Advance(10 * time.Minute)
		return nodetest.Text(t, c, counts) == "0|0|1|0|0"
	})
}

func TestFaultsExpireWithTheirStream(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, "CREATE TABLE s (n int, at timestamptz DEFAULT now()) WITH (append_only, retention = '1 hour')", "CREATE TABLE t (n int PRIMARY KEY)",
		"CREATE MATERIALIZED VIEW each WITH (on_fault = 'skip') AS SELECT 1 / n AS v FROM s",
		"CREATE MATERIALIZED VIEW total WITH (on_fault = 'skip') AS SELECT sum(1 / n) FROM s",
		"CREATE MATERIALIZED VIEW recent WITH (on_fault = 'skip') AS SELECT sum(1 / n) FROM (SELECT n FROM s WHERE at > now() - interval '5 hours') r",
		"CREATE MATERIALIZED VIEW strict AS SELECT sum(1 / n) FROM s",
		"CREATE MATERIALIZED VIEW rows WITH (on_fault = 'skip') AS SELECT 1 / n AS v FROM t",
		"INSERT INTO s VALUES (0), (0), (1)", "INSERT INTO t VALUES (0)")
	const faulty = "SELECT string_agg(name, ' ' ORDER BY name) FROM miracledb_views WHERE faults > 0"
	nodetest.Eventually(t, c, faulty, "each recent rows strict total")
	pass := func(d time.Duration) {
		end := s.Log.End()
		now.Advance(d)
		nodetest.Until(t, "an order of the writer", func() bool { return s.Log.End() != end })
	}
	pass(10 * time.Minute)
	pass(40 * time.Minute)
	nodetest.Expect(t, c, fixture.ReadsLatest+"; "+faulty, "each recent rows strict total")
	pass(time.Hour)
	nodetest.Eventually(t, c, faulty, "rows strict")
	nodetest.Expect(t, c, "SELECT (TABLE total), (TABLE recent)", "1|1")

	// The filter retracts the event, and with it a fault that has expired.
	pass(5 * time.Hour)
	nodetest.Eventually(t, c, "SELECT sum IS NULL FROM recent", "t")
	nodetest.Expect(t, c, faulty, "rows strict")
}

func TestExpiredRowsLeaveTheDiskOfAnIdleServer(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only, retention = '1 hour')", "CREATE MATERIALIZED VIEW copied WITH (retention = '1 hour') AS TABLE s",
		"INSERT INTO s SELECT generate_series(1, 5000)", "TABLE copied")
	countSegments := func() int {
		fixture.MustSucceed(t, s.Runner.Checkpoint(t.Context()))
		files, _ := filepath.Glob(filepath.Join(s.Data, "columnar", "segments", "*.parquet"))
		return len(files)
	}
	if n := countSegments(); n != 2 {
		t.Fatalf("%d segments", n)
	}
	nodetest.Exec(t, c, "CREATE TABLE later (n int)") // its version has the segments
	now.Advance(2 * time.Hour)
	nodetest.Eventually(t, c, "SELECT (SELECT count(*) FROM s), (SELECT count(*) FROM copied)", "0|0")
	for deadline := time.Now().Add(20 * time.Second); countSegments() > 0; time.Sleep(50 * time.Millisecond) {
		now.Advance(time.Second)
		if time.Now().After(deadline) {
			t.Fatal("the segments of expired rows stay")
		}
	}
}

func TestTopicUnderLoadLosesExpiredRecords(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(time.Now().Add(-8 * time.Hour)) // A topic refuses timestamps that are an hour ahead of the machine's clock.
	s, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only, retention = '10 minutes')")
	topic, _ := s.Log.Topic("s")
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka)) // the timeout of a fixture's producer would count from the timestamps
	fixture.MustSucceed(t, err)
	defer producer.Close()
	for range 200 { // the newest record never expires
		fixture.Send(t, producer, &kgo.Record{Topic: "s", Value: []byte(`{"n": 1}`), Timestamp: now.Now()})
		now.Advance(2 * time.Minute)
		fixture.MustSucceed(t, s.Runner.Checkpoint(t.Context()))
		time.Sleep(20 * time.Millisecond)
		if bounds, _ := s.Log.Bounds(log.Partition{Topic: topic.ID}); bounds.Start > 0 {
			return
		}
	}
	t.Error("the topic has all its records after 40 retentions")
}

func TestAsOfEndsWithHistory(t *testing.T) {
	t.Parallel()
	start := time.Now().Add(-3 * time.Hour)
	now := clock.NewManual(start)
	s := nodetest.StartWith(t, node.Config{Data: t.TempDir(), History: 10 * time.Minute, Log: broker.Options{Clock: now}})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (v int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
	first := "SET miracledb.as_of = '" + s.Log.End().String() + "'; TABLE t"
	now.Advance(5 * time.Minute)
	nodetest.Exec(t, c, "UPDATE t SET v = 2")
	second := "SET miracledb.as_of = '" + s.Log.End().String() + "'; TABLE t"
	now.Advance(9 * time.Minute)
	fixture.WantOutcomes(t, c, first, "1")
	now.Advance(2 * time.Minute)
	fixture.WantOutcomes(t, c, first, "72000", second, "2")
	now.Advance(time.Hour)
	ago := func(d time.Duration) string {
		return "SET miracledb.as_of = '" + now.Now().Add(-d).Format(time.RFC3339) + "'; TABLE t"
	}
	fixture.WantOutcomes(t, c, ago(11*time.Minute), "72000", ago(9*time.Minute), "2", second, "2")
}

func TestFaultOfAResultStaysWhileItsRowIsMissing(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, fixture.ReadsLatest, "CREATE TABLE s (k int, n int, at timestamptz) WITH (append_only, retention = '1 hour', event_time = 'at', watermark = '1 second')",
		"CREATE MATERIALIZED VIEW sums AS SELECT k, sum(n) FROM s GROUP BY k")
	for name, rest := range map[string]string{
		"event":   ") AS SELECT sum(1 / n) FROM s",
		"grouped": ") AS SELECT k, 1 / sum(n) AS v FROM s GROUP BY k",
		"above":   ") AS SELECT k, 1 / sum AS v FROM sums",
		"newest":  ") AS SELECT 1 / n AS v FROM (SELECT DISTINCT ON (k) n FROM s ORDER BY k, at DESC) x",
		"tier":    ", retention = '1 hour') AS SELECT date_bin('10 hours', at, '" + now.Now().Format(time.RFC3339) + "'), k, 1 / sum(n) AS v FROM s GROUP BY 1, 2",
		"hops":    ", retention = '1 minute') AS SELECT window_start, k, 1 / sum(n) AS v FROM hop(s, at, interval '10 minutes', interval '10 hours') GROUP BY 1, 2",
		"closed":  ", retention = '10 hours', emit = 'on_window_close') AS SELECT time_bucket('1 minute', at), 1 / sum(n) AS v FROM s GROUP BY 1",
	} {
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+name+" WITH (on_fault = 'skip'"+rest)
	}
	insert := func(values string) {
		nodetest.Exec(t, c, "INSERT INTO s VALUES ("+values+", '"+now.Now().Format(time.RFC3339)+"')")
	}
	insert("1, 0")
	now.Advance(2 * time.Minute)
	insert("2, 1")
	const faulty = "SELECT string_agg(name, ' ' ORDER BY name) FROM miracledb_views WHERE faults > 0"
	const readAll = "SELECT FROM above, closed, event, grouped, hops, newest, tier"
	nodetest.Exec(t, c, readAll)
	nodetest.Expect(t, c, faulty, "above closed event grouped hops newest tier")
	passUntilGone := func(view string, step time.Duration) {
		nodetest.Until(t, "the fault of "+view+" to expire", func() bool {
			end := s.Log.End()
			now.Advance(step)
			nodetest.Until(t, "an order of the writer", func() bool { return s.Log.End() != end })
			nodetest.Exec(t, c, readAll)
			return nodetest.Text(t, c, "SELECT faults FROM miracledb_views WHERE name = '"+view+"'") == "0"
		})
	}
	passUntilGone("event", 30*time.Minute)
	nodetest.Expect(t, c, faulty, "above closed grouped hops newest tier")
	passUntilGone("hops", 5*time.Hour)
	passUntilGone("tier", 5*time.Hour)
	passUntilGone("closed", 5*time.Hour)
	nodetest.Expect(t, c, faulty, "above grouped newest")
	insert("1, 1")
	nodetest.Eventually(t, c, "SELECT sum(faults) FROM miracledb_views", "0")
	nodetest.Expect(t, c, "SELECT count(*) FROM grouped", "2")
}
