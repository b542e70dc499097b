package parse

import (
	"strings"
	"testing"
)

func single(t *testing.T, text string) *Statement {
	list, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return list[len(list)-1]
}

func TestQueryID(t *testing.T) {
	groups := [][]string{
		{"SELECT a + 1 FROM t WHERE b = 'x'", "select A + -20\nfrom t /* c */ where b=$q$y$q$", "BEGIN; SELECT a + $1 FROM t WHERE b = $2;"},
		{"SELECT a - 1 FROM t WHERE b = 'x'", "SELECT a -2 FROM t WHERE b = 'x'"},
		{`SELECT "A" + 1 FROM t WHERE b = 'x'`},
		{"SELECT a + 1 FROM u WHERE b = 'x'"},
	}
	seen := map[int64]bool{}
	for _, group := range groups {
		id := single(t, group[0]).QueryID()
		for _, text := range group {
			if single(t, text).QueryID() != id || seen[id] {
				t.Errorf("%s has the wrong ID", text)
			}
		}
		seen[id] = true
	}
}

func TestNormalizedHasNoValues(t *testing.T) {
	if got := single(t, "BEGIN; SELECT a FROM t WHERE b = $1 AND c IN (-1, 'x') ORDER BY 1").Normalized(); got != "SELECT a FROM t WHERE b = $1 AND c IN ($2, $3) ORDER BY 1" {
		t.Error(got)
	}
	for _, text := range []string{"ALTER ROLE r PASSWORD 'hush'", "CREATE PUBLICATION p WITH (secret = E'hush')", "COMMENT ON TABLE t IS $x$hush$x$", "SET a.b = 'hush'",
		"CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT 'hush', 4711", "SELECT 'a'\n'hush'", "NOTIFY c, U&'hush'", "CREATE TABLE t (a text DEFAULT 'hush')",
		"INSERT INTO t VALUES " + strings.Repeat("(4711, 'hush'), ", 5000) + "(1, '')"} {
		if got := single(t, text).Normalized(); strings.Contains(got, "hush") || strings.Contains(got, "4711") || len(got) > 9000 {
			t.Errorf("%.100s", got)
		}
	}
}
