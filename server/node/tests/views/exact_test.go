package views_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// accepting adds the option discard_expired to a replacement.
func accepting(replace string) string {
	head, query, _ := strings.Cut(replace, " AS")
	if options, has := strings.CutSuffix(head, ")"); has {
		return options + ", discard_expired) AS" + query
	}
	return head + " WITH (discard_expired) AS" + query
}

func (p *pipeline) expectInHealth(text string, is bool) {
	p.t.Helper()
	if _, health := fixture.Ask(p.s.HTTP, "GET", "/v1/health", ""); strings.Contains(health, text) != is {
		p.t.Errorf("the alarm %q: want %v in %s", text, is, health)
	}
}

// expireOthers advances the clock, and waits until a stream that no view holds has lost a row.
func (p *pipeline) expireOthers(by time.Duration) {
	p.t.Helper()
	p.exec("CREATE TABLE IF NOT EXISTS other (k int) WITH (append_only, retention = '1 minute')", "INSERT INTO other VALUES (1)")
	p.now.Advance(by)
	nodetest.Eventually(p.t, p.c, "SELECT count(*) FROM other", "0")
}

func TestAStoppedViewHoldsItsEventsForAWeek(t *testing.T) {
	for _, days := range []time.Duration{6, 8} {
		t.Run(fmt.Sprint(int(days)), func(t *testing.T) {
			p := startPipeline(t, "retention = '1 minute'")
			restart := func() {
				p.s.Stop(t)
				p.s = nodetest.StartWith(t, node.Config{Data: p.dir, Memory: node.LeastMemory, Log: broker.Options{Clock: p.now}})
				p.s.ExemptFromReplay("tier") // A replay has more memory.
				p.c = p.s.Connect(t)
			}
			restart()
			const tier = "CREATE OR REPLACE MATERIALIZED VIEW tier AS SELECT ts::date, count(*), sum(length(repeat('x', %s))) FROM s GROUP BY 1"
			p.exec(fmt.Sprintf(tier, "k"))
			p.insert(1, 0)
			p.expireOthers(time.Hour)
			nodetest.Eventually(t, p.c, "SELECT count(*) FROM s", "0")
			p.insert(50_000_000, 10)
			p.insert(1, 20)
			nodetest.Refused(t, p.c, "TABLE tier", "55000")
			p.expectInHealth("keeps those of its inputs from expiring", true)
			restart()
			p.expireOthers(days * 24 * time.Hour)
			if days < 7 {
				nodetest.Expect(t, p.c, "SELECT count(*) FROM s", "2")
				p.exec(fmt.Sprintf(tier, "least(k, 1)"))
				nodetest.Expect(t, p.c, "SELECT count, sum FROM tier", "3|3")
				nodetest.Eventually(t, p.c, "SELECT count(*) FROM s", "0")
				p.expectInHealth("from expiring", false)
				return
			}
			nodetest.Eventually(t, p.c, "SELECT count(*) FROM s", "0")
			p.exec(fmt.Sprintf(tier, "least(k, 1)"))
			restart()
			nodetest.Refused(t, p.c, "TABLE tier", "55000")
			p.expectInexact("tier")
			p.exec(accepting(fmt.Sprintf(tier, "least(k, 1)")))
			nodetest.Expect(t, p.c, "SELECT count FROM tier", "1")
		})
	}
}

func TestAWaitingViewHoldsItsEvents(t *testing.T) {
	p := startPipeline(t, "retention = '1 minute'")
	p.exec("CREATE TABLE parts (k int PRIMARY KEY, n int)", "INSERT INTO parts VALUES (1, 1)", "CREATE MATERIALIZED VIEW prices AS SELECT k, 300 / n AS price FROM parts",
		"CREATE MATERIALIZED VIEW paid AS SELECT sum(price) FROM s JOIN lookup(prices) USING (k)")
	p.insert(1, 0)
	p.exec("UPDATE parts SET n = 0")
	p.insert(1, 10)
	p.expireOthers(time.Hour)
	p.expectInHealth("keeps those of its inputs from expiring", true)
	p.exec("UPDATE parts SET n = 1")
	p.insert(1, 20)
	nodetest.Expect(t, p.c, "TABLE paid", "900")
}

