package http_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// wantAppend appends records as a user, and checks the status and a part of the answer.
func wantAppend(t *testing.T, s *nodetest.Server, user, records string, status int, part string) {
	t.Helper()
	fixture.WantAnswer(t, s, user, "POST /v1/append", `{"records": [`+records+`]}`, status, part)
}

// values returns the records of a topic that have some values.
func values(topic string, list ...string) string {
	for i, value := range list {
		list[i] = fmt.Sprintf(`{"topic": %q, "value": %s}`, topic, value)
	}
	return strings.Join(list, ",")
}

const createGuard = `CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
	IF NEW.n < 0 THEN RAISE 'negative'; ELSIF NEW.n = 0 THEN RAISE WARNING 'skipped'; RETURN NULL; END IF;
	NEW.n := NEW.n * 10; RETURN NEW; END$$`

func TestAppendFindsARelationByItsPresentName(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	for i, options := range []string{"", "WITH (append_only)", "WITH (append_only, key = 'n')"} {
		name := fmt.Sprint("t", i)
		expand := strings.NewReplacer("@", name).Replace
		nodetest.Exec(t, c, expand("CREATE TABLE @ (n int) "+options), expand("CREATE TABLE @_new (n bigint) "+options), expand("BEGIN; LOCK @ IN EXCLUSIVE MODE"))
		var waiting sync.WaitGroup
		waiting.Go(func() { wantAppend(t, s, "", values(name, `{"n": 1}`), 200, `"topic":"`+name+`"`) })
		nodetest.Eventually(t, s.Connect(t), "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
		nodetest.Exec(t, c, expand("ALTER TABLE @ RENAME TO @_old; ALTER TABLE @_new RENAME TO @; COMMIT"))
		waiting.Wait()
		wantAppend(t, s, "", values(name+"_old", `{"n": 2}`), 200, "")
		nodetest.Eventually(t, c, expand("SELECT * FROM @, @_old"), "1|2")
		nodetest.Exec(t, c, expand("DROP TABLE @"))
		wantAppend(t, s, "", values(name, `{"n": 3}`), 404, "42P01")
	}
	nodetest.Exec(t, c, "CREATE SCHEMA shop", `CREATE TABLE shop."Über all" (n serial)`, "CREATE TABLE users (n int) WITH (topic = 'crm.users')", "ALTER TABLE users RENAME TO people")
	wantAppend(t, s, "", values("shop.Über all", `{}`)+","+values("shop.Uber_all", `{}`)+","+values("crm.users", `{"n": 1}`)+","+values("people", `{"n": 2}`), 200, "")
	nodetest.Eventually(t, c, `SELECT sum(n), (SELECT sum(n) FROM people) FROM shop."Über all"`, "3|3")
}

func TestAppendIsStoredWholeOrNotAtAll(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	_, err := s.Database().CreateTopic(t.Context(), "raw", 1, nil)
	fixture.MustSucceed(t, err)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL CHECK (n > 0))", "CREATE TABLE e (id int, n int NOT NULL CHECK (n > 0)) WITH (append_only)",
		"CREATE TABLE child (id int PRIMARY KEY, n int UNIQUE, t int REFERENCES t)", "CREATE TABLE lines (n int) WITH (append_only, format = 'csv')")
	for _, name := range []string{"t", "e"} {
		for value, part := range map[string]string{`{"id": 2, "n": "x"}`: "records[2]", `{"id": 2}`: "23502", `{"id": 2, "n": 0}`: "23514", `"text"`: "records[2]"} {
			wantAppend(t, s, "", values("raw", "1")+","+values(name, `{"id": 1, "n": 1}`, value), 400, part)
		}
	}
	wantAppend(t, s, "", values("lines", `"1"`, `"x"`), 400, "records[1]")
	wantAppend(t, s, "", values("child", `{"id": 1, "n": 1}`, `{"id": 2, "n": 1}`), 409, "23505")
	wantAppend(t, s, "", values("child", `{"id": 1, "t": 7}`, `{"id": 1, "t": 7, "n": 2}`), 409, "23503")
	wantAppend(t, s, "", values("child", `{"id": 1, "t": 7}`)+","+values("raw", "1", "2")+","+values("t", `{"id": 7, "n": 1}`), 200,
		`[{"topic":"child","partition":0,"offset":0},{"topic":"raw","partition":0,"offset":0},{"topic":"raw","partition":0,"offset":1},{"topic":"t","partition":0,"offset":0}]`)
	wantAppend(t, s, "", `{"topic": "t", "key": "7"}`, 409, "23503")
	wantAppend(t, s, "", `{"topic": "child", "key": "1"}, {"topic": "t", "key": "7"}, {"topic": "t", "key": "8"}`, 200, `"offset":1},{"topic":"t","partition":0,"offset":-1}`)
	nodetest.Eventually(t, c, `SELECT (SELECT count(*) FROM raw), count(*) FROM (SELECT FROM t UNION ALL SELECT FROM e UNION ALL SELECT FROM child UNION ALL SELECT FROM lines
		UNION ALL SELECT FROM t__rejected UNION ALL SELECT FROM e__rejected UNION ALL SELECT FROM child__rejected) x`, "2|0")
}

