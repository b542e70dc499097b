package events_test

import (
	"bufio"
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// readUntilCaughtUp returns the rows before the message that says so, and the token of that message.
func readUntilCaughtUp(t *testing.T, events *bufio.Reader) (rows, token string) {
	t.Helper()
	for {
		line, err := events.ReadString('\n')
		fixture.MustSucceed(t, err)
		var frame struct {
			Token    string
			After    json.RawMessage
			CaughtUp bool `json:"caught_up"`
		}
		if json.Unmarshal([]byte(strings.TrimPrefix(line, "data: ")), &frame) == nil && frame.CaughtUp {
			return rows, frame.Token
		}
		rows += string(frame.After)
	}
}

func TestFollowerIsToldThatItHasCaughtUp(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW stored AS SELECT n FROM e WHERE k = 'a'", "INSERT INTO e (k, n) VALUES ('a', 1), ('b', 5)", "INSERT INTO e (k, n) VALUES ('a', 2)")
	for query, want := range map[string]string{
		"SELECT n FROM e WHERE n < 3":                   `{"n":1}{"n":2}`,
		"SELECT n FROM e WHERE k = 'a'":                 `{"n":1}{"n":2}`,
		"SELECT n FROM e WHERE k IN (SELECT 'a'::text)": `{"n":1}{"n":2}`,
		"TABLE stored":                                  `{"n":1}{"n":2}`,
		"SELECT n FROM e WHERE n > 9":                   "",
	} {
		from := "0/0"
		for _, want := range []string{want, ""} {
			var got string
			got, from = readUntilCaughtUp(t, fixture.SubscribeEvents(t, s.HTTP, url.Values{"query": {query}, "from": {from}}.Encode()))
			if got != want || strings.HasPrefix(from, "0/0") {
				t.Errorf("%s has caught up at %s after %s, want %s", query, from, got, want)
			}
		}
	}
}

func TestFollowersOfAViewKeepTheirPlace(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW stored AS SELECT n FROM e", "INSERT INTO e (k, n) VALUES ('bob', 0)", "TABLE stored", "INSERT INTO e (k, n) VALUES ('ann', 1)")
	subscribe := func(more string) *bufio.Reader { return fixture.SubscribeEvents(t, s.HTTP, "relation=stored&"+more) }
	from := func(token string) *bufio.Reader { return subscribe("from=" + url.QueryEscape(token)) }
	connected, mirror := from("0/0"), subscribe("snapshot=true")
	behind := wantEvents(t, connected, 0, 0)
	away, mirrored := wantEvents(t, connected, 1, 1), wantEvents(t, mirror, 0, 1)

	awaitErasure(t, c, nodetest.Text(t, c, "SELECT erase_key('e', 'bob')"))
	nodetest.Exec(t, c, "INSERT INTO e (k, n) VALUES ('ann', 2)")
	wantEvents(t, connected, 2, 2)
	wantEvents(t, from(away), 2, 2)
	wantEvents(t, from("0/0"), 1, 2)
	for _, told := range []*bufio.Reader{mirror, from(mirrored), from(behind)} {
		fixture.AwaitLine(t, told, "must_resnapshot")
	}

	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW stored AS SELECT n + 10 AS n FROM e", "TABLE stored", "INSERT INTO e (k, n) VALUES ('ann', 3)")
	fixture.AwaitLine(t, connected, "must_resnapshot") // the replacement is another relation, with a history of its own
	wantEvents(t, from("0/0"), 11, 13)
}

func TestReadersOfAViewThatAreBehindGoOnAfterErasures(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW items AS SELECT i AS n FROM e, unnest(ARRAY[n, n]) i", "CREATE MATERIALIZED VIEW odd AS SELECT n FROM items WHERE n % 2 = 1",
		"INSERT INTO e (k, n) VALUES ('bob', 1), ('ann', 1)")
	behind := nodetest.Text(t, c, "SELECT max(_token) FROM changes('odd', since => '0/0', follow => false)")
	mirrored := nodetest.Text(t, c, "SELECT max(_token) FROM changes('odd', snapshot => true, follow => false)")
	nodetest.Exec(t, c, "INSERT INTO e (k, n) VALUES ('bob', 1), ('ann', 2), ('ann', 3)", "SELECT erase_key('e', 'bob')", "INSERT INTO e (k, n) VALUES ('eve', 5), ('ann', 1)")
	awaitErasure(t, c, nodetest.Text(t, c, "SELECT erase_key('e', 'eve')"))
	nodetest.Exec(t, c, "INSERT INTO e (k, n) VALUES ('ann', 7)")
	s.Stop(t)
	s = nodetest.StartOn(t, s.Data)
	c = s.Connect(t)
	since := func(view, token string) string {
		return "SELECT string_agg(n::text, ' ') FROM changes('" + view + "', since => '" + token + "', follow => false)"
	}
	fixture.WantOutcomes(t, c, since("items", behind), "2 2 3 3 1 1 7 7", since("odd", behind), "3 3 1 1 7 7", since("odd", mirrored), "55000")
	if got, _ := readUntilCaughtUp(t, fixture.SubscribeEvents(t, s.HTTP, "relation=odd&from="+url.QueryEscape(behind))); got != `{"n":3}{"n":3}{"n":1}{"n":1}{"n":7}{"n":7}` {
		t.Errorf("a subscriber gets %s", got)
	}
	fixture.WantOutcomes(t, c, "SELECT remove_events('e', 'n = 3')", "1", since("odd", behind), "55000")
}
