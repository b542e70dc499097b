package record

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/miracledb/miracledb/log"
)

// A marker is the control batch that ends a Kafka transaction in a partition. For readers in log order, the transaction's records take effect
// with its commit marker. This log's markers also hold the transaction's first offset, so those readers can read the records back then
// (Effects), and need no memory of open transactions.

// firstHeader is the header of a marker's record that holds the first offset of the transaction in its partition. Kafka's
// clients do not look at it.
const firstHeader = "first"

// BuildMarker makes the control batch that ends a transaction in a partition where its first record is at offset first.
func BuildMarker(p log.TxnProducer, commit bool, first, timestamp int64) ([]byte, error) {
	var b Builder
	kind := byte(0)
	if commit {
		kind = 1
	}
	var at [8]byte
	binary.BigEndian.PutUint64(at[:], uint64(first))
	// Key: version, type; value: version, coordinator epoch (EndTransactionMarker).
	b.Add(timestamp, []byte{0, 0, 0, kind}, []byte{0, 0, 0, 0, 0, 0}, Header{Key: []byte(firstHeader), Value: at[:]})
	b.Producer(p.ID, p.Epoch, -1)
	b.attributes = transactionalBit | controlBit
	return b.Build()
}

// Marker reads a control batch, and returns the transaction's offsets and whether it committed. ok is false for a marker that compaction has
// emptied, or that this log did not write.
func Marker(b Batch, partition log.Partition) (r log.TxnRange, commit, ok bool) {
	var it Iterator
	if !b.Control() || it.Reset(b) != nil || !it.Next() {
		return r, false, false
	}
	rec := it.Record()
	if len(rec.Key) < 4 || len(rec.Headers) != 1 || string(rec.Headers[0].Key) != firstHeader || len(rec.Headers[0].Value) != 8 {
		return r, false, false
	}
	r = log.TxnRange{Partition: partition, Producer: b.ProducerID, First: int64(binary.BigEndian.Uint64(rec.Headers[0].Value)), Marker: b.BaseOffset}
	return r, rec.Key[3] == 1, true
}

// Commits reports whether a control batch, of any Kafka broker, commits its transaction. Its key is a version and a type, two bytes
// each, and type 1 is commit.
func Commits(b Batch) bool {
	var it Iterator
	return it.Reset(b) == nil && it.Next() && len(it.Record().Key) >= 4 && it.Record().Key[3] == 1
}

// TxnReader reads the batches of a committed transaction in one partition, in order. It includes batches below the partition's start offset
// as long as they are stored. The first batch lacks the records that were deleted before the transaction ended.
type TxnReader struct {
	batches  *Reader
	producer int64
}

// NewTxnReader returns a reader at the first batch of a transaction.
func NewTxnReader(l log.Log, t log.TxnRange) *TxnReader {
	return &TxnReader{NewReader(l, t.Partition, t.First, t.Marker).GivenUp(), t.Producer}
}

// Next returns the next batch. ok is false after the last.
func (r *TxnReader) Next(ctx context.Context) (_ log.PartitionBatch, ok bool, _ error) {
	for r.batches.Next(ctx) {
		if b := r.batches.Batch(); b.ProducerID == r.producer && b.Transactional() && !b.Control() {
			cut, err := r.batches.Cut()
			return cut, err == nil, err
		}
	}
	if errors.Is(r.batches.Err(), log.ErrUnknownPartition) {
		return log.PartitionBatch{}, false, nil // dropped meanwhile
	}
	return log.PartitionBatch{}, false, r.batches.Err()
}

// Committed visits all batches that a TxnReader reads.
func Committed(ctx context.Context, l log.Log, t log.TxnRange, visit func(log.PartitionBatch) error) error {
	return NewTxnReader(l, t).each(ctx, visit)
}

func (r *TxnReader) each(ctx context.Context, visit func(log.PartitionBatch) error) error {
	for {
		b, ok, err := r.Next(ctx)
		if !ok {
			return err
		}
		if err := visit(b); err != nil {
			return err
		}
	}
}

// Effects visits the batches of wanted topics that take effect with an append: its own, except those of an open Kafka transaction, and those
// of the transactions that it commits, which are read back from the log.
func Effects(ctx context.Context, l log.Log, e *log.Entry, wanted func(log.TopicID) bool, visit func(log.PartitionBatch) error) error {
	return EffectsNotingGaps(ctx, l, e, wanted, visit, func(log.TopicID) {})
}

// EffectsNotingGaps is Effects, and calls skipped with a topic from which records of a transaction were removed before it could read them.
func EffectsNotingGaps(ctx context.Context, l log.Log, e *log.Entry, wanted func(log.TopicID) bool, visit func(log.PartitionBatch) error, skipped func(log.TopicID)) error {
	for _, b := range e.Effective() {
		if !wanted(b.Partition.Topic) {
			continue
		}
		if err := visit(b); err != nil {
			return err
		}
	}
	for _, r := range e.Commits {
		if !wanted(r.Partition.Topic) {
			continue
		}
		txn := NewTxnReader(l, r)
		if err := txn.each(ctx, visit); err != nil {
			return err
		}
		if txn.batches.hasSkipped {
			skipped(r.Partition.Topic)
		}
	}
	return nil
}

// MarkTransactional makes the next batch one of the producer's transaction.
func (b *Builder) MarkTransactional() { b.attributes = transactionalBit }
