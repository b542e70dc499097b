package publish_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A consumer of a table's own topic and a new declaration get the table's rows.
func TestATablesOwnTopicAddsUp(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	for i, test := range []struct{ key, migration string }{
		{"", "ALTER TABLE @ ADD PRIMARY KEY (id)"},
		{"PRIMARY KEY", "ALTER TABLE @ ALTER id TYPE bigint USING id + 1"},
		{"PRIMARY KEY", "ALTER TABLE @ ALTER v TYPE bigint; ALTER TABLE @ DROP CONSTRAINT @_pkey, ADD PRIMARY KEY (v, id)"},
		{"PRIMARY KEY", "DELETE FROM @ WHERE id = 2; ALTER TABLE @ ALTER id TYPE bigint; DELETE FROM @ WHERE id = 3"},
		{"PRIMARY KEY", "TRUNCATE @; INSERT INTO @ VALUES (3, 3); ALTER TABLE @ ALTER v TYPE bigint"},
		{"PRIMARY KEY", "ALTER TABLE @ RENAME v TO w"},
		{"PRIMARY KEY", "ALTER TABLE @ DROP v; ALTER TABLE @ ADD v int"},
		{"", "ALTER TABLE @ RENAME v TO w; COMMIT; ALTER TABLE @ DROP w; COMMIT; ALTER TABLE @ ADD v text; DELETE FROM @ WHERE id = 1"},
		{"PRIMARY KEY", "ALTER TABLE @ RENAME v TO w; COMMIT; ALTER TABLE @ ADD v int"},
		{"PRIMARY KEY", `ALTER TABLE @ RENAME v TO "V"; UPDATE @ SET "V" = 1; COMMIT; ALTER TABLE @ DROP "V"; COMMIT; ALTER TABLE @ ADD v int`},
		{"PRIMARY KEY", "DROP TABLE @; COMMIT; CREATE TABLE @ (id int PRIMARY KEY, v int); COMMIT; ALTER TABLE @ DROP v; ALTER TABLE @ ADD v int"},
		{"PRIMARY KEY", "ALTER TABLE @ DROP v; COMMIT; DROP TABLE @; COMMIT; CREATE TABLE @ (id int PRIMARY KEY); COMMIT; ALTER TABLE @ ADD v int"},
		{"PRIMARY KEY", "ALTER TABLE @ ADD w int DEFAULT 5; ALTER TABLE @ ALTER w SET DEFAULT 7"},
		{"PRIMARY KEY", "ALTER TABLE @ ADD w int DEFAULT 5; COMMIT; ALTER TABLE @ ALTER w DROP DEFAULT"},
		{"PRIMARY KEY", "ALTER TABLE @ ADD w int; COMMIT; ALTER TABLE @ ALTER w SET DEFAULT 7"},
	} {
		name := fmt.Sprint("t", i)
		named := strings.NewReplacer("@", name).Replace
		nodetest.Exec(t, c, named("CREATE TABLE @ (id int "+test.key+", v int) WITH (partitions = 3, keep_topic); INSERT INTO @ SELECT i, 10 * i FROM generate_series(1, 9) i"),
			named(test.migration), named("CREATE TABLE @_was (LIKE @ INCLUDING ALL); INSERT INTO @_was TABLE @"))
		nodetest.Expect(t, c, named("SELECT count(*) FROM @__rejected"), "0")
		nodetest.Exec(t, c, named("DROP TABLE @"))
		// A consumer is compared unless the last records have a former name, lack a new column, or have a row id.
		hasOtherFields := strings.HasSuffix(test.migration, "TO w") || strings.Contains(test.migration, "(id int PRIMARY KEY);")
		if !hasOtherFields && (test.key != "" || strings.Contains(test.migration, "ADD PRIMARY")) {
			nodetest.Expect(t, c, differs(lastOfKeys(name, ""), name+"_was"), "")
		}
		nodetest.Exec(t, c, named("CREATE TABLE @ (LIKE @_was INCLUDING ALL)"))
		nodetest.Expect(t, c, named("(TABLE @ EXCEPT TABLE @_was) UNION ALL (TABLE @_was EXCEPT TABLE @)"), "")
		nodetest.Expect(t, c, named("SELECT count(*) FROM @__rejected"), "0")
	}
}

// The tombstones of the former keys are for a topic that the commit deletes.
func TestATableIsDroppedAfterItsKeysHaveChanged(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)",
		"ALTER TABLE t ALTER id TYPE bigint USING id + 100; DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	nodetest.Expect(t, c, "TABLE t", "1")
}

