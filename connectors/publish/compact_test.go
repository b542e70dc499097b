package publish_test

import (
	"testing"
	"time"

	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The cleaner leaves the last record of each key, in the publication's topic and in that of its progress. The publication goes on from there.
func TestCompaction(t *testing.T) {
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', compact)")
	for _, change := range []string{"INSERT INTO t VALUES (1, 0), (2, 0)", "UPDATE t SET v = 1", "UPDATE t SET id = 3 WHERE id = 2"} {
		nodetest.Exec(t, c, change)
		settle(t, c)
	}
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = false)", "DELETE FROM t WHERE id = 3")
	s.Stop(t)

	later := node.Config{Data: dir, Log: broker.Options{Clock: nodetest.Ahead(8 * 24 * time.Hour), CleanInterval: 20 * time.Millisecond}}
	s = nodetest.StartWith(t, later)
	c = s.Connect(t)
	const compacted = `1|{"id":1,"v":1}` + "\n2|\n" + `3|{"id":3,"v":1}`
	nodetest.Eventually(t, c, records("out"), compacted)
	nodetest.Eventually(t, c, "SELECT count(*) FROM __publications", "1")
	s.Stop(t)

	c = nodetest.StartWith(t, later).Connect(t)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled)")
	settle(t, c)
	nodetest.Expect(t, c, records("out"), compacted+"\n3|")
}
