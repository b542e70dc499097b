package shards_test

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// follow subscribes to relations at a member.
func follow(t *testing.T, m *nodetest.Member, relations ...string) map[string]*nodetest.Subscriber {
	all := map[string]*nodetest.Subscriber{}
	for _, name := range relations {
		all[name] = nodetest.Subscribe(t, m.HTTP, name)
	}
	return all
}

// sameFeeds compares relations with the single node's, by queries and by their subscribers.
func (w *twins) sameFeeds(t *testing.T, subscribers map[string]*nodetest.Subscriber) {
	t.Helper()
	for name, s := range subscribers {
		w.same(t, "SELECT r::text FROM "+name+" r ORDER BY 1")
		s.Await(t, w.server.HTTP)
	}
}

func TestSecondStage(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/2", "2/2")
	for _, test := range []struct {
		name string
		run  func(*testing.T, *twins)
	}{{"small results go back to the shards", smallResults}, {"records stay where producers put them", placements}, {"merged views are ordinary", ordinaryViews},
		{"another key", anotherKey}, {"one state of a view", oneState}, {"one watermark", oneWatermark}, {"rows of any shard expire", expiryInShards},
		{"append-only views are published and expire", viewsExpire}, {"the order of a filter", orderOfFilters}, {"kept rows", keptRowsStayInTheirShards},
		{"large groups", largeGroups}, {"a silent partition", silentPartition}, {"warnings", viewWarnings},
		{"whole rows", wholeRows}, {"a row moves to another shard", movingRows}, {"status without a shard", statusWithoutAShard}} {
		t.Run(test.name, func(t *testing.T) { test.run(t, w) })
	}
}

func smallResults(t *testing.T, w *twins) {
	w.pushed(t, 120, "SELECT count(*) FROM clicks WHERE cents > (SELECT avg(cents) FROM clicks)",
		"SELECT u.id, count(*), count(cents), sum(coalesce(cents, 1)) FROM users u LEFT JOIN clicks ON user_id = u.id GROUP BY 1 ORDER BY 1",
		"SELECT count(*) FROM users u WHERE NOT EXISTS (SELECT FROM clicks WHERE user_id = u.id)",
		"SELECT count(*) FROM users WHERE id NOT IN (SELECT cents FROM clicks)",
		"SELECT (SELECT count(*) FROM clicks WHERE user_id = u.id) FROM users u WHERE id = 28",
		"SELECT url, stddev(cents), var_pop(id) FILTER (WHERE id = 7), var_samp(id + 1e9::float8)::numeric(12,3), avg(at - '2026-01-01Z') FROM clicks GROUP BY 1 ORDER BY 1",
		"SELECT stddev(CASE id WHEN 5 THEN 'Infinity' ELSE 1.5::real END), variance(nullif(id, id)) FROM clicks",
		"SELECT id FROM (SELECT id, rank() OVER (PARTITION BY url ORDER BY id / 10) FROM clicks) r WHERE rank = 2 ORDER BY 1",
		"SELECT count(*) FROM clicks WHERE url IN (SELECT url FROM clicks GROUP BY 1 ORDER BY sum(id) DESC LIMIT 2)",
		"SELECT count(*) FROM clicks WHERE url IN (SELECT url FROM clicks WHERE id < 0 LIMIT 2)",
		"WITH c AS (SELECT * FROM clicks WHERE id > 5) SELECT (SELECT sum(cents) FROM c), count(*) FROM c",
		"SELECT u.id, c.id FROM users u, LATERAL (SELECT id FROM clicks WHERE user_id = u.id ORDER BY at DESC LIMIT 1) c ORDER BY 1",
		"SELECT count(*) FROM clicks JOIN (SELECT id FROM users ORDER BY id LIMIT 3) u ON user_id = u.id")
	w.same(t, "SELECT count(*) FROM clicks WHERE CASE WHEN id < 0 THEN id > (SELECT sum(1 / (id - 5)) FROM clicks) ELSE true END",
		"BEGIN; DELETE FROM users WHERE id > 30; SELECT count(*) FROM clicks WHERE user_id > (SELECT max(id) FROM users); "+moreClicks(2000, 2100)+
			"; SELECT count(*) FROM clicks WHERE id > (SELECT avg(id) FROM clicks); ROLLBACK")
}

