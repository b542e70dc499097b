package runner_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/views/catalog"
)

// produce appends one batch for each list of values to the first partition of a topic.
func produce(ctx context.Context, s *nodetest.Server, name string, batches ...[]string) (log.Position, error) {
	topic, _ := s.Log.Topic(name)
	var a log.Append
	for _, values := range batches {
		var b record.Builder
		for _, v := range values {
			b.Add(time.Now().UnixMilli(), nil, []byte(v))
		}
		batch, err := b.Build()
		if err != nil {
			return log.Position{}, err
		}
		a.Batches = append(a.Batches, log.PartitionBatch{Partition: log.Partition{Topic: topic.ID}, Batch: batch})
	}
	ticket, err := s.Log.Produce(ctx, a)
	if err == nil {
		err = ticket.Wait(ctx)
	}
	if err != nil {
		return log.Position{}, err
	}
	return ticket.Position, s.Runner.WaitApplied(ctx, ticket.Position)
}

const createEvents = "CREATE TABLE e (id int, k int, site varchar(9), ts timestamptz) WITH (append_only, partitions = 1, event_time = 'ts', watermark = '2 seconds')"

// events generates records for createEvents, 100 for each second. Some are late, some have nulls, and one in 1,000 is invalid.
func events(from, n int) (values []string) {
	random := rand.New(rand.NewPCG(uint64(from), 1))
	for id := from; id < from+n; id++ {
		at := time.Unix(int64(1e9+id/100-random.IntN(60)/59*random.IntN(30)), 0).UTC().Format(time.RFC3339)
		switch {
		case id%1000 == 999:
			values = append(values, "{")
		case id%700 == 5:
			values = append(values, fmt.Sprintf(`{"id":%d,"ts":%q}`, id, at))
		default:
			values = append(values, fmt.Sprintf(`{"id":%d,"k":%d,"site":"s%d","ts":%q}`, id, random.IntN(9), random.IntN(9), at))
		}
	}
	return values
}

// viewsOfEvents loads events into views, and returns their rows and the number of appends at which a view has ended a step. With behind, the
// views take nothing until all is applied, so they merge the ticks. Otherwise each append is a tick.
func viewsOfEvents(t *testing.T, behind bool, spill node.Spill) (rows []string, ticks int) {
	var slow heldViews
	s := nodetest.StartWith(t, node.Config{Spill: spill, BeforeStep: slow.wait})
	c, open := latest(t, s), slow.open
	nodetest.Exec(t, c, createEvents, "CREATE TABLE p (k int PRIMARY KEY, price int)", "INSERT INTO p SELECT i, i FROM generate_series(0, 7) i")
	plain := []string{"SELECT id % 5000 AS g, count(*), count(DISTINCT site) AS sites FROM e GROUP BY 1", "SELECT site, sum(price) FROM e LEFT JOIN p USING (k) GROUP BY 1",
		"SELECT k, sum(id) FROM e WHERE site = 's1' GROUP BY k", "SELECT id FROM e WHERE k > 6 AND site IN ('s1', 's2', '')", "SELECT count(*) FROM e WHERE k = 0",
		"SELECT max(id) FROM e WHERE k IN (0, 3)", "SELECT k FROM p WHERE price = 3", "SELECT k FROM p WHERE price = 4"}
	views := []string{"WITH (emit = 'on_window_close') AS SELECT time_bucket('5 seconds', ts), k, sum(id) FROM e GROUP BY 1, 2", "AS SELECT id FROM late_rows(e)",
		"AS SELECT sum(price) FROM e JOIN lookup(p) p ON p.k = e.k", "AS SELECT id, ts FROM e WHERE k = 1",
		"WITH (emit = 'on_window_close') AS SELECT time_bucket('3 seconds', ts), sum(id) FROM v3 GROUP BY 1"}
	for _, query := range plain {
		views = append(views, "AS "+query)
	}
	for i, view := range views {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d %s", i, view))
	}
	for _, rel := range s.Catalog.Current().Relations() {
		slow.hold(rel.ID)
	}
	var ends []log.Position
	id := 0
	for i := range 100 {
		n := []int{1100, 330, 330, 10, 330, 330}[i%6]
		end, err := produce(t.Context(), s, "e", events(id, n), events(id+n, 5), events(id+n+5, n))
		if ends, id = append(ends, end), id+2*n+5; err != nil {
			t.Fatal(err)
		}
		if i%40 == 39 {
			nodetest.Exec(t, c, "UPDATE p SET price = price + 1")
		}
		if !behind {
			open()
			nodetest.Exec(t, c, "TABLE v2; TABLE v0")
		}
	}
	open()
	answers(t, c, "SELECT count(DISTINCT id), (SELECT count(*) FROM e__rejected) FROM e", fmt.Sprint(id-id/1000, "|", id/1000))
	for i, query := range plain {
		equals(t, c, fmt.Sprint("v", len(views)-len(plain)+i), query)
	}
	for i := range views {
		rows = append(rows, nodetest.Text(t, c, fmt.Sprintf("SELECT count(*), md5(string_agg(v::text, '' ORDER BY v::text)) FROM v%d v", i)))
	}
	first, _ := s.Catalog.Current().In(catalog.DatabaseID).Lookup("public", "v0")
	for _, end := range ends {
		mark, found, _ := s.Views.Marked(end)
		if unknown, _ := s.Views.FindUnknown(first.ID, end, mark); found && unknown == nil {
			ticks++
		}
	}
	nodetest.Exec(t, c, "SET miracledb.route = row")
	return append(rows, nodetest.Text(t, c, "SELECT md5(string_agg(id::text, '')) FROM e")), ticks
}

