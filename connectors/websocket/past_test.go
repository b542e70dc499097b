package websocket_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A token that a subscriber can resume from is a moment that as_of can read.
func TestTokensOutliveDefinitionsThatKeepTheColumns(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (n int)", "CREATE TABLE events (n int) WITH (append_only)", "CREATE MATERIALIZED VIEW v AS SELECT sum(n) FROM t",
		"INSERT INTO t VALUES (1); INSERT INTO events VALUES (1)")
	live := subscribe(t, s, "relation=v&snapshot=true")
	live.want(`snapshot  null {"sum":"1"}`)
	past := s.Connect(t)
	nodetest.Exec(t, past, fmt.Sprintf("SET miracledb.as_of = '%s'", live.last.Token))
	for _, change := range []string{"ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME TO t", "GRANT SELECT ON v, events TO PUBLIC", "ALTER TABLE events ALTER n SET DEFAULT 1",
		"CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT sum(n + 1) FROM t"} {
		nodetest.Exec(t, c, change, "INSERT INTO t VALUES (1); INSERT INTO events VALUES (1)")
		nodetest.Expect(t, past, "SELECT (TABLE v), count(*) FROM events", "1|1")
	}
	nodetest.Exec(t, c, "ALTER TABLE events ADD m int", "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT sum(n), count(*) FROM t")
	nodetest.Refused(t, past, "TABLE v", "72000")
	nodetest.Refused(t, past, "TABLE events", "72000")
}