func placements(t *testing.T, w *twins) {
	nodetest.Exec(t, w.conn, "CREATE TABLE loose (user_id int) WITH (append_only, partitions = 4, shard_key = '_partition')",
		"CREATE TABLE taps (user_id int CHECK (user_id <> 7)) WITH (append_only, partitions = 12, shard_key = 'user_id', partitioner = 'fnv1a')")
	k := w.Kafka.Client()
	produceUsers(t, k, "loose", 0, 40)
	produceUsers(t, k, "taps", 0, 40) // by murmur2
	nodetest.Eventually(t, w.conn, "SELECT (SELECT count(*) FROM loose), count(*) + (SELECT count(*) FROM taps__rejected), count(*) < 20 FROM taps", "40|40|t")
	nodetest.Exec(t, w.conn, "INSERT INTO loose SELECT NULL FROM generate_series(1, 8)", "CALL retry_rejected('taps')")
	nodetest.Expect(t, w.conn, "CALL retry_rejected('taps')", "0|0|1")
	nodetest.Expect(t, w.conn, "SELECT _partition, count(*) FROM loose WHERE user_id IS NULL AND _partition IN (-1, 1, 2) GROUP BY 1 ORDER BY 1", "1|2\n2|2")
	nodetest.Expect(t, w.conn, "SELECT count(*), count(DISTINCT user_id) FROM taps JOIN clicks USING (user_id)", "780|39")
	nodetest.Exec(t, w.conn, "ALTER TABLE loose SET (retention = '1 day')", "ALTER TABLE loose ADD url text", "INSERT INTO loose VALUES (100, 'a'), (101, 'b')")
	produceUsers(t, k, "loose", 102, 104)
	nodetest.Eventually(t, w.conn, "SELECT count(url), count(_partition) FROM loose WHERE user_id >= 100", "4|4")
	for user := range 6 {
		if f := fanoutOf(t, w.conn, fmt.Sprint("SELECT * FROM taps WHERE user_id = ", user)); len(f.shards) != 1 || f.sent != 1 {
			t.Errorf("user %d: %+v", user, f)
		}
	}
}

func ordinaryViews(t *testing.T, w *twins) {
	w.exec(t, `CREATE MATERIALIZED VIEW urls AS SELECT url, count(*) AS n FROM clicks GROUP BY 1;
		CREATE MATERIALIZED VIEW busiest AS SELECT max(n), 1000 / count(*) AS share FROM urls;
		CREATE MATERIALIZED VIEW mean AS SELECT avg(id), 5000 / count(*) AS share FROM clicks;
		CREATE MATERIALIZED VIEW above AS SELECT count(*) FROM clicks, mean WHERE id > avg;
		CREATE MATERIALIZED VIEW per_user AS SELECT user_id, count(*) FROM clicks GROUP BY 1;
		CREATE MATERIALIZED VIEW countries AS SELECT country FROM clicks JOIN users ON user_id = users.id WHERE clicks.id < 100`)
	feeds := follow(t, w.Nodes[1], "urls", "busiest", "above", "per_user", "countries", "clicks")
	nodetest.Exec(t, w.conn, "CREATE PUBLICATION out FOR TABLE urls, per_user WITH (topic = 'out.{table}')")
	nodetest.Until(t, "the published rows", func() bool { return len(w.Kafka.Read("out.urls")) == 7 && len(w.Kafka.Read("out.per_user")) == 50 })
	w.sameFeeds(t, feeds)
	w.exec(t, moreClicks(1001, 1001), "UPDATE users SET country = 'it' WHERE id < 30")
	w.sameFeeds(t, feeds)
	w.exec(t, "CREATE OR REPLACE MATERIALIZED VIEW urls AS SELECT url, count(*) AS n FROM clicks WHERE id > 1 GROUP BY 1")
	w.sameFeeds(t, feeds)
	nodetest.Until(t, "one record for each change", func() bool { return len(w.Kafka.Read("out.urls")) == 9 && len(w.Kafka.Read("out.per_user")) == 51 })
	w.same(t, "SELECT name, state FROM miracledb_views ORDER BY 1", "SELECT relname FROM pg_class WHERE relkind = 'm' OR relname ~ 'partials' ORDER BY 1", "SELECT verify_view('urls')")
	nodetest.Refused(t, w.conn, "TABLE pg_catalog.miracledb_partials", "42P01")
	nodetest.Refused(t, w.conn, "CREATE TABLE leak (part bigint) WITH (append_only, topic = '__partials')", "42939")
	nodetest.Refused(t, w.conn, "CREATE TABLE leak (part bigint) WITH (append_only, topic = '__partials."+w.Name+"')", "42939")
}

