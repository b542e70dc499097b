package views_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestBucketLargerThanMemoryExpires(t *testing.T) {
	testenv.OnlyInConformance(t)
	t.Parallel()
	for name, size := range map[string]struct {
		keys   int
		config node.Config
	}{
		"little memory":  {60_000, node.Config{Memory: 128 * limit.MiB}},
		"always evicted": {3_000, node.Config{Memory: 128 * limit.MiB, Spill: node.Spill{State: true}}},
	} {
		t.Run(name, func(t *testing.T) {
			c := nodetest.StartWith(t, size.config).Connect(t)
			const event = "INSERT INTO s SELECT repeat(md5(i::text), 32), '2020-01-01Z', %d FROM generate_series(%d, %d) i"
			nodetest.Exec(t, c, "SET miracledb.route = row", "CREATE TABLE s (k text, ts timestamptz, v int) WITH (append_only)",
				"CREATE MATERIALIZED VIEW fine AS SELECT time_bucket('1 min', ts) ts, k, sum(v) v FROM s GROUP BY 1, 2",
				"CREATE MATERIALIZED VIEW coarse AS SELECT time_bucket('1 h', ts) ts, sum(v) v FROM fine GROUP BY 1",
				"CREATE MATERIALIZED VIEW shown AS SELECT count(*) FROM fine")
			for first := 1; first <= size.keys; first += 3000 {
				nodetest.Exec(t, c, fmt.Sprintf(event, 1, first, first+2999))
			}
			nodetest.Exec(t, c, "INSERT INTO s VALUES ('recent', now(), 0)", "ALTER MATERIALIZED VIEW fine SET (retention = '1 day')", fmt.Sprintf(event, 5, 7, 7))
			nodetest.Expect(t, c, "SELECT left(k, 6), (TABLE shown), (SELECT sum(v) FROM coarse) FROM fine LIMIT 2", fmt.Sprint("recent|1|", size.keys+5))
			nodetest.Expect(t, c, "SELECT count(*) FROM miracledb_views WHERE error IS NOT NULL", "0")
		})
	}
}