func TestMergedTicksEqualSingleTicks(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	want, single := viewsOfEvents(t, false, node.Spill{})
	runtime.GOMAXPROCS(4)
	got, merged := viewsOfEvents(t, true, node.Spill{Checkpoint: 1000, Circuit: circuit.Sizes{Piece: 200 * limit.KiB, Partition: 1}})
	if !slices.Equal(got, want) || slices.Contains(want, "0|") || merged >= single {
		t.Errorf("%d ticks give\n%q, and %d give\n%q", merged, got, single, want)
	}
}

// One view is more than its memory behind, and cannot move.
func TestOthersAreServedWhileAViewRecovers(t *testing.T) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data"), Memory: node.LeastMemory, RecoveryPatience: time.Millisecond}
	gateFile := filepath.Join(t.TempDir(), "gate")
	held, open := gateAt(t, gateFile, 0)
	s := nodetest.StartWith(t, config)
	c := s.Connect(t)
	table(t, c, 20_000)
	nodetest.Exec(t, c, "CREATE TABLE e (id int, note text) WITH (append_only)", "CREATE MATERIALIZED VIEW m AS "+sums,
		"CREATE MATERIALIZED VIEW v AS SELECT count(*), sum(length(note)) FROM e WHERE "+held)
	s.Stop(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for range 2 {
		config.WithoutViews = !config.WithoutViews
		s = nodetest.StartWith(t, config)
		for range 50 {
			if _, err := produce(ctx, s, "e", slices.Repeat([]string{`{"id":0,"note":"` + strings.Repeat("x", 1000) + `"}`}, 500)); err != nil {
				t.Fatal(err)
			}
		}
		if config.WithoutViews {
			open() // Stop may compare the server with a replay, which runs the view.
			s.Stop(t)
			gateAt(t, gateFile, 0)
		}
	}
	t.Cleanup(open) // before the server stops
	c = latest(t, s)
	nodetest.Exec(t, c, "UPDATE t SET v = 0 WHERE id < 11", "INSERT INTO e VALUES (1, 'y')", "CREATE TABLE u AS SELECT relname FROM pg_class", "SET statement_timeout = '200ms'")
	fails(t, c, "TABLE v", "57014")
	c = latest(t, s)
	answers(t, c, "SELECT count(DISTINCT v) FROM t", "19991")
	equals(t, c, "m", sums)
	answers(t, c, "SELECT count(*) FROM e", "50001")
	for path, want := range map[string]string{"/metrics": "miracledb_", "/v1/health": "recovering", "/v1/schema": "relations", "/v1/pipeline": "lag_ms"} {
		answer, err := (&http.Client{Timeout: time.Minute}).Get("http://" + s.HTTP + path)
		if err != nil {
			t.Fatal(err)
		}
		if body, _ := io.ReadAll(answer.Body); answer.Body.Close() != nil || !strings.Contains(string(body), want) || strings.Contains(string(body), "views_lag_seconds 0\n") {
			t.Errorf("%s answers %s", path, body)
		}
	}
	time.AfterFunc(time.Second, open) // a stop cannot interrupt the call that holds the view
	s.Stop(t)
	c = latest(t, nodetest.StartWith(t, config))
	answers(t, c, "TABLE v", "50001|50000001")
	equals(t, c, "m", sums)
}

