package modes_test

import (
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Each read follows its write at once, on a connection that has written nothing and has default settings.
func readsOfOtherConnections(x *trial) {
	x.write("CREATE TABLE @ (id int PRIMARY KEY, n int)", "CREATE MATERIALIZED VIEW @_sum AS SELECT sum(n) FROM @",
		"CREATE TABLE @_child (id int PRIMARY KEY REFERENCES @ ON DELETE CASCADE)")
	writer, producer := x.writer.Connect(x.t), fixture.NewKafkaClient(x.t, x.brokers[0], kgo.UnknownTopicRetries(-1), kgo.ProducerLinger(0))
	produce := func(key string, value []byte) {
		fixture.Send(x.t, producer, &kgo.Record{Topic: x.name, Key: []byte(key), Value: value})
	}
	for _, p := range []*nodetest.Process{x.writer, x.reader} {
		reader := p.Connect(x.t)
		for n := range 8 {
			nodetest.Exec(x.t, writer, x.expand(fmt.Sprintf("INSERT INTO @ VALUES (1, %d), (2, 0) ON CONFLICT (id) DO UPDATE SET n = excluded.n; INSERT INTO @_child VALUES (2)", n)))
			nodetest.Expect(x.t, reader, x.expand("TABLE @_sum"), strconv.Itoa(n))
			produce("1", fmt.Appendf(nil, `{"n": %d}`, 100+n))
			nodetest.Expect(x.t, reader, x.expand("SELECT n FROM @ WHERE id = 1"), strconv.Itoa(100+n))
			produce("2", nil)
			nodetest.Expect(x.t, reader, x.expand("SELECT count(*) FROM @_child"), "0")
			produce("1", fmt.Appendf(nil, `{"n": %d}`, 200+n))
			x.request(p, "POST /v1/query", `{"sql": "TABLE @_sum"}`, strconv.Itoa(200+n))
		}
	}
}

// The four bytes of 825373492 spell 1234.
func binaryKeys(x *trial) {
	x.write("CREATE TABLE @ (id int PRIMARY KEY)", "CREATE TABLE @_text (id int PRIMARY KEY)")
	producer := fixture.NewKafkaClient(x.t, x.brokers[0], kgo.UnknownTopicRetries(-1))
	record := func(topic, key, value string) *kgo.Record {
		r := &kgo.Record{Topic: x.expand(topic), Key: []byte(key)}
		if value != "" {
			r.Value = []byte(value)
		}
		return r
	}
	fixture.Send(x.t, producer, record("@", "\x00\x00\x04\xd2", `{"id": 1234}`), record("@", "1234", `{"id": 825373492}`), record("@", "1235", `{}`), record("@", "1234", ""))
	x.expect("1234\n825373493", "SELECT id FROM @ ORDER BY id")
	x.write("DELETE FROM @ WHERE id = 825373493")
	x.expect("1234", "SELECT id FROM @")
	// A binary key that names another value only chooses the partition.
	fixture.Send(x.t, producer, record("@_text", "\x00\x00\x00\x07", `{"id": 1234}`), record("@_text", "1235", `{}`), record("@_text", "1234", ""))
	x.expect("1235", "SELECT id FROM @_text")
}
