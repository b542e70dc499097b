package backup_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/server/runner"
)

func restoreWithoutHistory(t testing.TB, repo backup.Store, at time.Time) (string, *backup.Result, error) {
	data := filepath.Join(t.TempDir(), "copy")
	r, err := node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: repo, Data: data, Target: backup.Target{Time: at, Latest: at.IsZero()}, WithoutHistory: true})
	return data, r, err
}

// rewriteRows fills the table t with rows that compress badly, and writes each of them several times.
func rewriteRows(t testing.TB, s *nodetest.Server, writes int) {
	c := s.Connect(t)
	nodetest.Exec(t, c, "INSERT INTO t SELECT i, 1, (SELECT string_agg(md5(i || '/' || j), '') FROM generate_series(1, 100) j) FROM generate_series(1, 700) i")
	for range writes - 1 {
		nodetest.Exec(t, c, "UPDATE t SET n = n + 1")
	}
}

const tableWithView = "CREATE TABLE t (id int PRIMARY KEY, n int, note text); CREATE MATERIALIZED VIEW v AS SELECT sum(n) FROM t"

func omittedUndo(r *backup.Result) bool {
	return slices.ContainsFunc(r.Omitted.Files, func(f backup.File) bool { return strings.HasPrefix(f.Name, "tables/") })
}

func TestRestoreWithoutHistory(t *testing.T) {
	t.Parallel()
	repo, s := fixture.NewRepo(t), nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), tableWithView, "CREATE TABLE events (n int) WITH (append_only)", "INSERT INTO events VALUES (1)")
	early := s.Log.End()
	rewriteRows(t, s, 5)
	fixture.BackUp(t, s, repo)
	data, r, err := restoreWithoutHistory(t, repo, time.Time{})
	if err != nil || r.Omitted == nil || !omittedUndo(r) || r.Bytes > r.Omitted.Bytes {
		t.Fatalf("%+v, %v", r, err)
	}
	if err := openError(node.Config{Data: fixture.CopyWithout(t, data, "tables")}); !errors.Is(err, runner.ErrIncompleteLog) {
		t.Errorf("a rebuild from the remainder: %v", err)
	}
	s = nodetest.StartOn(t, data)
	c := s.Connect(t)
	fixture.WantRows(t, c, "SELECT count(*), sum(n), (TABLE v), (SELECT count(*) FROM events) FROM t", "700|3500|3500|1")
	if table, stream := startOfTopic(s, "t"), startOfTopic(s, "events"); table != 3500 || stream != 0 {
		t.Errorf("the topics start at %d and %d", table, stream)
	}
	nodetest.Refused(t, s.Connect(t), fmt.Sprintf("SET miracledb.as_of = '%v'; TABLE t", early), "72000")

	resumed := s.Log.End()
	nodetest.Exec(t, c, "UPDATE t SET n = 0 WHERE id > 1")
	fixture.WantRows(t, c, "TABLE v", "5")
	fixture.WantRows(t, s.Connect(t), fmt.Sprintf("SET miracledb.as_of = '%v'; SELECT sum(n) FROM t", resumed), "3500")
	for _, into := range []backup.Store{repo, fixture.NewRepo(t)} {
		fixture.BackUp(t, s, into)
		if r, err := node.Verify(t.Context(), into, backup.Sandbox, nil); err != nil || len(r.Faults) > 0 || r.Compared != 5 {
			t.Errorf("a backup of the copy: %+v, %v", r, err)
		}
	}
}

