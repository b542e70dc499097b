package shards_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// byURL begins the definition of a view that is sharded by a column that its stream is not sharded by.
func byURL(name string) string {
	return "CREATE OR REPLACE MATERIALIZED VIEW " + name + " WITH (shard_key = 'url') AS "
}

// repartitioned has a query of each shape that the shards can divide by the column url, which is NULL in some rows.
var repartitioned = map[string]string{
	"sums":     "SELECT url, count(*) AS n, avg(cents), max(at) FROM clicks GROUP BY 1",
	"pairs":    "SELECT id % 3 AS third, url, count(DISTINCT cents) FROM clicks GROUP BY 1, 2",
	"seen":     "SELECT DISTINCT url, cents FROM clicks",
	"large":    "SELECT url, sum(id) FROM clicks GROUP BY 1 HAVING sum(id) > (SELECT sum(id) / 7 FROM clicks)",
	"ranked":   "SELECT url, cents, rank() OVER (PARTITION BY url ORDER BY count(*) DESC, cents) FROM clicks GROUP BY 1, 2",
	"both_way": "SELECT url, a.n, b.n AS m FROM (SELECT url, count(*) AS n FROM clicks GROUP BY 1) a LEFT JOIN (SELECT url, sum(id) AS n FROM clicks WHERE id > 1000 GROUP BY 1) b USING (url)",
	"stacked":  "SELECT url, count(*) FROM clicks GROUP BY 1 UNION ALL SELECT url, max(id) FROM clicks GROUP BY 1",
	"by_table": "SELECT country AS url, count(*) FROM clicks JOIN users ON user_id = users.id GROUP BY 1",
	// A row of the table moves to another shard when its key changes.
	"moving": "SELECT country AS url, users.id, n FROM users LEFT JOIN (SELECT cents::int AS id, count(*) AS n FROM clicks GROUP BY 1) c USING (id)",
}

func TestRepartitionedViews(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/2", "2/2")
	for _, test := range []struct {
		name string
		run  func(*testing.T, *twins)
	}{
		{"each shape follows its query", followRepartitioned},
		{"each shard has its own keys", ownKeysOnly},
		{"replacement", replaceRepartitioned},
		{"changes() has the session's writes", changesOfOwnWrites},
		{"a transaction that is written in pieces", fillInPieces},
		{"refusals", refuseShardKeys},
		{"a new writer", failOverRepartitioned},
		{"dropped views leave no rows", dropRepartitioned},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, w) })
	}
}

func followRepartitioned(t *testing.T, w *twins) {
	names := slices.Sorted(maps.Keys(repartitioned))
	for _, name := range names {
		w.exec(t, byURL(name)+repartitioned[name])
	}
	w.exec(t, "CREATE MATERIALIZED VIEW busy_urls AS SELECT url, n FROM sums WHERE n > 143", "CREATE MATERIALIZED VIEW of_sums AS SELECT sum(n), count(*) FROM sums")
	feeds := follow(t, w.Nodes[1], append(names, "busy_urls", "of_sums")...)
	w.sameFeeds(t, feeds)
	for _, change := range []string{moreClicks(1001, 1200), "UPDATE users SET id = id - 20 WHERE id < 35", "UPDATE users SET country = 'c' || id % 9", "DELETE FROM users WHERE id % 2 = 0"} {
		w.exec(t, change)
		w.same(t, "SELECT (SELECT sum(n) FROM busy_urls), (SELECT sum(n) FROM sums), count(*) FROM clicks")
		w.sameFeeds(t, feeds)
	}
	w.same(t, "SELECT name, state FROM miracledb_views ORDER BY 1", "SELECT verify_view('sums')", "SELECT reloptions FROM pg_class WHERE relname = 'sums'")
	nodetest.Refused(t, w.conn, "TABLE pg_catalog.miracledb_partials_by_key", "42P01")
	nodetest.Refused(t, w.conn, "CREATE TABLE leak (part bigint) WITH (append_only, topic = '__partials_by_key."+w.Name+"')", "42939")
}

func ownKeysOnly(t *testing.T, w *twins) {
	asked := map[string]bool{}
	for _, url := range []string{"/0", "/1", "/2", "/4", "/5", "/6"} {
		query := "SELECT n FROM sums WHERE url = '" + url + "'"
		w.same(t, query)
		f := fanoutOf(t, w.conn, query)
		if len(f.shards) != 1 || f.sent != 1 {
			t.Fatalf("%s: %+v", url, f)
		}
		asked[f.shards[0]] = true
	}
	if f := fanoutOf(t, w.conn, "TABLE sums"); len(asked) != 2 || f.read != 7 {
		t.Errorf("the keys are in the shards %v, which have %d rows", asked, f.read)
	}
}

