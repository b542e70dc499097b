package ingest

import (
	"context"
	"errors"
	"math"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// A table applies a producer's transaction at its commit, but consumers read by offset. If another record of the same key has taken effect
// between the transaction's record and its marker, the transaction is "overtaken": the topic ends with a value that the table has replaced.
//
// No other row may be reported. A Kafka cluster's compaction keeps only the report, which changes no row in a replay, and a new data directory
// is refused only for the topics in which the log has found an overtaken transaction too.

// trackedKeyBytes bounds the keys of a transaction that one pass over its offsets keeps in memory, each with keyOverhead.
const trackedKeyBytes, keyOverhead = 16 << 20, 64

// EachOvertaken visits the rows for which a committed transaction is overtaken. They have only their key columns.
func (c *Codec) EachOvertaken(ctx context.Context, l log.Log, t log.TxnRange, at log.Position, visit func(row.Row) error) error {
	if !c.readsRecordKeys() {
		return nil
	}
	for t.First < t.Marker {
		keys, next, err := c.findOvertaken(ctx, l, t)
		if errors.Is(err, log.ErrUnknownPartition) { // The topic was dropped meanwhile.
			return nil
		} else if err != nil {
			return err
		}
		c.begin(Place{Position: at})
		for key, last := range keys {
			if !last.isOvertaken {
				continue
			}
			if r := make(row.Row, len(c.schema.Columns)); c.readKey(r, []byte(key)) {
				if err := visit(r); err != nil {
					return err
				}
			}
		}
		t.First = next
	}
	return c.takeRegistryErr()
}

// lastWrite is a transaction's last record of a key.
type lastWrite struct {
	offset      int64
	isOvertaken bool
}

// findOvertaken returns the keys that a transaction has written below the offset next.
func (c *Codec) findOvertaken(ctx context.Context, l log.Log, t log.TxnRange) (keys map[string]*lastWrite, next int64, _ error) {
	keys, next = map[string]*lastWrite{}, math.MaxInt64
	// undecided has, for each other open transaction, the offsets at which it has written those keys.
	undecided := map[int64]map[*lastWrite]int64{}
	size := 0
	reader := record.NewReader(l, t.Partition, t.First, t.Marker).GivenUp()
	for reader.Next(ctx) {
		b := reader.Batch()
		if b.Control() {
			_, isCommit, _ := record.Marker(b, t.Partition)
			for last, offset := range undecided[b.ProducerID] {
				last.isOvertaken = last.isOvertaken || isCommit && last.offset < offset
			}
			delete(undecided, b.ProducerID)
			continue
		}
		isOwn := b.ProducerID == t.Producer && b.Transactional()
		if isOwn && size > trackedKeyBytes {
			next = min(next, b.BaseOffset)
		} else if !isOwn && b.Transactional() && undecided[b.ProducerID] == nil {
			undecided[b.ProducerID] = map[*lastWrite]int64{}
		}
		if err := c.it.EachInPlace(b.Bytes, func(_ int32, r *record.Record) error {
			switch last := keys[string(r.Key)]; {
			case r.Key == nil, last == nil && (!isOwn || r.Offset >= next):
			case last == nil:
				keys[string(r.Key)] = &lastWrite{offset: r.Offset}
				size += len(r.Key) + keyOverhead
			case isOwn:
				*last = lastWrite{offset: r.Offset}
			case b.Transactional():
				undecided[b.ProducerID][last] = r.Offset
			default:
				last.isOvertaken = true
			}
			return nil
		}); err != nil {
			return nil, 0, err
		}
	}
	return keys, next, reader.Err()
}
