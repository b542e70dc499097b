package external_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/sql/ingest"
)

// A table takes all records of an existing topic, and SQL writes each row under the key and to the partition that its producers use.
func TestExistingTopicsKeepTheirKeys(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t)
	for i, c := range []struct {
		partitioner, typ, options string
		key                       func(id int) []byte
	}{
		{"murmur2", "int", "", func(id int) []byte { return fmt.Append(nil, id) }},
		{"crc32", "text", "{partitioner=crc32}", func(id int) []byte { return fmt.Append(nil, id) }},
		{"fnv1a", "int", "{key_format=json,partitioner=fnv1a}", func(id int) []byte { return fmt.Appendf(nil, `{"id":%d}`, id) }},
		{"murmur2", "bigint", "{key_format=binary}", func(id int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) }},
		{"crc32", "int", "{key_format=binary,partitioner=crc32}", func(id int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(id)) }},
	} {
		name := fmt.Sprint("t", i)
		s.kafka.Create(name, 5, "cleanup.policy=compact")
		var records []*kgo.Record
		for id := range 40 {
			records = append(records, &kgo.Record{Topic: name, Key: c.key(id), Value: []byte(`{"v":1}`), Partition: ingest.PartitionBy(c.partitioner, c.key(id), 5)})
		}
		s.kafka.Send(records...)
		s.exec(fmt.Sprintf("CREATE TABLE %s (id %s PRIMARY KEY, v int)", name, c.typ))
		s.expect("SELECT reloptions FROM pg_class WHERE relname = '"+name+"'", c.options)
		s.exec("UPDATE "+name+" SET v = 2", "DELETE FROM "+name+" WHERE id::int >= 30")
		places := map[string]int{}
		for _, r := range s.kafka.Read(name) {
			places[fmt.Sprint(r.Partition, r.Key)]++
		}
		if len(places) != 40 {
			t.Errorf("%s: 40 rows have %d keys and partitions", name, len(places))
		}
		s.exec("DROP TABLE "+name, fmt.Sprintf("CREATE TABLE %s (id %s PRIMARY KEY, v int)", name, c.typ))
		s.expect("SELECT count(*), sum(v) FROM "+name, "30|60")
		s.exec("DELETE FROM " + name + " WHERE id::int < 10") // for the replay when the server stops
	}
	s.exec("CREATE TABLE pair (a int, b int, PRIMARY KEY (a, b)) WITH (key_format = 'binary')")
	nodetest.Refused(t, s.sql, "INSERT INTO pair VALUES (1, 2)", "0A000")
}

func TestSQLWritesNoRowBesideItsProducers(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t)
	s.kafka.Create("placed", 5, "cleanup.policy=compact")
	var records []*kgo.Record
	for id := range 40 {
		records = append(records, &kgo.Record{Topic: "placed", Key: fmt.Append(nil, id), Value: []byte(`{"v":1}`), Partition: int32(id % 5)})
	}
	s.kafka.Send(records...)
	s.exec("CREATE TABLE placed (id int PRIMARY KEY, v int)")
	s.expect("SELECT count(*) FROM placed", "40")
	nodetest.Refused(t, s.sql, "UPDATE placed SET v = 2", "55000")
	s.exec("ALTER TABLE placed SET (partitioner = 'murmur2')", "INSERT INTO placed VALUES (40, 1)")
}

