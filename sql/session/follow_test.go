package session_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// followedQueries spell names in each way that another column, or another name of one, could disturb.
var followedQueries = []string{
	"SELECT x, y FROM a JOIN b ON a.id = b.id",
	"SELECT * FROM a NATURAL JOIN b",
	"SELECT id, x, y FROM a FULL JOIN b USING (id)",
	"SELECT x FROM a WHERE EXISTS (SELECT FROM b WHERE y < x / 3)",
	"SELECT x / 20 AS n, count(*) FROM a GROUP BY n",
	"SELECT -x AS n FROM a ORDER BY x LIMIT 1",
	"SELECT s.x FROM (SELECT x::text, y FROM a, b ORDER BY y, a.x LIMIT 1) s",
	"SELECT n, m FROM a s(m, u, n) WHERE m > 0",
	"WITH n AS (SELECT x, id FROM public.a) SELECT public.b.y, n.x FROM n, b WHERE n.id = b.id",
	"SELECT x FROM a UNION SELECT y FROM b ORDER BY x LIMIT 3",
	"SELECT y, (SELECT max(x) FROM a WHERE x > y * 3) AS n FROM b",
	"SELECT x, sum(y) OVER (PARTITION BY x ORDER BY y) FROM a, LATERAL (SELECT y FROM b WHERE y < x) l",
	"SELECT count(a) AS n FROM b AS a WHERE y > 0",
	"SELECT window_start AS n, count(x) FROM tumble(a, at, interval '1 day') GROUP BY n",
}

// Random DDL with names that collide leaves the rows of every view and policy as they were, and each view can be created again from its printed query.
func TestDefinitionsFollowRandomDDL(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE a (id int PRIMARY KEY, spare int, x int, at timestamp); CREATE TABLE b (id int PRIMARY KEY, y int);
		INSERT INTO a VALUES (1, 0, 10, '2024-01-01'), (2, 0, 20, '2024-01-02'); INSERT INTO b VALUES (1, 5), (3, 7);
		CREATE ROLE reader IN ROLE pg_read_all_data; ALTER TABLE a ENABLE ROW LEVEL SECURITY;
		CREATE POLICY p ON a USING (EXISTS (SELECT * FROM b WHERE y < x / 3))`)
	rowsOf := func(from string) string {
		lines := strings.Split(nodetest.Text(t, c, "SELECT * FROM "+from), "\n")
		return strings.Join(slices.Sorted(slices.Values(lines)), "\n")
	}
	want := map[string]string{}
	for i, q := range followedQueries {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE VIEW v%d AS %s; CREATE MATERIALIZED VIEW m%[1]d AS %s", i, q))
		want[fmt.Sprint("v", i)], want[fmt.Sprint("m", i)] = rowsOf("("+q+") q"), rowsOf("("+q+") q")
	}
	names := []string{"id", "x", "y", "n", "m", "u", "a", "b", "s", "at", "spare", `"Odd"`}
	tables, r, followed := []string{"a", "b"}, rand.New(rand.NewPCG(4, 1)), 0
	for followed < 40 {
		which, name, other := r.IntN(2), names[r.IntN(len(names))], names[r.IntN(len(names))]
		change := []string{"ADD " + name + " int DEFAULT 99", "ADD " + name + " int DEFAULT 99", "RENAME " + name + " TO " + other, "RENAME " + name + " TO " + other,
			"DROP " + name, "RENAME TO " + name}[r.IntN(6)]
		statement := "ALTER TABLE " + tables[which] + " " + change
		if _, err := c.Exec(context.Background(), statement); err != nil {
			if strings.Contains(err.Error(), "cannot change") {
				t.Fatalf("%s: %#v", statement, err)
			}
			continue
		}
		if followed++; strings.HasPrefix(change, "RENAME TO") {
			tables[which] = name
		}
		for view, rows := range want {
			if got := rowsOf(view); got != rows {
				t.Fatalf("after %s, %s has\n%s\ninstead of\n%s", statement, view, got, rows)
			}
		}
		nodetest.Exec(t, c, "SET ROLE reader")
		nodetest.Expect(t, c, "SELECT count(*) FROM "+tables[0], "1")
		nodetest.Exec(t, c, "RESET ROLE")
	}
	for i := range followedQueries {
		view := fmt.Sprint("v", i)
		nodetest.Exec(t, c, "CREATE OR REPLACE VIEW "+view+" AS "+nodetest.Text(t, c, "SELECT pg_get_viewdef('"+view+"')"))
		if got := rowsOf(view); got != want[view] {
			t.Errorf("created again, %s has\n%s\ninstead of\n%s", view, got, want[view])
		}
	}
}
