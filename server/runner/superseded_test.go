package runner_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// replaceWhileHeld commits a replacement of the view held while its step waits, and lets the step go on once the watchdog has seen that.
func replaceWhileHeld(t *testing.T, s *nodetest.Server, c *pgx.Conn, replacement string, open func()) {
	t.Helper()
	replaced := background(s.Connect(t), replacement)
	nodetest.Eventually(t, c, "SELECT definition LIKE '%zk_verify%' FROM pg_matviews WHERE matviewname = 'held'", "f")
	time.Sleep(time.Second)
	open()
	fixture.MustSucceed(t, <-replaced)
}

// The events arrive while the price is 1, 2, 3 and 4, and the third is late.
func TestReplacementOfAViewThatIsBehindChangesNoRows(t *testing.T) {
	const (
		filter = "held AS SELECT id, item, ts FROM e WHERE $gate"
		priced = "SELECT string_agg(price::text, ' ' ORDER BY id) FROM "
	)
	for name, test := range map[string]struct{ held, reader, query, want string }{
		"a lookup": {held: "held AS SELECT id, price FROM e JOIN lookup(prices) USING (item) WHERE $gate", query: priced + "held", want: "1 2 3 4"},
		"the input of a lookup": {held: filter, reader: "reader AS SELECT id, price FROM held JOIN lookup(prices) USING (item)",
			query: priced + "reader", want: "1 2 3 4"},
		"the input of a final view": {held: filter, reader: "reader WITH (emit = 'on_window_close') AS SELECT time_bucket('10 s', ts), count(*) FROM held GROUP BY 1",
			query: "SELECT sum(count) FROM reader", want: "2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := nodetest.Start(t)
			c, other := latest(t, s), s.Connect(t)
			condition, open := gate(t, 1)
			nodetest.Exec(t, c, "CREATE TABLE prices (item int PRIMARY KEY, price int)", "INSERT INTO prices VALUES (1, 0)",
				"CREATE TABLE e (id int, item int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s')",
				"CREATE MATERIALIZED VIEW "+strings.Replace(test.held, "$gate", condition, 1))
			if test.reader != "" {
				nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+test.reader)
			}
			for i, second := range []int{1, 15, 2, 45} {
				nodetest.Exec(t, c, fmt.Sprint("UPDATE prices SET price = ", i+1), fmt.Sprintf("INSERT INTO e VALUES (%d, 1, to_timestamp(%d))", i+1, second))
			}
			nodetest.Exec(t, c, "UPDATE prices SET price = 99")
			replaceWhileHeld(t, s, other, "CREATE OR REPLACE MATERIALIZED VIEW "+strings.Replace(test.held, "$gate", "id > 0", 1), open)
			answers(t, c, test.query, test.want)
			answers(t, c, "SELECT count(*) FROM miracledb_views WHERE error IS NOT NULL", "0")
		})
	}
}

func TestSubscriberOutlastsACanceledStep(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := latest(t, s)
	table(t, c, 1)
	condition, open := gate(t, 2)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW held AS SELECT id, v FROM t WHERE "+condition, "CREATE MATERIALIZED VIEW above AS SELECT max(v) FROM held")
	events := fixture.SubscribeEvents(t, s.HTTP, "relation=above")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (2, 0, 77777)")
	replaceWhileHeld(t, s, s.Connect(t), "CREATE OR REPLACE MATERIALIZED VIEW held AS SELECT id, v FROM t", open)
	for line := ""; !strings.Contains(line, `"max":77777`); {
		var err error
		if line, err = events.ReadString('\n'); err != nil || strings.Contains(line, `"error"`) {
			t.Fatalf("%s: %v", line, err)
		}
	}
}

func TestFaultsAreListedBesideAViewThatIsBehind(t *testing.T) {
	t.Parallel()
	c := latest(t, nodetest.Start(t))
	holdChain(t, c)
	nodetest.Exec(t, c, "CREATE TABLE u (n int)", "CREATE MATERIALIZED VIEW ratios AS SELECT 1 / n FROM u", "INSERT INTO u VALUES (0)")
	nodetest.Eventually(t, c, "SELECT name, sqlstate FROM miracledb_view_faults", "ratios|22012")
}