// The parts of these views have all columns of a table, so they change with it.
func wholeRows(t *testing.T, w *twins) {
	w.exec(t, `CREATE TABLE regions (id int PRIMARY KEY, name text); INSERT INTO regions VALUES (1, 'north'), (2, 'south');
		CREATE TABLE visits (k int, region int) WITH (append_only, partitions = 2, shard_key = 'k');
		CREATE VIEW described AS SELECT to_jsonb(r.*) AS j, n FROM regions r JOIN (SELECT region, count(*) AS n FROM visits GROUP BY 1) v ON region = id;
		CREATE MATERIALIZED VIEW through_view AS TABLE described;
		CREATE MATERIALIZED VIEW listed AS SELECT region, jsonb_agg(r.* ORDER BY k) FROM visits JOIN regions r ON region = id GROUP BY 1`)
	for i, change := range []string{"ADD size int DEFAULT 5", "RENAME size TO area", "ADD rank serial"} {
		w.exec(t, "ALTER TABLE regions "+change, fmt.Sprintf("INSERT INTO visits VALUES (%d, 1), (%[1]d, 2)", i))
		w.sameFeeds(t, follow(t, w.Nodes[1], "through_view", "listed"))
	}
	w.exec(t, "DROP TABLE regions, visits CASCADE")
}

// The key of this view is that of the table, and its shard key is another column.
func movingRows(t *testing.T, w *twins) {
	w.exec(t, `CREATE TABLE seats (seat int PRIMARY KEY, user_id int); INSERT INTO seats SELECT i, i FROM generate_series(1, 20) i;
		CREATE MATERIALIZED VIEW seated AS SELECT seat, user_id, n FROM seats JOIN (SELECT user_id, count(*) AS n FROM clicks GROUP BY 1) c USING (user_id)`)
	feeds := follow(t, w.Nodes[0], "seated")
	w.sameFeeds(t, feeds)
	w.exec(t, "UPDATE seats SET user_id = user_id + 1")
	w.sameFeeds(t, feeds)
	w.exec(t, "DROP TABLE seats CASCADE")
}

func anotherKey(t *testing.T, w *twins) {
	const view = "CREATE MATERIALIZED VIEW medians AS SELECT url, percentile_disc(0.5) WITHIN GROUP (ORDER BY id) FROM %s WHERE url IS NOT NULL GROUP BY 1"
	_, err := w.conn.Exec(t.Context(), fmt.Sprintf(view, "clicks"))
	refusal, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || refusal.Code != "0A000" {
		t.Fatal(err)
	}
	_, statements, _ := strings.Cut(refusal.Hint, ": ")
	nodetest.Exec(t, w.conn, statements, fmt.Sprintf(view, "clicks_by_url"))
	nodetest.Exec(t, w.single, fmt.Sprintf(view, "clicks"))
	w.exec(t, moreClicks(1002, 1100))
	nodetest.Eventually(t, w.conn, "TABLE medians ORDER BY 1", nodetest.Text(t, w.single, "TABLE medians ORDER BY 1"))
	nodetest.Eventually(t, w.conn, "SELECT count(*), (SELECT count(*) FROM clicks_by_url__rejected) FROM clicks_by_url", nodetest.Text(t, w.single, "SELECT count(url), 0 FROM clicks"))
}

func oneState(t *testing.T, w *twins) {
	nodetest.Exec(t, w.conn, `CREATE MATERIALIZED VIEW bad_keys AS SELECT user_id, sum(1 / (id - 5000)) FROM clicks GROUP BY 1;
		CREATE MATERIALIZED VIEW bad_total AS SELECT sum(1 / (id - 5000)) FROM clicks`, "CREATE MATERIALIZED VIEW reader AS TABLE bad_total")
	w.exec(t, moreClicks(5000, 5000))
	for _, m := range w.Nodes {
		c := latest(t, m)
		for _, view := range []string{"bad_keys", "bad_total", "reader"} {
			if _, err := nodetest.TextErr(t.Context(), c, "TABLE "+view); err == nil || !strings.Contains(err.Error(), "in row") {
				t.Errorf("%s on the %v: %v", view, m, err)
			}
		}
		nodetest.Expect(t, c, "SELECT name, state, sqlstate FROM miracledb_views JOIN miracledb_view_faults USING (name) ORDER BY 1", "bad_keys|failing|22012\nbad_total|failing|22012")
	}
	nodetest.Exec(t, w.conn, "ALTER MATERIALIZED VIEW bad_total SET (on_fault = 'skip')")
	nodetest.Expect(t, w.conn, "TABLE reader", "0")
}

