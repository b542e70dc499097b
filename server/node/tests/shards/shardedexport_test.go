package shards_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// lake reads the local catalog of the nodes that the test starts: with pyiceberg, and in make conformance with Spark.
type lake struct {
	names   io.Writer
	answers *bufio.Reader
	catalog string
	// files has the partition and the number of rows of each data file of the last table that was read.
	files []string
}

func startLake(t *testing.T) *lake {
	folder := t.TempDir()
	python, jars := testenv.PythonVenv(t, testenv.PythonIceberg...), ""
	if testenv.Conformance() {
		python, jars = testenv.Spark(t)
	}
	script, _ := filepath.Abs("../../../../connectors/iceberg/testdata/read.py")
	cmd := exec.Command(python, script, folder, "", jars)
	cmd.Dir, cmd.Stderr, cmd.Env = t.TempDir(), os.Stderr, append(os.Environ(), "AWS_EC2_METADATA_DISABLED=true", "SPARK_LOCAL_IP=127.0.0.1")
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	fixture.MustSucceed(t, cmd.Start())
	t.Cleanup(func() { _ = in.Close(); _ = cmd.Wait() })
	return &lake{names: in, answers: bufio.NewReader(out), catalog: "file://" + folder}
}

// has compares a table of the publication "lake" with the lines of nodetest.Text, in any order. NULL is an empty text.
func (l *lake) has(t *testing.T, table, text string) (columns []string) {
	t.Helper()
	fmt.Fprintln(l.names, "lake."+table)
	line, err := l.answers.ReadBytes('\n')
	fixture.MustSucceed(t, err)
	var read struct {
		Names, Files []string
		Rows         [][]string
	}
	fixture.MustSucceed(t, json.Unmarshal(line, &read))
	var got []string
	for _, r := range read.Rows {
		got = append(got, strings.Join(r, "|"))
	}
	want := strings.Split(text, "\n")
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Fatalf("Iceberg table %s has %d rows, want %d:\n%.300s\n%.300s", table, len(got), len(want), fmt.Sprint(got), fmt.Sprint(want))
	}
	l.files = read.Files
	return read.Names
}

// expect waits for the export, and compares the tables with their relations.
func (l *lake) expect(t *testing.T, c *nodetest.Sharded, relations ...string) {
	t.Helper()
	for _, name := range relations {
		want := nodetest.Text(t, latest(t, c.Writer(t)), "TABLE "+name)
		awaitExport(t, c)
		l.has(t, name, want)
	}
}

func awaitExport(t *testing.T, c *nodetest.Sharded) {
	t.Helper()
	nodetest.Eventually(t, c.Connect(t), fmt.Sprintf(`SELECT CASE WHEN state = 'streaming' AND split_part(position, '/', 2)::bigint >= %d THEN 'exported'
		ELSE concat(state, ' ', error) END FROM miracledb_publications`, c.Writer(t).View().End.Sequence), "exported")
}

func testPartitionedExport(t *testing.T, c *nodetest.Sharded, l *lake) {
	conn := c.Connect(t)
	nodetest.Exec(t, conn, "CREATE TABLE dated (at timestamp) WITH (append_only, partitions = 2, shard_key = '_partition', event_time = 'at')",
		"INSERT INTO dated VALUES ('1970-01-02'), ('1970-01-02 23:00'), ('1969-12-31'), ('1969-12-31'), (NULL), (NULL)",
		"CREATE PUBLICATION lake FOR TABLE dated WITH (format = 'iceberg', commit_every = '100 ms', partition_by = 'day')")
	awaitExport(t, c)
	l.has(t, "dated", nodetest.Text(t, conn, "SELECT coalesce(at::text, '') FROM dated"))
	if got := strings.Join(l.files, " "); !testenv.Conformance() && got != "day[-1]:1 day[-1]:1 day[1]:1 day[1]:1 day[None]:1 day[None]:1" { // Spark lists none
		t.Errorf("the files are %s, want one for each day and shard", got)
	}
	// A shard must give a struct's fields the ids that the writer has chosen.
	nodetest.Exec(t, conn, "CREATE TYPE spot AS (x float8, tags text[]); ALTER TABLE dated ADD place spot", `INSERT INTO dated VALUES (NULL, '(0.5,{a})')`)
	awaitExport(t, c)
	l.has(t, "dated", nodetest.Text(t, conn, `SELECT coalesce(at::text, ''), CASE WHEN (place).x = 0.5 THEN '("0.5","{\"a\"}")' END FROM dated`))
	nodetest.Exec(t, conn, "DROP PUBLICATION lake")
}

var ownCatalog = nodetest.NewVariant("own catalog", func(c *node.Config) { c.Iceberg.Catalog = "file://" + c.Data + "-lake" })

