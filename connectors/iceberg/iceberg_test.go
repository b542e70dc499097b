package iceberg_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/connectors/iceberg"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// everyType exports the samples of each type, alone and in arrays, from a table, a stream and a view, until their files have been merged.
func everyType(t *testing.T, c *pgx.Conn) {
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('sad', 'glad')")
	samples := map[string][]string{"mood": {"sad", "glad"}, "numeric(5,2)": {"-999.99", "0"}, "numeric(18,3)": {"-1.5"}, "numeric(38,10)": {"-" + strings.Repeat("9", 28) + ".5", "1"},
		"numeric(3,-2)": {"99900"}, "numeric(2,4)": {"0.0099"}, "numeric(60,2)": {"NaN", "1e50"}, "char(3)": {"a"}}
	for _, d := range row.Descriptors() {
		if d.Info == nil || len(d.Samples) == 0 || d.Traits&row.Portable == 0 || row.ArrayOf(d.OID) == 0 {
			continue
		}
		samples[`"`+d.Info.Name+`"`] = slices.DeleteFunc(slices.Clone(d.Samples), func(s string) bool { return strings.HasSuffix(s, "infinity") })
	}
	if len(samples) < 25 {
		t.Fatalf("only %d types", len(samples))
	}
	columns, rows := "n int", []string{"0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11"}
	for kind, values := range samples {
		name := strings.Trim(kind, `"`)
		columns += fmt.Sprintf(`, "one.%s" %s, "Many %[1]s" %[2]s[]`, name, kind)
		for i := range rows {
			one, many := "NULL", []string{"NULL", "'{}'"}[i%2]
			if i < len(values) {
				one = "$v$" + values[i] + "$v$::" + kind
				many = "ARRAY[" + one + ", NULL]"
			}
			rows[i] += ", " + one + ", " + many
		}
	}
	nodetest.Exec(t, c, "CREATE TABLE typed ("+columns+")", "CREATE TABLE typed_events ("+columns+") WITH (append_only)",
		"CREATE MATERIALIZED VIEW typed_view AS SELECT * FROM typed", "CREATE PUBLICATION types FOR TABLE typed, typed_events, typed_view"+with)
	for _, r := range rows {
		nodetest.Exec(t, c, "INSERT INTO typed VALUES ("+r+"); INSERT INTO typed_events VALUES ("+r+")")
		settle(t, c)
	}
	nodetest.Exec(t, c, "UPDATE typed SET n = -n WHERE n = 1")
}

func TestEveryType(t *testing.T) {
	l := localLake(t)
	_, c := l.start(t, "")
	everyType(t, c)
	l.check(t, c, "typed", "typed_events", "typed_view")
	e := l.read(t, "shop.typed_events")
	if files, _ := strconv.Atoi(e.Summary["total-data-files"]); files >= 12 {
		t.Errorf("%d files were not merged", files)
	}
	for name, want := range map[string]string{"one.int2": "int", "Many int8": "list<long>", "one.numeric(5,2)": "decimal(5, 2)", "one.numeric": "string", "one.uuid": "uuid",
		"one.timestamptz": "timestamptz", "one.date": "date", "one.interval": "string", "one.bytea": "binary", "one.numeric(3,-2)": "decimal(5, 0)"} {
		if got := e.Types[slices.Index(e.Names, name)]; got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
	nodetest.Exec(t, c, "ALTER PUBLICATION types DROP TABLE typed_events", "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'")
	l.check(t, c, "typed", "typed_view")
}

// changeAndAlter calls check after each kind of change.
func changeAndAlter(t *testing.T, c *pgx.Conn, check func(relations ...string)) {
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text, price numeric(6,2))", "INSERT INTO t SELECT i, 'v' || i, i FROM generate_series(1, 500) i",
		"CREATE TABLE bag (x int)", "INSERT INTO bag SELECT i % 3 FROM generate_series(1, 60) i", "CREATE TABLE e (x int, price numeric(6,2)) WITH (append_only)",
		"INSERT INTO e VALUES (1, 1.5)", "CREATE MATERIALIZED VIEW sums AS SELECT x, count(*) FROM bag GROUP BY x", "CREATE MATERIALIZED VIEW halves AS SELECT x / 2 h FROM bag",
		"CREATE PUBLICATION p FOR TABLE t, bag, e, sums, halves"+with)
	check("t", "bag", "e", "sums", "halves")
	for _, step := range [][2]string{
		{"UPDATE t SET v = NULL WHERE id % 50 = 0; DELETE FROM t WHERE id = 7; UPDATE t SET id = 1000 WHERE id = 8; INSERT INTO e VALUES (1, 1.5), (NULL, NULL)", "t e"},
		{"UPDATE t SET v = 'again' WHERE id % 100 < 2; INSERT INTO bag VALUES (1), (NULL)", "t bag"},
		{"DELETE FROM bag WHERE x IS NULL; UPDATE bag SET x = 5 WHERE _rowid = (SELECT _rowid FROM bag LIMIT 1)", "bag sums halves"},
		{"DELETE FROM t WHERE id BETWEEN 100 AND 300", "t"},
		{"ALTER TABLE t ADD n int DEFAULT 7, ADD tags text[]; ALTER TABLE e ADD a text DEFAULT 'old', ADD b int[]; INSERT INTO e VALUES (2, 2, NULL, '{1}')", "t e"},
		{"ALTER TABLE t RENAME v TO tmp; ALTER TABLE t RENAME n TO v; ALTER TABLE t RENAME tmp TO n; ALTER TABLE e RENAME x TO y; DELETE FROM t WHERE id = 1", "t e"},
		{"ALTER TABLE t DROP v; ALTER TABLE t ADD v int; ALTER TABLE e DROP a; ALTER TABLE e ADD a text", "t e"},
		{"ALTER TABLE t ALTER id TYPE text", "t"},
		{"ALTER TABLE t ALTER price TYPE numeric; UPDATE t SET price = price / 3 WHERE price < 5", "t"},
		{"INSERT INTO e (y) VALUES (3); BEGIN; DELETE FROM t; ALTER TABLE t ADD never int; ROLLBACK", "t e"},
		{"CREATE OR REPLACE MATERIALIZED VIEW halves AS SELECT x / 3 h FROM bag", "halves"},
		{"TRUNCATE bag", "bag sums halves"},
		{"INSERT INTO bag VALUES (9)", "bag sums halves"},
	} {
		nodetest.Exec(t, c, strings.Split(step[0], "; ")...)
		check(strings.Fields(step[1])...)
	}
}