func replaceRepartitioned(t *testing.T, w *twins) {
	const query = "SELECT url, id %% 2 AS odd, count(*) FROM clicks WHERE id > %d GROUP BY 1, 2"
	w.exec(t, byURL("replaced")+fmt.Sprintf(query, 0))
	nodetest.Exec(t, w.conn, "CREATE PUBLICATION replaced FOR TABLE replaced WITH (topic = 'replaced-out')")
	nodetest.Until(t, "the published rows", func() bool { return len(w.Kafka.Read("replaced-out")) == 14 })
	feeds := follow(t, w.Nodes[0], "replaced")
	w.sameFeeds(t, feeds)
	w.exec(t, byURL("replaced")+fmt.Sprintf(query, 2))
	w.sameFeeds(t, feeds)
	nodetest.Until(t, "one record for each change", func() bool { return len(w.Kafka.Read("replaced-out")) == 16 })
	if _, snapshots := feeds["replaced"].Rows(); snapshots != 1 {
		t.Errorf("the subscriber has needed %d snapshots", snapshots)
	}
	w.exec(t, "CREATE OR REPLACE MATERIALIZED VIEW replaced WITH (shard_key = DEFAULT) AS "+fmt.Sprintf(query, 1_000_000))
	nodetest.Until(t, "a tombstone for each row", func() bool { return len(w.Kafka.Read("replaced-out")) == 30 })
	nodetest.Exec(t, w.conn, "DROP PUBLICATION replaced")
	for i, options := range []string{"WITH (shard_key = 'odd')", "", "WITH (shard_key = DEFAULT)", "WITH (shard_key = 'url')"} {
		w.exec(t, "CREATE OR REPLACE MATERIALIZED VIEW replaced "+options+" AS "+fmt.Sprintf(query, 2), moreClicks(1201+i, 1201+i))
		w.same(t, "TABLE replaced ORDER BY 1, 2", "SELECT count FROM replaced WHERE odd = 1 AND url = '/1'")
	}
	w.exec(t, "ALTER MATERIALIZED VIEW replaced RENAME url TO page", moreClicks(1205, 1210))
	w.same(t, "SELECT * FROM replaced WHERE page = '/1' ORDER BY 2", "SELECT reloptions FROM pg_class WHERE relname = 'replaced'")
}

func changesOfOwnWrites(t *testing.T, w *twins) {
	for id := 1220; id < 1230; id++ {
		w.exec(t, moreClicks(id, id))
		w.same(t, "SELECT sum(n) FROM changes('sums', snapshot => true, follow => false)")
	}
}

func fillInPieces(t *testing.T, w *twins) {
	w.exec(t, "CREATE TABLE wide (url int, note text) WITH (append_only, partitions = 2, shard_key = '_partition')",
		"INSERT INTO wide SELECT i, repeat(md5(i::text), 300) FROM generate_series(1, 4000) i", byURL("notes")+"SELECT url, max(note) FROM wide GROUP BY 1")
	w.same(t, "SELECT count(*), sum(url), sum(length(max)) FROM notes")
	if f := fanoutOf(t, w.conn, "SELECT url FROM notes"); f.read != 4000 {
		t.Errorf("the shards have %d rows", f.read)
	}
}

func refuseShardKeys(t *testing.T, w *twins) {
	w.exec(t, "CREATE TABLE timed (url text, at timestamptz) WITH (append_only, partitions = 2, shard_key = '_partition', event_time = 'at', watermark = '1 second')")
	for statement, state := range map[string]string{
		byURL("x") + "SELECT max(url) AS url FROM clicks GROUP BY cents":                                                                                           "0A000",
		byURL("x") + "SELECT url, count(*) FROM clicks GROUP BY 1 ORDER BY 2 LIMIT 3":                                                                              "0A000",
		byURL("x") + "SELECT url, rank() OVER (ORDER BY count(*)) FROM clicks GROUP BY 1":                                                                          "0A000",
		byURL("x") + "SELECT url, count(*) FROM clicks GROUP BY ROLLUP (url)":                                                                                      "0A000",
		byURL("x") + "SELECT url, user_id, count(*) FROM clicks GROUP BY 1, 2":                                                                                     "0A000",
		byURL("x") + "SELECT country AS url, count(*) FROM users GROUP BY 1":                                                                                       "0A000",
		byURL("x") + "SELECT count(*) FROM clicks":                                                                                                                 "42703",
		byURL("x") + "SELECT cents AS url, count(*) FROM clicks GROUP BY 1":                                                                                        "42804",
		"CREATE MATERIALIZED VIEW x WITH (shard_key = 'url', emit = 'on_window_close') AS SELECT url, time_bucket('1 day', at), count(*) FROM timed GROUP BY 1, 2": "0A000",
		"ALTER MATERIALIZED VIEW sums RESET (shard_key)":                                                                                                           "0A000",
		"CREATE UNIQUE INDEX ON sums (url)":                                                                                                                        "0A000",
	} {
		nodetest.Refused(t, w.conn, statement, state)
	}
}

// A new writer does not know what the old one has copied, so it compares the parts with the rows of all shards.
func failOverRepartitioned(t *testing.T, w *twins) {
	old := w.Writer(t)
	w.exec(t, moreClicks(1300, 1400), "DELETE FROM users WHERE id % 3 = 0; UPDATE users SET country = 'd' || id % 4")
	old.Kill()
	old.Restart(t)
	w.Await(t)
	w.conn = w.Connect(t)
	w.sameFeeds(t, follow(t, w.Nodes[0], slices.Collect(maps.Keys(repartitioned))...))
	before := len(w.Kafka.Read("__partials_by_key." + w.Name))
	w.Writer(t).Stop(t)
	for _, m := range w.Nodes {
		if !m.Running() {
			m.Start(t)
		}
	}
	w.Await(t)
	w.conn = w.Connect(t)
	w.exec(t, "INSERT INTO wide VALUES (1, 'z')")
	w.sameFeeds(t, follow(t, w.Nodes[0], "notes"))
	if n := len(w.Kafka.Read("__partials_by_key."+w.Name)) - before; n != 1 {
		t.Errorf("a new writer has written %d rows for one change", n)
	}
}

func dropRepartitioned(t *testing.T, w *twins) {
	w.conn = w.Connect(t)
	w.exec(t, "DROP TABLE clicks, wide CASCADE")
	nodetest.Until(t, "a delete of each partial result", func() bool {
		live := map[string]bool{}
		for _, r := range w.Kafka.Read("__partials_by_key." + w.Name) {
			live[string(r.Key)] = r.Value != nil
		}
		return len(live) > 0 && !slices.Contains(slices.Collect(maps.Values(live)), true)
	})
}
