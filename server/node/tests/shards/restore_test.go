package shards_test

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/cli"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// backUpAndRestore backs up two shards while the log goes on, and restores them to their common time.
func backUpAndRestore(t *testing.T, w *twins, repo string) (dirs []string) {
	nodetest.Exec(t, w.conn, "CREATE TABLE IF NOT EXISTS busy (n int) WITH (append_only, partitions = 2, shard_key = '_partition')")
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
	return []string{restoreShard(t, repo+"/shard-1-of-2", target), restoreShard(t, repo+"/shard-2-of-2", target)}
}

var resuming = nodetest.NewVariant("resuming", func(c *node.Config) { c.Cluster.Resume = true })

// resume replaces the cluster with a new database on restored directories.
func (w *twins) resume(t *testing.T, dirs []string) {
	w.Sharded = nodetest.NewSharded(t, w.Kafka)
	w.Variant = resuming
	w.AddOn(t, "2/2", dirs[1])
	w.AddOn(t, "1/2", dirs[0])
	w.Variant = ""
	w.Await(t)
	w.conn = w.Connect(t)
}

func (w *twins) stop(t *testing.T) {
	for _, m := range w.Running() {
		m.Stop(t)
	}
}

// TestWritesAfterRestore goes on from a point in time: first in the same Kafka cluster, and then in an empty one.
func TestWritesAfterRestore(t *testing.T) {
	t.Parallel()
	w, repo := startTwins(t, "1/2", "2/2"), t.TempDir()
	w.exec(t, "CREATE MATERIALIZED VIEW countries AS SELECT country, count(*) FROM clicks JOIN lookup(users) ON user_id = users.id GROUP BY 1",
		byURL("by_url")+repartitioned["sums"], createReadings, createChains, "UPDATE users SET country = 'it' WHERE id < 30; CREATE ROLE analyst",
		"CREATE TABLE orders (id serial PRIMARY KEY); INSERT INTO orders DEFAULT VALUES", readingsAt(0, 8), readingsAt(1, 8))
	nodetest.Exec(t, w.conn, "CREATE PUBLICATION out FOR TABLE hops WITH (topic = 'out')")
	minute, rejected := 1, 0
	writeAndCompare := func() {
		t.Helper()
		feeds := follow(t, w.Nodes[0], append([]string{"countries", "by_url", "users"}, chains...)...)
		minute, rejected = minute+1, rejected+1
		w.exec(t, moreClicks(minute*1000, minute*1000+99), readingsAt(minute, 8), "INSERT INTO orders DEFAULT VALUES")
		w.Kafka.Produce("clicks", "7", "no JSON")
		nodetest.Eventually(t, w.conn, "SELECT count(*) FROM clicks__rejected", fmt.Sprint(rejected))
		nodetest.Expect(t, latest(t, w.Writer(t)), `SELECT split_part(checkpoint, E'\n', 2) FROM log_root('orders')`, fmt.Sprint(minute))
		w.sameFeeds(t, feeds)
		w.same(t, "SELECT count(*), sum(id) FROM clicks", "SELECT count(*) FROM orders", "SELECT rolname FROM pg_roles ORDER BY 1")
	}
	writeAndCompare()
	nodetest.Until(t, "two published windows", func() bool { return len(w.Kafka.Read("out")) == 2 })
	w.Kafka.Cut("clicks", 0, -1) // so no time before a snapshot can be restored
	w.Kafka.Cut("clicks", 1, -1)
	dirs := backUpAndRestore(t, w, repo)
	nodetest.Exec(t, w.conn, moreClicks(1, 100), "DELETE FROM users; DROP TABLE orders; DROP ROLE analyst") // the mistakes
	produceUsers(t, w.Kafka.Client(), "clicks", 0, 40)
	feeds := follow(t, w.Nodes[0], "users")
	feeds["users"].Await(t, w.Nodes[1].HTTP)
	w.stop(t)
	w.Variant = resuming
	expectEnd(t, w.AddOn(t, "1/2", dirs[0]), "already has a database")
	expectEnd(t, w.Add(t, "1/2"), "needs a restored snapshot")

	readers, dumped := nodetest.StartRestored(t, dirs...), nodetest.Start(t)
	// A reload would not give the view countries its rows, so pg_dump gets none of clicks.
	loadDump(t, readers[0].DSN(), dumped.DSN(), "--exclude-table-data=clicks")
	var clicks bytes.Buffer
	_, err := readers[0].Connect(t).PgConn().CopyTo(t.Context(), &clicks, "COPY clicks TO STDOUT")
	fixture.MustSucceed(t, err)
	_, err = dumped.Connect(t).PgConn().CopyFrom(t.Context(), &clicks, "COPY clicks FROM STDIN")
	fixture.MustSucceed(t, err)
	nodetest.Expect(t, dumped.Connect(t), "SELECT sum(id) FROM clicks", nodetest.Text(t, w.single, "SELECT sum(id) FROM clicks"))
	for _, m := range readers {
		m.Stop(t)
	}

	w.resume(t, dirs)
	writeAndCompare()
	feeds["users"].MoveTo(w.Nodes[0].HTTP) // its token is of the abandoned timeline
	w.sameFeeds(t, feeds)
	nodetest.Until(t, "each window to be published once", func() bool { return len(w.Kafka.Read("out")) == 3 })
	w.Add(t, "2/2")
	w.Await(t)
	w.Nodes[0].Kill()
	w.Nodes[0].Start(t)
	w.Await(t)
	w.conn = w.Connect(t)
	writeAndCompare()

	dirs = backUpAndRestore(t, w, repo)
	w.stop(t)
	w.Kafka.Empty()
	w.Kafka = kafkatest.Connect(t, w.Kafka.Brokers...) // the old client remembers the ids of topics
	w.resume(t, dirs)
	writeAndCompare()
	if n := len(w.Kafka.Read("users")); n != 0 {
		t.Errorf("a consumer of a new topic gets %d records", n)
	}
	w.Nodes[0].Stop(t)
	expectEnd(t, w.Add(t, "2/2"), "does not have its earlier rows")
}

// A view that skips faults is read as stored, and the backup's writer leaves it behind its stream.
func TestAViewOfRestoredShardsIsWholeOrRefused(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/2", "2/2")
	nodetest.Exec(t, w.conn, "CREATE TABLE busy (n int) WITH (append_only, partitions = 2, shard_key = '_partition')",
		"CREATE MATERIALIZED VIEW counted WITH (on_fault = 'skip') AS SELECT count(*) FROM busy")
	dirs := backUpAndRestore(t, w, t.TempDir())
	w.stop(t)
	c := nodetest.StartRestored(t, dirs...)[0].Connect(t)
	nodetest.Eventually(t, c, "SELECT count(*) >= 0 FROM busy", "t")
	got, err := nodetest.TextErr(t.Context(), c, "TABLE counted")
	if want := nodetest.Text(t, c, "SELECT count(*) FROM busy"); got != want && fixture.StateOfError(err) != "55000" {
		t.Errorf("the view has %q (%v) for %s events", got, err, want)
	}
	nodetest.Exec(t, c, "SET miracledb.read = stale", "TABLE counted")
}

// loadDump copies a database into another with pg_dump and psql.
func loadDump(t *testing.T, from, to string, options ...string) {
	t.Helper()
	bin, err := testenv.PostgresBin()
	fixture.MustSucceed(t, err)
	dump := filepath.Join(t.TempDir(), "dump.sql")
	for _, args := range [][]string{append([]string{"pg_dump", "-f", dump, from}, options...), {"psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", dump, to}} {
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
