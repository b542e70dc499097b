package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// insertEach commits the numbers from first to last one by one. Any goroutine may call it.
func insertEach(t *testing.T, c *pgx.Conn, table string, first, last int) {
	for n := first; n <= last; n++ {
		if _, err := c.Exec(t.Context(), fmt.Sprintf("INSERT INTO %s VALUES (%d)", table, n)); err != nil {
			t.Error(err)
		}
	}
}

var _ = onFailover("tiers", func(t *testing.T, f *failover) {
	c := f.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE readings (v int, ts timestamptz DEFAULT now()) WITH (append_only, retention = '1 s')",
		"CREATE MATERIALIZED VIEW daily AS SELECT time_bucket('1 day', ts), sum(v) FROM readings GROUP BY 1", "INSERT INTO readings VALUES (1), (20)")
	nodetest.Eventually(t, c, "SELECT count(*) FROM readings", "0")
	f.failAfter(func() { insertEach(t, c, "readings", 300, 300) })
	c = f.Connect(t)
	nodetest.Exec(t, c, "INSERT INTO readings VALUES (4000)")
	nodetest.Eventually(t, c, "SELECT count(*) FROM readings", "0")
	nodetest.Expect(t, c, "SELECT sum(sum) FROM daily", "4321")
})

// Each change reaches its topic once, and the webhook at least once and in order.
var _ = onFailover("publications", func(t *testing.T, f *failover) {
	var mu sync.Mutex
	var delivered []int
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var change struct{ After struct{ N int } }
		if body, err := io.ReadAll(r.Body); err == nil && json.Unmarshal(body, &change) == nil {
			mu.Lock()
			defer mu.Unlock()
			if !slices.Contains(delivered, change.After.N) {
				delivered = append(delivered, change.After.N)
			}
		}
	}))
	defer endpoint.Close()
	c := f.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE sent (n int PRIMARY KEY)", "CREATE MATERIALIZED VIEW sent_view AS SELECT n FROM sent GROUP BY n",
		"CREATE PUBLICATION of_table FOR TABLE sent WITH (topic = 'sent.table')", "CREATE PUBLICATION of_view FOR TABLE sent_view WITH (topic = 'sent.view')",
		"CREATE PUBLICATION of_hook FOR TABLE sent WITH (webhook = '"+endpoint.URL+"')")
	insertEach(t, c, "sent", 1, 10)
	committedValues(t, f.Brokers(), "sent.view", 10)
	nodetest.Expect(t, f.Others(f.old)[0].Connect(t), fixture.ReadsLatest+"; SELECT DISTINCT state, lag_seconds FROM miracledb_publications", "standby|0")
	f.failAfter(func() { insertEach(t, c, "sent", 11, 30) })
	insertEach(t, f.Connect(t), "sent", 31, 40)
	for _, topic := range []string{"sent.table", "sent.view"} {
		for i, value := range committedValues(t, f.Brokers(), topic, 40) {
			if value != fmt.Sprintf(`{"n":%d}`, i+1) {
				t.Fatalf("record %d of %s is %s", i, topic, value)
			}
		}
	}
	nodetest.Until(t, "the webhook's requests", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(delivered) == 40
	})
	nodetest.Exec(t, f.Connect(t), "DROP PUBLICATION of_hook")
	if !slices.IsSorted(delivered) {
		t.Errorf("the webhook got %v", delivered)
	}
})

// numberFeed is a WebSocket client of a relation that only gains rows with one number.
type numberFeed struct {
	relation, token string
	seen            map[int]int // how often each number came
}

// readUntil subscribes with the last token, and reads until it has n numbers.
func (f *numberFeed) readUntil(t *testing.T, m *nodetest.Member, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	from := "&from=" + f.token
	if f.token == "" {
		from = "&snapshot=true"
	}
	c, _, err := websocket.Dial(ctx, "ws://"+m.HTTP+"/v1/subscribe?relation="+f.relation+from, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.CloseNow() }()
	for len(f.seen) < n {
		var message struct {
			Type, Token string
			After       *struct{ N int }
		}
		_, text, err := c.Read(ctx)
		if err != nil || json.Unmarshal(text, &message) != nil || message.Type == "must_resnapshot" || message.Type == "error" {
			t.Fatalf("%s after %d rows: %s, %v", f.relation, len(f.seen), text, err)
		}
		if message.After != nil {
			f.seen[message.After.N]++
		}
		if message.Token != "" {
			f.token = message.Token
		}
	}
}

