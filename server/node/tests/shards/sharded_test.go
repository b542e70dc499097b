package shards_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// askNode sends a request with a JSON body, and returns the status and the answer.
func askNode(t *testing.T, m *nodetest.Member, method, path, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+m.HTTP+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	answer, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(answer)
}

// produceUsers produces a record for each user from one to before another, as Kafka's default partitioner places them.
func produceUsers(t *testing.T, k *kgo.Client, topic string, from, to int) {
	t.Helper()
	var records []*kgo.Record
	for i := from; i < to; i++ {
		records = append(records, &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: fmt.Appendf(nil, `{"user_id": %d, "url": "/%d"}`, i, i)})
	}
	if err := k.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// expectShards checks that each running node has as many rows of a stream as Kafka has committed records in its partitions, less the rejected ones.
func expectShards(t *testing.T, c *nodetest.Sharded, stream string, total int, rejected ...int32) {
	t.Helper()
	records := c.Kafka.Read(stream)
	if len(records)-len(rejected) != total {
		t.Fatalf("topic %s has %d records, want %d", stream, len(records), total+len(rejected))
	}
	for _, m := range c.Running() {
		want := int64(0)
		for _, r := range records {
			if m.Shard().Holds(r.Partition) {
				want++
			}
		}
		for _, p := range rejected {
			if m.Shard().Holds(p) {
				want--
			}
		}
		if got := m.Stored(t, stream); got != want || want == 0 {
			t.Errorf("the %v with shard %v has %d rows of %s, want %d of %d", m, m.Shard(), got, stream, want, total)
		}
	}
}

