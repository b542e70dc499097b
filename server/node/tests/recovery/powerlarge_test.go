package recovery_test

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// largeRecord is a size from which a test server's log writes a batch only to its segment.
const largeRecord = 100_000

// leastLarge records fill more than a segment.
const leastLarge = 15

// produceLarge fills a new topic  with large records, and drops the topic of the last round. It calls flowing after leastLarge records.
func (c *cuts) produceLarge(ctx context.Context, round int, flowing func()) {
	defer flowing()
	k, err := kgo.NewClient(kgo.SeedBrokers(c.server.Kafka), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableIdempotentWrite())
	if err != nil {
		c.Error(err)
		return
	}
	context.AfterFunc(ctx, k.Close)
	if round > 0 {
		_, _ = kadm.NewClient(k).DeleteTopic(ctx, c.largeTopic) // only to save space
	}
	c.large, c.largeTopic = map[int64]byte{}, fmt.Sprint("large", round)
	_, err = kadm.NewClient(k).CreateTopic(ctx, 1, 1, nil, c.largeTopic)
	for filling := byte(1); err == nil && filling > 0; filling++ {
		r := &kgo.Record{Topic: c.largeTopic, Value: bytes.Repeat([]byte{filling}, largeRecord)}
		if err = k.ProduceSync(ctx, r).FirstErr(); err == nil {
			c.large[r.Offset] = filling
		}
		if filling == leastLarge {
			flowing()
		}
		time.Sleep(10 * time.Millisecond)
	}
	if len(c.large) < leastLarge {
		c.Errorf("%d large records were acknowledged: %v", len(c.large), err)
	}
}

func (c *cuts) checkLarge(ctx context.Context, when string) {
	k, err := kgo.NewClient(kgo.SeedBrokers(c.server.Kafka), kgo.ConsumeTopics(c.largeTopic))
	if err != nil {
		c.Fatal(err)
	}
	defer k.Close()
	c.Logf("%s: %d large records were acknowledged", when, len(c.large))
	for len(c.large) > 0 && ctx.Err() == nil {
		for _, r := range k.PollFetches(ctx).Records() {
			if bytes.Count(r.Value, []byte{c.large[r.Offset]}) == largeRecord {
				delete(c.large, r.Offset)
			}
		}
	}
	if len(c.large) > 0 {
		c.Errorf("%s: these large records are lost: %v", when, c.large)
	}
}
