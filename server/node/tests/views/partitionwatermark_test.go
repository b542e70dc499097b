package views_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// eventProducer returns a function that produces one batch to a partition, with an event at each of some seconds after newYear.
func eventProducer(t *testing.T, kafka string) func(topic string, partition int32, seconds ...int) {
	client := fixture.NewKafkaClient(t, kafka, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(10*time.Millisecond))
	return func(topic string, partition int32, seconds ...int) {
		t.Helper()
		var records []*kgo.Record
		for _, s := range seconds {
			value := fmt.Sprintf(`{"k": %d, "ts": %q}`, s%3, newYear.Add(time.Duration(s)*time.Second).Format(time.RFC3339))
			records = append(records, &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)})
		}
		if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestWatermarksOfPartitions(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, dir, now)
	nodetest.Exec(t, c, fixture.ReadsLatest, "CREATE TABLE s (k int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '5 s', partitions = 3)",
		fmt.Sprintf(fixture.CreateFinal, "closed", fixture.ByMinutes))
	const counts = "SELECT string_agg(n::text, ' ' ORDER BY window_start), (SELECT late_rows FROM miracledb_views) FROM closed"
	produce := eventProducer(t, s.Kafka)

	now.Advance(time.Hour) // a backlog comes to partitions that have never had a record
	for p := range 3 {
		produce("s", int32(p), p, 60+p, 130+p)
	}
	nodetest.Expect(t, c, counts, "3 3|0")

	produce("s", 0, 200) // the others fall silent
	nodetest.Expect(t, c, counts, "3 3|0")
	s.Stop(t)
	s, c = fixture.StartAt(t, dir, now)
	now.Advance(time.Minute)
	nodetest.Exec(t, c, "INSERT INTO s VALUES (0, "+fixture.Timestamptz(newYear.Add(250*time.Second))+")")
	nodetest.Expect(t, c, counts, "3 3|0")
	produce = eventProducer(t, s.Kafka)
	for p := range 3 {
		produce("s", int32(p), 250)
	}
	nodetest.Expect(t, c, counts, "3 3 3 1|0")

	topic, _ := s.Log.Topic("s")
	if err := s.Database().AlterTopic(t.Context(), topic, func(t *log.Topic) error { t.Partitions = 4; return nil }); err != nil {
		t.Fatal(err)
	}
	produce = eventProducer(t, s.Kafka)
	for p := range 3 {
		produce("s", int32(p), 310)
	}
	produce("s", 3, 251, 310)
	nodetest.Expect(t, c, counts, "3 3 3 1 5|0")

	now.Advance(time.Hour) // the last window waits for a row, unless the stream has an idle timeout
	nodetest.Exec(t, c, "CREATE TABLE other ()")
	nodetest.Expect(t, c, counts, "3 3 3 1 5|0")
	nodetest.Exec(t, c, "ALTER TABLE s SET (idle_timeout = '2 h')")
	nodetest.Expect(t, c, counts, "3 3 3 1 5|0")
	now.Advance(time.Hour)
	nodetest.Eventually(t, c, counts, "3 3 3 1 5 4|0")
}

func TestTheBoundOnFutureEvents(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '10 s', max_future = '5 min')",
		fmt.Sprintf(fixture.CreateFinal, "closed", fixture.ByMinutes), "INSERT INTO s VALUES (now() + interval '2 h')", "INSERT INTO s VALUES (now())", "TABLE closed")
	nodetest.Expect(t, c, "SELECT late_rows FROM miracledb_views", "0")
	nodetest.Exec(t, c, "ALTER TABLE s SET (max_future = '1 day')", "INSERT INTO s VALUES (now() + interval '2 h')", "INSERT INTO s VALUES (now())", "TABLE closed")
	nodetest.Expect(t, c, "SELECT late_rows FROM miracledb_views", "1")
	wantStates(t, c, map[string]string{
		"ALTER TABLE s SET (max_future = '-1 s')":                                  "22023",
		"ALTER TABLE s SET (idle_timeout = '0')":                                   "22023",
		"CREATE TABLE x (ts timestamptz) WITH (append_only, idle_timeout = '1 s')": "22023",
	})
}

var joinsOfStreams = []string{
	"SELECT a.ts, b.ts bts FROM s a JOIN r b ON a.k = b.k AND b.ts BETWEEN a.ts - interval '2 min' AND a.ts + interval '3 min'",
	"SELECT a.ts, b.ts bts FROM s a LEFT JOIN r b ON a.k = b.k AND b.ts >= a.ts AND b.ts - a.ts < interval '2 min'",
	"SELECT a.k, a.ts, b.ts bts FROM tumble(s, ts, '5 min') a FULL JOIN tumble(r, ts, '5 min') b USING (k, window_start)",
	"SELECT ts FROM s a WHERE EXISTS (SELECT FROM r b WHERE date_trunc('minute', b.ts) = date_trunc('minute', a.ts))",
}

