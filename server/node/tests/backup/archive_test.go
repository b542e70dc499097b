package backup_test

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const archiveEnv, archiveKeyEnv = "MIRACLEDB_TEST_ARCHIVE", "MIRACLEDB_TEST_ARCHIVE_KEY"

var archiving = nodetest.NewVariant("archiving", func(c *node.Config) {
	c.Archive = node.Archive{URL: os.Getenv(archiveEnv), KeyFile: os.Getenv(archiveKeyEnv), Every: 200 * time.Millisecond, SnapshotEvery: 3 * time.Second, Keep: time.Hour}
})

func healthAt(t *testing.T, address string) (h httpapi.Health) {
	t.Helper()
	if err := json.Unmarshal([]byte(fixture.MustAsk(t, address, "GET", "/v1/health", "")), &h); err != nil {
		t.Fatal(err)
	}
	return h
}

// awaitArchived waits until the server says that a time can be restored.
func awaitArchived(t *testing.T, address string, at time.Time) {
	t.Helper()
	nodetest.Until(t, "the archive", func() bool { a := healthAt(t, address).Archive; return a != nil && a.Until.After(at) })
}

func awaitAlarm(t *testing.T, address, text string, want bool) {
	t.Helper()
	nodetest.Until(t, fmt.Sprint("the alarm ", text, " to be ", want), func() bool {
		return want == slices.ContainsFunc(healthAt(t, address).Alarms, func(a httpapi.Alarm) bool { return strings.Contains(a.Message, text) })
	})
}

func startArchiving(t *testing.T, data, repo string, change ...func(*node.Config)) *nodetest.Server {
	c := node.Config{Data: data, Archive: node.Archive{URL: repo, Every: 50 * time.Millisecond}}
	for _, f := range change {
		f(&c)
	}
	return nodetest.StartWith(t, c)
}