// A client leaves the old leader, also in the middle of a transaction, and continues on each other member.
var _ = onFailover("WebSocket", func(t *testing.T, f *failover) {
	c := f.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE fed (n int PRIMARY KEY)", "CREATE TABLE fed_stream (n int) WITH (append_only)", "CREATE MATERIALIZED VIEW fed_view AS SELECT n FROM fed GROUP BY n")
	insert := func(c *pgx.Conn, first, last int) {
		if _, err := c.Exec(t.Context(), fmt.Sprintf("INSERT INTO fed SELECT generate_series(%d, %d); INSERT INTO fed_stream SELECT generate_series(%[1]d, %d)", first, last)); err != nil {
			t.Error(err)
		}
	}
	insert(c, 1, 5)
	var feeds []*numberFeed
	for _, relation := range []string{"fed", "fed_stream", "fed_view"} {
		feeds = append(feeds, &numberFeed{relation: relation, seen: map[int]int{}})
		feeds[len(feeds)-1].readUntil(t, f.old, 5)
	}
	insert(c, 6, 20)
	for _, feed := range feeds {
		feed.readUntil(t, f.old, 10)
	}
	f.failAfter(func() { insert(c, 21, 30) })
	insert(f.Connect(t), 31, 40)
	for _, feed := range feeds {
		for i, m := range f.Others(f.old) {
			m.Await(t)
			feed.readUntil(t, m, 25+15*i)
		}
		if slices.Max(slices.Collect(maps.Values(feed.seen))) != 1 || slices.Max(slices.Collect(maps.Keys(feed.seen))) != 40 {
			t.Errorf("%s: %v", feed.relation, feed.seen)
		}
	}
})

var _ = onFailover("Merkle trees", func(t *testing.T, f *failover) {
	c := f.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE signed (n int) WITH (append_only)", "INSERT INTO signed VALUES (1), (2)")
	key := nodetest.Text(t, c, "SELECT key FROM log_root('signed')")
	f.failAfter(func() { insertEach(t, c, "signed", 3, 3) })
	const query = fixture.ReadsLatest + "; SELECT records, key, root FROM log_root('signed')"
	want := nodetest.Text(t, f.Connect(t), query)
	if !strings.HasPrefix(want, "3|"+key+"|") {
		t.Errorf("the new leader signs %s", want)
	}
	follower := f.Others(f.Leader(t))[0]
	follower.Await(t)
	nodetest.Expect(t, follower.Connect(t), query, want)
})

// A query on any member sees a table before or after a definition that replaces it, and never between.
func TestQueriesBesideRewrites(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	const fill = "CREATE TABLE %s (id int PRIMARY KEY, u int, w int); INSERT INTO %[1]s SELECT n, 1 FROM generate_series(1, 300) n"
	c := cluster.Connect(t)
	nodetest.Exec(t, c, fmt.Sprintf(fill, "t"))
	ctx, stop := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	for i, route := range []string{"auto", "auto", "analytic", "analytic"} {
		m := cluster.Members[i%2]
		reader := m.Connect(t)
		nodetest.Exec(t, reader, fixture.ReadsLatest+"; TABLE t", "RESET miracledb.read", "SET miracledb.route = "+route)
		readers.Go(func() {
			for ctx.Err() == nil {
				for query, want := range map[string]int{"SELECT sum(u) FROM t": 300, "SELECT u FROM t WHERE id = 7": 1, "SELECT count(*) FROM t a JOIN t b USING (id)": 300} {
					if got, err := nodetest.TextErr(t.Context(), reader, query); got != strconv.Itoa(want) {
						t.Errorf("%s on the %s: %q, %v", query, m, got, err)
						return
					}
				}
			}
		})
	}
	for i := range 30 {
		nodetest.Exec(t, c, "ALTER TABLE t ALTER w TYPE "+[]string{"bigint", "numeric"}[i%2], "ALTER TABLE t ALTER w TYPE int",
			fmt.Sprintf(fill, "next")+"; DROP TABLE t; ALTER TABLE next RENAME TO t")
	}
	stop()
	readers.Wait()
}

// The events of append-only views reach their topics once and in order, also where the members interleave several streams differently.
var _ = onFailover("append-only views", func(t *testing.T, f *failover) {
	c := f.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE routed (n int, at timestamptz DEFAULT clock_timestamp()) WITH (append_only)", "CREATE TABLE unused (LIKE routed) WITH (append_only)")
	insertEach(t, c, "routed", 1, 10)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW routed_one AS SELECT n FROM routed", "CREATE MATERIALIZED VIEW routed_all AS TABLE routed UNION ALL TABLE unused",
		"CREATE MATERIALIZED VIEW routed_brief WITH (retention = '1 s') AS SELECT n FROM routed_one",
		"CREATE PUBLICATION of_routed FOR TABLE routed_one, routed_all WITH (topic = 'routed.{table}')")
	f.failAfter(func() { insertEach(t, c, "routed", 11, 30) })
	c = f.Connect(t)
	insertEach(t, c, "routed", 31, 40)
	for _, topic := range []string{"routed.routed_one", "routed.routed_all"} {
		for i, value := range committedValues(t, f.Brokers(), topic, 40) {
			var event struct{ N int }
			if err := json.Unmarshal([]byte(value), &event); err != nil || event.N != i+1 {
				t.Fatalf("record %d of %s is %s", i, topic, value)
			}
		}
	}
	nodetest.Eventually(t, c, "SELECT count(*) FROM routed_brief", "0")
})
