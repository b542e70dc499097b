package shards_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// twins are a sharded cluster and a single node that get the same statements.
type twins struct {
	*nodetest.Sharded
	server       *nodetest.Server
	conn, single *pgx.Conn
}

func startTwins(t *testing.T, shards ...string) *twins {
	w := &twins{Sharded: nodetest.StartSharded(t, shards...), server: nodetest.Start(t)}
	w.conn, w.single = w.Connect(t), w.server.Connect(t)
	w.exec(t, createClicks+"; CREATE TABLE users (id int PRIMARY KEY, country text)",
		`INSERT INTO users SELECT i, (ARRAY['de', 'fr', NULL])[i % 3 + 1] FROM generate_series(20, 60) i; `+moreClicks(1, 1000))
	return w
}

const createClicks = "CREATE TABLE clicks (user_id int, id int, url text, cents numeric(9,2), at timestamptz) WITH (append_only, partitions = 12, shard_key = 'user_id')"

func moreClicks(from, to int) string {
	return fmt.Sprintf(`INSERT INTO clicks SELECT i %% 50, i, nullif('/' || i %% 7, '/3'), nullif(i %% 11, 0) * 1.25, timestamptz '2026-01-01Z' + i * interval '7 min'
		FROM generate_series(%d, %d) i`, from, to)
}

func (w *twins) exec(t *testing.T, statements ...string) {
	t.Helper()
	nodetest.Exec(t, w.conn, statements...)
	nodetest.Exec(t, w.single, statements...)
}

// same compares the cluster's answers with the single node's.
func (w *twins) same(t *testing.T, queries ...string) {
	t.Helper()
	for _, q := range queries {
		nodetest.Expect(t, w.conn, q, nodetest.Text(t, w.single, q))
	}
}

var workerLine = regexp.MustCompile(`Execution of part \d+ in shard (\S+) by (.+) \(.+\): (\d+) rows read, (\d+) rows sent`)

// fanout is what EXPLAIN ANALYZE says of a query's workers.
type fanout struct {
	shards, nodes []string
	read, sent    int
}

func fanoutOf(t *testing.T, c *pgx.Conn, query string) (f fanout) {
	t.Helper()
	for _, m := range workerLine.FindAllStringSubmatch(nodetest.Text(t, c, "EXPLAIN ANALYZE "+query), -1) {
		read, _ := strconv.Atoi(m[3])
		sent, _ := strconv.Atoi(m[4])
		f.shards, f.nodes, f.read, f.sent = append(f.shards, m[1]), append(f.nodes, m[2]), f.read+read, f.sent+sent
	}
	return f
}

// pushed is same for queries whose workers send at most so many rows.
func (w *twins) pushed(t *testing.T, most int, queries ...string) {
	t.Helper()
	w.same(t, queries...)
	for _, q := range queries {
		if f := fanoutOf(t, w.conn, q); f.sent > most || f.shards == nil {
			t.Errorf("%s: the workers %v have sent %d rows, want at most %d", q, f.shards, f.sent, most)
		}
	}
}

// latest connects to a member, in a session that sees all acknowledged writes.
func latest(t *testing.T, m *nodetest.Member) *pgx.Conn {
	c := m.Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = latest")
	return c
}

