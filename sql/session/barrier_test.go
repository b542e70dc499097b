package session_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// barrierViews hide the rows of team b in different ways.
var barrierViews = map[string]string{
	"by_value":    "WITH (security_barrier) AS SELECT id, v FROM notes WHERE team = 'a'",
	"by_exists":   "WITH (security_barrier) AS SELECT id, v FROM notes WHERE EXISTS (SELECT FROM mine WHERE mine.team = notes.team)",
	"by_in":       "WITH (security_barrier) AS SELECT id, v FROM notes WHERE team IN (SELECT team FROM mine)",
	"over_plain":  "WITH (security_barrier) AS SELECT id, v FROM plain",
	"under_plain": "AS SELECT id, v FROM by_in",
}

func startWithBarriers(t *testing.T) *nodetest.Server {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE ann", "GRANT ALL ON SCHEMA public TO ann", "CREATE TABLE mine (team text)", "INSERT INTO mine VALUES ('a')",
		"CREATE TABLE notes (id int PRIMARY KEY, team text, v text)", "INSERT INTO notes VALUES (1, 'a', '1'), (2, 'b', 'secret'), (3, 'a', '3')",
		"CREATE VIEW plain AS SELECT id, v FROM notes WHERE team IN (SELECT team FROM mine)")
	for _, name := range []string{"by_value", "by_exists", "by_in", "over_plain", "under_plain"} {
		nodetest.Exec(t, c, "CREATE VIEW "+name+" "+barrierViews[name], "GRANT ALL ON "+name+" TO ann")
	}
	return s
}

func TestWriteThroughBarrierSeesNoHiddenRow(t *testing.T) {
	c := startWithBarriers(t).Connect(t)
	nodetest.Exec(t, c, "SET ROLE ann")
	for view := range barrierViews {
		for statement, want := range map[string]string{
			"DELETE FROM %s WHERE v::int > 1 RETURNING id":                                           "3",
			"DELETE FROM %s WHERE id = 2 AND v::int > 1 RETURNING id":                                "",
			"UPDATE %s SET v = 'x' WHERE 1 / (id - 2) > 0 RETURNING id":                              "3",
			"UPDATE %s n SET v = 'x' FROM generate_series(1, 2) g WHERE n.v::int = g RETURNING id":   "1",
			"DELETE FROM %s n USING (VALUES (3)) u (i) WHERE n.v::int = i AND id > 1 RETURNING id":   "3",
			"WITH d AS (DELETE FROM %s WHERE v::int IN (SELECT 1) RETURNING v) SELECT v::int FROM d": "1",
		} {
			nodetest.Exec(t, c, "BEGIN")
			nodetest.Expect(t, c, fmt.Sprintf(statement, view), want)
			nodetest.Exec(t, c, "ROLLBACK")
		}
	}
}

func TestMaterializedViewOverBarrierRevealsNoHiddenRow(t *testing.T) {
	s := startWithBarriers(t)
	owner, ann := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, ann, "SET ROLE ann")
	for view := range barrierViews {
		nodetest.Refused(t, ann, "CREATE MATERIALIZED VIEW m AS SELECT id FROM "+view+" WHERE v::int > 1", "42501")
	}
	const query = "CREATE MATERIALIZED VIEW m AS SELECT id FROM by_in WHERE length(v) = id"
	nodetest.Exec(t, owner, "GRANT SELECT ON mine TO ann", "GRANT SELECT (id, team) ON notes TO ann")
	nodetest.Refused(t, ann, query, "42501")
	nodetest.Exec(t, owner, "GRANT SELECT (v) ON notes TO ann")
	nodetest.Exec(t, ann, query)
	nodetest.Expect(t, ann, "SELECT id FROM m", "1")
}