// Records may use the earlier name of a key's column, and the earlier number of partitions.
func TestProducersLagBehindChanges(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE seats (hall int, seat int, PRIMARY KEY (hall, seat))", "ALTER TABLE seats RENAME hall TO room")
	if _, err := s.kafka.Admin.UpdatePartitions(t.Context(), 4, "seats"); err != nil {
		t.Fatal(err)
	}
	s.kafka.Until(func(ctx context.Context) error {
		ends, err := s.kafka.Admin.ListEndOffsets(ctx, "seats")
		if err == nil && len(ends["seats"]) < 4 {
			return errors.New("the broker does not list the new partitions yet")
		}
		return cmp.Or(err, ends.Error())
	})
	s.kafka.Send(&kgo.Record{Topic: "seats", Partition: 3, Value: []byte(`{"room":1,"seat":0}`)})
	nodetest.Eventually(t, s.sql, "SELECT count(*) FROM seats", "1")
	for seat := 1; seat < 10; seat++ {
		s.kafka.Produce("seats", fmt.Sprintf(`{"hall":1,"seat":%d}`, seat), "{}")
	}
	s.kafka.Produce("seats", `{"hall":1,"seat":0}`, "")
	s.expect("SELECT count(*), min(seat), sum(room) FROM seats", "9|1|9")
}

func TestUndeclaredTopicsAreListedAndSampled(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE ROLE clerk LOGIN", "CREATE TABLE declared (n int)")
	s.kafka.Create("orders", 2, "cleanup.policy=compact")
	s.kafka.Produce("orders", "1", `{"id":1,"state":"plain"}`)
	k := s.kafka.Client(kgo.TransactionalID("orders"))
	for _, state := range []string{"aborted", "committed", "open"} {
		if err := k.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		fixture.Send(t, k, &kgo.Record{Topic: "orders", Key: []byte("2"), Value: []byte(`{"id":2,"state":"` + state + `"}`)})
		if state != "open" {
			if err := k.EndTransaction(t.Context(), state == "committed"); err != nil {
				t.Fatal(err)
			}
		}
	}
	if list := s.get("/v1/topics"); strings.Count(list, `"undeclared":true`) != 1 || !strings.Contains(list, `"topic":"orders","partitions":2`) {
		t.Errorf("the topics: %s", list)
	}
	for _, query := range []string{"", "?at=2020-01-01T00:00:00Z"} {
		if got := s.get("/v1/topics/orders/records" + query); strings.Count(got, "state") != 2 || !strings.Contains(got, "plain") || !strings.Contains(got, "committed") {
			t.Errorf("the records%s: %s", query, got)
		}
	}
	if got := s.get("/v1/topics/orders/proposal"); !strings.Contains(got, "PRIMARY KEY (id)") {
		t.Errorf("the proposal: %s", got)
	}
	for _, c := range [][2]string{{"", "__commits"}, {"", "__topics"}, {"", "missing"}, {"", "no%20name"}, {"clerk", "orders"}} {
		if status, text := s.request(c[0], http.MethodGet, "/v1/topics/"+c[1]+"/records", ""); status != http.StatusNotFound && status != http.StatusForbidden {
			t.Errorf("%q reads %s: %d %s", c[0], c[1], status, text)
		}
	}
	if _, list := s.request("clerk", http.MethodGet, "/v1/topics", ""); strings.Contains(list, "orders") {
		t.Errorf("a role without privileges sees %s", list)
	}
	if err := k.EndTransaction(t.Context(), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
}

// DROP and CREATE of one name in one transaction leave consumers an empty topic.
func TestReplacedTableHasAnEmptyTopic(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1), (2)",
		"BEGIN; DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 3); INSERT INTO t VALUES (3); COMMIT")
	if records := s.kafka.Read("t"); len(records) != 1 || string(records[0].Key) != "3" {
		t.Errorf("the topic has %d records", len(records))
	}
	s.exec("BEGIN; DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (4); COMMIT")
	s.Stop(t)
	s.newDirectory()
	s.start()
	s.expect("SELECT id FROM t", "4")
}

// retention sets that of a topic which the server has created, and never that of another program's.
func TestRetentionOfTopics(t *testing.T) {
	t.Parallel()
	s := newOverKafka(t)
	s.kafka.Create("theirs", 1, "retention.ms=86400000")
	s.start("CREATE TABLE ours (n int) WITH (append_only, retention = '1 hour')", "CREATE TABLE theirs (n int) WITH (append_only, retention = '1 hour')")
	for _, step := range [][2]string{{"SET (on_fault = 'reject')", "3600000"}, {"SET (retention = '2 hours')", "7200000"}, {"RESET (retention)", "-1"}} {
		s.exec("ALTER TABLE ours "+step[0], "ALTER TABLE theirs "+step[0])
		s.kafka.AwaitSetting("ours", "retention.ms", step[1])
		if got := s.kafka.Setting("theirs", "retention.ms"); got != "86400000" {
			t.Errorf("after %s the other program's topic has retention.ms=%s", step[0], got)
		}
	}
}