func TestFanoutDispatch(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/2", "2/2")

	t.Run("a key asks one shard, and any node coordinates", func(t *testing.T) {
		expectShards(t, w.Sharded, "clicks", 1000)
		for _, m := range w.Nodes {
			c, asked := latest(t, m), map[string]bool{}
			if f := fanoutOf(t, c, "SELECT count(*) FROM clicks"); !slices.Equal(f.shards, []string{"1/2", "2/2"}) || f.read != 1000 || f.sent != 2 {
				t.Errorf("count(*): %+v", f)
			}
			for user := range 8 {
				q := fmt.Sprintf("SELECT id FROM clicks WHERE user_id = %d::bigint AND id > 0", user)
				f := fanoutOf(t, c, q)
				if asked[strings.Join(f.shards, " ")] = true; len(f.shards) != 1 || f.sent != 20 {
					t.Errorf("%s: %+v", q, f)
				}
				var n int
				if err := c.QueryRow(t.Context(), "SELECT count(*) FROM clicks WHERE user_id = ANY ($1)", []int{user, user + 1}).Scan(&n); err != nil || n != 40 {
					t.Errorf("users %d and the next have %d clicks: %v", user, n, err)
				}
			}
			if len(asked) != 2 {
				t.Errorf("the keys are in the shards %v", asked)
			}
		}
		w.same(t, "SELECT count(*), sum(cents) FROM clicks WHERE user_id = 1 AND user_id = 2", "SELECT count(*) FROM clicks WHERE user_id IN (1, NULL, 2) OR id = 7",
			"SELECT count(*) FROM clicks WHERE user_id NOT IN (1, 2)", "SELECT count(*) FROM clicks WHERE user_id = 3.0", "SELECT count(*) FROM clicks WHERE user_id::text = '3'")
	})

	t.Run("every way to read", func(t *testing.T) { everyWayToRead(t, w) })

	t.Run("privileges and policies", func(t *testing.T) {
		w.exec(t, `CREATE ROLE analyst; CREATE TABLE notes (tenant text, n int) WITH (append_only, partitions = 4, shard_key = 'tenant');
			GRANT SELECT ON notes TO analyst; ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
			CREATE POLICY own ON notes USING (tenant = current_setting('app.tenant') OR tenant = current_user)`,
			"INSERT INTO notes SELECT (ARRAY['a', 'b', 'c', 'd', 'analyst'])[i % 5 + 1], i FROM generate_series(0, 49) i",
			"CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM clicks; GRANT SELECT ON total TO analyst", "SET ROLE analyst; SET app.tenant = 'c'")
		defer w.exec(t, "RESET ROLE")
		const secured = "SELECT tenant, count(*), sum(100 / n) FROM notes WHERE 1 / n >= 0 GROUP BY 1 ORDER BY 1"
		w.same(t, secured)
		// Row security hides the workers' counts, so the plan must show that the shards aggregate.
		plan := nodetest.Text(t, w.conn, "EXPLAIN ANALYZE "+secured)
		if _, part, _ := strings.Cut(plan, "Part 1, in every shard:"); !strings.Contains(part, "Aggregate") || strings.Count(part, "Execution of part 1 in shard") != 2 {
			t.Error(plan)
		}
		w.same(t, "TABLE total")
		nodetest.Refused(t, w.conn, "SELECT count(*) FROM clicks", "42501")
	})

	t.Run("what is refused", func(t *testing.T) {
		for _, statements := range []string{"BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM clicks", "BEGIN; SET LOCAL miracledb.as_of = 'now'; TABLE clicks",
			"BEGIN; UPDATE users SET country = 'x' RETURNING (SELECT count(*) FROM clicks)", "BEGIN; ALTER TABLE clicks ADD CHECK (id > 0)"} {
			nodetest.Refused(t, w.conn, statements, "0A000")
			nodetest.Exec(t, w.conn, "ROLLBACK")
		}
	})

	t.Run("a cancel reaches the workers", func(t *testing.T) {
		endless := "SELECT count(*) FROM clicks, generate_series(id, 2000000000) i WHERE md5(i::text) = url"
		nodetest.Refused(t, w.conn, "SET LOCAL statement_timeout = '300ms'; "+endless, "57014")
		for _, m := range w.Nodes { // a node stops only when its handlers have returned
			m.Stop(t)
		}
	})
}

