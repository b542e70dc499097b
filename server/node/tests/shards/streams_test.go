package shards_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const final = " WITH (emit = 'on_window_close') AS "

// createChains has append-only views over readings, and final views over those views.
const createChains = `CREATE MATERIALIZED VIEW odd AS SELECT device, at FROM readings WHERE device % 2 = 1; CREATE INDEX ON odd (at);
	CREATE MATERIALIZED VIEW instants AS SELECT at FROM readings WHERE device < 7;
	CREATE MATERIALIZED VIEW odd_minutes` + final + `SELECT time_bucket('1 minute', at) AS at, count(*) AS n, avg(device), max(device) FROM odd GROUP BY 1;
	CREATE MATERIALIZED VIEW odd_pairs` + final + `SELECT time_bucket('2 minutes', at), sum(n) FROM odd_minutes GROUP BY 1;
	CREATE MATERIALIZED VIEW any_minutes` + final + `SELECT window_end, count(*) FROM tumble(instants, at, '1 minute') GROUP BY 1;
	CREATE MATERIALIZED VIEW devices` + final + `SELECT window_start, count(*) FROM by_device GROUP BY 1;
	CREATE MATERIALIZED VIEW top_group` + final + `SELECT * FROM (SELECT *, row_number() OVER (PARTITION BY window_start ORDER BY n DESC, g) AS place
		FROM (SELECT window_start, device % 3 AS g, count(*) AS n FROM tumble(readings, at, '1 minute') GROUP BY 1, 2) c) r WHERE place <= 1`

var chains = []string{"by_device", "hops", "odd", "instants", "odd_minutes", "odd_pairs", "any_minutes", "devices", "top_group"}

// viewsExpire goes on from oneWatermark.
func viewsExpire(t *testing.T, w *twins) {
	nodetest.Exec(t, w.conn, "CREATE PUBLICATION events FOR TABLE odd, instants, odd_minutes WITH (topic = 'events.{table}')")
	for _, view := range []string{"odd", "instants", "by_device", "hops", "odd_minutes"} {
		w.exec(t, "ALTER MATERIALIZED VIEW "+view+" SET (retention = '1 second')")
	}
	w.exec(t, readingsAt(10, 8), readingsAt(20, 1))
	nodetest.Eventually(t, w.conn, `SELECT (SELECT count(*) FROM odd), (SELECT count(*) FROM instants), (SELECT count(*) FROM by_device),
		(SELECT count(*) FROM hops), count(*) FROM odd_minutes`, "0|0|0|0|0")
	w.same(t, "TABLE odd_pairs ORDER BY 1", "TABLE devices ORDER BY 1")
	for topic, want := range map[string]int{"events.odd": 15, "events.instants": 21, "events.odd_minutes": 4} {
		if got := len(w.Kafka.Read(topic)); got != want {
			t.Errorf("topic %s has %d records, want %d", topic, got, want)
		}
	}
}

// A publication may go on in the middle of a commit with another number of shards.
func orderOfFilters(t *testing.T, w *twins) {
	w.exec(t, "CREATE MATERIALIZED VIEW first_clicks AS SELECT id, at FROM clicks WHERE id <= 30")
	sorted := nodetest.Text(t, w.conn, "SELECT generate_series(1, 30)") // a single node has the rows of a commit partition by partition
	nodetest.Eventually(t, w.conn, "SELECT id FROM changes('first_clicks', snapshot => true, follow => false)", sorted)
}

func keptRowsStayInTheirShards(t *testing.T, w *twins) {
	const define = "CREATE OR REPLACE MATERIALIZED VIEW kept WITH (retention = '1 day') AS SELECT "
	w.exec(t, define+"id % 3 AS who FROM clicks", "TABLE kept")
	for _, columns := range []string{"user_id AS who", "user_id AS who", "id AS who, user_id"} {
		w.exec(t, define+columns+" FROM clicks")
		w.same(t, "SELECT count(*) FROM kept WHERE who = 1", "SELECT count(DISTINCT who) FROM kept")
	}
	w.same(t, "SELECT user_id, count(*) FROM kept GROUP BY 1")
	nodetest.Refused(t, w.conn, "CREATE TABLE unsharded (who int, user_id int) WITH (append_only); "+define+"* FROM unsharded", "55000")
}

func largeGroups(t *testing.T, w *twins) {
	const insert = "INSERT INTO texts SELECT 1, string_agg(md5(i::text), '') FROM generate_series(%d, 19000) i"
	w.exec(t, "CREATE TABLE texts (u int, t text) WITH (append_only, partitions = 2, shard_key = 'u')",
		"CREATE MATERIALIZED VIEW by_text WITH (on_fault = 'skip') AS SELECT t, count(*) FROM texts GROUP BY 1", fmt.Sprintf(insert, 1))
	w.same(t, "SELECT md5(t), count FROM by_text")
	limit := func(bytes string) {
		_, err := w.Kafka.Admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "max.message.bytes", Value: &bytes}}, "__partials."+w.Name)
		fixture.MustSucceed(t, err)
		w.Kafka.AwaitSetting("__partials."+w.Name, "max.message.bytes", bytes)
	}
	limit("100000")
	w.exec(t, fmt.Sprintf(insert, 2))
	nodetest.Eventually(t, w.conn, "SELECT name, error ~ 'max.message.bytes' FROM miracledb_views WHERE state = 'stopped'", "by_text|t")
	awaitAlarm(t, w.Nodes[1], `view "by_text" has stopped`)
	limit("2000000")
	nodetest.Eventually(t, w.conn, "SELECT state FROM miracledb_views WHERE name = 'by_text'", "live")
	w.same(t, "SELECT md5(t), count FROM by_text ORDER BY 1")
}

func viewWarnings(t *testing.T, w *twins) {
	const above = "CREATE MATERIALIZED VIEW dear AS SELECT url, count(*), avg(id) FROM clicks WHERE id > 3 AND cents > (SELECT avg(cents) FROM clicks) GROUP BY 1;" +
		"CREATE MATERIALIZED VIEW newer AS SELECT count(*) FROM clicks WHERE id > (SELECT avg(id) FROM clicks)"
	if got := warningsOf(t, w.Sharded, above); strings.Contains(got, "in one place") {
		t.Error(got)
	}
	nodetest.Exec(t, w.single, above)
	w.exec(t, "INSERT INTO clicks VALUES (1, 90000, '/1', 3000)")
	w.sameFeeds(t, follow(t, w.Nodes[1], "dear", "newer"))
	const visitors = "CREATE MATERIALIZED VIEW visitors" + final + "SELECT window_start, count(DISTINCT device) FROM tumble(readings, at, '1 minute') GROUP BY 1"
	if got := warningsOf(t, w.Sharded, visitors); !strings.Contains(got, "cannot move to new shards") {
		t.Errorf("the warnings are %q", got)
	}
}

func statusWithoutAShard(t *testing.T, w *twins) {
	w.Nodes[2-w.Writer(t).Shard().Index].Stop(t)
	nodetest.Eventually(t, w.conn, "SELECT DISTINCT state FROM miracledb_views WHERE name IN ('urls', 'busiest', 'per_user')", "unavailable")
	nodetest.Expect(t, w.conn, "SELECT count(faults), count(late_rows) FROM miracledb_views WHERE state = 'unavailable'", "0|0")
	nodetest.Refused(t, w.conn, "TABLE miracledb_view_faults", "57P03")
}
