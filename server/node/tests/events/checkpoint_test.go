package events_test

import (
	"bufio"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// wantRefusal expects must_resnapshot before any event, and returns the token that its message offers, or "".
func wantRefusal(t *testing.T, events *bufio.Reader) string {
	t.Helper()
	for {
		line, err := events.ReadString('\n')
		fixture.MustSucceed(t, err)
		if strings.Contains(line, `"after"`) || strings.Contains(line, "caught_up") {
			t.Fatalf("got %s, want must_resnapshot", line)
		}
		if strings.Contains(line, `"must_resnapshot"`) {
			return strings.TrimPrefix(regexp.MustCompile(`from=[^ "]+`).FindString(line), "from=")
		}
	}
}

func TestCheckpointAmongTheRowsOfAnEvent(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE parts (i int PRIMARY KEY, k text)", "INSERT INTO parts VALUES (1, 'a'), (2, 'a'), (3, 'a')",
		"INSERT INTO e (k, n) VALUES ('a', 0), ('a', 3), ('a', 6)")
	const joined = "SELECT n + i AS n FROM e JOIN parts USING (k)"
	for _, query := range []string{joined, joined + " WHERE e.k = $1"} {
		events := follow(t, s.HTTP, query, "0/0")
		inFirst, afterFirst, inSecond := wantEvents(t, events, 1, 1), wantEvents(t, events, 2, 3), wantEvents(t, events, 4, 5)
		wantEvents(t, follow(t, s.HTTP, query, inSecond), 6, 9)
		nodetest.Exec(t, c, "INSERT INTO parts VALUES (9, 'a')")
		wantEvents(t, follow(t, s.HTTP, query, afterFirst), 4, 6)
		nodetest.Exec(t, c, "DELETE FROM parts WHERE i <> 3")
		wantEvents(t, follow(t, s.HTTP, query, wantRefusal(t, follow(t, s.HTTP, query, inFirst))), 3, 3)
		wantEvents(t, follow(t, s.HTTP, query, wantRefusal(t, follow(t, s.HTTP, query, inSecond))), 6, 6)
		nodetest.Exec(t, c, "INSERT INTO parts VALUES (1, 'a'), (2, 'a')")
	}
}

func TestCheckpointOfAnUnknownEventSkipsNothing(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "INSERT INTO e (k, n) VALUES ('a', 1), ('a', 2), ('b', 3)")
	const all, one = "SELECT n FROM e", "SELECT n FROM e WHERE k = $1"
	token := wantEvents(t, follow(t, s.HTTP, one, "0/0"), 1, 1)
	wantRefusal(t, follow(t, s.HTTP, one, regexp.MustCompile(`K\w+`).ReplaceAllString(token, "K1")))
	nodetest.Exec(t, c, "SELECT erase_key('e', 'a')")
	wantEvents(t, follow(t, s.HTTP, all, wantRefusal(t, follow(t, s.HTTP, all, token))), 3, 3)
}

func TestCheckpointNamesItsStream(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE other (k text, n int) WITH (append_only, key = 'k')", "INSERT INTO other VALUES ('a', 100)",
		"CREATE VIEW v AS SELECT n FROM e", "INSERT INTO e (k, n) VALUES ('a', 1), ('a', 2)")
	token := wantEvents(t, follow(t, s.HTTP, "TABLE v", "0/0"), 1, 1)
	nodetest.Exec(t, c, "ALTER TABLE e RENAME TO f", "ALTER TABLE f RENAME TO e")
	connected := follow(t, s.HTTP, "TABLE v", token)
	wantEvents(t, connected, 2, 2)
	fixture.AwaitLine(t, connected, "caught_up")
	nodetest.Exec(t, c, "CREATE OR REPLACE VIEW v AS SELECT n FROM other")
	wantRefusal(t, follow(t, s.HTTP, "TABLE v", token))
	wantRefusal(t, connected)
}

func TestCheckpointOfAStreamWithoutAKey(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, createMembers, "CREATE TABLE plain (n int, k text) WITH (append_only)", "INSERT INTO plain VALUES (0, 'x'), (1, 'a'), (2, 'a')", "INSERT INTO plain VALUES (3, 'a')")
	const query = "SELECT n FROM plain WHERE is_member(k)"
	token := wantEvents(t, follow(t, s.HTTP, query, "0/0"), 1, 1)
	nodetest.Exec(t, c, "ALTER TABLE plain ADD note text", "INSERT INTO members VALUES ('x')")
	wantEvents(t, follow(t, s.HTTP, query, token), 2, 3)
}

