package backup_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/views/catalog"
)

// Writes, definitions, roles, retention, compaction, restarts and backups come in a random order. A restore to any moment gives what
// the server had then, or is refused. Between two backups whose hold was kept it is never refused.
func TestRestoresEqualTheSource(t *testing.T) {
	t.Parallel()
	seeds, restores := uint64(1), 8
	if testenv.Conformance() {
		seeds, restores = 12, 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorkload(t, seed)
			for range 70 {
				w.step()
			}
			w.backup()
			if r, err := node.Verify(t.Context(), w.repo, backup.Sandbox, nil); err != nil || len(r.Faults) > 0 || r.Compared < 8 {
				t.Fatalf("verify: %+v, %v", r, err)
			}
			restored := 0
			for _, i := range append(w.Perm(len(w.moments))[:restores], len(w.moments)-1) {
				if w.check(&w.moments[i], i%2 == 0) {
					restored++
				}
			}
			if restored < restores/3 {
				t.Errorf("only %d moments could be restored", restored)
			}
		})
	}
}

// moment is what the source had at a time.
type moment struct {
	step        string
	time        time.Time
	rows        string
	least, most map[string]int64 // the starts of topics just before and after: retention runs beside the test
	// certain says that a backup came before, and that its hold lasted until the next.
	certain bool
}

type workload struct {
	*rand.Rand
	t       *testing.T
	now     *clock.Manual
	s       *nodetest.Server
	c       *pgx.Conn
	repo    backup.Store
	moments []moment
	held    int // the first moment under the present hold; -1: there is none
	names   int
	parent  string
	open    *log.TxnProducer
}

func newWorkload(t *testing.T, seed uint64) *workload {
	w := &workload{Rand: rand.New(rand.NewPCG(seed, 77)), t: t, now: clock.NewManual(fixture.NextHour()), repo: fixture.NewRepo(t), held: -1}
	w.start(t.TempDir())
	for name, config := range map[string]map[string]string{"brief": {"retention.ms": "1000", "segment.bytes": "300"}, "raw": {"segment.bytes": "300"}} {
		if _, err := w.s.Database().CreateTopic(t.Context(), name, 1, config); err != nil {
			t.Fatal(err)
		}
	}
	nodetest.Exec(t, w.c, "CREATE TABLE brief (n int) WITH (append_only)", "CREATE TABLE events (n int) WITH (append_only)",
		"CREATE TABLE kv (id int PRIMARY KEY, v text)", "CREATE TABLE child (id int PRIMARY KEY, parent int)",
		"CREATE MATERIALIZED VIEW sums AS SELECT n % 3 k, count(*), sum(n) FROM brief GROUP BY 1",
		"CREATE MATERIALIZED VIEW joined AS SELECT id, v, count(*) FROM kv JOIN events ON id = n GROUP BY 1, 2")
	fixture.CompactTopic(t, w.s, "kv")
	return w
}

func (w *workload) start(dir string) {
	w.s = nodetest.StartWith(w.t, node.Config{Data: dir, Spill: node.Spill{Transaction: 4000},
		Log: broker.Options{Clock: w.now, CleanInterval: 20 * time.Millisecond, TailBytes: 8000}})
	w.s.ExemptFromReplay("child", "child__rejected") // their parent may be gone
	w.c = w.s.Connect(w.t)
}

func (w *workload) sql(format string, args ...any) {
	nodetest.Exec(w.t, w.c, fmt.Sprintf(format, args...))
}

func (w *workload) produce(topic, format string, args ...any) {
	fixture.ProduceTo(w.t, w.s, "", func(p *kgo.Client) {
		fixture.Send(w.t, p, &kgo.Record{Topic: topic, Value: fmt.Appendf(nil, format, args...)})
	})
}

func (w *workload) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *workload) partition(name string) log.Partition {
	topic, _ := w.s.Log.Topic(name)
	return log.Partition{Topic: topic.ID}
}

