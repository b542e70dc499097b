package backup_test

import (
	"io/fs"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Ten times the history leaves the data directory, what a restore reads, and the live memory within 1.5 times.
func TestHistoryDoesNotAccumulate(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("make conformance runs it")
	}
	repo := filepath.Join(t.TempDir(), "repo")
	s := startArchiving(t, "", repo, func(c *node.Config) {
		c.TableLogRetention, c.History, c.Log.CleanInterval = time.Second, time.Second, 100*time.Millisecond
		c.Memory = 512 * limit.MiB // the caches that it bounds fill with the short history
		c.Archive.SnapshotEvery, c.Archive.Keep = 2*time.Second, 2*time.Second
	})
	c := s.Connect(t)
	nodetest.Exec(t, c, tableWithView, "INSERT INTO t SELECT i, 0, md5(i::text) || md5((-i)::text) FROM generate_series(1, 50000) i")
	measure := func(updates int, within [3]int64) (sizes [3]int64) {
		for range updates {
			nodetest.Exec(t, c, "UPDATE t SET n = n + 1")
		}
		settled := func() bool {
			nodetest.Exec(t, c, "UPDATE t SET n = n WHERE id = 1", "SELECT pg_sleep(1)") // a server in use
			if a := healthAt(t, s.HTTP).Archive; a == nil || a.Snapshot.IsZero() {
				return false
			}
			r, err := node.Restore(t.Context(), backup.RestoreOptions{Store: openRepo(t, repo, nil), Data: t.TempDir(), Target: backup.Target{Latest: true}, DryRun: true})
			if err != nil {
				return false // a prune overtook it
			}
			sizes = [3]int64{bytesWithout(s.Data, "ballast", "snapshots"), r.Bytes, int64(fixture.LiveHeap())}
			return nodetest.Text(t, c, "SELECT log_bytes < 1e5 FROM miracledb_storage WHERE name = 't'") == "t" && sizes[1] < sizes[0]*11/10 &&
				sizes[0] <= within[0] && sizes[1] <= within[1] && sizes[2] <= within[2] && bytesWithout(filepath.Join(s.Data, "log", "journal")) <= 8<<20
		}
		for deadline := time.Now().Add(10 * time.Minute); !settled(); { // undo records go at the pace of checkpoints
			if time.Now().After(deadline) {
				t.Fatalf("the directory, a restore and the memory have %v bytes, want at most %v", sizes, within)
			}
		}
		return sizes
	}
	short := measure(2, [3]int64{1 << 40, 1 << 40, 1 << 40})
	long := measure(27, [3]int64{short[0] * 3 / 2, short[1] * 3 / 2, short[2] * 3 / 2})
	t.Logf("the directory, a restore and the memory have %v bytes, and %v after ten times the history", short, long)
	s.Stop(t)
	fixture.WantRows(t, restoreTarget(t, openRepo(t, repo, nil), backup.Target{Latest: true}).Connect(t), "SELECT (TABLE v), sum(n) FROM t", "1450000|1450000")
}

func bytesWithout(dir string, without ...string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err != nil {
			return nil // a running server's files come and go
		}
		if !slices.Contains(without, info.Name()) {
			size += info.Size()
		} else if info.IsDir() {
			return filepath.SkipDir
		}
		return nil
	})
	return size
}

func TestTimeEventsLeaveWithTheRecordsOfTables(t *testing.T) {
	s := startArchiving(t, "", filepath.Join(t.TempDir(), "repo"), func(c *node.Config) {
		c.TableLogRetention, c.Log.CleanInterval, c.Archive.SnapshotEvery = 200*time.Millisecond, 50*time.Millisecond, 200*time.Millisecond
	})
	c := s.Connect(t)
	for deadline := time.Now().Add(30 * time.Second); nodetest.Text(t, c, `SELECT count(*) FROM __time WHERE _key = 'start'`) != "0"; {
		if time.Now().After(deadline) {
			t.Fatal("the event of the start is still there")
		}
		nodetest.Exec(t, c, "SELECT create_restore_point(now()::text)", "SELECT pg_sleep(0.1)")
	}
}