const createReadings = `CREATE TABLE readings (device int, at timestamptz) WITH (append_only, partitions = 4, shard_key = 'device', event_time = 'at', watermark = '1 second');
	CREATE MATERIALIZED VIEW by_device WITH (emit = 'on_window_close') AS SELECT device, window_start, count(*) FROM tumble(readings, at, '1 minute') GROUP BY 1, 2;
	CREATE MATERIALIZED VIEW hops WITH (emit = 'on_window_close') AS SELECT window_start, count(*) FROM hop(readings, at, '1 minute', '3 minutes') GROUP BY 1`

// readingsAt inserts a reading for each of the first devices.
func readingsAt(minute, devices int) string {
	return fmt.Sprintf("INSERT INTO readings SELECT generate_series(1, %d), '2026-01-01 10:%02d:05Z'", devices, minute)
}

func oneWatermark(t *testing.T, w *twins) {
	w.exec(t, createReadings, createChains)
	feeds := follow(t, w.Nodes[0], chains...)
	for _, insert := range []string{readingsAt(0, 8), readingsAt(1, 1), readingsAt(0, 8), readingsAt(9, 1)} { // the third is late
		w.exec(t, insert)
		w.sameFeeds(t, feeds)
	}
	nodetest.Expect(t, w.conn, "SELECT count(*), sum(count) FROM by_device", "9|9")
	w.same(t, "SELECT name, late_rows FROM miracledb_views WHERE late_rows > 0 ORDER BY 1")
	nodetest.Refused(t, w.conn, `CREATE TABLE copied (LIKE readings) WITH (append_only, event_time = 'at', watermark = '1 second');
		CREATE PUBLICATION copying FOR TABLE readings WITH (topic = 'copied')`, "0A000")
}

func silentPartition(t *testing.T, w *twins) {
	nodetest.Exec(t, w.conn, "CREATE TABLE halves (at timestamptz) WITH (append_only, partitions = 2, shard_key = '_partition', event_time = 'at', watermark = '1 second')",
		"CREATE MATERIALIZED VIEW held"+final+"SELECT window_start, count(*) FROM tumble(halves, at, '1 minute') GROUP BY 1",
		"CREATE MATERIALIZED VIEW halves_total AS SELECT count(*) AS n FROM halves")
	k := w.Kafka.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i, want := range []string{"partition 1", "partition 0", ""} {
		fixture.Send(t, k, &kgo.Record{Topic: "halves", Partition: int32(i % 2), Value: fmt.Appendf(nil, `{"at": "2026-01-01T10:%d0:00Z"}`, min(i, 1))})
		snapshot := fixture.SubscribeEvents(t, w.Writer(t).HTTP, "snapshot=true&query="+url.QueryEscape("SELECT sum(n)::int AS n FROM halves_total"))
		fixture.WantFirstRow(t, snapshot, fmt.Sprintf(`{"n":%d}`, i+1))
		nodetest.Eventually(t, w.conn, "SELECT substring(watermark_warning FROM 'partition .') FROM miracledb_views WHERE name = 'held'", want)
	}
	nodetest.Exec(t, w.conn, "DROP TABLE halves CASCADE")
}

func expiryInShards(t *testing.T, w *twins) {
	nodetest.Exec(t, w.conn, "CREATE TABLE remote (n int) WITH (append_only, partitions = 2, shard_key = '_partition', retention = '1 second')",
		"CREATE MATERIALIZED VIEW arrived AS SELECT count(*) FROM remote")
	k := w.Kafka.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	fixture.Send(t, k, &kgo.Record{Topic: "remote", Partition: 2 - w.Writer(t).Shard().Index, Value: []byte(`{"n": 1}`)})
	nodetest.Eventually(t, w.conn, "SELECT (TABLE arrived), count(*) FROM remote", "1|0")
}