func testExportWithoutAShard(t *testing.T, c *nodetest.Sharded, l *lake, produce func(*testing.T, int)) {
	conn, writer := c.Connect(t), c.Writer(t)
	before := nodetest.Text(t, conn, "TABLE events")
	running := c.Running()
	worker := running[slices.IndexFunc(running, func(m *nodetest.Member) bool { return m != writer })]
	worker.Kill()
	produce(t, 200)
	nodetest.Exec(t, conn, "ALTER TABLE events DROP note", "ALTER TABLE events RENAME url TO page")
	nodetest.Eventually(t, conn, fmt.Sprintf("SELECT CASE WHEN error LIKE '%%shard %v has no replica%%' THEN state ELSE error END FROM miracledb_publications", worker.Shard()), "failing")
	if _, health := askNode(t, writer, "GET", "/v1/health", ""); !strings.Contains(health, `publication \"lake\" is failing`) {
		t.Errorf("there is no alarm: %s", health)
	}
	l.has(t, "events", before)

	astray := *c
	astray.Variant = ownCatalog
	m := astray.AddOn(t, worker.Shard().String(), worker.Data)
	defer m.Kill()
	nodetest.Eventually(t, conn, "SELECT CASE WHEN error LIKE '%at "+m.Cluster+"%give all nodes the same --iceberg-catalog' THEN state ELSE error END FROM miracledb_publications", "failing")
	m.Stop(t)

	worker.Start(t)
	c.Await(t)
	after := nodetest.Text(t, latest(t, c.Writer(t)), "TABLE events")
	awaitExport(t, c)
	if columns := l.has(t, "events", after); !slices.Equal(columns, []string{"user_id", "page"}) {
		t.Errorf("the table has the columns %q", columns)
	}
}

func testExportOfExpiringRows(t *testing.T, c *nodetest.Sharded, l *lake) {
	conn := c.Connect(t)
	const foreignRetention = "86400000"
	c.Kafka.Create("brief", 4, "retention.ms="+foreignRetention) // so Kafka keeps the records, however slow a node is
	const columns = "(k int, n numeric(3)) WITH (append_only, partitions = 4, shard_key = 'k', retention = '1 second')"
	nodetest.Exec(t, conn, "CREATE TABLE brief "+columns+"; CREATE TABLE twin "+columns+"; CREATE TABLE held "+columns+"; ALTER PUBLICATION lake ADD TABLE brief, held")
	awaitExport(t, c)
	nodetest.Exec(t, conn, `INSERT INTO brief SELECT i, CASE WHEN i = 7 THEN 'NaN'::numeric ELSE i END FROM generate_series(1, 40) i;
		INSERT INTO twin SELECT generate_series(1, 40)`)
	nodetest.Eventually(t, conn, `SELECT CASE WHEN error LIKE 'brief: shard _/4%column "n" has %Iceberg cannot store%' THEN state ELSE error END FROM miracledb_publications`, "failing")
	nodetest.Eventually(t, conn, "SELECT count(*) FROM twin", "0")
	nodetest.Expect(t, conn, "SELECT count(*) FROM brief", "40")
	c.Kafka.AwaitSetting("held", "retention.ms", "-1")
	nodetest.Exec(t, conn, "ALTER TABLE held SET (retention = '2 seconds')")
	if got, theirs := c.Kafka.Setting("held", "retention.ms"), c.Kafka.Setting("brief", "retention.ms"); got != "-1" || theirs != foreignRetention {
		t.Errorf("while the export is behind, retention.ms is %s on the server's topic and %s on another program's", got, theirs)
	}
	c.Kafka.Cut("brief", 0, -1) // a new node would export too few rows
	expectEnd(t, c.Add(t, "1/7"), "has not written their rows")
	nodetest.Exec(t, conn, "ALTER PUBLICATION lake SET (on_unsupported = 'null')")
	nodetest.Eventually(t, conn, "SELECT count(*) FROM brief", "0")
	testGrowthAfterExpiry(t, c)
	nodetest.Exec(t, conn, "INSERT INTO brief SELECT i, i FROM generate_series(81, 100) i", "DROP TABLE brief, twin, held")
	l.has(t, "brief", nodetest.Text(t, conn, "SELECT i, coalesce(nullif(i, 7)::text, '') FROM generate_series(1, 100) i"))
}

// A new shard does without the records of rows that have expired and are exported, unless a view keeps them.
func testGrowthAfterExpiry(t *testing.T, c *nodetest.Sharded) {
	conn := c.Connect(t)
	nodetest.Exec(t, conn, "ALTER TABLE twin SET (retention = '1 day')", "INSERT INTO brief SELECT i, i FROM generate_series(41, 80) i",
		"CREATE VIEW plain AS TABLE twin", "CREATE MATERIALIZED VIEW rollup AS SELECT k, count(*) FROM twin GROUP BY k")
	nodetest.Eventually(t, conn, "SELECT count(*) FROM brief", "0")
	c.Kafka.Cut("brief", 0, -1)
	c.Kafka.Cut("twin", 0, -1)
	nodetest.Exec(t, conn, "INSERT INTO twin SELECT generate_series(1, 40)",
		"ALTER PUBLICATION lake SET (commit_every = '200 ms')") // it stores its place now, and not within a minute
	awaitExport(t, c)
	expectEnd(t, c.Add(t, "1/7"), "a materialized view keeps its expired rows")
	nodetest.Exec(t, conn, "DROP MATERIALIZED VIEW rollup")
	m := c.Add(t, "1/7")
	defer m.Kill()
	m.Await(t)
	if got, want := m.Stored(t, "twin"), c.Holding("1/4")[0].Stored(t, "twin"); got != want || got == 0 {
		t.Errorf("the new shard has %d rows, want %d", got, want)
	}
	m.Stop(t)
	nodetest.Exec(t, conn, "DROP VIEW plain")
}
