package access_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestAPlanDoesNotTellTheValuesOfHiddenRows(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE ann; CREATE TABLE notes (id int PRIMARY KEY, author text, code int); CREATE INDEX ON notes (code)",
		"INSERT INTO notes SELECT i, 'ann', i FROM generate_series(1, 5000) i", "INSERT INTO notes VALUES (7777, 'bob', 7777)", "ANALYZE",
		"ALTER TABLE notes ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON notes USING (author = current_user)",
		"GRANT ALL ON notes TO ann; SET ROLE ann")
	for _, format := range []string{"text", "json"} {
		for _, statement := range []string{
			"SELECT * FROM notes WHERE code = %d",
			"SELECT * FROM notes WHERE id = %d",
			"SELECT * FROM (VALUES (%d)) v (code) JOIN notes USING (code)",
			"UPDATE notes SET author = 'ann' WHERE code = %d",
			"DELETE FROM notes WHERE id = %d",
		} {
			explain := "EXPLAIN (ANALYZE, TIMING off, SUMMARY off, FORMAT " + format + ") " + statement
			hidden := nodetest.Text(t, c, fmt.Sprintf(explain, 7777))
			if !strings.Contains(strings.ToLower(hidden), "actual rows") {
				t.Errorf("the plan has no counts: %s", hidden)
			}
			nodetest.Expect(t, c, fmt.Sprintf(explain, 5555), strings.ReplaceAll(hidden, "7777", "5555"))
		}
	}
}
