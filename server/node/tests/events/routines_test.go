package events_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A trigger sees each stored event once, an aggregate folds the events by their revisions, and an erasure neither fires nor passes a trigger.
func TestTriggersAndFoldsOfEvents(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (k text, id int) WITH (append_only, key = 'k', event_id = 'id')",
		"CREATE TABLE people (id int PRIMARY KEY)", "INSERT INTO people VALUES (9)", "CREATE TABLE seen (id int)",
		"CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO seen VALUES (coalesce(NEW.id, OLD.id)); RETURN NULL; END'",
		"CREATE TRIGGER note AFTER INSERT ON e FOR EACH ROW EXECUTE FUNCTION note()",
		"CREATE TRIGGER note AFTER DELETE ON people FOR EACH ROW EXECUTE FUNCTION note()",
		"CREATE FUNCTION push(digits int, digit int) RETURNS int IMMUTABLE RETURN 10 * digits + digit",
		"CREATE AGGREGATE digits(int) (SFUNC = push, STYPE = int, INITCOND = '0')",
		"CREATE MATERIALIZED VIEW folded AS SELECT k, digits(id ORDER BY _revision) FROM e GROUP BY k",
		"INSERT INTO e VALUES ('a', 3), ('b', 2)", "INSERT INTO e VALUES ('a', 3), ('a', 1)")
	nodetest.Refused(t, c, "SELECT erase_key('people', 9)", "0A000")
	nodetest.Exec(t, c, "CREATE TABLE homes (id int PRIMARY KEY); INSERT INTO homes VALUES (9); ALTER TABLE people ADD FOREIGN KEY (id) REFERENCES homes ON DELETE CASCADE")
	nodetest.Refused(t, c, "SELECT erase_key('homes', 9)", "0A000")
	nodetest.Exec(t, c, "BEGIN; ALTER TABLE people DISABLE TRIGGER note; SELECT erase_key('people', 9); ALTER TABLE people ENABLE TRIGGER note; COMMIT")
	nodetest.Expect(t, c, "SELECT count(*) FROM people", "0")
	nodetest.Expect(t, c, "TABLE seen ORDER BY 1", "1\n2\n3")
	nodetest.Expect(t, c, "TABLE folded ORDER BY 1", "a|31\nb|2")
}
