package publish_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

const createEvents = `CREATE TABLE e (k text OPTIONS (metadata 'key'), n int, tags text[], at timestamptz) WITH (append_only, event_time = 'at')`

func values(topic string) string { return `SELECT _value FROM "` + topic + `" ORDER BY _offset` }

// awaitFault waits until a publication is failing with an error that has a text.
func awaitFault(t *testing.T, c *pgx.Conn, name, text string) {
	t.Helper()
	nodetest.Eventually(t, c, fmt.Sprintf("SELECT state, CASE WHEN strpos(error, $$%s$$) > 0 THEN 'expected' ELSE error END FROM miracledb_publications WHERE name = '%s'", text, name),
		"failing|expected")
}

func health(t *testing.T, s *nodetest.Server) string {
	t.Helper()
	response, err := http.Get("http://" + s.HTTP + "/v1/health")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestViewWritesEvents(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET TimeZone = UTC", createEvents, "CREATE TABLE f (n int) WITH (append_only)",
		`INSERT INTO e VALUES ('a', 2, '{y,x}', '2020-01-01Z'), ('b', -1, '{no}', NULL)`, "INSERT INTO f VALUES (1)",
		"CREATE VIEW v AS SELECT n, tag FROM e, unnest(tags) tag WHERE n > 0 UNION ALL SELECT n, 'f' || generate_series(1, n) FROM f",
		"CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')", "CREATE PUBLICATION fresh FOR TABLE v (tag) WHERE (n > 2) WITH (topic = 'fresh', copy_data = false)",
		"INSERT INTO f VALUES (2)", `INSERT INTO e VALUES ('c', 3, '{z}', '2020-01-03Z')`)
	settle(t, c)
	nodetest.Expect(t, c, "SELECT _key, _value, CASE WHEN _timestamp < '2021-01-01' THEN _timestamp::date END FROM out ORDER BY _offset", `a|{"n":2,"tag":"y"}|2020-01-01
a|{"n":2,"tag":"x"}|2020-01-01
|{"n":1,"tag":"f1"}|
|{"n":2,"tag":"f1"}|
|{"n":2,"tag":"f2"}|
c|{"n":3,"tag":"z"}|2020-01-03`)
	nodetest.Expect(t, c, records("fresh"), `c|{"tag":"z"}`)
	nodetest.Expect(t, c, "SELECT * FROM pg_publication_tables ORDER BY 1", "fresh|public|v|{tag}|(n > 2)\np|public|v|{n,tag}|")

	// What was committed before a change is sent by the definitions of its time.
	nodetest.Exec(t, c, "DROP PUBLICATION fresh", "CREATE TABLE g (n int) WITH (append_only)", "INSERT INTO g VALUES (0)", "INSERT INTO f VALUES (1)",
		"CREATE OR REPLACE VIEW v AS SELECT n, k AS tag, true AS added FROM e UNION ALL SELECT n, 'g', false FROM g",
		"ALTER TABLE e RENAME n TO m", "ALTER TABLE e DROP tags", "ALTER TABLE e ADD x int", "ALTER VIEW v RENAME TO w",
		"INSERT INTO f VALUES (1)", "INSERT INTO e VALUES ('d', 4)", "INSERT INTO g VALUES (5)")
	settle(t, c)
	nodetest.Expect(t, c, values("out")+" OFFSET 6", `{"n":1,"tag":"f1"}
{"n":4,"tag":"d","added":true}
{"n":5,"tag":"g","added":false}`)
	nodetest.Refused(t, c, "CREATE OR REPLACE VIEW w AS SELECT max(n) n, 'x' tag, true added FROM g", "2BP01")
}

