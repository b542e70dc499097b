package kafka

import (
	"context"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// readCommittedRecords reads a partition for read_committed: up to the last stable offset, at which the first open transaction begins. It also lists
// the aborted transactions among those records in p.aborted, so that the client can skip them.
func (f *fetchCall) readCommittedRecords(ctx context.Context, p *partitionResult, offset int64, room int) error {
	// The bounds are read first, so every aborted transaction below the stable offset is already in the list.
	bounds, err := f.server.log.Bounds(p.partition)
	if err != nil {
		return err
	}
	for {
		// The list is read before the records too, because the log removes an entry of the list together with its aborted records.
		aborted, upTo, err := f.server.log.Aborted(p.partition, offset, bounds.Stable)
		if err != nil {
			return err
		}
		p.aborted = []log.AbortedTxn{} // read_committed gets an empty list, never null
		if room <= 0 {
			return nil
		}
		if p.file = f.section(p.partition, offset, room, upTo); p.file == nil {
			undo := f.savepoint()
			records, err := f.readRecords(ctx, p.partition, offset, room)
			if err != nil {
				return err
			}
			p.records, _ = batchesBefore(records, upTo)
			if len(p.records) == 0 && upTo < bounds.Stable && len(records) > 0 {
				// Compaction has removed all records before upTo, so continue at the next batch.
				next, err := record.ParseHeader(records)
				if err != nil {
					return err
				}
				offset = next.BaseOffset
				undo()
				continue
			}
		}
		end := p.end()
		for _, a := range aborted {
			if a.First < end {
				p.aborted = append(p.aborted, a)
			}
		}
		return nil
	}
}

// batchesBefore returns the record batches that begin before an offset, and the offset after the last of them, or 0 if there is none.
func batchesBefore(records []byte, offset int64) (left []byte, end int64) {
	for at := 0; at < len(records); {
		b, err := record.ParseHeader(records[at:])
		if err != nil || b.BaseOffset >= offset {
			return records[:at:at], end
		}
		at += len(b.Bytes)
		end = b.LastOffset() + 1
	}
	return records, end
}