func TestTotalsWithoutACheckpointAreExactOrFail(t *testing.T) {
	p := startPipeline(t, "retention = '1 minute'")
	const mean = "CREATE OR REPLACE MATERIALIZED VIEW mean AS SELECT avg(k)::int FROM s"
	p.exec("CREATE MATERIALIZED VIEW total AS SELECT sum(k) FROM s", mean)
	p.insert(100, 0)
	p.expireOthers(time.Hour)
	nodetest.Eventually(t, p.c, "SELECT count(*) FROM s", "0")
	p.loseCheckpoint()
	p.s.ExemptFromReplay("mean")
	p.insert(2, 10)
	nodetest.Expect(t, p.c, "TABLE total", "102")
	nodetest.Refused(t, p.c, "TABLE mean", "55000")
	p.exec("SET miracledb.read = stale")
	nodetest.Expect(t, p.c, "TABLE mean", "100")
	p.exec(fixture.ReadsLatest, accepting(mean))
	nodetest.Expect(t, p.c, "TABLE mean", "2")
}

func TestLateRowsOfAnExpiredBucketReachACoarserTierAsOne(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	const entries = "SELECT state_entries FROM miracledb_views WHERE name = '%s'"
	for _, fine := range []string{"counted", "summed"} {
		p.exec("CREATE MATERIALIZED VIEW " + fine + " WITH (retention = '1 hour') AS SELECT time_bucket('1 min', ts) ts, count(*) n, " +
			"downsample(k, '1 min', 'mean') mean, downsample(k, '1 min', 'last') last, downsample(k, '1 min', 'median') median FROM s GROUP BY 1")
	}
	p.exec("CREATE MATERIALIZED VIEW minutes AS SELECT time_bucket('1 day', ts), count(*), max(n) FROM counted GROUP BY 1",
		"CREATE MATERIALIZED VIEW events AS SELECT time_bucket('1 day', ts), sum(n), downsample(mean, '1 day', 'mean') mean, downsample(last, '1 day', 'last') last, "+
			"downsample(median, '1 day', 'p75') p75 FROM summed GROUP BY 1")
	for second := range 3 {
		p.insert(1, second)
		p.exec("TABLE minutes", "TABLE events")
		p.stopFor(time.Minute)
	}
	nodetest.Expect(t, p.c, "SELECT count, max FROM minutes", "1|3")
	nodetest.Expect(t, p.c, "SELECT sum FROM events", "3")
	nodetest.Eventually(t, p.c, fmt.Sprintf(entries, "summed"), "0")
}

func TestForcedRowSecurityRaisesAnAlarm(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.exec("CREATE ROLE ann", "GRANT CREATE ON SCHEMA public TO ann", "SET ROLE ann", "CREATE TABLE t (k int)", "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
		"CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t")
	p.expectInHealth("cannot be read by its owner", false)
	p.exec("ALTER TABLE t FORCE ROW LEVEL SECURITY")
	p.expectInHealth("cannot be read by its owner", true)
}

// The table has changed only before the first event of the open window.
func TestOpenWindowsAreLookedUpAgainIfTheyFindTheSameRows(t *testing.T) {
	p := startPipeline(t, "partitions = 1")
	p.exec("CREATE TABLE prices (k int PRIMARY KEY, price int)", "INSERT INTO prices VALUES (1, 1)",
		fmt.Sprintf(replaceFinal, "paid", "SELECT window_start, sum(price) n FROM tumble(s, ts, '1 min') JOIN lookup(prices) USING (k) GROUP BY 1"))
	p.insert(1, 0)
	p.exec("UPDATE prices SET price = 10")
	p.insert(1, 70)
	p.expect("paid", "1|0")
	p.loseCheckpoint()
	p.insert(1, 130)
	p.expect("paid", "1 10|0")
	p.exec("UPDATE prices SET price = 100")
	p.loseCheckpoint()
	p.insert(1, 190)
	nodetest.Refused(t, p.c, "TABLE paid", "55000")
}
