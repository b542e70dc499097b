package events_test

import (
	"bufio"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// createMembers makes the view secured, which shows the events of the keys a and b through a policy.
const createMembers = `CREATE TABLE members (k text PRIMARY KEY); INSERT INTO members VALUES ('a'), ('b');
	CREATE FUNCTION is_member(text) RETURNS bool LANGUAGE sql STABLE AS 'SELECT EXISTS (SELECT FROM members WHERE k = $1)';
	CREATE ROLE ann LOGIN PASSWORD 'pw'; GRANT SELECT ON e, members TO ann; ALTER TABLE e ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON e USING (is_member(k));
	CREATE VIEW secured AS SELECT k, n FROM e; ALTER VIEW secured OWNER TO ann`

func follow(t *testing.T, address, query, from string) *bufio.Reader {
	t.Helper()
	arguments := url.Values{"query": {query}, "from": {from}, "follow": {"true"}}
	if strings.Contains(query, "$1") {
		arguments.Set("params", `["a"]`)
	}
	return fixture.SubscribeEvents(t, address, arguments.Encode())
}

func TestFollowersOfAllShapesKeepTheirPlace(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	add := func(first int) {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO e (k, n) VALUES ('x', 0), ('a', %d), ('x', 0), ('a', %d)", first, first+1))
	}
	add(1)
	nodetest.Exec(t, c, createMembers, "CREATE MATERIALIZED VIEW stored AS SELECT k, n FROM e", "CREATE MATERIALIZED VIEW counted AS SELECT k, count(*) FROM members GROUP BY k")
	queries := []string{
		"SELECT n FROM secured WHERE 100 / n > 0",
		"SELECT n FROM secured WHERE k = $1",
		"SELECT n FROM e WHERE k = $1 ORDER BY _revision",
		"SELECT n FROM e WHERE k IN (SELECT k FROM counted) ORDER BY _position, _revision",
		"SELECT n FROM e JOIN members USING (k)",
		"WITH odd AS (SELECT n FROM e WHERE n % 2 = 1) SELECT n FROM odd UNION ALL SELECT n + 1 FROM odd",
		"SELECT u AS n FROM e, unnest(ARRAY[n, n + 1]) u WHERE n % 2 = 1",
		"SELECT n FROM stored WHERE n > 0",
		"SELECT n FROM stored WHERE k = $1",
	}
	connected, tokens := make([]*bufio.Reader, len(queries)), make([]string, len(queries))
	for i, query := range queries {
		connected[i] = follow(t, s.HTTP, query, "0/0")
		tokens[i] = wantEvents(t, connected[i], 1, 1)
	}
	last := 1
	for _, change := range []string{"CREATE ROLE zed", "ALTER TABLE e ADD note text", "SELECT erase_key('e', 'x')", "ALTER TABLE members ADD since date",
		"CREATE OR REPLACE FUNCTION is_member(text) RETURNS bool LANGUAGE sql STABLE AS 'SELECT $1 IN (SELECT k FROM members)'",
		"ALTER POLICY own ON e USING (k IN (SELECT k FROM members))", "CREATE OR REPLACE MATERIALIZED VIEW stored AS SELECT k, n + 0 AS n FROM e"} {
		nodetest.Exec(t, c, change)
		add(last + 2)
		for i, query := range queries {
			t.Run(change+"/"+query, func(t *testing.T) {
				wantEvents(t, follow(t, s.HTTP, query, tokens[i]), last+1, last+3)
				tokens[i] = wantEvents(t, connected[i], last+1, last+2)
			})
		}
		if t.Failed() {
			return
		}
		last += 2
	}
	s.Stop(t)
	s = nodetest.StartOn(t, s.Data)
	for i, query := range queries {
		wantEvents(t, follow(t, s.HTTP, query, tokens[i]), last+1, last+1)
	}
}

func TestFollowerGetsWhatItMayReadAtTheDelivery(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, createMembers, "INSERT INTO e (k, n) VALUES ('b', 1), ('a', 2), ('b', 3), ('c', 3), ('a', 4)")
	connected := follow(t, "ann:pw@"+s.HTTP, "SELECT n FROM e", "0/0")
	token := wantEvents(t, connected, 1, 2)
	wantEvents(t, connected, 3, 4)
	nodetest.Exec(t, c, "UPDATE members SET k = 'c' WHERE k = 'b'; INSERT INTO e (k, n) VALUES ('b', 0), ('c', 5)")
	wantEvents(t, connected, 5, 5)
	wantEvents(t, follow(t, "ann:pw@"+s.HTTP, "SELECT n FROM e", token), 3, 5)
	nodetest.Exec(t, c, "REVOKE SELECT ON members FROM ann", "INSERT INTO e (k, n) VALUES ('a', 6)")
	fixture.AwaitLine(t, connected, "42501")
}

