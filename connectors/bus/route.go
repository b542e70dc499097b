package bus

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
)

// maxBackoff is where the doubling of pauses ends, so that a sink that has come back gets its messages soon.
const maxBackoff = 5 * time.Minute

// Message is what a sink gets. A message that is sent again has the same ID.
type Message struct {
	ID      string
	Payload []byte
}

// Sink makes one attempt to hand a message to something outside the server.
type Sink func(ctx context.Context, m Message) error

// Route is a sink with its retry policy.
type Route struct {
	Sink Sink
	// Attempts is how often a message is tried, at least 1. Backoff is the first pause; each further one is about twice as long.
	Attempts int
	Backoff  time.Duration
}

// Deliver returns nil once the sink has the message, or dead has stored it with the reason of the last failure. A message whose ctx ends does not become a
// dead letter.
func (r *Route) Deliver(ctx context.Context, m Message, dead func(reason string) error) error {
	poison, err := middleware.PoisonQueueWithFilter(deadLetters(dead), "dead letters", func(error) bool { return ctx.Err() == nil })
	if err != nil {
		return err
	}
	retry := middleware.Retry{MaxRetries: r.Attempts - 1, InitialInterval: r.Backoff, MaxInterval: max(maxBackoff, r.Backoff), Multiplier: 2, RandomizationFactor: 0.2}
	send := func(*message.Message) ([]*message.Message, error) { return nil, r.Sink(ctx, m) }
	_, err = poison(retry.Middleware(middleware.Recoverer(send)))(message.NewMessageWithContext(ctx, m.ID, m.Payload))
	return err
}

// deadLetters is the publisher behind Watermill's poison queue.
type deadLetters func(reason string) error

func (d deadLetters) Publish(_ string, poisoned ...*message.Message) error {
	return d(poisoned[0].Metadata.Get(middleware.ReasonForPoisonedKey))
}

func (deadLetters) Close() error { return nil }
