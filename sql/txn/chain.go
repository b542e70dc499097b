package txn

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
)

// Chain commits transactions one after another without waiting for the disk between them. None takes effect unless all before it do.
// After an error the chain is not used again.
type Chain struct {
	// Topic has one partition, which each transaction of the chain writes to. A full disk may refuse an append and take the next; the offset
	// that the next one expects in this topic is then wrong.
	Topic log.TopicID

	last *log.Ticket
	next int64
}

// Commit orders tx in the log. wait, which any goroutine may call once, returns as Tx.Commit does.
func (c *Chain) Commit(ctx context.Context, tx *Tx, now time.Time) (wait func() error, err error) {
	if _, embedded := tx.seq.large(); !embedded || tx.disk != nil || len(tx.records) > 0 {
		return func() error { return nil }, c.commitAlone(ctx, tx, now)
	}
	a, decoded, err := tx.encode(now)
	if err != nil {
		tx.Rollback()
		return nil, err
	}
	if c.last != nil {
		a.Expect = []log.Expect{{Partition: log.Partition{Topic: c.Topic}, NextOffset: c.next}}
	}
	batch, records := 0, int64(0)
	for a.Batches[batch].Partition.Topic != c.Topic {
		batch++
	}
	for i := range decoded.Changes {
		if decoded.Changes[i].Relation.Topic == c.Topic {
			records++
		}
	}
	t, err := tx.submit(ctx, a, decoded)
	if err != nil {
		return nil, err
	}
	c.last, c.next = t, t.Offsets[batch]+records
	return func() error {
		_, err := tx.settled(ctx, t)
		return err
	}, nil
}

// commitAlone waits before and after the commit. A large transaction and a log on a Kafka cluster have no offsets to expect, and the next
// transaction must see new definitions.
func (c *Chain) commitAlone(ctx context.Context, tx *Tx, now time.Time) error {
	if c.last != nil {
		if err := c.last.Wait(ctx); err != nil {
			tx.Rollback()
			return err
		}
	}
	c.last = nil
	_, err := tx.Commit(ctx, now)
	return err
}