func TestChangesInARESTCatalog(t *testing.T) {
	defer iceberg.KeepSnapshots(5)()
	store := testenv.SeaweedFS(t)
	l := restLake(t, store, store)
	s, c := l.start(t, "")
	changeAndAlter(t, c, func(relations ...string) {
		t.Helper()
		if failure := settle(t, c); failure != "" {
			t.Fatal(failure)
		}
		l.check(t, c, relations...)
	})
	if e := l.read(t, "shop.t"); e.Snapshots > 5 {
		t.Errorf("%d snapshots are left", e.Snapshots)
	}
	s.Stop(t)
}

func TestSpark(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("make conformance")
	}
	python, jars := testenv.Spark(t)
	store := testenv.SeaweedFS(t)
	l := restLake(t, store, store)
	l.startReader(t, python, store.Catalog, store.S3, jars)
	l.inProcesses(t)
	p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"))
	c := p.Connect(t)
	everyType(t, c)
	l.check(t, c, "typed", "typed_events", "typed_view")
	changeAndAlter(t, c, func(relations ...string) { t.Helper(); l.check(t, c, relations...) })
	for range 3 {
		nodetest.Exec(t, c, "UPDATE t SET price = price + 1 WHERE id LIKE '%5'", "INSERT INTO e (y) VALUES (4); INSERT INTO bag VALUES (1)")
		p = p.Restart(t).Await(t)
		c = p.Connect(t)
	}
	l.check(t, c, "t", "e", "bag", "sums", "halves")
}

func TestRandomChanges(t *testing.T) {
	defer iceberg.KeepSnapshots(5)()
	l := localLake(t)
	s, c := l.start(t, "")
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE MATERIALIZED VIEW v AS SELECT n % 5 r FROM t", "CREATE PUBLICATION p FOR TABLE t, v"+with)
	random := rand.New(rand.NewPCG(7, 1))
	for step := range 40 {
		from := random.IntN(1000)
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t SELECT i, i FROM generate_series(%d, %d) i ON CONFLICT (id) DO UPDATE SET n = t.n + 1", from, from+random.IntN(40)),
			fmt.Sprintf("DELETE FROM t WHERE id %% 47 = %d", random.IntN(47)))
		if failure := settle(t, c); failure != "" {
			t.Fatal(failure)
		} else if step%10 == 9 {
			l.check(t, c, "t", "v")
		}
	}
	s.Stop(t)
	files, _ := filepath.Glob(strings.TrimPrefix(l.Catalog, "file://") + "/shop/t/*/*")
	if len(files) > 130 {
		t.Errorf("%d files are left: %v", len(files), files)
	}
}