// A subscription rejects a row that its topic cannot take, and goes on.
func TestSubscriptionRejectsWhatTheTopicCannotTake(t *testing.T) {
	t.Parallel()
	dsn := testenv.Postgres(t, "wal_level=logical")
	source, err := pgx.Connect(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = source.Close(t.Context()) }()
	nodetest.Exec(t, source, "CREATE TABLE files (id int PRIMARY KEY, body text)", "CREATE PUBLICATION p FOR TABLE files",
		"INSERT INTO files VALUES (1, repeat('x', 2000000)), (2, repeat('x', 900000))")
	s := startOverKafka(t, "CREATE TABLE files (id int PRIMARY KEY, body text)", "CREATE SUBSCRIPTION s CONNECTION '"+dsn+"' PUBLICATION p")
	const query = "SELECT string_agg(id::text, ' ' ORDER BY id), (SELECT count(*) FROM files__rejected) FROM files"
	nodetest.Eventually(t, s.sql, query, "2|1")
	nodetest.Exec(t, source, "INSERT INTO files VALUES (3, repeat(chr(1), 1000000))", "UPDATE files SET body = body || body WHERE id = 2", "INSERT INTO files VALUES (4, 'small')")
	nodetest.Eventually(t, s.sql, query, "4|3")
}

// The partitioners agree with librdkafka's.
func TestPartitionersOfLibrdkafka(t *testing.T) {
	t.Parallel()
	kcat, s := testenv.Kcat(t), nodetest.Start(t)
	var lines strings.Builder
	for i := range 200 {
		fmt.Fprintf(&lines, "key é %d:{}\n", i*7919)
	}
	for ours, theirs := range map[string]string{"murmur2": "murmur2_random", "crc32": "consistent_random", "fnv1a": "fnv1a"} {
		c := s.Connect(t)
		nodetest.Exec(t, c, "SET miracledb.read = latest", fmt.Sprintf("CREATE TABLE %s (id text PRIMARY KEY) WITH (partitions = 7, partitioner = '%[1]s')", ours))
		produce := exec.CommandContext(t.Context(), kcat, "-P", "-b", s.Kafka, "-t", ours, "-K:", "-X", "partitioner="+theirs)
		produce.Stdin = strings.NewReader(lines.String())
		if out, err := produce.CombinedOutput(); err != nil {
			t.Fatal(err, string(out))
		}
		nodetest.Exec(t, c, "DELETE FROM "+ours)
		places := map[string]int{}
		for _, r := range kafkatest.Connect(t, s.Kafka).Read(ours) {
			places[fmt.Sprint(r.Partition, r.Key)]++
		}
		if counts := slices.Compact(slices.Collect(maps.Values(places))); len(places) != 200 || !slices.Equal(counts, []int{2}) {
			t.Errorf("%s: 200 rows have %d keys and partitions", ours, len(places))
		}
	}
}

