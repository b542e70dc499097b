package publish_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A Kafka consumer decodes the records with the registry's schemas and an Avro library.
func TestAvro(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE t (id numeric PRIMARY KEY, "1 a" text)`, "INSERT INTO t VALUES (1.50, 'ä')",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'shop.t-1', format = 'avro', partitions = 5)")
	settle(t, c)
	nodetest.Exec(t, c, "ALTER TABLE t ADD n int", "UPDATE t SET n = -3", "DELETE FROM t")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	registry, err := sr.NewClient(sr.URLs("http://" + s.HTTP + "/registry"))
	check(err)
	decode := func(b []byte) (fields map[string]any) {
		if b != nil {
			id, payload, err := new(sr.ConfluentHeader).DecodeID(b)
			check(err)
			schema, err := registry.SchemaByID(ctx, id)
			check(err)
			check(avro.Unmarshal(avro.MustParse(schema.Schema), payload, &fields))
		}
		return fields
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.ConsumeTopics("shop.t-1"))
	check(err)
	defer consumer.Close()
	for _, want := range []string{"map[_1_a:ä id:1.50]", "map[_1_a:ä id:1.50 n:-3]", "map[]"} {
		var fetches kgo.Fetches
		for fetches.NumRecords() == 0 {
			fetches = consumer.PollRecords(ctx, 1)
			check(fetches.Err())
		}
		r := fetches.Records()[0]
		if got := fmt.Sprint(decode(r.Key), decode(r.Value)); got != "map[id:1.5] "+want {
			t.Errorf("got %s, want %s", got, want)
		}
		if want := kgo.StickyKeyPartitioner(nil).ForTopic(r.Topic).Partition(r, 5); int(r.Partition) != want {
			t.Errorf("partition %d; a Kafka client chooses %d", r.Partition, want)
		}
	}
}

// A stream over the topic reads the values that the table has.
func TestTypesComeBack(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	const columns = "id int, a bool, b int2, c int8, d float4, e float8, f numeric, g bytea, h date, i time, j timestamp, k timestamptz, l uuid, m interval, n int[], o mood, p inet, q cidr[]"
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('sad', 'ok')", "CREATE TABLE t ("+columns+", PRIMARY KEY (id))", "INSERT INTO t VALUES (1)",
		`INSERT INTO t VALUES (2, true, -2, 9007199254740993, 1.5, 'NaN', 'NaN', '\x00ff', '1969-01-02', '03:04:05.678901', '2026-01-02 03:04:05.678901', now(),
			gen_random_uuid(), '1 mon 2 days', '{{1,NULL},{3,4}}', 'ok', '::1/64', '{1.2.3.4}')`)
	for _, format := range []string{"avro", "json", "protobuf"} {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE in_%s (%s) WITH (append_only, format = '%[1]s');"+
			"CREATE PUBLICATION as_%[1]s FOR TABLE t WITH (topic = in_%[1]s, format = '%[1]s')", format, columns))
		settle(t, c)
		nodetest.Expect(t, c, "SELECT * FROM in_"+format+" ORDER BY id", nodetest.Text(t, c, "SELECT * FROM t ORDER BY id"))
	}
}

// A column of the key stays a string, as it does in the record's key.
func TestJSONComesBack(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE t (k jsonb PRIMARY KEY, id int, j jsonb, j2 json, s text, as_text jsonb)`,
		`INSERT INTO t VALUES ('1', 1, '{"a": [1]}', '{"b" :2}', '{}', '[1]'), ('2', 2, '"{}"', '""', '1', '"x"'), ('3', 3, 'null', NULL, NULL, NULL)`)
	for _, format := range []string{"avro", "protobuf"} {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE in_%s (k jsonb, id int, j jsonb, j2 json, s jsonb, as_text text) WITH (append_only, format = '%[1]s');"+
			"CREATE PUBLICATION as_%[1]s FOR TABLE t WITH (topic = in_%[1]s, format = '%[1]s')", format))
		settle(t, c)
		nodetest.Expect(t, c, "SELECT k, j, j IS NULL, j2, s, as_text FROM in_"+format+" ORDER BY id",
			nodetest.Text(t, c, "SELECT to_jsonb(k::text), j, j IS NULL, j2, to_jsonb(s), as_text FROM t ORDER BY id"))
	}
}

