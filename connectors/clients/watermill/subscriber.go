package watermill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Subscriber implements message.Subscriber and message.SubscribeInitializer. It is safe for concurrent use.
type Subscriber struct {
	config Config
	open   context.Context
	close  context.CancelFunc

	mu      sync.Mutex // orders Subscribe and Close
	running sync.WaitGroup
}

// NewSubscriber returns a subscriber. Each of its subscriptions has its own connections.
func NewSubscriber(c Config) (*Subscriber, error) {
	if len(c.Brokers) == 0 {
		return nil, errNoBrokers
	}
	c.NackDelay = cmp.Or(c.NackDelay, 100*time.Millisecond)
	if c.Logger == nil {
		c.Logger = watermill.NopLogger{}
	}
	s := &Subscriber{config: c}
	s.open, s.close = context.WithCancel(context.Background())
	return s, nil
}

// SubscribeInitialize creates a topic unless it exists.
func (s *Subscriber) SubscribeInitialize(topic string) error {
	client, err := s.config.connect()
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err = kadm.NewClient(client).CreateTopic(s.open, -1, -1, nil, topic); errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return err
}

// Subscribe delivers the committed messages of a topic, each after the one before was acknowledged. The channel is closed when ctx ends,
// or by Close.
func (s *Subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open.Err() != nil {
		return nil, errors.New("miracledb: the subscriber is closed")
	}
	options := []kgo.Opt{kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted())}
	if group := s.config.ConsumerGroup; group != "" {
		options = append(options, kgo.ConsumerGroup(group), kgo.AutoCommitMarks(), kgo.AutoCommitInterval(time.Second), kgo.BlockRebalanceOnPoll(),
			kgo.HeartbeatInterval(time.Second))
	}
	client, err := s.config.connect(options...)
	if err != nil {
		return nil, err
	}
	out := make(chan *message.Message)
	s.running.Go(func() {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.open, cancel)()
		defer close(out)
		defer client.CloseAllowingRebalance() // leaving the group commits the marked offsets
		s.consume(ctx, client, out)
	})
	return out, nil
}

// rebalancePatience is how long a rebalance waits for one message to be acknowledged. Longer would stall the group's other subscriptions,
// also those of other topics. If the partition then moves, its new owner gets the message too.
const rebalancePatience = 3 * time.Second

func (s *Subscriber) consume(ctx context.Context, client *kgo.Client, out chan<- *message.Message) {
	for ctx.Err() == nil {
		fetches := client.PollRecords(ctx, 1)
		impatience := time.AfterFunc(rebalancePatience, client.AllowRebalance)
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			s.config.Logger.Error("cannot fetch messages", err, nil)
		}
		for _, r := range fetches.Records() {
			for !deliver(ctx, r, out) {
				select {
				case <-ctx.Done():
					return
				case <-time.After(s.config.NackDelay):
				}
			}
			client.MarkCommitRecords(r)
		}
		impatience.Stop()
		client.AllowRebalance()
	}
}

// deliver sends a record as a new message, and reports whether that was acknowledged.
func deliver(ctx context.Context, r *kgo.Record, out chan<- *message.Message) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m := messageOf(r)
	m.SetContext(ctx)
	select {
	case out <- m:
	case <-ctx.Done():
		return false
	}
	select {
	case <-m.Acked():
	case <-m.Nacked():
	case <-ctx.Done():
	}
	select { // an acknowledgment just before the end counts
	case <-m.Acked():
		return true
	default:
		return false
	}
}

// messageOf converts a record. A record that another client has produced gets its place in the log as its UUID.
func messageOf(r *kgo.Record) *message.Message {
	m := message.NewMessage(fmt.Sprintf("%s/%d/%d", r.Topic, r.Partition, r.Offset), r.Value)
	for _, h := range r.Headers {
		if h.Key == uuidHeader {
			m.UUID = string(h.Value)
		} else {
			m.Metadata.Set(h.Key, string(h.Value))
		}
	}
	if r.Key != nil {
		m.Metadata.Set(KeyMetadata, string(r.Key))
	}
	return m
}

// Close ends all subscriptions, and waits until they have left their group.
func (s *Subscriber) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.close()
	s.running.Wait()
	return nil
}