func openRepo(t *testing.T, url string, key backup.Key) backup.Store {
	t.Helper()
	store, err := backup.Open(url)
	if err == nil {
		store, err = backup.Unlock(t.Context(), store, key, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func restoreTarget(t *testing.T, repo backup.Store, target backup.Target) *nodetest.Server {
	t.Helper()
	data := filepath.Join(t.TempDir(), "copy")
	if _, err := node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: repo, Data: data, Target: target}); err != nil {
		t.Fatal(err)
	}
	return nodetest.StartOn(t, data)
}

// Under load one leader is killed, the next is paused past its term, and then all members are lost. The encrypted archive in S3 has
// every commit up to the time that the last leader reported.
func TestTheArchiveOutlivesItsCluster(t *testing.T) {
	url, keyFile := "s3://bucket/db?endpoint="+testenv.SeaweedFS(t).S3, filepath.Join(t.TempDir(), "key")
	key := backup.Key(strings.Repeat("k", 32))
	if err := os.WriteFile(keyFile, key, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv(archiveEnv, url)
	t.Setenv(archiveKeyEnv, keyFile)
	var outcomes []nodetest.Outcome
	t.Run("cluster", func(t *testing.T) {
		c := nodetest.StartCluster(t, nodetest.ClusterOptions{Variant: archiving})
		nodetest.Exec(t, c.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t")
		w := c.StartWriters(t, 2, "INSERT INTO t VALUES ($1)")
		progress := func() *nodetest.Member {
			w.Await(t, 30)
			leader := c.Leader(t)
			awaitArchived(t, leader.HTTP, time.Now())
			return leader
		}
		first := progress()
		first.Kill()
		nodetest.Exec(t, c.Connect(t), "SELECT create_restore_point('failed over')")
		first.Start(t)
		second := progress()
		second.Signal(syscall.SIGSTOP)
		nodetest.Until(t, "another leader", func() bool {
			return slices.ContainsFunc(c.Others(second), func(m *nodetest.Member) bool { return m.View().Leads })
		})
		awaitArchived(t, c.Leader(t).HTTP, time.Now())
		second.Signal(syscall.SIGCONT)
		w.Await(t, 30)
		outcomes = w.Stop()
		awaitArchived(t, c.Leader(t).HTTP, time.Now())
	})
	repo := openRepo(t, url, key)
	c := restoreTarget(t, repo, backup.Target{Latest: true}).Connect(t)
	ids := strings.Fields(nodetest.Text(t, c, "TABLE t"))
	for id, outcome := range outcomes {
		if there := slices.Contains(ids, strconv.Itoa(id)); outcome != nodetest.Unknown && there != (outcome == nodetest.Acknowledged) {
			t.Fatalf("write %d had the outcome %d, and is restored: %v", id, outcome, there)
		}
	}
	fixture.WantRows(t, c, "TABLE v", strconv.Itoa(len(ids)))
	fixture.WantRows(t, restoreTarget(t, repo, backup.Target{Point: "failed over"}).Connect(t), fmt.Sprintf("SELECT count BETWEEN 30 AND %d FROM v", len(ids)-30), "t")
	if r, err := node.Verify(t.Context(), repo, backup.Sandbox, nil); err != nil || len(r.Faults) > 0 {
		t.Fatalf("%+v, %v", r, err)
	}
}

func TestArchiveTargetsAndAlarms(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "repo")
	s := startArchiving(t, "", dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, tableWithView, "INSERT INTO t VALUES (1, 1)")
	awaitArchived(t, s.HTTP, time.Now())
	nodetest.Exec(t, c, "CREATE ROLE early", "INSERT INTO t VALUES (2, 10)", "SELECT create_restore_point('before''s')", "CREATE ROLE late", "ALTER TABLE t ADD more int DEFAULT 5",
		"UPDATE t SET n = n + 100")
	between := time.Now()
	nodetest.Refused(t, c, "SELECT create_restore_point(repeat('x', 64))", "22023")
	fixture.WantRows(t, c, "SELECT create_restore_point(NULL) IS NULL", "t")

	// The store fails. Commits continue, and so does the archive afterwards, without a gap.
	broken := filepath.Join(dir, "archive-blocks")
	nodetest.Until(t, "the store to be broken", func() bool {
		awaitArchived(t, s.HTTP, time.Now())
		return os.Rename(broken, broken+".away") == nil && os.WriteFile(broken, nil, 0o600) == nil
	})
	nodetest.Exec(t, c, "DROP MATERIALIZED VIEW v", "DROP TABLE t", "CREATE TABLE u AS SELECT 1 AS n")
	awaitAlarm(t, s.HTTP, "not a directory", true)
	if text := fixture.MustAsk(t, s.HTTP, "GET", "/metrics", ""); !strings.Contains(text, "miracledb_archive_failing 1") || strings.Contains(text, "miracledb_archive_lag_seconds 0\n") {
		t.Error("the metrics show no failure or no lag")
	}
	if err := os.Remove(broken); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(broken, os.DirFS(broken+".away")); err != nil {
		t.Fatal(err)
	}
	awaitAlarm(t, s.HTTP, "the archive", false)
	s.Stop(t)

	// A server that stops in order uploads its last commits.
	s = startArchiving(t, s.Data, dir, func(c *node.Config) { c.Archive.Every = time.Hour })
	awaitArchived(t, s.HTTP, between)
	nodetest.Exec(t, s.Connect(t), "INSERT INTO u VALUES (2)")
	s.Stop(t)

	repo := openRepo(t, dir, nil)
	const roles = "(SELECT string_agg(rolname, ' ' ORDER BY 1) FROM pg_roles WHERE rolname = 'late')"
	fixture.WantRows(t, restoreTarget(t, repo, backup.Target{Point: "before's"}).Connect(t), "SELECT sum, "+roles+" IS NULL, 'early'::regrole FROM v", "11|t|early")
	fixture.WantRows(t, restoreTarget(t, repo, backup.Target{Time: between}).Connect(t), "SELECT (TABLE v), sum(more), "+roles+" FROM t", "211|10|late")
	fixture.WantRows(t, restoreTarget(t, repo, backup.Target{Latest: true}).Connect(t), "SELECT sum(n), to_regclass('t') IS NULL FROM u", "3|t")
}

func TestArchiveRefusals(t *testing.T) {
	t.Parallel()
	for want, c := range map[string]node.Config{
		"--archive cannot be used with --brokers": {Brokers: []string{"127.0.0.1:1"}, Archive: node.Archive{URL: t.TempDir()}},
		"--table-log-retention cannot":            {Brokers: []string{"127.0.0.1:1"}, TableLogRetention: time.Hour},
		"gs is not supported":                     {Archive: node.Archive{URL: "gs://b"}},
		"the key of the repository":               {Archive: node.Archive{URL: t.TempDir(), KeyFile: filepath.Join(t.TempDir(), "none")}},
	} {
		c.Data = t.TempDir()
		if _, err := node.Open(c, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestBranch(t *testing.T) {
	t.Parallel()
	repo := filepath.Join(t.TempDir(), "repo")
	s := startArchiving(t, "", repo, func(c *node.Config) { c.Log.SegmentSize = limit.MiB })
	c := s.Connect(t)
	nodetest.Exec(t, c, tableWithView, "CREATE TABLE e (n int) WITH (append_only)", "CREATE PUBLICATION p FOR TABLE e WITH (topic = 'sent')", "INSERT INTO e VALUES (1)")
	rewriteRows(t, s, 3)
	nodetest.Eventually(t, c, "SELECT count(*) FROM sent", "1")
	awaitArchived(t, s.HTTP, time.Now())
	nodetest.Exec(t, c, "SELECT create_restore_point('p')", "UPDATE t SET n = 10")
	branch := func(data, target string) (b httpapi.Branch) {
		if err := json.Unmarshal([]byte(fixture.MustAsk(t, s.HTTP, "POST", "/v1/branches", fmt.Sprintf(`{"data": %q%s}`, data, target))), &b); err != nil {
			t.Fatal(err)
		}
		return b
	}
	now, past := branch(filepath.Join(t.TempDir(), "now"), ""), branch(filepath.Join(t.TempDir(), "past"), `, "to_point": "p"`)
	if now.ClusterID == past.ClusterID || linkedBytes(t, now.Data) < int64(limit.MiB) {
		t.Errorf("%+v and %+v, with %d bytes linked", now, past, linkedBytes(t, now.Data))
	}
	fixture.WantRows(t, nodetest.StartOn(t, past.Data).Connect(t), "TABLE v", "2100")

	// Both sides write, and neither sees the other's rows, also after a restart.
	b := startArchiving(t, now.Data, repo)
	nodetest.Exec(t, b.Connect(t), "UPDATE t SET n = n + 1", "INSERT INTO e VALUES (20)")
	nodetest.Exec(t, c, "UPDATE t SET n = n + 2", "INSERT INTO e VALUES (300)")
	nodetest.Eventually(t, c, "SELECT count(*) FROM sent", "2")
	awaitAlarm(t, b.HTTP, "is paused", true)
	const sums = "SELECT (TABLE v), (SELECT sum(n) FROM t), (SELECT sum(n) FROM e), (SELECT count(*) FROM sent)"
	fixture.WantRows(t, b.Connect(t), sums, "7700|7700|21|1")
	b.Stop(t)
	for data, kind := range map[string]errs.Kind{now.Data: errs.Exists, "relative": errs.Invalid, filepath.Join(s.Data, "inside"): errs.Invalid} {
		if _, err := s.Branch(t.Context(), data, nil); !errs.Is(err, kind) {
			t.Errorf("%s: %v", data, err)
		}
	}
	s.Stop(t)
	fixture.WantRows(t, nodetest.StartOn(t, s.Data).Connect(t), sums, "8400|8400|301|2")
	if err := os.Remove(filepath.Join(now.Data, "paused.signal")); err != nil {
		t.Fatal(err)
	}
	b = startArchiving(t, now.Data, repo)
	nodetest.Eventually(t, b.Connect(t), sums, "7700|7700|21|2")
	awaitAlarm(t, b.HTTP, "holds backups of cluster", true)
}

// linkedBytes is the size of the files below dir that have another name too.
func linkedBytes(t *testing.T, dir string) (size int64) {
	if err := filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() && info.Sys().(*syscall.Stat_t).Nlink > 1 {
			size += info.Size()
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return size
}

func TestTableLogRetention(t *testing.T) {
	t.Parallel()
	const logBytes = "SELECT log_bytes < 1e6 FROM miracledb_storage WHERE name = 't' AND kind = 'table'"
	repo, blocked := filepath.Join(t.TempDir(), "repo"), filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(blocked, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(data, repo string, retention time.Duration) *nodetest.Server {
		return startArchiving(t, data, repo, func(c *node.Config) {
			c.TableLogRetention, c.Archive.SnapshotEvery, c.Log = retention, 500*time.Millisecond, broker.Options{SegmentSize: limit.MiB, CleanInterval: 10 * time.Millisecond}
		})
	}
	s := start("", "", 0)
	nodetest.Exec(t, s.Connect(t), tableWithView, "CREATE UNIQUE INDEX ON t (id, n)", "CREATE TABLE child (id int REFERENCES t)", "CREATE TABLE e (n int) WITH (append_only)", "INSERT INTO e VALUES (1)")
	rewriteRows(t, s, 3)
	// Nothing is cut without the flag, within the retention, or before a snapshot is archived.
	for _, c := range []struct {
		repo      string
		retention time.Duration
	}{{"", 0}, {"", time.Hour}, {blocked, time.Millisecond}} {
		s.Stop(t)
		s = start(s.Data, c.repo, c.retention)
		time.Sleep(200 * time.Millisecond)
		if fixture.WantRows(t, s.Connect(t), logBytes, "f"); startOfTopic(s, "t") != 0 {
			t.Fatalf("%+v: the topic was cut", c)
		}
	}
	s.Stop(t)
	s = start(s.Data, repo, time.Millisecond)
	c := s.Connect(t)
	nodetest.Eventually(t, c, logBytes, "t")
	if startOfTopic(s, "t") != 2100 || startOfTopic(s, "e") != 0 {
		t.Errorf("the topics begin at %d and %d", startOfTopic(s, "t"), startOfTopic(s, "e"))
	}
	nodetest.Exec(t, c, "INSERT INTO child VALUES (7)", "ALTER TABLE t ALTER note TYPE varchar(5000)", "CREATE MATERIALIZED VIEW w AS SELECT count(*) FROM t", "UPDATE t SET n = 4 WHERE id = 1")
	nodetest.Refused(t, c, "INSERT INTO t VALUES (1, 1)", "23505")
	s.Stop(t)
	fixture.WantRows(t, restoreTarget(t, openRepo(t, repo, nil), backup.Target{Latest: true}).Connect(t), "SELECT (TABLE v), (TABLE w), sum(n) FROM t", "2101|700|2101")

	// Without an archive the stores are the only copy, and a missing one is not rebuilt from what is left.
	s = start("", "", time.Millisecond)
	nodetest.Exec(t, s.Connect(t), tableWithView)
	rewriteRows(t, s, 2)
	s.Stop(t)
	s = start(s.Data, "", time.Millisecond)
	nodetest.Eventually(t, s.Connect(t), logBytes, "t")
	s.Stop(t)
	if err := os.RemoveAll(filepath.Join(s.Data, "tables")); err != nil {
		t.Fatal(err)
	}
	free := node.Address{HostPort: "127.0.0.1:0", Asked: true}
	if _, err := node.Open(node.Config{Data: s.Data, Kafka: free, PG: free, HTTP: free}, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), `table "t" lacks records`) {
		t.Fatal(err)
	}
}

func TestStorageShowsWhatHoldsTheDisk(t *testing.T) {
	t.Parallel()
	s, repo := startArchiving(t, "", ""), fixture.NewRepo(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, tableWithView, "CREATE TABLE open (n int)", "CREATE ROLE reader", "GRANT SELECT ON open TO reader")
	fixture.BackUp(t, s, repo)
	rewriteRows(t, s, 1)
	nodetest.Eventually(t, c, "SELECT log_bytes > 1e6, held_bytes, held_by IS NULL FROM miracledb_storage WHERE (schema, name, kind) = ('public', 't', 'table')", "t|0|t")
	nodetest.Exec(t, c, "DROP TABLE t CASCADE", "CHECKPOINT")
	nodetest.Eventually(t, c, "SELECT held_bytes = log_bytes AND held_bytes > 1e6, held_by FROM miracledb_storage WHERE kind = 'dropped topic' AND name = 't'", "t|backup "+repo.URL())
	nodetest.Exec(t, c, "SET ROLE reader")
	fixture.WantRows(t, c, "SELECT name FROM miracledb_storage WHERE kind <> 'rejected'", "open")
}

// Records that have expired, and that only a hold keeps, count for that hold as they do in miracledb_storage.
func TestAHoldCountsExpiredRecords(t *testing.T) {
	t.Parallel()
	s := startArchiving(t, "", "", func(c *node.Config) { c.Log.SegmentSize, c.Log.CleanInterval = limit.MiB, 10*time.Millisecond })
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (note text) WITH (append_only, retention = '1 millisecond')")
	fixture.BackUp(t, s, fixture.NewRepo(t))
	for range 4 {
		nodetest.Exec(t, c, "INSERT INTO e SELECT md5(random()::text) FROM generate_series(1, 20000)")
	}
	nodetest.Until(t, "one figure for the held bytes", func() bool {
		nodetest.Exec(t, c, "CHECKPOINT")
		held := s.Log.(log.Holder).Holds()[0].Bytes
		return held > 0 && fmt.Sprint(held) == nodetest.Text(t, c, "SELECT sum(held_bytes) FROM miracledb_storage")
	})
}

// One bit changes in each kind of file in turn. The backup is refused, and names the file.
func TestABackupRefusesDamagedFiles(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), tableWithView, "CREATE MATERIALIZED VIEW w AS SELECT note, count(*) FROM t GROUP BY note",
		"INSERT INTO t SELECT i, i, md5(i::text) FROM generate_series(1, 500) i", "TABLE w", "CHECKPOINT")
	s.Stop(t)
	if nodetest.OverKafka() {
		t.Skip("the directory has no log")
	}
	backUp := func() error {
		_, err := node.BackupStopped(t.Context(), s.Data, backup.CreateOptions{Store: fixture.NewRepo(t)})
		return err
	}
	for _, pattern := range []string{"tables/*.sst", "views/*.sst", "columnar/segments/*.parquet", "columnar/segments/*.keys", "columnar/views/manifest", "circuits/*/*.circuit", "log/partitions/*/*.log", "log/*/*.commits"} {
		paths, _ := filepath.Glob(filepath.Join(s.Data, pattern))
		var path string
		var whole []byte
		for _, p := range paths {
			if data, _ := os.ReadFile(p); len(data) > len(whole) {
				path, whole = p, data
			}
		}
		if path == "" {
			t.Fatalf("no file matches %s", pattern)
		}
		damaged := slices.Clone(whole)
		damaged[len(whole)/2] ^= 1
		fixture.MustSucceed(t, os.WriteFile(path, damaged, 0o600))
		if err := backUp(); !errs.Is(err, errs.Corrupt) || !strings.Contains(err.Error(), filepath.Base(path)) {
			t.Errorf("%s: %v", pattern, err)
		}
		fixture.MustSucceed(t, os.WriteFile(path, whole, 0o600))
	}
	fixture.MustSucceed(t, os.WriteFile(filepath.Join(s.Data, "tables", "999999.sst"), []byte("a crash has cut it short"), 0o600))
	fixture.MustSucceed(t, backUp())
}
