package events_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// wantEvents reads the events whose column n runs from first to last, and returns the token of the last.
func wantEvents(t *testing.T, events *bufio.Reader, first, last int) (token string) {
	t.Helper()
	for first <= last {
		line, err := events.ReadString('\n')
		fixture.MustSucceed(t, err)
		var frame struct {
			Type, Token string
			After       map[string]int
		}
		if json.Unmarshal([]byte(strings.TrimPrefix(line, "data: ")), &frame) != nil || frame.Type == "progress" {
			continue
		}
		if len(frame.After) != 1 || frame.After["n"] != first {
			t.Fatalf("got %s, want the event %d", line, first)
		}
		first, token = first+1, frame.Token
	}
	return token
}

func TestSubscriberOfOneKey(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	add := func(first, last int) {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO e (k, n) SELECT k, n FROM generate_series(%d, %d) n, unnest('{a,b}'::text[]) k ORDER BY n", first, last))
	}
	nodetest.Exec(t, c, "CREATE TABLE wanted AS SELECT 'a' AS k", "CREATE ROLE ann", "GRANT SELECT ON e TO ann", "ALTER TABLE e ENABLE ROW LEVEL SECURITY",
		"CREATE POLICY own ON e USING (k = 'a')", "CREATE VIEW secured AS SELECT n FROM e", "ALTER VIEW secured OWNER TO ann")
	add(1, 20)
	position := s.Log.End().String()
	add(21, 40)
	subscribe := func(query, params, from string) *bufio.Reader {
		return fixture.SubscribeEvents(t, s.HTTP, url.Values{"query": {query}, "params": {params}, "from": {from}}.Encode())
	}
	inCircuit := subscribe("SELECT n FROM e WHERE k IN (TABLE wanted)", "", "0/0")
	wantEvents(t, inCircuit, 1, 40)
	open := []*bufio.Reader{inCircuit}
	for _, q := range [][2]string{{"SELECT n FROM e WHERE k = $1", `["a"]`}, {"TABLE secured", ""}} {
		wantEvents(t, subscribe(q[0], q[1], position), 21, 40)
		resumed := subscribe(q[0], q[1], wantEvents(t, subscribe(q[0], q[1], "0/0"), 1, 7))
		wantEvents(t, resumed, 8, 40)
		open = append(open, resumed)
	}
	other := subscribe("SELECT n FROM e WHERE k = $1", `["c"]`, "0/0")
	add(41, 60)
	for _, events := range open {
		wantEvents(t, events, 41, 60)
	}
	nodetest.Exec(t, c, "INSERT INTO e (k, n) VALUES ('c', 99)", "ALTER POLICY own ON e USING (k = 'b')")
	wantEvents(t, other, 99, 99)
	fixture.AwaitLine(t, open[2], "must_resnapshot")
}

func TestEventsOfAKeyShareAPartition(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	post(t, s, `{"topic": "e", "key": "a", "partition": 0, "value": {}}, {"topic": "e", "key": "a", "partition": 1, "value": {}}`, 400, "several partitions")
	nodetest.Exec(t, c, "CREATE TABLE by_tenant (k int, _key text) WITH (append_only, key = 'k', partitions = 4)",
		"INSERT INTO by_tenant SELECT 1, i FROM generate_series(1, 20) i")
	post(t, s, `{"topic": "by_tenant", "key": "x", "value": {"k": 1}}, {"topic": "by_tenant", "key": "y", "value": {"k": 1}}`, 200, `"revision":22`)
	nodetest.Eventually(t, c, "SELECT count(*), count(DISTINCT _partition) FROM by_tenant", "22|1")
}

func TestUpcastsKeepTheOrder(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "INSERT INTO e (k, n) SELECT 'a', generate_series(1, 20)",
		`CREATE VIEW upcast AS SELECT n FROM e WHERE n % 3 = 0 UNION ALL SELECT unnest(ARRAY[n]) FROM e WHERE n % 3 = 1
		 UNION ALL SELECT u FROM e, unnest(ARRAY[n]) u WHERE n % 3 = 2`,
		"CREATE MATERIALIZED VIEW stored AS TABLE upcast")
	plain, stored := fixture.SubscribeEvents(t, s.HTTP, "relation=upcast&from=0/0"), fixture.SubscribeEvents(t, s.HTTP, "relation=stored&from=0/0")
	nodetest.Exec(t, c, "INSERT INTO e (k, n) SELECT 'a', generate_series(21, 40)")
	wantEvents(t, stored, 1, 40)
	wantEvents(t, plain, 1, 40)
}