func TestAppendComputesDefaults(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, public uuid NOT NULL DEFAULT gen_random_uuid(), v text DEFAULT 'd',
		twice int GENERATED ALWAYS AS (2 * id) STORED, gone int)`, "ALTER TABLE t DROP gone", "CREATE TABLE keyless (n serial, v text)")
	wantAppend(t, s, "", values("t", `{"v": "a"}`, `{}`, `{"id": 9, "v": null}`)+","+values("keyless", `{}`, `{"n": 5}`), 200, "")
	before := nodetest.Text(t, c, "SELECT public FROM t WHERE id = 1")
	wantAppend(t, s, "", `{"topic": "t", "key": "1", "value": {"v": "b"}}`, 200, "")
	wantAppend(t, s, "", values("t", `{"public": null}`), 400, "23502")
	nodetest.Eventually(t, c, "SELECT id, v, twice, public = '"+before+"' FROM t ORDER BY id", "1|b|2|t\n2|d|4|f\n9||18|f")
	nodetest.Expect(t, c, "SELECT sum(n) FROM keyless", "6")
}

func TestAppendKeepsCompositeValues(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TYPE pair AS (a int, b text)", "CREATE TABLE t (id serial PRIMARY KEY, p pair, q pair DEFAULT ROW((random() * 0)::int, 'd'))")
	wantAppend(t, s, "", values("t", `{"p": {"a": 1, "b": "x"}}`), 200, "")
	wantAppend(t, s, "", values("t", `{"id": 2, "p": {}, "q": {"a": 2}}`), 200, "")
	fixture.ProduceValues(t, s.Kafka, "t", `{"id": 3, "q": {"b": "z"}}`)
	nodetest.Expect(t, c, "SELECT p::text, q::text FROM t ORDER BY id", "(1,x)|(0,d)\n(,)|(2,)\n|(,z)")
}

// Only a value that the server has supplied may differ in the repeat of an event.
func TestRepeatedEventComparesTheValuesThatItStates(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE e (k int, id int, at timestamptz DEFAULT now(), n float8 DEFAULT random()) WITH (append_only, key = 'k', event_id = 'id')`,
		"INSERT INTO e VALUES (1, 1, '2026-01-01', 5)", "INSERT INTO e VALUES (1, 1, '2026-01-01', 5)", "INSERT INTO e (k, id) VALUES (1, 1)",
		"INSERT INTO e VALUES (1, 1, DEFAULT, DEFAULT)")
	nodetest.Refused(t, c, "INSERT INTO e VALUES (1, 1, '2026-01-02', 5)", "23505")
	nodetest.Refused(t, c, "INSERT INTO e VALUES (1, 1, DEFAULT, 6)", "23505")
	for value, status := range map[string]int{`"n": 5`: 200, `"n": 6`: 409, `"at": "2026-01-01"`: 200, `"at": "2026-01-02"`: 409, `"n": 5, "at": "2026-01-02"`: 409} {
		wantAppend(t, s, "", values("e", `{"k": 1, "id": 1, `+value+`}`), status, "")
	}
	nodetest.Expect(t, c, "SELECT count(*) FROM e", "1")
}