func TestGrowthMovesState(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/1")
	w.exec(t, createReadings, createChains, `CREATE MATERIALIZED VIEW per_user AS SELECT user_id, country, count(*) FROM clicks JOIN users ON user_id = users.id GROUP BY 1, 2;
		CREATE MATERIALIZED VIEW countries AS SELECT country, count(*), count(DISTINCT url) AS urls FROM clicks JOIN users ON user_id = users.id GROUP BY 1;
		CREATE MATERIALIZED VIEW best AS SELECT * FROM per_user ORDER BY count DESC, user_id LIMIT 3`,
		"CREATE MATERIALIZED VIEW hours WITH (retention = '1 day') AS SELECT time_bucket('1 hour', at) AS at, count(*) AS n, downsample(cents, '1 hour', 'mean') AS mean FROM clicks GROUP BY 1",
		"CREATE MATERIALIZED VIEW days AS SELECT time_bucket('1 day', at) AS at, sum(n), downsample(mean, '1 day', 'mean') FROM hours GROUP BY 1",
		"CREATE MATERIALIZED VIEW user_hours WITH (retention = '1 day') AS SELECT user_id, time_bucket('1 hour', at) AS at, count(*) AS n FROM clicks GROUP BY 1, 2",
		"CREATE MATERIALIZED VIEW user_days AS SELECT time_bucket('1 day', at) AS at, sum(n) FROM user_hours GROUP BY 1", "ALTER MATERIALIZED VIEW hours RENAME TO hourly")
	w.exec(t, byURL("by_url")+repartitioned["sums"], byURL("by_country")+repartitioned["by_table"], "CREATE MATERIALIZED VIEW of_urls AS SELECT sum(n) FROM by_url",
		"CREATE MATERIALIZED VIEW url_hours WITH (retention = '1 day', shard_key = 'url') AS SELECT url, time_bucket('1 hour', at) AS at, count(*) AS n FROM clicks GROUP BY 1, 2",
		byURL("url_days")+"SELECT url, time_bucket('1 day', at) AS at, sum(n) FROM url_hours GROUP BY 1, 2")
	nodetest.Refused(t, w.conn, "CREATE MATERIALIZED VIEW peaks AS SELECT time_bucket('1 day', at), max(n) FROM hourly GROUP BY 1", "0A000")
	nodetest.Exec(t, w.conn, "CREATE PUBLICATION out FOR TABLE readings, by_device, instants, odd_minutes WITH (topic = 'grown.{table}')")
	produceUsers(t, w.Kafka.Client(), "readings", 0, 20) // they lack the key, and are rejected
	feeds := follow(t, w.Nodes[0], append([]string{"per_user", "countries", "best", "hourly", "days", "user_days", "readings",
		"by_url", "by_country", "of_urls", "url_hours", "url_days"}, chains...)...)
	round, now := 0, fixture.Timestamptz(time.Now())
	change := func() {
		round++
		w.exec(t, moreClicks(round*100, round*100+70), "INSERT INTO clicks SELECT i, i, '/', i, "+now+" FROM generate_series(15, 35) i", readingsAt(round, 8),
			fmt.Sprintf("UPDATE users SET country = 'c%d' WHERE id %% 5 = %[1]d", round))
		w.sameFeeds(t, feeds)
		nodetest.Eventually(t, w.conn, "SELECT count(*) FROM readings__rejected", "20")
	}
	change()
	w.exec(t, "ALTER TABLE clicks SET (retention = '1 second')")
	nodetest.Eventually(t, w.conn, "SELECT count(*) FROM clicks", "0")
	ends, err := w.Kafka.Admin.ListEndOffsets(t.Context(), "clicks", "readings")
	fixture.MustSucceed(t, err)
	_, err = w.Kafka.Admin.DeleteRecords(t.Context(), ends.Offsets())
	fixture.MustSucceed(t, err)

	counts := []int{2}
	if os.Getenv("MIRACLEDB_CONFORMANCE") != "" {
		counts = []int{2, 4}
	}
	for _, count := range counts {
		old := w.Running()
		for i := range count { // the shards start at different times
			w.Add(t, fmt.Sprint(i+1, "/", count)).Await(t)
			change()
		}
		last := w.Nodes[len(w.Nodes)-1]
		last.Kill()
		last.Restart(t)
		w.Await(t)
		for _, s := range feeds {
			s.MoveTo(last.HTTP)
		}
		for _, m := range old {
			m.Stop(t)
		}
		w.Await(t)
		w.conn = w.Connect(t)
		change()
		w.same(t, "SELECT device FROM odd WHERE at = '2026-01-01 10:01:05Z' ORDER BY 1", "SELECT count(*) FROM odd WHERE device = 3")
		if n := last.Stored(t, "readings"); n >= int64(8*round) {
			t.Errorf("one shard has all %d readings", n)
		}
	}
	for name, s := range feeds {
		if _, snapshots := s.Rows(); snapshots != 1 && name != "instants" { // which does not show the shard key
			t.Errorf("the subscriber of %s has needed %d snapshots", name, snapshots)
		}
	}
	nodetest.Until(t, "each row to be published once", func() bool {
		return len(w.Kafka.Read("grown.readings")) == 8*round && len(w.Kafka.Read("grown.by_device")) == 8*(round-1) &&
			len(w.Kafka.Read("grown.instants")) == 6*round && len(w.Kafka.Read("grown.odd_minutes")) == round-1
	})
	w.Nodes[len(w.Nodes)-1].Stop(t)
	expectEnd(t, w.Add(t, w.Nodes[len(w.Nodes)-1].Shard().String()), "has not started from there")
}

