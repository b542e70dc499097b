package publish_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Topic a has no partition 1, so the old definition cannot send the row that is committed while the ALTER is open.
func TestANewTopicGetsWhatTheOldOneHasNot(t *testing.T) {
	const alter = "ALTER PUBLICATION p SET (topic = 'b', partitions = 2)"
	for name, test := range map[string]struct{ with, view, published, alter string }{
		"table":             {"", "", "t", alter},
		"stream":            {"WITH (append_only)", "", "t", alter},
		"view":              {"WITH (append_only)", "CREATE VIEW v AS SELECT * FROM t", "v", alter},
		"materialized view": {"", "CREATE MATERIALIZED VIEW v AS SELECT * FROM t", "v", alter},
		"twice":             {"", "", "t", "ALTER PUBLICATION p SET (topic = 'c');" + alter},
		"dropped and added": {"", "", "t", "ALTER PUBLICATION p DROP TABLE t;" + alter + "; ALTER PUBLICATION p ADD TABLE t"},
	} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.Start(t)
			c, other := s.Connect(t), s.Connect(t)
			nodetest.Exec(t, c, "CREATE TABLE t (id int, part int) "+test.with+";"+test.view,
				"CREATE PUBLICATION p FOR TABLE "+test.published+" WITH (topic = 'a', copy_data = false, publish = 'insert', partition_column = 'part')",
				"INSERT INTO t VALUES (1, 0)", "BEGIN", test.alter)
			nodetest.Exec(t, other, "INSERT INTO t VALUES (2, 1)")
			nodetest.Exec(t, c, "COMMIT", "INSERT INTO t VALUES (3, 1)")
			settle(t, c)
			nodetest.Expect(t, c, "SELECT _value FROM a", `{"id":1}`)
			nodetest.Expect(t, c, "SELECT _value FROM b ORDER BY _offset", `{"id":2}`+"\n"+`{"id":3}`)
		})
	}
}

// The topic has no partition 1. Only a user who removes the relation gives up a row that cannot be sent.
func TestARelationThatLeavesIsSentUpToTheCommit(t *testing.T) {
	for change, isRefused := range map[string]bool{"ALTER PUBLICATION p DROP TABLE v": false, "CREATE OR REPLACE VIEW v AS SELECT * FROM u": true} {
		for part, sent := range []string{"1", "0"} {
			s := nodetest.Start(t)
			c, other := s.Connect(t), s.Connect(t)
			nodetest.Exec(t, c, "CREATE TABLE t (id int, part int) WITH (append_only)", "CREATE TABLE u (id int, part int) WITH (append_only)",
				"CREATE VIEW v AS SELECT * FROM t", "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'a', partition_column = 'part')", "BEGIN", change)
			nodetest.Exec(t, other, fmt.Sprintf("INSERT INTO t VALUES (1, %d)", part))
			if isRefused && part == 1 {
				nodetest.Refused(t, c, "COMMIT", "55000")
			} else {
				nodetest.Exec(t, c, "COMMIT")
			}
			nodetest.Expect(t, c, "SELECT count(*) FROM a", sent)
			s.Stop(t)
		}
	}
}

// The open writer could commit after the first publication has ended and before the second begins.
func TestMovingARelationWaitsForItsWriters(t *testing.T) {
	s := nodetest.Start(t)
	c, other := s.Connect(t), s.Connect(t)
	const move = "BEGIN; SET LOCAL lock_timeout = '10ms'; ALTER PUBLICATION p DROP TABLE t; ALTER PUBLICATION q ADD TABLE t; COMMIT"
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'a')",
		"CREATE PUBLICATION q WITH (topic = 'b', copy_data = false)")
	nodetest.Exec(t, other, "BEGIN", "INSERT INTO t VALUES (1)")
	nodetest.Refused(t, c, move, "55P03")
	nodetest.Exec(t, other, "COMMIT")
	nodetest.Exec(t, c, move, "INSERT INTO t VALUES (2)")
	settle(t, c)
	nodetest.Expect(t, c, records("a"), `1|{"id":1}`)
	nodetest.Expect(t, c, records("b"), `2|{"id":2}`)
}
