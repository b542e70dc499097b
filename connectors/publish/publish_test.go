package publish_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/views"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// settle waits until the enabled publications have written all that is committed.
func settle(t *testing.T, c *pgx.Conn) {
	t.Helper()
	end := nodetest.Text(t, c, "CREATE TABLE IF NOT EXISTS marks (x int) WITH (append_only); INSERT INTO marks VALUES (1); COMMIT;"+
		"SELECT split_part(max(_token), '/', 2) FROM changes('marks', snapshot => true, follow => false)")
	nodetest.Eventually(t, c, fmt.Sprintf(`SELECT * FROM miracledb_publications
		WHERE state NOT IN ('inactive', 'disabled') AND (state = 'copying' OR split_part(position, '/', 2)::bigint < %s)`, end), "")
}

func records(topic string) string { return `SELECT _key, _value FROM "` + topic + `" ORDER BY _offset` }

func TestJSONFollowsItsTable(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text)", "INSERT INTO t VALUES (1, 'a')",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', compact, enabled = false)",
		"CREATE PUBLICATION q FOR TABLE t WITH (topic = 'new', copy_data = false, publish = 'insert')",
		"UPDATE t SET v = 'b'", "UPDATE t SET v = 'c'", "UPDATE t SET id = 2")
	settle(t, c)
	nodetest.Expect(t, c, records("out"), "")
	nodetest.Exec(t, c, "DROP PUBLICATION q", "ALTER PUBLICATION p SET (enabled)", "ALTER PUBLICATION p RENAME TO r")
	settle(t, c)
	nodetest.Expect(t, c, "SELECT name, state, topic, changes, error FROM miracledb_publications", "r|streaming|out|5|")
	nodetest.Exec(t, c, "ALTER TABLE t DROP v, ADD n int", "ALTER TABLE t RENAME TO u", "UPDATE u SET n = 1", "ALTER TABLE u ALTER n TYPE text", "TRUNCATE u", "DROP TABLE u")
	nodetest.Expect(t, c, records("out"), `1|{"id":1,"v":"a"}
1|{"id":1,"v":"b"}
1|{"id":1,"v":"c"}
1|
2|{"id":2,"v":"c"}
2|{"id":2,"n":1}
2|{"id":2,"n":"1"}
2|`)
	nodetest.Expect(t, c, records("new"), `2|{"id":2,"v":"c"}`)
	nodetest.Expect(t, c, "SELECT count(*) FROM pg_publication_rel", "0")
}

func TestKeysOfViews(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (g text); INSERT INTO t VALUES (''), ('null'), (NULL);"+
		"CREATE MATERIALIZED VIEW v AS SELECT g, count(*) n FROM t GROUP BY g; CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')")
	settle(t, c)
	nodetest.Expect(t, c, "SELECT quote_nullable(_key) FROM out", "''\n'null'\n"+`'{"g":null}'`)
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT g, count(*) n FROM t WHERE g IS NOT NULL GROUP BY g")
	nodetest.Eventually(t, c, records("out")+" OFFSET 3", `{"g":null}|`)
}