func TestFollowerBeginsWithTheEventsThatAreKept(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, "", now)
	nodetest.Exec(t, c, "CREATE TABLE plain (n int) WITH (append_only, retention = '1 hour')", "INSERT INTO plain VALUES (1), (2)")
	behind := wantEvents(t, follow(t, s.HTTP, "TABLE plain", "0/0"), 1, 1)
	now.Advance(3 * time.Hour)
	nodetest.Eventually(t, c, "SELECT count(*) FROM plain", "0")
	nodetest.Exec(t, c, "INSERT INTO plain VALUES (3), (4)")
	wantEvents(t, follow(t, s.HTTP, "TABLE plain", wantEvents(t, follow(t, s.HTTP, "TABLE plain", "0/0"), 3, 3)), 4, 4)
	wantRefusal(t, follow(t, s.HTTP, "TABLE plain", behind))
}

func TestCheckpointAfterARestore(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "INSERT INTO e (k, n) VALUES ('a', 1), ('a', 2)")
	restore := func(of *nodetest.Server, n string) *nodetest.Server {
		repo := fixture.NewRepo(t)
		fixture.BackUp(t, of, repo)
		restored := nodetest.StartOn(t, fixture.MustRestore(t, repo, time.Time{}))
		nodetest.Exec(t, restored.Connect(t), "INSERT INTO e (k, n) VALUES ('a', "+n+")")
		return restored
	}
	const query = "SELECT n FROM e WHERE k = $1"
	first, sibling := restore(s, "3"), restore(s, "30")
	t.Run("of the original", func(t *testing.T) {
		wantEvents(t, follow(t, first.HTTP, query, wantEvents(t, follow(t, s.HTTP, query, "0/0"), 1, 1)), 2, 3)
	})
	token := wantEvents(t, follow(t, first.HTTP, query, "0/0"), 1, 3)
	wantRefusal(t, follow(t, sibling.HTTP, query, token))
	wantEvents(t, follow(t, restore(first, "4").HTTP, query, token), 4, 4)
}

func TestTokenOfAnotherPlanResumesFromItsPosition(t *testing.T) {
	t.Parallel()
	if nodetest.OverKafka() {
		t.Skip("keyed streams are refused over a Kafka cluster")
	}
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (k text, n int) WITH (append_only, key = 'k')", "INSERT INTO e VALUES ('a', 1)")
	const query, otherMark = "SELECT n FROM e WHERE k = $1", "~bxh85lqr802w"
	position, _, _ := strings.Cut(wantEvents(t, follow(t, s.HTTP, query, "0/0"), 1, 1), "~")
	nodetest.Exec(t, c, "INSERT INTO e VALUES ('a', 2)")
	resume := func(from string) *bufio.Reader {
		return fixture.SubscribeEvents(t, s.HTTP, url.Values{"query": {query}, "params": {`["a"]`}, "from": {from}}.Encode())
	}
	wantRefusal(t, resume(position+otherMark))
	wantEvents(t, resume(position), 2, 2)
	fixture.AwaitLine(t, resume(position+".1.1.0"), "from="+position)
}

func TestFollowerOfAViewThatSkipsFaults(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW parsed WITH (on_fault = 'skip') AS SELECT n, k::int FROM e", "CREATE MATERIALIZED VIEW above AS TABLE parsed",
		"INSERT INTO e (k, n) VALUES ('1', 1), ('x', 0), ('1', 2)")
	for _, query := range []string{"SELECT n FROM parsed", "SELECT n * k AS n FROM parsed", "SELECT n FROM above"} {
		wantEvents(t, follow(t, s.HTTP, query, "0/0"), 1, 2)
	}
}

func TestStylesOfAFollowerDoNotChangeAView(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "ALTER TABLE e ADD b bytea, ADD f float8", "INSERT INTO e (k, n, b, f) SELECT 'a', generate_series(1, 2), 'ab', 0.123456789012",
		"CREATE MATERIALIZED VIEW written AS SELECT length(b::text || f) - 20 + n AS n FROM e", "CREATE MATERIALIZED VIEW copied AS SELECT n, b FROM e WHERE n > 0",
		"CREATE ROLE ann LOGIN PASSWORD 'pw'", "GRANT SELECT ON written, copied TO ann")
	token := wantEvents(t, follow(t, "ann:pw@"+s.HTTP, "SELECT n FROM copied", "0/0"), 1, 1)
	for _, style := range []string{"bytea_output = escape", "extra_float_digits = -5", "IntervalStyle = iso_8601"} {
		t.Run(style, func(t *testing.T) {
			nodetest.Exec(t, c, "ALTER ROLE ann RESET ALL", "ALTER ROLE ann SET "+style)
			wantEvents(t, follow(t, "ann:pw@"+s.HTTP, "TABLE written", "0/0"), 1, 2)
			wantEvents(t, follow(t, "ann:pw@"+s.HTTP, "SELECT n FROM copied", token), 2, 2)
		})
	}
}