func TestAppendFiresTriggers(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE TABLE seen (what text)", createGuard,
		"CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$BEGIN INSERT INTO seen VALUES (TG_LEVEL || TG_OP || session_user); RETURN NULL; END$$",
		"CREATE TRIGGER guard BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION guard()", "CREATE TRIGGER rows AFTER UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION note()",
		"CREATE TRIGGER statements AFTER INSERT ON t EXECUTE FUNCTION note()", "CREATE USER ann PASSWORD 'secret'", "GRANT INSERT, UPDATE, DELETE ON t TO ann")
	wantAppend(t, s, "ann", values("t", `{"id": 1, "n": 1}`, `{"id": 2, "n": -1}`), 400, "records[1]: negative")
	wantAppend(t, s, "ann", values("t", `{"id": 1, "n": 1}`, `{"id": 2, "n": 0}`, `{"id": 3, "n": 3}`), 200,
		`"offset":-1},{"topic":"t","partition":0,"offset":1}],"notices":[{"severity":"WARNING","code":"01000","message":"skipped"}]`)
	wantAppend(t, s, "ann", values("t", `{"id": 1, "n": 4}`, `{"id": 1, "n": 5}`)+`, {"topic": "t", "key": "3"}`, 200,
		`"offset":2},{"topic":"t","partition":0,"offset":2},{"topic":"t","partition":0,"offset":3}`)
	nodetest.Eventually(t, c, "TABLE t", "1|50")
	nodetest.Expect(t, c, "SELECT what, count(*) FROM seen GROUP BY 1 ORDER BY 1", "ROWDELETEann|1\nROWUPDATEann|2\nSTATEMENTINSERTann|3")

	// A trigger has the privileges of the role that appends.
	nodetest.Exec(t, c, "ALTER FUNCTION note() SECURITY INVOKER")
	wantAppend(t, s, "ann", values("t", `{"id": 4, "n": 4}`), 403, "seen")
	fixture.WantAnswer(t, s, "", "POST /v1/append", `{"records": [`+values("t", `{"id": 4}`)+`], "expect": [{"topic": "t", "next_offset": 0}]}`, 409, `"actual":4`)
}

func TestInsertedRecordsKeepTheirEnvelopes(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (i int, n int, p int OPTIONS (metadata 'partition'), o bigint OPTIONS (metadata 'offset')) WITH (append_only, partitions = 3)",
		createGuard, "CREATE TRIGGER guard BEFORE INSERT ON e FOR EACH ROW EXECUTE FUNCTION guard()")
	wantAppend(t, s, "", `{"topic": "e", "partition": 2, "key": "k", "value": {"i": -1, "n": 1}, "timestamp": "2020-01-01T00:00:00Z",
		"headers": {"trace": "x", "miracledb.values": "forged"}}`, 200, `"partition":2`)
	fixture.WantAnswer(t, s, "", "GET /v1/topics/e/records?partition=2", "", 200, `"headers":{"trace":"x"}`)
	fixture.WantAnswer(t, s, "", "GET /v1/topics/e/records?partition=2", "", 200, `"key":"k"`)
	nodetest.Eventually(t, c, "SELECT n, p, o, _timestamp FROM e", "10|2|0|2020-01-01 00:00:00+00")

	var records []string
	for i := range 5000 {
		records = append(records, fmt.Sprintf(`{"topic": "e", "key": "%d", "value": {"i": %[1]d, "n": 1}}`, i))
	}
	var answer struct{ Records json.RawMessage }
	fixture.MustSucceed(t, json.Unmarshal([]byte(fixture.MustAsk(t, s.HTTP, "POST", "/v1/append", `{"records": [`+strings.Join(records, ",")+`]}`)), &answer))
	nodetest.Eventually(t, c, `SELECT '[' || string_agg(format('{"topic":"e","partition":%s,"offset":%s}', p, o), ',' ORDER BY i) || ']' FROM e WHERE i >= 0`, string(answer.Records))
}

func TestCommandsThroughTriggers(t *testing.T) {
	if nodetest.OverKafka() {
		t.Skip("keyed streams are refused over a Kafka cluster")
	}
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (k text, id text, n int, tags text[], u uuid DEFAULT gen_random_uuid()) WITH (append_only, key = 'k', event_id = 'id', tags = 'tags', partitions = 3)",
		"CREATE TABLE other (n int)", createGuard, "CREATE TRIGGER guard BEFORE INSERT ON e FOR EACH ROW EXECUTE FUNCTION guard()")
	const first = `{"topic": "e", "key": "a", "value": {"id": "1", "n": 1, "tags": ["x"]}, "expected_revision": 0, "expect_no_events": [{"tags": ["x"], "after": null}]}`
	wantAppend(t, s, "", first+`, {"topic": "e", "key": "a", "value": {"id": "2", "n": 2}}`, 200, `"offset":1,"revision":2}`)
	wantAppend(t, s, "", first, 200, `"revision":1,"duplicate":true`)
	wantAppend(t, s, "", first+","+values("other", `{"n": 1}`), 409, "stored already")
	wantAppend(t, s, "", first+`, {"topic": "e", "key": "a", "value": {"id": "3", "n": 2}}`, 409, "23505")
	wantAppend(t, s, "", `{"topic": "e", "key": "a", "value": {"id": "1", "n": 7}}`, 409, "has the same id")
	wantAppend(t, s, "", `{"topic": "e", "key": "a", "value": {"id": "3", "n": 1}, "expected_revision": 1}`, 409, `"current_revision":2`)
	wantAppend(t, s, "", `{"topic": "e", "key": "b", "value": {"id": "3", "n": 1}, "expect_no_events": [{"tags": ["x"], "after": 0}]}`, 409, "23505")
	wantAppend(t, s, "", `{"topic": "e", "key": "b", "partition": 0, "value": {}}, {"topic": "e", "key": "b", "partition": 1, "value": {}}`, 400, "several partitions")
	nodetest.Eventually(t, c, "SELECT k, _revision, n, (SELECT count(*) FROM other) FROM e ORDER BY 2", "a|1|10|0\na|2|20|0")
}

