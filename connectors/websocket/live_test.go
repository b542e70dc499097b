package websocket_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/miracledb/miracledb/connectors/feed"
	door "github.com/miracledb/miracledb/connectors/websocket"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The result of a query is followed: rows come into it and leave it as their values say.
func TestLiveQuery(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, name text, n bigint)", "INSERT INTO t VALUES (1, 'a', 1), (2, 'b', 20)",
		"CREATE VIEW big AS SELECT id, n FROM t WHERE n > 10")
	for _, query := range []string{"SELECT id, n * 2 AS twice FROM t WHERE n > 10 ORDER BY n DESC", "SELECT id, n * 2 AS twice FROM big"} {
		sub := subscribe(t, s, "snapshot=true&query="+url.QueryEscape(query))
		sub.want(`snapshot  null {"id":2,"twice":"40"}`)
		nodetest.Exec(t, c, "UPDATE t SET name = 'x'") // nothing of it is shown
		nodetest.Exec(t, c, "UPDATE t SET n = 30 WHERE id = 1")
		sub.want(`change insert null {"id":1,"twice":"60"}`)
		nodetest.Exec(t, c, "UPDATE t SET n = n + 1 WHERE id = 1")
		sub.want(`change update {"id":1,"twice":"60"} {"id":1,"twice":"62"}`)
		nodetest.Exec(t, c, "UPDATE t SET n = 1 WHERE id = 1")
		sub.want(`change delete {"id":1,"twice":"62"} null`)
	}
	for query, reason := range map[string]string{
		"SELECT * FROM t FOR UPDATE":    "SELECT FOR UPDATE",
		"SELECT pg_sleep(1)":            "pg_sleep()",
		"SELECT * FROM t WHERE id = $1": "has 1 parameters",
		"SELECT nope FROM t":            `column \"nope\" does not exist`,
		"DELETE FROM t":                 "DELETE cannot be kept live",
	} {
		_, resp, err := websocket.Dial(t.Context(), "ws://"+s.HTTP+"/v1/subscribe?query="+url.QueryEscape(query), nil)
		if err == nil || resp == nil || resp.StatusCode < 400 {
			t.Errorf("%s: %v", query, err)
			continue
		}
		body := make([]byte, 1024)
		n, _ := resp.Body.Read(body)
		if !strings.Contains(string(body[:n]), reason) {
			t.Errorf("%s: %d %s", query, resp.StatusCode, body[:n])
		}
	}
}

// Everybody gets all changes in their order, whether they are quick, slow, late or back again.
func TestManySubscribers(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text)")
	const last = 300
	follow := func(sub *subscriber, pause time.Duration) {
		seen := 0
		for seen < last {
			f := sub.next()
			if f.Type == "progress" {
				continue
			}
			if id := int(f.After["id"].(float64)); f.Op != "insert" || id != seen+1 {
				t.Errorf("after %d comes %s %d", seen, f.Op, id)
				return
			}
			seen++
			time.Sleep(pause)
		}
	}
	var wg sync.WaitGroup
	for i := range 20 {
		sub := subscribe(t, s, "relation=t&from="+nodetest.Text(t, c, "SELECT '0/0'"))
		wg.Go(func() { follow(sub, time.Duration(i%3)*time.Millisecond) })
	}
	for i := range last {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t VALUES (%d, repeat('x', %d))", i+1, 100+i%10*1_000))
	}
	wg.Wait()
	// More than is kept for all at once.
	sub := subscribe(t, s, "relation=t")
	sub.next()
	nodetest.Exec(t, c, "UPDATE t SET v = repeat('y', 20000)")
	for i := range last {
		if f := sub.next(); f.After["id"] != float64(i+1) || (f.Token == sub.last.Token) != true {
			t.Fatalf("update %d: %s %v", i, f.Op, f.After["id"])
		}
	}
}

