package log

import "context"

// BulkLog is a Log that takes appends of any size.
type BulkLog interface {
	Log
	// BeginBulk begins one. It ends with Commit or Abort, or with the program.
	BeginBulk(ctx context.Context) (Bulk, error)
}

// Bulk is an append that is too large for memory. Its records are written piece by piece as those of a Kafka transaction, beside what
// others append, and take effect with Commit: its entry names them in Entry.Commits. Methods are called by one goroutine.
type Bulk interface {
	// Piece is about how many bytes of records a Write should have.
	Piece() int
	// Write appends one record batch for each partition named. It waits while the disk cannot follow. Errors: those of Log.Submit.
	Write(ctx context.Context, batches []PartitionBatch) error
	// Flush waits until all that was written is durable. It comes before Commit.
	Flush(ctx context.Context) error
	// Commit orders the end as Submit orders an append: with a's own batches beside it, which may be of the catalog's topic only. The
	// ticket is done when all is durable.
	Commit(a Append) (*Ticket, error)
	// Abort discards what was written. After Commit it does nothing.
	Abort(ctx context.Context) error
}
