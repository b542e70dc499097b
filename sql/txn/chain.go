package txn

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
)

// Chain commits transactions one after another without waiting for the disk between them. A transaction takes effect only if all earlier
// ones in the chain do. A Chain must not be used after an error.
type Chain struct{ last *log.Ticket }

// Commit submits tx to the log, normally without waiting until it is durable. The returned function waits for the outcome and returns the
// error that Tx.Commit would. Any goroutine may call that function, once.
func (c *Chain) Commit(ctx context.Context, tx *Tx, now time.Time) (wait func() error, err error) {
	if c.last != nil {
		tx.addDependency(c.last)
	}
	// Some commits cannot be pipelined, and go through the blocking Tx.Commit. An external Kafka cluster may fail one append and accept the
	// next one, which is already in flight. A change of the catalog must be visible to the next transaction. Only Tx.Commit handles a
	// transaction that has spilled to disk, one that keeps its locks until it is applied, and one with an unfinished TRUNCATE.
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