func TestRestoreWithoutHistoryKeepsWhatIsStillNeeded(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, "", now)
	nodetest.Exec(t, c, tableWithView, "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'sent', enabled = false)",
		"CREATE TABLE open (id int PRIMARY KEY); CREATE TABLE again (id int PRIMARY KEY) WITH (keep_topic); INSERT INTO again VALUES (1)")
	l := s.Log.(*broker.Broker)
	topic, _ := l.Topic("open")
	producer, err := l.InitTxn(t.Context(), "txn", log.MaxTxnTimeout, log.NoProducer)
	if err == nil {
		batch := log.PartitionBatch{Partition: log.Partition{Topic: topic.ID}, Batch: logtest.TxnBatch(t, producer, 0, `{"id": 1}`)}
		_, err = log.Commit(t.Context(), l, log.Append{JoinTxn: true, Batches: []log.PartitionBatch{batch}})
	}
	if err != nil {
		t.Fatal(err)
	}
	rewriteRows(t, s, 4)
	fixture.BackUp(t, s, repo)
	if _, _, err := l.EndTxn(t.Context(), "txn", producer, true, false); err != nil {
		t.Fatal(err)
	}
	committed := mark(now)
	nodetest.Exec(t, c, "DROP TABLE again", "CREATE TABLE again (id int PRIMARY KEY)")
	declared := mark(now)
	nodetest.Exec(t, c, "INSERT INTO again VALUES (2)")
	fixture.BackUp(t, s, repo)

	if _, _, err := restoreWithoutHistory(t, repo, declared); !errs.Is(err, errs.NotFound) || !strings.Contains(err.Error(), `"again" was declared`) {
		t.Errorf("a replay that declares a table over the history: %v", err)
	}
	data, r, err := restoreWithoutHistory(t, repo, committed)
	if err != nil || omittedUndo(r) {
		t.Fatalf("%+v, %v", r, err)
	}
	s, c = fixture.StartAt(t, data, now)
	fixture.WantRows(t, c, "SELECT count(*) FROM open", "1")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = true)")
	nodetest.Eventually(t, c, "SELECT count(*) FROM sent", "2800")
	if startOfTopic(s, "t") == 0 {
		t.Error("no history was left out")
	}
}

// BenchmarkRestore restores the newest backup and starts it, with the same 50,000 rows after 3 and after 30 writes of each.
func BenchmarkRestore(b *testing.B) {
	var repos [2]backup.Store
	for i, writes := range []int{3, 30} {
		s := nodetest.Start(b)
		c := s.Connect(b)
		nodetest.Exec(b, c, "CREATE TABLE t (id int PRIMARY KEY, n int, note text)", "CREATE MATERIALIZED VIEW v AS SELECT id % 100 k, sum(n) FROM t GROUP BY 1",
			"INSERT INTO t SELECT i, 0, md5(i::text) FROM generate_series(1, 50000) i")
		for range writes - 1 {
			nodetest.Exec(b, c, "UPDATE t SET n = n + 1")
		}
		repos[i] = fixture.NewRepo(b)
		fixture.BackUp(b, s, repos[i])
		s.Stop(b)
	}
	b.Run("whole", func(b *testing.B) { compareRestores(b, repos, false) })
	b.Run("without-history", func(b *testing.B) { compareRestores(b, repos, true) })
}

func compareRestores(b *testing.B, repos [2]backup.Store, withoutHistory bool) {
	var took, cpu [2]time.Duration
	for b.Loop() {
		for i, repo := range repos {
			o := backup.RestoreOptions{Store: repo, Data: b.TempDir(), Target: backup.Target{Latest: true}, WithoutHistory: withoutHistory}
			began, used := time.Now(), cpuTime()
			if _, err := node.Restore(b.Context(), o); err != nil {
				b.Fatal(err)
			}
			s := nodetest.StartOn(b, o.Data)
			nodetest.Expect(b, s.Connect(b), "SELECT count(*) FROM v", "100")
			took[i], cpu[i] = took[i]+time.Since(began), cpu[i]+cpuTime()-used
			s.Stop(b)
		}
	}
	b.ReportMetric(took[0].Seconds()/float64(b.N), "s/short")
	b.ReportMetric(took[1].Seconds()/float64(b.N), "s/long")
	b.ReportMetric(float64(took[1])/float64(took[0]), "ratio")
	b.ReportMetric(float64(cpu[1])/float64(cpu[0]), "cpu-ratio")
}

func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