// The topics lose their records before a slow view has taken them.
func TestChangesOutliveTheirTopics(t *testing.T) {
	if nodetest.OverKafka() {
		t.Skip("the test cleans the built-in log")
	}
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory, Log: broker.Options{SegmentSize: limit.MiB, CleanInterval: 20 * time.Millisecond}})
	c, l := latest(t, s), s.Log.(*broker.Broker)
	held, open := gate(t, 0)
	names := []string{"deleted", "dropped", "altered", "expired"}
	for _, name := range names {
		nodetest.Exec(t, c, "CREATE TABLE "+name+" (id int, note text) WITH (append_only, partitions = 1)")
	}
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM deleted WHERE "+held, "ALTER TABLE expired SET (retention = '1 second')")
	for _, name := range slices.Repeat(names, 10) {
		if _, err := produce(t.Context(), s, name, slices.Repeat([]string{`{"id":0,"note":"` + strings.Repeat("x", 1000) + `"}`}, 500)); err != nil {
			t.Fatal(err)
		}
	}
	nodetest.Exec(t, c, "DROP TABLE dropped", "ALTER TABLE altered ADD n int", "ALTER TABLE altered RENAME note TO text")
	topic, _ := l.Topic("deleted")
	_, err := l.DeleteRecords(t.Context(), log.Partition{Topic: topic.ID}, -1)
	time.Sleep(1500 * time.Millisecond) // the retention passes
	err = errors.Join(err, l.Checkpoint(t.Context()), l.Checkpoint(t.Context()))
	if open(); err != nil {
		t.Fatal("removing the records:", err)
	}
	answers(t, c, "SELECT (TABLE v), (SELECT count(text) FROM altered)", "5000|5000")
}

func TestProducersWaitForViews(t *testing.T) {
	if nodetest.OverKafka() {
		t.Skip("the producers of a Kafka cluster cannot be slowed")
	}
	s := nodetest.StartWith(t, node.Config{MaxViewLag: time.Second})
	c := latest(t, s)
	held, open := gate(t, 0)
	nodetest.Exec(t, c, createEvents, "CREATE TABLE unread (id int) WITH (append_only)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM e WHERE "+held)
	_, first := produce(t.Context(), s, "e", events(0, 2000))
	impatient, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, second := produce(impatient, s, "e", events(2000, 10))
	for range 3 {
		if _, err := produce(t.Context(), s, "unread", events(0, 2000)); err != nil {
			t.Fatal("a producer of another stream:", err)
		}
	}
	open()
	if _, third := produce(t.Context(), s, "e", events(2000, 10)); first != nil || !errors.Is(second, context.DeadlineExceeded) || third != nil {
		t.Fatal(first, second, third)
	}
	answers(t, c, "TABLE v", "2008")
}

func TestLargeWritesDoNotKeepOutTheDropOfASlowView(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c := s.Connect(t)
	held, open := gate(t, 0)
	defer time.AfterFunc(time.Minute, func() { t.Error("the statements wait for the view"); open() }).Stop()
	nodetest.Exec(t, c, createEvents, "CREATE TABLE t (id serial PRIMARY KEY, note text)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM e WHERE "+held)
	if _, err := produce(t.Context(), s, "e", events(0, 1)); err != nil {
		t.Fatal(err)
	}
	for range 15 {
		nodetest.Exec(t, c, "INSERT INTO t (note) SELECT repeat('x', 5000) FROM generate_series(1, 200)")
	}
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW v")
	open()
	answers(t, latest(t, s), "SELECT count(*) FROM t", "3000")
}

func TestHistoryHoldsNameTheirReaders(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	table(t, c, 10)
	condition, open := gate(t, 11)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW slow AS SELECT id FROM t WHERE "+condition, "CREATE TABLE e (n int) WITH (append_only, retention = '1 day')",
		"CREATE PUBLICATION rows FOR TABLE t WITH (topic = 'rows', enabled = false)", "CREATE PUBLICATION events FOR TABLE e WITH (topic = 'events', enabled = false)",
		"CREATE ROLE nobody", "INSERT INTO t VALUES (11, 0, 0)")
	const holds = "SELECT holder, name, keeps, relation, since <= now() FROM miracledb_history_holds WHERE relation IS NOT NULL ORDER BY 1, 2, 3"
	const published = "publications|events|expiring rows|e|t\npublications|events|log|e|t\npublications|rows|undo records|t|t"
	nodetest.Eventually(t, c, holds, published+"\nviews||changes|slow|t")
	open()
	nodetest.Eventually(t, c, holds, published)
	nodetest.Expect(t, c, "SELECT holder, keeps FROM miracledb_history_holds WHERE relation IS NULL ORDER BY 1, 2", "--history|undo records\nviews|log\nviews|undo records")
	nodetest.Exec(t, c, "SET ROLE nobody")
	nodetest.Expect(t, c, "SELECT count(*) FROM miracledb_history_holds", "0")
}

