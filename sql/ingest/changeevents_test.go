package ingest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/views"
)

// updated is Debezium's update of the row id, whose other fields are given as JSON.
func updated(topic string, id int, fields string) *kgo.Record {
	return message(topic, fmt.Sprintf(`{"id":%d}`, id), fmt.Sprintf(`{"before":null,"after":{"id":%d,%s},"source":{"connector":"mysql"},"op":"u"}`, id, fields))
}

// health returns /v1/health as of the log's end. It reports on the newest version, for which a query of a table does not wait.
func (s *server) health() string {
	s.t.Helper()
	held, err := s.Versions.AcquireFor(s.t.Context(), views.Need{At: s.Log.End()})
	s.check(err)
	s.check(held.Release())
	return fixture.MustAsk(s.t, s.HTTP, "GET", "/v1/health", "")
}

// expectAlarm wants the alarms about a table to contain a text, or with "" that there is none.
func (s *server) expectAlarm(table, want string) {
	s.t.Helper()
	s.exec("TABLE " + table) // Over a Kafka cluster, this waits until the log has the acknowledged records.
	_, alarm, found := strings.Cut(s.health(), `table \"`+table+`\"`)
	if alarm, _, _ = strings.Cut(alarm, "}"); found != (want != "") || !strings.Contains(alarm, want) {
		s.t.Errorf("table %s has the alarm %q, want %q", table, alarm, want)
	}
}

func TestANewOrRenamedColumnOfTheSourceIsAnAlarmUntilTheRowsHaveIt(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM t")
	s.send(updated("t", 1, `"n":1`), updated("t", 2, `"n":2`))
	s.expectAlarm("t", "")

	s.send(updated("t", 1, `"count":3`), updated("t", 1, `"count":4`), updated("t", 3, `"count":5`), updated("t", 3, `"count":6,"note":"x"`))
	s.expect("SELECT count(*), count(n) FROM t", "3|1")
	s.expectAlarm("t", `field \"count\"`)
	s.expect("CALL retry_rejected('t')", "0|0|4")
	s.Stop(t)
	s = connect(t, nodetest.StartOn(t, s.Data))
	s.exec("ALTER TABLE t RENAME n TO count")
	s.expectAlarm("t", "retry_rejected")

	// The older event of row 3 fits now, but must not replace the newer one.
	s.expect("CALL retry_rejected('t')", "1|2|1")
	s.expect("TABLE total", "6")
	s.expectAlarm("t", "retry_rejected")
	s.exec("ALTER TABLE t ADD note text", "CALL retry_rejected('t')")
	s.expect("SELECT * FROM t ORDER BY id", "1|4|\n2|2|\n3|6|x")
	s.expect("TABLE total", "12")
	s.expectAlarm("t", "")
	s.send(updated("t", 2, `"count":7,"note":null,"more":null`))
	s.expectAlarm("t", `field \"more\"`)
}

func TestAColumnThatTheSourceDropsIsAnAlarm(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id int PRIMARY KEY, n int, note text DEFAULT 'none') WITH (ignored_fields = '*', partitions = 3)")
	s.send(updated("t", 1, `"n":1,"note":null`), updated("t", 2, `"n":2,"note":"x"`), updated("t", 3, `"n":3,"note":"x"`))
	s.expectAlarm("t", "")
	s.send(updated("t", 1, `"n":4`))
	s.expectAlarm("t", `column \"note\"`)
	s.send(message("t", `{"id":1}`, `{"before":{"id":1},"after":null,"op":"d"}`))
	s.exec("INSERT INTO t SELECT i, 9, 'local' FROM generate_series(9, 2000) i", "ALTER TABLE t ADD later int", "ALTER TABLE t ALTER n TYPE bigint USING n + 1")
	s.Stop(t)
	s = connect(t, nodetest.StartOn(t, s.Data))
	s.expectAlarm("t", `column \"note\"`)
	s.exec("ALTER TABLE t RENAME note TO remark")
	s.expectAlarm("t", `column \"remark\"`)
	s.exec("ALTER TABLE t DROP remark")
	s.expectAlarm("t", "")

	s.send(updated("t", 2, `"n":5`))
	s.expectAlarm("t", `column \"later\"`)
	s.send(updated("t", 3, `"n":5,"later":null`))
	s.expectAlarm("t", "")
	s.send(updated("t", 1, `"renamed":6,"later":1`))
	s.expectAlarm("t", `column \"n\"`)
	s.exec("ALTER TABLE t SET (ignored_fields = '*, n')")
	s.expectAlarm("t", "")
}

