package ingest_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const truncateEvent = `{"before":null,"after":null,"op":"t"}`

func created(topic string, id int) *kgo.Record {
	return message(topic, "", fmt.Sprintf(`{"before":null,"after":{"id":%d,"n":%[1]d},"op":"c"}`, id))
}

func TestATruncateEventEmptiesItsTable(t *testing.T) {
	s := start(t)
	tables := map[string]string{"keyed": "(id int PRIMARY KEY, n int)", "keyless": "(id int, n int)", "constrained": "(id int PRIMARY KEY, n int UNIQUE)"}
	for name, columns := range tables {
		s.exec("CREATE TABLE "+name+columns+" WITH (keep_topic)", "CREATE INDEX ON "+name+" (n)", "ALTER TABLE "+name+" ADD note text",
			"CREATE MATERIALIZED VIEW "+name+"_sum AS SELECT sum(n) FROM "+name, "INSERT INTO "+name+" SELECT i, i FROM generate_series(1, 20000) i")
		s.send(created(name, 20001), message(name, "", truncateEvent), created(name, 1), created(name, 2))
		s.exec("INSERT INTO " + name + " VALUES (20001, 4)")
	}
	expect := func(name string) {
		t.Helper()
		s.expect(fmt.Sprintf("SELECT sum(n), (TABLE %s_sum), (SELECT count(*) FROM %[1]s WHERE n = 9), (SELECT count(*) FROM %[1]s__rejected) FROM %[1]s", name), "7|7|0|0")
	}
	for name := range tables {
		expect(name)
	}
	s.Stop(t)
	s = connect(t, nodetest.StartOn(t, s.Data))
	for name := range tables {
		expect(name)
	}
	s.exec("DROP TABLE keyed CASCADE", "CREATE TABLE keyed "+tables["keyed"])
	s.expect("SELECT sum(n) FROM keyed", "7")

	fixture.ProduceTo(t, s.Server, "debezium", func(p *kgo.Client) {
		s.check(p.BeginTransaction())
		fixture.Send(t, p, created("constrained", 5), message("constrained", "", truncateEvent), created("constrained", 6))
		s.check(p.EndTransaction(t.Context(), kgo.TryCommit))
	})
	s.exec("INSERT INTO constrained VALUES (5, 5)")
	s.expect("TABLE constrained_sum", "11")
}

func TestATruncateEventEndsEarlierWrites(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id int PRIMARY KEY, n int CONSTRAINT small CHECK (n < 5))")
	s.send(created("t", 1), created("t", 7))
	s.exec("BEGIN", "UPDATE t SET n = 2")
	s.send(message("t", "", truncateEvent), created("t", 8))
	s.refused("COMMIT", "40001")
	s.exec("ALTER TABLE t DROP CONSTRAINT small", "CALL retry_rejected('t')")
	s.expect("TABLE t", "8|8")
}

func TestAGrantOpensNoTruncatedRow(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE whole (LIKE t INCLUDING ALL)")
	s.send(created("t", 1), message("t", "", truncateEvent), created("whole", 1))
	s.exec("CREATE USER ann PASSWORD 'secret'", "GRANT SELECT ON t, whole TO ann")
	for topic, want := range map[string]int{"whole": http.StatusOK, "t": http.StatusForbidden} {
		if status, answer := fixture.Request(t, s.Server, "ann", "GET", "/v1/topics/"+topic+"/records", ""); status != want {
			t.Errorf("%s: %d %s", topic, status, answer)
		}
	}
}

func TestATruncateEventThatCannotBeAppliedIsRejected(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE divided (id int PRIMARY KEY) WITH (partitions = 2)", "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int REFERENCES parent)")
	for _, name := range []string{"divided", "parent"} {
		s.exec("INSERT INTO " + name + " VALUES (1)")
		s.produce(name, "", truncateEvent)
		s.expect("SELECT id, (SELECT count(*) FROM "+name+"__rejected) FROM "+name, "1|1")
	}
}
