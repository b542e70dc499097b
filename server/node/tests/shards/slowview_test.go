package shards_test

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestSlowViewDelaysNoCutOnShards(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewSharded(t, kafkatest.Borrow(t))
	cluster.Variant = nodetest.FirstViewIsSlow
	cluster.Add(t, "1/2")
	cluster.Add(t, "2/2")
	cluster.Await(t)
	c := cluster.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id serial PRIMARY KEY)", "CREATE MATERIALIZED VIEW slow AS SELECT count(*) AS n FROM t",
		"CREATE MATERIALIZED VIEW above AS SELECT -n AS n FROM slow", "CREATE MATERIALIZED VIEW quick AS SELECT count(*) AS n FROM t",
		"CREATE TABLE events (k int) WITH (append_only, partitions = 2, shard_key = 'k')", "INSERT INTO events SELECT generate_series(1, 10)", createReadings)
	second := 0
	countStates := func(view string) string {
		token := nodetest.Text(t, c, "SELECT max(_token) FROM changes('"+view+"', snapshot => true, follow => false)")
		return fmt.Sprintf("(SELECT count(DISTINCT n) FROM changes('%s', since => '%s', follow => false))", view, token)
	}
	hasMoreCuts := "SELECT " + countStates("quick") + " > 10 + " + countStates("above")
	nodetest.Until(t, "the quick view to have more cuts", func() bool {
		for range 60 {
			second++ // Each reading makes the exchange announce a watermark in a cut of its own.
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t DEFAULT VALUES; INSERT INTO readings VALUES (1, to_timestamp(%d))", second))
			time.Sleep(30 * time.Millisecond)
		}
		nodetest.Expect(t, c, "SELECT count(*) FROM events, above, quick WHERE k + above.n + quick.n = k", "10")
		return nodetest.Text(t, c, hasMoreCuts) == "t"
	})
}

// heldFromID stops the steps of all views from an id on, while a file beside the member's directory has that id.
var heldFromID = nodetest.NewVariant("views are held from an id", func(c *node.Config) {
	path := c.Data + ".held"
	c.BeforeStep = func(ctx context.Context, id delta.RelationID) {
		for {
			text, _ := os.ReadFile(path)
			first, err := strconv.Atoi(string(text))
			if err != nil || int(id) < first || !clock.Sleep(ctx, 10*time.Millisecond) {
				return
			}
		}
	}
})

// holdFrom stops the steps of a view and all later views on a member until open is called.
func holdFrom(t *testing.T, m *nodetest.Member, view string) (open func()) {
	id := nodetest.Text(t, latest(t, m), "SELECT '"+view+"'::regclass::oid")
	fixture.MustSucceed(t, os.WriteFile(m.Data+".held", []byte(id), 0o600))
	open = func() { _ = os.Remove(m.Data + ".held") }
	t.Cleanup(open)
	return open
}

func TestSlowViewInOneShard(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewSharded(t, kafkatest.Borrow(t))
	cluster.Variant = heldFromID
	cluster.Add(t, "1/2")
	cluster.Add(t, "2/2")
	cluster.Await(t)
	c := cluster.Connect(t)
	for _, name := range []string{"quick", "slow"} {
		nodetest.Exec(t, c, strings.ReplaceAll(`
			CREATE TABLE NAME (k int, at timestamptz) WITH (append_only, partitions = 2, shard_key = 'k', event_time = 'at', watermark = '1 second');
			CREATE MATERIALIZED VIEW NAME_total AS SELECT count(*) AS n FROM NAME;
			CREATE MATERIALIZED VIEW NAME_keys AS SELECT k, count(*) FROM NAME GROUP BY k;
			CREATE MATERIALIZED VIEW NAME_windows WITH (emit = 'on_window_close') AS SELECT time_bucket('1 minute', at), count(*) FROM NAME GROUP BY 1`, "NAME", name))
	}
	nodetest.Exec(t, c, "SET statement_timeout = '40s'")
	minute := 0
	addMinute := func() {
		minute++
		values := fmt.Sprintf("SELECT generate_series(1, 10), to_timestamp(%d * 60 + 30)", minute)
		nodetest.Exec(t, c, "INSERT INTO quick "+values+"; INSERT INTO slow "+values)
	}
	addMinute()
	totals := follow(t, cluster.Nodes[0], "quick_total", "slow_total")
	awaitAll := func(name string) {
		nodetest.Until(t, "the subscriber of "+name+"_total", func() bool {
			rows, _ := totals[name+"_total"].Rows()
			return rows == fmt.Sprintf(`{"n":"%d"}`, 10*minute)
		})
		nodetest.Eventually(t, c, "SELECT coalesce(sum(count), 0) FROM "+name+"_windows", strconv.Itoa(10*(minute-1)))
	}
	awaitAll("slow")
	for _, held := range cluster.Nodes {
		open := holdFrom(t, held, "slow_keys")
		before, _ := totals["slow_total"].Rows()
		for range 2 {
			addMinute()
			awaitAll("quick")
		}
		for _, m := range cluster.Nodes {
			nodetest.Eventually(t, m.Connect(t), "SELECT string_agg(name || ' ' || state, ', ' ORDER BY name) FROM miracledb_views WHERE lag > '1 s'",
				"slow_keys live, slow_windows live")
		}
		if now, _ := totals["slow_total"].Rows(); now != before {
			t.Errorf("a view has gone from %s to %s without the final view of the same stream", before, now)
		}
		open()
		awaitAll("slow")
	}
}
