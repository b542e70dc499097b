package session_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A NaN stays one in each width of decimal, wherever the engine would read it: open rows, tails, segments, mirrors and images.
func TestNaNInDecimalColumns(t *testing.T) {
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	check := func(relations ...string) {
		t.Helper()
		for _, rel := range relations {
			for _, x := range []string{"a", "b", "c", "list[2]"} {
				nodetest.Expect(t, c, fmt.Sprintf("SELECT sum(%[1]s), min(%[1]s), max(%[1]s) FROM %[2]s", x, rel), "NaN|-2.00|NaN")
				nodetest.Expect(t, c, fmt.Sprintf("SELECT id FROM %s WHERE %s > 5", rel, x), "0")
			}
			nodetest.Expect(t, c, "SELECT max(clean) FROM "+rel, "1.00")
		}
	}
	insert := func(source string) {
		for _, rel := range []string{"keyed", "stream", "scratch"} {
			nodetest.Exec(t, c, "INSERT INTO "+rel+" SELECT i, x, x, x, ARRAY[1, x], 1 FROM ("+source+") s (i, x)")
		}
	}
	const columns = "id int, a numeric(5,2), b numeric(15,2), c numeric(25,2), list numeric(5,2)[], clean numeric(5,2)"
	nodetest.Exec(t, c, "CREATE TABLE keyed ("+columns+", PRIMARY KEY (id))", "CREATE TABLE stream ("+columns+") WITH (append_only)",
		"CREATE TEMPORARY TABLE scratch ("+columns+")", "CREATE MATERIALIZED VIEW mirrored AS SELECT * FROM keyed")
	insert("SELECT i, i % 5 - 2.0 FROM generate_series(1, 6000) i")
	insert("SELECT 0, 'NaN'::numeric")
	check("keyed", "stream", "mirrored", "scratch")
	insert("SELECT i, nullif(i % 2, 0)::numeric FROM generate_series(6001, 9000) i")
	check("keyed", "stream", "mirrored")
	s.Stop(t)
	c = nodetest.StartOn(t, dir).Connect(t)
	check("keyed", "stream", "mirrored")
	nodetest.Exec(t, c, "ALTER TABLE stream ADD later numeric(5,2) DEFAULT 'NaN'")
	nodetest.Expect(t, c, "SELECT min(later) FROM stream", "NaN")
}