// Live, each append is a tick and the clock adds more. A replay takes many appends at once.
func TestWatermarksFollowFromTheLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	const options = " (k int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 min', partitions = 3, idle_timeout = '30 ms')"
	nodetest.Exec(t, c, "CREATE TABLE s"+options, "CREATE TABLE r"+options)
	queries := append([]string{fixture.ByMinutes, "SELECT k, window_start, window_end, count(*) FROM session(s, ts, '40 s', k) GROUP BY 1, 2, 3",
		"SELECT window_end, a.n, b.n m FROM (SELECT window_end, count(*) n FROM tumble(s, ts, '2 min') GROUP BY 1) a " +
			"JOIN (SELECT window_end, count(*) n FROM tumble(r, ts, '2 min') GROUP BY 1) b USING (window_end)"}, joinsOfStreams...)
	all := "SELECT (SELECT string_agg(late_rows::text, ' ' ORDER BY name) FROM miracledb_views)"
	for i, q := range queries {
		nodetest.Exec(t, c, fmt.Sprintf(fixture.CreateFinal, fmt.Sprint("v", i), q))
		all += fmt.Sprintf(", (SELECT count(*) || md5(string_agg(x::text, '' ORDER BY x::text)) FROM v%d x)", i)
	}
	r, produce := rand.New(rand.NewPCG(21, 22)), eventProducer(t, p.Kafka)
	for step := range 200 {
		stream, at := []string{"s", "r"}[r.IntN(2)], 300+step*15-r.IntN(240)
		switch r.IntN(8) {
		case 0:
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO %s VALUES (1, %s)", stream, fixture.Timestamptz(newYear.Add(time.Duration(at)*time.Second))))
		case 1:
			time.Sleep(time.Duration(r.IntN(45)) * time.Millisecond)
		default:
			produce(stream, r.Int32N(3), at, at-r.IntN(60), at+r.IntN(60))
		}
		if step == 120 {
			p.Kill()
			p = nodetest.StartProcess(t, dir)
			c, produce = p.Connect(t), eventProducer(t, p.Kafka)
		}
	}
	nodetest.Exec(t, c, fixture.ReadsLatest, "INSERT INTO s VALUES (0, now())", "INSERT INTO r VALUES (0, now() - interval '1 h')")
	nodetest.Eventually(t, c, "SELECT bool_and(watermark > now() - interval '2 h'), min(late_rows) > 0, min(rows) > 10 FROM miracledb_views", "t|t|t")
	// The windows of the last two rows stay open from here on.
	nodetest.Exec(t, c, "ALTER TABLE s RESET (idle_timeout)", "ALTER TABLE r RESET (idle_timeout)")
	live := nodetest.Text(t, c, all)
	nodetest.Expect(t, fixture.RestartFromLog(t, p, dir).Connect(t), all, live)
}

func TestWatermarksFreeJoins(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (k int, ts timestamptz)"+watermarked, "CREATE TABLE r (LIKE s)"+watermarked,
		"CREATE MATERIALIZED VIEW open AS "+joinsOfStreams[0])
	for i, q := range joinsOfStreams {
		nodetest.Exec(t, c, fmt.Sprintf(fixture.CreateFinal, fmt.Sprint("v", i), q))
	}
	for step := range 40 {
		for _, stream := range []string{"s", "r"} {
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO %s SELECT (i * %d) %% 7, %s + i * interval '13 s' FROM generate_series(%d, %[4]d + 24) i",
				stream, stream[0], fixture.Timestamptz(newYear), step*25))
		}
		if step == 20 {
			s.Stop(t)
			s = nodetest.StartOn(t, dir)
			c = s.Connect(t)
		}
	}
	for i, q := range joinsOfStreams {
		if i == 1 { // a row without a partner waits for the end of its interval
			q += " WHERE b.ts IS NOT NULL OR a.ts + interval '2 min' < (SELECT max(ts) - interval '5 s' FROM r)"
		}
		wantSame(t, c, fmt.Sprint("TABLE v", i), q)
	}
	nodetest.Eventually(t, c, "SELECT max(state_entries) < 150, count(warning), sum(late_rows) FROM miracledb_views WHERE name <> 'open'", "t|0|0")
	nodetest.Eventually(t, c, "SELECT state_entries, warning LIKE '%frees them in a view WITH (emit%' FROM miracledb_views WHERE name = 'open'", "2000|t")
	nodetest.Refused(t, c, fmt.Sprintf(fixture.CreateFinal, "x", "SELECT k FROM s JOIN r USING (k)"), "22023")
}
