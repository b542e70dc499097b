package ingest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

const tripSchema = `{"type":"record","name":"R","fields":[{"name":"km","type":"int"}]}`

// The data directory was written by release f0cf5df, and released.json has what its queries answered. Most of its records mean
// something else under today's rules.
func TestReleasedRecordsKeepTheirMeaning(t *testing.T) {
	written := time.Date(2026, 12, 25, 21, 0, 0, 0, time.UTC) // so that no record has expired
	var answers map[string][]string
	text, err := os.ReadFile("testdata/released.json")
	if err = errors.Join(err, json.Unmarshal(text, &answers)); err != nil {
		t.Fatal(err)
	}
	for _, stores := range [][]string{nil, {"tables", "views", "columnar", "circuits"}} {
		t.Run(fmt.Sprint("without ", stores), func(t *testing.T) {
			dir := t.TempDir()
			if out, err := exec.Command("tar", "-C", dir, "-xzf", "testdata/released.tar.gz").CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			for _, store := range stores {
				if err := os.RemoveAll(filepath.Join(dir, store)); err != nil {
					t.Fatal(err)
				}
			}
			s := connect(t, nodetest.StartWith(t, node.Config{Data: dir, Log: broker.Options{Clock: clock.NewManual(written)}}))
			for query, want := range answers {
				got := strings.FieldsFunc(nodetest.Text(t, s.conn, query), func(r rune) bool { return r == '\n' })
				if slices.Sort(got); !slices.Equal(got, want) {
					t.Errorf("%s gives %q, and the release gave %q", query, got, want)
				}
			}
			s.produce("views", "ann", `{"page":"/new"}`)
			s.produce("trips", "", string(schema.AppendFrame(nil, 2))+longs(4, 100, 0))
			s.expect("SELECT * FROM pages", "3")
			s.expect("SELECT * FROM trips WHERE tripid IS NOT NULL", "4|100|1970-01-01 00:00:00+00")
			s.exec("ALTER TABLE account SET (key_format = 'binary')") // Its rejected tombstone has such a key, and most of its records do not.
			s.expect("CALL retry_rejected('account')", "1|0|0")
			s.expect("CALL retry_rejected('trips')", "1|0|0")
			s.expect("SELECT id FROM account ORDER BY id", "1\n2")
			s.expect("SELECT * FROM totals", "4|112")
			for _, rel := range s.Catalog.Current().Relations() {
				if rel.Name == "notes" && (rel.Mapping != catalog.CurrentMapping || rel.Version != 2 || rel.Database == 0) {
					t.Errorf("the table of another database is %+v", rel)
				}
			}
		})
	}
}

func TestKeysAndChanges(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE visits (page text)", "CREATE TABLE account (id bigserial PRIMARY KEY, n int NOT NULL)", "CREATE TABLE docs (_id text PRIMARY KEY, n int)",
		"CREATE TABLE routed (id int PRIMARY KEY) WITH (key_format = 'none')", "CREATE TABLE copied (id int PRIMARY KEY, j jsonb) WITH (format = 'avro')",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM account")
	const session = "6f9619ff-8b86-4011-b42d-00c04fc964f0"
	s.send(message("visits", session, `{"page":"a"}`), message("visits", session, `{"page":"b"}`), message("visits", "ann", `{}`), message("visits", session, ""),
		message("visits", "", `{"before":null,"after":{"page":"c"},"op":"u"}`))
	s.expect("SELECT count(*), (SELECT count(*) FROM visits__rejected) FROM visits", "3|2")

	s.send(message("account", long(99), `{"id":8,"n":4}`)) // This key only chooses the partition, and settles nothing.
	s.send(message("account", long(1<<24+5), `{"n":1}`), message("account", long(7), `{"n":2}`), message("account", long(1<<24+5), ""),
		message("account", "99", `{"id":9,"n":8}`), message("account", "\xff\x00\xc8", ""),
		message("account", long(7), `{"before":{"id":7,"n":null},"after":null,"op":"d"}`), message("account", "", `{"before":null,"after":{"id":10,"n":16},"op":"r"}`))
	s.expect("SELECT * FROM total", "20")
	s.expect(`SELECT _offset, position('\x00' IN convert_to(reason, 'UTF8')) FROM account__rejected`, "4|0\n5|0")

	const oid = `{"id":"{\"$oid\": \"5d\"}"}`
	s.produce("docs", oid, `{"after":"{\"_id\": {\"$oid\": \"5d\"}, \"n\": 1}","op":"c"}`)
	s.expect("SELECT * FROM docs", "5d|1")
	s.send(message("docs", oid, `{"before":null,"after":null,"op":"d"}`), message("docs", oid, ""))
	s.expect("SELECT count(*), (SELECT count(*) FROM docs__rejected) FROM docs", "0|0")

	s.send(message("routed", "1", `{"id":2}`), message("routed", "2", ""))
	s.expect("SELECT id, (SELECT count(*) FROM routed__rejected) FROM routed", "2|1")

	envelope := s.register("copied-value", schema.Avro, `{"type":"record","name":"Envelope","fields":[{"name":"before","type":["null",{"type":"record","name":"Value",
		"fields":[{"name":"id","type":"int"},{"name":"j","type":{"type":"string","connect.name":"io.debezium.data.Json"}}]}]},{"name":"after","type":["null","Value"]},{"name":"op","type":"string"}]}`)
	s.send(message("copied", "", envelope+longs(0, 1, 1, 2)+"{}\x02c"), message("copied", "", envelope+longs(0, 1, 2, 2)+"[]\x02u"),
		message("copied", "", envelope+longs(1, 1, 0, 0)+"\x02d"), message("copied", "", `{"id":3}`))
	s.expect("SELECT *, (SELECT count(*) FROM copied__rejected) FROM copied", "2|[]|1")
}