// holdChain creates the views slow over t and above over slow, and returns while a step of slow waits for open.
func holdChain(t *testing.T, c *pgx.Conn) (open func()) {
	table(t, c, 1)
	condition, open := gate(t, 2)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW slow AS SELECT id, v FROM t WHERE "+condition, "CREATE MATERIALIZED VIEW above AS SELECT max(v) FROM slow",
		"INSERT INTO t VALUES (2, 0, 0)")
	return open
}

func TestViewThatWasBehindHasEveryCommit(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	open := holdChain(t, c)
	var positions []string
	for v := range 50 {
		nodetest.Exec(t, c, fmt.Sprint("UPDATE t SET v = 10 + ", v, " WHERE id = 1"), "SELECT FROM t")
		positions = append(positions, s.Log.End().String())
	}
	open()
	for v, at := range positions {
		nodetest.Exec(t, c, "SET miracledb.as_of = '"+at+"'")
		nodetest.Expect(t, c, "SELECT max(v), (TABLE above) FROM t", fmt.Sprintf("%d|%[1]d", 10+v))
	}
}

func TestSessionWaitsForWhatItHasSeen(t *testing.T) {
	for _, read := range []string{"BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t; COMMIT", "SELECT FROM changes('t', snapshot => true, follow => false)",
		"BEGIN; SELECT FROM t FOR UPDATE", "BEGIN; LOCK TABLE t IN SHARE MODE", "TABLE t", "SELECT v FROM t WHERE id = 2", "SELECT FROM t a JOIN t b USING (id)",
		"BEGIN; DECLARE c CURSOR FOR TABLE t; FETCH 2 FROM c", "COPY t TO STDOUT", "UPDATE t SET v = 1 WHERE id = 2 AND v < 0",
		"INSERT INTO t VALUES (2, 0, 0) ON CONFLICT DO NOTHING", "BEGIN; INSERT INTO t VALUES (2, 0, 0) ON CONFLICT DO NOTHING",
		"BEGIN; DO $$BEGIN INSERT INTO t VALUES (2, 0, 0); EXCEPTION WHEN unique_violation THEN END$$"} {
		t.Run(read, func(t *testing.T) {
			s := nodetest.Start(t)
			c := s.Connect(t)
			open := holdChain(t, s.Connect(t))
			defer open()
			nodetest.Exec(t, c, "SET miracledb.read = session", "CREATE TEMPORARY TABLE own (n int)", "INSERT INTO own VALUES (1)", "TABLE own", "SELECT FROM pg_class")
			nodetest.Expect(t, c, "SELECT count(*) FROM slow", "1")
			nodetest.Exec(t, c, read)
			waits(t, c, "TABLE slow")
		})
	}
}

func TestRowLockAfterAWriteWaitsForViews(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	defer holdChain(t, s.Connect(t))()
	nodetest.Exec(t, c, "SET miracledb.read = session", "BEGIN; INSERT INTO t VALUES (9, 0, 0); SAVEPOINT s; LOCK TABLE t IN ROW SHARE MODE; ROLLBACK TO s")
	answers(t, c, "SELECT count(*) FROM slow", "1")
	nodetest.Exec(t, c, "LOCK TABLE t IN ROW SHARE MODE")
	waits(t, c, "TABLE slow")
}

// The new type makes the server compute the views again. That is no reason to cancel the step for which a reader waits.
func TestAlteredInputFailsNoReaderOfASlowView(t *testing.T) {
	s := nodetest.Start(t)
	c, reader := s.Connect(t), s.Connect(t)
	open := holdChain(t, c)
	nodetest.Exec(t, reader, "BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT FROM pg_class LIMIT 1")
	feed := background(s.Connect(t), "SET miracledb.read = latest; SELECT FROM changes('above', snapshot => true, follow => false)")
	altered := background(c, "ALTER TABLE t ALTER k TYPE bigint")
	time.Sleep(1500 * time.Millisecond)
	nodetest.Expect(t, s.Connect(t), "SELECT count(*) FROM miracledb_views WHERE state = 'stopped'", "0")
	open()
	if err := <-feed; err != nil && strings.Contains(err.Error(), "has stopped") {
		t.Error(err)
	}
	nodetest.Exec(t, reader, "ROLLBACK")
	if err := <-altered; err != nil {
		t.Fatal(err)
	}
	answers(t, c, "TABLE above", "1")
}

