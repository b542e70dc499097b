package publish_test

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A consumer that adds each "after" and removes each "before" has the table's rows, whatever a rewriting transaction does.
func TestRewritesSendTheDifference(t *testing.T) {
	for name, config := range map[string]node.Config{"in memory": {}, "on disk": {Spill: node.Spill{Transaction: 16 * limit.KiB}}} {
		t.Run(name, func(t *testing.T) {
			c := nodetest.StartWith(t, config).Connect(t)
			nodetest.Exec(t, c, "CREATE TABLE t (id int, v int); INSERT INTO t SELECT i, i % 3 FROM generate_series(1, 1000) i",
				"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', format = debezium, partitions = 2)",
				"CREATE PUBLICATION typed FOR TABLE t WITH (topic = 'typed', format = debezium, types = debezium, schemas)",
				"CREATE PUBLICATION inserts FOR TABLE t WITH (topic = 'inserts', copy_data = false, publish = 'insert')")
			for i, step := range []string{
				"ALTER TABLE t ALTER v TYPE bigint",
				"DELETE FROM t WHERE id = 1; ALTER TABLE t ALTER v TYPE int USING v % 2; INSERT INTO t VALUES (0, 0); DELETE FROM t WHERE id = 2",
				"ALTER TABLE t ADD PRIMARY KEY (id)",
				"ALTER TABLE t ALTER id TYPE bigint USING id + 1; ALTER TABLE t ALTER v TYPE text",
				"BEGIN; DELETE FROM t WHERE id = 9; SAVEPOINT a; ALTER TABLE t ALTER v TYPE int USING 7; ROLLBACK TO a; COMMIT",
				"ALTER TABLE t DROP CONSTRAINT t_pkey",
			} {
				nodetest.Exec(t, c, step)
				settle(t, c)
				for _, from := range []string{"_value::jsonb AS v FROM out", "_value::jsonb->'payload' FROM typed"} {
					nodetest.Expect(t, c, `WITH e (v) AS (SELECT `+from+`) SELECT r, sum(w) FROM (SELECT v->'after', 1 FROM e UNION ALL SELECT v->'before', -1 FROM e
						UNION ALL SELECT to_jsonb(t), -1 FROM t) u (r, w) WHERE r <> 'null' GROUP BY r HAVING sum(w) <> 0 LIMIT 3`, "")
				}
				if i == 0 {
					nodetest.Expect(t, c, "SELECT count(*) FROM out", "1000")
				}
			}
			nodetest.Expect(t, c, "SELECT _value FROM inserts LIMIT 3", `{"id":0,"v":0}`)
		})
	}
}

func TestDeadLettersAreReplayed(t *testing.T) {
	e := newEndpoint(t)
	config := node.Config{WebhookHosts: []string{e.Listener.Addr().String()}}
	s := nodetest.StartWith(t, config)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", e.publication("max_attempts = 1"), "INSERT INTO t VALUES (1), (2), (3)")
	e.answer(t, "1", 500)
	e.answer(t, "2", 500)
	e.answer(t, "3", 200)
	const counts = "SELECT state, delivered, dead_letters, waiting_dead_letters, pending FROM miracledb_publications"
	nodetest.Eventually(t, c, counts, "streaming|1|2|2|0")
	for path, want := range map[string]string{"/v1/health": "has 2 dead letters", "/metrics": `miracledb_publication_dead_letters{database="miracledb",publication="p"} 2`} {
		if got := get(t, s, path); !strings.Contains(got, want) {
			t.Errorf("%s lacks %s", path, want)
		}
	}
	nodetest.Exec(t, c, "CREATE ROLE ann", "SET ROLE ann")
	nodetest.Refused(t, c, "SELECT replay_dead_letters('p')", "42501")
	nodetest.Exec(t, c, "RESET ROLE")
	nodetest.Expect(t, c, "SELECT replay_dead_letters('p'), replay_dead_letters('p')", "2|0")
	e.answer(t, "1", 200)
	e.answer(t, "2", 500)
	nodetest.Eventually(t, c, counts, "failing|2|3|1|0")
	s.Stop(t)
	config.Data = s.Data
	c = nodetest.StartWith(t, config).Connect(t)
	nodetest.Eventually(t, c, counts, "streaming|2|3|1|0")
	nodetest.Expect(t, c, "SELECT discard_dead_letters('p')", "1")

	nodetest.Exec(t, c, "INSERT INTO t VALUES (4)")
	e.answer(t, "4", 410)
	nodetest.Eventually(t, c, counts, "failing|2|3|0|1")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled)")
	e.answer(t, "4", 200)
}
