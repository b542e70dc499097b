package runner_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// The table's indexes make the applier much slower than the producer.
func TestProducerWaitsForASlowTable(t *testing.T) {
	const records, width = 40_000, 2000
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c, producer := latest(t, s), newProducer(t, s, kgo.MaxBufferedRecords(1000))
	nodetest.Exec(t, c, "CREATE TABLE r (id int PRIMARY KEY, u int UNIQUE, text text) WITH (partitions = 1)")
	for i := range 6 {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE INDEX ON r (md5(text || '%d'))", i+1))
	}
	growth, text := watchHeap(t), strings.Repeat("x", width)
	for i := range records {
		producer.Produce(t.Context(), &kgo.Record{Topic: "r", Value: fmt.Appendf(nil, `{"id": %d, "u": %d, "text": "%s"}`, i, i, text)}, nil)
	}
	fixture.MustSucceed(t, producer.Flush(t.Context()))
	answers(t, c, "SELECT count(*) FROM r", fmt.Sprint(records))
	if growth() > records*width {
		t.Errorf("the heap grew by %v", growth())
	}
}

func TestPastOfALargeChangeOutgrowsMemory(t *testing.T) {
	const count, width = 8000, 10_000
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE r (id int PRIMARY KEY, text text)",
		fmt.Sprintf("INSERT INTO r SELECT i, repeat('x', %d) FROM generate_series(1, %d) i", width, count))
	before := s.Log.End()
	nodetest.Exec(t, c, "UPDATE r SET text = 'y' WHERE id > 1", "DELETE FROM r WHERE id % 10 = 0", "INSERT INTO r VALUES (0, 'new')")
	saveCheckpoint(t, s)
	nodetest.Exec(t, c, fmt.Sprintf("SET miracledb.as_of = '%v'", before))
	growth := watchHeap(t)
	answers(t, c, "SELECT count(*), sum(length(text)) FROM r", fmt.Sprint(count, "|", count*width))
	answers(t, c, "SELECT id, length(text) FROM r WHERE id IN (0, 1, 10)", fmt.Sprint("1|", width, "\n10|", width))
	answers(t, c, "SELECT id FROM r WHERE id < 12 ORDER BY id DESC LIMIT 3", "11\n10\n9")
	if growth() > count*width/2 {
		t.Errorf("the heap grew by %v", growth())
	}
}