// slowFile is a file system on which opening one file waits until a channel is closed.
type slowFile struct {
	vfs.FS
	name string
	open <-chan struct{}
}

func (fs slowFile) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	if filepath.Base(path) == fs.name {
		<-fs.open
	}
	return fs.FS.Open(path, options...)
}

func TestOthersAreServedWhileAViewLoadsItsState(t *testing.T) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data"), RecoveryPatience: time.Millisecond}
	s := nodetest.StartWith(t, config)
	c := s.Connect(t)
	table(t, c, 100)
	nodetest.Exec(t, c, "CREATE TABLE e (k int) WITH (append_only)", "CREATE MATERIALIZED VIEW m AS "+sums,
		"CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n FROM e GROUP BY k", "CREATE MATERIALIZED VIEW w AS SELECT max(n) FROM v",
		"INSERT INTO e VALUES (1), (1), (2)", "ALTER TABLE e SET (retention = '1 second')")
	nodetest.Eventually(t, c, "SELECT count(*) FROM e", "0") // Only the checkpoint has these events now.
	rel, _ := s.Catalog.Current().Lookup("public", "v")
	s.Stop(t)

	open := make(chan struct{})
	release := sync.OnceFunc(func() { close(open) })
	config.Host.FS = slowFile{vfs.Default, fmt.Sprint(rel.ID, ".circuit"), open}
	defer time.AfterFunc(time.Minute, release).Stop()
	s = nodetest.StartWith(t, config)
	t.Cleanup(release) // before the server stops
	c = latest(t, s)
	nodetest.Exec(t, c, "UPDATE t SET v = 0 WHERE id < 11", "INSERT INTO e VALUES (1)")
	equals(t, c, "m", sums)
	nodetest.Exec(t, c, "SET statement_timeout = '200ms'")
	fails(t, c, "TABLE v", "57014")
	fails(t, c, "TABLE w", "57014")
	release()
	c = latest(t, s)
	answers(t, c, "SELECT string_agg(k || ':' || n, ' ' ORDER BY k) FROM v", "1:3 2:1")
	answers(t, c, "TABLE w", "3")
}

// scarceFiles is a file system on which the first attempts to open a view's checkpoint find no descriptor.
type scarceFiles struct {
	vfs.FS
	failures *atomic.Int32
}

func (fs scarceFiles) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(path, ".circuit") && fs.failures.Add(-1) >= 0 {
		return nil, syscall.EMFILE
	}
	return fs.FS.Open(path, options...)
}

func TestLackOfDescriptorsLosesNoCheckpoint(t *testing.T) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data")}
	s := nodetest.StartWith(t, config)
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE e (k int) WITH (append_only)", "CREATE MATERIALIZED VIEW v AS SELECT k, count(*) FROM e GROUP BY k",
		"INSERT INTO e VALUES (1), (1)", "ALTER TABLE e SET (retention = '1 second')")
	nodetest.Eventually(t, c, "SELECT count(*) FROM e", "0")
	s.Stop(t)
	var failures atomic.Int32
	failures.Store(3)
	config.Host.FS = scarceFiles{vfs.Default, &failures}
	c = latest(t, nodetest.StartWith(t, config))
	nodetest.Exec(t, c, "INSERT INTO e VALUES (1)")
	answers(t, c, "TABLE v", "1|3")
}

const (
	sumsOfEvents = "MATERIALIZED VIEW sums AS SELECT k, at, sum(n) AS n %s FROM e WHERE n <> %d GROUP BY 1, 2"
	createHours  = "CREATE MATERIALIZED VIEW hours AS SELECT time_bucket('1 hour', at) AS at, sum(n) AS n FROM sums GROUP BY 1"
)

// A view keeps the rows of expired events if a tier reads it. That follows from the catalog at the view's replacement, however far the view or
// the tier has got.
func TestReplacedViewKeepsHistoryByItsCatalog(t *testing.T) {
	for _, isBehind := range []bool{false, true} {
		var slow heldViews
		s, _ := startExpired(t, &slow)
		c := latest(t, s)
		nodetest.Exec(t, c, createHours)
		if isBehind {
			v, _ := s.Catalog.Current().Lookup("public", "sums")
			slow.hold(v.ID)
			nodetest.Exec(t, c, "SET statement_timeout = 500", fmt.Sprintf("CREATE OR REPLACE "+sumsOfEvents, "", -2), "DROP MATERIALIZED VIEW hours", "RESET statement_timeout")
			slow.open()
		} else {
			nodetest.Exec(t, c, fmt.Sprintf("CREATE OR REPLACE "+sumsOfEvents, ", count(*)", -1))
		}
		answers(t, c, "SELECT sum(n) FROM sums", "5")
	}
}

