package modes_test

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/jackc/pgx/v5"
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

func keysWithTwoReadings(x *trial) {
	x.write("CREATE TABLE @ (id text PRIMARY KEY)", `INSERT INTO @ VALUES ('ann'), ('"ann"'), ('bo')`)
	producer := fixture.NewKafkaClient(x.t, x.brokers[0], kgo.UnknownTopicRetries(-1))
	fixture.Send(x.t, producer, &kgo.Record{Topic: x.name, Key: []byte(`"bo"`)})
	x.expect("2", "SELECT count(*) FROM @")
	for range 2 {
		fixture.Send(x.t, producer, &kgo.Record{Topic: x.name, Key: []byte(`"ann"`)})
	}
	x.expect("2|2", "SELECT count(*), (SELECT count(*) FROM @__rejected) FROM @")
	x.produce("cy", `{}`)
	fixture.Send(x.t, producer, &kgo.Record{Topic: x.name, Key: []byte(`"ann"`)})
	x.expect("ann\ncy", "SELECT id FROM @ ORDER BY id")
}

// The first statement reads no relation, and still takes the snapshot.
func snapshotsOfTransactions(x *trial) {
	x.write("CREATE TABLE @ (id int PRIMARY KEY, n int)")
	producer := fixture.NewKafkaClient(x.t, x.brokers[0], kgo.UnknownTopicRetries(-1), kgo.ProducerLinger(0))
	for _, p := range []*nodetest.Process{x.writer, x.reader} {
		reader := p.Connect(x.t)
		for n := range 20 {
			nodetest.Exec(x.t, reader, "BEGIN ISOLATION LEVEL REPEATABLE READ")
			fixture.Send(x.t, producer, &kgo.Record{Topic: x.name, Key: []byte("1"), Value: fmt.Appendf(nil, `{"n": %d}`, n)})
			nodetest.Exec(x.t, reader, "SELECT set_config('app.user', 'ann', true)")
			nodetest.Expect(x.t, reader, x.expand("SELECT n FROM @"), strconv.Itoa(n))
			nodetest.Exec(x.t, reader, "COMMIT")
		}
	}
}

func loginsAfterChangesOfRoles(x *trial) {
	writer := x.writer.Connect(x.t)
	nodetest.Exec(x.t, writer, "CREATE ROLE visitor")
	for n := range 80 {
		option, overSQL := []string{"LOGIN", "NOLOGIN"}[n%2], n%4 < 2
		nodetest.Exec(x.t, writer, "ALTER ROLE visitor "+option)
		isAdmitted := false
		if !overSQL {
			status, _ := fixture.Ask("visitor:@"+x.reader.HTTP, "GET", "/v1/me", "")
			isAdmitted = status == http.StatusOK
		} else if c, err := pgx.Connect(x.t.Context(), "postgres://visitor@"+x.reader.PG+"/miracledb?sslmode=disable"); err == nil {
			isAdmitted = c.Close(x.t.Context()) == nil
		}
		if isAdmitted != (option == "LOGIN") {
			x.t.Fatalf("after %s, the login over SQL (%v) is admitted: %v", option, overSQL, isAdmitted)
		}
	}
}