// A tombstone that SQL writes in any key_format deletes its row in a replay, and in a table that is declared over the topic later.
func TestWrittenKeysAreReadBack(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	values := map[string]string{"int2": "-3", "int4": "825373492", "int8": "16777216", "float4": "1.5", "float8": "-2.25", "bool": "true", "text": `'"a{'`,
		"varchar(5)": "''", "bytea": `'\x00ff00ff00ff'`, "uuid": "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'"}
	for i, typ := range slices.Sorted(maps.Keys(values)) {
		for _, format := range []string{"binary", "json", "string"} {
			name := fmt.Sprint(format, i)
			create := fmt.Sprintf("CREATE TABLE %s (id %s PRIMARY KEY, v int) WITH (key_format = '%s', keep_topic)", name, typ, format)
			insert := fmt.Sprintf("INSERT INTO %s VALUES (%s, 1)", name, values[typ])
			nodetest.Exec(t, c, create, insert, "DELETE FROM "+name, "DROP TABLE "+name, create)
			nodetest.Expect(t, c, fmt.Sprintf("SELECT count(*), (SELECT max(reason) FROM %s__rejected) FROM %[1]s", name), "0|")
			nodetest.Exec(t, c, insert, "DELETE FROM "+name)
		}
	}
}

// A topic that appears between a declaration and its commit is not taken over: nobody has checked the privileges, partitions or keys for it.
func TestTopicAppearsBeforeTheCommit(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE ROLE clerk", "GRANT CREATE ON SCHEMA public TO clerk", "GRANT CREATE ON DATABASE miracledb TO clerk", "SET ROLE clerk",
		"CREATE TABLE source (id int PRIMARY KEY)")
	for i, declare := range []string{"CREATE TABLE %s (n int) WITH (append_only)", "CREATE TABLE %s (id int PRIMARY KEY); ALTER TABLE %[1]s ALTER id TYPE bigint",
		"CREATE TABLE %s AS SELECT 1 AS n", "CREATE PUBLICATION p FOR TABLE source WITH (topic = '%s')"} {
		topic := fmt.Sprint("theirs", i)
		s.exec("BEGIN", fmt.Sprintf(declare, topic))
		s.kafka.Create(topic, 1)
		nodetest.Refused(t, s.sql, "COMMIT", "40001")
		nodetest.Refused(t, s.sql, fmt.Sprintf(declare, topic), "42501")
	}
	// Nor is one that another program has created in the place of the role's own.
	s.kafka.Delete("source")
	s.kafka.Create("source", 1)
	nodetest.Refused(t, s.sql, "DROP TABLE source; CREATE TABLE source (id int PRIMARY KEY)", "42501")
	s.kafka.Produce("source", "1", "{}")
	s.exec("DROP TABLE source")
	if len(s.kafka.Read("source")) != 1 {
		t.Error("DROP has deleted another program's topic")
	}
}

// No relation or publication gets a topic that another database or program keeps for itself. Other names may begin with __.
func TestInternalTopicsOfOthers(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE __migrations (id int PRIMARY KEY)", "INSERT INTO __migrations VALUES (1)")
	s.kafka.Create("__heartbeat", 1)
	for _, topic := range []string{"__heartbeat", "__audit.other", "__time.other", "__subscription-7.other", "_schemas.other"} {
		nodetest.Refused(t, s.sql, "CREATE TABLE t (n int) WITH (append_only, topic = '"+topic+"')", "42939")
		nodetest.Refused(t, s.sql, "CREATE PUBLICATION p FOR TABLE __migrations WITH (topic = '"+topic+"')", "22023")
	}
	s.exec("DROP TABLE __migrations", "CREATE TABLE __migrations (id int PRIMARY KEY)")
	s.expect("SELECT count(*) FROM __migrations", "0")
}

// Notices and hints tell what happens to another program's topic.
func TestMessagesAboutForeignTopics(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t)
	s.kafka.Create("theirs", 1, "cleanup.policy=compact")
	s.kafka.Produce("theirs", "1", `{"n":1}`)
	s.exec("CREATE TABLE theirs (n int) WITH (append_only)")
	s.expect("TABLE theirs", "1")
	config := s.sql.Config()
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { t.Errorf("a notice: %s", n.Message) }
	c, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(t.Context()) }()
	_, err = c.Exec(t.Context(), "INSERT INTO theirs VALUES (2)")
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || !strings.Contains(e.Hint, "compacted") {
		t.Errorf("a record without a key: %v", err)
	}
	nodetest.Exec(t, c, "DROP TABLE theirs")
}
