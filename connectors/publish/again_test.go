package publish_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestRoutedRowsAreNotLeftBehind(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	const create, publish = "CREATE TABLE t (id int PRIMARY KEY, kind text)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'app_{column}', topic_column = 'kind')"
	nodetest.Exec(t, c, create, "INSERT INTO t VALUES (1, 'a'), (2, 'b')", publish)
	settle(t, c)
	nodetest.Exec(t, c, "DROP PUBLICATION p", "DROP TABLE t", create, "INSERT INTO t VALUES (3, 'a')")
	nodetest.Refused(t, c, publish, "55000")
	nodetest.Exec(t, c, "DROP FOREIGN TABLE app_a")
	nodetest.Refused(t, c, publish, "55000")
	nodetest.Exec(t, c, "DROP FOREIGN TABLE app_b", publish)
	settle(t, c)
	nodetest.Expect(t, c, "SELECT _key FROM app_a", "3")
}

func TestExpiredRowsOfASharedTopicAreNotLeftBehind(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (LIKE a INCLUDING ALL); CREATE TABLE c (LIKE a INCLUDING ALL)",
		"INSERT INTO a VALUES (1); INSERT INTO b VALUES (2); INSERT INTO c VALUES (3)", "CREATE MATERIALIZED VIEW v AS SELECT id, count(*) FROM a GROUP BY id",
		"CREATE PUBLICATION p FOR TABLE a, b, c WITH (topic = 'named', format = debezium)", "CREATE PUBLICATION every FOR ALL TABLES WITH (topic = 'shared', format = debezium)")
	settle(t, c)
	expire(t, s, c, "named")
	nodetest.Exec(t, c, "DROP TABLE b", "CREATE TABLE b (id int PRIMARY KEY)", "ALTER PUBLICATION p DROP TABLE a")
	nodetest.Refused(t, c, "ALTER PUBLICATION p ADD TABLE b", "55000")
	nodetest.Refused(t, c, "ALTER PUBLICATION p ADD TABLE a", "55000")
	// The topic has never had v, and the rename has taken the rows of c back.
	nodetest.Exec(t, c, "ALTER PUBLICATION p ADD TABLE v", "ALTER TABLE c RENAME TO d", "CREATE TABLE c (id int PRIMARY KEY)", "ALTER PUBLICATION p ADD TABLE c", "DROP PUBLICATION p")
	settle(t, c)
	expire(t, s, c, "shared")
	nodetest.Exec(t, c, "DROP TABLE d")
	nodetest.Refused(t, c, "CREATE TABLE d (id int PRIMARY KEY)", "55000")
	nodetest.Exec(t, c, "CREATE TABLE other (id int PRIMARY KEY)", "ALTER PUBLICATION every SET (copy_data = false)", "CREATE TABLE d (id int PRIMARY KEY)")
}