func TestShardKeyExtraction(t *testing.T) {
	t.Parallel()
	c := nodetest.StartSharded(t, "1/2", "2/2")
	conn, writer, k := c.Connect(t), c.Writer(t), c.Kafka.Client()

	t.Run("SQL chooses the partitions of a Kafka client", func(t *testing.T) {
		for name, keys := range map[string]string{"smallint": "(i - 20)::smallint", "bigint": "i * -98765432101", "uuid": "md5(i::text)::uuid",
			"text": `(ARRAY['', ' ', '"a"', '{b}', 'Grüße', 'null'])[i % 6 + 1] || repeat('x', i / 6)`, "varchar": "i::text"} {
			stream := "by_" + name
			nodetest.Exec(t, conn, fmt.Sprintf("CREATE TABLE %s (n int, k %s) WITH (append_only, partitions = 7, shard_key = 'k')", stream, name),
				fmt.Sprintf("INSERT INTO %s SELECT i, %s FROM generate_series(0, 39) i", stream, keys))
			written := c.Kafka.Read(stream)
			for _, r := range written { // the same record from a client with the default partitioner
				again := &kgo.Record{Topic: stream, Key: append([]byte{}, r.Key...), Value: r.Value}
				if err := k.ProduceSync(t.Context(), again).FirstErr(); err != nil || r.Key == nil || again.Partition != r.Partition {
					t.Fatalf("%s: SQL has put key %q into partition %d, and a client into %d: %v", name, r.Key, r.Partition, again.Partition, err)
				}
			}
			expectShards(t, c, stream, 80)
		}
	})

	t.Run("every way to write", func(t *testing.T) {
		nodetest.Exec(t, conn, "CREATE TABLE clicks (user_id int, url text) WITH (append_only, partitions = 6, shard_key = 'user_id')",
			"INSERT INTO clicks VALUES (1, 'a')", "BEGIN; INSERT INTO clicks VALUES (2, 'b'); ROLLBACK")
		const copied = 20_000
		source := pgx.CopyFromSlice(copied, func(i int) ([]any, error) { return []any{i, "/"}, nil })
		if _, err := conn.CopyFrom(t.Context(), pgx.Identifier{"clicks"}, []string{"user_id", "url"}, source); err != nil {
			t.Fatal(err)
		}
		if status, answer := askNode(t, writer, "POST", "/v1/append", `{"records": [{"topic": "clicks", "key": "5", "value": {"user_id": 5}}, {"topic": "clicks", "value": {"user_id": 6}}, {"topic": "clicks", "value": {"user_id": 9}}]}`); status != 200 {
			t.Fatal(status, answer)
		}
		produceUsers(t, k, "clicks", 0, 5000)
		transactional := c.Kafka.Client(kgo.TransactionalID("clicks-" + c.Name))
		for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			if err := transactional.BeginTransaction(); err != nil {
				t.Fatal(err)
			}
			produceUsers(t, transactional, "clicks", 0, 100)
			if err := transactional.EndTransaction(t.Context(), end); err != nil {
				t.Fatal(err)
			}
		}
		expectShards(t, c, "clicks", 1+copied+3+5000+100)
		nodetest.Expect(t, conn, "SELECT pg_stat_get_live_tuples('clicks'::regclass) BETWEEN 22000 AND 28000", "t")

		// A large transaction of SQL does not wait for a producer's that is open below it.
		if err := transactional.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		produceUsers(t, transactional, "clicks", 0, 100)
		nodetest.Exec(t, conn, "INSERT INTO clicks SELECT i, repeat('x', 1000) FROM generate_series(1, 20000) i", "CREATE TABLE copies WITH (append_only, partitions = 4, shard_key = 'k') AS SELECT generate_series(1, 30) AS k")
		nodetest.Expect(t, conn, "SELECT count(*) FROM clicks", fmt.Sprint(1+copied+3+5000+100+20000))
		if err := transactional.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
			t.Fatal(err)
		}
		expectShards(t, c, "clicks", 1+copied+3+5000+200+20000)
		expectShards(t, c, "copies", 30)
	})

	t.Run("Avro", func(t *testing.T) {
		schema := `{"schema": "{\"type\": \"record\", \"name\": \"r\", \"fields\": [{\"name\": \"k\", \"type\": \"int\"}]}"}`
		if status, answer := askNode(t, writer, "POST", "/registry/subjects/framed-value/versions", schema); status != 200 {
			t.Fatal(status, answer)
		}
		nodetest.Exec(t, conn, "CREATE TABLE framed (k int) WITH (append_only, partitions = 4, shard_key = 'k', format = 'avro')")
		for i := range byte(20) {
			if err := k.ProduceSync(t.Context(), &kgo.Record{Topic: "framed", Key: fmt.Append(nil, i), Value: []byte{0, 0, 0, 0, 1, 2 * i}}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		expectShards(t, c, "framed", 20)
	})

	t.Run("a stream is dropped before a node has read it", func(t *testing.T) {
		behind := c.Nodes[0]
		if behind == writer {
			behind = c.Nodes[1]
		}
		behind.Stop(t)
		produceUsers(t, k, "clicks", 0, 100)
		writer.Stored(t, "clicks")
		nodetest.Exec(t, conn, "INSERT INTO clicks SELECT generate_series(1, 20)", "DROP TABLE clicks",
			"CREATE TABLE clicks (user_id int) WITH (append_only, partitions = 6, shard_key = 'user_id')", "INSERT INTO clicks SELECT generate_series(1, 20)")
		behind.Start(t)
		c.Await(t)
		expectShards(t, c, "clicks", 20)
	})

	t.Run("a record in the wrong partition, and added partitions", func(t *testing.T) {
		c.Kafka.Create("visits", 4)
		produceUsers(t, k, "visits", 0, 50)
		nodetest.Exec(t, conn, "CREATE TABLE visits (user_id bigint) WITH (append_only, shard_key = 'user_id')", "ALTER TABLE visits RENAME user_id TO visitor")
		nodetest.Expect(t, conn, "SELECT array_to_string(reloptions, ' ') FROM pg_class WHERE relname = 'visits'", "append_only=true partitions=4 shard_key=visitor")
		right := c.Kafka.Read("visits")[0]
		wrong := writer.Shard().Index - 1
		if wrong == right.Partition {
			wrong += 2
		}
		c.Kafka.Send(&kgo.Record{Topic: "visits", Partition: wrong, Key: right.Key, Value: right.Value})
		expectShards(t, c, "visits", 50, wrong)
		nodetest.Eventually(t, conn, "SELECT _partition, reason LIKE '%partitioner=murmur2_random%' FROM visits__rejected", fmt.Sprintf("%d|t", wrong))

		c.Kafka.Until(func(ctx context.Context) error {
			_, err := c.Kafka.Admin.UpdatePartitions(ctx, 7, "visits")
			return err
		})
		c.Kafka.Until(func(ctx context.Context) error {
			if topics, err := c.Kafka.Admin.ListTopics(ctx, "visits"); err != nil || len(topics["visits"].Partitions) < 7 {
				return fmt.Errorf("the partitions are not added: %v", err)
			}
			return nil
		})
		produceUsers(t, c.Kafka.Client(), "visits", 0, 50)
		expectShards(t, c, "visits", 100, wrong)
		for _, m := range c.Nodes {
			if _, health := askNode(t, m, "GET", "/v1/health", ""); !strings.Contains(health, "was declared with 4 partitions, and its topic has 7") {
				t.Errorf("the %v has no alarm: %s", m, health)
			}
		}
	})

	t.Run("refusals", func(t *testing.T) {
		nodetest.Exec(t, conn, "CREATE TABLE users (id int PRIMARY KEY)", "CREATE TABLE s (k int, n int) WITH (append_only, shard_key = 'k', partitions = 2)",
			"ALTER TABLE s ADD note text", "CREATE TABLE kept (k int) WITH (append_only, shard_key = 'k', keep_topic)", "DROP TABLE kept")
		c.Kafka.Create("compacted", 2, "cleanup.policy=compact")
		for statement, state := range map[string]string{
			"CREATE TABLE x (k int PRIMARY KEY) WITH (shard_key = 'k')":                       "0A000",
			"CREATE TABLE x (k numeric) WITH (append_only, shard_key = 'k')":                  "42804",
			"CREATE TABLE x (k int) WITH (append_only, shard_key = 'missing')":                "42703",
			"CREATE TABLE x (k int REFERENCES users) WITH (append_only, shard_key = 'k')":     "0A000",
			"CREATE TEMP TABLE x (k int) WITH (append_only, shard_key = 'k')":                 "0A000",
			"CREATE TABLE x (k int) WITH (append_only, shard_key = 'k', topic = 'compacted')": "0A000",
			"CREATE TABLE x (k int) WITH (append_only, topic = 'kept')":                       "0A000",
			"INSERT INTO s (n) VALUES (1)":                                                    "23502",
			"ALTER TABLE s ALTER k DROP NOT NULL":                                             "42P16",
			"ALTER TABLE s DROP k":                                                            "42703",
			"ALTER TABLE s SET (shard_key = 'n')":                                             "0A000",
			"ALTER TABLE s RESET (shard_key)":                                                 "0A000",
			"ALTER TABLE s ALTER n TYPE text":                                                 "0A000",
			"ALTER TABLE s ALTER k TYPE text":                                                 "0A000",
			"ALTER TABLE s SET (format = 'avro')":                                             "0A000",
			"CREATE UNIQUE INDEX ON s (k)":                                                    "0A000",
			"TRUNCATE s":                                                                      "0A000",
			"ALTER TABLE s ALTER n SET NOT NULL":                                              "0A000",
			"SELECT repair_relation('s')":                                                     "0A000",
		} {
			nodetest.Refused(t, conn, statement, state)
		}
		if status, answer := askNode(t, writer, "GET", "/v1/subscribe?query=SELECT+count(*)+FROM+s", ""); status == 200 || !strings.Contains(answer, `sharded relation \"s\"`) {
			t.Errorf("a subscription gives %d: %s", status, answer)
		}
	})
}
