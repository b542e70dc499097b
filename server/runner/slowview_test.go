package runner_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

func findRelation(t *testing.T, s *nodetest.Server, name string) delta.RelationID {
	t.Helper()
	rel, ok := s.Catalog.Current().In(catalog.DatabaseID).Lookup("public", name)
	if !ok {
		t.Fatalf("there is no relation %s", name)
	}
	return rel.ID
}

// The view slow never catches up, because each of its steps adds to its input. Each step also waits until another view has a new write.
func TestBackupOfASlowViewHoldsUpNoOtherView(t *testing.T) {
	var onStep atomic.Pointer[func(delta.RelationID)]
	s := nodetest.StartWith(t, node.Config{BeforeStep: func(_ context.Context, id delta.RelationID) {
		if do := onStep.Load(); do != nil {
			(*do)(id)
		}
	}})
	c, writer := beside(t, s), latest(t, s)
	queries := map[string]string{"slow": "SELECT count(*) FROM feed", "even": "SELECT id FROM e WHERE id % 2 = 0", "sites": "SELECT site, count(*) FROM e GROUP BY 1"}
	nodetest.Exec(t, c, createEvents, "CREATE TABLE feed (id serial PRIMARY KEY)")
	for name, query := range queries {
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+name+" AS "+query)
	}
	slow, steps := findRelation(t, s, "slow"), 0
	onStep.Store(new(func(id delta.RelationID) {
		if id != slow {
			return
		}
		steps++
		_, failure := produce(t.Context(), s, "e", events(10*steps, 10))
		_, err := writer.Exec(t.Context(), "INSERT INTO feed DEFAULT VALUES; UPDATE t SET v = v + 1; COMMIT; SELECT FROM good, even, sites")
		if err := errors.Join(failure, err); err != nil {
			t.Error(err)
		}
	}))
	nodetest.Exec(t, c, "INSERT INTO feed DEFAULT VALUES")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	repo := fixture.NewRepo(t)
	m, err := s.Backup(ctx, backup.CreateOptions{Store: repo})
	onStep.Store(nil)
	answers(t, c, "SELECT count > 0 FROM slow", "t")
	fixture.MustSucceed(t, err)
	if report, err := backup.Verify(t.Context(), repo, backup.Full, nil); err != nil || len(report.Faults) > 0 {
		t.Fatal(report, err)
	}
	restored := latest(t, nodetest.StartWith(t, node.Config{Data: fixture.MustRestore(t, repo, time.Time{})}))
	nodetest.Exec(t, c, fmt.Sprintf("SET miracledb.as_of = '%v'", m.To.Position))
	answers(t, restored, "SELECT count(*), sum(v) FROM e, t", nodetest.Text(t, c, "SELECT count(*), sum(v) FROM e, t"))
	queries["good"] = sums
	for name, query := range queries {
		equals(t, restored, name, query)
	}
}

func TestBacklogOfAViewSlowsOnlyTheWritersOfItsInputs(t *testing.T) {
	if nodetest.OverKafka() {
		t.Skip("the producers of a Kafka cluster cannot be slowed")
	}
	// The changes wait either for the view over the stream, or for a view over that view.
	for _, slow := range []string{"copied", "counted"} {
		t.Run(slow, func(t *testing.T) {
			var held heldViews
			s := nodetest.StartWith(t, node.Config{BeforeStep: held.wait, Spill: node.Spill{Changes: 64 * limit.KiB, Backlog: limit.MiB}})
			c := beside(t, s)
			nodetest.Exec(t, c, createEvents, "CREATE TABLE other (id int) WITH (append_only)", "CREATE MATERIALIZED VIEW copied AS SELECT id, site FROM e",
				"CREATE MATERIALIZED VIEW counted AS SELECT count(site) FROM copied", "SELECT FROM counted")
			held.hold(findRelation(t, s, slow))
			defer held.open()
			admitted := produceUntilSlowed(t, s)
			waits(t, c, "INSERT INTO e (id) VALUES (0)")
			_, err := produce(t.Context(), s, "other", events(0, 100))
			fixture.MustSucceed(t, err)
			nodetest.Exec(t, c, "UPDATE t SET v = 7", "CREATE MATERIALIZED VIEW late AS SELECT count(*) FROM other")
			answers(t, c, "SELECT * FROM late, (SELECT min(n) FROM good) m", "100|7")
			held.open()
			_, err = produce(t.Context(), s, "e", events(admitted, 1))
			fixture.MustSucceed(t, err)
			answers(t, c, "TABLE counted", nodetest.Text(t, c, "SELECT count(site) FROM e"))
		})
	}
}