// More rows change than are netted in memory, and they change again while their file is open.
func TestLargeChanges(t *testing.T) {
	l := localLake(t)
	_, c := l.start(t, "")
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, pad text)", "CREATE PUBLICATION p FOR TABLE t"+with)
	settle(t, c)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = false)", "INSERT INTO t SELECT i, repeat('x', 100000) FROM generate_series(1, 200) i",
		"UPDATE t SET pad = 'small' WHERE id > 2", "ALTER PUBLICATION p SET (enabled)")
	l.check(t, c, "t")
	nodetest.Expect(t, c, "SELECT changes FROM miracledb_publications", "398")
}

func TestARestartWritesOnlyChanges(t *testing.T) {
	l := localLake(t)
	s, c := l.start(t, "")
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT generate_series(1, 1000) id", "CREATE MATERIALIZED VIEW v AS SELECT id FROM t", "CREATE PUBLICATION p FOR TABLE t, v"+with)
	for _, damage := range []bool{false, true} {
		settle(t, c)
		s.Stop(t)
		indexes, _ := filepath.Glob(filepath.Join(s.Data, "iceberg/*/*.index"))
		for i := 0; damage && i < len(indexes); i++ {
			data, _ := os.ReadFile(indexes[i])
			slices.Reverse(data)
			_ = os.WriteFile(indexes[i], data, 0o600)
		}
		s, c = l.start(t, s.Data)
		nodetest.Exec(t, c, "UPDATE t SET id = -id WHERE id = (SELECT max(id) FROM t)")
		l.check(t, c, "t", "v")
		for _, table := range []string{"shop.t", "shop.v"} {
			if got := l.read(t, table).Summary; !damage && (got["added-records"] != "1" || got["total-position-deletes"] != "1") {
				t.Errorf("%s: %v", table, got)
			}
		}
	}
	nodetest.Exec(t, c, "DROP PUBLICATION p")
	nodetest.Until(t, "the indexes are removed", func() bool { left, _ := filepath.Glob(filepath.Join(s.Data, "iceberg/*")); return len(left) == 0 })
}

func TestValuesThatIcebergLacks(t *testing.T) {
	l := localLake(t)
	s, c := l.start(t, "")
	const columns = " (d numeric(5,2), day date, at timestamptz[], grid int[])"
	nodetest.Exec(t, c, "CREATE TABLE t"+columns, "CREATE TABLE e"+columns+" WITH (append_only)", "CREATE TABLE other (x int)", "CREATE PUBLICATION p FOR TABLE t, e, other"+with)
	for _, bad := range [][3]string{{"d", "NaN", "a decimal NaN"}, {"day", "infinity", "an infinity"}, {"at", "{-infinity}", "an infinity"}, {"grid", "{{1},{2}}", "an array of several"}} {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t (%s) VALUES (NULL), ('%s')", bad[0], bad[1]))
		failsWith(t, c, fmt.Sprintf(`t: column "%s" has %s%%`, bad[0], bad[2]))
		nodetest.Exec(t, c, "DELETE FROM t WHERE "+bad[0]+" IS NOT NULL")
		l.check(t, c, "t")
	}
	nodetest.Exec(t, c, "INSERT INTO e (d, day) VALUES (1, 'infinity'), (2, '2020-01-01'); INSERT INTO other VALUES (1)")
	failsWith(t, c, `e: column "day"%`)
	nodetest.Until(t, "the other table goes on", func() bool { return len(l.read(t, "shop.other").Rows) == 1 })
	for path, want := range map[string]string{"/v1/health": `publication \"p\" is failing`, "/metrics": `publication="p",state="failing"} 1`} {
		answer, err := http.Get("http://" + s.HTTP + path)
		if err != nil {
			t.Fatal(err)
		}
		if body, _ := io.ReadAll(answer.Body); answer.Body.Close() != nil || !strings.Contains(string(body), want) {
			t.Errorf("%s lacks %s", path, want)
		}
	}
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (on_unsupported = 'null')", "CREATE VIEW want AS SELECT d, nullif(day, 'infinity') AS day, at, grid FROM e")
	settle(t, c)
	l.equals(t, c, "shop.e", "want")
}

