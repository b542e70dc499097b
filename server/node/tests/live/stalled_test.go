package live

import (
	"bufio"
	"bytes"
	"io"
	"net/url"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// These tests measure the heap of the process, so none of them is parallel.

func TestStalledSubscribersShareALargeValue(t *testing.T) {
	for name, query := range map[string]string{
		"no circuit":    "SELECT id, body FROM t",
		"circuit":       "SELECT id, body FROM t ORDER BY id LIMIT 5",
		"key and order": "SELECT min(id) AS id, body FROM t GROUP BY body ORDER BY body",
	} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.StartWith(t, node.Config{Memory: 4 * limit.GiB})
			c := s.Connect(t)
			nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, body text)", "INSERT INTO t VALUES (1, repeat('x', 5000000))")
			request := "snapshot=true&query=" + url.QueryEscape(query)
			var stalled []*bufio.Reader
			before := 0.0
			for i := range 16 {
				stalled = append(stalled, stall(t, s.HTTP, request, "progress"))
				_, err := stalled[i].Peek(100)
				fixture.MustSucceed(t, err)
				if i == 0 {
					before = fixture.LiveHeap()
				}
			}
			wantHeap(t, before, 30*limit.MiB)
			for _, lines := range stalled {
				wantIDs(t, lines, 1, 1, `"body":"`+strings.Repeat("x", 5000000)+`"}`)
			}
		})
	}
}

// stallSnapshots has each of several subscribers stall in a snapshot of its own, which later changes then leave far behind. The server
// closes a connection that stalls for a minute, so the snapshots are small enough for a busy machine.
func stallSnapshots(t *testing.T, s *nodetest.Server, count int, subscribe func(query string)) {
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT i AS id, 0 AS n FROM generate_series(1, 1000) i", "ALTER TABLE t ADD PRIMARY KEY (id)")
	const query = "SELECT id, repeat('x', 4000) || n AS body FROM t ORDER BY id LIMIT 1000"
	witness := fixture.SubscribeEvents(t, s.HTTP, "query="+url.QueryEscape(query))
	fixture.AwaitLine(t, witness, `"end"`)
	for range count {
		subscribe(query)
		for range 3 {
			nodetest.Exec(t, c, "UPDATE t SET n = n + 1")
			fixture.AwaitLine(t, witness, `"end"`)
		}
	}
}

func TestASnapshotEndsWithItsSubscription(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: 4 * limit.GiB})
	var stalled []*bufio.Reader
	before := 0.0
	stallSnapshots(t, s, 4, func(query string) {
		if len(stalled) == 1 {
			before = fixture.LiveHeap()
		}
		stalled = append(stalled, stall(t, s.HTTP, "snapshot=true&query="+url.QueryEscape(query), `"id":1,`))
	})
	wantHeap(t, before, 6*limit.MiB)
	for _, lines := range stalled {
		rest, err := io.ReadAll(lines)
		if err != nil || !bytes.Contains(rest, []byte("must_resnapshot")) || bytes.Contains(rest, []byte(`"end"`)) {
			t.Fatalf("the subscriber got the end of its snapshot, or no must_resnapshot: %v", err)
		}
	}
}

// Clients apply the frames of a multiplexed connection at its next commit, so half a snapshot must be followed by none.
func TestAMultiplexedSnapshotIsWholeOrHasNoCommit(t *testing.T) {
	if got := readStalledSnapshots(t, 4*limit.GiB, 1); got["whole"] != 1 {
		t.Errorf("with enough memory: %v, want the whole snapshot", got)
	}
	if got := readStalledSnapshots(t, 400*limit.MiB, 4); got["closed"] == 0 {
		t.Errorf("beyond the share: %v, want a closed connection", got)
	}
}

// readStalledSnapshots counts how the snapshots of multiplexed connections end.
func readStalledSnapshots(t *testing.T, memory limit.Bytes, count int) map[string]int {
	s := nodetest.StartWith(t, node.Config{Memory: memory})
	defer s.Stop(t)
	var pages []*page
	stallSnapshots(t, s, count, func(query string) {
		p := openPage(t, s.HTTP, "")
		p.subscribe(query)
		_, err := p.read()
		fixture.MustSucceed(t, err)
		pages = append(pages, p)
	})
	outcomes := map[string]int{}
	for _, p := range pages {
		rows := 0
		f, err := p.read()
		for ; err == nil && f.Type == "snapshot"; f, err = p.read() {
			rows++
		}
		switch {
		case f.Type == "commit" && rows == 1000:
			outcomes["whole"]++
		case websocket.CloseStatus(err) == websocket.StatusGoingAway:
			outcomes["closed"]++
		default:
			t.Fatalf("after %d rows: %s %v", rows, f.Type, err)
		}
		p.close()
	}
	return outcomes
}