func TestDropOfASlowViewReleasesItsWriters(t *testing.T) {
	if nodetest.OverKafka() {
		t.Skip("the producers of a Kafka cluster cannot be slowed")
	}
	s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Backlog: limit.MiB}})
	c := latest(t, s)
	held, _ := gate(t, 0)
	nodetest.Exec(t, c, createEvents, "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM e WHERE "+held)
	admitted := produceUntilSlowed(t, s)
	nodetest.Exec(t, c, "INSERT INTO e (id) VALUES (1); DROP MATERIALIZED VIEW v")
	_, err := produce(t.Context(), s, "e", events(admitted, 1))
	fixture.MustSucceed(t, err)
}

// produceUntilSlowed produces events to the stream e until a batch has to wait, and returns the number of events before that batch.
func produceUntilSlowed(t *testing.T, s *nodetest.Server) (admitted int) {
	t.Helper()
	const batch = 1000
	for ; admitted < 200*batch; admitted += batch {
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err := produce(impatient, s, "e", events(admitted, batch))
		cancel()
		if errors.Is(err, context.DeadlineExceeded) && s.Runner.NeedsBackpressure(findRelation(t, s, "e")) {
			return admitted
		}
		time.Sleep(20 * time.Millisecond)
	}
	t.Fatal("the producer is never slowed")
	return 0
}

// heldEvictions is a file system on which no store for evicted state can be created until open is closed.
type heldEvictions struct {
	vfs.FS
	begun *atomic.Bool
	open  <-chan struct{}
}

func (fs heldEvictions) Lock(path string) (io.Closer, error) {
	if strings.Contains(path, tick.ScratchName) {
		fs.begun.Store(true)
		<-fs.open
	}
	return fs.FS.Lock(path)
}

// Small views grow in quick steps, until the state of an idle view has to make room for them.
func TestEvictionOfALargeViewHoldsUpNoSmallView(t *testing.T) {
	const smallViews = 24
	var begun atomic.Bool
	open := make(chan struct{})
	s := nodetest.StartWith(t, node.Config{Memory: 512 * limit.MiB, Host: node.Host{FS: heldEvictions{vfs.Default, &begun, open}}})
	release := sync.OnceFunc(func() { close(open) })
	t.Cleanup(release)
	c := latest(t, s)
	nodetest.Exec(t, c, "SET statement_timeout = '15s'", "CREATE TABLE big (k text) WITH (append_only)", "CREATE TABLE little (k text) WITH (append_only)",
		"CREATE MATERIALIZED VIEW large AS SELECT count(DISTINCT k) FROM big")
	var names []string
	for i := range smallViews {
		names = append(names, fmt.Sprint("small", i))
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW small%d AS SELECT count(DISTINCT k || '%[1]d') FROM little", i))
	}
	insert := func(stream string, round, count int) string {
		return fmt.Sprintf("INSERT INTO %s SELECT repeat('x', 1000) || '%d ' || i FROM generate_series(1, %d) i", stream, round, count)
	}
	for round := range 100 {
		nodetest.Exec(t, c, insert("big", round, 400), "TABLE large")
	}
	for round, afterwards := 0, 3; afterwards > 0; round++ {
		if begun.Load() {
			afterwards--
		} else if round > 1000 {
			t.Fatal("no state is evicted")
		}
		nodetest.Exec(t, c, insert("little", round, 20), "SELECT FROM "+strings.Join(names, ", "))
	}
	release()
	nodetest.Eventually(t, c, "SELECT state_bytes < 1e7 FROM miracledb_views WHERE name = 'large'", "t")
	nodetest.Exec(t, c, insert("big", 0, 401))
	answers(t, c, "TABLE large", "40001")
}

// The records shrink to a two-hundredth in the log, so one read of the log has more rows than fit in memory.
func TestReplayOfCompressedWideRowsWaitsForNoView(t *testing.T) {
	testenv.OnlyInConformance(t)
	if nodetest.OverKafka() {
		t.Skip("the test produces to the built-in listener, and restarts a copy of its disk")
	}
	const records, width = 2000, 200_000
	disk := pebblevfs.NewCrashableMem()
	s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE w (pad text) WITH (append_only)", "CREATE MATERIALIZED VIEW slow AS SELECT sum(length(pad)) FROM w",
		"CREATE TABLE u (n int) WITH (append_only)", "CREATE MATERIALIZED VIEW quick AS SELECT count(*) FROM u")
	saveCheckpoint(t, s)
	var held heldViews
	held.hold(findRelation(t, s, "slow"))
	defer held.open()
	producer := fixture.NewKafkaClient(t, s.Kafka, kgo.DefaultProduceTopic("w"), kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	value := fmt.Appendf(nil, `{"pad": "%s"}`, strings.Repeat("x", width))
	for range records / 4 {
		batch := []*kgo.Record{{Value: value}, {Value: value}, {Value: value}, {Value: value}}
		fixture.MustSucceed(t, producer.ProduceSync(t.Context(), batch...).FirstErr())
	}
	config := node.Config{Data: copyCrashed(t, disk), Memory: 2 * limit.GiB, RecoveryPatience: time.Millisecond, BeforeStep: held.wait}
	s.Stop(t)
	growth := watchHeap(t)
	defer time.AfterFunc(time.Minute, func() { t.Error("the start waits for the view"); held.open() }).Stop()
	c = latest(t, nodetest.StartWith(t, config))
	answers(t, c, "INSERT INTO u VALUES (1); COMMIT; TABLE quick", "1")
	if growth() > records*width {
		t.Errorf("the heap grew by %v", growth())
	}
	held.open()
	answers(t, c, "TABLE slow", fmt.Sprint(records*width))
}

