package publish_test

import (
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// family has orders 1 to 3. An order's lines are deleted with it, and its notes lose their reference.
const family = `CREATE TABLE @orders (id int PRIMARY KEY, code text UNIQUE);
	CREATE TABLE @lines (id int PRIMARY KEY, of int REFERENCES @orders ON DELETE CASCADE) WITH (partitions = 3, keep_topic);
	CREATE TABLE @notes (id int, code text REFERENCES @orders (code) ON UPDATE CASCADE ON DELETE CASCADE, line int REFERENCES @lines ON DELETE SET NULL,
		PRIMARY KEY (id, code)) WITH (partitions = 3, keep_topic);
	INSERT INTO @orders SELECT i, i FROM generate_series(1, 3) i;
	INSERT INTO @lines SELECT i, 1 + i % 3 FROM generate_series(1, 3300) i;
	INSERT INTO @notes SELECT i, 2, i FROM generate_series(1, 9) i`

// cascade deletes order 1 and changes the code of order 2, as a Kafka producer.
func cascade(t *testing.T, s *nodetest.Server, topic string) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.DefaultProduceTopic(topic))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(t.Context(), &kgo.Record{Key: []byte("1")}, kgo.KeyStringRecord("2", `{"id": 2, "code": "two"}`)).FirstErr(); err != nil {
		t.Fatal(err)
	}
	s.CatchUp(t)
}

// expectInTopic drops a table, and compares its rows with a consumer of its topic and with a new declaration.
func expectInTopic(t *testing.T, c *pgx.Conn, table string) {
	t.Helper()
	named := strings.NewReplacer("@", table).Replace
	nodetest.Exec(t, c, named("CREATE TABLE @_was (LIKE @ INCLUDING ALL); INSERT INTO @_was TABLE @"), named("DROP TABLE @ CASCADE"), "COMMIT")
	nodetest.Expect(t, c, differs(lastOfKeys(table, ""), table+"_was"), "")
	nodetest.Exec(t, c, named("CREATE TABLE @ (LIKE @_was INCLUDING ALL)"))
	nodetest.Expect(t, c, named("(TABLE @ EXCEPT TABLE @_was) UNION ALL (TABLE @_was EXCEPT TABLE @)"), "")
}

func countRecords(t *testing.T, s *nodetest.Server, name string) (n int64) {
	t.Helper()
	topic, _ := s.Log.Topic(name)
	for i := range topic.Partitions {
		bounds, err := s.Log.Bounds(log.Partition{Topic: topic.ID, Index: i})
		if err != nil {
			t.Fatal(err)
		}
		n += bounds.End
	}
	return n
}

// The table's lock keeps the server from writing the records before it stops.
func TestCascadesReachTheirTopicsAfterARestart(t *testing.T) {
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, strings.ReplaceAll(family, "@", ""), "BEGIN", "LOCK lines IN SHARE MODE")
	cascade(t, s, "orders")
	nodetest.Until(t, "the notes are in their topic", func() bool { return countRecords(t, s, "notes") >= 9+2*9 })
	s.Stop(t)

	s = nodetest.StartOn(t, dir)
	c = s.Connect(t)
	nodetest.Until(t, "the deleted lines are in their topic", func() bool { return countRecords(t, s, "lines") >= 3300+1100 })
	nodetest.Expect(t, c, "SELECT count(*), count(line), min(code) FROM notes", "9|6|two")
	expectInTopic(t, c, "notes")
	expectInTopic(t, c, "lines")
}

func TestCascadesReachTheirTopicsThroughAMigration(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	for i, migration := range []string{"SELECT", "ALTER TABLE @lines ALTER of TYPE bigint; COMMIT", "DELETE FROM @lines WHERE id = 1; INSERT INTO @lines VALUES (3, 3); COMMIT"} {
		named := strings.NewReplacer("@", fmt.Sprint("t", i)).Replace
		nodetest.Exec(t, c, named(family), "BEGIN", named("LOCK @lines IN SHARE MODE"))
		cascade(t, s, named("@orders"))
		nodetest.Exec(t, c, named(migration))
		expectInTopic(t, c, named("@lines"))
	}
}