func (w *workload) step() {
	l := w.s.Log.(*broker.Broker)
	w.names++
	steps := []struct {
		name   string
		weight int
		run    func()
	}{
		{"upsert", 4, func() {
			w.sql("INSERT INTO kv SELECT i, repeat('%d', 40) FROM generate_series(1, %d) i ON CONFLICT (id) DO UPDATE SET v = excluded.v", w.names, 1+w.IntN(12))
		}},
		{"delete", 1, func() { w.sql("DELETE FROM kv WHERE id = %d", 1+w.IntN(12)) }},
		{"streams", 4, func() {
			w.sql("INSERT INTO brief VALUES (%d), (NULL); INSERT INTO events VALUES (%d)", w.names, w.IntN(12))
		}},
		{"bulk", 1, func() { w.sql("INSERT INTO events SELECT i %% 20 FROM generate_series(1, 600) i") }},
		{"raw", 2, func() { w.produce("raw", `{"n": %d, "pad": "%0200d"}`, w.names, 0) }},
		{"delete records", 1, func() {
			p := w.partition([]string{"raw", "events"}[w.IntN(2)])
			b, _ := l.Bounds(p)
			_, err := l.DeleteRecords(w.t.Context(), p, (b.Start+b.Stable+1)/2)
			w.must(err)
		}},
		{"declare", 1, func() { w.sql("CREATE TABLE IF NOT EXISTS raw (n int) WITH (append_only)") }},
		{"alter", 1, func() { w.sql("ALTER TABLE child ADD c%d int DEFAULT %[1]d", w.names) }},
		{"parent", 2, w.toggleParent},
		{"child", 3, func() { w.produce("child", `{"id": %d, "parent": %d}`, w.names, w.IntN(6)) }},
		{"roles", 2, func() { w.sql("DROP ROLE IF EXISTS r%d; CREATE ROLE r%d", w.IntN(w.names), w.names) }},
		{"transaction", 2, w.toggleTransaction},
		{"clean", 4, func() {
			w.now.Advance(log.MaxTxnTimeout / 10)
			w.must(w.s.Runner.Checkpoint(w.t.Context()))
			time.Sleep(50 * time.Millisecond)
			w.must(l.Checkpoint(w.t.Context()))
		}},
		{"restart", 1, func() {
			w.s.Stop(w.t)
			if w.IntN(2) == 0 {
				_, err := node.BackupStopped(w.t.Context(), w.s.Data, backup.CreateOptions{Store: w.repo, Clock: w.now})
				w.must(err)
				w.backedUp()
			}
			w.now.Advance(time.Second)
			w.start(w.s.Data)
		}},
		{"backup", 2, w.backup},
		{"forget", 1, func() {
			if w.held >= 0 && w.IntN(2) == 0 {
				w.must(l.Release(w.t.Context(), w.repo.URL()))
				w.held = -1
			}
		}},
	}
	for {
		if s := steps[w.IntN(len(steps))]; w.IntN(4) < s.weight {
			s.run()
			w.note(s.name)
			return
		}
	}
}

// toggleParent creates or drops a table that decides which produced rows of child are rejected.
func (w *workload) toggleParent() {
	if w.parent != "" {
		w.sql("DROP TABLE %s CASCADE", w.parent)
		w.parent = ""
		return
	}
	w.parent = fmt.Sprint("parent", w.names)
	w.sql("CREATE TABLE %s (id int PRIMARY KEY); INSERT INTO %[1]s SELECT i * 2 FROM generate_series(0, %d) i", w.parent, 1+400*w.IntN(2))
	w.sql("ALTER TABLE child ADD FOREIGN KEY (parent) REFERENCES %s NOT VALID", w.parent)
}

// toggleTransaction begins or ends a Kafka transaction, which stays open over the steps between.
func (w *workload) toggleTransaction() {
	l, ctx := w.s.Log.(*broker.Broker), w.t.Context()
	if w.open != nil {
		_, _, _ = l.EndTxn(ctx, "txn", *w.open, w.IntN(3) > 0, false) // it may have timed out
		w.open = nil
		return
	}
	producer, err := l.InitTxn(ctx, "txn", log.MaxTxnTimeout, log.NoProducer)
	w.must(err)
	batch := logtest.TxnBatch(w.t, producer, 0, `{"n": 1}`, `{"n": 2}`)
	_, err = log.Commit(ctx, l, log.Append{JoinTxn: true, Batches: []log.PartitionBatch{{Partition: w.partition("events"), Batch: batch},
		{Partition: w.partition("child"), Batch: logtest.TxnBatch(w.t, producer, 0, fmt.Sprintf(`{"id": %d}`, w.names))}}})
	w.must(err)
	w.open = &producer
}

