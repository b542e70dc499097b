package live

import (
	"bufio"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// The test takes all room for wide rows, so the circuits of t must wait, and those of another table must not.
func TestCircuitsAndPlainQueriesTakeTurnsWithWideRows(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, body text)", "CREATE TABLE narrow (id int PRIMARY KEY)")
	p, other := openPage(t, s.HTTP, ""), openPage(t, s.HTTP, "")
	var stalled []*bufio.Reader
	for i := range 20 {
		p.subscribe(fmt.Sprintf("SELECT max(length(body)) AS n FROM t WHERE id > -%d", i))
		query := fmt.Sprintf("SELECT id, body, %d FROM t", min(i, 17)) // The last ones share a channel.
		stalled = append(stalled, stall(t, s.HTTP, "query="+url.QueryEscape(query), "progress"))
	}
	p.settle()
	all := s.Bus.Feed.NewPermit()
	defer all.Release()
	fixture.MustSucceed(t, all.Cover(t.Context(), int64(limit.GiB)))
	before := s.LiveQueries().Memory
	nodetest.Exec(t, c, "INSERT INTO t SELECT i, repeat('x', 1000000) FROM generate_series(1, 3) i")
	unrelated := other.subscribe("SELECT max(id) AS n FROM narrow")
	for i := range 20 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO narrow VALUES (%d)", i))
		other.await(unrelated, fmt.Sprintf(`{"n":%d}`, i))
	}
	other.close()
	nodetest.Until(t, "unchanged circuits while there is no room", func() bool { return s.LiveQueries().Memory == before })
	all.Release()
	for i, r := range p.results {
		p.await(r, `{"n":1000000}`)
		wantIDs(t, stalled[i], 1, 3, strings.Repeat("x", 1000000))
	}
}