func TestWhichViewsCanBePublished(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, createEvents, "CREATE TABLE t (n int PRIMARY KEY)", "CREATE VIEW positive AS SELECT * FROM e WHERE n > 0",
		`INSERT INTO e VALUES ('a', 2, '{y,x}', '2020-01-01Z'), ('b', 1, '{}', NULL), (NULL, NULL, NULL, NULL)`, "SET TimeZone = UTC")
	for _, query := range []string{"SELECT n FROM t", "SELECT count(*) FROM e", "SELECT DISTINCT n FROM e", "SELECT n FROM e LIMIT 1", "SELECT e.n FROM e JOIN t USING (n)",
		"SELECT e.n FROM e, e f", "SELECT n FROM e UNION SELECT n FROM e", "SELECT n FROM e UNION ALL SELECT 1", "SELECT rank() OVER () FROM e", "SELECT now() FROM e",
		"SELECT random() FROM e", "SELECT e FROM e", "SELECT current_user FROM e", "SELECT age(at) FROM e", "SELECT n FROM e WHERE n IN (SELECT n FROM e)",
		"SELECT x FROM e RIGHT JOIN (VALUES (1)) v (x) ON x = n", "WITH w AS (SELECT n FROM e) SELECT (SELECT max(n) FROM w) FROM e"} {
		nodetest.Refused(t, c, "CREATE VIEW v AS "+query+"; CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')", "22023")
	}
	for i, query := range []string{"SELECT k FROM positive", "SELECT n FROM e UNION ALL SELECT -n FROM e", "WITH w AS (SELECT n FROM e) SELECT * FROM w UNION ALL SELECT * FROM w",
		"SELECT n, x, i FROM e LEFT JOIN unnest(tags) WITH ORDINALITY u (x, i) ON true", "SELECT n, (SELECT max(x) FROM unnest(tags) x) FROM e",
		"SELECT n, word FROM (VALUES (1, 'one')) v (x, word) JOIN e ON x = n", "SELECT n FROM e WHERE 'x' IN (SELECT unnest(tags))",
		"SELECT date_trunc('day', at + interval '1 day'), jsonb_build_object('n', n), at::text, to_jsonb(e) FROM e", "SELECT window_start FROM hop(e, at, '1 day', '2 days')"} {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE VIEW v%d AS %s; CREATE PUBLICATION p%[1]d FOR TABLE v%[1]d WITH (topic = 'out%[1]d')", i, query))
		settle(t, c)
		nodetest.Expect(t, c, fmt.Sprintf("SELECT _value::jsonb FROM out%d ORDER BY 1", i), nodetest.Text(t, c, fmt.Sprintf("SELECT to_jsonb(v) FROM v%d v ORDER BY 1", i)))
	}
}

func TestFiltersAndColumnListsOfStreams(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, createEvents, "INSERT INTO e VALUES ('a', 1), ('b', 0)", "CREATE PUBLICATION live FOR TABLE e WITH (topic = 'live', copy_data = false)",
		"CREATE PUBLICATION p FOR TABLE e (n) WHERE (n > 0 AND k <> 'x') WITH (topic = 'out')",
		"ALTER TABLE e RENAME n TO m", "ALTER TABLE e RENAME at TO t", "ALTER TABLE e DROP tags", "ALTER TABLE e ADD n int", "INSERT INTO e (k, m, n) VALUES ('c', 2, 0), ('d', 0, 1)")
	nodetest.Expect(t, c, "SELECT attnames, rowfilter FROM pg_publication_tables WHERE pubname = 'p'", "{m}|((m > 0) AND (k <> 'x'::text))")
	for statement, state := range map[string]string{
		"ALTER TABLE e DROP m": "2BP01", "ALTER TABLE e DROP k": "2BP01", "ALTER PUBLICATION p SET TABLE e (nothing)": "42703", "ALTER PUBLICATION p SET TABLE e (m, m)": "42710",
		"ALTER PUBLICATION p SET TABLE e WHERE (t < now())": "0A000", "ALTER PUBLICATION p SET TABLE e WHERE (m)": "42804", "ALTER PUBLICATION p DROP TABLE e WHERE (true)": "42601",
	} {
		nodetest.Refused(t, c, statement, state)
	}
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET TABLE e (n) WHERE (m = 0)", "INSERT INTO e (k, m, n) VALUES ('e', 0, 7), ('f', 1, 8)")
	settle(t, c)
	nodetest.Expect(t, c, "SELECT _key, (SELECT string_agg(value, ',') FROM json_each_text(_value::json)) FROM out ORDER BY _offset", "a|1\nc|2\ne|7")
	nodetest.Expect(t, c, "SELECT string_agg(_key, '' ORDER BY _offset) FROM live", "cdef")
}

