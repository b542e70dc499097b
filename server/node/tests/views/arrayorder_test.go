package views_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Arrays of several dimensions compare by their elements first. Views and indexes must follow that order inside a record too.
func TestArraysInRecordsSortAlikeInViewsAndIndexes(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TYPE holder AS (a int[])", "CREATE TABLE t (id int PRIMARY KEY, k holder)",
		"CREATE MATERIALIZED VIEW ranks AS SELECT id, rank() OVER (ORDER BY k) up, rank() OVER (ORDER BY ARRAY[k] DESC) down FROM t",
		"CREATE MATERIALIZED VIEW ends AS SELECT first(id, k), last(id, k), (min(ARRAY[k]))[1] FROM t WHERE id > 1",
		"INSERT INTO t VALUES (1, ROW('{1,2}')), (2, ROW('{{1,2}}')), (3, ROW('{{1},{2}}')), (4, ROW('{1,2,0}')), (5, ROW('{5}'))",
		"CREATE INDEX ON t (k)")
	nodetest.Expect(t, c, "SELECT * FROM ranks ORDER BY id", "1|1|5\n2|2|4\n3|3|3\n4|4|2\n5|5|1")
	nodetest.Expect(t, c, "TABLE ends", `2|5|("{{1,2}}")`)
	nodetest.Expect(t, c, "SELECT id FROM t ORDER BY k LIMIT 3", "1\n2\n3")
	nodetest.Expect(t, c, "SELECT id FROM t WHERE k < ROW('{1,2,0}')::holder ORDER BY id", "1\n2\n3")
}
