package runner_test

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/views"
)

func TestProducedRecordsGatherUntilSomebodyWaits(t *testing.T) {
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
	sent := 1
	nodetest.Until(t, "a pause after an event", func() bool {
		send("events")
		sent++
		time.Sleep(200 * time.Millisecond)
		return !isApplied()
	})
	nodetest.Expect(t, c, "SELECT count(*) FROM events", strconv.Itoa(sent))

	// A subscriber waits for each next version, and so gets every event at once, however long ago it began to wait.
	var seen atomic.Uint64
	go func() {
		for next := s.Log.End(); ; next.Sequence++ {
			held, err := s.Versions.AcquireFor(t.Context(), views.Need{At: next})
			if err != nil {
				return
			}
			next = held.Value.Position()
			seen.Store(next.Sequence)
			_ = held.Release()
		}
	}()
	for i := range 8 {
		time.Sleep(time.Duration(i%3) * 30 * time.Millisecond)
		send("events")
		end := s.Log.End()
		nodetest.Until(t, "the event's version", func() bool { return seen.Load() >= end.Sequence })
	}
}