func TestOutbox(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET TimeZone = UTC", "CREATE TABLE outbox (id int PRIMARY KEY, kind text, owner int, part int, at timestamptz, headers jsonb, payload bytea)",
		`CREATE PUBLICATION p FOR TABLE outbox WITH (topic = 'app.{column}', topic_column = 'kind', key = 'owner', partition_column = 'part', partitions = 3,
			timestamp_column = 'at', headers_column = 'headers', value_column = 'payload', publish = 'insert')`,
		"CREATE PUBLICATION q FOR TABLE outbox WITH (topic = 'json.{column}', topic_column = 'kind', headers_column = 'headers')",
		`INSERT INTO outbox VALUES (1, 'orders', 7, 2, '2020-01-01Z', '{"trace": "t1", "miracledb.position": "0/0"}', 'paid'), (2, 'users', NULL, 1, '2020-01-02Z', NULL, NULL)`,
		"UPDATE outbox SET kind = 'users' WHERE id = 1", "ALTER TABLE outbox RENAME kind TO what", "DELETE FROM outbox WHERE id = 2")
	settle(t, c)
	nodetest.Exec(t, c, "ALTER TABLE outbox ALTER owner TYPE text")
	const show = `SELECT quote_nullable(_key), quote_nullable(_value), _partition, _timestamp::date, _headers - 'miracledb.position', jsonb_typeof(_headers -> 'miracledb.position') FROM `
	nodetest.Expect(t, c, show+`"app.orders"`, `'7'|'paid'|2|2020-01-01|{"trace": "t1"}|string`)
	nodetest.Expect(t, c, show+`"app.users"`, "NULL|NULL|1|2020-01-02|{}|string")
	nodetest.Expect(t, c, records("json.orders"), `1|{"id":1,"owner":7,"part":2,"at":"2020-01-01T00:00:00+00:00","payload":"\\x70616964"}`+"\n1|")
	nodetest.Expect(t, c, `SELECT _key, _value::json -> 'owner' FROM "json.users" ORDER BY _offset`, "2|null\n1|7\n2|\n1|\"7\"")
	nodetest.Refused(t, c, "ALTER TABLE outbox DROP payload", "2BP01")
	nodetest.Refused(t, c, "ALTER TABLE outbox ALTER part TYPE text", "42804")
	const create = "CREATE PUBLICATION r FOR TABLE outbox WITH "
	for statement, state := range map[string]string{
		create + "(topic = 'x', key = 'nothing')": "42703", create + "(topic = 'x', key = 'owner')": "55000", create + "(topic = 'x', headers_column = 'id')": "42804",
		create + "(topic = 'x', topic_column = 'what')": "22023", create + "(topic = 'x{column}')": "22023", create + "(topic = '__{column}', topic_column = 'what')": "22023",
		create + "(topic = 'x', value_column = 'id', format = 'avro')": "22023", "CREATE PUBLICATION r FOR ALL TABLES WITH (key = 'id')": "22023",
	} {
		nodetest.Refused(t, c, statement, state)
	}
}

// The stored order of a view without a key is that of its rows' bytes, so a key's new row can come before the delete of its old one.
func TestNamedKeyOfAView(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int, n int)", "INSERT INTO t SELECT i, i, 5 FROM generate_series(1, 3000) i",
		"CREATE MATERIALIZED VIEW v AS SELECT n, k, repeat('x', 1000) pad FROM t", "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out', key = 'k', compact)")
	for _, change := range []string{"UPDATE t SET n = 1", "UPDATE t SET n = 9 WHERE k < 9", "DELETE FROM t WHERE k > 2"} {
		nodetest.Exec(t, c, change)
		settle(t, c)
		nodetest.Expect(t, c, latestOfOut, nodetest.Text(t, c, "SELECT count(*), sum(n) FROM v"))
	}
}

const latestOfOut = "SELECT count(_value), sum((_value::json ->> 'n')::int) FROM (SELECT DISTINCT ON (_key) _value FROM out ORDER BY _key, _offset DESC) latest"

// A fault stops the publication in the middle of a view's change.
func TestNamedKeyAfterARestart(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k int, n int, part int)", "INSERT INTO t VALUES (1, 1, 5, 0)",
		"CREATE MATERIALIZED VIEW v AS SELECT n, k, part FROM t", "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out', key = 'k', partition_column = 'part')")
	settle(t, c)
	nodetest.Exec(t, c, "UPDATE t SET n = 1; INSERT INTO t VALUES (2, 2, 3, 7)")
	awaitFault(t, c, "p", "names partition 7")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (on_fault = 'skip')")
	settle(t, c)
	nodetest.Expect(t, c, latestOfOut, "1|1")
}

