package external_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// overKafka is a server whose log is a broker of the test's own.
type overKafka struct {
	*nodetest.Server
	t      *testing.T
	kafka  *kafkatest.Cluster
	config node.Config
	sql    *pgx.Conn // reads the latest rows
}

// newOverKafka returns a server that is not started yet.
func newOverKafka(t *testing.T) *overKafka {
	k := kafkatest.Borrow(t)
	s := &overKafka{t: t, kafka: k, config: node.Config{Brokers: k.Brokers}}
	s.newDirectory()
	return s
}

func startOverKafka(t *testing.T, statements ...string) *overKafka {
	t.Helper()
	s := newOverKafka(t)
	s.start(statements...)
	return s
}

func (s *overKafka) newDirectory() { s.config.Data = filepath.Join(s.t.TempDir(), "data") }

func (s *overKafka) start(statements ...string) {
	s.t.Helper()
	s.Server = nodetest.StartWith(s.t, s.config)
	s.sql = s.Connect(s.t)
	s.exec(append([]string{"SET miracledb.read = latest"}, statements...)...)
}

func (s *overKafka) exec(statements ...string) {
	s.t.Helper()
	nodetest.Exec(s.t, s.sql, statements...)
}

func (s *overKafka) expect(query, want string) {
	s.t.Helper()
	nodetest.Expect(s.t, s.sql, query, want)
}

// refusal returns why the server does not start; "": it starts.
func (s *overKafka) refusal() string {
	s.t.Helper()
	c, free := s.config, node.Address{HostPort: "127.0.0.1:0", Asked: true}
	c.PG, c.HTTP = free, free
	n, err := node.Open(c, slog.New(slog.DiscardHandler))
	if err != nil {
		return err.Error()
	}
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	go func() {
		select {
		case <-n.Ready():
			stop()
		case <-ctx.Done():
		}
	}()
	err = n.Run(ctx)
	if err := n.Close(); err != nil {
		s.t.Error(err)
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// Every way to change a table sees the records that were acknowledged before the statement began, without miracledb.read = latest.
func TestWritesSeeAcknowledgedRecords(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE t (id int PRIMARY KEY, v text) WITH (partitions = 2)",
		"CREATE TABLE child (id int PRIMARY KEY, t int REFERENCES t ON DELETE CASCADE)", "CREATE TABLE other (id int)")
	c, id := s.Connect(t), 0
	nodetest.Exec(t, c, "PREPARE change (int) AS UPDATE t SET v = 'sql' WHERE id = $1")
	for _, statement := range []string{
		"UPDATE t SET v = 'sql' WHERE id = %d",
		"EXECUTE change(%d)",
		"EXPLAIN ANALYZE UPDATE t SET v = 'sql' WHERE id = %d",
		"WITH w AS (UPDATE t SET v = 'sql' WHERE id = %d RETURNING id) SELECT * FROM w",
		"WITH w AS (UPDATE t SET v = 'sql' WHERE id = %d RETURNING id) INSERT INTO other SELECT * FROM w",
		"WITH w AS (UPDATE t SET v = 'sql' WHERE id = %d) INSERT INTO other VALUES (1)",
		"WITH w AS (UPDATE t SET v = 'sql' WHERE id = %d) DELETE FROM other",
		"WITH w AS (UPDATE t SET v = 'sql' WHERE id = %d) UPDATE other SET id = 1",
		"INSERT INTO child VALUES (%d, %[1]d); UPDATE t SET v = 'sql' WHERE id = %[1]d",
	} {
		for range 6 {
			id++
			s.kafka.Send(&kgo.Record{Topic: "t", Partition: int32(id % 2), Value: fmt.Appendf(nil, `{"id":%d,"v":"kafka"}`, id)})
			nodetest.Exec(t, c, fmt.Sprintf(statement, id))
			if got := nodetest.Text(t, s.sql, fmt.Sprint("SELECT v FROM t WHERE id = ", id)); got != "sql" {
				t.Fatalf("%s has missed the record: the row has %q", statement, got)
			}
		}
	}
	for i := 1; i <= 6; i++ {
		s.kafka.Produce("child", "", fmt.Sprintf(`{"id":%d,"t":%[1]d}`, i))
		nodetest.Exec(t, c, fmt.Sprint("DELETE FROM t WHERE id = ", i))
		s.kafka.Produce("t", "", fmt.Sprintf(`{"id":%d}`, -i))
		if _, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader(fmt.Sprintln(-i)), "COPY t (id) FROM STDIN"); !strings.Contains(fmt.Sprint(err), "23505") {
			t.Errorf("COPY of a key that was produced: %v", err)
		}
		s.kafka.Produce("other", "", `{"id":-1}`)
		nodetest.Exec(t, c, "ALTER TABLE other ADD CONSTRAINT positive CHECK (id > 0) NOT VALID", "ALTER TABLE other DROP CONSTRAINT positive")
	}
	s.expect("SELECT (SELECT count(*) FROM child WHERE id <= 6), (SELECT count(*) FROM child__rejected), count(*) FROM other__rejected", "0|0|0")
}

