package sql_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The table has only the rows that are copied so far, so the function would silently compute wrong values.
func TestFunctionCannotUseTheTableThatItRewrites(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE staff (id int PRIMARY KEY, name text, boss text)", "INSERT INTO staff VALUES (1, 'a', NULL), (2, 'b', 'a')",
		"CREATE FUNCTION id_of(text) RETURNS int LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT id FROM staff WHERE name = $1); END$$")
	nodetest.Refused(t, c, "ALTER TABLE staff ALTER boss TYPE int USING id_of(boss)", "55006")
	nodetest.Refused(t, c, "ALTER TABLE staff ADD first int DEFAULT id_of('a')", "55006")
	nodetest.Exec(t, c, "CREATE TABLE teams (lead text)", "INSERT INTO teams VALUES ('b')", "ALTER TABLE teams ALTER lead TYPE int USING id_of(lead)")
	nodetest.Expect(t, c, "SELECT lead, boss FROM teams JOIN staff ON id = lead", "2|a")
}