// A subject that was deleted and registered again says nothing about renames.
func TestRenamesEndWithTheSubject(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id int, amount int) WITH (append_only, format = 'protobuf')")
	for i, name := range []string{"amount", "total", "quantity"} {
		if name == "quantity" {
			_, err := s.Schemas.DeleteSubject(t.Context(), "t-value", false)
			s.check(err)
		}
		frame := s.register("t-value", schema.Protobuf, `syntax = "proto3"; message R { int32 id = 1; int32 `+name+` = 2; }`)
		s.produce("t", "", frame+string([]byte{8, byte(i), 16, 5}))
	}
	s.expect("SELECT * FROM t ORDER BY id", "0|5\n1|5\n2|")
}

func TestDropKeepsTheTopic(t *testing.T) {
	s := start(t)
	says := func(statement, want string) {
		t.Helper()
		s.notices = nil
		s.exec(statement)
		if got := strings.Join(s.notices, "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s says %q, want %q", statement, got, want)
		}
	}
	s.exec("CREATE TABLE own (n int)", "INSERT INTO own VALUES (1)", "CREATE TABLE fed (n int)", "INSERT INTO fed VALUES (1)")
	s.produce("fed", "", `{"n":2}`)
	s.exec("INSERT INTO fed VALUES (3)")
	says("DROP TABLE own", "")
	s.produce("raw", "", "text")
	says("DROP FOREIGN TABLE raw", "")
	says("DROP TABLE fed", "")
	s.expect("SELECT to_regclass('own'), to_regclass('raw'), to_regclass('fed')", "||")

	// What SQL wrote, updated and deleted comes back, also under another format.
	s.exec("CREATE TABLE t (n int, j jsonb NOT NULL DEFAULT '1')", "INSERT INTO t VALUES (1, 'null'), (2, '2')")
	s.produce("t", "ann", `{"n":3}`)
	s.produce("t", "ann", `{"n":4}`)
	s.expect("SELECT count(*) FROM t", "4")
	s.exec("UPDATE t SET n = 30 WHERE n = 3", "DELETE FROM t WHERE n IN (2, 4)", "ALTER TABLE t SET (keep_topic)")
	s.refused("BEGIN; INSERT INTO t VALUES (5); DROP TABLE t", "55006")
	s.exec("ROLLBACK", "BEGIN; DROP TABLE t; ROLLBACK")
	says("DROP TABLE t", `topic "t" stays`)
	s.expect("SELECT count(*) FROM t", "7")
	s.exec("CREATE TABLE t (n bigint, j jsonb NOT NULL DEFAULT '1') WITH (format = 'avro', keep_topic)")
	s.expect("SELECT *, (SELECT count(*) FROM t__rejected) FROM t ORDER BY n", "1|null|0\n30|1|0")
	s.exec("BEGIN; DROP TABLE t; CREATE TABLE u (n text) WITH (topic = 't'); COMMIT")
	s.expect("SELECT * FROM u ORDER BY n", "1\n30")
	says("DROP TABLE u", `topic "t" stays`)

	// The topic stays its owner's.
	s.exec("CREATE ROLE ann", "CREATE ROLE bob", "GRANT CREATE ON SCHEMA public TO ann", "SET ROLE ann", "CREATE TABLE mine (n int) WITH (append_only, keep_topic)",
		"INSERT INTO mine VALUES (1)", "GRANT SELECT ON mine TO bob", "SET ROLE bob")
	s.refused("CALL retry_rejected('mine')", "42501")
	s.exec("SET ROLE ann", "DROP TABLE mine", "SET ROLE bob")
	s.refused("SELECT * FROM mine", "42501")
	s.exec("SET ROLE ann", "CREATE TABLE mine (n int) WITH (append_only)")
	s.expect("SELECT * FROM mine", "1")
}