// startExpired returns a server on which the five events under the view sums have expired.
func startExpired(t *testing.T, slow *heldViews) (*nodetest.Server, node.Config) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data"), BeforeStep: slow.wait}
	s := nodetest.StartWith(t, config)
	nodetest.Exec(t, latest(t, s), "CREATE TABLE e (k int, at timestamptz, n int) WITH (append_only, retention = '1 hour')",
		fmt.Sprintf("CREATE "+sumsOfEvents, "", -1), "INSERT INTO e SELECT i, now(), 1 FROM generate_series(1, 5) i", "TABLE sums")
	s.Stop(t)
	config.Log.Clock, config.Log.CleanInterval = nodetest.Ahead(5*time.Hour), 20*time.Millisecond
	s = nodetest.StartWith(t, config)
	c := latest(t, s)
	nodetest.Eventually(t, c, "SELECT count(*) FROM e", "0")
	nodetest.Exec(t, c, "TABLE sums")
	return s, config
}

// A view that was replaced while the server ran without views is not even compiled by the next start, and keeps its history all the same.
func TestHistoryOfAViewThatIsReplacedWithoutViews(t *testing.T) {
	for _, column := range []string{"", ", count(*)"} {
		s, config := startExpired(t, &heldViews{})
		nodetest.Exec(t, latest(t, s), createHours)
		s.Stop(t)
		config.WithoutViews = true
		s = nodetest.StartWith(t, config)
		nodetest.Exec(t, s.Connect(t), fmt.Sprintf("CREATE OR REPLACE "+sumsOfEvents, column, -2))
		s.Stop(t)
		config.WithoutViews = false
		answers(t, latest(t, nodetest.StartWith(t, config)), "SELECT sum(n), (SELECT sum(n) FROM hours) FROM sums", "5|5")
	}
}

// A transaction that replaces a view and changes the tiers over it keeps the view's history only if that has a meaning.
func TestHistoryOfAViewWhoseTiersChangeWithIt(t *testing.T) {
	s, _ := startExpired(t, &heldViews{})
	c := latest(t, s)
	const regrouped = "CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT k % 2 AS k, at, sum(n) AS n FROM e GROUP BY 1, 2"
	filtered := fmt.Sprintf("CREATE OR REPLACE "+sumsOfEvents, "", -2)
	refused := func(statements ...string) {
		t.Helper()
		fails(t, c, strings.Join(statements, "; "), "55000")
		answers(t, c, "SELECT sum(n), max(k) FROM sums", "5|5")
	}
	refused(createHours, filtered)
	nodetest.Exec(t, c, createHours)
	refused("DROP MATERIALIZED VIEW hours", regrouped, createHours)
	refused("DROP MATERIALIZED VIEW hours", filtered)
	nodetest.Exec(t, c, filtered)
	answers(t, c, "SELECT sum(n) FROM hours", "5")
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW hours")
	refused(regrouped)
	nodetest.Exec(t, c, strings.Replace(regrouped, " AS SELECT", " WITH (discard_expired) AS SELECT", 1))
	answers(t, c, "SELECT count(*) FROM sums", "0")
}

// A rename in the same transaction does not hide that a replacement would change the buckets of a coarser tier.
func TestRenamedTierKeepsItsBuckets(t *testing.T) {
	const minutes = "MATERIALIZED VIEW %s WITH (retention = '1 hour') AS SELECT time_bucket('%d minutes', at) AS at, sum(n) AS n FROM e GROUP BY 1"
	c := latest(t, nodetest.StartWith(t, node.Config{}))
	nodetest.Exec(t, c, "CREATE TABLE e (n int PRIMARY KEY, at timestamptz)", fmt.Sprintf("CREATE "+minutes, "sums", 1), createHours)
	fails(t, c, fmt.Sprintf("CREATE OR REPLACE "+minutes, "sums", 5), "2BP01")
	fails(t, c, fmt.Sprintf("ALTER MATERIALIZED VIEW sums RENAME TO m; CREATE OR REPLACE "+minutes, "m", 5), "2BP01")
}
