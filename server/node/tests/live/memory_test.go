package live

import (
	"bufio"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// These tests measure the heap of the process, so none of them is parallel.

// wantHeap fails if the heap stays more than most above its earlier size. Until the sockets are full, a collection finds fresh garbage alive.
func wantHeap(t *testing.T, before float64, most limit.Bytes) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); ; {
		grown := limit.Bytes(fixture.LiveHeap() - before)
		if grown <= most {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the heap has grown by %v, want at most %v", grown, most)
		}
	}
}

// stall subscribes over a connection with a small buffer, and reads up to a line that contains part.
func stall(t *testing.T, address, query, part string) *bufio.Reader {
	conn, err := net.Dial("tcp", address)
	fixture.MustSucceed(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	fixture.MustSucceed(t, conn.(*net.TCPConn).SetReadBuffer(64<<10))
	_, err = fmt.Fprintf(conn, "GET /v1/subscribe?%s HTTP/1.0\r\nHost: %s\r\n\r\n", query, address)
	fixture.MustSucceed(t, err)
	lines := bufio.NewReader(conn)
	fixture.AwaitLine(t, lines, part)
	return lines
}

// wantIDs reads the messages with the ids from first to last, each of which must have a text.
func wantIDs(t *testing.T, lines *bufio.Reader, first, last int, text string) {
	t.Helper()
	for first <= last {
		line, err := lines.ReadString('\n')
		fixture.MustSucceed(t, err)
		if !strings.HasPrefix(line, "data: ") || strings.Contains(line, `"progress"`) {
			continue
		}
		if !strings.Contains(line, fmt.Sprintf(`"after":{"id":%d,`, first)) || !strings.Contains(line, text) {
			t.Fatalf("got %.200s, want the row %d with %s", line, first, text)
		}
		first++
	}
}

func TestStalledSubscribersShareABound(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: 256 * limit.MiB})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, body text)", "INSERT INTO t SELECT i, repeat(md5(i::text), 64) FROM generate_series(1, 4000) i")
	var stalled []*bufio.Reader
	for range 30 {
		stalled = append(stalled, stall(t, s.HTTP, "relation=t", "progress"))
	}
	snapshot := stall(t, s.HTTP, "relation=t&snapshot=true", `"id":1,`)
	before := fixture.LiveHeap()
	nodetest.Exec(t, c, "UPDATE t SET body = body || '!'")
	for _, lines := range stalled {
		wantIDs(t, lines, 1, 1, `"update"`)
	}
	wantIDs(t, stall(t, s.HTTP, "relation=t&snapshot=true", `"id":1,`), 2, 4000, `!"`)
	wantHeap(t, before, 90*limit.MiB)
	wantIDs(t, stalled[0], 2, 4000, `"update"`)
	wantIDs(t, snapshot, 2, 4000, `"type":"snapshot"`)
	wantIDs(t, snapshot, 1, 4000, `"update"`)
}

func TestStalledSubscribersOfACircuitShareItsChange(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: 4 * limit.GiB})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t SELECT i, 0 FROM generate_series(1, 40000) i")
	query := url.Values{"query": {"SELECT id, repeat(n::text, 50) FROM t WHERE n >= $1 ORDER BY id"}, "params": {"[0]"}}.Encode()
	var stalled []*bufio.Reader
	for range 30 {
		stalled = append(stalled, stall(t, s.HTTP, query, `"end"`))
	}
	before := fixture.LiveHeap()
	nodetest.Exec(t, c, "UPDATE t SET n = 1")
	for _, lines := range stalled {
		wantIDs(t, lines, 1, 1, `"update"`)
	}
	wantHeap(t, before, 80*limit.MiB)
	wantIDs(t, stalled[0], 2, 40000, `"update"`)
}

func TestSlowFollowerDelaysNoErasure(t *testing.T) {
	skipOverKafka(t)
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (id int, k text, body text) WITH (append_only, key = 'k')")
	for i := range 200 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO e SELECT i, 'kept', repeat(md5(i::text), 200) FROM generate_series(%d, %d) i", 10*i+1, 10*i+10))
	}
	nodetest.Exec(t, c, "INSERT INTO e VALUES (0, 'erased', '')", "INSERT INTO e VALUES (2001, 'kept', '')")
	follower := stall(t, s.HTTP, "relation=e&from=0/0", `"id":1,`)
	erasure := nodetest.Text(t, c, "SELECT erase_key('e', 'erased')")
	nodetest.Eventually(t, c, "SELECT erasure_status("+erasure+")->>'complete'", "true")
	wantIDs(t, follower, 2, 2001, `"kept"`)
}

