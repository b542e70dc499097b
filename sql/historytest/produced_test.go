package historytest

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestProducedRowsConflictWithSerializableReads(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	plain, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka))
	must(err)
	defer plain.Close()
	transactional, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.TransactionalID("x"))
	must(err)
	defer transactional.Close()
	produce := func(client *kgo.Client, topic string, k int) {
		must(client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: fmt.Appendf(nil, `{"k": %d}`, k)}).FirstErr())
	}
	readAndWrite := func(relation string) {
		nodetest.Exec(t, c, "BEGIN ISOLATION LEVEL SERIALIZABLE", "INSERT INTO notes SELECT count(*) FROM "+relation+" WHERE k = 1")
	}
	nodetest.Exec(t, c, "CREATE TABLE plain (gone int, k int) WITH (append_only, partitions = 3)", "ALTER TABLE plain DROP gone",
		"CREATE TABLE strict (k int) WITH (append_only, on_fault = 'refuse')", "CREATE TABLE keyed (k int) WITH (append_only, key = 'k')",
		"CREATE MATERIALIZED VIEW counts AS SELECT k, count(*) FROM plain GROUP BY k", "CREATE TABLE notes (n int)")

	for relation, topic := range map[string]string{"plain": "plain", "strict": "strict", "keyed": "keyed", "counts": "plain"} {
		readAndWrite(relation)
		produce(plain, topic, 2)
		nodetest.Exec(t, c, "COMMIT")
		readAndWrite(relation)
		produce(plain, topic, 1)
		nodetest.Refused(t, c, "COMMIT", "40001")
	}

	// The record is older than the snapshot, and takes effect after it.
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		must(transactional.BeginTransaction())
		produce(transactional, "plain", 1)
		readAndWrite("plain")
		if must(transactional.EndTransaction(t.Context(), end)); end == kgo.TryCommit {
			nodetest.Refused(t, c, "COMMIT", "40001")
		} else {
			nodetest.Exec(t, c, "COMMIT")
		}
	}
}