func everyWayToRead(t *testing.T, w *twins) {
	w.exec(t, "CREATE VIEW paid AS SELECT * FROM clicks WHERE cents > 5; CREATE TABLE copied AS SELECT id, url FROM clicks",
		"INSERT INTO copied SELECT -id, url FROM paid", "UPDATE users SET country = url FROM clicks WHERE clicks.id = users.id",
		"DELETE FROM copied WHERE id IN (SELECT id FROM clicks WHERE url = '/1')",
		"MERGE INTO users USING (SELECT user_id, max(url) AS url FROM clicks GROUP BY 1) c ON id = user_id WHEN NOT MATCHED THEN INSERT VALUES (user_id, url)")
	w.same(t, "SELECT count(*), sum(id) FROM copied", "SELECT * FROM users ORDER BY id", "SELECT count(*) FROM paid",
		"SELECT count(*), sum(n) FROM clicks MATCH_RECOGNIZE (PARTITION BY url ORDER BY id MEASURES count(*) AS n PATTERN (A B*) DEFINE B AS user_id > A.user_id)",
		"WITH c AS MATERIALIZED (SELECT id FROM clicks) SELECT count(*) FROM c a JOIN c b USING (id)",
		"WITH RECURSIVE r(n) AS (SELECT 1 UNION SELECT id + user_id FROM r JOIN clicks ON id = n) SELECT count(*), max(n) FROM r",
		"WITH n AS (INSERT INTO copied SELECT id, url FROM clicks RETURNING id) SELECT count(*), (SELECT count(*) FROM clicks) FROM n",
		"SELECT id, (SELECT count(*) FROM clicks WHERE clicks.id > users.id * 10) FROM users ORDER BY id",
		"SELECT u.id FROM users u JOIN clicks c ON c.id = u.id ORDER BY 1 FOR UPDATE OF u",
		"BEGIN; DECLARE c CURSOR FOR SELECT id FROM clicks ORDER BY id DESC; FETCH 3 FROM c; MOVE 900 IN c; FETCH ALL FROM c; COMMIT",
		"BEGIN; "+moreClicks(2001, 2100)+"; UPDATE users SET country = 'own'; SELECT count(*), sum(id) FROM clicks; SELECT count(*) FROM clicks WHERE user_id = 5;"+
			"SELECT country, count(*) FROM clicks JOIN users ON users.id = user_id GROUP BY 1; ROLLBACK; SELECT count(*) FROM clicks",
		"BEGIN; CREATE TABLE fresh (k int) WITH (append_only, partitions = 2, shard_key = 'k'); INSERT INTO fresh SELECT generate_series(1, 9); SELECT sum(k) FROM fresh; ROLLBACK",
		"SET TIME ZONE 5.5; SELECT at::date, max(at::text) FROM clicks GROUP BY 1 ORDER BY 1; RESET TIME ZONE")
	var out strings.Builder
	if _, err := w.conn.PgConn().CopyTo(t.Context(), &out, "COPY clicks (id) TO STDOUT"); err != nil || strings.Count(out.String(), "\n") != 1000 {
		t.Errorf("COPY TO has written %d rows: %v", strings.Count(out.String(), "\n"), err)
	}
	if status, answer := askNode(t, w.Writer(t), "POST", "/v1/query", `{"sql": "SELECT sum(id) FROM clicks"}`); status != 200 || !strings.Contains(answer, "500500") {
		t.Errorf("over HTTP: %d %s", status, answer)
	}
	for i := range 12 {
		w.Kafka.Produce("clicks", fmt.Sprint(i), "not JSON")
	}
	nodetest.Eventually(t, w.conn, "SELECT count(*) FROM clicks__rejected", "12")
}