func TestFaultsOfRows(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE ann", "GRANT CREATE ON DATABASE miracledb TO ann", "GRANT CREATE ON SCHEMA public TO ann", "CREATE TABLE t (id int PRIMARY KEY)",
		"CREATE TABLE private (n int) WITH (append_only)", "SET ROLE ann", "CREATE TABLE ledger (k text) WITH (append_only, key = 'k')")
	const good = "('good%d', 'k', 0, NULL, NULL, 1)"
	faults := [][2]string{
		{"('a b', 'k', 0, NULL, NULL, 1)", `"a b" cannot be the topic`},
		{"(NULL, 'k', 0, NULL, NULL, 1)", "names the topic, and is NULL"},
		{"('__catalog', 'k', 0, NULL, NULL, 1)", `"__catalog" cannot be the topic`},
		{"('t', 'k', 0, NULL, NULL, 1)", `belongs to table "t"`},
		{"('e4', 'k', 0, NULL, NULL, 1)", `may get its rows from topic "e4"`},
		{"('private', 'k', 0, NULL, NULL, 1)", "permission denied"},
		{"('other', NULL, 0, NULL, NULL, 1)", "the key is NULL"},
		{"('other', 'k', 1, NULL, NULL, 1)", "names partition 1"},
		{"('other', 'k', 0, 'infinity', NULL, 1)", "has the timestamp infinity"},
		{"('other', 'k', 0, NULL, '[]', 1)", "not a JSON object"},
		{"('other', 'k', 0, NULL, NULL, 0)", "division by zero"},
		{"('other', 'k', 0, NULL, NULL, 2000000000)", "from one row"},
		{"('ledger', 'k', 0, NULL, NULL, 1)", `belongs to table "ledger"`},
	}
	for i, fault := range faults {
		nodetest.Exec(t, c, fmt.Sprintf(`CREATE TABLE e%d (dest text, k text, part int, at timestamptz, h jsonb, n int) WITH (append_only);
			CREATE VIEW v%[1]d AS SELECT dest, k, part, at, h, 1 / n AS q, generate_series(1, greatest(n, 1)) FROM e%[1]d;
			CREATE PUBLICATION p%[1]d FOR TABLE v%[1]d WITH (topic_column = dest, key = k, partition_column = part, timestamp_column = at, headers_column = h, compact)`, i),
			fmt.Sprintf("INSERT INTO e%d VALUES %s, %s, %[2]s", i, fmt.Sprintf(good, i), fault[0]))
	}
	for i, fault := range faults {
		awaitFault(t, c, fmt.Sprint("p", i), fault[1])
		nodetest.Expect(t, c, fmt.Sprint("SELECT count(*) FROM good", i), "1")
	}
	if got := health(t, s); !strings.Contains(got, `publication \"p0\" is failing`) {
		t.Errorf("health: %s", got)
	}
	for i := range faults {
		nodetest.Exec(t, c, fmt.Sprintf("ALTER PUBLICATION p%d SET (on_fault = 'skip')", i))
	}
	nodetest.Eventually(t, c, "SELECT state, changes, skipped, count(*) FROM miracledb_publications GROUP BY 1, 2, 3", fmt.Sprint("streaming|2|1|", len(faults)))
	nodetest.Exec(t, c, "RESET ROLE")
	nodetest.Expect(t, c, "SELECT (SELECT count(*) FROM t), (SELECT count(*) FROM private), (SELECT count(*) FROM other), (SELECT count(*) FROM good11)", "0|0|0|2")
}

func TestPrivilegesOnAView(t *testing.T) {
	s := nodetest.Start(t)
	c, ann := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE ann", "GRANT CREATE ON DATABASE miracledb TO ann", "GRANT CREATE ON SCHEMA public TO ann", createEvents, "CREATE VIEW others AS SELECT n FROM e",
		"CREATE VIEW v AS SELECT k::int FROM e", "ALTER VIEW v OWNER TO ann")
	nodetest.Exec(t, ann, "SET ROLE ann")
	const create = "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out', on_fault = 'skip')"
	nodetest.Refused(t, ann, create, "42501")
	nodetest.Refused(t, ann, "CREATE PUBLICATION p FOR TABLE others", "42501")
	nodetest.Exec(t, c, "GRANT SELECT (k) ON e TO ann")
	nodetest.Exec(t, ann, create)
	nodetest.Exec(t, c, "REVOKE SELECT (k) ON e FROM ann", "INSERT INTO e VALUES ('secret'), ('1')")
	awaitFault(t, ann, "p", "permission denied for table e")
	nodetest.Exec(t, c, "GRANT SELECT ON e TO ann; ALTER TABLE e ENABLE ROW LEVEL SECURITY")
	awaitFault(t, ann, "p", "row-level security")
	nodetest.Expect(t, ann, values("out"), "")
	nodetest.Exec(t, c, "ALTER TABLE e DISABLE ROW LEVEL SECURITY")
	nodetest.Eventually(t, ann, values("out"), `{"k":1}`)
}

