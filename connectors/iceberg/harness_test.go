package iceberg_test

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
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/connectors/iceberg"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// with makes a publication export to the namespace "shop" as fast as it can.
const with = " WITH (format = 'iceberg', namespace = 'shop', commit_every = '20 ms')"

// lake is a catalog, and a Python process that reads it.
type lake struct {
	iceberg.Config
	names   io.Writer
	answers *bufio.Reader
}

// exported is what a reader finds in a table.
type exported struct {
	// Files has the partition and the number of rows of each data file.
	Files        []string
	Names, Types []string
	Rows         [][]*string
	Snapshots    int
	Summary      map[string]string
	// NaNs sums the manifests' counts, by the path of the field.
	NaNs map[string]int
}

func localLake(t *testing.T) *lake {
	folder := filepath.Join(t.TempDir(), "lake")
	l := &lake{Config: iceberg.Config{Catalog: "file://" + folder}}
	l.startReader(t, testenv.PythonVenv(t, testenv.PythonIceberg...), folder, "", "")
	return l
}

// restLake is read at direct, and written through via.
func restLake(t *testing.T, direct, via testenv.ObjectStore) *lake {
	l := &lake{Config: iceberg.Config{Catalog: via.Catalog, Warehouse: "warehouse", CredentialFile: filepath.Join(t.TempDir(), "credentials")}}
	properties := fmt.Sprintf("# SeaweedFS\nrest.sigv4-enabled=true\nrest.signing-name = s3\ns3.endpoint=%s\ns3.access-key-id=%s\ns3.secret-access-key=%s\n",
		via.S3, testenv.S3Key, testenv.S3Secret)
	if err := os.WriteFile(l.CredentialFile, []byte(properties), 0o600); err != nil {
		t.Fatal(err)
	}
	l.startReader(t, testenv.PythonVenv(t, testenv.PythonIceberg...), direct.Catalog, direct.S3, "")
	return l
}

func (l *lake) startReader(t *testing.T, python string, args ...string) {
	script, _ := filepath.Abs("testdata/read.py")
	cmd := exec.Command(python, append([]string{script}, args...)...)
	cmd.Dir, cmd.Stderr, cmd.Env = t.TempDir(), os.Stderr, append(os.Environ(), "AWS_EC2_METADATA_DISABLED=true", "SPARK_LOCAL_IP=127.0.0.1")
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = in.Close(); _ = cmd.Wait() })
	l.names, l.answers = in, bufio.NewReader(out)
}

func (l *lake) start(t *testing.T, dir string) (*nodetest.Server, *pgx.Conn) {
	s := nodetest.StartWith(t, node.Config{Data: dir, Iceberg: l.Config})
	return s, s.Connect(t)
}

// inProcesses gives the catalog to the servers that the test starts as processes.
func (l *lake) inProcesses(t *testing.T) {
	text, _ := json.Marshal(l.Config)
	t.Setenv(nodetest.IcebergEnv, string(text))
}

func (l *lake) read(t *testing.T, table string) (e exported) {
	t.Helper()
	fmt.Fprintln(l.names, table)
	line, err := l.answers.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &e)
	}
	if err != nil {
		t.Fatalf("reading %s: %v", table, err)
	}
	return e
}

// settle waits until the enabled publications have exported all that is committed, and returns an error that one had meanwhile.
func settle(t *testing.T, c *pgx.Conn) (failure string) {
	t.Helper()
	nodetest.Exec(t, c, "CREATE TABLE IF NOT EXISTS marks (x int) WITH (append_only)", "INSERT INTO marks VALUES (1)")
	end := nodetest.Text(t, c, "SELECT substring(max(_token) FROM '/([0-9]+)') FROM changes('marks', snapshot => true, follow => false)")
	behind := "SELECT state, error FROM miracledb_publications WHERE state <> 'disabled' AND (state <> 'streaming' OR split_part(position, '/', 2)::bigint < " + end + ")"
	for until := time.Now().Add(2 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		switch status := nodetest.Text(t, c, behind); {
		case status == "":
			return failure
		case time.Now().After(until):
			t.Fatal(status)
		case strings.Contains(status, "failing"):
			failure = status
		}
	}
}

// check settles, and compares relations with their tables in the namespace "shop".
func (l *lake) check(t *testing.T, c *pgx.Conn, relations ...string) {
	t.Helper()
	settle(t, c)
	for _, name := range relations {
		l.equals(t, c, "shop."+name, name)
	}
}

// equals compares the names and rows of a table with those of a relation. The server reads the table's values as its columns' types.
func (l *lake) equals(t *testing.T, c *pgx.Conn, table, relation string) exported {
	t.Helper()
	e := l.read(t, table)
	var names, casts []string
	columns := "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = '" + relation + "'::regclass AND attnum > 0 AND NOT attisdropped ORDER BY attnum"
	for line := range strings.SplitSeq(nodetest.Text(t, c, columns), "\n") {
		name, kind, _ := strings.Cut(line, "|")
		names, casts = append(names, name), append(casts, fmt.Sprintf("(r ->> %d)::%s", len(casts), kind))
	}
	if !slices.Equal(e.Names, names) {
		t.Fatalf("%s has the columns %q, %s has %q", table, e.Names, relation, names)
	}
	rows, _ := json.Marshal(e.Rows)
	got := sortedRows(t, c, "SELECT "+strings.Join(casts, ", ")+" FROM json_array_elements($rows$"+string(rows)+"$rows$) AS e (r)")
	want := sortedRows(t, c, "SELECT * FROM "+relation)
	for i := range max(len(got), len(want)) {
		if i >= min(len(got), len(want)) || got[i] != want[i] {
			t.Fatalf("%s has %d rows, %s has %d; they differ from row %d on:\n%.900s\n%.900s", table, len(got), relation, len(want), i, fmt.Sprint(got[i:]), fmt.Sprint(want[i:]))
		}
	}
	return e
}

func sortedRows(t *testing.T, c *pgx.Conn, query string) (rows []string) {
	t.Helper()
	result := c.PgConn().ExecParams(t.Context(), query, nil, nil, nil, nil).Read()
	if result.Err != nil {
		t.Fatalf("%.300s: %v", query, result.Err)
	}
	for _, r := range result.Rows {
		line := ""
		for _, v := range r {
			if line += "|"; v != nil {
				line += fmt.Sprintf("%q", v)
			}
		}
		rows = append(rows, line)
	}
	slices.Sort(rows)
	return rows
}

// failsWith waits until the only failing publication has an error that matches a LIKE pattern.
func failsWith(t *testing.T, c *pgx.Conn, pattern string) {
	t.Helper()
	nodetest.Eventually(t, c, "SELECT CASE WHEN error LIKE $$"+pattern+"$$ THEN 'as expected' ELSE error END FROM miracledb_publications WHERE state = 'failing'", "as expected")
}
