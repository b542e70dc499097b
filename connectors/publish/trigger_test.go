package publish_test

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

const (
	createGuard   = "CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''refused''; END'"
	createTrigger = "CREATE TRIGGER guard BEFORE INSERT ON e FOR EACH ROW EXECUTE FUNCTION guard()"
)

func TestAPublicationPassesNoTrigger(t *testing.T) {
	if nodetest.OverKafka() {
		t.Skip("no trigger guards a topic of a Kafka cluster")
	}
	c := nodetest.Start(t).Connect(t)
	const publish = "CREATE PUBLICATION p FOR TABLE source WITH (topic = 'e')"
	nodetest.Exec(t, c, createGuard, "CREATE TABLE source (n int, target text) WITH (append_only)", "CREATE TABLE e (n int) WITH (append_only)", createTrigger)
	nodetest.Refused(t, c, publish, "0A000")
	nodetest.Exec(t, c, "ALTER TABLE e DISABLE TRIGGER guard", publish)
	nodetest.Refused(t, c, "ALTER TABLE e ENABLE TRIGGER guard", "0A000")
	nodetest.Exec(t, c, "DROP TRIGGER guard ON e")
	nodetest.Refused(t, c, createTrigger, "0A000")
	nodetest.Exec(t, c, "ALTER TABLE e SET (triggers = 'sql_only')", createTrigger)
	nodetest.Refused(t, c, "ALTER TABLE e RESET (triggers)", "0A000")

	// Only a row shows which topic a publication with topic_column writes.
	nodetest.Exec(t, c, "DROP PUBLICATION p", "CREATE TABLE to_e (n int) WITH (append_only)",
		"CREATE PUBLICATION routed FOR TABLE source WITH (topic = 'to_{column}', topic_column = 'target')", "INSERT INTO source VALUES (1, 'e')")
	nodetest.Eventually(t, c, "TABLE to_e", "1")
	nodetest.Exec(t, c, strings.Replace(createTrigger, "ON e", "ON to_e", 1), "INSERT INTO source VALUES (2, 'e')")
	nodetest.Eventually(t, c, `SELECT state, error LIKE '%trigger "guard"%' FROM miracledb_publications`, "failing|t")
	nodetest.Expect(t, c, "TABLE to_e", "1")
	nodetest.Exec(t, c, "ALTER TABLE to_e SET (triggers = 'sql_only')")
	nodetest.Eventually(t, c, "SELECT sum(n) FROM to_e", "3")
}
