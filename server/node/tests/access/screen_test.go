package access_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// consumeUntilRefused returns how many of a topic's first n records a user gets.
func consumeUntilRefused(t *testing.T, s *nodetest.Server, user, topic string, n int) (got int) {
	t.Helper()
	c := fixture.NewKafkaClient(t, s.Kafka, kgo.SASL(scram.Auth{User: user, Pass: "secret"}.AsSha256Mechanism()), kgo.ConsumeTopics(topic))
	defer c.Close()
	for got < n {
		fetches := c.PollFetches(t.Context())
		if got += fetches.NumRecords(); fetches.Err() == kerr.TopicAuthorizationFailed {
			break
		}
		fixture.MustSucceed(t, fetches.Err())
	}
	return got
}

func TestAGrantOpensOnlyTheRecordsThatAreRows(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	const columns, plain = "id int, name text CHECK (length(name) < 9), pay text", `{"id": 2, "name": "Ann"}`
	kinds := map[string]string{"table": "(" + columns + ", PRIMARY KEY (id))", "stream": "(" + columns + ") WITH (append_only)"}
	cases := map[string]struct {
		key, value, header string
		isOpen             bool
	}{
		"plain":   {value: plain, isOpen: true},
		"keyed":   {key: "2", value: plain, isOpen: true},
		"dropped": {value: `{"id": 2, "pay": "classified"}`},
		"wider":   {value: `{"id": 2, "password": "classified"}`},
		"deleted": {value: `{"op": "d", "source": {}, "before": {"id": 2, "password": "classified"}, "after": null}`},
		"junk":    {value: "classified"},
		"checked": {value: `{"id": 2, "name": "classified"}`},
		"header":  {value: plain, header: "trace", isOpen: true},
		"key":     {key: "3", value: `{"name": "Ann"}`, isOpen: true},
	}
	nodetest.Exec(t, admin, "CREATE USER reader; CREATE USER auditor; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader")
	producer := fixture.NewKafkaClient(t, s.Kafka, kgo.ProducerLinger(0))
	for kind, definition := range kinds {
		for name := range cases {
			nodetest.Exec(t, admin, strings.ReplaceAll("CREATE TABLE # "+definition, "#", name+kind),
				"INSERT INTO "+name+kind+" VALUES (1, 'Bob', 'seen')", "ALTER TABLE "+name+kind+" DROP pay")
		}
	}
	for kind := range kinds {
		for name, c := range cases {
			r := &kgo.Record{Topic: name + kind, Value: []byte(c.value)}
			if c.key != "" {
				r.Key = []byte(c.key)
			}
			if c.header != "" {
				r.Headers = []kgo.RecordHeader{{Key: "token", Value: []byte(c.header)}}
			}
			fixture.Send(t, producer, r)
		}
	}
	allowRead(t, s, "auditor", "junktable")
	nodetest.Exec(t, admin, "GRANT SELECT ON junktable TO auditor", "ALTER USER reader PASSWORD 'secret'; ALTER USER auditor PASSWORD 'secret'")
	for kind := range kinds {
		for name, c := range cases {
			wantStatus, wantRecords := http.StatusForbidden, 1
			if c.isOpen {
				wantStatus, wantRecords = http.StatusOK, 2
			}
			for _, route := range []string{"records", "proposal"} {
				status, answer := fixture.Request(t, s, "reader", "GET", fmt.Sprintf("/v1/topics/%s/%s", name+kind, route), "")
				if status != wantStatus || strings.Contains(answer, "classified") {
					t.Errorf("%s of %s: %d %s", route, name+kind, status, answer)
				}
			}
			if got := consumeUntilRefused(t, s, "reader", name+kind, 2); got != wantRecords {
				t.Errorf("a consumer gets %d records of %s, want %d", got, name+kind, wantRecords)
			}
		}
	}
	if got := consumeUntilRefused(t, s, "auditor", "junktable", 2); got != 2 {
		t.Errorf("a consumer with an ACL gets %d records", got)
	}
	fixture.WantOutcomes(t, fixture.ConnectAs(t, s, "reader"), "TABLE junktable__rejected", "42501", "TABLE junkstream__rejected", "42501")
	fixture.WantOutcomes(t, fixture.ConnectAs(t, s, "auditor"), "SELECT _value FROM junktable__rejected", "classified")
}

