package live

import (
	"bufio"
	"net/url"
	"strings"
	"testing"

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