// Slow steps begin a few at a time, so a step that queued behind them would begin last.
func TestStepPassesTheQueuesOfOtherPipelines(t *testing.T) {
	for name, test := range map[string]struct{ heavyStreams, heavyRows, lightRows int }{
		"quicker than many pipelines": {50 * workers.Cores(), 3000, 600},
		"as slow as one pipeline":     {1, 3000, 3000},
		"slower than one pipeline":    {1, 600, 3000},
		"as quick as one pipeline":    {1, 600, 600},
	} {
		t.Run(name, func(t *testing.T) {
			var held heldViews
			var begun atomic.Int64
			s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Tick: 2000}, BeforeStep: func(ctx context.Context, id delta.RelationID) {
				if _, isHeld := held.ids.Load(id); isHeld {
					begun.Add(1)
				}
				held.wait(ctx, id)
			}})
			t.Cleanup(held.open)
			c := latest(t, s)
			nodetest.Exec(t, c, "CREATE TABLE little (n int) WITH (append_only)", "CREATE MATERIALIZED VIEW light AS SELECT count(*) FROM little")
			var load string
			for i := range test.heavyStreams {
				nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE big%d (n int) WITH (append_only)", i))
				load += fmt.Sprintf("INSERT INTO big%d SELECT generate_series(1, %d);", i, test.heavyRows)
			}
			heavyViews := 50 * workers.Cores()
			for i := range heavyViews {
				name := fmt.Sprint("heavy", i)
				nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW %s AS SELECT count(*) FROM big%d", name, i%test.heavyStreams), "TABLE "+name)
				rel, _ := s.Catalog.Current().Lookup("public", name)
				held.hold(rel.ID)
			}
			nodetest.Exec(t, c, load)
			nodetest.Until(t, "a heavy step to begin", func() bool { return begun.Load() > 0 })
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO little SELECT generate_series(1, %d)", test.lightRows))
			answers(t, c, "TABLE light", fmt.Sprint(test.lightRows))
			if begun.Load() == int64(heavyViews) {
				t.Error("the light view has waited until all heavy views had begun their steps")
			}
		})
	}
}

// Slow steps begin a few at a time. The view light is the newest, so in the order of arrival its step would be the last.
func TestCheapStepPassesTheCostlyStepsOfItsTable(t *testing.T) {
	var held heldViews
	var begun atomic.Int64
	s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Tick: 2000}, BeforeStep: func(ctx context.Context, id delta.RelationID) {
		if _, isHeld := held.ids.Load(id); isHeld {
			begun.Add(1)
		}
		held.wait(ctx, id)
	}})
	t.Cleanup(held.open)
	c := latest(t, s)
	const load = "INSERT INTO big SELECT generate_series(1, 3000)"
	nodetest.Exec(t, c, "CREATE TABLE big (n int) WITH (append_only)", load)
	heavyViews := 10 * workers.Cores()
	for i := range heavyViews {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW heavy%d AS SELECT max(md5(repeat(n::text, 4000))) FROM big", i))
	}
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW light AS SELECT count(*) FROM big", "TABLE light")
	for i := range heavyViews {
		nodetest.Exec(t, c, fmt.Sprint("TABLE heavy", i))
		held.hold(findRelation(t, s, fmt.Sprint("heavy", i)))
	}
	nodetest.Exec(t, c, load)
	answers(t, c, "TABLE light", "6000")
	if begun.Load() >= int64(heavyViews) {
		t.Error("the light view has waited until all heavy views had begun their steps")
	}
}

// The views whose steps cannot begin yet name a running step as the cause of their lag.
func TestQueuedViewNamesTheViewBeforeIt(t *testing.T) {
	var held heldViews
	s := nodetest.StartWith(t, node.Config{BeforeStep: held.wait})
	t.Cleanup(held.open)
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE big (n int) WITH (append_only)")
	for i := range 100 * workers.Cores() {
		name := fmt.Sprint("heavy", i)
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+name+" AS SELECT count(*) FROM big", "TABLE "+name)
		held.hold(findRelation(t, s, name))
	}
	nodetest.Exec(t, c, "INSERT INTO big SELECT generate_series(1, 3000)")
	nodetest.Eventually(t, c, "SELECT DISTINCT left(waits_for, 5) FROM miracledb_views WHERE waits_for <> name", "heavy")
	held.open()
	nodetest.Eventually(t, c, "SELECT count(waits_for) FROM miracledb_views", "0")
}
