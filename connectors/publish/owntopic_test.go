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
	} {
		name := fmt.Sprint("t", i)
		named := strings.NewReplacer("@", name).Replace
		nodetest.Exec(t, c, named("CREATE TABLE @ (id int "+test.key+", v int) WITH (partitions = 3, keep_topic); INSERT INTO @ SELECT i, 10 * i FROM generate_series(1, 9) i"),
			named(test.migration), named("CREATE TABLE @_was (LIKE @ INCLUDING ALL); INSERT INTO @_was TABLE @"))
		nodetest.Expect(t, c, named("SELECT count(*) FROM @__rejected"), "0")
		nodetest.Exec(t, c, named("DROP TABLE @"))
		if !strings.Contains(test.migration, "RENAME") {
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