func TestAGrantOpensNoFieldThatItsColumnLacks(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER reader; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader")
	producer := fixture.NewKafkaClient(t, s.Kafka, kgo.ProducerLinger(0))
	const columns, wider = "id int, name text, size int GENERATED ALWAYS AS (length(name)) STORED", `{"id": 1, "pay": 77}`
	const table, stream = "(" + columns + ", PRIMARY KEY (id))", "(" + columns + ") WITH (append_only)"
	const coarse = "(id int PRIMARY KEY, place numeric(4,1))"
	cases := map[string]struct {
		definition, before, change, after string
		isOpen                            bool
	}{
		"folded":    {definition: table, before: `{"id": 1, "name": "Ann", "NAME": "classified"}`},
		"repeated":  {definition: stream, before: `{"id": 1, "name": "classified", "name": "Ann"}`},
		"both":      {definition: stream, before: `{"id": 1, "name": "Ann", "NAME": "Ann"}`, isOpen: true},
		"generated": {definition: stream, before: `{"id": 1, "name": "Ann", "size": 77}`},
		"agreeing":  {definition: table, before: `{"id": 1, "name": "Ann", "size": 3}`, isOpen: true},
		"plain":     {definition: table, before: `{"id": 1, "name": "Ann", "size": 77}`, change: "ALTER size DROP EXPRESSION"},
		"old":       {definition: stream, before: `{"op": "u", "before": {"id": 1, "name": "classified"}, "after": {"id": 1}}`},
		"gone":      {definition: table, before: `{"op": "d", "before": {"id": 1, "name": "classified"}, "after": null}`},
		"flat":      {definition: table, before: `{"id": 1, "name": "classified", "__deleted": "true"}`},
		"key":       {definition: table, before: `{"op": "d", "before": {"id": 1, "name": null}, "after": null}`, isOpen: true},
		"added":     {definition: table, before: wider, change: "ADD pay int"},
		"rewritten": {definition: table, before: wider, change: "ADD pay int, ALTER id TYPE bigint USING id + 0"},
		"unfilled":  {definition: stream, before: wider, change: "ADD pay int OPTIONS (backfill 'false')"},
		"filled":    {definition: stream, before: wider, change: "ADD pay int", isOpen: true},
		"rounded":   {definition: coarse, before: `{"id": 1, "place": 52.5163}`},
		"exact":     {definition: coarse, before: `{"id": 1, "place": 52.50}`, isOpen: true},
		"later":     {definition: table, before: `{"id": 2}`, change: "ADD pay int", after: wider, isOpen: true},
	}
	for name, c := range cases {
		nodetest.Exec(t, admin, "CREATE TABLE t"+name+" "+c.definition)
		fixture.Send(t, producer, &kgo.Record{Topic: "t" + name, Value: []byte(c.before)})
		if c.change != "" {
			nodetest.Exec(t, admin, "ALTER TABLE t"+name+" "+c.change)
		}
		if c.after != "" {
			fixture.Send(t, producer, &kgo.Record{Topic: "t" + name, Value: []byte(c.after)})
		}
	}
	nodetest.Exec(t, admin, "ALTER USER reader PASSWORD 'secret'")
	for name, c := range cases {
		if status, answer := fixture.Request(t, s, "reader", "GET", "/v1/topics/t"+name+"/records", ""); (status == http.StatusOK) != c.isOpen {
			t.Errorf("%s: %d %s", name, status, answer)
		}
	}
}
