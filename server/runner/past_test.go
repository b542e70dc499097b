package runner_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestRepeatableReadOfATopic(t *testing.T) {
	h := startHeldBackground(t, node.Config{})
	h.createTopic(t)
	produceNumbers(t, h.Server, 1, 2)
	c := h.Connect(t)
	answers(t, c, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM big", "3")
	produceNumbers(t, h.Server, 3, 4)
	answers(t, c, "SELECT count(*) FROM big; COMMIT", "3")
	answers(t, c, "SELECT count(*) FROM big", "6")
}

func TestPastOfAStreamHoldsNoLaterRows(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (n int, note text) WITH (append_only)", "INSERT INTO e SELECT generate_series(1, 50000)")
	at := s.Log.End().String()
	nodetest.Exec(t, c, "INSERT INTO e SELECT generate_series(1, 1000000)", "SELECT FROM e LIMIT 1", "SET miracledb.as_of = '"+at+"'")
	saveCheckpoint(t, s)
	answers(t, c, "SELECT count(*), count(DISTINCT n), max(n) FROM e", "50000|50000|50000")
	before := fixture.LiveHeap()
	nodetest.Exec(t, c, "BEGIN; DECLARE earlier NO SCROLL CURSOR FOR SELECT n FROM e; FETCH earlier")
	if grown := fixture.LiveHeap() - before; grown > 25<<20 {
		t.Errorf("the open query holds %.0f bytes", grown)
	}
}

// The heap has no entries for the new index of a truncated table, so a plan that relies on their order must sort.
func TestOrderOfAMissingIndexSpills(t *testing.T) {
	c := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}).Connect(t)
	const load = "INSERT INTO t SELECT i, nullif(repeat('x', i % 50), 'x'), repeat(md5(i::text), 100) FROM generate_series(1, 6000) i"
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k text, note text)", load, "ANALYZE t",
		"BEGIN", "TRUNCATE t", load, "CREATE INDEX ON t (k)", "SAVEPOINT loaded")
	for _, direction := range []string{"ASC", "DESC"} {
		const query = "SELECT k, note = repeat(md5(id::text), 100) FROM t ORDER BY %s %s LIMIT 130"
		indexed := fmt.Sprintf(query, "k", direction)
		answers(t, c, indexed, nodetest.Text(t, c, fmt.Sprintf(query, "k || ''", direction)))
		if _, err := c.Exec(t.Context(), "SET temp_file_limit = 0; "+indexed); err == nil || !strings.Contains(err.Error(), "53400") {
			t.Errorf("%s without temporary files: %v", direction, err)
		}
		nodetest.Exec(t, c, "ROLLBACK TO loaded")
	}
}
