package websocket_test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// sharedFiles counts the open files of batches.
func sharedFiles() (n int) {
	paths, _ := filepath.Glob("/proc/self/fd/*")
	for _, path := range paths {
		if target, _ := os.Readlink(path); strings.Contains(target, "miracledb-feed") {
			n++
		}
	}
	return n
}

// subscribeMany returns subscribers of the table t that have read their first message.
func subscribeMany(t *testing.T, s *nodetest.Server, count int) (all []*subscriber) {
	for range count {
		one := subscribe(t, s, "relation=t")
		one.next()
		all = append(all, one)
	}
	return all
}

// The subscribers read nothing until their sockets are full, so some batches are sent from the file whole, some in part, and some not at all.
func TestManySubscribersShareABatch(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text)")
	all := subscribeMany(t, s, 12)
	const batches, repeats = 12, 100_000
	most := 0
	for i := range batches {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t VALUES (%d, repeat('%05[1]d', %d))", i, repeats))
		all[0].next()
		time.Sleep(20 * time.Millisecond)
		most = max(most, sharedFiles())
	}
	for _, one := range all[1:] {
		for i := range batches {
			if f := one.next(); f.After["v"] != strings.Repeat(fmt.Sprintf("%05d", i), repeats) {
				t.Fatalf("message %d is %s of row %v", i, f.Type, f.After["id"])
			}
		}
	}
	if s.Stop(t); most != 1 || sharedFiles() != 0 {
		t.Errorf("%d files were open at once, and %d are left", most, sharedFiles())
	}
}

func TestEqualColumnNamesLoseNoValue(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (a int, b int, PRIMARY KEY (a, b)); INSERT INTO t VALUES (1, 2)")
	const query, want = "SELECT a AS n, b AS n, a + 2 AS n FROM t", `{"n":3,"n_1":1,"n_2":2}`
	live := subscribe(t, s, "snapshot=true&query="+url.QueryEscape(query))
	if live.want("snapshot  null " + want); fmt.Sprint(live.last.Key) != "map[n_1:1 n_2:2]" {
		t.Errorf("the key is %v", live.last.Key)
	}
	r, err := http.Post("http://"+s.HTTP+"/v1/query", "application/json", strings.NewReader(`{"sql": "`+query+`"}`))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if b, _ := io.ReadAll(r.Body); !strings.Contains(string(b), `{"n_1":1,"n_2":2,"n":3}`) || !strings.Contains(string(b), `"name":"n_2"`) {
		t.Errorf("the query returns %s", b)
	}
}

// A change that is too large to share takes the earlier batches out of the count, so the channel must free them.
func TestALargeChangeFreesTheBatchesBeforeIt(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text)")
	all := subscribeMany(t, s, 8)
	// A subscriber joins the channel after its first message, and before it sends any change.
	nodetest.Exec(t, c, "INSERT INTO t VALUES (0, '')")
	for _, one := range all {
		one.next()
	}
	for _, step := range []struct{ first, last, files int }{{1, 1, 1}, {2, 50, 0}} {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t SELECT i, repeat('x', 100000) FROM generate_series(%d, %d) i", step.first, step.last))
		for _, one := range all {
			one.next()
		}
		if n := sharedFiles(); n != step.files {
			t.Fatalf("after row %d, %d files are open, want %d", step.last, n, step.files)
		}
	}
}
