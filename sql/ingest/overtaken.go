package ingest

import (
	"context"
	"errors"
	"math"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// A table applies a producer's transaction at its commit, but consumers read by offset. If another record of the same key lies between the
// transaction's record and its marker, the transaction is "overtaken": the topic ends with a value that the table has replaced.

// trackedKeyBytes bounds the keys of a transaction that one pass over its offsets keeps in memory, each with keyOverhead.
const trackedKeyBytes, keyOverhead = 16 << 20, 64

// EachOvertaken visits the rows for which a committed transaction is overtaken. They have only their key columns. The later record may be
// of an aborted or open transaction.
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
		for key, isOvertaken := range keys {
			if r := make(row.Row, len(c.schema.Columns)); isOvertaken && c.readKey(r, []byte(key)) {
				if err := visit(r); err != nil {
					return err
				}
			}
		}
		t.First = next
	}
	return c.takeRegistryErr()
}

// findOvertaken says for the keys that a transaction has written below the offset next whether their last record is another's.
func (c *Codec) findOvertaken(ctx context.Context, l log.Log, t log.TxnRange) (keys map[string]bool, next int64, _ error) {
	keys, next = map[string]bool{}, math.MaxInt64
	size := 0
	reader := record.NewReader(l, t.Partition, t.First, t.Marker).GivenUp()
	for reader.Next(ctx) {
		b := reader.Batch()
		isOwn := b.ProducerID == t.Producer && b.Transactional()
		if isOwn && size > trackedKeyBytes {
			next = min(next, b.BaseOffset)
		}
		if err := c.it.EachInPlace(b.Bytes, func(_ int32, r *record.Record) error {
			if _, isTracked := keys[string(r.Key)]; isTracked && r.Key != nil {
				keys[string(r.Key)] = !isOwn
			} else if isOwn && r.Key != nil && r.Offset < next {
				keys[string(r.Key)] = false
				size += len(r.Key) + keyOverhead
			}
			return nil
		}); err != nil {
			return nil, 0, err
		}
	}
	return keys, next, reader.Err()
}