func TestAColumnThatTheSourceDropsAndAddsAgainIsAnAlarm(t *testing.T) {
	s := start(t)
	for name, isOneBatch := range map[string]bool{"together": true, "apart": false} {
		s.exec("CREATE TABLE " + name + " (id int PRIMARY KEY, n int, note text)")
		s.send(updated(name, 1, `"n":1`), updated(name, 2, `"n":2,"note":"stale"`))
		s.expectAlarm(name, "")
		dropped, added := updated(name, 1, `"n":3`), updated(name, 1, `"n":4,"note":null`)
		if isOneBatch {
			s.send(dropped, added)
		} else {
			s.send(dropped)
			s.send(added)
		}
		s.exec("ALTER TABLE " + name + " ALTER n TYPE bigint USING n + 1")
		s.expectAlarm(name, `dropped the column \"note\" and added it again`)
		s.exec("ALTER TABLE " + name + " RENAME note TO remark")
		s.send(updated(name, 1, `"n":5,"remark":null`))
		s.expectAlarm(name, `dropped the column \"remark\" and added it again`)
		s.exec("ALTER TABLE " + name + " DROP remark, ADD remark text")
		s.send(updated(name, 1, `"n":6,"remark":null`))
		s.expectAlarm(name, "")
	}
}

func TestRepeatedEventsAndRenamesLoseNoColumn(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id int PRIMARY KEY, n int, added int)")
	send := func(changedAt int, fields string) {
		s.send(message("t", `{"id":1}`, fmt.Sprintf(`{"after":{"id":1,%s},"source":{"connector":"mysql","ts_ms":%d},"op":"u"}`, fields, changedAt)))
	}
	for range 2 {
		send(1000, `"n":1`)
		send(2000, `"n":2,"added":2`)
	}
	s.expectAlarm("t", "")
	s.exec("ALTER TABLE t RENAME n TO m")
	send(3000, `"m":3,"added":3`)
	s.expectAlarm("t", "")
	send(4000, `"m":4`)
	send(5000, `"m":5,"added":null`)
	s.expectAlarm("t", "added it again")
}

func TestColumnsThatNeedNoField(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE own (id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (n * 2) STORED, op text, loaded timestamptz DEFAULT now())",
		"CREATE TABLE keyless (id int, n int)", "CREATE TABLE plain (id int PRIMARY KEY, n int)", "CREATE TABLE documents (id int PRIMARY KEY, n int)",
		"CREATE TABLE flat (id int PRIMARY KEY, n int, m int) WITH (envelope = 'debezium')", "CREATE TABLE proto (id int PRIMARY KEY, n int) WITH (format = 'protobuf')")
	const envelope = `syntax = "proto3"; message Envelope { message Value { int32 id = 1; %s } Value after = 1; string op = 2; }`
	const withoutN = "\x0a\x02\x08\x01\x12\x01c"
	s.produce("proto", "", s.register("proto-value", schema.Protobuf, fmt.Sprintf(envelope, "optional int32 n = 2;"))+withoutN)
	s.send(updated("own", 1, `"n":1`), message("keyless", "", `{"after":{"id":1,"n":1},"op":"c"}`), message("plain", "", `{"id":1}`),
		message("documents", "", `{"after":"{\"id\":1}","op":"c"}`), message("flat", `{"id":1}`, `{"n":1,"m":null}`))
	s.exec("INSERT INTO flat VALUES (2)")
	for _, name := range []string{"own", "keyless", "plain", "documents", "flat", "proto"} {
		s.expect("SELECT min(id) FROM "+name, "1")
		s.expectAlarm(name, "")
	}
	s.produce("proto", "", s.register("proto-value", schema.Protobuf, fmt.Sprintf(envelope, ""))+withoutN)
	s.send(message("flat", "", `{"id":1,"m":1}`))
	s.exec("INSERT INTO flat VALUES (3, 3, 3)")
	s.expectAlarm("proto", `column \"n\"`)
	s.expectAlarm("flat", `column \"n\"`)
}

