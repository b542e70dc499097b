package views_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// pipeline is a server with a clock of the test's, and a stream s.
type pipeline struct {
	t       *testing.T
	dir     string
	now     *clock.Manual
	s       *nodetest.Server
	c       *pgx.Conn
	produce func(topic string, partition int32, seconds ...int)
}

func startPipeline(t *testing.T, options string) *pipeline {
	t.Parallel()
	return newPipeline(t, options)
}

func newPipeline(t *testing.T, options string) *pipeline {
	p := &pipeline{t: t, dir: t.TempDir(), now: clock.NewManual(fixture.NextHour())}
	p.start()
	p.exec("CREATE TABLE s (k int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '5 s', " + options + ")")
	return p
}

func (p *pipeline) start() {
	p.s, p.c = fixture.StartAt(p.t, p.dir, p.now)
	s, produce := p.s, eventProducer(p.t, p.s.Kafka)
	// Apache Kafka acknowledges records before the log has them, and they must reach the log before the test advances the clock.
	p.produce = func(topic string, partition int32, seconds ...int) {
		p.t.Helper()
		produce(topic, partition, seconds...)
		s.CatchUp(p.t)
	}
	p.exec(fixture.ReadsLatest)
}

func (p *pipeline) stopFor(d time.Duration) {
	p.s.Stop(p.t)
	p.now.Advance(d)
	p.start()
}

func (p *pipeline) exec(statements ...string) {
	p.t.Helper()
	nodetest.Exec(p.t, p.c, statements...)
}

// count creates a final view with the number of events in each minute.
func (p *pipeline) count(view, input string) {
	p.t.Helper()
	p.exec(fmt.Sprintf(fixture.CreateFinal, view, "SELECT window_start, count(*) n FROM tumble("+input+", ts, '1 min') GROUP BY 1"))
}

// expect takes the counts of the closed minutes, and the number of late events.
func (p *pipeline) expect(view, want string) {
	p.t.Helper()
	p.exec("TABLE " + view)
	nodetest.Eventually(p.t, p.c, fmt.Sprintf("SELECT string_agg(n::text, ' ' ORDER BY window_start), (SELECT late_rows FROM miracledb_views WHERE name = '%s') FROM %[1]s", view), want)
}

// present is the clock's time in seconds after newYear.
func (p *pipeline) present() int { return int(p.now.Now().Sub(newYear).Seconds()) }

