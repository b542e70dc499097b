package shards_test

import (
	"bytes"
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/cli"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// restoreAll backs up two shards while the log goes on, restores them to their common time, and returns one of the restored nodes.
func restoreAll(t *testing.T, w *twins) *nodetest.Member {
	repo := t.TempDir()
	nodetest.Exec(t, w.conn, "CREATE TABLE busy (n int) WITH (append_only, partitions = 2, shard_key = '_partition')")
	ctx, stop := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	writing.Go(func() {
		for ctx.Err() == nil {
			_, _ = w.conn.Exec(t.Context(), "INSERT INTO busy VALUES (1), (2)")
		}
	})
	var out bytes.Buffer
	status := cli.Main(t.Context(), []string{"backup", "create", "--all-shards", "--server", "http://" + w.Nodes[1].HTTP, "--repo", repo}, &out, &out)
	stop()
	writing.Wait()
	_, printed, _ := strings.Cut(strings.TrimSpace(out.String()), "--to-timestamp ")
	common, err := time.Parse(time.RFC3339Nano, printed)
	if status != 0 || err != nil {
		t.Fatal(status, out.String())
	}
	out.Reset()
	if cli.Main(t.Context(), []string{"backup", "list", "--repo", repo}, &out, &out); !strings.Contains(out.String(), "shard-2-of-2") {
		t.Errorf("the list of the folder is %s", &out)
	}
	target := backup.Target{Time: common}
	return nodetest.StartRestored(t, restoreShard(t, repo+"/shard-1-of-2", target), restoreShard(t, repo+"/shard-2-of-2", target))[0]
}

// TestWritesAfterRestore goes on from a point in time with a new cluster.
func TestWritesAfterRestore(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/2", "2/2")
	w.exec(t, "CREATE MATERIALIZED VIEW countries AS SELECT country, count(*) FROM clicks JOIN lookup(users) ON user_id = users.id GROUP BY 1")
	w.Kafka.Cut("clicks", 0, -1) // so no time before a snapshot can be restored
	w.Kafka.Cut("clicks", 1, -1)
	restored := restoreAll(t, w)
	for _, m := range w.Nodes {
		m.Kill()
	}
	w.Kafka.Empty()
	w.Sharded = nodetest.NewSharded(t, w.Kafka)
	w.Add(t, "1/2")
	w.Add(t, "2/2")
	w.Await(t)
	loadDump(t, restored.DSN(), w.Writer(t).DSN())
	w.conn = w.Connect(t)
	w.exec(t, moreClicks(1001, 1100))
	w.same(t, "TABLE countries ORDER BY 1", "SELECT sum(id) FROM clicks WHERE user_id = 7")
}

// loadDump copies a database into another with pg_dump and psql.
func loadDump(t *testing.T, from, to string) {
	t.Helper()
	bin, err := testenv.PostgresBin()
	fixture.MustSucceed(t, err)
	dump := filepath.Join(t.TempDir(), "dump.sql")
	for _, args := range [][]string{{"pg_dump", "-f", dump, from}, {"psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", dump, to}} {
		if out, err := exec.CommandContext(t.Context(), filepath.Join(bin, args[0]), args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", args[0], err, out)
		}
	}
}

func TestDumpOfViewsWithHistory(t *testing.T) {
	t.Parallel()
	from, to := nodetest.Start(t), nodetest.Start(t)
	nodetest.Exec(t, from.Connect(t), createReadings, "CREATE TABLE sites (device int PRIMARY KEY, site int); INSERT INTO sites VALUES (1, 7)",
		`ALTER TABLE readings SET (retention = '1 day');
		CREATE MATERIALIZED VIEW looked_up AS SELECT site, count(*) FROM readings JOIN lookup(sites) USING (device) GROUP BY 1;
		CREATE MATERIALIZED VIEW tier AS SELECT time_bucket('1 day', at), site, count(*) FROM readings JOIN sites USING (device) GROUP BY 1, 2;
		CREATE MATERIALIZED VIEW closed`+final+`SELECT time_bucket('1 minute', at), site, count(*) FROM readings JOIN sites USING (device) GROUP BY 1, 2;
		CREATE VIEW plain AS TABLE looked_up; CREATE MATERIALIZED VIEW reader AS TABLE plain; CREATE INDEX ON looked_up (count);
		CREATE PUBLICATION out FOR TABLE looked_up WITH (topic = 'out')`, readingsAt(0, 1), readingsAt(5, 1))
	loadDump(t, from.DSN(), to.DSN())
	conn := to.Connect(t)
	nodetest.Eventually(t, conn, "SELECT reader.count, tier.count, closed.count FROM reader, tier, closed", "2|2|1")
	nodetest.Refused(t, conn, "INSERT INTO sites VALUES (1, 8)", "23505")
}