func TestFieldsThatRaiseNoAlarm(t *testing.T) {
	s := start(t)
	const columns = " (id int PRIMARY KEY, n int)"
	s.exec("CREATE TABLE listed"+columns+" WITH (ignored_fields = 'a, Secret')", "CREATE TABLE every"+columns+" WITH (ignored_fields = '*')",
		"CREATE TABLE plain"+columns, "CREATE TABLE documents"+columns, "CREATE TABLE flat"+columns+" WITH (envelope = 'debezium', on_fault = 'refuse')",
		"CREATE TABLE stream (id int) WITH (append_only)")
	s.send(updated("listed", 1, `"n":0,"a":1,"Secret":2`), updated("every", 1, `"n":0,"z":1`), updated("stream", 1, `"z":1`),
		message("plain", "", `{"id":1,"z":1}`), message("documents", "", `{"after":"{\"id\":1,\"z\":1}","op":"c"}`),
		message("flat", "", `{"id":1,"__op":"c","__deleted":"false"}`))
	for _, name := range []string{"listed", "every", "plain", "documents", "flat", "stream"} {
		s.expect("SELECT id, (SELECT count(*) FROM "+name+"__rejected) FROM "+name, "1|0")
	}
	s.send(message("plain", "", `{"id":"x"}`), message("listed", "", `{"before":null,"after":null,"op":"m"}`))
	s.expectAlarm("plain", "")
	s.expectAlarm("listed", "")

	s.send(message("flat", "", `{"id":2,"n":0,"z":1}`), message("plain", "", `{"id":2,"z":1,"__deleted":"false"}`))
	for _, name := range []string{"flat", "plain"} {
		s.expectAlarm(name, `field \"z\"`)
	}
	s.exec("ALTER TABLE flat SET (ignored_fields = 'z')", "CALL retry_rejected('flat')")
	s.expectAlarm("flat", "")
}

func TestANewFieldOfAnAvroSchemaInATableWithoutAKey(t *testing.T) {
	s := start(t)
	frame := s.register("t-value", schema.Avro, `{"type":"record","name":"Envelope","fields":[
		{"name":"after","type":{"type":"record","name":"Value","fields":[{"name":"id","type":"int"},{"name":"n","type":"int"}]}},{"name":"op","type":"string"}]}`)
	s.produce("t", "", frame+longs(1, 7, 1)+"c")
	s.exec("CREATE TABLE t (id int) WITH (format = 'avro')")
	s.produce("t", "", frame+longs(2, 8, 1)+"c")
	s.expectAlarm("t", `field \"n\"`)
	s.exec("ALTER TABLE t ADD n int", "CALL retry_rejected('t')")
	s.expect("SELECT * FROM t ORDER BY id", "1|7\n2|8")
	s.expectAlarm("t", "")
}

func TestARejectedChangeEventIsAnAlarmUntilItsRowIsRight(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE)")
	s.send(updated("t", 1, `"n":1`), updated("t", 1, `"n":"many"`))
	s.exec("CALL retry_rejected('t')")
	s.expectAlarm("t", "rejected")
	s.send(updated("t", 1, `"n":2`))
	s.exec("CALL retry_rejected('t')")
	s.expectAlarm("t", "")

	s.send(updated("t", 2, `"n":2`))
	s.exec("CALL retry_rejected('t')")
	s.expectAlarm("t", "rejected")
	s.send(updated("t", 1, `"n":3`))
	s.exec("CALL retry_rejected('t')")
	s.expect("SELECT * FROM t ORDER BY id", "1|3\n2|2")
	s.expectAlarm("t", "")

	s.exec("CREATE TABLE divided (id int PRIMARY KEY) WITH (partitions = 2)")
	s.produce("divided", "", truncateEvent)
	s.exec("CALL retry_rejected('divided')")
	s.expectAlarm("divided", "truncate event")
}

func TestATruncateEventNeedsNoRowImages(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE TABLE audit (op text, source jsonb)")
	for _, name := range []string{"t", "audit"} {
		s.produce(name, "", `{"source":{"connector":"postgresql"},"op":"c","id":1}`)
		s.produce(name, "", `{"source":{"connector":"postgresql"},"op":"t","ts_ms":1}`)
	}
	s.expect("SELECT count(*), (SELECT count(*) FROM audit) FROM t", "0|2")
}

func TestAnErasureRemovesTheEventsThatLackAColumn(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id int PRIMARY KEY, n int)")
	s.send(updated("t", 1, `"email":"ann@example.org"`), updated("t", 2, `"email":"bob@example.org"`))
	s.exec("SELECT erase_key('t', '1')", "ALTER TABLE t ADD email text")
	s.expect("SELECT _key FROM t__rejected", `{"id":2}`)
	s.exec("CALL retry_rejected('t')")
	s.expect("SELECT id, email FROM t", "2|bob@example.org")
}
