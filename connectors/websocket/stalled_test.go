package websocket_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The stalled clients' rows fill the memory for large batches. A subscriber that had to wait for their timeout would get a heartbeat first.
func TestStalledClientsDelayNobodyAndKeepTheirRows(t *testing.T) {
	const upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
	const plain, circuit = "SELECT repeat(body, 6000000) || '!', %d FROM t", "SELECT repeat(body, 6000000) || '!', %d FROM t ORDER BY id LIMIT 1"
	for name, test := range map[string]struct{ query, headers string }{
		"events":  {plain, ""},
		"socket":  {plain, upgrade},
		"circuit": {circuit, upgrade},
	} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.StartWith(t, node.Config{Memory: limit.GiB})
			nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY, body text)", "INSERT INTO t VALUES (1, '^')",
				"ALTER ROLE miracledb SET miracledb.live_query_memory = '1GB'")
			first := stallInRow(t, s.HTTP, fmt.Sprintf(test.query, 0), test.headers)
			for i := range 11 {
				stallInRow(t, s.HTTP, fmt.Sprintf(plain, i+1), test.headers)
			}
			last := stallInRow(t, s.HTTP, fmt.Sprintf(test.query, 12), test.headers)
			response, err := http.Get("http://" + s.HTTP + snapshotOf("SELECT repeat('y', 1000000) FROM t"))
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = response.Body.Close() }()
			for lines := bufio.NewReader(response.Body); ; {
				line, err := lines.ReadString('\n')
				if err != nil || strings.HasPrefix(line, ":") {
					t.Fatalf("got %q and %v before the row", line, err)
				}
				if strings.Contains(line, strings.Repeat("y", 1000000)) {
					break
				}
			}
			for _, stalled := range []io.Reader{first, last} {
				upToEnd, err := bufio.NewReader(stalled).ReadString('!')
				if n := strings.Count(upToEnd, "^"); n != 6000000 || err != nil {
					t.Errorf("a stalled client got %d bytes of its row: %v", n, err)
				}
			}
		})
	}
}

func snapshotOf(query string) string {
	return "/v1/subscribe?snapshot=true&query=" + url.QueryEscape(query)
}

// stallInRow subscribes, and stops reading inside a row of carets. It returns the connection's bytes from the first caret on.
func stallInRow(t *testing.T, address, query, headers string) io.Reader {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\n%s\r\n", snapshotOf(query), address, headers); err != nil {
		t.Fatal(err)
	}
	_ = conn.SetReadDeadline(time.Now().Add(3 * time.Minute))
	var got []byte
	for buf := make([]byte, 4096); !strings.Contains(string(got), "^^^^^^^^"); {
		n, err := conn.Read(buf)
		if err != nil {
			t.Fatalf("%v after %.1000s", err, got)
		}
		got = append(got, buf[:n]...)
	}
	return io.MultiReader(bytes.NewReader(got[bytes.Index(got, []byte("^^^^^^^^")):]), conn)
}
