package session_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Statements that would need more time or memory than there is end soon, and nobody else notices them.
func TestHostileStatements(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET statement_timeout = '2s'", "CREATE VIEW v0 AS SELECT 1 AS a, 2 AS b")
	doubled := []string{"c0 AS (SELECT 1)"}
	for i := 1; i < 40; i++ {
		doubled = append(doubled, fmt.Sprintf("c%d AS (SELECT * FROM c%d a, c%d b)", i, i-1, i-1))
		if _, err := c.Exec(t.Context(), fmt.Sprintf("CREATE VIEW v%d AS SELECT x.a, y.b FROM v%d x, v%d y", i, i-1, i-1)); err != nil {
			if got := code(err); got != "54001" {
				t.Errorf("a view of %d levels: %v", i, err)
			}
			break
		}
	}
	for query, want := range map[string]string{
		"WITH " + strings.Join(doubled, ", ") + " SELECT count(*) FROM c39":                                             "54011",
		"WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t) SELECT count(*) FROM t":                        "57014",
		"WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t UNION ALL SELECT 1) SELECT count(*) FROM t":     "42P19",
		"SELECT count(*) FROM generate_series(1, 100000) a, generate_series(1, 100000) b, generate_series(1, 100000) c": "57014",
		"SELECT " + strings.Repeat("(", 5000) + "1" + strings.Repeat(")", 5000):                                         "54001",
		"SELECT " + strings.Repeat("'", 99999):                                                                          "42601",
		"SELECT (repeat('[', 1000000))::jsonb":                                                                          "",
	} {
		_, err := c.Exec(t.Context(), query)
		if err == nil || want != "" && code(err) != want {
			t.Errorf("%.80s: %v, want %s", query, err, want)
		}
		if got := nodetest.Text(t, c, "SELECT 1"); got != "1" {
			t.Fatalf("after %.80s: %q", query, got)
		}
	}
}
