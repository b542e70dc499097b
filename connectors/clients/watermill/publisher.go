package watermill

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// KeyMetadata is the metadata that holds a record's key, which chooses its partition.
	KeyMetadata = "miracledb_key"
	// uuidHeader is the header that Watermill's Kafka Pub/Sub uses, so the two can read each other's messages.
	uuidHeader = "_watermill_message_uuid"
	// requestTimeout outlasts a failover.
	requestTimeout = 30 * time.Second
)

// Config says how a Publisher or a Subscriber connects.
type Config struct {
	// Brokers are the Kafka listeners of one or more members, as HOST:PORT.
	Brokers []string
	// ConsumerGroup shares a topic's partitions among subscribers, and remembers what they have acknowledged. Without a group, each
	// subscription reads the whole topic from its beginning.
	ConsumerGroup string
	// NackDelay is the pause before a rejected message is delivered again. The default is 100 ms.
	NackDelay time.Duration
	// Options are further options of the Kafka client, such as TLS and SASL.
	Options []kgo.Opt
	// Logger gets the errors after which a subscription tries again. It may be nil.
	Logger watermill.LoggerAdapter
}

var errNoBrokers = errors.New("miracledb: Config.Brokers is empty")

func (c Config) connect(options ...kgo.Opt) (*kgo.Client, error) {
	if len(c.Brokers) == 0 {
		return nil, errNoBrokers
	}
	options = append(options, kgo.SeedBrokers(c.Brokers...), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(250*time.Millisecond))
	return kgo.NewClient(append(options, c.Options...)...)
}

// Publisher implements message.Publisher. It is safe for concurrent use.
type Publisher struct{ client *kgo.Client }

// NewPublisher returns a publisher, which connects at its first use.
func NewPublisher(c Config) (*Publisher, error) {
	client, err := c.connect(kgo.ProducerLinger(0), kgo.RecordDeliveryTimeout(requestTimeout))
	if err != nil {
		return nil, err
	}
	return &Publisher{client}, nil
}

// Publish returns when the messages are durable. After an error, some of them may have been published.
func (p *Publisher) Publish(topic string, messages ...*message.Message) error {
	records := make([]*kgo.Record, len(messages))
	for i, m := range messages {
		r := &kgo.Record{Topic: topic, Value: m.Payload, Headers: []kgo.RecordHeader{{Key: uuidHeader, Value: []byte(m.UUID)}}}
		for name, value := range m.Metadata {
			if name == KeyMetadata {
				r.Key = []byte(value)
			} else {
				r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
			}
		}
		records[i] = r
	}
	return p.client.ProduceSync(context.Background(), records...).FirstErr()
}

// Close closes the connections.
func (p *Publisher) Close() error {
	p.client.Close()
	return nil
}
