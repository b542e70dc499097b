package publish_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A view counts its retention from when it has added a row, but the topic counts from the row's event time, which may be much earlier.
func TestTopicKeepsWhatItsViewKeeps(t *testing.T) {
	days := func(n time.Duration) string { return strconv.FormatInt((n * 24 * time.Hour).Milliseconds(), 10) }
	for _, test := range []struct{ stream, view, want string }{
		{"", "30 days", "-1"},
		{", retention = '60 days'", "30 days", days(90)},
		{", retention = '6 days'", "2 days", days(8)},
		{", retention = '1 day'", "1 day", ""},
	} {
		s := nodetest.Start(t)
		nodetest.Exec(t, s.Connect(t), "CREATE TABLE e (ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '5 s'"+test.stream+")",
			"CREATE MATERIALIZED VIEW v WITH (retention = '"+test.view+"') AS TABLE e", "CREATE PUBLICATION p FOR TABLE v WITH (topic = 'out')")
		if topic, _ := s.Log.Topic("out"); topic.Config["retention.ms"] != test.want {
			t.Errorf("%+v: retention.ms is %q", test, topic.Config["retention.ms"])
		}
	}
}

func TestAPublicationThatIsBehindHoldsOnlyItsOwnTopics(t *testing.T) {
	e := newEndpoint(t)
	config := node.Config{Data: t.TempDir(), WebhookHosts: []string{e.Listener.Addr().String()}, Log: broker.Options{SegmentSize: 300, CleanInterval: 10 * time.Millisecond},
		Spill: node.Spill{CheckpointInterval: 20 * time.Millisecond}}
	s := nodetest.StartWith(t, config)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE paused (n int) WITH (append_only)", "CREATE TABLE other (n int) WITH (append_only)",
		e.publication("topic = 'queue'"), "CREATE PUBLICATION q FOR TABLE paused WITH (topic = 'out', enabled = false)")
	for _, name := range []string{"paused", "other", "queue"} {
		topic, _ := s.Log.Topic(name)
		if err := s.Database().AlterTopic(t.Context(), topic, func(t *log.Topic) error { t.Config = map[string]string{"retention.bytes": "1"}; return nil }); err != nil {
			t.Fatal(err)
		}
	}
	s.ExemptFromReplay("paused", "other")
	bounds := func(name string) log.Bounds {
		topic, _ := s.Log.Topic(name)
		b, err := s.Log.Bounds(log.Partition{Topic: topic.ID})
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	awaitExpiry := func(name string, offset int64) {
		t.Helper()
		nodetest.Until(t, "records of "+name+" to expire", func() bool {
			nodetest.Exec(t, c, "INSERT INTO other VALUES (0)")
			return bounds(name).Start > offset
		})
	}
	for n := range 10 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t VALUES (%d); INSERT INTO paused VALUES (%[1]d)", n))
		nodetest.Until(t, "the change to be queued", func() bool { return bounds("queue").End > int64(n) })
	}
	for range 2 {
		awaitExpiry("other", bounds("other").End)
		if paused, queue := bounds("paused"), bounds("queue"); paused.Start+queue.Start > 0 {
			t.Fatalf("unsent records have expired: %+v, %+v", paused, queue)
		}
		s.Stop(t)
		s = nodetest.StartWith(t, config)
		s.ExemptFromReplay("paused", "other")
		c = s.Connect(t)
	}
	nodetest.Expect(t, c, "SELECT name, relation FROM miracledb_history_holds WHERE holder = 'publications' AND keeps = 'log' ORDER BY 1", "p|queue\nq|paused")
	nodetest.Exec(t, c, "DROP PUBLICATION p", "ALTER PUBLICATION q SET (enabled)")
	awaitExpiry("queue", 0)
	awaitExpiry("paused", 0)
	nodetest.Expect(t, c, "SELECT count(*) FROM out", "10")
}
