package publish_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/views/heap"
)

// The server is killed while it copies, while it sends large transactions and while small ones flow; once it also loses all stores but the log.
func TestExactlyOnceOverKills(t *testing.T) {
	kills := 6
	if testenv.Conformance() {
		kills = 40
	}
	random, dir := rand.New(rand.NewPCG(1, 2)), filepath.Join(t.TempDir(), "data")
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE TABLE e (x int) WITH (append_only)", "INSERT INTO t SELECT i, 0 FROM generate_series(1, 20) i",
		"CREATE TABLE large (id int PRIMARY KEY)", "INSERT INTO large SELECT generate_series(1, 3000)", "ALTER TABLE large ADD pad text DEFAULT repeat('x', 3000)",
		"CREATE MATERIALIZED VIEW sums AS SELECT id % 3 g, sum(n) s FROM t GROUP BY 1", "CREATE MATERIALIZED VIEW bag AS SELECT n % 4 r FROM t",
		"CREATE MATERIALIZED VIEW ranks AS SELECT id, ntile(3) OVER (ORDER BY n, id) FROM t",
		"CREATE PUBLICATION tables FOR TABLE t, large, e WITH (topic = 'out_{table}', format = 'debezium');"+
			"CREATE PUBLICATION views FOR TABLE sums, bag, ranks WITH (topic = 'out_{table}', format = 'debezium')")
	for kill := range kills {
		var load sync.WaitGroup
		writer := p.Connect(t)
		load.Go(func() {
			for i, err := 0, error(nil); err == nil; i++ {
				_, err = writer.Exec(t.Context(), fmt.Sprintf("UPDATE t SET n = n + 1 WHERE id %% 7 = %d; INSERT INTO e VALUES (%d)", i%7, kill*1e6+i))
				time.Sleep(time.Millisecond)
			}
		})
		if kill > 0 {
			time.Sleep(time.Duration(random.IntN(700)) * time.Millisecond)
		}
		watched, step := "views", 1
		if kill == 0 || kill == 3 {
			watched, step = "tables", 400
		}
		count := "SELECT changes FROM miracledb_publications WHERE name = '" + watched + "'"
		moved := fmt.Sprintf("SELECT (%s) >= %s + %d", count, nodetest.Text(t, c, count), step)
		if kill == 3 {
			nodetest.Exec(t, c, "DELETE FROM large WHERE id % 10 > 0")
		}
		for until := time.Now().Add(time.Minute); nodetest.Text(t, c, moved) != "t"; time.Sleep(time.Millisecond) {
			if time.Now().After(until) {
				t.Fatal(nodetest.Text(t, c, "SELECT * FROM miracledb_publications"))
			}
		}
		p.Kill() // right after an append of the publication
		load.Wait()
		if kill == 4 {
			for _, store := range []string{"tables", "views", "columnar", "circuits"} {
				if err := os.Rename(filepath.Join(dir, store), filepath.Join(t.TempDir(), store)); err != nil {
					t.Fatal(err)
				}
			}
		}
		p = nodetest.StartProcess(t, dir)
		c = p.Connect(t)
	}
	settle(t, c)
	for _, name := range []string{"t", "large", "e", "sums", "bag", "ranks"} {
		checkReplay(t, c, name)
	}
	nodetest.Expect(t, c, "SELECT count(*) FROM out_t", nodetest.Text(t, c, "SELECT sum(n + 1) FROM t")) // n counts the updates of a row
}

// checkReplay applies the topic of a relation to an empty set of rows. Each change must find its old row, and the end must be the relation.
func checkReplay(t *testing.T, c *pgx.Conn, name string) {
	t.Helper()
	rows := map[string]int{}
	for line := range strings.Lines(nodetest.Text(t, c, "SELECT _value FROM out_"+name+" WHERE _value IS NOT NULL ORDER BY _offset")) {
		var change struct{ Before, After json.RawMessage }
		if err := json.Unmarshal([]byte(line), &change); err != nil {
			t.Fatal(err)
		}
		if rows[string(change.Before)]--; string(change.Before) != "null" && rows[string(change.Before)] < 0 {
			t.Fatalf("%s: a change of a row that is not there: %.300s", name, line)
		}
		rows[string(change.After)]++
	}
	delete(rows, "null")
	var got []string
	for r, n := range rows {
		got = append(got, slices.Repeat([]string{r}, n)...)
	}
	want := strings.Split(nodetest.Text(t, c, "SELECT row_to_json(each_row) FROM "+name+" each_row"), "\n")
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Errorf("%s: the topic gives %d rows %.300s, the relation has %d: %.300s", name, len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
	}
}

// A replay need not repeat a view's ticks, so no change leaves before the heap has it on disk. Killed servers flush too often to show this.
func TestViewsAreDurableBeforeTheyLeave(t *testing.T) {
	disk := vfs.NewMem()
	s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (g int)", "CREATE MATERIALIZED VIEW v AS SELECT g FROM t GROUP BY g", "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')",
		"INSERT INTO t VALUES (1)")
	settle(t, c)
	sent, err := delta.ParsePosition(nodetest.Text(t, c, "SELECT _headers ->> 'miracledb.position' FROM out"))
	if err != nil {
		t.Fatal(err)
	}
	afterPowerCut, err := heap.Open(heap.Options{FS: disk.CrashClone(vfs.CrashCloneCfg{}), Dir: "/data/views"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = afterPowerCut.Close() }()
	view, _ := s.Catalog.Current().Lookup("public", "v")
	if durable := afterPowerCut.PositionOf(view.ID); durable.Less(sent) {
		t.Errorf("a change at %v has left, the view is durable up to %v", sent, durable)
	}
}

// With a Kafka cluster as the log, a server with an empty data directory goes on where the killed one was.
func TestOverAKafkaCluster(t *testing.T) {
	brokers := testenv.Kafka(t)
	for _, statements := range []string{
		`CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0); CREATE MATERIALIZED VIEW v AS SELECT sum(n) FROM t;
		 CREATE PUBLICATION p FOR TABLE t, v WITH (topic = 'out_{table}', format = 'debezium')`, "DELETE FROM t WHERE id = 1"} {
		p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"), brokers)
		c := p.Connect(t)
		nodetest.Exec(t, c, statements, "UPDATE t SET n = n + 1")
		settle(t, c)
		checkReplay(t, c, "t")
		checkReplay(t, c, "v")
		nodetest.Exec(t, c, "UPDATE t SET n = n + 1")
		p.Kill()
	}
}