// quiet serves subscriptions whose idle time is short.
func quiet(t *testing.T, s *nodetest.Server) string {
	t.Helper()
	f := feed.New(feed.Options{Log: s.Log, Catalog: s.Catalog, Tables: s.Tables, Views: s.Views, Versions: s.Versions, Idle: 50 * time.Millisecond,
		Query: func(ctx context.Context, q feed.Request) (feed.Query, error) {
			return s.Database().Live(ctx, q.User, q.Query)
		}})
	server := httptest.NewServer(door.Handler(f, nil))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// A subscriber to which nothing happens hears of the server all the same, and its token stays young.
func TestIdle(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE other (id int PRIMARY KEY)")
	at := quiet(t, s)
	pings := make(chan struct{}, 100)
	conn, _, err := websocket.Dial(t.Context(), "ws://"+at+"/v1/subscribe?relation=t", &websocket.DialOptions{
		OnPingReceived: func(context.Context, []byte) bool { pings <- struct{}{}; return true }})
	if err != nil {
		t.Fatal(err)
	}
	sub := &subscriber{t: t, conn: conn, ctx: t.Context()}
	first := sub.next()
	frames := make(chan frame)
	go func() {
		for {
			_, b, err := conn.Read(context.Background())
			if err != nil {
				return
			}
			frames <- frame{Message: string(b)}
		}
	}()
	<-pings
	<-pings
	nodetest.Exec(t, c, "INSERT INTO other VALUES (1)")
	if f := <-frames; !strings.Contains(f.Message, `"progress"`) || strings.Contains(f.Message, first.Token+`"`) {
		t.Errorf("after another relation has changed: %s, at first %s", f.Message, first.Token)
	}
	_ = conn.CloseNow()
}

// The reason for an end arrives.
func TestCloseCodes(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE stays (id int PRIMARY KEY)")
	gone, stays := subscribe(t, s, "relation=t"), subscribe(t, s, "relation=stays")
	gone.next()
	stays.next()
	nodetest.Exec(t, c, "DROP TABLE t")
	if f := gone.next(); f.Type != "error" || !strings.Contains(f.Message, "dropped") {
		t.Errorf("%+v", f)
	}
	code := func(sub *subscriber, want websocket.StatusCode, reason string) {
		t.Helper()
		_, _, err := sub.conn.Read(sub.ctx)
		var e websocket.CloseError
		if !errors.As(err, &e) || e.Code != want || !strings.Contains(e.Reason, reason) {
			t.Errorf("%v, want %d %s", err, want, reason)
		}
	}
	code(gone, websocket.StatusPolicyViolation, "dropped")
	go s.Stop(t)
	code(stays, websocket.StatusGoingAway, "stopping")
	s.Stop(t)
}

// Who may not read a relation does not hear of it; a REVOKE ends a subscription.
func TestRightsOfSubscribers(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE bob LOGIN", "CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE hidden (id int PRIMARY KEY)", "GRANT SELECT ON t TO bob")
	f := feed.New(feed.Options{Log: s.Log, Catalog: s.Catalog, Tables: s.Tables, Views: s.Views, Versions: s.Versions,
		Query: func(ctx context.Context, q feed.Request) (feed.Query, error) {
			return s.Database().Live(ctx, q.User, q.Query)
		}})
	h := door.Handler(f, nil)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r.WithContext(access.WithRole(r.Context(), "bob")))
	}))
	defer server.Close()
	if _, resp, err := websocket.Dial(t.Context(), server.URL+"?relation=hidden", nil); err == nil || resp == nil || resp.StatusCode != http.StatusForbidden {
		t.Errorf("hidden: %v", err)
	}
	conn, _, err := websocket.Dial(t.Context(), server.URL+"?relation=t", nil)
	if err != nil {
		t.Fatal(err)
	}
	sub := &subscriber{t: t, conn: conn, ctx: t.Context()}
	sub.next()
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	sub.want(`change insert null {"id":1}`)
	nodetest.Exec(t, c, "REVOKE SELECT ON t FROM bob", "INSERT INTO t VALUES (2)")
	if f := sub.next(); f.Type != "error" || !strings.Contains(f.Message, "permission denied") {
		t.Errorf("after the right was taken away: %+v", f)
	}
	if _, err := s.Database().Live(t.Context(), "bob", "SELECT * FROM __time"); err == nil {
		t.Error("bob reads the server's own topics")
	}
}