func TestFollowerOfAViewIsNotToldOfItsInput(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW parsed AS SELECT k::int AS n FROM e", "CREATE ROLE ann LOGIN PASSWORD 'pw'", "GRANT SELECT ON parsed TO ann", "INSERT INTO e (k) VALUES ('1')")
	events := follow(t, "ann:pw@"+s.HTTP, "TABLE parsed", "0/0")
	token := wantEvents(t, events, 1, 1)
	nodetest.Exec(t, c, "INSERT INTO e (k) VALUES ('secret'), ('2')")
	if rest, _ := events.ReadString(0); !strings.Contains(rest, "55000") || strings.Contains(rest, "secret") {
		t.Errorf("the follower of a failing view got %s", rest)
	}
	nodetest.Exec(t, c, "SELECT erase_key('e', 'secret')")
	wantEvents(t, follow(t, "ann:pw@"+s.HTTP, "TABLE parsed", token), 2, 2)
}

func TestCheckpointInsideAnAppendOutlastsAnErasure(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "INSERT INTO e (k, n) VALUES ('ann', 1), ('ann', 2), ('bob', 3), ('bob', 4)")
	subscribe := func(query, from string) *bufio.Reader {
		return fixture.SubscribeEvents(t, s.HTTP, url.Values{"query": {query}, "from": {from}}.Encode())
	}
	const all, one = "SELECT n FROM e", "SELECT n FROM e WHERE k = 'ann'"
	events := subscribe(all, "0/0")
	erased, kept, ofKey := wantEvents(t, events, 1, 1), wantEvents(t, events, 2, 3), wantEvents(t, subscribe(one, "0/0"), 1, 1)
	awaitErasure(t, c, nodetest.Text(t, c, "SELECT erase_key('e', 'ann')"))
	nodetest.Exec(t, c, "INSERT INTO e (k, n) VALUES ('ann', 5)")
	wantEvents(t, subscribe(all, erased), 3, 5)
	wantEvents(t, subscribe(all, kept), 4, 5)
	wantEvents(t, subscribe(one, ofKey), 5, 5)
}

func TestFollowRefusesRowsThatAreNoEvents(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, createMembers, "CREATE TABLE plain (k text, n int) WITH (append_only)", "INSERT INTO plain VALUES ('a', 1), ('x', 0), ('a', 2)")
	for _, query := range []string{"TABLE members", "SELECT count(*) FROM e", "SELECT DISTINCT k FROM e", "TABLE e LIMIT 1", "TABLE e ORDER BY n", "TABLE e ORDER BY _revision DESC",
		"SELECT n FROM e FULL JOIN members USING (k)", "SELECT e.n FROM e JOIN plain USING (k)", "SELECT n FROM e UNION ALL SELECT n FROM plain", "SELECT 1"} {
		answer, err := (&http.Client{Timeout: time.Minute}).Get("http://" + s.HTTP + "/v1/subscribe?follow=true&query=" + url.QueryEscape(query))
		fixture.MustSucceed(t, err)
		if answer.StatusCode != http.StatusBadRequest {
			t.Fatalf("%s: %s", query, answer.Status)
		}
		fixture.AwaitLine(t, bufio.NewReader(answer.Body), "0A000")
		fixture.MustSucceed(t, answer.Body.Close())
	}
	const unkeyed = "SELECT n FROM plain WHERE is_member(k)"
	wantEvents(t, follow(t, s.HTTP, unkeyed, wantEvents(t, follow(t, s.HTTP, unkeyed, "0/0"), 1, 1)), 2, 2)
}

func TestLongCatchUpSeesThatAMemberHasLeft(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, createMembers, "INSERT INTO e (k, n) SELECT 'a', generate_series(1, 40)", "INSERT INTO e (k, n) VALUES ('b', 0), ('a', 41)")
	events := follow(t, s.HTTP, "SELECT n, repeat(k, 1000000) FROM secured", "0/0") // The backlog exceeds the buffers of a socket.
	for n := 1; n <= 41; {
		line, err := events.ReadString('\n')
		fixture.MustSucceed(t, err)
		if !strings.Contains(line, `"after"`) {
			continue
		}
		if !strings.Contains(line, fmt.Sprintf(`{"n":%d,`, n)) {
			t.Fatalf("got %.120s, want the event %d", line, n)
		}
		if n == 1 {
			nodetest.Exec(t, c, "DELETE FROM members WHERE k = 'b'", "SET miracledb.read = latest", "SELECT count(*) FROM e", "SELECT pg_sleep(1.1)")
		}
		n++
	}
}

func TestFollowerTakesOverTheTokenOfASubscriber(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, createMembers, "INSERT INTO e (k, n) VALUES ('a', 1)", "CREATE MATERIALIZED VIEW joined AS SELECT n FROM e JOIN lookup(members) m USING (k)")
	ofCircuit := wantEvents(t, fixture.SubscribeEvents(t, s.HTTP, "query=SELECT+n+FROM+secured&from=0/0"), 1, 1)
	ofStoredRows := wantEvents(t, follow(t, s.HTTP, "TABLE joined", "0/0"), 1, 1)
	nodetest.Exec(t, c, "ALTER TABLE e ADD note text", "INSERT INTO e (k, n) VALUES ('a', 2)")
	wantEvents(t, follow(t, s.HTTP, "SELECT n FROM secured", ofCircuit), 2, 2)
	wantEvents(t, follow(t, s.HTTP, "TABLE joined", ofStoredRows), 2, 2)
	fixture.AwaitLine(t, follow(t, s.HTTP, "SELECT n FROM e", ofStoredRows), "must_resnapshot")
}
