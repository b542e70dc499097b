package shards_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestAShardRebuildsItsFinalViews(t *testing.T) {
	t.Parallel()
	set := nodetest.StartSharded(t, "1/2", "2/2")
	c := set.Connect(t)
	insert := func(seconds ...int) {
		for _, second := range seconds {
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s SELECT k, to_timestamp(%d) FROM generate_series(1, 10) k", second))
		}
	}
	expect := func(want string) {
		t.Helper()
		for _, view := range []string{"merged", "keyed"} {
			nodetest.Eventually(t, c, "SELECT sum(n) FROM "+view+" GROUP BY window_start ORDER BY window_start", want)
		}
	}
	nodetest.Exec(t, c, "CREATE TABLE s (k int NOT NULL, ts timestamptz) WITH (append_only, partitions = 4, shard_key = 'k', event_time = 'ts', watermark = '5 s')",
		fmt.Sprintf(fixture.CreateFinal, "merged", "SELECT window_start, count(*) n FROM tumble(s, ts, '1 min') GROUP BY 1"),
		fmt.Sprintf(fixture.CreateFinal, "keyed", "SELECT window_start, k, count(*) n FROM tumble(s, ts, '1 min') GROUP BY 1, 2"))
	insert(1, 100)
	expect("10")
	insert(2)
	for _, m := range set.Nodes {
		m.Stop(t)
		files, err := filepath.Glob(filepath.Join(m.Data, "circuits/*/*.circuit"))
		if err != nil || len(files) == 0 {
			t.Fatalf("no checkpoint: %v", err)
		}
		for _, file := range files {
			fixture.MustSucceed(t, os.Remove(file))
		}
		m.Start(t)
		set.Await(t)
	}
	c = set.Connect(t)
	insert(3, 101, 200)
	expect("10\n20")
}
