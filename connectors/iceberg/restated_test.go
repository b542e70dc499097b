package iceberg_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestRenamedLabels(t *testing.T) {
	l := localLake(t)
	s, c := l.start(t, "")
	const rename = "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'"
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('sad', 'ok')", "CREATE TYPE day AS (m mood[])", "CREATE TABLE e (m mood) WITH (append_only)",
		"CREATE TABLE days (d day) WITH (append_only)", "CREATE TABLE unused (m mood) WITH (append_only)", "CREATE MATERIALIZED VIEW v AS SELECT m FROM e",
		"CREATE MATERIALIZED VIEW texts AS SELECT m::text FROM e", "CREATE MATERIALIZED VIEW recent WITH (retention = '1 day') AS SELECT m FROM e",
		"INSERT INTO e VALUES ('sad'), ('ok')", "INSERT INTO days VALUES ('({sad})')", "CREATE PUBLICATION p FOR TABLE unused, v, texts"+with)
	for _, name := range []string{"e", "days", "recent"} {
		nodetest.Exec(t, c, "ALTER PUBLICATION p ADD TABLE "+name)
		settle(t, c)
		nodetest.Refused(t, c, rename, "2BP01")
		nodetest.Exec(t, c, "ALTER PUBLICATION p DROP TABLE "+name)
	}
	nodetest.Exec(t, c, "ALTER TYPE mood ADD VALUE 'glad'", rename, "INSERT INTO e VALUES ('blue')")
	l.check(t, c, "v", "texts", "unused")

	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = false)", "ALTER TYPE mood RENAME VALUE 'blue' TO 'sad'")
	s.Stop(t)
	_, c = l.start(t, s.Data)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled)")
	l.check(t, c, "v", "texts")
	nodetest.Exec(t, c, "INSERT INTO e VALUES ('glad')")
	settle(t, c)
	if got := l.equals(t, c, "shop.v", "v").Summary["added-records"]; got != "1" {
		t.Errorf("one event adds %s rows", got)
	}
}

func TestNewColumnOfStoredEvents(t *testing.T) {
	l := localLake(t)
	_, c := l.start(t, "")
	nodetest.Exec(t, c, "CREATE TABLE e (n int) WITH (append_only)", "CREATE TABLE sent (n int, more int)", "INSERT INTO sent VALUES (1, 2)",
		"CREATE PUBLICATION producer FOR TABLE sent WITH (topic = 'e', publish = 'insert')", "CREATE PUBLICATION p FOR TABLE e"+with)
	nodetest.Eventually(t, c, "TABLE e", "1")
	settle(t, c)
	nodetest.Refused(t, c, "ALTER TABLE e ADD more int", "2BP01")
	nodetest.Refused(t, c, "ALTER TABLE e ADD twice int GENERATED ALWAYS AS (2 * n) STORED", "2BP01")
	nodetest.Exec(t, c, "ALTER TABLE e ADD more int OPTIONS (backfill 'false')", "ALTER TABLE e ADD other int DEFAULT 5", "INSERT INTO e VALUES (3, 4, 6)")
	l.check(t, c, "e")
}