func TestStreamFollowsARewriteOfThePublishedTable(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	for _, format := range []string{"avro", "protobuf", "debezium", "json"} {
		reads := strings.Replace(format, "debezium", "json", 1)
		nodetest.Exec(t, c, `CREATE TABLE t (id int PRIMARY KEY, "a b" int, j text, a_b int)`, `INSERT INTO t VALUES (1, 1, '12', 7), (2, 5, '', 8)`,
			fmt.Sprintf(`CREATE TABLE in_%s (id int, "a b" int, j jsonb, a_b int, z int DEFAULT 9,
				twice int GENERATED ALWAYS AS (2 * "a b") STORED, CHECK ("a b" < 6)) WITH (append_only, format = '%s')`, format, reads),
			fmt.Sprintf("CREATE PUBLICATION p FOR TABLE t WITH (topic = in_%s, format = '%[1]s')", format))
		settle(t, c)
		nodetest.Exec(t, c, `ALTER TABLE t ALTER "a b" TYPE int USING "a b" + 1, ALTER j TYPE jsonb USING jsonb_build_object('n', j)`)
		settle(t, c)
		nodetest.Expect(t, c, `SELECT "a b", j, a_b, z, twice FROM in_`+format+` WHERE "a b" IN (2, 6)`, `2|{"n": "12"}|7|9|4`)
		nodetest.Expect(t, c, "SELECT count(*) FROM in_"+format+"__rejected", "1")
		nodetest.Exec(t, c, "DROP PUBLICATION p", "DROP TABLE t")
	}
}

func TestStreamRejectsARecordOfALargeRewrite(t *testing.T) {
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int, note text)", "INSERT INTO t SELECT i, 0, repeat(md5(i::text), 8) FROM generate_series(1, 100000) i",
		"CREATE TABLE e (id int, n int CHECK (n <> 77), note text) WITH (append_only, format = 'avro')", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM e",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = e, format = 'avro', copy_data = false)")
	settle(t, c)
	nodetest.Exec(t, c, "ALTER TABLE t ALTER n TYPE int USING id")
	nodetest.Expect(t, c, "SELECT count(*), (TABLE v), (SELECT count(*) FROM e__rejected) FROM e", "99999|99999|1")
	s.CheckReplay(t)
}

func TestRewriteAddsAColumnBesideOneThatNamesTheTopic(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, k text, gone int, n int)", "INSERT INTO t VALUES (1, 'a', 2, 3)",
		"CREATE PUBLICATION p FOR TABLE t WITH (topic = 'p_{column}', topic_column = 'k', format = 'debezium', copy_data = true)")
	settle(t, c)
	nodetest.Exec(t, c, "ALTER TABLE t DROP gone, ADD q serial, ADD r serial")
	nodetest.Expect(t, c, "SELECT _value::jsonb -> 'before', _value::jsonb -> 'after' FROM p_a WHERE _offset > 0 AND _value::jsonb ->> 'op' = 'u'",
		`{"n": 3, "id": 1, "gone": 2}|{"n": 3, "q": 1, "r": 1, "id": 1}`)
}

func TestFieldFillsNoColumnOfAnotherField(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE t (id int PRIMARY KEY, "a b" int, a_b int, "c d" int, "C D" int)`, "INSERT INTO t VALUES (1, 1, 2, 3, 4), (2, 1, NULL, NULL, 4)")
	for _, format := range []string{"avro", "protobuf"} {
		nodetest.Exec(t, c, fmt.Sprintf(`CREATE TABLE in_%s (id int, a_b int, "c d" int) WITH (append_only, format = '%[1]s');`+
			"CREATE PUBLICATION as_%[1]s FOR TABLE t WITH (topic = in_%[1]s, format = '%[1]s')", format))
		settle(t, c)
		nodetest.Expect(t, c, "SELECT * FROM in_"+format+" ORDER BY id", "1|2|3\n2||")
	}
}