func (w *workload) backup() {
	_, err := w.s.Backup(w.t.Context(), backup.CreateOptions{Store: w.repo, Full: w.IntN(6) == 0 && w.held < 0})
	w.must(err)
	w.backedUp()
}

func (w *workload) backedUp() {
	for i := w.held; i >= 0 && i < len(w.moments); i++ {
		w.moments[i].certain = true
	}
	w.held = len(w.moments)
}

func (w *workload) note(step string) {
	m := moment{step: step, time: w.now.Now(), rows: dump(w.t, w.s), least: startsOf(w.s)}
	w.now.Advance(time.Second)
	time.Sleep(5 * time.Millisecond)
	m.most = startsOf(w.s)
	w.moments = append(w.moments, m)
}

// check restores a moment and compares it; false: the restore was refused.
func (w *workload) check(m *moment, withoutHistory bool) bool {
	t := w.t
	data := filepath.Join(t.TempDir(), "copy")
	r, err := node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: w.repo, Data: data, Target: backup.Target{Time: m.time}, WithoutHistory: withoutHistory})
	if errs.Is(err, errs.NotFound) && !m.certain {
		t.Logf("after %s: %v", m.step, err)
		return false
	}
	if err != nil {
		t.Fatalf("after %s: %v", m.step, err)
	}
	s := nodetest.StartWith(t, node.Config{Data: data, Log: broker.Options{Clock: w.now, CleanInterval: time.Hour}})
	s.ExemptFromReplay("child", "child__rejected")
	defer s.Stop(t)
	if got := dump(t, s); got != m.rows {
		t.Errorf("after %s, at %v from the snapshot of %q, the copy has\n%s\nwant\n%s", m.step, r.Position, r.Snapshot, got, m.rows)
	}
	for name, start := range startsOf(s) {
		if start < m.least[name] || start > m.most[name] {
			t.Errorf("after %s, at %v, %s starts at %d, want %d to %d", m.step, r.Position, name, start, m.least[name], m.most[name])
		}
	}
	return true
}

// dump is the roles, the rows of all tables and views, and what a consumer of committed records reads of the topic events.
func dump(t *testing.T, s *nodetest.Server) string {
	c := s.Connect(t)
	defer func() { _ = c.Close(t.Context()) }()
	nodetest.Exec(t, c, "SET miracledb.read = latest")
	out := nodetest.Text(t, c, "SELECT string_agg(rolname::text, ' ' ORDER BY rolname) FROM pg_roles")
	for _, rel := range s.Catalog.Current().Relations() {
		if rel.Schema == "public" && !strings.HasPrefix(rel.Name, "__") && rel.Kind != catalog.Raw {
			out += "\n" + rel.Name + ": " + nodetest.Text(t, c, "SELECT count(*), md5(string_agg(r::text, ' ' ORDER BY r::text)) FROM "+rel.Name+" r")
		}
	}
	topic, _ := s.Log.Topic("events")
	p := log.Partition{Topic: topic.ID}
	b, _ := s.Log.Bounds(p)
	reader := record.NewReader(s.Log, p, b.Start, b.End)
	batches := 0
	for reader.Next(t.Context()) {
		batches++
	}
	return fmt.Sprintf("%s\ntopic events: %d batches up to %d, %v", out, batches, b.End, reader.Err())
}

func startsOf(s *nodetest.Server) map[string]int64 {
	starts := map[string]int64{}
	for _, name := range []string{"raw", "brief", "events"} {
		topic, _ := s.Log.Topic(name)
		b, _ := s.Log.Bounds(log.Partition{Topic: topic.ID})
		starts[name] = b.Start
	}
	return starts
}