// The owner of a view may read some columns of a stream only. The record's key and timestamp must not reveal others.
func TestInheritedColumnsNeedPrivileges(t *testing.T) {
	s := nodetest.Start(t)
	c, ann := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE ann", "GRANT CREATE ON DATABASE miracledb TO ann", "GRANT CREATE ON SCHEMA public TO ann", createEvents, "GRANT SELECT (n) ON e TO ann",
		"INSERT INTO e VALUES ('secret', 1, NULL, '2020-01-01Z')")
	nodetest.Exec(t, ann, "SET ROLE ann", "CREATE VIEW v AS SELECT n FROM e", "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')")
	nodetest.Eventually(t, ann, "SELECT _key, _value, _timestamp > '2021-01-01' FROM out", `|{"n":1}|t`)
}

func TestLostRelation(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, createEvents, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE VIEW v AS SELECT n FROM e", "CREATE MATERIALIZED VIEW m AS SELECT id FROM t GROUP BY id",
		"CREATE PUBLICATION p FOR TABLE v, m WITH (topic = 'out.{table}')", "CREATE PUBLICATION every FOR ALL TABLES WITH (topic = 'all.{table}')", "DROP TABLE e, t CASCADE")
	nodetest.Eventually(t, c, "SELECT name, state FROM miracledb_publications ORDER BY 1", "every|streaming\np|failing")
	if got := health(t, s); !strings.Contains(got, `publication \"p\" has lost a relation`) {
		t.Errorf("health: %s", got)
	}
	nodetest.Exec(t, c, "CREATE TABLE m (id int PRIMARY KEY)", "ALTER PUBLICATION p ADD TABLE m")
	awaitFault(t, c, "p", "dropped while published: public.v;")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET TABLE m")
	nodetest.Eventually(t, c, "SELECT state FROM miracledb_publications WHERE name = 'p'", "streaming")
	if got := health(t, s); strings.Contains(got, "publication") {
		t.Errorf("health: %s", got)
	}
}

// A stream over the topic reads the keys and values by their registered schemas, also after columns have changed.
func TestRegisteredFormatsOfEvents(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE e (gone int, a_b int, ab text, "1 x" bool, id bigint) WITH (append_only)`)
	for _, format := range []string{"avro", "protobuf"} {
		nodetest.Exec(t, c, fmt.Sprintf(`CREATE TABLE in_%s (id bigint OPTIONS (metadata 'key'), a_b int, _1_x bool, late text) WITH (append_only, format = '%[1]s');
			CREATE PUBLICATION as_%[1]s FOR TABLE e WITH (topic = in_%[1]s, format = '%[1]s', key = 'id')`, format))
	}
	nodetest.Exec(t, c, "INSERT INTO e VALUES (1, 0, 'x', false, -7)")
	settle(t, c)
	nodetest.Exec(t, c, "ALTER TABLE e DROP gone, ADD late text", "INSERT INTO e (late) VALUES ('')")
	settle(t, c)
	for _, format := range []string{"avro", "protobuf"} {
		nodetest.Expect(t, c, "SELECT id, a_b, _1_x, quote_nullable(late) FROM in_"+format+" ORDER BY 1", "-7|0|f|NULL\n|||''")
	}
}

func TestOptionsOfAnAppendOnlyView(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "SET TimeZone = UTC", createEvents, "ALTER TABLE e SET (watermark = '1 day')", "INSERT INTO e VALUES ('b', 2, NULL, '2020-01-01Z'), ('a', 0, NULL, '2020-01-02Z')",
		"CREATE MATERIALIZED VIEW m AS SELECT k, n, at FROM e", "CREATE VIEW v AS SELECT k, -n AS n, at FROM m WHERE n > 0",
		"CREATE PUBLICATION p FOR TABLE m (n) WHERE (n > 0), v (n) WITH (topic = 'out.{table}', key = 'k')",
		"INSERT INTO e VALUES ('a', 1, NULL, '2020-01-03Z')")
	const show = "SELECT _key, _value, _timestamp::date FROM %q ORDER BY _offset"
	nodetest.Eventually(t, c, fmt.Sprintf(show, "out.m"), `b|{"n":2}|2020-01-01`+"\n"+`a|{"n":1}|2020-01-03`)
	nodetest.Eventually(t, c, fmt.Sprintf(show, "out.v"), `b|{"n":-2}|2020-01-01`+"\n"+`a|{"n":-1}|2020-01-03`)
}
