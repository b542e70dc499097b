package views_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// PostgreSQL gives the rows of a group to all of its aggregates in one order, so the nth elements of several lists come from one row.
func TestListsOfAGroupHaveTheirRowsInOneOrder(t *testing.T) {
	const rows = `SELECT i, i %% 3, nullif(repeat('same', 9) || md5(i::text), repeat('same', 9) || md5('7')), round(1, i %% 4), json_build_array(-i)
		FROM generate_series(%d, %d) i`
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int, s text, n numeric, j json)", "INSERT INTO t "+fmt.Sprintf(rows, 0, 299))
	views := map[string]struct{ clause, condition string }{
		"unordered": {")", "true"},
		"tied":      {" ORDER BY id % 2 DESC)", "true"},
		"filtered":  {") FILTER (WHERE id % 5 <> 0)", "id % 5 <> 0"},
	}
	for name, v := range views {
		divisor := "CASE WHEN " + v.condition + " THEN 1 ELSE 0 END"
		nodetest.Exec(t, c, fmt.Sprintf(`CREATE MATERIALIZED VIEW %s AS SELECT k, array_agg(s%[2]s AS ss, array_agg(n%[2]s AS ns,
			json_agg(j%[2]s AS js, string_agg((id / %s)::text, ','%[2]s AS ids FROM t GROUP BY k`, name, v.clause, divisor))
	}
	check := func() {
		t.Helper()
		for name, v := range views {
			listed := fmt.Sprintf(`SELECT id::int, k, ss[i], ns[i]::text, (js -> (i::int - 1))::text
				FROM %s, unnest(string_to_array(ids, ',')) WITH ORDINALITY u (id, i)`, name)
			stored := "SELECT id, k, s, n::text, j::text FROM t WHERE " + v.condition
			nodetest.Expect(t, c, fmt.Sprintf("SELECT count(*) FROM ((%s EXCEPT ALL %s) UNION ALL (%[2]s EXCEPT ALL %[1]s)) d", listed, stored), "0")
		}
	}
	check()
	nodetest.Exec(t, c, "INSERT INTO t "+fmt.Sprintf(rows, 300, 599), "DELETE FROM t WHERE id % 7 = 1")
	check()
	s.Stop(t)
	c = nodetest.StartOn(t, s.Data).Connect(t)
	nodetest.Exec(t, c, "UPDATE t SET s = reverse(s), k = id % 2 WHERE id % 4 = 0")
	check()
}