// The parent names a view that cannot be divided, also if the retention is newer than the view. Then it serves two children at once.
func TestNewShardsStartTogether(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/1")
	w.exec(t, `CREATE MATERIALIZED VIEW keyless AS SELECT count(*) FROM clicks GROUP BY user_id;
		CREATE MATERIALIZED VIEW per_user AS SELECT user_id, count(*) FROM clicks GROUP BY 1`, "TABLE keyless; TABLE per_user", "ALTER TABLE clicks SET (retention = '1 second')")
	nodetest.Eventually(t, w.conn, "SELECT count(*) FROM clicks", "0")
	ends, err := w.Kafka.Admin.ListEndOffsets(t.Context(), "clicks")
	fixture.MustSucceed(t, err)
	_, err = w.Kafka.Admin.DeleteRecords(t.Context(), ends.Offsets())
	fixture.MustSucceed(t, err)
	expectEnd(t, w.Add(t, "1/2"), "has not given its stores: some state can be neither computed again nor divided")
	w.exec(t, "DROP MATERIALIZED VIEW keyless")
	w.Nodes[1].Start(t)
	w.Add(t, "2/2")
	w.Await(t)
	w.Nodes[0].Stop(t)
	w.Await(t)
	w.conn = w.Connect(t)
	w.same(t, "TABLE per_user ORDER BY 1")

	// The writer's set loses a shard while the old set is complete.
	w.Nodes[3-w.Writer(t).Shard().Index].Stop(t)
	nodetest.Exec(t, w.conn, moreClicks(1001, 1020), "CHECKPOINT")
	w.Nodes[0].Start(t)
	nodetest.Until(t, "the complete set to have the writer", func() bool { return w.Writer(t) == w.Nodes[0] })
	nodetest.Exec(t, w.Connect(t), "CHECKPOINT")
	time.Sleep(4 * time.Second) // the writer looks at least once
	if n := len(w.Kafka.Read("clicks")); n != 20 {
		t.Errorf("while a new shard is down the topic has %d records", n)
	}
}

// A single writer over Kafka has the same stages, because its database may get shards.
func TestStagesOfOneWriter(t *testing.T) {
	t.Parallel()
	c := nodetest.NewSharded(t, kafkatest.Borrow(t))
	s := nodetest.StartWith(t, node.Config{Brokers: c.Kafka.Brokers, Cluster: node.Cluster{Name: c.Name}})
	conn := s.Connect(t)
	nodetest.Exec(t, conn, createReadings, createChains, readingsAt(0, 8), readingsAt(1, 1))
	nodetest.Expect(t, conn, "SELECT count FROM hops", "8")
	nodetest.Expect(t, conn, "SELECT n FROM odd_minutes", "4")
	nodetest.Exec(t, conn, "CREATE ROLE ann LOGIN PASSWORD 'secret' IN ROLE pg_read_all_data, pg_write_all_data")
	fixture.WantAnswer(t, s, "ann", "GET /v1/topics/readings/records", "", 200, "")
	fixture.WantAnswer(t, s, "ann", "GET /v1/topics/__partials/records", "", 403, "permission denied")
	fixture.WantAnswer(t, s, "ann", "POST /v1/append", `{"records": [{"topic": "__partials", "value": "{}"}]}`, 403, "")
}
