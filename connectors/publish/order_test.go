package publish_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// createNumbered defines a stream with stored history and a view that makes two records of each row, which take several appends.
const createNumbered = `CREATE TABLE e (_key text, n int, _partition int, _offset bigint) WITH (append_only, partitions = 3);
	CREATE VIEW v AS SELECT _key AS k, n, half, _partition AS p, _offset AS o, repeat('x', 4500) pad FROM e, generate_series(1, 2) half`

const publishNumbered = "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out', partitions = 2)"

func insertNumbered(round int) string {
	return fmt.Sprintf("INSERT INTO e SELECT i %% 50, i FROM generate_series(%d, %d) i", round*2000+1, (round+1)*2000)
}

// awaitMore waits until the publication has written another append, or all that there is.
func awaitMore(t *testing.T, c *pgx.Conn) {
	t.Helper()
	const changes = "SELECT changes FROM miracledb_publications"
	moved := fmt.Sprintf("SELECT changes > %s OR changes = 2 * (SELECT count(*) FROM e) FROM miracledb_publications", nodetest.Text(t, c, changes))
	nodetest.Until(t, "an append of the publication", func() bool { return nodetest.Text(t, c, moved) == "t" })
}

// checkNumbered compares the topic with the view: each row is there once, with its key, and behind the earlier rows of that key.
func checkNumbered(t *testing.T, c *pgx.Conn) {
	t.Helper()
	settle(t, c)
	nodetest.Expect(t, c, `SELECT count(*), md5(string_agg(concat_ws(',', _key, j->>'n', j->>'half', j->>'p', j->>'o'), ';' ORDER BY _key, _offset))
		FROM (SELECT _key, _offset, replace(_value, repeat('x', 4500), '')::json j FROM out) records`,
		nodetest.Text(t, c, "SELECT count(*), md5(string_agg(concat_ws(',', k, n, half, p, o), ';' ORDER BY k, n, half)) FROM v"))
	nodetest.Expect(t, c, "SELECT count(DISTINCT (_partition, _offset)) = count(*), count(_offset) = count(*) FROM e", "t|t")
}

func testEventsOverKills(t *testing.T, dir func() string, brokers ...string) {
	p := nodetest.StartProcess(t, dir(), brokers...)
	c := p.Connect(t)
	nodetest.Exec(t, c, createNumbered, insertNumbered(0), publishNumbered)
	for round := range 2 {
		awaitMore(t, c)
		p.Kill()
		p = nodetest.StartProcess(t, dir(), brokers...)
		c = p.Connect(t)
		nodetest.Exec(t, c, insertNumbered(round+1))
	}
	checkNumbered(t, c)
}

func TestEventsOverKills(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	testEventsOverKills(t, func() string { return dir })
}

// Each server begins with an empty directory, so it reads the offsets of SQL's rows from Kafka again.
func TestEventsOverAKafkaCluster(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("in the long suite: MIRACLEDB_CONFORMANCE=1")
	}
	testEventsOverKills(t, func() string { return filepath.Join(t.TempDir(), "data") }, testenv.Kafka(t))
}

func TestEventsOverAFailover(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("in the long suite: MIRACLEDB_CONFORMANCE=1")
	}
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	c := cluster.Connect(t)
	nodetest.Exec(t, c, createNumbered, insertNumbered(0), publishNumbered)
	awaitMore(t, c)
	cluster.Leader(t).Kill()
	c = cluster.Connect(t)
	nodetest.Exec(t, c, insertNumbered(1))
	checkNumbered(t, c)
}

func TestViewOfShardedStream(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (k int) WITH (append_only, partitions = 2, shard_key = 'k')", "CREATE VIEW v AS SELECT k FROM e")
	nodetest.Exec(t, c, "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')", "INSERT INTO e SELECT generate_series(1, 9)")
	nodetest.Eventually(t, c, "SELECT count(*), count(DISTINCT _value) FROM out", "9|9")
}
