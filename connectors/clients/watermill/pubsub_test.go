package watermill

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/tests"
)

// TestPubSub is Watermill's own suite. TestWatermill in the directory above starts a server and runs it.
func TestPubSub(t *testing.T) {
	broker := os.Getenv("MIRACLEDB_TEST_BROKER")
	if broker == "" {
		t.Skip("MIRACLEDB_TEST_BROKER names no server")
	}
	inGroup := func(t *testing.T, group string) (message.Publisher, message.Subscriber) {
		c := Config{Brokers: []string{broker}, ConsumerGroup: group, NackDelay: time.Millisecond}
		p, err1 := NewPublisher(c)
		s, err2 := NewSubscriber(c)
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		return p, s
	}
	features := tests.Features{ConsumerGroups: true, GuaranteedOrder: true, Persistent: true, NewSubscriberReceivesOldMessages: true,
		RestartServiceCommand: strings.Fields(os.Getenv("MIRACLEDB_TEST_RESTART"))}
	tests.TestPubSub(t, features, func(t *testing.T) (message.Publisher, message.Subscriber) {
		if strings.Contains(t.Name(), "NewSubscriberReceivesOldMessages") { // a group would remember what was acknowledged
			return inGroup(t, "")
		}
		return inGroup(t, t.Name())
	}, inGroup)
}