func TestResultMerge(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/3", "2/3", "3/3")
	w.exec(t, `CREATE TABLE lone (k text, n int) WITH (append_only, partitions = 3, shard_key = 'k');
		CREATE TABLE nothing (k uuid, n int) WITH (append_only, partitions = 3, shard_key = 'k')`, "INSERT INTO lone VALUES ('a', 1), ('a', NULL), ('a', 4)")

	for _, route := range []string{"row", "analytic"} {
		t.Run(route, func(t *testing.T) {
			nodetest.Exec(t, w.conn, "SET miracledb.route = "+route)
			defer nodetest.Exec(t, w.conn, "RESET miracledb.route")
			w.same(t, "SELECT id, url FROM clicks ORDER BY url, id", "SELECT id FROM clicks ORDER BY cents DESC, url NULLS FIRST, -id",
				"SELECT i FROM clicks, generate_series(id * 40, id * 40 + 39) i ORDER BY 1 DESC", "SELECT url FROM clicks ORDER BY url FETCH FIRST 3 ROWS WITH TIES",
				"SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY id), string_agg(url, '' ORDER BY id), round(stddev(cents), 9) FROM clicks",
				"SELECT count(*), count(n), sum(n), avg(n), max(k::text), count(DISTINCT n) FROM nothing", "SELECT n, count(*) FROM nothing GROUP BY ROLLUP (n)",
				"SELECT count(DISTINCT url), count(DISTINCT user_id) FROM clicks", "SELECT url, count(DISTINCT user_id) FROM clicks GROUP BY ROLLUP (url) ORDER BY 1, 2",
				"SELECT avg(n), min(n), count(*) FROM lone", "SELECT id FROM clicks LIMIT 0", "SELECT id FROM clicks ORDER BY id LIMIT NULL OFFSET 995")
			w.pushed(t, 27, "SELECT id, cents FROM clicks ORDER BY cents DESC NULLS LAST, id LIMIT 5 OFFSET 4", "SELECT count(*) FROM (SELECT FROM clicks LIMIT 9) c",
				"SELECT url, count(cents), avg(cents), avg(id), sum(id) FILTER (WHERE id > 500), min(at), last(id, at), count(DISTINCT user_id) FROM clicks GROUP BY 1 ORDER BY 1",
				"SELECT DISTINCT url FROM clicks ORDER BY 1", "SELECT DISTINCT ON (url) url, id FROM clicks ORDER BY url, id DESC", "SELECT count(DISTINCT url), count(*) FROM clicks",
				"SELECT url, grouping(url), sum(cents) FROM clicks GROUP BY ROLLUP (url) ORDER BY 1, 2", "SELECT approx_count_distinct(id), approx_percentile(id, 0.5) FROM clicks",
				"SELECT user_id, array_agg(id ORDER BY id) FROM clicks GROUP BY 1 HAVING sum(cents) > 130 ORDER BY 1 LIMIT 4",
				"SELECT max(r) FROM (SELECT rank() OVER (PARTITION BY user_id ORDER BY cents) AS r FROM clicks) c")
			w.pushed(t, 3, "SELECT min("+collatedWord+"), max("+collatedWord+"), count(*) FROM clicks")
			w.same(t, "SELECT url, "+collatedExtremes+" FROM clicks GROUP BY ROLLUP (url) ORDER BY 1, 2, 3")
			nodetest.Refused(t, w.conn, "SELECT sum(1 / (id - 700)) FROM clicks", "22012")
		})
	}

	t.Run("a snapshot is of one position in every shard", func(t *testing.T) {
		reader := latest(t, w.Nodes[1])
		nodetest.Exec(t, reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM users")
		w.exec(t, moreClicks(1001, 1100))
		nodetest.Expect(t, reader, "SELECT count(*) FROM clicks; COMMIT; SELECT count(*) FROM clicks", "1000\n1100")
	})

	t.Run("live views", func(t *testing.T) { liveViewsOverShards(t, w) })

	t.Run("tiers and final windows", func(t *testing.T) {
		w.exec(t, `CREATE TABLE readings (device int, at timestamptz, v int)
			WITH (append_only, partitions = 3, shard_key = 'device', event_time = 'at', watermark = '1 second', idle_timeout = '200 milliseconds')`)
		const windows = "window_start, count(*) FROM tumble(readings, at, '1 hour') GROUP BY window_start, window_end"
		w.exec(t, "CREATE MATERIALIZED VIEW closed WITH (emit = 'on_window_close') AS SELECT device, "+windows+", device;"+
			"CREATE MATERIALIZED VIEW hourly WITH (retention = '100 years') AS SELECT time_bucket('1 hour', at) AS hour, downsample(v, '1 hour', 'mean') AS v FROM readings GROUP BY 1",
			"INSERT INTO readings SELECT i % 9, timestamptz '2020-01-01Z' + i * interval '1 min' * (1 + i / 300), i FROM generate_series(0, 599) i",
			"INSERT INTO readings SELECT i, '2020-01-03Z', 0 FROM generate_series(0, 8) i")
		w.same(t, "SELECT * FROM hourly ORDER BY 1", "SELECT time_bucket('1 day', hour), downsample(v, '1 day', 'mean') FROM hourly GROUP BY 1 ORDER BY 1")
		nodetest.Eventually(t, w.conn, "SELECT sum(count) FROM closed WHERE window_start < '2020-01-03Z'", "600")
		nodetest.Exec(t, w.conn, "ALTER MATERIALIZED VIEW hourly SET (retention = '1 day')")
		nodetest.Eventually(t, w.conn, "SELECT count(*) FROM hourly", "0")
	})
}

// collatedExtremes differ from those in the order of bytes. Some of their inputs are NULL, and the last has none.
const (
	collatedWord     = `((ARRAY['Zoo', 'äpfel', 'Bär', 'öl'])[clicks.id % 7] || clicks.id) COLLATE "de-x-icu"`
	collatedExtremes = "min(" + collatedWord + ") AS a, max(" + collatedWord + ") AS b, max(ARRAY[" + collatedWord + "]) FILTER (WHERE clicks.id % 7 IN (1, 4)) AS c, " +
		"min(" + collatedWord + ") FILTER (WHERE clicks.id % 7 = 0) AS d"
)

func liveViewsOverShards(t *testing.T, w *twins) {
	views := []string{"SELECT user_id, count(DISTINCT url) AS n FROM clicks GROUP BY 1", "SELECT id, country FROM clicks JOIN users USING (id)",
		"SELECT url, avg(cents), 1000 / count(*) AS share, max(at) FROM clicks GROUP BY 1 HAVING count(*) > 157",
		"SELECT country, count(*) FROM clicks JOIN users ON users.id = user_id GROUP BY 1", "SELECT count(*), sum(cents) FROM clicks",
		"SELECT user_id, sum(cents) FROM clicks GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 3", "SELECT time_bucket('1 day', at) AS day, count(*) FROM clicks GROUP BY 1",
		"SELECT window_start, count(*) FROM hop(clicks, at, '1 day', '2 days') GROUP BY 1", "SELECT n, count(*) FROM v0 GROUP BY 1",
		"SELECT country, " + collatedExtremes + " FROM clicks JOIN users ON users.id = user_id GROUP BY 1", "SELECT " + collatedExtremes + " FROM clicks WHERE user_id = 3",
		"SELECT * FROM clicks MATCH_RECOGNIZE (PARTITION BY user_id ORDER BY id MEASURES A.id AS a, count(*) AS n PATTERN (A B+) DEFINE B AS url > PREV(url))",
		"SELECT window_end, count(*) FROM cumulate(clicks, at, '1 day', '2 days') GROUP BY 1",
		"SELECT users.id, url FROM users LEFT JOIN clicks ON user_id = users.id", "SELECT id, rank() OVER (ORDER BY cents) FROM clicks"}
	for i, q := range views {
		if _, err := w.conn.Exec(t.Context(), fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, q)); err != nil {
			t.Errorf("%s: %v", q, err)
		}
	}
	nodetest.Exec(t, w.single, "CREATE VIEW v0 AS "+views[0])
	w.exec(t, moreClicks(1101, 1130)+"; UPDATE users SET country = 'it' WHERE id % 4 = 0; DELETE FROM users WHERE id = 21")
	for _, m := range w.Nodes {
		c := latest(t, m)
		for i, q := range views {
			nodetest.Expect(t, c, fmt.Sprintf("SELECT * FROM v%d ORDER BY 1, 2", i), nodetest.Text(t, w.single, "SELECT * FROM ("+q+") v ORDER BY 1, 2"))
		}
	}
	if f := fanoutOf(t, w.conn, "SELECT n FROM v0 WHERE user_id = 7"); len(f.shards) != 1 || f.read != 1 {
		t.Errorf("a view by its shard key: %+v", f)
	}
	nodetest.Exec(t, w.conn, "CREATE UNIQUE INDEX ON v2 (url)")
	nodetest.Until(t, "a merged view to be read without the shards", func() bool { return fanoutOf(t, w.conn, "SELECT count FROM v3 WHERE country = 'it'").shards == nil })
	for _, q := range []string{"SELECT url, percentile_cont(0.5) WITHIN GROUP (ORDER BY id) FROM clicks GROUP BY 1", "SELECT a.id FROM clicks a JOIN clicks b USING (id)",
		"SELECT * FROM clicks MATCH_RECOGNIZE (PARTITION BY url ORDER BY id MEASURES count(*) AS n PATTERN (A+))"} {
		_, err := w.conn.Exec(t.Context(), "CREATE MATERIALIZED VIEW refused AS "+q)
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "0A000" || !strings.Contains(e.Hint, "CREATE PUBLICATION") {
			t.Errorf("%s: %v", q, err)
		}
	}
	for _, index := range []string{"v0 (user_id)", "v0 (n)"} {
		_, err := w.conn.Exec(t.Context(), "CREATE UNIQUE INDEX ON "+index)
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "0A000" || !strings.HasPrefix(e.Message, "a unique index is not supported for sharded relation") {
			t.Errorf("a unique index on %s: %v", index, err)
		}
	}
	nodetest.Exec(t, w.conn, "CREATE OR REPLACE MATERIALIZED VIEW v4 AS SELECT count(*), sum(cents), min(id) FROM clicks WHERE id > 5")
	nodetest.Expect(t, w.conn, "SELECT count, min FROM v4", "1125|6")
}