// A consumer gets the records of a transaction before those of the cascade and of SQL, and the table after them.
func TestAnOvertakenTransactionEndsItsTopic(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, strings.ReplaceAll(family, "@", ""), "CREATE TABLE tags (LIKE lines INCLUDING ALL, FOREIGN KEY (of) REFERENCES orders ON DELETE CASCADE) WITH (keep_topic)",
		"INSERT INTO tags VALUES (1, 1), (2, 1), (3, 2), (4, 2), (5, 2)")
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.DefaultProduceTopic("tags"), kgo.TransactionalID("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	tag := func(id int) *kgo.Record {
		return kgo.KeyStringRecord(fmt.Sprint(id), fmt.Sprintf(`{"id": %d, "of": 3}`, id))
	}
	if err := errors.Join(client.BeginTransaction(), client.ProduceSync(t.Context(), tag(1), tag(3), &kgo.Record{Key: []byte("4")}, tag(5), tag(6)).FirstErr()); err != nil {
		t.Fatal(err)
	}
	before := countRecords(t, s, "tags")
	cascade(t, s, "orders")
	nodetest.Until(t, "the cascade has its tombstones", func() bool { return countRecords(t, s, "tags") == before+2 })
	nodetest.Exec(t, c, "DELETE FROM tags WHERE id IN (3, 5)", "UPDATE tags SET of = NULL WHERE id = 4")
	if err := errors.Join(client.ProduceSync(t.Context(), tag(5)).FirstErr(), client.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, c, "SELECT string_agg(id || ':' || of, ' ' ORDER BY id) FROM tags", "1:3 3:3 5:3 6:3")
	const written, marker, overtaken = 2 + 3 + 1, 1, 3
	nodetest.Until(t, "the overtaken rows have records", func() bool { return countRecords(t, s, "tags") == before+written+marker+overtaken })
	expectInTopic(t, c, "tags")
}

func TestTheServerWritesTheKeysAndPartitionsOfItsProducers(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.RecordPartitioner(kgo.StickyKeyPartitioner(kgo.SaramaHasher(crc32.ChecksumIEEE))))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for i, statement := range []string{"", "DELETE FROM @orders WHERE id = 1", "UPDATE @tags SET id = id + 100 WHERE id < 10", "TRUNCATE @tags",
		"ALTER TABLE @tags ALTER of TYPE bigint; COMMIT; DELETE FROM @tags WHERE id < 10", "ALTER TABLE @tags RENAME id TO k; COMMIT; DELETE FROM @tags WHERE k < 10"} {
		named := strings.NewReplacer("@", fmt.Sprint("t", i)).Replace
		nodetest.Exec(t, c, named("CREATE TABLE @orders (id int PRIMARY KEY, code text); INSERT INTO @orders VALUES (1), (2), (3)"),
			named("CREATE TABLE @tags (id int PRIMARY KEY, of int REFERENCES @orders ON DELETE CASCADE) WITH (keep_topic, partitions = 5)"))
		var tags []*kgo.Record
		for id := range 30 {
			tags = append(tags, &kgo.Record{Topic: named("@tags"), Key: fmt.Appendf(nil, `{"id":%d}`, id), Value: fmt.Appendf(nil, `{"id": %d, "of": %d}`, id, 1+id%3)})
		}
		if err := client.ProduceSync(t.Context(), tags...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if statement == "" {
			cascade(t, s, named("@orders"))
		} else {
			nodetest.Exec(t, c, named(statement))
		}
		expectInTopic(t, c, named("@tags"))
		nodetest.Exec(t, c, named("DROP TABLE @tags"))
		nodetest.Expect(t, c, named("SELECT _key FROM @tags GROUP BY _key HAVING count(DISTINCT _partition) > 1"), "")
	}
}
