package publish_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestRewriteSendsNothingToAnOwnerThatLosesAccessWithIt(t *testing.T) {
	for _, lose := range []string{"ALTER TABLE t OWNER TO miracledb", "ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"} {
		c := nodetest.Start(t).Connect(t)
		nodetest.Exec(t, c, "CREATE ROLE ann", "GRANT CREATE ON DATABASE miracledb TO ann", "CREATE TABLE t (id int PRIMARY KEY, note text)",
			"INSERT INTO t VALUES (1, 'open')", "ALTER TABLE t OWNER TO ann", "SET ROLE ann", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out')", "RESET ROLE")
		settle(t, c)
		nodetest.Exec(t, c, lose+"; UPDATE t SET note = 'secret'; ALTER TABLE t ALTER id TYPE bigint")
		nodetest.Eventually(t, c, "SELECT state FROM miracledb_publications", "failing")
		nodetest.Expect(t, c, records("out"), `1|{"id":1,"note":"open"}`)
	}
}

func TestNoTransactionLeavesAGapOrARepetition(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE a (id int) WITH (append_only)", "CREATE TABLE b (id int) WITH (append_only)", "CREATE VIEW v AS TABLE a",
		"CREATE PUBLICATION of_view FOR TABLE v WITH (topic = 'of_view')", "CREATE PUBLICATION of_stream FOR TABLE a WITH (topic = 'of_stream', copy_data = false)",
		"CREATE TABLE t (id int)", "CREATE TABLE empty (id int)", "INSERT INTO t VALUES (1)",
		"CREATE PUBLICATION inserts FOR TABLE t, empty WITH (topic = 'new.{table}', publish = 'insert')")
	settle(t, c)
	for _, transaction := range []string{
		"CREATE OR REPLACE VIEW v AS TABLE a UNION ALL TABLE b; INSERT INTO b VALUES (1)",
		"INSERT INTO a VALUES (1); ALTER PUBLICATION of_stream SET (topic = 'other')",
		"INSERT INTO t VALUES (2); ALTER TABLE t ADD PRIMARY KEY (id)",
	} {
		nodetest.Refused(t, c, transaction, "0A000")
	}
	nodetest.Exec(t, c, "CREATE OR REPLACE VIEW v AS TABLE a UNION ALL TABLE b; INSERT INTO a VALUES (1)", "INSERT INTO b VALUES (2)",
		"ALTER TABLE t ADD PRIMARY KEY (id)", "INSERT INTO empty VALUES (3); ALTER TABLE empty ADD PRIMARY KEY (id)")
	nodetest.Eventually(t, c, `SELECT _value FROM of_view UNION ALL SELECT _value FROM "new.t" UNION ALL SELECT _value FROM "new.empty" ORDER BY 1`,
		"{\"id\":1}\n{\"id\":1}\n{\"id\":2}\n{\"id\":3}")
}

func TestOptionKeepsItsRenamedColumn(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', value_column = 'v')",
		"ALTER TABLE t RENAME v TO body")
	nodetest.Refused(t, c, "ALTER TABLE t ADD v text", "2BP01")
	nodetest.Refused(t, c, "ALTER TABLE t ADD v text, ALTER id TYPE bigint", "2BP01")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (value_column = 'body')", "ALTER TABLE t ADD v text", "INSERT INTO t VALUES (1, 'sent')")
	nodetest.Eventually(t, c, records("out"), "1|sent")
	nodetest.Exec(t, c, "ALTER TABLE t RENAME body TO old; ALTER TABLE t ADD body text; ALTER PUBLICATION p SET (value_column = 'body')",
		"INSERT INTO t (id, body) VALUES (2, 'new')")
	nodetest.Eventually(t, c, records("out"), "1|sent\n2|new")
}

func TestInsertsAreSentOnceIfNoOldRowChangesItsKey(t *testing.T) {
	for _, transaction := range []string{
		"DELETE FROM t; ALTER TABLE t ALTER id TYPE text", "TRUNCATE t; ALTER TABLE t ALTER id TYPE text", "ALTER TABLE t ALTER id TYPE bigint USING id + 0",
	} {
		c := nodetest.Start(t).Connect(t)
		nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', publish = 'insert')")
		settle(t, c)
		nodetest.Exec(t, c, transaction+"; INSERT INTO t VALUES ('2')")
		nodetest.Expect(t, c, "SELECT _value::jsonb ->> 'id' FROM out ORDER BY _offset", "1\n2")
	}
}

func TestRowFilterFollowsARenamedLabel(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TYPE e AS ENUM ('shown', 'hidden')", "CREATE TABLE s (id int, e e, kind text) WITH (append_only)", "CREATE TYPE later AS ENUM ('a')",
		"CREATE PUBLICATION p FOR TABLE s (id) WHERE (e = 'shown' AND kind::later = 'a') WITH (topic = 'out')",
		"ALTER TYPE e RENAME VALUE 'shown' TO 'open'", "ALTER TYPE e RENAME VALUE 'hidden' TO 'shown'", "INSERT INTO s VALUES (1, 'shown', 'a'), (2, 'open', 'a')")
	nodetest.Eventually(t, c, "SELECT _value FROM out", `{"id":2}`)
}
