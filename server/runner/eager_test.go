package runner_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The state of the first views must not grow with the events. The other views cannot be aggregated before their joins.
func TestJoinWithSmallTableKeepsNoEvents(t *testing.T) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data")}
	s := nodetest.StartWith(t, config)
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE e (id bigint, k int, j int, n numeric, m numeric(9, 2), f float8, s text, ts timestamp) WITH (append_only)",
		"CREATE TABLE d (id int PRIMARY KEY, k int, g int)", "INSERT INTO d SELECT i, i % 4, nullif(i % 3, 0) FROM generate_series(1, 7) i")
	const calls = "count(*) AS n, count(m), sum(e.id), avg(e.id) AS a, avg(n) AS b, sum(m) AS c, avg(m) AS d, min(s), max(f), sum(j) AS js"
	const bounded = 8
	queries := []string{"g, %s FROM e JOIN d USING (k) GROUP BY 1", "g + 1 AS g, j, %s FROM d RIGHT JOIN e ON d.k = e.k AND g > 1 GROUP BY 1, 2",
		"%s FROM e JOIN d USING (k) WHERE g = 9", "g, %s FROM e LEFT JOIN d USING (k) WHERE e.id %% 3 > 0 AND g IS DISTINCT FROM 1 GROUP BY 1 HAVING sum(n) > 0",
		"a.g, b.k, %s FROM d a JOIN e USING (k) JOIN d b ON b.id = j AND b.g <> a.g GROUP BY 1, 2", "date_trunc('hour', ts), g, %s FROM e JOIN d USING (k) GROUP BY 1, 2",
		"j, %s FROM e JOIN d ON d.id = e.k GROUP BY 1",
		"g, %s FROM d LEFT JOIN e USING (k) GROUP BY 1", "g, %s FROM d FULL JOIN e USING (k) GROUP BY 1", "sum(g) AS gs, %s FROM e JOIN d USING (k)",
		"g, %s FROM e JOIN d ON e.k = d.k AND e.id > g * 100 GROUP BY 1", "sum(1 / (e.k - 6)) AS q, %s FROM e JOIN d USING (k)"}
	queries = slices.Insert(queries, 0, "g, count(*) /* %s */ FROM e JOIN d USING (k) GROUP BY 1")
	for i := range queries {
		queries[i] = fmt.Sprintf("SELECT "+queries[i], calls)
		nodetest.Exec(t, c, fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, queries[i]))
	}
	for round := range 3 {
		nodetest.Exec(t, c, fmt.Sprintf(`INSERT INTO e SELECT i, nullif(i %% 7, 5), i %% 3, round(i / 7.0, i %% 4), nullif(i %% 7, 2) * i / 8.0, i / 3.0, md5(i::text),
			timestamp '2020-01-01' + i * interval '3 seconds' FROM generate_series(%d, %[1]d + 999) i`, 1000*round),
			"UPDATE d SET k = (k + id) % 6, g = 3 - g WHERE id % 2 = 1", fmt.Sprint("DELETE FROM d WHERE id = ", 2*round))
		for i, query := range queries {
			equals(t, c, fmt.Sprint("v", i), query)
		}
		if round == 1 {
			s.Stop(t)
			c = latest(t, nodetest.StartWith(t, config))
		}
	}
	answers(t, c, fmt.Sprintf("SELECT string_agg(name, ' ') FROM miracledb_views WHERE (state_entries < 1000) <> (substr(name, 2)::int < %d)", bounded), "")
	if plan := nodetest.Text(t, c, "EXPLAIN SELECT * FROM v1"); strings.Contains(plan, "for ever") {
		t.Error(plan)
	}
}
