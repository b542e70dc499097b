package shards_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestListsOverShardsHaveTheirRowsInOneOrder(t *testing.T) {
	t.Parallel()
	c := nodetest.StartSharded(t, "1/2", "2/2").Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (id int, k int, s text) WITH (append_only, shard_key = 'k', partitions = 4)",
		"INSERT INTO e SELECT i, i % 7, md5(i::text) FROM generate_series(1, 300) i")
	for name, group := range map[string]string{"within_shards": "k", "across_shards": "id % 3"} {
		query := fmt.Sprintf("SELECT %s AS g, array_agg(id) AS ids, array_agg(s) AS ss FROM e GROUP BY 1", group)
		nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW "+name+" AS "+query)
		for _, lists := range []string{name, "(" + query + ") q"} {
			nodetest.Eventually(t, c, "SELECT count(*) FROM "+lists+", unnest(ids, ss) u (id, s) WHERE s = md5(id::text)", "300")
		}
	}
}
