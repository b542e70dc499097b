package views_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestAFirstRecordBehindTheRowsOfSQLIsRefused(t *testing.T) {
	p := startPipeline(t, "partitions = 3")
	if p.s.Log.Shared() != nil {
		t.Skip("Apache Kafka acknowledges a record before the server sees it")
	}
	p.exec("ALTER TABLE s ADD id serial")
	p.count("closed", "s")
	// A record without a time does not hold the watermark of its partition back.
	fixture.Send(t, fixture.NewKafkaClient(t, p.s.Kafka, kgo.RecordPartitioner(kgo.ManualPartitioner())), &kgo.Record{Topic: "s", Partition: 1, Value: []byte("junk")})
	p.insert(1, 10, 130)
	p.expect("closed", "1|0")
	at := func(second int) string { return newYear.Add(time.Duration(second) * time.Second).Format(time.RFC3339) }
	produce := func(partition int32, second int, want error) {
		t.Helper()
		client := fixture.NewKafkaClient(t, p.s.Kafka, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
		r := &kgo.Record{Topic: "s", Partition: partition, Value: fmt.Appendf(nil, `{"id": 0, "ts": %q}`, at(second))}
		if err := client.ProduceSync(t.Context(), r).FirstErr(); !errors.Is(err, want) {
			t.Errorf("second %d in partition %d: %v, want %v", second, partition, err, want)
		}
	}
	produce(0, 20, kerr.InvalidRecord)
	produce(0, 126, nil)
	p.stopFor(0)
	produce(1, 20, kerr.InvalidRecord)
	produce(0, 20, nil) // It is out of order in its partition.
	// Without an id, the append needs a statement.
	for _, id := range []string{`"id": 0, `, ""} {
		body := fmt.Sprintf(`{"records": [{"topic": "s", "partition": 2, "value": {%s"ts": %q}}]}`, id, at(20))
		if status, answer := fixture.Ask(p.s.HTTP, "POST", "/v1/append", body); status/100 != 4 || !strings.Contains(answer, "behind the watermark") {
			t.Errorf("%s: %d %s", body, status, answer)
		}
	}
	for partition := range int32(3) {
		produce(partition, 200, nil)
	}
	p.expect("closed", "1 2|1")
	p.s.CheckReplay(t)
}