func TestRefusals(t *testing.T) {
	nodetest.Refused(t, nodetest.Start(t).Connect(t), "CREATE PUBLICATION p"+with, "55000")
	l := localLake(t)
	_, c := l.start(t, "")
	nodetest.Exec(t, c, "CREATE TABLE t (x int)", `CREATE TABLE "T" (x int)`, "CREATE TABLE e (x int) WITH (append_only, retention = '1 day')", "CREATE PUBLICATION p FOR TABLE t, e"+with)
	const create = "CREATE PUBLICATION q FOR TABLE t WITH (format = 'iceberg', "
	for statement, state := range map[string]string{
		create + "topic = 'x')":                          "22023",
		create + "webhook = 'http://127.0.0.1')":         "22023",
		create + "publish = 'insert')":                   "22023",
		create + "copy_data = false)":                    "22023",
		create + "namespace = '../x')":                   "22023",
		create + "commit_every = '0')":                   "22023",
		create + "commit_every = '2 hours')":             "22023",
		create + "namespace = 'shop')":                   "42P07",
		"CREATE PUBLICATION q WITH (namespace = 'a')":    "22023",
		"ALTER TABLE e SET (format = 'avro')":            "2BP01",
		`ALTER PUBLICATION p ADD TABLE "T"`:              "42P07",
		"ALTER PUBLICATION p SET (on_unsupported = 'a')": "22023",
	} {
		nodetest.Refused(t, c, statement, state)
	}
	for _, config := range []iceberg.Config{{Warehouse: "w"}, {Catalog: "s3://bucket"}, {Catalog: "relative"}, {Catalog: "http://user:secret@127.0.0.1"},
		{Catalog: "file:///a", Warehouse: "../b"}, {Catalog: "file:///a", CredentialFile: "missing"}, {Catalog: "file:///a", CredentialFile: "testdata/read.py"}} {
		if err := config.Validate(); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v: %v", config, err)
		}
	}
}

func TestDropRenameAndNamespaces(t *testing.T) {
	l := localLake(t)
	_, c := l.start(t, "")
	nodetest.Exec(t, c, "CREATE TABLE e (x int) WITH (append_only)", "CREATE PUBLICATION events FOR TABLE e WITH (format = 'iceberg', namespace = 'shop', commit_every = '1 hour')",
		"INSERT INTO e VALUES (1)", "ALTER PUBLICATION events DROP TABLE e", "INSERT INTO e VALUES (2)", "ALTER PUBLICATION events ADD TABLE e", "INSERT INTO e VALUES (3)",
		"CREATE TABLE was AS SELECT * FROM e", "DROP TABLE e")
	l.equals(t, c, "shop.e", "was")
	nodetest.Exec(t, c, "CREATE TABLE e (x int) WITH (append_only)", "ALTER PUBLICATION events ADD TABLE e")
	failsWith(t, c, "%has the rows of another stream%")
	l.equals(t, c, "shop.e", "was")

	nodetest.Exec(t, c, "DROP PUBLICATION events", "CREATE PUBLICATION p FOR ALL TABLES"+with, "CREATE SCHEMA s", `CREATE TABLE s."Or/ders" AS SELECT 1 x`, "DROP TABLE was",
		"CREATE TABLE was AS SELECT 'new' y", `ALTER TABLE s."Or/ders" RENAME TO renamed`, "INSERT INTO s.renamed VALUES (2)")
	l.check(t, c, "was")
	l.equals(t, c, "shop.s_or_ders", "s.renamed")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (namespace = 'a.b')")
	settle(t, c)
	l.equals(t, c, "a.b.s_renamed", "s.renamed")
}

func TestPrivileges(t *testing.T) {
	l := localLake(t)
	_, c := l.start(t, "")
	nodetest.Exec(t, c, "CREATE ROLE ann", "CREATE TABLE theirs AS SELECT 1 x", "CREATE TABLE t AS SELECT 1 x", "ALTER TABLE t OWNER TO ann", "GRANT SELECT ON theirs TO ann", "SET ROLE ann")
	nodetest.Refused(t, c, "CREATE PUBLICATION p FOR TABLE t"+with, "42501")
	nodetest.Exec(t, c, "RESET ROLE", "GRANT CREATE ON DATABASE miracledb TO ann", "SET ROLE ann", "CREATE PUBLICATION p FOR TABLE t"+with)
	nodetest.Refused(t, c, "ALTER PUBLICATION p ADD TABLE theirs", "42501")
	nodetest.Exec(t, c, "RESET ROLE")
	l.check(t, c, "t")
	nodetest.Exec(t, c, "ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY", "INSERT INTO t VALUES (2)")
	failsWith(t, c, "t: %")
	l.equals(t, c, "shop.t", "theirs")
	nodetest.Exec(t, c, "ALTER TABLE t NO FORCE ROW LEVEL SECURITY")
	l.check(t, c, "t")
	nodetest.Exec(t, c, "DROP TABLE t", "DROP PUBLICATION p", "CREATE TABLE t (y int)", "CREATE PUBLICATION q FOR TABLE t"+with)
	failsWith(t, c, "%was written for another role%")
}