func TestJSONNullHasAKeyOfItsOwn(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE t (a jsonb, b jsonb); INSERT INTO t VALUES ('null', NULL), (NULL, 'null'), (NULL, NULL), ('"null"', '1')`,
		"CREATE MATERIALIZED VIEW v AS SELECT a, b, count(*) FROM t GROUP BY a, b",
		"CREATE MATERIALIZED VIEW w AS SELECT a, count(*) FROM t GROUP BY a",
		"CREATE TABLE keyed (a jsonb, b int, PRIMARY KEY (a, b)); INSERT INTO keyed VALUES ('null', 1)",
		"CREATE PUBLICATION p FOR TABLE v, w, keyed WITH (topic = 'json_{table}')",
		"CREATE PUBLICATION q FOR TABLE v, w WITH (topic = 'debezium_{table}', format = 'debezium')")
	settle(t, c)
	const pairs = `{"a":"null","b":1}
{"a":null,"b":null,"miracledb.text":["null",null]}
{"a":null,"b":null,"miracledb.text":[null,"null"]}
{"a":null,"b":null}`
	for topic, want := range map[string]string{
		"json_v":     pairs,
		"debezium_v": pairs,
		"json_w":     `"null"` + "\nnull\n" + `{"a":null}`,
		"debezium_w": `{"a":"null"}` + "\n" + `{"a":null,"miracledb.text":["null"]}` + "\n" + `{"a":null}`,
		"json_keyed": `{"a":null,"b":1}`,
	} {
		nodetest.Expect(t, c, "SELECT _key FROM "+topic+` ORDER BY _key COLLATE "C"`, want)
	}
}

func TestCompositeDoesNotTakeTheKeyOfNull(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TYPE one AS (p int); CREATE TABLE t (p one); INSERT INTO t VALUES (NULL), ('()'), ('(1)')",
		"CREATE MATERIALIZED VIEW v AS SELECT p, count(*) FROM t GROUP BY p", "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')")
	settle(t, c)
	nodetest.Expect(t, c, `SELECT _key FROM out ORDER BY _key COLLATE "C"`, `"()"`+"\n"+`{"p":1}`+"\n"+`{"p":null}`)
}

func TestEqualKeyWithAnotherText(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (k interval PRIMARY KEY); INSERT INTO t VALUES ('1 day'); CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out')")
	settle(t, c)
	nodetest.Exec(t, c, "UPDATE t SET k = '24 hours'")
	nodetest.Eventually(t, c, "SELECT DISTINCT ON (_key) _value FROM out ORDER BY _key, _offset DESC", "\n"+`{"k":"24:00:00"}`)
}

func TestDebezium(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text)", "INSERT INTO t VALUES (1, 'a')",
		"CREATE PUBLICATION p FOR ALL TABLES WITH (topic = 'out', format = 'debezium')",
		"CREATE PUBLICATION q FOR ALL TABLES WITH (topic = 'shop.{schema}.{table}', format = 'debezium', tombstones = false)",
		"UPDATE t SET v = 'b'", "CREATE TABLE keyless (x int)", "INSERT INTO keyless VALUES (7)", "DELETE FROM t")
	settle(t, c)
	const key = `{"id":1,"__dbz__physicalTableIdentifier":"public.t"}`
	nodetest.Expect(t, c, `SELECT _key, j->>'op', j->>'before', j->>'after', j->'source'->>'table', j->'source'->>'snapshot'
		FROM (SELECT *, _value::json j FROM out) o ORDER BY _offset`, key+`|r||{"id":1,"v":"a"}|t|true
`+key+`|u|{"id":1,"v":"a"}|{"id":1,"v":"b"}|t|false
|c||{"x":7}|keyless|false
`+key+`|d|{"id":1,"v":"b"}||t|false
`+key+`|||||`)
	nodetest.Expect(t, c, `SELECT _key, count(*) FROM "shop.public.t" GROUP BY 1`, `{"id":1}|3`)
	nodetest.Expect(t, c, `SELECT count(*) FROM "shop.public.keyless"`, "1")
}

func TestRefusals(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE u (id int PRIMARY KEY)", "CREATE TABLE keyless (x int)", "CREATE VIEW plain AS SELECT 1",
		"CREATE MATERIALIZED VIEW v AS SELECT id, count(*) FROM t GROUP BY id", "CREATE TABLE e (id int) WITH (append_only)",
		"CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')")
	const create = "CREATE PUBLICATION q FOR TABLE "
	for statement, state := range map[string]string{
		"CREATE PUBLICATION p":                     "42710",
		create + "missing":                         "42P01",
		create + "plain":                           "22023",
		create + "t WHERE (id > 1)":                "0A000",
		create + "t WITH (colour = 'red')":         "42601",
		create + "t WITH (format = 'xml')":         "22023",
		create + "t WITH (topic = 'a b')":          "22023",
		create + "t WITH (topic = '__catalog')":    "22023",
		create + "t WITH (topic = 'u')":            "42P07",
		create + "t WITH (topic = 'v')":            "42P07",
		create + "e WITH (topic = 'e')":            "42P17",
		create + "t, u WITH (topic = 'x')":         "22023",
		create + "keyless WITH (topic = 'x')":      "55000",
		create + "e WITH (topic = 'x', compact)":   "55000",
		create + "t WITH (secret = 'x')":           "22023",
		create + "t WITH (webhook = 'no address')": "22023",
		"ALTER PUBLICATION p ADD TABLE t":          "22023",
		"ALTER PUBLICATION p ADD TABLE v":          "42710",
		"ALTER PUBLICATION p DROP TABLE t":         "42704",
		"DROP PUBLICATION q":                       "42704",
		"CREATE TABLE out (id int PRIMARY KEY)":    "42P07",
		"CREATE TABLE s (id int) WITH (append_only, topic = 'out', keep_topic = false); DROP TABLE s":                            "2BP01",
		"CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, 1::bigint count, 1 x FROM u, generate_series(1, 2)":                 "2BP01",
		"ALTER PUBLICATION p SET (topic = 'e'); CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, count(*) FROM e GROUP BY id": "42P17",
		"SET TRANSACTION READ ONLY; DROP PUBLICATION p":                                                                          "25006",
	} {
		nodetest.Refused(t, c, statement, state)
	}
	nodetest.Refused(t, c, "CREATE TABLE s (id int) WITH (append_only, key = 'id', topic = 'out')", "42P07")
	nodetest.Refused(t, c, `CREATE MATERIALIZED VIEW below AS SELECT id, count(*) FROM u GROUP BY id; CREATE MATERIALIZED VIEW above AS TABLE below;
		`+create+`above WITH (topic = 'e'); CREATE OR REPLACE MATERIALIZED VIEW below AS SELECT id, count(*), 1 AS x FROM e GROUP BY id`, "42P17")
	nodetest.Exec(t, c, "BEGIN; "+create+"t WITH (topic = 'x'); ROLLBACK", "DROP PUBLICATION IF EXISTS q")
	nodetest.Refused(t, c, "SELECT * FROM x", "42P01")
	nodetest.Expect(t, c, "SELECT * FROM pg_publication_tables", "p|public|v|{id,count}|")
}

func TestUpdateOfALargeRow(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int, v text)", "INSERT INTO t VALUES (1, 1, repeat('x', 17 << 20))",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', format = debezium, copy_data = false)", "UPDATE t SET n = 2")
	settle(t, c)
	nodetest.Expect(t, c, "SELECT left(_value, 36) FROM out", `{"before":null,"after":{"id":1,"n":2`)
}

// A foreign record in the topic would keep the server from starting.
func TestProgressTopicIsTheServers(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Refused(t, c, "CREATE TABLE x (v text) WITH (append_only, topic = '__publications')", "42939")
	nodetest.Refused(t, c, "CREATE TABLE __audit (v text)", "42939")
	nodetest.Exec(t, c, "CREATE TABLE __migrations (id int PRIMARY KEY)", "INSERT INTO __migrations VALUES (1)")
	for _, topic := range []string{"a", "b"} {
		nodetest.Exec(t, c, "CREATE PUBLICATION p FOR TABLE __migrations WITH (topic = first)", "ALTER PUBLICATION p SET (topic = "+topic+")")
		nodetest.Eventually(t, c, records(topic), `1|{"id":1}`)
		nodetest.Exec(t, c, "DROP PUBLICATION p", "DROP FOREIGN TABLE __publications")
	}
}

func TestRights(t *testing.T) {
	s := nodetest.Start(t)
	c, ann := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE ann", "CREATE ROLE bob", "CREATE TABLE t (id int PRIMARY KEY)", "ALTER TABLE t OWNER TO ann", "CREATE TABLE u (id int PRIMARY KEY)",
		"CREATE TABLE e (id int) WITH (append_only)", "CREATE PUBLICATION others")
	nodetest.Exec(t, ann, "SET ROLE ann")
	nodetest.Refused(t, ann, "CREATE PUBLICATION p", "42501")
	nodetest.Exec(t, c, "GRANT CREATE ON DATABASE miracledb TO ann")
	for _, statement := range []string{"CREATE PUBLICATION p FOR TABLE u", "CREATE PUBLICATION p FOR ALL TABLES", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'e')",
		"DROP PUBLICATION others", "ALTER PUBLICATION others SET (topic = 'x')", "ALTER PUBLICATION others OWNER TO ann"} {
		nodetest.Refused(t, ann, statement, "42501")
	}
	nodetest.Exec(t, ann, "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out')")
	nodetest.Refused(t, c, "SET LOCAL ROLE bob; SELECT * FROM out", "42501")
	nodetest.Exec(t, c, "ALTER TABLE t OWNER TO bob", "INSERT INTO t VALUES (1)")
	nodetest.Eventually(t, ann, "SELECT state, error FROM miracledb_publications WHERE name = 'p'", "failing|t: permission denied for table t")
	nodetest.Expect(t, ann, records("out"), "")
	nodetest.Exec(t, c, "GRANT SELECT ON t TO ann")
	nodetest.Eventually(t, ann, records("out"), `1|{"id":1}`)
	nodetest.Refused(t, c, "DROP ROLE ann", "2BP01")
	nodetest.Exec(t, c, "REASSIGN OWNED BY ann TO bob", "DROP OWNED BY bob")
	nodetest.Expect(t, c, "SELECT pubname FROM pg_publication", "others")
}

func TestDumpAndRestore(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{WebhookHosts: []string{"127.0.0.1:1"}})
	bin, err := testenv.PostgresBin()
	testenv.Need(t, "PostgreSQL", err)
	run := func(program, input string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), filepath.Join(bin, program), args...)
		cmd.Stdin = strings.NewReader(input)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", program, err, out)
		}
		return string(out)
	}
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t",
		`CREATE PUBLICATION "P 1" FOR TABLE t, v WITH (topic = 'out', format = 'debezium', publish = 'insert, delete')`, "CREATE PUBLICATION every FOR ALL TABLES",
		"GRANT SELECT ON out TO PUBLIC", `CREATE TABLE e (k text OPTIONS (header 'it''s-id'), _offset bigint, o bigint OPTIONS (metadata 'offset')) WITH (append_only)`,
		"INSERT INTO e VALUES ('a'), ('b')", "CREATE VIEW plain AS SELECT k, o FROM e",
		"CREATE PUBLICATION events FOR TABLE e (k) WHERE (o > 0), plain WHERE (k <> '') WITH (topic = 'events')",
		"CREATE PUBLICATION hook FOR TABLE t WITH (webhook = 'http://127.0.0.1:1/classified', batch_size = 7, enabled = false)",
		"CREATE TABLE z (n bigint)", "CREATE FUNCTION sees(z) RETURNS bool RETURN $1.n = 0", "ALTER MATERIALIZED VIEW v SET (row_security = 'on')",
		`ALTER TABLE v FORCE ROW LEVEL SECURITY; CREATE POLICY "it's $$" ON v FOR SELECT USING (count IN (SELECT n FROM z WHERE sees(z)) OR current_user = 'a\b')`,
		"CREATE POLICY narrow ON v AS RESTRICTIVE TO pg_monitor, miracledb USING (count < 5)")
	restored := nodetest.Start(t)
	dump := run("pg_dump", "", s.DSN())
	if strings.Contains(dump, "classified") {
		t.Errorf("the dump has the webhook's path:\n%s", dump)
	}
	run("psql", dump, "-X", "-vON_ERROR_STOP=1", restored.DSN())
	nodetest.Expect(t, restored.Connect(t), "SELECT name, state FROM miracledb_publications ORDER BY 1", "P 1|disabled\nevents|disabled\nevery|inactive\nhook|disabled")
	for _, query := range []string{"TABLE pg_policies", "SELECT relforcerowsecurity FROM pg_class WHERE relname = 'v'",
		"SELECT name, o FROM miracledb_publications, unnest(options) o WHERE o !~ '^(enabled|publish)' ORDER BY 1, 2"} {
		nodetest.Expect(t, restored.Connect(t), query, nodetest.Text(t, s.Connect(t), query))
	}
	nodetest.Exec(t, restored.Connect(t), "ALTER PUBLICATION hook SET (enabled = true)")
	nodetest.Eventually(t, restored.Connect(t), "SELECT error ~ 'not in --webhook-hosts' FROM miracledb_publications WHERE name = 'hook'", "t")
	nodetest.Refused(t, s.Connect(t), "SECURITY LABEL FOR miracledb ON MATERIALIZED VIEW v IS 'DROP TABLE z'", "22023")
	nodetest.Refused(t, s.Connect(t), "SECURITY LABEL FOR selinux ON TABLE z IS 'system_u'", "22023")
	const describe = "\\dRp+\n\\d t\nSELECT * FROM e ORDER BY k;\nSELECT attoptions FROM pg_attribute WHERE attrelid = 'e'::regclass ORDER BY attnum;\n"
	if got, want := run("psql", describe, "-X", restored.DSN()), run("psql", describe, "-X", "-vON_ERROR_STOP=1", s.DSN()); got != want || !strings.Contains(got, `"public.v"`) {
		t.Errorf("restored:\n%s\nwant\n%s", got, want)
	}
}

func TestAnotherDatabase(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE DATABASE shop")
	shop, err := pgx.Connect(t.Context(), strings.Replace(s.DSN(), "/miracledb?", "/shop?", 1))
	if err != nil {
		t.Fatal(err)
	}
	defer shop.Close(t.Context())
	for topic, conn := range map[string]*pgx.Conn{"shop": shop, "miracledb": c} {
		nodetest.Exec(t, conn, "CREATE TABLE t AS SELECT 1 x", "CREATE PUBLICATION p FOR ALL TABLES WITH (format = debezium, topic = "+topic+")")
		nodetest.Eventually(t, conn, "SELECT _value::json->'source'->>'db' FROM "+topic, topic)
	}
	nodetest.Exec(t, shop, "CREATE PUBLICATION a WITH (format = avro, topic = a)")
	nodetest.Exec(t, c, "DROP DATABASE shop WITH (FORCE)", "INSERT INTO t VALUES (2)")
	nodetest.Expect(t, c, "SELECT count(*) FROM _schemas", "0")
	nodetest.Eventually(t, c, "SELECT name, changes FROM miracledb_publications", "p|2")
}

// A tier has partial states in hidden columns. They do not leave, and a change of them alone is no change.
func TestHiddenColumnsStay(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE m (ts timestamp, v float8) WITH (append_only)",
		"CREATE MATERIALIZED VIEW tier AS SELECT time_bucket('1 minute', ts) b, downsample(v, '1 minute', 'mean') v FROM m GROUP BY 1",
		"CREATE PUBLICATION p FOR TABLE tier WITH (topic = 'out')")
	if rel, _ := s.Catalog.Current().Lookup("public", "tier"); len(rel.Columns) == 2 {
		t.Fatal("the view has no hidden columns")
	}
	for _, v := range []string{"1", "1", "4"} {
		nodetest.Exec(t, c, "INSERT INTO m VALUES ('2026-01-01', "+v+")", "SELECT FROM tier")
	}
	settle(t, c)
	nodetest.Expect(t, c, "SELECT _value FROM out", `{"b":"2026-01-01T00:00:00","v":1}`+"\n"+`{"b":"2026-01-01T00:00:00","v":2}`)
	nodetest.Expect(t, c, "SELECT to_jsonb(c) - '_token' - 'b' FROM changes('tier', snapshot => true) c LIMIT 1", `{"v": 2, "_op": "snapshot", "_before": null}`)
}

func TestHistoryIsKeptUntilItIsSent(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE PUBLICATION idle FOR TABLE t", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out', enabled = false)")
	created := s.Catalog.Current().Position()
	floor := func() log.Position { // as a restarted server finds it
		p, err := publish.Open(publish.Options{Log: s.Log, Catalog: s.Catalog})
		if err != nil {
			t.Fatal(err)
		}
		var holders views.Holders
		p.RegisterHolds(&holders)
		at, isHeld := holders.Floor(views.UndoRecords, 0)
		if !isHeld {
			t.Fatal("the publication holds no undo records")
		}
		return at
	}
	if nodetest.Exec(t, c, "INSERT INTO t VALUES (1)"); floor() != created {
		t.Errorf("history is kept from %v, want %v", floor(), created)
	}
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled)")
	if settle(t, c); !created.Less(floor()) {
		t.Errorf("history is still kept from %v", floor())
	}
}

func TestATableOverAPublishedTopicRejectsTheGroupOfNull(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	for format, typ := range map[string]string{"json": "jsonb", "avro": "bytea", "protobuf": "bytea"} {
		named := strings.NewReplacer("@", format, "TYPE", typ).Replace
		nodetest.Exec(t, c, named("CREATE TABLE @_rows (k TYPE); INSERT INTO @_rows VALUES (NULL), ('1')"),
			named("CREATE MATERIALIZED VIEW @_groups AS SELECT k, count(*) n FROM @_rows GROUP BY k"),
			named("CREATE PUBLICATION p FOR TABLE @_groups WITH (topic = '@_out', format = '@')"))
		nodetest.Eventually(t, c, named("SELECT count(*) FROM @_out"), "2")
		nodetest.Exec(t, c, "DROP PUBLICATION p", named("CREATE TABLE @_copy (k TYPE PRIMARY KEY, n bigint) WITH (topic = '@_out', format = '@')"))
		nodetest.Eventually(t, c, named("SELECT k = '1', (SELECT count(*) FROM @_copy__rejected) FROM @_copy"), "t|1")
	}
}

func TestAStreamOverAPublishedTopicIsDroppedWithoutIt(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out')",
		"CREATE TABLE s (id int) WITH (append_only, topic = 'out')")
	nodetest.Eventually(t, c, "TABLE s", "1")
	nodetest.Refused(t, c, "ALTER TABLE s SET (keep_topic = false); DROP TABLE s", "2BP01")
	nodetest.Exec(t, c, "DROP TABLE s", "INSERT INTO t VALUES (2)")
	nodetest.Eventually(t, c, "SELECT _key FROM out ORDER BY _offset", "1\n2")
	nodetest.Refused(t, c, "DROP FOREIGN TABLE out", "2BP01")
}

func TestAReaderOfAPublicationTellsJSONNullFromNull(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, a jsonb, b json); INSERT INTO t VALUES (1, 'null', NULL), (2, NULL, 'null')")
	for _, format := range []string{"json", "debezium"} {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE PUBLICATION %[1]s FOR TABLE t WITH (topic = 'as_%[1]s', format = '%[1]s')", format))
		settle(t, c)
		nodetest.Exec(t, c, "DROP PUBLICATION "+format, "CREATE TABLE as_"+format+" (LIKE t INCLUDING ALL)")
		nodetest.Expect(t, c, "TABLE as_"+format+" ORDER BY id", "1|null|\n2||null")
	}
}
