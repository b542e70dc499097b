package iceberg_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/connectors/iceberg"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// interception decides what becomes of a request. pass gives it to the store.
type interception func(w http.ResponseWriter, r *http.Request, pass func(http.ResponseWriter))

// interceptedLake is a REST catalog whose writer's requests go to the returned interception, unless that is nil.
func interceptedLake(t *testing.T) (*lake, *atomic.Pointer[interception]) {
	store, current := testenv.SeaweedFS(t), &atomic.Pointer[interception]{}
	proxy := func(target string) string {
		u, _ := url.Parse(target)
		to := httputil.NewSingleHostReverseProxy(u)
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if intercept := current.Load(); intercept != nil {
				(*intercept)(w, r, func(w http.ResponseWriter) { to.ServeHTTP(w, r) })
			} else {
				to.ServeHTTP(w, r)
			}
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	return restLake(t, store, testenv.ObjectStore{S3: proxy(store.S3), Catalog: proxy(store.Catalog)}), current
}

const (
	threeKinds = `CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT i, 0 FROM generate_series(1, 100) i; CREATE TABLE e (x int) WITH (append_only);
		CREATE MATERIALIZED VIEW v AS SELECT id % 20 g, sum(n) FROM t GROUP BY 1; CREATE PUBLICATION p FOR TABLE t, e, v` + with
	changeAll = "UPDATE t SET n = n + 1 WHERE id = %d; INSERT INTO e VALUES (%[1]d)"
)

// The server dies after the first write of an export has taken effect, then after the second, and so on.
func TestKillAtEachStep(t *testing.T) {
	l, intercept := interceptedLake(t)
	l.inProcesses(t)
	p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"))
	c := p.Connect(t)
	nodetest.Exec(t, c, threeKinds)
	const writes = 6 + 4 + 6 // data, deletes, their manifests, the list and the commit; a stream has no deletes
	for step := 1; step <= writes; step++ {
		if !testenv.Conformance() && !slices.Contains([]int{1, 5, 6, 9, 10, writes}, step) {
			continue
		}
		settle(t, c)
		var seen atomic.Int64
		reached, killed := make(chan struct{}), make(chan struct{})
		intercept.Store(new(interception(func(w http.ResponseWriter, r *http.Request, pass func(http.ResponseWriter)) {
			if r.Method != http.MethodPut && r.Method != http.MethodPost || seen.Add(1) != int64(step) {
				pass(w)
				return
			}
			pass(httptest.NewRecorder())
			close(reached)
			<-killed
		})))
		for i, waits := 0, true; waits; i++ { // a merge can save a write
			nodetest.Exec(t, c, fmt.Sprintf(changeAll, step+i))
			nodetest.Until(t, "the export has ended or is held", func() bool {
				select {
				case <-reached:
					waits = false
				default:
				}
				return !waits || seen.Load() > 0 && nodetest.Text(t, c, "SELECT lag_seconds FROM miracledb_publications") == "0"
			})
		}
		nodetest.Exec(t, c, fmt.Sprintf(changeAll, 50+step)) // a commit does not wait for the export
		p = p.Restart(t)
		close(killed)
		c = p.Await(t).Connect(t)
		if step%4 == 2 {
			l.check(t, c, "t", "e", "v")
		}
	}
	l.check(t, c, "t", "e", "v")
}

func TestOutages(t *testing.T) {
	t.Cleanup(iceberg.AnswerWithin(2 * time.Second))
	l, intercept := interceptedLake(t)
	_, c := l.start(t, "")
	refuse := func(method string, status int, takesEffect bool) {
		intercept.Store(new(interception(func(w http.ResponseWriter, r *http.Request, pass func(http.ResponseWriter)) {
			if r.Method != method {
				pass(w)
				return
			} else if takesEffect {
				pass(httptest.NewRecorder())
			}
			w.WriteHeader(status)
		})))
	}
	refuse(http.MethodGet, http.StatusServiceUnavailable, false)
	nodetest.Exec(t, c, threeKinds, "CREATE TABLE brief (x int) WITH (append_only, retention = '1 second')", "CREATE TABLE twin (x int) WITH (append_only, retention = '1 second')",
		"ALTER PUBLICATION p ADD TABLE brief", "INSERT INTO brief VALUES (1)", "INSERT INTO twin VALUES (1)")
	failsWith(t, c, "%connecting to the Iceberg catalog%")
	nodetest.Eventually(t, c, "SELECT count(*) FROM twin", "0")
	nodetest.Expect(t, c, "SELECT count(*), (SELECT lag_seconds > 0.5 FROM miracledb_publications) FROM brief", "1|t")
	intercept.Store(nil)
	l.check(t, c, "t", "e", "v")
	refuse(http.MethodPost, http.StatusConflict, true) // as for a commit that is delivered twice
	nodetest.Exec(t, c, fmt.Sprintf(changeAll, 8))
	l.check(t, c, "t", "e", "v")
	downAfterACommit := func() {
		var down atomic.Bool
		intercept.Store(new(interception(func(w http.ResponseWriter, r *http.Request, pass func(http.ResponseWriter)) {
			if !down.Load() && r.Method != http.MethodPost {
				pass(w)
				return
			} else if !down.Swap(true) {
				pass(httptest.NewRecorder())
			}
			w.WriteHeader(http.StatusBadGateway)
		})))
	}
	for i, outage := range []func(){func() { refuse(http.MethodPut, http.StatusForbidden, false) }, func() { refuse(http.MethodPost, http.StatusConflict, false) },
		downAfterACommit} {
		outage()
		nodetest.Exec(t, c, fmt.Sprintf(changeAll, i+1)+"; INSERT INTO brief VALUES (2)")
		failsWith(t, c, "%")
		intercept.Store(nil)
		l.check(t, c, "t", "e", "v")
	}
	var ignored atomic.Bool
	intercept.Store(new(interception(func(w http.ResponseWriter, r *http.Request, pass func(http.ResponseWriter)) {
		if r.Method != http.MethodPut || ignored.Swap(true) {
			pass(w)
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done() // one upload is never answered
	})))
	nodetest.Exec(t, c, fmt.Sprintf(changeAll, 9))
	l.check(t, c, "t", "e", "v")
	nodetest.Exec(t, c, "ALTER TABLE brief ADD y int DEFAULT 5", "CREATE TABLE all_ever AS SELECT x, 5 y FROM unnest('{1,2,2,2}'::int[]) x")
	settle(t, c)
	l.equals(t, c, "shop.brief", "all_ever")
}

func TestRestoredCopy(t *testing.T) {
	l := localLake(t)
	original, c := l.start(t, "")
	nodetest.Exec(t, c, threeKinds, fmt.Sprintf(changeAll, 1))
	settle(t, c)
	repo, data := backup.NewDirectory(vfs.Default, filepath.Join(t.TempDir(), "repo")), filepath.Join(t.TempDir(), "copy")
	if _, err := original.Backup(t.Context(), backup.CreateOptions{Store: repo}); err != nil {
		t.Fatal(err)
	}
	if _, err := node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: repo, Data: data, Target: backup.Target{Latest: true}}); err != nil {
		t.Fatal(err)
	}
	_, copied := l.start(t, data)
	nodetest.Exec(t, copied, fmt.Sprintf(changeAll, 2))
	failsWith(t, copied, "%the original of this restored copy%")
	nodetest.Exec(t, c, fmt.Sprintf(changeAll, 3))
	l.check(t, c, "t", "e", "v")

	source := nodetest.Text(t, copied, "SELECT split_part(error, '''', 2) FROM miracledb_publications")
	nodetest.Exec(t, copied, "ALTER PUBLICATION p SET (take_over = '"+source+"')", "CREATE VIEW both_timelines AS SELECT x FROM e UNION ALL SELECT 3")
	l.check(t, copied, "t", "v")
	nodetest.Exec(t, c, fmt.Sprintf(changeAll, 4))
	failsWith(t, c, "%belongs to another database%")
	l.equals(t, copied, "shop.e", "both_timelines")
}

func TestFailover(t *testing.T) {
	l, _ := interceptedLake(t)
	l.inProcesses(t)
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	nodetest.Exec(t, cluster.Connect(t), threeKinds)
	for i := range 2 {
		leader, c := cluster.Leader(t), cluster.Connect(t)
		settle(t, c)
		nodetest.Exec(t, c, fmt.Sprintf(changeAll, i+1))
		leader.Restart(t)
		c = cluster.Connect(t)
		nodetest.Exec(t, c, fmt.Sprintf(changeAll, i+10))
		l.check(t, c, "t", "e", "v")
		leader.Await(t)
	}
}

// A server with an empty data directory goes on where the killed one was.
func TestOverAKafkaCluster(t *testing.T) {
	brokers, l := testenv.Kafka(t), localLake(t)
	l.inProcesses(t)
	for i, statements := range []string{threeKinds, "DELETE FROM t WHERE id > 90"} {
		p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"), brokers)
		c := p.Connect(t)
		nodetest.Exec(t, c, statements, fmt.Sprintf(changeAll, i+1))
		l.check(t, c, "t", "e", "v")
		nodetest.Exec(t, c, fmt.Sprintf(changeAll, i+10))
		p.Kill()
	}
}