func TestFormatIsCorrected(t *testing.T) {
	s := start(t)
	s.produce("trip", "", string(schema.AppendFrame(nil, 1))+longs(12)) // before its schema is there
	s.exec("CREATE TABLE trip (km int) WITH (append_only)", "CREATE MATERIALIZED VIEW total AS SELECT sum(km) FROM trip",
		"CREATE MATERIALIZED VIEW faults AS SELECT count(*) FROM trip__rejected")
	frame := s.register("trip-value", schema.Avro, tripSchema)
	s.send(message("trip", "", frame+longs(30)), message("trip", "", "junk"))
	s.expect("SELECT * FROM faults", "3")
	s.exec("ALTER TABLE trip SET (format = 'avro')")
	s.produce("trip", "", frame+longs(100))
	s.expect("SELECT * FROM total, faults", "142|1")
	s.refused("ALTER TABLE trip RESET (format)", "0A000")
	s.refused("ALTER TABLE trip ALTER km SET (epoch_unit = 'seconds')", "22023")
	s.refused("ALTER TABLE trip SET (envelope = 'maxwell')", "22023")
}

func TestRetryRejected(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE parent (id int PRIMARY KEY)", "CREATE TABLE t (id int PRIMARY KEY, at timestamp, parent int REFERENCES parent) WITH (partitions = 2, keep_topic)",
		"CREATE TABLE events (at timestamp) WITH (append_only, keep_topic)", "CREATE MATERIALIZED VIEW seen AS SELECT count(*) FROM events")
	for _, r := range []struct {
		partition  int32
		key, value string
	}{
		{0, "1", `{"at":1}`}, {0, "1", `{"at":2}`}, // both come back, in order
		{0, "2", `{"at":3}`}, {1, "2", `{"at":"2000-01-01"}`}, // superseded by a row
		{1, "3", `{"at":4}`}, {1, "3", ""}, // by a delete
		{1, "4", `{"at":5}`}, {0, "4", `{"at":6}`}, // by a rejected record of another partition
		{0, "5", `{"at":"x"}`}, {0, "6", `{"parent":1}`}, {0, "7", `{"at":7}`},
	} {
		m := message("t", r.key, r.value)
		m.Partition = r.partition
		s.send(m)
	}
	s.exec("INSERT INTO t VALUES (7, '2001-01-01')")
	s.expect("CALL retry_rejected('t')", "0|0|9")
	s.exec("ALTER TABLE t ALTER at SET (epoch_unit = 'seconds')", "INSERT INTO parent VALUES (1)")
	s.expect("SELECT attoptions FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'at'", "{epoch_unit=seconds}")
	s.expect("CALL retry_rejected('public.t')", "4|4|1")
	s.expect("CALL retry_rejected('t')", "0|4|1")
	const query, want = "SELECT id, extract(epoch FROM at)::int FROM t ORDER BY id", "1|2\n2|946684800\n4|6\n6|\n7|978307200"
	s.expect(query, want)
	s.exec("DROP TABLE t", "CREATE TABLE t (id int PRIMARY KEY, at timestamp, parent int) WITH (epoch_unit = 'seconds')")
	s.expect(query, want)

	var many []*kgo.Record
	for i := range 2000 {
		many = append(many, message("events", "", fmt.Sprintf(`{"at":%d}`, i)))
	}
	s.send(many...)
	topic, _ := s.Log.Topic("events")
	forged := message("events", "", `{}`)
	forged.Headers = []kgo.RecordHeader{{Key: "miracledb.retry-of", Value: fmt.Appendf(nil, "%s/0/0", topic.ID)}}
	s.send(forged)
	s.exec("ALTER TABLE events SET (epoch_unit = 'seconds')")
	s.refused("BEGIN; CALL retry_rejected('events')", "25001")
	s.exec("ROLLBACK")
	s.expect("CALL retry_rejected('events')", "2000|0|0")
	s.expect("SELECT * FROM seen", "2001")
	s.exec("DROP TABLE events CASCADE", "CREATE TABLE events (at timestamp) WITH (append_only, epoch_unit = 'seconds')")
	s.expect("SELECT count(at), count(DISTINCT at) FROM events", "2000|2000")
}

