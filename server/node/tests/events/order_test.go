package events_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/server/node"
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
	nodetest.Exec(t, c, "CREATE TABLE spelled (k jsonb) WITH (append_only, key = 'k', partitions = 7)", "INSERT INTO spelled VALUES ('1'), ('1.0'), ('1.00')")
	nodetest.Expect(t, c, "SELECT max(_revision), count(DISTINCT _partition) FROM spelled", "3|1")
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
	wantEvents(t, fixture.SubscribeEvents(t, s.HTTP, url.Values{"query": {"SELECT n FROM stored WHERE n > $1"}, "params": {"[3]"}, "from": {"0/0"}}.Encode()), 4, 40)
}

func TestUpcastsKeepTheOrderAndTheEventTime(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE timed (k int, n int, ts timestamptz) WITH (append_only, key = 'k', event_time = 'ts', watermark = '1 second')",
		"CREATE MATERIALIZED VIEW upcast AS SELECT n, ts FROM timed WHERE n % 2 = 0 UNION ALL SELECT n + 0, ts FROM timed WHERE n % 2 = 1",
		"CREATE MATERIALIZED VIEW hours WITH (emit = 'on_window_close') AS SELECT time_bucket('1 hour', ts), count(*) FROM upcast GROUP BY 1",
		"INSERT INTO timed SELECT 1, n, timestamptz '2026-01-01Z' + n * interval '1 minute' FROM generate_series(1, 70) n")
	wantEvents(t, fixture.SubscribeEvents(t, s.HTTP, "query=SELECT+n+FROM+upcast&from=0/0"), 1, 70)
	nodetest.Eventually(t, c, "SELECT count FROM hours", "59")
}

// A subscriber of one key reads the heap, and any other subscriber the column store.
func TestCatchingUpByIndexEqualsAScan(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	r, n, positions := rand.New(rand.NewPCG(1, 2)), 0, map[string]int{"0/0": 0}
	for round := range 3 {
		if round > 0 { // another epoch
			repo := fixture.NewRepo(t)
			fixture.BackUp(t, s, repo)
			dir := t.TempDir()
			_, err := node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: repo, Data: dir, Target: backup.Target{Latest: true}})
			fixture.MustSucceed(t, err)
			s = nodetest.StartOn(t, dir)
			c = s.Connect(t)
		}
		for range 3 {
			positions[s.Log.End().String()] = n
			more := 1 + r.IntN(3)
			nodetest.Exec(t, c, "INSERT INTO e (k, n) VALUES ('ab', 0)",
				fmt.Sprintf("INSERT INTO e (k, n) SELECT k, n FROM generate_series(%d, %d) n, unnest('{b,a}'::text[]) k ORDER BY n", n+1, n+more))
			n += more
		}
	}
	subscribe := func(condition, from string) *bufio.Reader {
		return fixture.SubscribeEvents(t, s.HTTP, url.Values{"query": {"SELECT n FROM e WHERE " + condition}, "from": {from}}.Encode())
	}
	const indexed, scanned = "k = 'a' AND n > 0", "k || '' = 'a'"
	for from, seen := range positions {
		for _, order := range [][2]string{{indexed, scanned}, {scanned, indexed}} { // a token has a checksum of the frames before it
			stop := seen + 1 + r.IntN(n-seen)
			wantEvents(t, subscribe(order[1], wantEvents(t, subscribe(order[0], from), seen+1, stop)), stop+1, n)
		}
	}
	wantEvents(t, subscribe("100 / n > 0 AND k = 'a'", "0/0"), 1, n) // a scan would divide by the zero of another key
}

func TestProtobufEventsWithoutKeyOrID(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	fixture.MustAsk(t, s.HTTP, "POST", "/registry/subjects/p-value/versions",
		`{"schemaType": "PROTOBUF", "schema": "syntax = \"proto3\"; message E { string k = 1; string id = 2; int32 n = 3; }"}`)
	nodetest.Exec(t, c, "CREATE TABLE p (k text, id text, n int) WITH (append_only, key = 'k', event_id = 'id', format = 'protobuf')")
	onlyN := func(key []byte, n byte) *kgo.Record {
		return &kgo.Record{Topic: "p", Key: key, Value: []byte{0, 0, 0, 0, 1, 0, 3 << 3, n}}
	}
	producer := fixture.NewProducer(t, s.Kafka)
	fixture.Send(t, producer, onlyN([]byte("a"), 1), onlyN([]byte("a"), 2))
	if producer.ProduceSync(t.Context(), onlyN(nil, 3)).FirstErr() == nil {
		t.Error("an event without a key was accepted")
	}
	nodetest.Eventually(t, c, "SELECT k, _revision, n FROM p ORDER BY n", "a|1|1\na|2|2")
}

func TestFollowersKeepTheirPlaceThroughDefinitions(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE VIEW upcast AS SELECT n FROM e", "INSERT INTO e (k, n) VALUES ('a', 1)")
	subscribe := func(query string, more ...string) *bufio.Reader {
		return fixture.SubscribeEvents(t, s.HTTP, "query="+url.QueryEscape(query)+"&"+strings.Join(more, "&"))
	}
	followers := []*bufio.Reader{subscribe("SELECT n FROM e", "from=0/0"), subscribe("TABLE upcast", "from=0/0"),
		subscribe("SELECT n FROM e WHERE k = $1", "from=0/0", "params="+url.QueryEscape(`["a"]`))}
	for _, events := range followers {
		wantEvents(t, events, 1, 1)
	}
	followers = append(followers, subscribe("SELECT n FROM e"))
	mirror := subscribe("TABLE e", "snapshot=true")
	for i, change := range []string{"ALTER TABLE e ADD note text", "CREATE OR REPLACE VIEW upcast AS SELECT n + 0 AS n FROM e", "ALTER TABLE e DROP note"} {
		insert := "INSERT INTO e (k, n) VALUES ('a', %d)"
		nodetest.Exec(t, c, fmt.Sprintf(insert, 2*i+2), change+"; "+fmt.Sprintf(insert, 2*i+3))
		for _, events := range followers {
			wantEvents(t, events, 2*i+2, 2*i+3)
		}
	}
	fixture.AwaitLine(t, mirror, "must_resnapshot")
}

// pg_dump and its reload use these two statements.
func TestCopyKeepsRevisionsAndTimes(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	const columns = " (k int, n int, at timestamptz DEFAULT clock_timestamp()) WITH (append_only, key = 'k', partitions = 3)"
	nodetest.Exec(t, c, "CREATE TABLE dumped"+columns, "CREATE TABLE reloaded"+columns)
	for _, events := range []int{3, 6000, 3} {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO dumped SELECT i %% 7, -i FROM generate_series(1, %d) i", events), "SELECT count(*) FROM dumped")
		fixture.MustSucceed(t, s.Columnar.Flush())
	}
	if plan := nodetest.Text(t, c, "EXPLAIN TABLE dumped"); !strings.Contains(plan, "in their order") {
		t.Errorf("the events are read in any order:\n%s", plan)
	}
	var dump bytes.Buffer
	_, err := c.PgConn().CopyTo(t.Context(), &dump, "COPY dumped (k, n, at) TO stdout")
	fixture.MustSucceed(t, err)
	_, err = c.PgConn().CopyFrom(t.Context(), &dump, "COPY reloaded (k, n, at) FROM stdin")
	fixture.MustSucceed(t, err)
	nodetest.Expect(t, c, "SELECT count(*) FROM (SELECT *, _revision FROM dumped INTERSECT SELECT *, _revision FROM reloaded) equal", "6006")
}