// A backlog in several partitions closes the windows that the same events close when they are read live.
func TestBacklogIsMergedByTime(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE e (ts timestamptz) WITH (append_only, partitions = 4, event_time = 'ts', watermark = '2 seconds')",
		"CREATE MATERIALIZED VIEW w WITH (emit = 'on_window_close') AS SELECT time_bucket('10 seconds', ts) AS at, count(*) AS n FROM e GROUP BY 1")
	s.Stop(t)
	began := time.Now().Add(-time.Hour).Truncate(time.Minute)
	for i := range 68 {
		at := began.Add(time.Duration(i) * time.Second)
		s.kafka.Send(&kgo.Record{Topic: "e", Partition: int32(i % 4), Timestamp: at, Value: fmt.Appendf(nil, `{"ts":%q}`, at.Format(time.RFC3339))})
	}
	s.start()
	nodetest.Eventually(t, s.sql, "SELECT count(*), sum(n) FROM w", "6|60")
}

// Children that were produced after their parents are taken, live and from a backlog whose timestamps say the opposite.
func TestParentsComeFirst(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE p (id int PRIMARY KEY)", "CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p)")
	for i := range 60 {
		if i == 30 {
			s.Stop(t)
		}
		s.kafka.Produce("p", fmt.Sprint(i), "{}")
		s.kafka.Send(&kgo.Record{Topic: "c", Timestamp: time.Now().Add(-time.Minute), Value: fmt.Appendf(nil, `{"id":%d,"p":%[1]d}`, i)})
	}
	s.start()
	s.expect("SELECT count(*) FROM c", "60")
}

// However large a transaction is, it does not write a key that an open Kafka transaction would overwrite later.
func TestLargeWriteMeetsAnOpenTransaction(t *testing.T) {
	t.Parallel()
	s := newOverKafka(t)
	s.config.Spill = node.Spill{Transaction: 1, Tick: 1, Batch: 1000}
	s.start("CREATE TABLE t (id int PRIMARY KEY, v int)")
	w := topicWriter{s, "t"}
	k := w.begin("a", "1", valueOne)
	nodetest.Refused(t, s.sql, "INSERT INTO t SELECT n, 0 FROM generate_series(1, 2000) n", "40001")
	s.exec("INSERT INTO t SELECT n, 0 FROM generate_series(2, 2000) n")
	w.end(k, true)
	s.expect("SELECT count(*), sum(v) FROM t", "2000|1")
	s.checkBackup()
}

// A child's record is dated before the marker of its parent's transaction, as it is when a producer begins its next transaction at once.
func TestTransactionsOfABacklogKeepTheirOrder(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE p (id int PRIMARY KEY)", "CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p ON DELETE CASCADE)")
	s.Stop(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(s.kafka.Brokers...), kgo.TransactionalID(t.Name()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	parent := func(value []byte) *kgo.Record { return &kgo.Record{Topic: "p", Key: []byte("1"), Value: value} }
	child := &kgo.Record{Topic: "c", Timestamp: time.Now().Add(-time.Minute), Value: []byte(`{"id": 1, "p": 1}`)}
	for _, r := range []*kgo.Record{parent([]byte("{}")), child, parent(nil), parent([]byte("{}"))} {
		if err := errors.Join(client.BeginTransaction(), client.ProduceSync(t.Context(), r).FirstErr(), client.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond) // The markers are merged by their times.
	}
	s.start()
	nodetest.Eventually(t, s.sql, "SELECT (SELECT count(*) FROM p), (SELECT count(*) FROM c), (SELECT count(*) FROM c__rejected)", "1|0|0")
}
