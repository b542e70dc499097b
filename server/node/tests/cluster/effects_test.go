package cluster_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/connectors/iceberg"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A leader that no majority confirms sends and exports nothing, and its wait uses up no attempt.
func TestEffectsWaitForTheTerm(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	endpoint := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer endpoint.Close()
	lake := t.TempDir()
	exported := func() bool {
		files, _ := filepath.Glob(lake + "/*/*/metadata/*.json")
		return len(files) > 0
	}
	f := fixture.StartWithRoles(t, node.Config{WebhookHosts: []string{endpoint.Listener.Addr().String()}, Iceberg: iceberg.Config{Catalog: "file://" + lake}})
	f.CutOff.Store(true)
	nodetest.Exec(t, f.Connect(t), "SET miracledb.read = session", "CREATE TABLE t (n int PRIMARY KEY)", "INSERT INTO t VALUES (1)",
		"CREATE PUBLICATION hook FOR TABLE t WITH (webhook = '"+endpoint.URL+"', max_attempts = 1)",
		"CREATE PUBLICATION lake FOR TABLE t WITH (format = 'iceberg', commit_every = '50 ms')")
	if time.Sleep(2 * time.Second); requests.Load() > 0 || exported() {
		t.Errorf("without a confirmation: %d requests, exported: %t", requests.Load(), exported())
	}
	f.CutOff.Store(false)
	nodetest.Until(t, "the request and the export", func() bool { return requests.Load() == 1 && exported() })
}

// A commit for which the log hangs is shown, times out and can be canceled. Its locks stay until its outcome is known.
func TestWaitForACommitEnds(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, before, commit string
		cancels              bool
	}{
		{"timeout", "SET statement_timeout = '2s'", "ALTER TABLE t ADD m int", false},
		{"cancel", "SELECT", "ALTER TABLE t ADD m int", true},
		{"cancel of a block", "BEGIN; LOCK t; INSERT INTO t VALUES (1)", "COMMIT", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := fixture.StartWithRoles(t, node.Config{})
			conn, other, held := f.Connect(t), f.Connect(t), make(chan *log.Ticket)
			nodetest.Exec(t, conn, "CREATE TABLE t (n int PRIMARY KEY)", c.before)
			f.Held.Store(&held)
			state := stateInBackground(t, conn, c.commit)
			ticket := <-held
			if f.Held.Store(nil); c.cancels {
				nodetest.Expect(t, other, "SELECT state, pg_cancel_backend(pid) FROM pg_stat_activity WHERE query = '"+c.commit+"'", "active|t")
			}
			select {
			case got := <-state:
				wantParts(t, got, "08007")
			case <-time.After(time.Minute):
				ticket.Complete(log.ErrNotLeader)
				t.Fatal("the commit still waits")
			}
			nodetest.Refused(t, conn, "SET lock_timeout = 50; INSERT INTO t VALUES (2)", "55P03")
			ticket.Complete(log.ErrNotLeader)
			nodetest.Exec(t, other, "BEGIN; LOCK t; ROLLBACK")
		})
	}
}

func TestClockJumpPrunesNoArchive(t *testing.T) {
	t.Parallel()
	m, repo := &machine{}, t.TempDir()
	c := node.Config{Archive: node.Archive{URL: "file://" + repo, Every: 50 * time.Millisecond, SnapshotEvery: 200 * time.Millisecond, Keep: 7 * 24 * time.Hour}}
	c.Log.SystemTime = m.now
	nodetest.StartWith(t, c)
	seen := map[string]bool{}
	awaitSnapshots := func(n int) {
		nodetest.Until(t, "snapshots", func() bool {
			paths, _ := filepath.Glob(repo + "/manifests/2*.json")
			for _, path := range paths {
				seen[path] = true
			}
			return len(seen) >= n
		})
	}
	awaitSnapshots(3)
	m.offset.Store(int64(30 * 24 * time.Hour))
	awaitSnapshots(len(seen) + 3)
	for path := range seen {
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
	}
}