func TestAppendObeysPolicies(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, owner text DEFAULT current_user, n int)", "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
		"CREATE POLICY own ON t USING (owner = current_user)", "INSERT INTO t VALUES (1, 'other', 0)",
		"CREATE USER ann PASSWORD 'secret'; CREATE USER bob PASSWORD 'secret'; CREATE USER eve PASSWORD 'secret'", "GRANT ALL ON t TO ann; GRANT INSERT ON t TO bob")
	wantAppend(t, s, "ann", values("t", `{"id": 2}`, `{"id": 2, "n": 5}`), 200, "")
	wantAppend(t, s, "ann", values("t", `{"id": 3, "owner": "other"}`), 403, "row-level security")
	wantAppend(t, s, "ann", values("t", `{"id": 1, "owner": "ann"}`), 403, "row-level security")
	wantAppend(t, s, "ann", `{"topic": "t", "key": "1"}`, 200, `"offset":-1`)
	fixture.WantAnswer(t, s, "ann", "POST /v1/append", `{"records": [`+values("t", `{"id": 4}`)+`], "expect": [{"topic": "t", "next_offset": 0}]}`, 403, "row security")
	wantAppend(t, s, "bob", values("t", `{"id": 5}`), 200, "")
	wantAppend(t, s, "bob", values("t", `{"id": 5, "n": 1}`), 409, "23505")
	wantAppend(t, s, "bob", `{"topic": "t", "key": "5"}`, 403, "permission denied")
	wantAppend(t, s, "eve", values("t", `{"id": 6}`), 403, "permission denied")
	nodetest.Eventually(t, c, "TABLE t ORDER BY id", "1|other|0\n2|ann|5\n5|bob|")
}

func TestAppendsInOppositeOrdersAllSucceed(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE)")
	var writers sync.WaitGroup
	for n := range 4 {
		writers.Go(func() {
			for range 25 {
				wantAppend(t, s, "", values("t", fmt.Sprintf(`{"id": %d}`, n%2), fmt.Sprintf(`{"id": %d}`, 1-n%2)), 200, "")
			}
		})
	}
	writers.Wait()
}

func TestKafkaRecordPassesNoTrigger(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE TABLE e (n int) WITH (append_only)", createGuard,
		"CREATE TABLE parent (id int PRIMARY KEY)", "CREATE TABLE child (n int REFERENCES parent ON DELETE CASCADE)")
	if nodetest.OverKafka() {
		nodetest.Refused(t, c, "CREATE TRIGGER guard BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION guard()", "0A000")
		return
	}
	nodetest.Exec(t, c, "CREATE TRIGGER guard BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION guard()",
		"CREATE TRIGGER guard BEFORE INSERT ON e FOR EACH ROW EXECUTE FUNCTION guard()", "CREATE TRIGGER guard AFTER DELETE ON child FOR EACH ROW EXECUTE FUNCTION guard()")
	want := func(topic, value string, refused bool, options ...kgo.Opt) {
		t.Helper()
		k := fixture.NewProducer(t, s.Kafka, options...)
		defer k.Close()
		if len(options) > 0 {
			fixture.MustSucceed(t, k.BeginTransaction())
		}
		r := &kgo.Record{Topic: topic, Key: []byte("1")}
		if value != "" {
			r.Value = []byte(value)
		}
		if err := k.ProduceSync(t.Context(), r).FirstErr(); refused != (err != nil) || refused && !strings.Contains(err.Error(), "INVALID_RECORD") {
			t.Errorf("%s to %s: %v", value, topic, err)
		}
	}
	want("t", `{"n": -1}`, true)
	want("t", `{"n": -1}`, true, kgo.TransactionalID("x"))
	want("t", "", false)
	want("e", `{"n": -1}`, true)
	want("parent", `{}`, false)
	want("parent", "", true)
	nodetest.Exec(t, c, "ALTER TABLE t SET (triggers = 'sql_only')", "ALTER TABLE e DISABLE TRIGGER guard", "ALTER TABLE child SET (triggers = 'sql_only')")
	want("t", `{"n": -2}`, false)
	want("e", `{"n": -3}`, false)
	want("parent", "", false)
	nodetest.Eventually(t, c, "SELECT t.n, e.n FROM t, e", "-2|-3")
	wantAppend(t, s, "", values("t", `{"id": 1, "n": -4}`), 400, "negative")
}