func TestStreamRefusesFaults(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (n int) WITH (append_only, on_fault = 'refuse')")
	if err := s.kafka.ProduceSync(t.Context(), message("t", "", `{"n":"x"}`)).FirstErr(); !errors.Is(err, kerr.InvalidRecord) {
		t.Errorf("the producer got %v", err)
	}
	s.produce("t", "", `{"n":1}`)
	s.exec("ALTER TABLE t RESET (on_fault)")
	s.produce("t", "", `{"n":"y"}`)
	s.expect("SELECT n, (SELECT _value FROM t__rejected) FROM t", `1|{"n":"y"}`)
}

func TestTopicOfAViewIsNotDeleted(t *testing.T) {
	s := start(t)
	s.produce("lines", "", "one")
	s.exec("CREATE VIEW v AS SELECT _value FROM lines")
	if _, err := kadm.NewClient(s.kafka).DeleteTopic(t.Context(), "lines"); err == nil {
		t.Error("the topic was deleted")
	}
	s.expect("SELECT * FROM v", "one")
}

// A proposed declaration reads the records that it was made from.
func TestProposals(t *testing.T) {
	s := start(t)
	avro := s.register("typed-value", schema.Avro, `{"type":"record","name":"R","fields":[{"name":"orderId","type":"int"},{"name":"day","type":["null",{"type":"int","logicalType":"date"}]},
		{"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}},{"name":"tags","type":{"type":"array","items":"string"}}]}`)
	s.register("empty-value", schema.Protobuf, `syntax = "proto3"; import "google/protobuf/timestamp.proto"; message R { uint64 n = 1; google.protobuf.Timestamp at = 2; R next = 3; }`)
	_, err := s.Database().CreateTopic(t.Context(), "empty", 1, nil)
	s.check(err)
	s.send(message("web.clicks", "ann", `{"user":"ann","n":1,"at":"2024-01-02T03:04:05Z","createdAt":1720000000000,"x\"; --":null,"xmin":1}`), message("web.clicks", "", "junk"),
		message("web.clicks", "", `{"n":1.5,"more":{"a":1}}`),
		message("typed", "", avro+longs(1, 0, 1)+"\x05"+longs(0)),
		message("changes", `{"id":1}`, `{"before":null,"after":{"id":1,"name":"a"},"op":"c"}`),
		message("docs", `{"id":"7"}`, `{"after":"{\"_id\": 7, \"at\": {\"$date\": 5}}","op":"c"}`),
		message("latest", long(5), `{"schema":{"type":"struct","fields":[{"field":"n","type":"int16"},{"field":"id","type":"int64"}]},"payload":{"n":1,"id":5}}`), message("latest", long(6), ""))
	for _, c := range []struct{ topic, table, want, rows string }{
		{"web.clicks", "web_clicks", `n numeric, more jsonb, "user" text, at timestamp with time zone, createdat timestamp with time zone OPTIONS (epoch_unit 'milliseconds'), "x""; --" text ) WITH (append_only, topic = 'web.clicks', keep_topic)`, "2|1"},
		{"typed", "typed", `orderid integer, day date, price numeric(6,2), tags text[] ) WITH (append_only, topic = 'typed', keep_topic, format = 'avro')`, "1|0"},
		{"empty", "empty", `n numeric, at timestamp with time zone, next jsonb ) WITH (append_only, topic = 'empty', keep_topic, format = 'protobuf')`, "0|0"},
		{"changes", "changes", `id bigint, name text, PRIMARY KEY (id) ) WITH (topic = 'changes', keep_topic, envelope = 'debezium')`, "1|0"},
		{"docs", "docs", `_id bigint, at timestamp with time zone, PRIMARY KEY (_id) ) WITH (topic = 'docs', keep_topic, envelope = 'debezium')`, "1|0"},
		{"latest", "latest", `n smallint, id bigint, PRIMARY KEY (id) ) WITH (topic = 'latest', keep_topic, envelope = 'connect')`, "1|0"},
	} {
		topic, _ := s.Log.Topic(c.topic)
		p, err := ingest.Propose(t.Context(), s.Log, s.Schemas, topic)
		s.check(err)
		if got := strings.Join(strings.Fields(p.SQL[strings.Index(p.SQL, "CREATE TABLE"):]), " "); got != "CREATE TABLE "+c.table+" ( "+c.want+";" {
			t.Errorf("for %s it proposes %s", c.topic, got)
		}
		s.exec(p.SQL)
		s.expect(fmt.Sprintf("SELECT count(*), (SELECT count(*) FROM %s__rejected) FROM %[1]s", c.table), c.rows)
	}
}
