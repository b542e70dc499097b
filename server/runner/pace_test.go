package runner_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestRecordsOfPlainTopicsGather(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Pace: time.Hour})
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE events (n int) WITH (append_only)")
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "plain"); err != nil {
		t.Fatal(err)
	}
	send := func(topic string) {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(`{"n":1}`)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	isApplied := func() bool { return s.Runner.HasApplied(s.Log.End()) }
	nodetest.Until(t, "a pause of the applier", func() bool {
		send("plain")
		time.Sleep(200 * time.Millisecond)
		return !isApplied()
	})
	send("events")
	nodetest.Expect(t, c, "SELECT count(*) FROM events", "1")
	for range 5 {
		send("events")
		nodetest.Until(t, "the event's tick", isApplied)
	}
}