func TestCursorsShareABound(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: 256 * limit.MiB})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('calm')", "CREATE TABLE e (id int, body text, mood mood, tags int[]) WITH (append_only)",
		"INSERT INTO e SELECT i, repeat(md5(i::text), 32), 'calm', ARRAY[i, NULL] FROM generate_series(1, 15000) i", "ALTER TABLE e ADD added int DEFAULT 7",
		"CREATE TABLE wide AS SELECT i AS id, repeat(md5(i::text), 512) AS body FROM generate_series(1, 500) i", "SELECT count(*) FROM e")
	fixture.MustSucceed(t, s.Columnar.Flush())
	before := fixture.LiveHeap()
	var last *pgx.Conn
	for range 40 {
		last = s.Connect(t)
		nodetest.Exec(t, last, "SET miracledb.route = row", "BEGIN", "DECLARE events SCROLL CURSOR FOR TABLE e", "MOVE 2000 FROM events", "DECLARE wide CURSOR FOR TABLE wide", "MOVE 1 FROM wide")
	}
	wantHeap(t, before, 90*limit.MiB)
	nodetest.Exec(t, last, "DECLARE narrow CURSOR FOR SELECT id, mood, tags, added FROM e")
	got := strings.Split(nodetest.Text(t, last, "FETCH ALL FROM narrow"), "\n")
	for i, line := range got {
		if want := fmt.Sprintf("%d|calm|{%[1]d,NULL}|7", i+1); line != want || len(got) != 15000 {
			t.Fatalf("row %d of %d is %s, want %s", i+1, len(got), line, want)
		}
	}
	if first := nodetest.Text(t, last, "FETCH ABSOLUTE 1500 FROM events"); !strings.HasPrefix(first, "1500|") {
		t.Errorf("the cursor has gone back to %.20s", first)
	}
	state := ""
	for i := 0; i < 1000 && state == ""; i++ {
		_, err := last.Exec(t.Context(), fmt.Sprintf("DECLARE c%d CURSOR FOR TABLE wide; MOVE 1 FROM c%[1]d", i))
		if err != nil {
			state = fixture.StateOfError(err)
		}
	}
	if state != "53200" {
		t.Errorf("a session's cursors have ended with %q, want 53200", state)
	}
	nodetest.Exec(t, last, "ROLLBACK")
	nodetest.Expect(t, last, "SELECT count(body) FROM wide", "500")
}

// Each session holds less than it is always allowed to.
func TestManySessionsWithOneWideRow(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	before, refused := fixture.LiveHeap(), 0
	for range 150 {
		_, err := s.Connect(t).Exec(t.Context(), "BEGIN; DECLARE c NO SCROLL CURSOR FOR SELECT repeat('x', 1000000) || i FROM generate_series(1, 9) i; FETCH 1 FROM c")
		if err != nil && fixture.StateOfError(err) != "53200" {
			t.Fatal(err)
		}
		if err != nil {
			refused++
		}
	}
	if refused == 0 || refused > 130 {
		t.Errorf("%d of 150 cursors are refused", refused)
	}
	wantHeap(t, before, 130*limit.MiB)
	nodetest.Expect(t, s.Connect(t), "SELECT count(*) FROM generate_series(1, 1000)", "1000")
}

func TestStateOfALiveQueryOutgrowsItsMemory(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: 256 * limit.MiB})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, team int, body text)",
		"INSERT INTO t SELECT i, i % 1000, repeat(md5(i::text), 32) FROM generate_series(1, 40000) i")
	const ofTeam = "SELECT count(DISTINCT body)::int AS n FROM t WHERE team = $1"
	p := openPage(t, s.HTTP, "")
	all := p.subscribe("SELECT count(DISTINCT body)::int AS n FROM t")
	p.await(all, `{"n":40000}`)
	first, second := p.subscribe(ofTeam, 1), p.subscribe(ofTeam, 2)
	p.await(first, `{"n":40}`)
	p.await(second, `{"n":40}`)
	nodetest.Exec(t, c, "UPDATE t SET body = NULL WHERE id = 2", "UPDATE t SET body = repeat(md5('3'), 32) WHERE team = 1")
	p.await(all, `{"n":39959}`)
	p.await(first, `{"n":1}`)
	p.await(second, `{"n":39}`)
	if got := s.LiveQueries(); got.Reruns > 0 || got.Memory > 14*limit.MiB {
		t.Errorf("the live queries were run whole, or exceed their limit: %+v", got)
	}
}

// An open result of the analytical engine takes far more than one of the row executor.
func TestCursorsBeyondTheEngineUseTheRowExecutor(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: 256 * limit.MiB})
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t AS SELECT i AS id, repeat(md5(i::text), 64) AS body FROM generate_series(1, 12000) i", "SELECT count(*) FROM t")
	before := fixture.LiveHeap()
	for range 30 {
		nodetest.Exec(t, s.Connect(t), "BEGIN", "DECLARE c NO SCROLL CURSOR FOR TABLE t", "MOVE 2 FROM c")
	}
	wantHeap(t, before, 50*limit.MiB)
}