func TestCrossShardJoin(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/2", "2/2")
	w.exec(t, `CREATE TABLE orders (user_id bigint, id int) WITH (append_only, partitions = 12, shard_key = 'user_id');
		CREATE TABLE refunds (user_id int, id int) WITH (append_only, partitions = 5, shard_key = 'user_id')`,
		"INSERT INTO orders SELECT 30 + i % 40, nullif(i * 9, 90) FROM generate_series(1, 120) i; INSERT INTO refunds TABLE orders")
	joined := func(from string) string { return "SELECT count(*), count(l.id), sum(r.id) FROM " + from }
	exists := func(outer, test, inner string) string {
		return "SELECT count(*), sum(l.id) FROM " + outer + " l WHERE " + test + " (SELECT FROM " + inner + ")"
	}
	for _, kind := range []string{"", "LEFT", "RIGHT", "FULL"} {
		w.pushed(t, 2, joined("clicks l "+kind+" JOIN orders r ON l.user_id = r.user_id AND l.id > r.id"))
		w.same(t, joined("clicks l "+kind+" JOIN orders r USING (id)"), joined("clicks l "+kind+" JOIN refunds r USING (user_id)"),
			joined("clicks l "+kind+" JOIN orders r ON l.user_id = r.id"), joined("clicks l "+kind+" JOIN users r ON r.id = l.user_id"),
			joined("users l "+kind+" JOIN clicks r ON l.id = r.user_id"), joined("clicks l "+kind+" JOIN orders r USING (user_id) WHERE user_id = 55"),
			"SELECT l.user_id, r.user_id, count(*) FROM clicks l "+kind+" JOIN orders r USING (user_id) GROUP BY 1, 2 ORDER BY 1, 2",
			"SELECT r.user_id, count(*) FROM clicks l "+kind+" JOIN orders r USING (user_id) GROUP BY 1 ORDER BY 1")
	}
	for _, test := range []string{"EXISTS", "NOT EXISTS"} {
		w.pushed(t, 2, exists("clicks", test, "orders r WHERE r.user_id = l.user_id AND r.id > l.id"), exists("clicks", test, "users r WHERE r.id = l.user_id"))
		w.same(t, exists("users", test, "clicks r WHERE r.user_id = l.id"), exists("clicks", test, "orders r WHERE r.id = l.id"))
	}
	w.pushed(t, 2, joined("clicks l LEFT JOIN users r ON r.id = l.user_id"), joined("users l JOIN clicks r ON r.id < l.id"),
		joined("clicks l, LATERAL (SELECT id FROM orders r WHERE r.user_id = l.user_id AND r.id <= l.id ORDER BY id DESC LIMIT 1) r"))
	w.same(t, "SELECT count(*) FROM clicks WHERE id NOT IN (SELECT id FROM orders)", "SELECT count(*) FROM clicks WHERE id NOT IN (SELECT id FROM orders WHERE id > 0)",
		joined("users l, LATERAL (SELECT id FROM clicks r WHERE r.user_id = l.id ORDER BY at DESC LIMIT 1) r"),
		"SELECT user_id FROM clicks EXCEPT SELECT user_id FROM refunds ORDER BY 1", "SELECT user_id FROM clicks INTERSECT SELECT user_id FROM orders ORDER BY 1",
		"SELECT count(*) FROM (SELECT id FROM clicks UNION ALL SELECT id FROM users) u")

	t.Run("after partitions were added, a key may be in any shard", func(t *testing.T) {
		nodetest.Exec(t, w.conn, "CREATE MATERIALIZED VIEW by_key AS SELECT user_id, count(*) FROM orders GROUP BY 1; CREATE MATERIALIZED VIEW n AS SELECT count(*) FROM orders",
			"CREATE MATERIALIZED VIEW buyers AS SELECT count(*) FROM by_key; CREATE MATERIALIZED VIEW regulars AS SELECT user_id FROM by_key WHERE count > 1")
		k := w.Kafka.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if _, err := kadm.NewClient(k).CreatePartitions(t.Context(), 1, "orders"); err != nil {
			t.Fatal(err)
		}
		nodetest.Until(t, "a key to ask both shards", func() bool { return len(fanoutOf(t, w.conn, "SELECT id FROM orders WHERE user_id = 1").shards) == 2 })
		for partition := range int32(2) {
			if err := k.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: partition, Value: []byte(`{"user_id": 1, "id": 0}`)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		nodetest.Eventually(t, w.conn, "TABLE n", "122")
		nodetest.Expect(t, w.conn, "SELECT user_id, count(*) FROM orders JOIN clicks USING (user_id) WHERE user_id = 1 GROUP BY 1", "1|40")
		for _, view := range []string{"by_key", "buyers", "regulars"} {
			nodetest.Refused(t, w.conn, "TABLE "+view, "55000")
		}
	})
}

// manyRows is more than the buffers between a worker and a client hold.
const manyRows = "SELECT id, repeat(md5(i::text), 30) FROM clicks, generate_series(id, id + 199) i"

// expectState reads a running query to its end, which must be an error.
func expectState(t *testing.T, rows pgx.Rows, state string) {
	t.Helper()
	for rows.Next() {
	}
	if e, ok := errors.AsType[*pgconn.PgError](rows.Err()); !ok || e.Code != state {
		t.Errorf("the query has ended with %v, want SQLSTATE %s", rows.Err(), state)
	}
}

func TestNodeFailureFallback(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartSharded(t, "1/2") // it stays the writer
	first, second := cluster.Add(t, "2/2"), cluster.Add(t, "2/2")
	cluster.Await(t)
	c, watcher := cluster.Connect(t), cluster.Connect(t)
	nodetest.Exec(t, c, createClicks, moreClicks(1, 999))
	const count = "SELECT count(*), sum(id) FROM clicks"

	t.Run("a frozen replica, and a kill before the first row", func(t *testing.T) {
		nodetest.Expect(t, c, count, "999|499500")
		second.Signal(syscall.SIGSTOP)
		defer second.Signal(syscall.SIGCONT)
		for range 5 {
			nodetest.Expect(t, c, count, "999|499500")
		}
		nodetest.Exec(t, c, moreClicks(1000, 1000)) // only the first replica has the next position
		// The coordinator reads one row and then sleeps, while the worker has most rows still to send.
		slow := "SELECT count(*) FROM (" + manyRows + ") c (id, filler) WHERE CASE WHEN random() < length(filler) THEN (SELECT pg_sleep(2) IS NOT NULL) END"
		answer := make(chan string, 1)
		go func() {
			text, err := nodetest.TextErr(t.Context(), c, slow)
			answer <- fmt.Sprint(text, " ", err)
		}()
		nodetest.Until(t, "the query to run for a second", func() bool {
			return len(answer) > 0 || nodetest.Text(t, watcher, "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND clock_timestamp() - query_start > '1 s'") != "0"
		})
		second.Signal(syscall.SIGCONT)
		first.Kill()
		if got := <-answer; got != "200000 <nil>" {
			t.Errorf("the query gives %s", got)
		}
	})

	t.Run("a dead replica", func(t *testing.T) {
		for range 5 {
			nodetest.Expect(t, c, count, "1000|500500")
		}
	})

	t.Run("after rows, and without a replica", func(t *testing.T) {
		rows, err := c.Query(t.Context(), manyRows)
		if err != nil || !rows.Next() {
			t.Fatal(err, rows.Err())
		}
		second.Kill()
		expectState(t, rows, "40001")
		_, err = nodetest.TextErr(t.Context(), c, count)
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "57P03" || !strings.Contains(e.Message, "shard 2/2") {
			t.Errorf("without shard 2/2: %v", err)
		}
		answered := 0
		for user := range 10 {
			if got, err := nodetest.TextErr(t.Context(), c, fmt.Sprint("SELECT count(*) FROM clicks WHERE user_id = ", user)); got == "20" {
				answered++
			} else if err == nil {
				t.Errorf("user %d has %s clicks", user, got)
			}
		}
		if answered == 0 || answered == 10 {
			t.Errorf("%d of 10 keys are answered by the remaining shard", answered)
		}
	})
}

func TestNodeKillRecovery(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/2", "2/2")
	nodetest.Exec(t, w.conn, "CREATE MATERIALIZED VIEW by_url AS SELECT url, count(*) FROM clicks GROUP BY 1")
	const totals = "SELECT count(*), sum(id), (SELECT sum(count) FROM by_url) FROM clicks"
	writer := w.Writer(t)

	// The consumer group admits the new process only after the session of the killed one has timed out.
	t.Run("a restarted worker reads all shards as soon as it is ready", func(t *testing.T) {
		worker := w.Nodes[1-slices.Index(w.Nodes, writer)]
		worker.Restart(t)
		worker.Await(t)
		nodetest.Expect(t, latest(t, worker), totals, "1000|500500|1000")
		w.Await(t)
	})

	t.Run("a killed worker returns with what it has missed", func(t *testing.T) {
		worker := w.Nodes[1-slices.Index(w.Nodes, writer)]
		worker.Kill()
		nodetest.Exec(t, w.conn, moreClicks(1001, 1200))
		nodetest.Refused(t, w.conn, "TABLE by_url", "57P03")
		worker.Start(t)
		w.Await(t)
		nodetest.Expect(t, w.conn, totals, "1200|720600|1200")
		nodetest.Expect(t, latest(t, worker), totals, "1200|720600|1200")
	})

	t.Run("two shards become four while they serve", func(t *testing.T) {
		old, added := slices.Clone(w.Nodes), 1200
		writeAndRead := func() fanout {
			added += 10
			nodetest.Exec(t, w.conn, moreClicks(added-9, added))
			nodetest.Expect(t, w.conn, totals, fmt.Sprintf("%d|%d|%[1]d", added, added*(added+1)/2))
			return fanoutOf(t, w.conn, "SELECT count(*) FROM clicks")
		}
		for _, shard := range []string{"1/4", "2/4", "3/4", "4/4"} {
			if f := writeAndRead(); len(f.shards) != 2 {
				t.Errorf("before %s has started, the workers are %v", shard, f.shards)
			}
			w.Add(t, shard)
		}
		nodetest.Until(t, "the four shards to answer", func() bool { return len(writeAndRead().shards) == 4 })
		w.Await(t)
		for _, m := range old {
			m.Stop(t)
		}
		w.conn = w.Connect(t)
		if f := writeAndRead(); len(f.shards) != 4 || f.read != added {
			t.Errorf("after the old nodes have stopped: %+v", f)
		}
	})
}
