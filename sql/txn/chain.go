package txn

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
)

// Chain commits transactions one after another without waiting for the disk between them. None takes effect unless all before it do.
// After an error the chain is not used again.
type Chain struct{ last *log.Ticket }

// Commit submits tx to the log. wait, which any goroutine may call once, returns as Tx.Commit does.
func (c *Chain) Commit(ctx context.Context, tx *Tx, now time.Time) (wait func() error, err error) {
	if c.last != nil {
		tx.addDependency(c.last)
	}
	// These commits do wait for the disk. A Kafka cluster may fail one append and accept the next that is already in flight, and the next
	// transaction must see new definitions.
	isOverKafka := tx.seq.o.Log.Shared() != nil
	changesDefinitions := len(tx.catalogRecords) > 0
	if isOverKafka || changesDefinitions || tx.Large() || tx.keepsLocks() || tx.Truncates() {
		_, err := tx.Commit(ctx, now)
		return func() error { return nil }, err
	}
	if err := tx.awaitBackgroundJobs(ctx); err != nil {
		tx.Rollback()
		return nil, err
	}
	a, decoded, err := tx.encode(now)
	if err != nil {
		tx.Rollback()
		return nil, err
	}
	t, err := tx.submit(ctx, a, decoded)
	if err != nil {
		return nil, err
	}
	c.last = t
	return func() error {
		_, err := tx.awaitCommit(ctx, t)
		return err
	}, nil
}
