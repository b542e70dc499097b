package log

import "context"

// BulkProducer is the bit that is set in the producer id of a Bulk, and in no id that a client gets. Its records are shown to no consumer
// before their commit, whatever the isolation level, because SQL has no dirty reads.
const BulkProducer = 1 << 62

// IsBulkProducer reports whether the transactions of a producer id are Bulks.
func IsBulkProducer(id int64) bool { return id >= BulkProducer }

// Bulk is an append that is too large for memory. Its records are written piece by piece as a Kafka transaction, interleaved with other
// appends. They take effect with Commit, whose entry names them in Entry.Commits. Only one goroutine may call the methods.
type Bulk interface {
	// Piece is about how many bytes of records a Write should have.
	Piece() int
	// Write appends one record batch for each partition named. It blocks while the disk lags behind. Errors: those of Log.Submit.
	Write(ctx context.Context, batches []PartitionBatch) error
	// Flush waits until all that was written is durable. It comes before Commit.
	Flush(ctx context.Context) error
	// Commit orders the end of the Bulk as Submit orders an append. a.Batches become part of that last append, and must belong to
	// CatalogTopic. The ticket is done when the whole Bulk is durable.
	Commit(a Append) (*Ticket, error)
	// Abort discards what was written. After Commit it does nothing.
	Abort(ctx context.Context) error
}