// begin opens a transaction. The caller writes to a partition with write, and calls end.
func (p *pipeline) begin(id string) (write func(partition int32, second int), end func(commit bool)) {
	client := fixture.NewKafkaClient(p.t, p.s.Kafka, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
	fixture.MustSucceed(p.t, client.BeginTransaction())
	write = func(partition int32, second int) {
		value := fmt.Sprintf(`{"ts": %q}`, newYear.Add(time.Duration(second)*time.Second).Format(time.RFC3339))
		fixture.MustSucceed(p.t, client.ProduceSync(p.t.Context(), &kgo.Record{Topic: "s", Partition: partition, Value: []byte(value)}).FirstErr())
		p.s.CatchUp(p.t)
	}
	return write, func(commit bool) {
		fixture.MustSucceed(p.t, client.EndTransaction(p.t.Context(), kgo.TransactionEndTry(commit)))
		p.s.CatchUp(p.t)
	}
}

// expectAlarm checks that the server has an alarm about a view that begins with a text. "" means none.
func (p *pipeline) expectAlarm(view, text string) {
	p.t.Helper()
	p.exec("TABLE " + view)
	nodetest.Until(p.t, fmt.Sprintf("the alarm %q", text), func() bool {
		_, health := fixture.Ask(p.s.HTTP, "GET", "/v1/health", "")
		return strings.Contains(strings.ReplaceAll(health, `\"`, `"`), `view "`+view+`": `+text) == (text != "")
	})
}

func TestOpenTransactionsHoldTheWatermark(t *testing.T) {
	for _, partitions := range []int32{1, 2} {
		t.Run(fmt.Sprint(partitions), func(t *testing.T) {
			p := startPipeline(t, fmt.Sprint("idle_timeout = '1 min', partitions = ", partitions))
			p.count("closed", "s")
			first, endFirst := p.begin("first")
			second, endSecond := p.begin("second")
			third, endThird := p.begin("third")
			for _, at := range []int{10, 70, 130} {
				for partition := range partitions {
					first(partition, at)
				}
				second(0, at)
				third(0, at)
			}
			endFirst(true)
			p.now.Advance(6 * time.Minute)
			p.exec("CREATE TABLE other ()")
			p.expect("closed", "|")
			p.expectAlarm("closed", `the watermark of "s" is held back by an open transaction`)
			endSecond(true)
			p.expect("closed", "|")
			endThird(false)
			p.expect("closed", fmt.Sprintf("%d %[1]d|0", partitions+1))
			p.expectAlarm("closed", "")
		})
	}
}

func TestALowerTimeoutReleasesASilentPartition(t *testing.T) {
	p := startPipeline(t, "partitions = 2, idle_timeout = '1000 days'")
	p.count("closed", "s")
	p.produce("s", 0, 10, 70, 200)
	p.exec("ALTER TABLE s SET (idle_timeout = '3 s')")
	p.now.Advance(5 * time.Second)
	p.produce("s", 0, 201)
	nodetest.Expect(t, p.c, "SELECT count(*) FROM closed", "2")
}

func TestAStopIsNoSilence(t *testing.T) {
	p := startPipeline(t, "partitions = 3, idle_timeout = '3 s'")
	p.exec("CREATE TABLE r (LIKE s) WITH (append_only, event_time = 'ts', watermark = '5 s', idle_timeout = '1 min')")
	p.count("skewed", "s")
	p.count("idle", "r")
	p.produce("s", 0, 10, 200)
	p.produce("s", 1, 10)
	p.produce("r", 0, 10)
	p.now.Advance(2 * time.Second)
	p.stopFor(time.Hour)
	p.now.Advance(2 * time.Second)
	p.produce("s", 1, 20, 70)
	p.produce("r", 0, 20, 70)
	p.now.Advance(2 * time.Second) // partition 2 has never had a record
	p.expect("skewed", "3|0")
	p.expect("idle", "2|0")

	p.now.Advance(time.Minute) // this is silence, and a stop does not undo it
	p.expect("skewed", "3 1 1|0")
	p.expect("idle", "2 1|0")
	p.stopFor(time.Hour)
	p.produce("s", 0, 300, 370)
	p.now.Advance(4 * time.Second)
	p.expect("skewed", "3 1 1 1|0")
}

func TestALockIsNoSilence(t *testing.T) {
	p := startPipeline(t, "idle_timeout = '1 min'")
	p.exec("CREATE TABLE locked (k int PRIMARY KEY, ts timestamptz)")
	p.count("closed", "s")
	p.produce("s", 0, 10)
	migration := p.s.Connect(t)
	nodetest.Exec(t, migration, "BEGIN", "ALTER TABLE locked ALTER k TYPE bigint")
	produced := make(chan struct{})
	go func() {
		defer close(produced)
		p.produce("locked", 0, 1)
	}()
	for range 3 {
		end := p.s.Log.End()
		nodetest.Until(t, "a mark of the wait", func() bool { return end.Less(p.s.Log.End()) })
		p.now.Advance(25 * time.Second)
	}
	nodetest.Exec(t, migration, "COMMIT")
	<-produced
	p.produce("s", 0, 20, 70)
	p.expect("closed", "2|0")
}

func TestAnInsertThatWaitsIsNoSilence(t *testing.T) {
	p := startPipeline(t, "idle_timeout = '1 min'")
	p.count("closed", "s")
	p.produce("s", 0, 10)
	migration, inserted := p.s.Connect(t), make(chan error)
	nodetest.Exec(t, migration, "BEGIN", "LOCK s")
	go func() {
		_, err := p.c.Exec(t.Context(), "INSERT INTO s VALUES (1, "+fixture.Timestamptz(newYear.Add(20*time.Second))+")")
		inserted <- err
	}()
	for range 3 {
		end := p.s.Log.End()
		nodetest.Until(t, "a mark of the wait", func() bool { return end.Less(p.s.Log.End()) })
		p.now.Advance(25 * time.Second)
	}
	nodetest.Exec(t, migration, "COMMIT")
	fixture.MustSucceed(t, <-inserted)
	p.produce("s", 0, 70)
	p.expect("closed", "2|0")
}

func TestAnAppendThatNeedsAnInsertCountsForItsPartition(t *testing.T) {
	p := startPipeline(t, "partitions = 2")
	p.exec("ALTER TABLE s ALTER k SET DEFAULT (random() * 9)::int")
	p.count("closed", "s")
	for _, event := range [][2]int{{0, 0}, {0, 300}, {1, 10}, {1, 360}} {
		fixture.MustAsk(t, p.s.HTTP, "POST", "/v1/append", fmt.Sprintf(`{"records": [{"topic": "s", "partition": %d, "value": {"ts": %q}}]}`,
			event[0], newYear.Add(time.Duration(event[1])*time.Second).Format(time.RFC3339)))
	}
	p.expect("closed", "2|0")
}

func TestNewViewsBeginAtEachPartitionsProgress(t *testing.T) {
	p := startPipeline(t, "partitions = 3, idle_timeout = '1 hour'")
	p.produce("s", 2, 5)
	p.exec("CREATE MATERIALIZED VIEW clean AS SELECT * FROM s WHERE k <> 7")
	p.produce("s", 0, 10, 200)
	p.produce("s", 1, 10)
	p.now.Advance(40 * time.Minute)
	p.produce("s", 1, 70)
	p.now.Advance(40 * time.Minute) // Partition 2 is silent now, and partition 1 is not.
	p.exec("CREATE OR REPLACE MATERIALIZED VIEW clean AS SELECT * FROM s WHERE k <> 8", "CREATE MATERIALIZED VIEW late AS SELECT * FROM late_rows(s)",
		fmt.Sprintf(fixture.CreateFinal, "ordered", "SELECT lag(ts) OVER (ORDER BY ts) FROM s"))
	p.count("closed", "s")
	p.count("chained", "clean")
	p.expect("closed", "3|0")
	p.stopFor(0)
	p.produce("s", 1, 80, 130)
	p.expect("closed", "3 2|0")
	p.expect("chained", "3 2|0")
	nodetest.Expect(t, p.c, "SELECT (SELECT count(*) FROM late), (SELECT count(*) FROM ordered)", "0|5")
}

func TestALatePartitionHoldsTheWatermarkAndRaisesAnAlarm(t *testing.T) {
	p := startPipeline(t, "partitions = 2, idle_timeout = '3 s'")
	p.count("closed", "s")
	p.produce("s", 0, 10, 70)
	p.now.Advance(4 * time.Second)
	p.expect("closed", "1|0")
	for i := range 10 {
		p.produce("s", 1, 20+i)
		p.produce("s", 0, 130+i)
		p.now.Advance(2 * time.Second)
	}
	p.produce("s", 1, 80, 130)
	p.expect("closed", "1 2|10")
	p.expectAlarm("closed", `10 of the last 12 events in partition 1 of "s" were late`)
	p.now.Advance(10 * time.Minute)
	p.produce("s", 1, 1000)
	p.expectAlarm("closed", "")
}

func TestEventsAheadOfTheClockCloseNoWindow(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.count("closed", "s")
	now := p.present()
	p.produce("s", 0, now+90, now+2*3600)
	p.expectAlarm("closed", `2 of the last 2 events in partition 0 of "s" were more than max_future ahead`)
	p.produce("s", 0, now-200, now-190, now-100, now+59)
	p.expect("closed", "2 1|0")
	p.expectAlarm("closed", "")
}

func TestWindowsWaitForASilentPartition(t *testing.T) {
	p := startPipeline(t, "partitions = 3")
	p.produce("s", 0, 10, 70, 200)
	p.count("closed", "s")
	p.produce("s", 2, 10, 200)
	p.insert(1, 300)
	const finding = `the watermark of "s" is held back by partition 1`
	nodetest.Eventually(t, p.c, "SELECT watermark_warning LIKE '"+finding+"%idle_timeout%' FROM miracledb_views", "t")
	p.expectAlarm("closed", "")
	p.now.Advance(time.Hour)
	p.expectAlarm("closed", finding)
	p.stopFor(time.Hour)
	p.produce("s", 1, 20, 130)
	p.expect("closed", "3 1|0")
	p.produce("s", 0, 300)
	p.produce("s", 1, 300)
	p.produce("s", 2, 300)
	p.now.Advance(time.Hour)
	p.expectAlarm("closed", "")
	p.s.CheckReplay(t)
}

func TestOneWrongClock(t *testing.T) {
	p := startPipeline(t, "partitions = 2, idle_timeout = '3 s', max_future = '1 day'")
	p.count("closed", "s")
	now := p.present()
	p.produce("s", 0, now+9*3600)
	p.produce("s", 0, now)
	p.produce("s", 1, now)
	p.now.Advance(10 * time.Second)
	p.produce("s", 0, now+10, now+70)
	p.produce("s", 1, now+10, now+70)
	p.expect("closed", "4|0")

	// Nothing follows this event, so it becomes the watermark. The way back is that of the manual.
	p.produce("s", 0, now+9*3600)
	p.now.Advance(10 * time.Second)
	p.produce("s", 1, now+80)
	p.expect("closed", "4 2|1")
	p.exec("ALTER TABLE s SET (max_future = '10 minutes')", "DROP MATERIALIZED VIEW closed")
	p.count("closed", "s")
	p.now.Advance(10 * time.Second)
	p.produce("s", 0, now+130)
	p.produce("s", 1, now+130)
	p.expect("closed", "4 3|0")
}

func TestABacklogIsLoadedWhole(t *testing.T) {
	p := startPipeline(t, "partitions = 3")
	p.count("closed", "s")
	for partition := range int32(3) {
		p.produce("s", partition, 10, 70, 130)
		p.now.Advance(time.Hour)
	}
	p.expect("closed", "3 3|0")
}

func TestTheWatermarkIsRaisedUnderAFinalView(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.count("closed", "s")
	p.produce("s", 0, 10, 70)
	p.exec("ALTER TABLE s SET (watermark = '2 min')")
	p.produce("s", 0, 20) // its window has closed, and stays so
	p.produce("s", 0, 200)
	p.stopFor(0)
	p.produce("s", 0, 100)
	p.expect("closed", "1|1")
	p.produce("s", 0, 250)
	p.expect("closed", "1 2|1")
	nodetest.Refused(t, p.c, "ALTER TABLE s SET (watermark = '1 min')", "2BP01")
}

func TestLateRowsBeginWhereTheWatermarkWasRaised(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.count("closed", "s")
	p.insert(1, 1, 100)
	p.exec("ALTER TABLE s SET (watermark = '5 min')")
	p.stopFor(0)
	p.exec("CREATE MATERIALIZED VIEW late AS SELECT k FROM late_rows(s)")
	p.insert(2, 4)
	p.insert(3, 96, 1000)
	p.expect("closed", "1 2|1")
	nodetest.Expect(t, p.c, "TABLE late", "2")
	p.s.CheckReplay(t)
}

func TestANewViewWaitsForPartitionsOfUnknownProgress(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.exec("CREATE TABLE r (LIKE s) WITH (append_only, event_time = 'ts', partitions = 2)")
	p.produce("r", 1, 1)
	p.produce("r", 0, 1, 200)
	p.exec("ALTER TABLE r SET (watermark = '5 s')")
	p.count("closed", "r")
	p.produce("r", 1, 2, 70, 200)
	p.produce("r", 0, 201)
	p.expect("closed", "3 1|0")
}
