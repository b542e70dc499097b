package websocket_test

import (
	"bufio"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// After a crash the log is applied again in larger steps than before. Who was told of the last append goes on from there; who comes
// back to a view with a token from within such a step begins anew: what has changed since is not known any more.
func TestResumeAfterCrash(t *testing.T) {
	dir := t.TempDir()
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) n FROM t")
	view, table := subscribeAt(t, p.HTTP, "relation=v"), subscribeAt(t, p.HTTP, "relation=t")
	view.next()
	table.next()
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	view.want(`change delete {"n":"0"} null`, `change insert null {"n":"1"}`)
	table.want(`change insert null {"id":1}`)
	early, earlyOfTable := view.last.Token, table.last.Token
	for _, insert := range []string{"INSERT INTO t VALUES (2)", "INSERT INTO t VALUES (3)"} {
		nodetest.Exec(t, c, insert)
	}
	view.want(`change delete {"n":"1"} null`)
	for view.last.After["n"] != "3" {
		view.next()
	}
	last := view.last.Token
	p.Kill()

	p = nodetest.StartProcess(t, dir)
	f := subscribeAt(t, p.HTTP, "relation=v&from="+early)
	for f.next().Type == "progress" {
	}
	if f.last.Type != "must_resnapshot" && f.last.short() != `change delete {"n":"1"} null` { // the step was on the disk
		t.Errorf("after n=1 comes %s", f.last.short())
	}
	subscribeAt(t, p.HTTP, "relation=t&from="+earlyOfTable).want(`change insert null {"id":2}`, `change insert null {"id":3}`)
	again := subscribeAt(t, p.HTTP, "relation=v&from="+last)
	nodetest.Exec(t, p.Connect(t), "INSERT INTO t VALUES (4)")
	again.want(`change delete {"n":"3"} null`, `change insert null {"n":"4"}`)
}

// A crash may leave the tables with the last append and the views without it.
func TestResumeWhenViewsWereBehindTables(t *testing.T) {
	dir, earlier := t.TempDir(), t.TempDir()
	s := nodetest.StartWith(t, node.Config{Data: dir})
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) n FROM t")
	s.Stop(t)
	stores := []string{"views", "circuits", "columnar"}
	for _, store := range stores {
		if err := os.CopyFS(filepath.Join(earlier, store), os.DirFS(filepath.Join(dir, store))); err != nil {
			t.Fatal(err)
		}
	}
	s = nodetest.StartWith(t, node.Config{Data: dir})
	view := subscribe(t, s, "relation=v")
	view.next()
	nodetest.Exec(t, s.Connect(t), "INSERT INTO t VALUES (1)")
	view.want(`change delete {"n":"0"} null`, `change insert null {"n":"1"}`)
	s.Stop(t)
	for _, store := range stores {
		path := filepath.Join(dir, store)
		if err := errors.Join(os.RemoveAll(path), os.Rename(filepath.Join(earlier, store), path)); err != nil {
			t.Fatal(err)
		}
	}

	s = nodetest.StartWith(t, node.Config{Data: dir})
	again := subscribe(t, s, "relation=v&from="+view.last.Token)
	nodetest.Exec(t, s.Connect(t), "INSERT INTO t VALUES (2)")
	again.want(`change delete {"n":"1"} null`, `change insert null {"n":"2"}`)
}

// A browser that connects again asks with the URL that it began with, and says what it had last: it goes on there.
func TestEventStreamResumes(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)")
	sub := subscribe(t, s, "relation=t")
	began := sub.next().Token
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	sub.want(`change insert null {"id":1}`)
	nodetest.Exec(t, c, "INSERT INTO t VALUES (2)")
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.HTTP+"/v1/subscribe?relation=t&from="+began, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Last-Event-ID", sub.last.Token)
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if strings.Contains(lines.Text(), `"type":"change"`) {
			if !strings.Contains(lines.Text(), `"after":{"id":2}`) {
				t.Errorf("after id 1 comes %s", lines.Text())
			}
			return
		}
	}
	t.Error("the stream has ended")
}

// A browser that must begin anew does not say again what it had last: it gets the snapshot that its URL asks for.
func TestEventStreamBeginsAnew(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) n FROM t")
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.HTTP+"/v1/subscribe?relation=v&snapshot=true", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Last-Event-ID", "0/7") // no view was ever there
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	id := ""
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if text, ok := strings.CutPrefix(lines.Text(), "id:"); ok {
			id = strings.TrimSpace(text)
		}
		if strings.Contains(lines.Text(), `"type":"must_resnapshot"`) {
			if id != "" {
				t.Errorf("the client keeps token %q", id)
			}
			return
		}
	}
	t.Error("the stream has ended")
}

// A token of what was restored away leads nowhere: its client has rows that are not there.
func TestResumeAfterRestore(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
	repo, data := filepath.Join(t.TempDir(), "repo"), filepath.Join(t.TempDir(), "restored")
	resp, err := http.Post("http://"+s.HTTP+"/v1/backups", "application/json", strings.NewReader(`{"repo":"`+repo+`"}`))
	if err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
	}
	_ = resp.Body.Close()
	sub := subscribe(t, s, "relation=t")
	kept := sub.next().Token
	nodetest.Exec(t, c, "INSERT INTO t VALUES (2)")
	sub.want(`change insert null {"id":2}`)
	s.Stop(t)
	store, err := backup.Open(repo)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: store, Data: data, Target: backup.Target{Latest: true}}); err != nil {
		t.Fatal(err)
	}
	s = nodetest.StartOn(t, data)
	nodetest.Exec(t, s.Connect(t), "INSERT INTO t VALUES (3)")
	subscribe(t, s, "relation=t&from="+sub.last.Token).want(`must_resnapshot  null null`)
	subscribe(t, s, "relation=t&from="+kept).want(`change insert null {"id":3}`)
}