func TestATablesOwnTopicFollowsNewNames(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	const relabel = "ALTER TYPE @mood RENAME VALUE 'sad' TO 'blue'"
	for i, test := range []struct{ key, migration, records string }{
		{"id, v", "ALTER TABLE @ RENAME id TO k", "19"},
		{"id, v", "ALTER TABLE @ ALTER m SET NOT NULL; UPDATE @ SET v = 0 WHERE v = 3; ALTER TABLE @ RENAME id TO k; ALTER TABLE @ RENAME k TO j", ""},
		{"id, m", relabel, "19"},
		{"id, m", "ALTER TABLE @ ALTER v TYPE bigint; DELETE FROM @ WHERE v = 4; " + relabel, ""},
		{"id", relabel, "10"},
		{"id", "UPDATE @ SET id = 9 WHERE v = 2; " + relabel + "; DELETE FROM @ WHERE v = 4", ""},
		{"id", "SAVEPOINT s; " + relabel + "; ROLLBACK TO s", "7"},
	} {
		name := fmt.Sprint("t", i)
		named := strings.NewReplacer("@", name).Replace
		nodetest.Exec(t, c, named("CREATE TYPE @mood AS ENUM ('sad', 'glad'); CREATE TABLE @ (id int, m @mood, ms @mood[], v int, PRIMARY KEY ("+test.key+")) WITH (partitions = 3, keep_topic)"),
			named("INSERT INTO @ SELECT i, m, ARRAY[m], i FROM generate_series(1, 6) i, CAST((ARRAY['sad', 'glad'])[1 + i % 2] AS @mood) m"),
			named("CREATE MATERIALIZED VIEW @_view AS SELECT id, m::text FROM @"),
			"BEGIN", named(test.migration), "COMMIT", named("DELETE FROM @ WHERE v = 1"), named("CREATE TABLE @_was (LIKE @ INCLUDING ALL); INSERT INTO @_was TABLE @"))
		nodetest.Expect(t, c, named("SELECT count(*), (SELECT count(*) FROM @_view) - (SELECT count(*) FROM @) FROM @__rejected"), "0|0")
		nodetest.Exec(t, c, named("DROP TABLE @ CASCADE"))
		if got := nodetest.Text(t, c, differs(lastOfKeys(name, ""), name+"_was")); got != "" {
			t.Errorf("after %s, a consumer differs in\n%s", test.migration, got)
		}
		if got := nodetest.Text(t, c, named("SELECT count(*) FROM @")); test.records != "" && got != test.records {
			t.Errorf("after %s, the topic has %s records, want %s", test.migration, got, test.records)
		}
		nodetest.Exec(t, c, named("CREATE TABLE @ (LIKE @_was INCLUDING ALL)"))
		nodetest.Expect(t, c, named("(TABLE @ EXCEPT TABLE @_was) UNION ALL (TABLE @_was EXCEPT TABLE @)"), "")
	}
}

func TestAPublicationForgetsAColumnWhoseNameIsReused(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE own (id int PRIMARY KEY, b text); CREATE TABLE kept (LIKE own INCLUDING ALL) WITH (keep_topic)",
		"DROP TABLE kept", "CREATE TABLE kept (LIKE own INCLUDING ALL)")
	for _, table := range []string{"own", "kept"} {
		named := strings.NewReplacer("@", table).Replace
		nodetest.Exec(t, c, named("INSERT INTO @ VALUES (1, 'dropped')"), named("CREATE PUBLICATION @ FOR TABLE @ WITH (topic = '@_out')"))
		nodetest.Eventually(t, c, differs(lastOfKeys(table+"_out", ""), table), "")
		nodetest.Exec(t, c, named("ALTER TABLE @ DROP b"), named("ALTER TABLE @ ADD b text"))
		nodetest.Eventually(t, c, differs(lastOfKeys(table+"_out", ""), table), "")
	}
}

func TestAnErasureRemovesTheRecordsThatRepeatARow(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, name text, v int) WITH (keep_topic); INSERT INTO t VALUES (1, 'ann'), (2, 'bob')",
		"ALTER TABLE t DROP v", "ALTER TABLE t ADD v int", "SELECT erase_key('t', 1)")
	nodetest.Eventually(t, c, "SELECT erasures('t') -> 0 ->> 'complete'", "true")
	nodetest.Exec(t, c, "DROP TABLE t")
	nodetest.Expect(t, c, "SELECT _value::jsonb ->> 'name', count(*) FROM t WHERE _value IS NOT NULL GROUP BY 1", "bob|3")
}

// Without a key, a consumer finds a row by all the fields of its old image.
func TestADroppedColumnLeavesTheRowsOfAConsumerWithoutAKey(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (a int, b text); INSERT INTO t VALUES (1, 'x'), (1, 'y'), (2, 'z')",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', format = 'debezium')")
	for _, step := range []string{"SELECT", "ALTER TABLE t DROP b", "DELETE FROM t WHERE a = 2"} {
		nodetest.Exec(t, c, step)
		nodetest.Eventually(t, c, differs(sumOfImages("out", ""), "t"), "")
	}
}
