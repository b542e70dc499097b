package sql_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestAKafkaTransactionPassesNoNewerTrigger(t *testing.T) {
	t.Parallel()
	if nodetest.OverKafka() {
		t.Skip("no trigger guards a topic of a Kafka cluster")
	}
	s := nodetest.StartWith(t, node.Config{Log: broker.Options{TailBytes: 64 << 10}}) // A larger transaction does not fit in memory.
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''refused''; END'")
	for name, x := range map[string]struct {
		definition, event string
		records           int
		rows              string
	}{
		"small":     {"(id int PRIMARY KEY, v text)", "UPDATE", 1, "0"},
		"large":     {"(id int PRIMARY KEY, v text)", "INSERT", 200, "0"},
		"events":    {"(id int, v text) WITH (append_only)", "INSERT", 1, "0"},
		"unrelated": {"(id int PRIMARY KEY, v text)", "DELETE", 200, "1"},
	} {
		nodetest.Exec(t, c, "CREATE TABLE "+name+x.definition)
		k := fixture.NewKafkaClient(t, s.Kafka, kgo.TransactionalID(name), kgo.ProducerBatchCompression(kgo.NoCompression()))
		fixture.MustSucceed(t, k.BeginTransaction())
		var records []*kgo.Record
		for range x.records {
			records = append(records, &kgo.Record{Topic: name, Key: []byte("1"), Value: []byte(`{"id": 1, "v": "` + strings.Repeat("x", 1000) + `"}`)})
		}
		fixture.Send(t, k, records...)
		nodetest.Exec(t, c, "CREATE TRIGGER guard BEFORE "+x.event+" ON "+name+" FOR EACH ROW EXECUTE FUNCTION guard()")
		err := k.EndTransaction(t.Context(), kgo.TryCommit)
		if refused := errors.Is(err, kerr.TransactionAbortable); refused != (x.rows == "0") || err != nil && !refused {
			t.Errorf("the commit to %s: %v", name, err)
		}
		if err != nil {
			fixture.MustSucceed(t, k.EndTransaction(t.Context(), kgo.TryAbort))
		}
		nodetest.Expect(t, c, "SELECT count(*) FROM "+name, x.rows)
	}
}
